/* Turns the expected keys of a transaction into conditions (ADR 106). */
import { elementAt, ProglogError, withOutcome } from "../../base/errors.ts";
import { forEachOf } from "../../base/for-each.ts";
import {
  allPartitions,
  parsePartitionName,
  partitionOfId,
  partitionOfKey,
  topicOfName,
} from "../../base/partitions.ts";
import { KIB } from "../../base/units.ts";
import { waitFor } from "../../base/wait.ts";
import type { ClusterView } from "../../cluster/cluster-view.ts";
import type { KeyVersion, UnchangedKeys } from "../../topics/records/appends.ts";
import { shownKey } from "../../topics/records/partitioning.ts";
import type { RequestContext } from "../context.ts";
import { OBJECT_BYTES, TRANSACTION_PARTITIONS_MAX, UNCHANGED_KEYS_MAX } from "../limits.ts";
import {
  ATTEMPTS_MAX,
  type ExpectedKey,
  isConflict,
  mismatchOf,
  tooManyConflicts,
} from "../log/expected-keys.ts";
import type { TopicRequest } from "../operation.ts";
import { fieldError } from "../request-errors.ts";

/** The look-ups of one transaction that are in flight. */
export const LOOK_UPS_AT_ONCE = 16;

/** The memory of the calls to one partition, and how often a key is copied on its way there. */
const [LOOK_UP_BYTES, KEY_COPIES] = [KIB, 3];

/** The longest pause after a conflict grows by this time with each attempt. */
const PAUSE_STEP_MS = 8;

export interface Expectation extends TopicRequest {
  readonly keys: readonly ExpectedKey[];
  /** The field of the request that has them, for errors. */
  readonly field?: string;
}

interface NamedPartition {
  readonly name: string;
  readonly partitionId: number;
}

/** Finds a partition of the topic that a request names. */
export type Locate = (request: TopicRequest, partition: number | undefined) => NamedPartition;

/** One expected key, and what the look-ups have found of it so far. */
interface Sought {
  readonly topic: string;
  readonly expected: ExpectedKey;
  readonly keyNumber: number;
  last?: KeyVersion;
  /** The partition of `last`, or the only one that is searched. */
  home: string | undefined;
  /** A second partition in which the key is live. */
  rival?: string;
  /** The partitions that have a record of the key. Undefined unless all are searched. */
  readonly holders: number[] | undefined;
}

/** The expected keys of one attempt of a transaction. */
export class Expectations {
  readonly #view: ClusterView;
  readonly #sought: Sought[] = [];
  /** By partition ID. */
  readonly #searches = new Map<number, NamedPartition & { readonly sought: Sought[] }>();
  readonly #homes = new Map<string, string>();
  readonly #holders = new Map<string, readonly number[]>();
  #conditionCount = 0;
  /** The expectations hold as long as these do. */
  readonly conditions: (TopicRequest & UnchangedKeys)[] = [];
  mismatch: ProglogError | undefined;

  /** @throws as `locate`; FIELD_INVALID */
  constructor(view: ClusterView, expectations: readonly Expectation[], locate: Locate) {
    this.#view = view;
    for (const expectation of expectations) {
      const topic = view.partitioned(expectation.topic);
      const count = topic?.partitionCount ?? 1;
      const all =
        topic?.isByKey === false
          ? allPartitions(count).map((partition) => locate(expectation, partition))
          : undefined;
      for (const [keyNumber, expected] of expectation.keys.entries()) {
        const hashed = topic && (partitionOfKey(expected.key, count) ?? 0);
        const places = all ?? [locate(expectation, hashed)];
        const home = all ? undefined : places[0]?.name;
        const sought = { topic: expectation.topic, expected, keyNumber, home, holders: all && [] };
        this.#sought.push(sought);
        for (const place of places) this.#add(place, sought, expectation.field);
      }
    }
  }

  #add(place: NamedPartition, sought: Sought, field = "expectations"): void {
    const search = this.#searches.get(place.partitionId) ?? { ...place, sought: [] };
    search.sought.push(sought);
    this.#searches.set(place.partitionId, search);
    this.#conditionCount += 1;
    const isWithin = this.#searches.size <= TRANSACTION_PARTITIONS_MAX;
    if (isWithin && this.#conditionCount <= UNCHANGED_KEYS_MAX) return;
    throw fieldError(
      field,
      `at most ${UNCHANGED_KEYS_MAX} keys can be expected, in at most ${TRANSACTION_PARTITIONS_MAX} partitions. In a topic that is partitioned by client, a key counts in every partition unless you name one`,
    );
  }

