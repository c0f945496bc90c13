import { KAFKA_CODES, type KafkaCodeName } from "../../../../../src/base/kafka-errors.ts";
import { METADATA } from "../../../../../src/kafka/gen/messages.ts";
import type { ApiSpec, Init } from "../../../../../src/kafka/wire/schema.ts";
import { ConnectionClosed, WireClient } from "../../../../kafka/support/wire-client.ts";
import type { ActorContext } from "../actor-context.ts";
import { type Host, TIMEOUT_MS } from "../cluster.ts";
import type { TopicHistory } from "../history.ts";
import { type BrokerPolicy, randomBrokers } from "./broker-policy.ts";

const METADATA_AGE_MS_MIN = 100;

/** A partition as Metadata has described it. */
export interface Place {
  readonly name: string;
  readonly topicId: string;
  readonly index: number;
  readonly partitionCount: number;
  /** The address of its leader; undefined if it has none. */
  readonly leader: string | undefined;
}

const CODE_NAMES = new Map(Object.entries(KAFKA_CODES).map(([name, code]) => [+code, name]));

export function codeOf({ errorCode }: { readonly errorCode: number }): KafkaCodeName {
  return (CODE_NAMES.get(errorCode) ?? `${errorCode}`) as KafkaCodeName;
}

/** The errors of a partition after which Java's clients refresh their metadata and retry. */
export const RETRIABLE: readonly KafkaCodeName[] = [
  "NOT_LEADER_OR_FOLLOWER",
  "UNKNOWN_TOPIC_OR_PARTITION",
  "UNKNOWN_TOPIC_ID",
];

/** The history of a partition; undefined if no server has opened it yet. */
export function historyOf(
  { witness }: ActorContext,
  { topicId, index }: Pick<Place, "topicId" | "index">,
): TopicHistory | undefined {
  const id = Number.parseInt(topicId.slice(16), 16);
  return witness.topics.find(({ whole, partition = 0 }) => whole.id === id && partition === index);
}

interface Link {
  readonly wire: WireClient;
  /** Resolves with whether the server has accepted the token. */
  readonly authenticated: Promise<boolean>;
}

/** The connections and the metadata of one Kafka client. */
export class KafkaClient {
  readonly world: ActorContext;
  readonly policy: BrokerPolicy;
  /** A server has refused its token. */
  isRejected = false;
  /** The address of each broker that Metadata has ever listed. */
  readonly brokers = new Map<number, string>();
  readonly #host: Host;
  readonly #token: string;
  readonly #topics: Set<string>;
  readonly #links = new Map<string, Link>();
  readonly #places = new Map<string, readonly Place[]>();
  #refreshedMs = Number.NEGATIVE_INFINITY;
  #isStale = false;
  #refreshing: Promise<void> | undefined;

  /** @param topics those whose metadata it follows */
  constructor(
    world: ActorContext,
    host: Host,
    token: string,
    topics: readonly string[] = [],
    policy = randomBrokers(world),
  ) {
    this.policy = policy;
    this.world = world;
    this.#host = host;
    this.#token = token;
    this.#topics = new Set(topics);
  }

  /** The partitions of a topic as last heard. If that is outdated, a refresh begins. */
  placesOf(name: string): readonly Place[] {
    const ageMs = this.world.cluster.clock.monotonicMs() - this.#refreshedMs;
    if (ageMs > (this.#isStale ? METADATA_AGE_MS_MIN : this.policy.metadataAgeMsMax))
      void this.refresh();
    return this.#places.get(name) ?? [];
  }

  pickPlace(name: string): Place | undefined {
    const places = this.placesOf(name);
    return places.length > 0 ? this.world.pick(places) : undefined;
  }

  /** Follows the metadata of one more topic while `work` runs. */
  async following(name: string, work: () => Promise<unknown>): Promise<void> {
    this.#topics.add(name);
    // A refresh that has begun already does not ask for it.
    await this.#refreshing;
    await this.refresh();
    await work();
    this.#topics.delete(name);
    this.#places.delete(name);
  }

  /** An error has suggested that the metadata is outdated. */
  distrust(): void {
    this.#isStale = true;
  }

  /** Asks a broker for metadata. That may be older than what the client has, because there are no leader epochs. */
  refresh(): Promise<void> {
    this.#refreshing ??= this.#askForMetadata().finally(() => {
      this.#refreshedMs = this.world.cluster.clock.monotonicMs();
      this.#refreshing = undefined;
    });
    return this.#refreshing;
  }

