import {
  ByteReader,
  ByteWriter,
  EMPTY_BYTES,
  MalformedBytesError,
  NewerFormatError,
  type RecordSpans,
  readVarint,
  type Varint,
} from "../../base/bytes.ts";
import {
  BYTES,
  type Codec,
  type CommandFormat,
  type CommandFormats,
  type Decoded,
  FLAG,
  INTEGER,
  kindOfTag,
  listOf,
  type OfKind,
  struct,
  TEXT,
} from "../../base/codec.ts";
import type { AllocatePayload } from "../../raft/payloads.ts";
import { decodeBlock, type RecordBlock } from "../../storage/record-block.ts";
import { type StoredSettingName, TOPIC_SETTING_TABLE } from "../definitions/settings.ts";
import { ERASURE_RANGE } from "../delays/erasure.ts";
import {
  endsHold,
  type GroupCommand,
  readGroupCommand,
  writeGroupCommand,
} from "../groups/commands.ts";
import { JOB_EFFECTS } from "../groups/jobs/commands.ts";
import { KAFKA_OFFSET_CHANGE } from "../groups/kafka-offsets.ts";
import { PRUNING } from "../groups/state/pruning.ts";
import { NO_RECORDS } from "../records/runs.ts";
import { SCHEDULE_REGISTRATION } from "../schedules/table.ts";
import { TRANSACTION_COMMAND, type TransactionCommand } from "../transactions/commands.ts";
import {
  type AppendBatch,
  type AppendCommand,
  BatchReader,
  CONDITIONS_ALL,
  CONDITIONS_OF_ANNOTATIONS,
  CONDITIONS_OF_APPEND,
  CONDITIONS_OF_KAFKA,
  CONDITIONS_OF_KEYS,
  CONDITIONS_OF_LOOKUPS,
  CONDITIONS_OF_STORED,
  CONDITIONS_OF_TRANSACTIONS,
  encodeBatches,
} from "./batches.ts";
import { WALKED_DEADLINES } from "./deadlines.ts";
import { ERASURE_STEP, PROMISED_ERASURE } from "./erasure-point.ts";
import { RECORD_SIZES } from "./record-sizes.ts";
import { ERASED_TOMBSTONES } from "./tombstone-removal.ts";

/**
 * What a topic's Raft entries hold. Each begins
 *
 *     [version u8 = 1][kind u8][leader's clock, us since 1970: varint]
 *
 * and continues by kind: with the fields that {@link SINGLE_COMMANDS} lists, or with appends and commands of groups, of
 * which several may share an entry:
 *
 *     1 append    [batch: see `batches.ts`]
 *     5 appends   [batch count varint, 2 or more][record count of all varint][batch] per batch
 *     7 appends   as kind 5, with 1 batch or more, and with the conditions 8 and 16
 *     8 groups    [leader's monotonic clock, ms: varint][command count varint]
 *                 [appends before it varint][length varint][command: see writeGroupCommand] per command
 *                 [entry of kind 1, 5, 7, 15, 17, 27, 28, 48 or 50]? with the appends, if there are any
 *                 From feature level 15 on, a command may also be [64 u8][see TRANSACTION_COMMAND]
 *    15 appends   as kind 7, and with annotations (32), from feature level 9 on
 *    17 appends   as kind 15, and with Kafka's producers (64), from feature level 10 on
 *    24 in doubt  [count varint][time varint] per other time that it may be: see `IdClock`
 *                 [entry of another kind], from feature level 12 on
 *    27 appends   as kind 17, and with stored batches (128), whose records are not in the count, from feature level 13 on
 *    28 appends   as kind 27, and with transactions, from feature level 15 on
 *    48 appends   as kind 28, and with look-ups of record IDs and facts about tombstones, from feature level 25 on
 *    50 appends   as kind 48, and with the keys whose record IDs end, `ttl` and the number of partitions, from feature level 26 on
 *
 * Kinds 5 and 7 are several commands of kind 1 that came while an entry was being journalled: each is
 * judged by itself, one after the other, as if it had an entry of its own. Kind 7 is used only when a batch
 * needs it, from feature level 4 on.
 *
 * Every replica must understand every entry in the same way, so decoding is strict. An unknown version,
 * kind or setting is a newer program's and stops the group ({@link NewerFormatError}). Everything else that
 * does not fit, an unknown condition too, is an entry that all replicas refuse alike. So what a kind holds
 * never changes: something new needs a new kind, which is first used when all nodes know it.
 */
