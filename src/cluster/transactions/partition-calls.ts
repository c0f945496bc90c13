/* Both ends of the calls in `messages.ts`. */
import type { Abortable } from "../../base/abortable.ts";
import { EMPTY_BYTES, varintSize } from "../../base/bytes.ts";
import type { Decoded } from "../../base/codec.ts";
import { ProglogError, withOutcome } from "../../base/errors.ts";
import { pause } from "../../base/pause.ts";
import { isReason, REASONS } from "../../base/reasons.ts";
import { MIB } from "../../base/units.ts";
import { withDeadline } from "../../base/wait.ts";
import { countAllocation } from "../../platform/allocations.ts";
import { isSplitting } from "../../topics/replica/split-gate.ts";
import type { LocalNode } from "../local-node.ts";
import type { PartitionLeaders } from "../partition-leaders.ts";
import {
  decodeMessage,
  encodeMessage,
  malformedMessage,
  type TaggedRequest,
} from "../peers/protocol.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import {
  type CallKind,
  REQUESTS,
  RESPONSES,
  type RequestOf,
  type ResponseOf,
  TRANSACTION_PROTOCOL,
} from "./messages.ts";

/** A server gives up a request after this time, so that one slow partition does not hold up the others of a call. */
const SERVE_MS_MAX = 4_000;
const CALL_MS_MAX = SERVE_MS_MAX + 1_000;
/** No attempt begins later than this after the first. It is enough for an election. */
export const RETRY_MS_MAX = 3_000;
const RETRY_MS = 100;

/** The limits of a call with several requests. A larger request goes alone, because it may fill the receiver's limit. */
const CALL_REQUESTS_MAX = 512;
const CALL_BYTES_MAX = MIB;

/** The room for the fields of a request beside its records: a fixed size, and a factor for conditions and options. */
const FIELDS_BYTES = 256;
const CAPACITY_SLACK = 1.1;

/** Serve requests for a partition that this server leads. */
export type Handlers = {
  readonly [K in CallKind]: (
    topic: LocalReplica,
    request: RequestOf<K>,
    caller: Abortable,
  ) => Promise<ResponseOf<K>>;
};

type Request = Decoded<typeof REQUESTS>[number];
type Response = Decoded<typeof RESPONSES>[number];

/** The requests for one server that were made in the same turn of the event loop. */
interface Batch {
  readonly requests: Request[];
  bytes: number;
  readonly responses: Promise<readonly Response[]>;
}

export class PartitionCalls {
  readonly #node: LocalNode;
  readonly #leaders: PartitionLeaders;
  readonly #handlers: Handlers;
  readonly #batches = new Map<string, Batch>();
  #isClosed = false;

  constructor(node: LocalNode, leaders: PartitionLeaders, handlers: Handlers) {
    this.#node = node;
    this.#leaders = leaders;
    this.#handlers = handlers;
  }

  /**
   * Has the leader of a partition serve a request, which may be this server. It retries until `endMs`.
   * @throws the leader's refusal; TOPIC_NOT_FOUND if the partition was deleted; TRANSACTION_PENDING if it is unavailable,
   *   in which case the request may still take effect
   */
  async call<K extends CallKind>(
    partitionId: number,
    kind: K,
    request: RequestOf<K>,
    endMs = this.#node.clock.monotonicMs() + RETRY_MS_MAX,
  ): Promise<ResponseOf<K>> {
    const attempt = () => this.#attempt(partitionId, kind, request);
    const isIdempotent = !kind.startsWith("append");
    return await this.#retry(partitionId, attempt, isIdempotent, endMs);
  }

  /** Resolves when the partition has a leader that is not known to be down. @throws as {@link call} */
  async awaitLeader(partitionId: number): Promise<void> {
    const endMs = this.#node.clock.monotonicMs() + RETRY_MS_MAX;
    await this.#retry(partitionId, () => this.#leaderOf(partitionId), true, endMs);
  }

  /** See `PeerHost.callTransactions`. */
  async serve(bytes: Uint8Array): Promise<Uint8Array> {
    countAllocation(bytes.length);
    const responses = decodeMessage("request", REQUESTS, bytes).map((request) =>
      this.#respond(request),
    );
    return encodeMessage(RESPONSES, await Promise.all(responses));
  }

  /** Ends all retries. */
  close(): void {
    this.#isClosed = true;
  }

