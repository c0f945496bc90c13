import type { Random } from "../../base/environment.ts";
import { KAFKA_CODES, type KafkaCodeName } from "../../base/kafka-errors.ts";
import type { RequestContext } from "../../service/context.ts";
import type { FetchRequest, FetchResponse } from "../gen/messages.ts";
import { CLOSING_EPOCH, nextEpoch, OPENING_EPOCH } from "../session-epochs.ts";
import type { Init } from "../wire/schema.ts";
import { type SourceGroup, SourceSet } from "./source-set.ts";

const NO_SESSION = 0;
const ID_MAX = 2 ** 31 - 1;

const TOPIC_IDS_VERSION = 13;

/** A session with more failed partitions is closed. Otherwise a request of a few bytes could cause any number of errors. */
const FAILURES_MAX = 256;

type FetchCall = RequestContext & { readonly version: number };

/** Reads the active partitions, and waits for records. */
type Gather = (sources: SourceSet) => Promise<void>;

/**
 * The fetch session of one connection (KIP-227, ADR 91). It keeps the partitions of the last Fetch while there is memory
 * for them, even if the client has not asked for a session. A connection serves one Fetch at a time.
 */
export class FetchSession {
  /** The last response that sent a consumer with a rack away did so with an error. */
  hasRefused = false;
  #sources: SourceSet | undefined;
  /** Undefined unless the client may send incremental requests. */
  #open: { readonly id: number; readonly owner: string | undefined; epoch: number } | undefined;
  readonly #random: Random;
  /** Set while the memory of the partitions is counted. */
  #releaseMemory: (() => void) | undefined;

  constructor(random: Random) {
    this.#random = random;
  }

  serve(request: FetchRequest, call: FetchCall, gather: Gather): Promise<Init<FetchResponse>> {
    const { sessionEpoch: epoch, sessionId } = request;
    const isFull = sessionId === NO_SESSION || epoch === OPENING_EPOCH || epoch === CLOSING_EPOCH;
    return isFull
      ? this.#serveFull(request, call, gather)
      : this.#serveIncremental(request, call, gather);
  }

  close(): void {
    this.#release();
    this.#sources?.close();
    this.#sources = undefined;
    this.#open = undefined;
  }

  async #serveFull(request: FetchRequest, call: FetchCall, gather: Gather) {
    if (this.#sources?.usesTopicIds !== usesTopicIds(call)) this.close();
    const sources = this.#sources ?? new SourceSet(usesTopicIds(call));
    this.#sources = sources;
    this.#open = undefined;
    const groups = sources.replace(request);
    sources.expireChecks(request, call);
    // Without this memory, the partitions still count as items of the request.
    if (this.#hold(sources, call) && request.sessionEpoch === OPENING_EPOCH) {
      // A counter would repeat the IDs that clients have kept across a restart.
      const id = 1 + (this.#random.safeInteger() % ID_MAX);
      this.#open = { id, owner: call.writer, epoch: nextEpoch(OPENING_EPOCH) };
    }
    await gather(sources);
    return this.#respond(sources, groups);
  }

  async #serveIncremental(request: FetchRequest, call: FetchCall, gather: Gather) {
    const [open, sources] = [this.#open, this.#sources];
    if (sources === undefined || open?.id !== request.sessionId || open.owner !== call.writer)
      return refusal("FETCH_SESSION_ID_NOT_FOUND");
    if (open.epoch !== request.sessionEpoch) return refusal("INVALID_FETCH_SESSION_EPOCH");
    if (sources.usesTopicIds !== usesTopicIds(call)) return refusal("FETCH_SESSION_TOPIC_ID_ERROR");
    open.epoch = nextEpoch(open.epoch);
    sources.update(request);
    sources.expireChecks(request, call);
    if (!this.#hold(sources, call)) {
      this.close();
      return sources.size === 0 ? {} : refusal("FETCH_SESSION_ID_NOT_FOUND");
    }
    await gather(sources);
    const reported = sources.active(({ isReported }) => isReported);
    const groups = Map.groupBy(reported, ({ topic }) => topic);
    return this.#respond(sources, groups);
  }

  #respond(sources: SourceSet, groups: Iterable<SourceGroup>): Init<FetchResponse> {
    // A session that is closed below keeps its ID here, because franz-go never asks for another one after the ID 0.
    const sessionId = this.#open?.id ?? NO_SESSION;
    const responses = Array.from(groups, ([{ name, topicId }, listed]) => ({
      topic: name,
      topicId,
      partitions: listed.map((source) => source.fields()),
    }));
    const failures = sources.active(({ hasFailed }) => hasFailed);
    if (this.#releaseMemory === undefined || failures.length > FAILURES_MAX) this.close();
    else sources.rewind();
    return { sessionId, responses };
  }

  /** Counts the memory anew, so that sessions give way when calls need it. @returns whether the partitions may be kept */
  #hold({ byteCount, size }: SourceSet, call: FetchCall): boolean {
    this.#release();
    if (size === 0 || call.refusal !== undefined) return false;
    this.#releaseMemory = call.budgets.account?.addOptional(byteCount, call.writer ?? "");
    return this.#releaseMemory !== undefined;
  }

  #release(): void {
    this.#releaseMemory?.();
    this.#releaseMemory = undefined;
  }
}

function usesTopicIds({ version }: FetchCall): boolean {
  return version >= TOPIC_IDS_VERSION;
}

/** After each of these errors, a client sends a full request. */
function refusal(code: KafkaCodeName): Init<FetchResponse> {
  return { errorCode: KAFKA_CODES[code] };
}