const COMMAND_VERSION = 1;

const KIND_APPEND = 1;
const KIND_APPENDS = 5;
const KIND_CONDITIONAL_APPENDS = 7;
const KIND_GROUPS = 8;
const KIND_ANNOTATED_APPENDS = 15;
const KIND_KAFKA_APPENDS = 17;
const KIND_CLOCK_IN_DOUBT = 24;
const KIND_STORED_APPENDS = 27;
const KIND_TRANSACTIONAL_APPENDS = 28;
const KIND_LOOKED_UP_APPENDS = 48;
const KIND_DELETING_APPENDS = 50;

/** No command of a consumer group begins with this byte. */
const TRANSACTION_PREFIX = 64;

const OTHER_TIMES = listOf(INTEGER);

/** The conditions that the batches of an entry may have, by its kind. */
const CONDITIONS_BY_KIND: Readonly<Record<number, number>> = {
  [KIND_APPEND]: CONDITIONS_OF_APPEND,
  [KIND_APPENDS]: CONDITIONS_OF_APPEND,
  [KIND_CONDITIONAL_APPENDS]: CONDITIONS_OF_KEYS,
  [KIND_ANNOTATED_APPENDS]: CONDITIONS_OF_ANNOTATIONS,
  [KIND_KAFKA_APPENDS]: CONDITIONS_OF_KAFKA,
  [KIND_STORED_APPENDS]: CONDITIONS_OF_STORED,
  [KIND_TRANSACTIONAL_APPENDS]: CONDITIONS_OF_TRANSACTIONS,
  [KIND_LOOKED_UP_APPENDS]: CONDITIONS_OF_LOOKUPS,
  [KIND_DELETING_APPENDS]: CONDITIONS_ALL,
};

const SETTING_NAMES: Codec<readonly StoredSettingName[]> = {
  write: (writer, names) => TOPIC_SETTING_TABLE.writeNames(writer, names),
  read: (reader) => TOPIC_SETTING_TABLE.readNames(reader),
};
const SETTINGS_CHANGE = struct({ changes: TOPIC_SETTING_TABLE, cleared: SETTING_NAMES });

/** All bytes that are left: places in the entry, not a copy. */
const REST: Codec<Uint8Array> = {
  write: (writer, bytes) => writer.raw(bytes),
  read: (reader) => reader.raw(reader.remaining),
};

const RESTORE_END = struct({
  source: TEXT,
  /** The topic's next offset when all records are there. */
  endOffset: INTEGER,
  /** See `CreateGroupCommand`. */
  topicsBefore: INTEGER,
  /** Retention is off: it might remove all records at once. */
  keepsRecords: FLAG,
  /** As `PartitionState.encode` gives it. Empty: it has come in pieces. */
  state: BYTES,
});

/** `stateIndex`, the entry of the last piece that the leader has read, follows only a state in pieces. */
const END_RESTORE: Codec<
  Decoded<typeof RESTORE_END> & { readonly stateIndex?: number | undefined }
> = {
  write: (writer, end) => {
    RESTORE_END.write(writer, end);
    if (end.state.length === 0) writer.varint(end.stateIndex ?? 0);
  },
  read: (reader) => {
    const end = RESTORE_END.read(reader);
    return end.state.length === 0 ? { ...end, stateIndex: reader.varint() } : end;
  },
};

const END_RESTORE_ABOVE: Codec<Decoded<typeof END_RESTORE> & { readonly idBase: number }> = {
  write: (writer, end) => END_RESTORE.write(writer.varint(end.idBase), end),
  read: (reader) => ({ idBase: reader.varint(), ...END_RESTORE.read(reader) }),
};

const END_RESTORE_EXACT: Codec<
  Decoded<typeof END_RESTORE_ABOVE> & { readonly startOffset: number }
> = {
  write: (writer, end) => END_RESTORE_ABOVE.write(writer.varint(end.startOffset), end),
  read: (reader) => ({ startOffset: reader.varint(), ...END_RESTORE_ABOVE.read(reader) }),
};

const LOSSES = listOf(struct({ group: TEXT, total: INTEGER }));

const DELAYED_CHANGE = struct({ seenOffset: INTEGER, copies: listOf(BYTES), effects: JOB_EFFECTS });