  async #retry<T>(
    partitionId: number,
    attempt: () => Promise<T>,
    isIdempotent: boolean,
    endMs: number,
  ): Promise<T> {
    const { catalogue, clock } = this.#node;
    // A split waits for no transaction, so every request may wait for it.
    const splitEndMs = clock.monotonicMs() + RETRY_MS_MAX;
    for (; ; await pause(clock, RETRY_MS)) {
      if (catalogue.state.wasDeleted(partitionId))
        throw new ProglogError("TOPIC_NOT_FOUND", "A topic of the transaction was deleted", {
          metadata: { topic: "" },
        });
      try {
        return await attempt();
      } catch (error) {
        if (!(error instanceof ProglogError) || !isUnavailable(error)) throw error;
        const mayRepeat = isIdempotent || error.metadata["outcome"] === "none";
        const hasTime = clock.monotonicMs() < (isSplitting(error) ? splitEndMs : endMs);
        if (mayRepeat && !this.#isClosed && hasTime) continue;
        const topic = catalogue.state.byId(partitionId)?.name;
        const message = `Cannot continue the transaction: topic "${topic ?? partitionId}" is unavailable. ${error.message}`;
        throw new ProglogError("TRANSACTION_PENDING", message, {
          metadata: { topic },
          cause: error,
        });
      }
    }
  }

  async #leaderOf(partitionId: number): Promise<string> {
    const { catalogue, directory } = this.#node;
    const entry = catalogue.state.byId(partitionId);
    if (entry !== undefined) await this.#leaders.refresh([entry]);
    const nodeId = entry && this.#leaders.of(entry);
    if (nodeId === undefined || directory.isUp(nodeId) === false) throw noLeader();
    return nodeId;
  }

  async #attempt<K extends CallKind>(partitionId: number, kind: K, request: RequestOf<K>) {
    const nodeId = await this.#leaderOf(partitionId);
    if (nodeId === this.#node.server.nodeId)
      return await this.#serveHere(partitionId, kind, request);
    // A call responds when all of its requests are done. If a whole transaction shared it with steps of others, each
    // transaction would wait for later ones.
    const isWhole = kind.startsWith("commit");
    const key = isWhole ? `${nodeId} ${partitionId}` : nodeId;
    const send = ({ tag, body }: TaggedRequest) =>
      this.#enqueue(nodeId, key, { partitionId, tag, body });
    return await TRANSACTION_PROTOCOL.call(kind, request, send, capacityFor(request));
  }

  /** @param key only requests with the same key share a call */
  #enqueue(nodeId: string, key: string, request: Request): Promise<Uint8Array> {
    const batch = this.#batchFor(nodeId, key, request.body.length);
    batch.bytes += request.body.length;
    const index = batch.requests.push(request) - 1;
    return batch.responses.then((responses) => bodyOf(responses[index]));
  }

  #batchFor(nodeId: string, key: string, bytes: number): Batch {
    const open = this.#batches.get(key);
    if (open && open.requests.length < CALL_REQUESTS_MAX && open.bytes + bytes <= CALL_BYTES_MAX)
      return open;
    const requests: Request[] = [];
    const responses = pause(this.#node.clock, 0).then(() => {
      if (this.#batches.get(key)?.requests === requests) this.#batches.delete(key);
      return this.#send(nodeId, requests);
    });
    const batch = { requests, bytes: 0, responses };
    this.#batches.set(key, batch);
    return batch;
  }

  async #send(nodeId: string, requests: Request[]): Promise<readonly Response[]> {
    const [bytes, options] = [
      encodeMessage(REQUESTS, requests.splice(0)),
      { timeoutMs: CALL_MS_MAX },
    ];
    try {
      const responses = await this.#node.peers.callTransactions(nodeId, bytes, options);
      return decodeMessage("response", RESPONSES, responses);
    } catch (error) {
      throw error instanceof ProglogError ? withOutcome(error, "unknown") : error;
    }
  }

  async #respond(encoded: Request): Promise<Response> {
    try {
      const body = await TRANSACTION_PROTOCOL.serve(encoded, (kind, request) =>
        this.#serveHere(encoded.partitionId, kind, request),
      );
      return { error: undefined, body };
    } catch (error) {
      if (!(error instanceof ProglogError)) throw error;
      const metadata = Object.entries(error.metadata).map(([name, value]) => ({ name, value }));
      return {
        error: { reason: error.reason, message: error.message, metadata },
        body: EMPTY_BYTES,
      };
    }
  }

  async #serveHere<K extends CallKind>(
    partitionId: number,
    kind: K,
    request: RequestOf<K>,
  ): Promise<ResponseOf<K>> {
    const { clock, replicas } = this.#node;
    const replica = replicas.get(partitionId);
    if (!replica?.raft.isLeaderReady) throw noLeader();
    return await withDeadline(clock, { timeoutMs: SERVE_MS_MAX, late: noQuorum }, (caller) =>
      this.#handlers[kind](replica, request, caller),
    );
  }
}

/** A replica that is moved away reports TOPIC_NOT_FOUND too, so only the catalogue can say that a topic is gone. */
function isUnavailable({ metadata, reason }: ProglogError): boolean {
  if (metadata["outcome"] === "unknown" || reason === "TOPIC_NOT_FOUND") return true;
  return reason === "NOT_LEADER" || REASONS[reason].code === "unavailable";
}

/** @throws the error that the response carries */
function bodyOf(response: Response | undefined): Uint8Array {
  if (response === undefined) throw malformedMessage("response", "A response is missing");
  if (response.error === undefined) return response.body;
  const { reason, message, metadata: fields } = response.error;
  const metadata = Object.fromEntries(fields.map(({ name, value }) => [name, value]));
  throw new ProglogError(isReason(reason) ? reason : "INTERNAL", message, { metadata });
}

function noQuorum(): ProglogError {
  return new ProglogError("NO_QUORUM", "A majority of its replicas did not respond in time");
}

function noLeader(): ProglogError {
  return new ProglogError("NOT_LEADER", "It has no leader", { metadata: { outcome: "none" } });
}

/** Estimates the size of a request. A buffer that grows to fit a large batch allocates up to four times its size. */
function capacityFor(request: RequestOf<CallKind>): number {
  const parts = "parts" in request ? (request.parts ?? []) : [];
  let bytes = FIELDS_BYTES;
  for (const { records } of "records" in request ? [request] : parts)
    for (const record of records) bytes += varintSize(record.length) + record.length;
  return Math.ceil(bytes * CAPACITY_SLACK);
}