  /** Sets {@link conditions} and {@link mismatch}. @throws KEYS_SPAN_PARTITIONS, TRANSACTION_PENDING */
  async lookUp(): Promise<void> {
    const { transactions } = this.#view;
    await forEachOf([...this.#searches.values()], LOOK_UPS_AT_ONCE, async (search) => {
      const { name, partitionId, sought } = search;
      const keys = sought.map(({ expected }) => expected.key);
      const request = { keys, countsOpen: false };
      const { since, versions } = await transactions.call(partitionId, "findVersions", request);
      this.conditions.push({ topic: name, topicId: partitionId, since, keys });
      for (const [at, version] of versions.entries())
        if (version !== undefined) note(elementAt(sought, at), version, name);
    });
    for (const { expected, holders, home, keyNumber, last, rival, topic } of this.#sought) {
      if (rival !== undefined) throw liveInSeveral(expected.key, [home, rival].sort());
      if (home !== undefined) this.#homes.set(idOf(topic, expected.key), home);
      if (holders !== undefined) this.#holders.set(idOf(topic, expected.key), holders);
      this.mismatch ??= mismatchOf(topic, expected, keyNumber, last);
    }
  }

  /** The name of the partition that has an expected key. Undefined if none has, or if the key is not expected. */
  homeOf(topic: string, key: Uint8Array): string | undefined {
    return this.#homes.get(idOf(topic, key));
  }

  /** The partitions that have a record of a key. Undefined unless the {@link conditions} cover the key in all partitions. */
  holdersOf(topic: string, key: Uint8Array): readonly number[] | undefined {
    return this.#holders.get(idOf(topic, key))?.toSorted((one, other) => one - other);
  }
}

/** The memory of the look-ups and the conditions of expected keys. */
export function expectationBytes(view: ClusterView, expectations: readonly Expectation[]): number {
  let [bytes, count] = [0, 0];
  for (const { keys, topic } of expectations) {
    const { isByKey = true, partitionCount = 1 } = view.partitioned(topic) ?? {};
    const copyCount = isByKey ? 1 : partitionCount;
    count += copyCount * keys.length;
    // Such a request is refused before it uses any.
    if (count > UNCHANGED_KEYS_MAX) return 0;
    bytes += Math.min(partitionCount, copyCount * keys.length) * LOOK_UP_BYTES;
    for (const { key } of keys) bytes += copyCount * (KEY_COPIES * key.length + 4 * OBJECT_BYTES);
  }
  return bytes;
}

interface Checked {
  readonly id: string;
  readonly conditions: readonly unknown[];
  readonly expectations?: readonly Expectation[] | undefined;
}

/**
 * Runs a transaction again while the conditions of its expected keys fail. A conflict that may be due to one of the caller's
 * own conditions is the caller's to resolve.
 */
export async function untilChecked<T>(
  request: Checked,
  context: RequestContext,
  run: () => Promise<T>,
): Promise<T> {
  const first = request.expectations?.[0];
  if (first === undefined || request.conditions.length > 0) return await run();
  for (let attempt = 1; attempt <= ATTEMPTS_MAX && context.reason === undefined; attempt += 1) {
    try {
      return await run();
    } catch (thrown) {
      if (!isConflict(thrown)) throw thrown;
    }
    // Two transactions can abort each other, and must not start again at the same time.
    const pauseMs = partitionOfId(`${request.id} ${attempt}`, attempt * PAUSE_STEP_MS);
    await waitFor(context.server.clock, pauseMs, context);
  }
  throw context.reason ? withOutcome(context.reason, "none") : tooManyConflicts(first.topic);
}

/** A live record takes precedence over the tombstones of other partitions, and of those the latest counts. */
function note(sought: Sought, version: KeyVersion, name: string): void {
  const { holders, last } = sought;
  holders?.push(parsePartitionName(name)?.partition ?? 0);
  if (last?.isTombstone === false) {
    if (!version.isTombstone) sought.rival = name;
  } else if (last === undefined || !version.isTombstone || version.timeUs > last.timeUs) {
    sought.last = version;
    sought.home = name;
  }
}

function idOf(name: string, key: Uint8Array): string {
  return `${topicOfName(name)} ${Buffer.from(key).toString("latin1")}`;
}

function liveInSeveral(key: Uint8Array, [one = "", other]: (string | undefined)[]): ProglogError {
  const [topic, shown] = [topicOfName(one), shownKey(key)];
  return new ProglogError(
    "KEYS_SPAN_PARTITIONS",
    `Cannot check the version of key ${JSON.stringify(shown)}: it has records in "${one}" and "${other}", so no offset orders them; name its partition, or delete the key`,
    { metadata: { topic, key: shown } },
  );
}