/** Commands that have an entry of their own. */
const SINGLE_COMMANDS = {
  open: [2, struct({ producerId: TEXT })],
  trim: [3, struct({ beforeOffset: INTEGER })],
  settings: [4, SETTINGS_CHANGE],
  /** Append times go on from the leader's clock, also when the last one is later. */
  clock: [6, struct({})],
  /** Raises the topic's `CompactionPoint`, or some of it. */
  compact: [9, struct({ endOffset: INTEGER, cleanOffset: INTEGER, removedTombstonesEnd: INTEGER })],
  /**
   * Appends a block of records (see `storage/record-block.ts`) with their offsets and append times. `source` names the
   * archived topic, as in the next two.
   */
  restore: [10, struct({ source: TEXT, block: REST })],
  /** Ends the restore: the topic takes over the rest of an archived state, and can be used. */
  "end-restore": [11, END_RESTORE],
  /**
   * Brings a part of an archived state that is too large for one request. `stateId` names the state, so that two are not
   * mixed; `totalBytes` is that of all pieces, and `position` how much is before this one.
   */
  "restore-state": [
    12,
    struct({ source: TEXT, stateId: TEXT, totalBytes: INTEGER, position: INTEGER, piece: REST }),
  ],
  /** As `open`, with an epoch above `idBase`: see `definitions/id-base.ts`. */
  "open-above": [13, struct({ producerId: TEXT, idBase: INTEGER })],
  /** As `end-restore`; epochs and delivery ids continue above `idBase`. */
  "end-restore-above": [14, END_RESTORE_ABOVE],
  /**
   * Appends the copies of delayed records that are due (`delays/copies.ts`). `lost` has the offsets of those that are no
   * longer in the log. The command is ignored if a copy was appended at or after `seenOffset`.
   */
  release: [16, struct({ seenOffset: INTEGER, lost: listOf(INTEGER), copies: listOf(BYTES) })],
  /** Commits or deletes the offset of a consumer group of Kafka's protocol. */
  "kafka-offset": [18, KAFKA_OFFSET_CHANGE],
  /** Forgets the producers of Kafka's protocol that appended their last batch before that time. */
  "forget-kafka-producers": [19, struct({ beforeUs: INTEGER })],
  /**
   * As `end-restore-above`. The topic is trimmed to `startOffset`, and gaps in its records do not raise its compaction
   * point.
   */
  "end-restore-exact": [20, END_RESTORE_EXACT],
  /** Lowers the times of record IDs that are ahead of the leader's clock. */
  "reset-id-times": [25, struct({})],
  /** Sets the topic's `ArchivedPoint`. */
  archived: [22, struct({ generation: INTEGER, endOffset: INTEGER })],
  /** Erases copies of delayed records (`delays/erasure.ts`). */
  "erase-copies": [26, ERASURE_RANGE],
  /** Stores the definition of a schedule, or its next times. */
  "register-schedule": [40, SCHEDULE_REGISTRATION],
  "delete-schedule": [41, struct({ name: TEXT })],
  /** Replaces the sizes that retention uses. */
  sizes: [29, struct({ sizes: RECORD_SIZES })],
  /** As `restore`. Consecutive offsets without a record share one frame. */
  "restore-sparse": [30, struct({ source: TEXT, block: REST })],
  /** As `release`, for a cancellation or a new time. The effects apply unless copies are ignored. */
  "change-delayed": [31, DELAYED_CHANGE],
  /** As `change-delayed`, and readers no longer get the originals that it cancels (`canceled-originals.ts`). */
  "cancel-delayed": [51, DELAYED_CHANGE],
  /** Notes that the topic is read by key, so that every replica keeps its key index. */
  "index-keys": [32, struct({})],
  /** As `trim`, with the leader's count of the records that consumer groups lose (`delivery/loss-count.ts`). */
  "trim-counted": [33, struct({ beforeOffset: INTEGER, losses: LOSSES })],
  /** Appends kept copies (`delays/kept-jobs.ts`). It is ignored if an erasure has passed `seenOffset`. */
  "keep-jobs": [55, struct({ seenOffset: INTEGER, copies: listOf(BYTES) })],
  /** As `trim-counted`, but each of `holders` keeps its jobs from `keptFrom` on. It is ignored if one has moved back. */
  "trim-keeping": [
    56,
    struct({
      beforeOffset: INTEGER,
      losses: LOSSES,
      holders: listOf(struct({ group: TEXT, keptFrom: INTEGER })),
    }),
  ],
  /** Makes the tombstones below `endOffset` erase the earlier records of their keys (`erasure-point.ts`). */
  "erase-keys": [34, struct({ endOffset: INTEGER })],
  /** As `erase-keys`, for the tombstones that are marked as erasing. */
  "erase-marked-keys": [49, struct({ endOffset: INTEGER })],
  /** As one of those two. It also postpones tombstones, and releases postponed ones. */
  "erase-keys-except": [57, ERASURE_STEP],
  /** As `settings`. If that weakens `erase-deleted-keys`, the waiting tombstones erase nevertheless. */
  "settings-promising": [58, SETTINGS_CHANGE],
  /** Clears `KeyErasure.promised`, if it has this value. */
  "end-promise": [59, PROMISED_ERASURE],
  /** Notes that a deletion may concern trimmed or aborted records (`leftovers.ts`). */
  "note-deletion": [60, struct({})],
  /** Makes the replicas erase the trimmed records that they still have, and purge their journals. */
  "erase-trimmed": [61, struct({})],
  /** Begins the retention of tombstones that have erased their keys on every replica (`tombstone-removal.ts`). */
  "note-erased": [64, ERASED_TOMBSTONES],
  /** Removes those tombstones, if their step has this mark. */
  "remove-tombstones": [65, struct({ mark: INTEGER })],
  /** Says how far the leader has expired keys (`deadlines.ts`). */
  "walked-deadlines": [67, WALKED_DEADLINES],
  /** Divides this partition, whose topic now has `count` of them (`split-commands.ts`). */
  split: [72, struct({ partition: INTEGER, count: INTEGER })],
  /** Notes that the split into `count` partitions has finished in all replicas. */
  "finish-split": [73, struct({ count: INTEGER })],
  /** Drops foreign records from the state after a split (`prune-commands.ts`). */
  prune: [77, PRUNING],
} as const satisfies CommandFormats;