  /**
   * Sends a request behind those in flight. A request that times out closes its connection, and so ends the others.
   * @returns undefined if no response has arrived
   */
  async call<Request, Response>(
    address: string,
    spec: ApiSpec<Request, Response>,
    request: NoInfer<Init<Request>>,
    { version = spec.last, timeoutMs = TIMEOUT_MS, purpose = "" } = {},
  ): Promise<Response | undefined> {
    const link = this.#linkTo(address, purpose);
    const cancel = this.policy.startTimeout(address, timeoutMs, () => link?.wire.close());
    try {
      if (link === undefined) await this.world.sleep(1);
      else if (await link.authenticated) return await link.wire.call(spec, request, version);
    } catch (thrown) {
      if (!(thrown instanceof ConnectionClosed)) throw thrown;
    } finally {
      cancel();
    }
    this.policy.onDisconnected(address);
    this.distrust();
    return undefined;
  }

  /** Reports a code that is not expected, because real clients give up after it. */
  expect(what: string, code: KafkaCodeName, expected: readonly KafkaCodeName[]): void {
    // Real clients retry this code, but only a full disk justifies it.
    const isDiskFull =
      code === "KAFKA_STORAGE_ERROR" && this.world.cluster.machines.some((one) => one.isDiskFaulty);
    if (!expected.includes(code) && !isDiskFull)
      this.world.report(`${what} got the fatal error ${code}`);
    this.distrust();
  }

  close(): void {
    for (const { wire } of this.#links.values()) wire.close();
  }

  async #askForMetadata(): Promise<void> {
    this.#isStale = false;
    const address = this.policy.pickBroker();
    const request = { topics: Array.from(this.#topics, (name) => ({ name })) };
    const response = await this.call(address, METADATA, request, { purpose: "metadata" });
    const addresses = new Map(
      response?.brokers.map(({ nodeId, host, port }) => [nodeId, `${host}:${port}`]),
    );
    for (const [id, listed] of addresses) this.brokers.set(id, listed);
    if (addresses.size > 0) this.policy.onListed([...addresses.values()]);
    for (const topic of response?.topics ?? []) {
      const { topicId, partitions } = topic;
      const name = topic.name ?? "";
      if (topic.errorCode !== 0)
        this.expect(`Metadata of ${name}`, codeOf(topic), [...RETRIABLE, "LEADER_NOT_AVAILABLE"]);
      const places = partitions.map(({ partitionIndex: index, leaderId }): Place => {
        const leader = addresses.get(leaderId);
        if (leader === undefined) this.distrust();
        return { name, topicId, index, partitionCount: partitions.length, leader };
      });
      this.#places.set(name, places);
    }
  }

  /** @returns undefined if the connection is refused */
  #linkTo(address: string, purpose: string): Link | undefined {
    const key = `${address} ${purpose}`;
    const open = this.#links.get(key);
    if (open?.wire.socket.destroyed === false) return open;
    const socket = this.world.cluster.dialKafka(this.#host, address);
    if (socket === undefined) return undefined;
    const wire = new WireClient(socket);
    const link = { wire, authenticated: this.#authenticate(wire) };
    this.#links.set(key, link);
    return link;
  }

  async #authenticate(wire: WireClient): Promise<boolean> {
    const response = await wire.authenticate(this.#token);
    if (response.errorCode === 0) return true;
    wire.close();
    this.isRejected = true;
    this.world.trace(`a token is refused: ${response.errorMessage}`);
    const { applicationToken, cluster } = this.world;
    if ([applicationToken, cluster.administratorToken].includes(this.#token))
      this.world.report(`A valid token was refused: ${response.errorMessage}`);
    return false;
  }
}
