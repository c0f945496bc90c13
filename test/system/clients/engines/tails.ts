import { createClient } from "@connectrpc/connect";
import { FollowService } from "../../../../src/gen/proglog/v1/follow_service_pb.ts";
import { LogService } from "../../../../src/gen/proglog/v1/log_service_pb.ts";
import { TRANSPORTS } from "../browser/ways.ts";

// A page whose generated clients tail the topic `default`, with the rarest heartbeats that a server permits.

const heartbeatInterval = { seconds: 60n };
const read = { topic: "default" };

/** The number of records that each tail has received, from its first message on. */
const counts = new Map<string, number>();

async function count<T>(name: string, messages: AsyncIterable<T>, of: (message: T) => number) {
  for await (const message of messages) counts.set(name, (counts.get(name) ?? 0) + of(message));
}

Object.assign(globalThis, {
  /** @returns the number of tails */
  tail(baseUrl: string): number {
    const names = ["connect-json", "connect", "grpc-web", "official-text"] as const;
    for (const name of names) {
      const log = createClient(LogService, TRANSPORTS[name](baseUrl));
      const messages = log.consumeStream({ ...read, heartbeatInterval });
      void count(name, messages, ({ records }) => records.length);
    }
    const client = createClient(FollowService, TRANSPORTS["grpc-web"](baseUrl));
    const messages = client.follow({ heartbeatInterval, subscriptions: [{ id: 1n, read }] });
    void count("Follow", messages, (message) => message.read?.records.length ?? 0);
    return names.length + 1;
  },
  tailsWith: (wanted: number) => [...counts.values()].filter((one) => one === wanted).length,
});
