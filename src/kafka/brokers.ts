import { isWildcard, parseHostPort } from "../base/text.ts";
import type { Broker } from "../service/kafka/metadata.ts";
import type { KafkaCall } from "./call.ts";

/** The fields by which Kafka's responses describe a broker. */
export function brokerFields({ address, id, zone }: Broker, { session }: KafkaCall) {
  const { host, port } = parseHostPort(address) ?? { host: "", port: -1 };
  // A server that listens on all interfaces and advertises no address has no peers, so it is this one.
  const local = session.socket.localAddress?.replace(/^::ffff:(?=\d+\.)/, "");
  return { nodeId: id, host: isWildcard(host) ? (local ?? host) : host, port, rack: zone || null };
}