type SingleCommand = OfKind<typeof SINGLE_COMMANDS>;

interface RestoreCommand {
  readonly kind: "restore";
  readonly source: string;
  readonly block: RecordBlock;
  /** Its entry is of the kind `restore-sparse`. */
  readonly usesRuns?: true;
}

/** A change of the topic's consumer groups. */
interface GroupsCommand {
  readonly kind: "group";
  readonly command: GroupCommand;
}

interface TransactionChange {
  readonly kind: "transaction";
  readonly command: TransactionCommand;
  /** It gets an entry of its own, which can be written although the disk is full. */
  readonly isAlone?: boolean;
}

/** A batch as its caller hands it over. */
export interface ProposedAppend extends AppendBatch {
  readonly kind: "append";
}

type SharingCommand = ProposedAppend | GroupsCommand | TransactionChange;

/** A command before it has its entry, and with that the leader's clock. */
export type ProposedCommand = SharingCommand | SingleCommand;

type EntryClocks = Pick<AppendCommand, "clockUs" | "otherTimesUs">;

export type PartitionCommand =
  | AppendCommand
  /** `atMs`: the leader's monotonic clock. */
  | ((GroupsCommand | TransactionChange) & EntryClocks & { readonly atMs: number })
  | ((Exclude<SingleCommand, { readonly block: Uint8Array }> | RestoreCommand) & EntryClocks);

export type CommandOf<K extends PartitionCommand["kind"]> = Extract<
  PartitionCommand,
  { readonly kind: K }
>;

/** What an entry says. */
export interface DecodedEntry {
  /** One; or several appends and commands of groups. */
  readonly commands: readonly PartitionCommand[];
  /** Records of all appends without a stored batch, in order: places in the entry, not copies. */
  readonly records: RecordSpans<Uint32Array>;
}

/**
 * Encodes one command, or several for which {@link canShare} is true, into one new array: an entry's payload.
 * @param commands one at least
 * @param atMs the leader's monotonic clock
 * @param allocate is used only for entries that have nothing but appends or a restored block, because no view of those outlives `apply`
 * @param otherTimesUs what the time may be if `clockUs` is wrong
 */
