import { onAbort } from "../base/abortable.ts";
import type { Random } from "../base/environment.ts";
import type { ProglogError } from "../base/errors.ts";
import type { Reason } from "../base/reasons.ts";
import { ConnectionOrder } from "../service/kafka/transactions/connection-order.ts";
import type { RemoteGroups } from "../service/remote-groups.ts";
import type { RemoteTopics } from "../service/remote-topics.ts";
import { classicGroupApis } from "./apis/classic-groups.ts";
import { configApis } from "./apis/configs.ts";
import { consumerGroupApis } from "./apis/consumer-groups.ts";
import { coordinatorApis } from "./apis/coordinator.ts";
import { fetchApis } from "./apis/fetch.ts";
import { groupAdminApis } from "./apis/group-admin.ts";
import { inventoryApis } from "./apis/inventory.ts";
import { listOffsetsApis } from "./apis/list-offsets.ts";
import { metadataApis } from "./apis/metadata.ts";
import { offsetApis } from "./apis/offsets.ts";
import { produceApis, type Warn } from "./apis/produce.ts";
import { refusedApis } from "./apis/refused.ts";
import { saslApis } from "./apis/sasl.ts";
import { shareFetchApis } from "./apis/share-fetch.ts";
import { shareGroupApis } from "./apis/share-groups.ts";
import { topicApis } from "./apis/topics.ts";
import { transactionAdminApis } from "./apis/transaction-admin.ts";
import { transactionApis } from "./apis/transactions.ts";
import { withApiVersions } from "./apis/versions.ts";
import type { KafkaContext } from "./call.ts";
import { type ConnectionHost, KafkaConnection } from "./connection.ts";
import { LAYOUT_CHECK_MS } from "./known-layouts.ts";
import type { AcceptedSocket } from "./socket.ts";

/** A client tends to have the same problem again at once. So each message and reason is logged at most this often. */
const LOG_INTERVAL_MS = 10_000;

/** These end connections in normal operation. */
const UNLOGGED_REASONS: ReadonlySet<Reason> = new Set(["CANCELED", "DRAINING", "STARTING"]);

export interface KafkaServerOptions extends KafkaContext {
  readonly random: Random;
  readonly remoteTopics: RemoteTopics;
  readonly remoteGroups: RemoteGroups;
  /** The partitions of a topic that is created on first use. Default: 0, with which none is created. */
  readonly autoCreatePartitions?: number;
  /** How long an empty classic group waits for further members. Default: 0. */
  readonly initialRebalanceDelayMs?: number;
}

/** The front end for Kafka's protocol (ADR 59). The server loads it when the first Kafka client connects. */
export class KafkaServer {
  readonly #host: ConnectionHost;
  readonly #connections = new Set<KafkaConnection>();
  readonly #order = new ConnectionOrder();
  readonly #loggedMs = new Map<string, number>();
  #cancelCheck = (): void => {};

  constructor(options: KafkaServerOptions) {
    const { random, remoteGroups, server } = options;
    const warn: Warn = (message, fields) => this.#warn(message, fields);
    const admin = { autoCreatePartitions: 0, ...options };
    const apis = withApiVersions([
      ...saslApis(),
      ...metadataApis(admin),
      ...topicApis(admin),
      ...configApis(admin),
      ...inventoryApis(),
      ...refusedApis(),
      ...produceApis(server, warn),
      ...transactionApis({ order: this.#order, random, warn }),
      ...transactionAdminApis(),
      ...fetchApis(),
      ...listOffsetsApis(),
      ...coordinatorApis(random, warn),
      ...classicGroupApis(options.initialRebalanceDelayMs ?? 0),
      ...consumerGroupApis(),
      ...offsetApis(),
      ...groupAdminApis(remoteGroups),
      ...shareGroupApis(remoteGroups),
      ...shareFetchApis(warn),
    ]);
    this.#host = {
      ...options,
      apis: new Map(apis.map((api) => [api.spec.key, api])),
      logClosing: (socket, error) => this.#logClosing(socket, error),
      logDelay: ({ remoteAddress }, { message, reason }) =>
        this.#warn("Delayed a Kafka request", { from: remoteAddress, reason, why: message }),
    };
    onAbort(server.draining, () => {
      for (const connection of this.#connections) connection.finish();
    });
  }

  /** Takes over a paused socket. Resolves when the connection has ended, and never rejects. */
  async serve(socket: AcceptedSocket): Promise<void> {
    const connection = new KafkaConnection(socket, this.#host, this.#order.open());
    if (this.#host.server.draining.aborted) connection.finish();
    if (this.#connections.add(connection).size === 1) this.#watchSplits();
    await connection.run();
    this.#connections.delete(connection);
    if (this.#connections.size === 0) this.#cancelCheck();
  }

  /** The connections are checked only when the cluster's number of partitions has changed. */
  #watchSplits(): void {
    const { server, service } = this.#host;
    const { partitionCount } = service.kafka;
    this.#cancelCheck = server.clock.schedule(LAYOUT_CHECK_MS, () => {
      if (service.kafka.partitionCount !== partitionCount)
        for (const connection of this.#connections) connection.finishIfSplit();
      this.#watchSplits();
    });
  }

  #logClosing({ remoteAddress }: AcceptedSocket, { message, reason }: ProglogError): void {
    if (UNLOGGED_REASONS.has(reason)) return;
    this.#warn("Closed a Kafka connection", { from: remoteAddress, reason, why: message });
  }

  #warn(...[message, fields]: Parameters<Warn>): void {
    const { clock, logger } = this.#host.server;
    const nowMs = clock.monotonicMs();
    const key = `${message} ${fields.reason}`;
    if (nowMs - (this.#loggedMs.get(key) ?? -LOG_INTERVAL_MS) < LOG_INTERVAL_MS) return;
    this.#loggedMs.set(key, nowMs);
    logger.warn(message, fields);
  }
}