export function encodeEntry(
  commands: readonly ProposedCommand[],
  clockUs: number,
  atMs = 0,
  allocate?: AllocatePayload,
  otherTimesUs?: readonly number[],
): Uint8Array {
  const before = doubtOf(clockUs, otherTimesUs);
  const [first] = commands;
  if (first !== undefined && !isSharing(first)) {
    const [tag, fields]: CommandFormat = SINGLE_COMMANDS[first.kind];
    const writer = head(tag, clockUs, new ByteWriter().raw(before));
    if (!("block" in first)) {
      fields.write(writer, first);
      return writer.finish();
    }
    // The block is the rest of the entry.
    fields.write(writer, { ...first, block: EMPTY_BYTES });
    const byteCount = writer.size + first.block.length;
    const payload = allocate?.(byteCount) ?? new Uint8Array(byteCount);
    payload.set(writer.bytes);
    payload.set(first.block, writer.size);
    return payload;
  }
  const appends = commands.filter(isAppend);
  if (appends.length < commands.length)
    return encodeGroups(before, commands, appends, clockUs, atMs);
  return encodeAppends(before, appends, clockUs, allocate);
}

/** The bytes that precede an entry if its leader's clock is in doubt. */
function doubtOf(clockUs: number, otherTimesUs: readonly number[] | undefined): Uint8Array {
  if (otherTimesUs === undefined || otherTimesUs.length === 0) return EMPTY_BYTES;
  const writer = head(KIND_CLOCK_IN_DOUBT, clockUs);
  OTHER_TIMES.write(writer, otherTimesUs);
  return writer.finish();
}

function decodeInDoubt(reader: ByteReader): DecodedEntry {
  const otherTimesUs = OTHER_TIMES.read(reader);
  const inner = reader.raw(reader.remaining);
  if (inner[1] === KIND_CLOCK_IN_DOUBT) {
    throw new MalformedBytesError("An entry has two lists of other times");
  }
  const { commands, records } = decodeEntry(inner);
  return { commands: commands.map((command) => ({ ...command, otherTimesUs })), records };
}

/** True for commands that may stand in one entry. */
export function canShare(command: ProposedCommand): boolean {
  if (command.kind === "group") return !endsHold(command.command);
  return command.kind === "transaction" ? !command.isAlone : isSharing(command);
}

/** These change only the state, or append records. Others, such as trims and settings, cause files to change. */
const EARLY_KINDS: ReadonlySet<ProposedCommand["kind"]> = new Set([
  "kafka-offset",
  "forget-kafka-producers",
  "open",
  "open-above",
  "release",
  "change-delayed",
  "cancel-delayed",
  "register-schedule",
  "delete-schedule",
  "sizes",
  "archived",
] as const);

/** See `StateMachine.canApplyEarly`. */
export function canApplyEarly(command: ProposedCommand): boolean {
  return canShare(command) || EARLY_KINDS.has(command.kind);
}

function isSharing(command: ProposedCommand): command is SharingCommand {
  return command.kind === "append" || command.kind === "group" || command.kind === "transaction";
}

function isAppend(command: ProposedCommand): command is ProposedAppend {
  return command.kind === "append";
}

/** Shared by all calls, which are synchronous: new memory for each entry costs more than writing it. */
const groupsWriter = new ByteWriter();
const commandWriter = new ByteWriter();

function encodeGroups(
  doubt: Uint8Array,
  commands: readonly ProposedCommand[],
  appends: readonly ProposedAppend[],
  clockUs: number,
  atMs: number,
): Uint8Array {
  const writer = head(KIND_GROUPS, clockUs, groupsWriter.reset().raw(doubt)).varint(
    Math.floor(atMs),
  );
  writer.varint(commands.length - appends.length);
  let before = 0;
  for (const command of commands) {
    if (command.kind === "group") {
      writeGroupCommand(commandWriter.reset(), command.command);
      writer.varint(before).sized(commandWriter.bytes);
    } else if (command.kind === "transaction") {
      TRANSACTION_COMMAND.write(commandWriter.reset().u8(TRANSACTION_PREFIX), command.command);
      writer.varint(before).sized(commandWriter.bytes);
    } else before += 1;
  }
  return appends.length === 0 ? writer.finish() : encodeAppends(writer.bytes, appends, clockUs);
}

function decodeGroups(reader: ByteReader, clockUs: number, payload: Uint8Array): DecodedEntry {
  const atMs = reader.varint();
  const groups: { readonly before: number; readonly command: PartitionCommand }[] = [];
  for (let left = reader.varint(); left > 0; left -= 1) {
    const before = reader.varint();
    const body = new ByteReader(reader.sized());
    groups.push({ before, command: readChange(body, clockUs, atMs) });
    refuseRest(body.remaining);
  }
  const appends = reader.remaining === 0 ? undefined : decodeIfAppends(payload.subarray(reader.at));
  if (appends === undefined) refuseRest(reader.remaining);
  const commands: PartitionCommand[] = [];
  let at = 0;
  for (const { before, command } of groups) {
    for (; at < before; at += 1) {
      const append = appends?.commands[at];
      if (append === undefined)
        throw new MalformedBytesError(
          "The appends that precede a consumer group command are missing",
        );
      commands.push(append);
    }
    commands.push(command);
  }
  commands.push(...(appends?.commands.slice(at) ?? []));
  return { commands, records: appends?.records ?? NO_RECORDS };
}

function readChange(body: ByteReader, clockUs: number, atMs: number): PartitionCommand {
  if (body.bytes[0] !== TRANSACTION_PREFIX)
    return { kind: "group", clockUs, atMs, command: readGroupCommand(body) };
  body.skip(1);
  return { kind: "transaction", clockUs, atMs, command: TRANSACTION_COMMAND.read(body) };
}

/** @param before what stands before them in the entry */
function encodeAppends(
  before: Uint8Array,
  batches: readonly ProposedAppend[],
  clockUs: number,
  allocate?: AllocatePayload,
): Uint8Array {
  const kind = kindOfAppends(batches);
  if (batches.length === 1 && kind === KIND_APPENDS) {
    return encodeBatches(before, [COMMAND_VERSION, KIND_APPEND, clockUs], batches, allocate);
  }
  let recordCount = 0;
  for (const { records, stored } of batches) if (stored === undefined) recordCount += records.count;
  const numbers = [COMMAND_VERSION, kind, clockUs, batches.length, recordCount];
  return encodeBatches(before, numbers, batches, allocate);
}

/** The oldest kind that can hold the batches. */
function kindOfAppends(batches: readonly ProposedAppend[]): number {
  let kind = KIND_APPENDS;
  for (const batch of batches) kind = Math.max(kind, kindOfAppend(batch));
  return kind;
}

/** Whether the batch needs the feature level at which deletions end record IDs. */
export function concernsDeletions({ deletedKeys, deletionLookup }: ProposedAppend): boolean {
  return deletedKeys !== undefined || deletionLookup !== undefined;
}

function kindOfAppend(batch: ProposedAppend): number {
  if (batch.hasTtl || concernsDeletions(batch)) return KIND_DELETING_APPENDS;
  if ((batch.partitionCount ?? batch.movedIds) !== undefined) return KIND_DELETING_APPENDS;
  if (batch.lookup !== undefined || batch.tombstones !== undefined) return KIND_LOOKED_UP_APPENDS;
  if ((batch.streamRecords ?? batch.keptTombstones) !== undefined) return KIND_LOOKED_UP_APPENDS;
  if (batch.unchanged?.endsWithDeletions) return KIND_LOOKED_UP_APPENDS;
  if (batch.transaction !== undefined) return KIND_TRANSACTIONAL_APPENDS;
  if (batch.stored !== undefined) return KIND_STORED_APPENDS;
  if (batch.kafkaProducer !== undefined) return KIND_KAFKA_APPENDS;
  if (batch.annotations !== undefined) return KIND_ANNOTATED_APPENDS;
  const usesKeys = batch.fencingScope !== undefined || batch.unchanged !== undefined;
  return usesKeys ? KIND_CONDITIONAL_APPENDS : KIND_APPENDS;
}

/** True for entries whose outcome may depend on the keys of earlier records: see `UnchangedKeys`. */
export function mayNeedKeys(payload: Uint8Array): boolean {
  const kind = payload[1] ?? 0;
  if (kind === KIND_GROUPS || kind === KIND_CLOCK_IN_DOUBT) return true;
  return (CONDITIONS_BY_KIND[kind] ?? 0) >= CONDITIONS_OF_KEYS;
}

/** True for an entry with only appends. The payload may be malformed. */
export function hasOnlyAppends(payload: Uint8Array): boolean {
  return payload[0] === COMMAND_VERSION && CONDITIONS_BY_KIND[payload[1] ?? 0] !== undefined;
}

/** True for an entry with a block of a restore. The payload may be malformed. */
export function hasRestoredBlock(payload: Uint8Array): boolean {
  const { restore, "restore-sparse": sparse } = SINGLE_COMMANDS;
  return payload[0] === COMMAND_VERSION && (payload[1] === restore[0] || payload[1] === sparse[0]);
}

/** The kinds of commands that a leader may propose while its disk is full. */
const MAKING_ROOM: ReadonlySet<string> = new Set([
  "trim",
  "trim-counted",
  "trim-keeping",
  "keep-jobs",
  "prune",
  "settings",
  "settings-promising",
  "archived",
  "transaction",
]);

/** True for an entry with only such commands. The payload may be malformed. */
export function makesRoom(payload: Uint8Array): boolean {
  try {
    return decodeEntry(payload).commands.every((one) =>
      one.kind === "group" ? endsHold(one.command) : MAKING_ROOM.has(one.kind),
    );
  } catch {
    // Applying the entry reports the error.
    return false;
  }
}

/** Decodes an entry's payload. @throws MalformedBytesError when it is not exactly what is known */
export function decodeEntry(payload: Uint8Array): DecodedEntry {
  return decodeIfAppends(payload) ?? decodeOther(payload);
}

/** Shared by all calls, which are synchronous. */
const varint: Varint = { value: 0, next: -1 };

/** Decodes nearly every entry, and so avoids a reader. Returns undefined for another command or a corrupt header. */
function decodeIfAppends(payload: Uint8Array): DecodedEntry | undefined {
  const kind = payload[1] ?? 0;
  const conditions = CONDITIONS_BY_KIND[kind];
  if (payload[0] !== COMMAND_VERSION || conditions === undefined) return undefined;
  readVarint(payload, 2, varint);
  if (varint.next < 0) return undefined;
  const { value: clockUs, next } = varint;
  const batches = new BatchReader(payload, next, conditions);
  let count = 1;
  if (kind !== KIND_APPEND) {
    count = batches.number();
    const recordCount = batches.number();
    if (
      count < (kind === KIND_APPENDS ? 2 : 1) ||
      (count > recordCount && kind < KIND_STORED_APPENDS)
    ) {
      throw new MalformedBytesError(`An entry has ${count} appends of ${recordCount} records`);
    }
    batches.expect(recordCount);
  }
  const commands: AppendCommand[] = [];
  for (let left = count; left > 0; left -= 1) commands.push(batches.read(clockUs));
  const { records } = batches;
  const wanted = records.starts.length;
  if (records.count !== wanted) {
    throw new MalformedBytesError(
      `The appends contain ${records.count} records, expected ${wanted}`,
    );
  }
  refuseRest(payload.length - batches.at);
  return { commands, records };
}

function decodeOther(payload: Uint8Array): DecodedEntry {
  const reader = new ByteReader(payload);
  const version = reader.u8();
  if (version !== COMMAND_VERSION) {
    throw new NewerFormatError(`A topic command has the unknown version ${version}`);
  }
  const tag = reader.u8();
  const clockUs = reader.varint();
  if (tag === KIND_GROUPS) return decodeGroups(reader, clockUs, payload);
  if (tag === KIND_CLOCK_IN_DOUBT) return decodeInDoubt(reader);
  const kind = kindOfTag(SINGLE_COMMANDS, tag, "A topic command");
  const fields = SINGLE_COMMANDS[kind][1].read(reader);
  refuseRest(reader.remaining);
  const command = withDecodedBlock({ kind, ...fields } as SingleCommand);
  return { commands: [{ ...command, clockUs }], records: NO_RECORDS };
}

function withDecodedBlock(command: SingleCommand) {
  if (command.kind !== "restore" && command.kind !== "restore-sparse") return command;
  const decoded = { ...command, kind: "restore", block: decodeBlock(command.block) } as const;
  return command.kind === "restore" ? decoded : ({ ...decoded, usesRuns: true } as const);
}

function refuseRest(bytes: number): void {
  if (bytes > 0) throw new MalformedBytesError(`A topic command has ${bytes} trailing bytes`);
}

function head(kind: number, clockUs: number, writer = new ByteWriter()): ByteWriter {
  return writer.u8(COMMAND_VERSION).u8(kind).varint(clockUs);
}
