/* The replicated commands of transactions (ADR 75). They share entries with appends. */
import { NewerFormatError } from "../../base/bytes.ts";
import {
  type Codec,
  type CommandFormat,
  type CommandFormats,
  type Decoded,
  FLAG,
  INTEGER,
  kindOfTag,
  listOf,
  type OfKind,
  optional,
  struct,
  TEXT,
} from "../../base/codec.ts";
import { TRANSACTION_SETTLEMENT } from "../groups/commands.ts";
import { PENDING_OFFSET } from "../groups/kafka-offsets.ts";

/** The ID of the partition that coordinates a transaction, and a number that this partition never uses again. */
export const TRANSACTION_KEY = struct({ coordinatorId: INTEGER, number: INTEGER });

export type TransactionKey = Decoded<typeof TRANSACTION_KEY>;

export const PRODUCER_EPOCH = struct({ producerId: INTEGER, epoch: INTEGER });

export type ProducerEpoch = Decoded<typeof PRODUCER_EPOCH>;

/** A transactional producer of Kafka's protocol. `name` is its transactional ID. */
export const TRANSACTIONAL_PRODUCER = struct({ name: TEXT, producerId: INTEGER, epoch: INTEGER });

export type TransactionalProducer = Decoded<typeof TRANSACTIONAL_PRODUCER>;

const OPENING = struct({
  /** The caller, as in the header `proglog-writer`. */
  owner: TEXT,
  producer: optional(TRANSACTIONAL_PRODUCER),
  /** `TransactionTable.endedCount` before the coordinator confirmed that the producer's transaction is open. */
  seenEndedCount: INTEGER,
});

/** Adds an append or an offset to a transaction. Without `opening`, the transaction must be open in the partition. */
export interface Enlistment {
  readonly key: TransactionKey;
  readonly opening: Decoded<typeof OPENING> | undefined;
  /** The transaction has begun, so the limits for new ones do not apply (ADR 95). */
  readonly usesReserve?: boolean;
}

const HAS_OPENING = 1;
const USES_RESERVE = 2;

/** `[key][flags u8][opening]?`. */
export const ENLISTMENT: Codec<Enlistment> = {
  write(writer, { key, opening, usesReserve }) {
    TRANSACTION_KEY.write(writer, key);
    writer.u8((opening ? HAS_OPENING : 0) | (usesReserve ? USES_RESERVE : 0));
    if (opening !== undefined) OPENING.write(writer, opening);
  },
  read(reader) {
    const key = TRANSACTION_KEY.read(reader);
    const flags = reader.u8();
    if (flags > (HAS_OPENING | USES_RESERVE))
      throw new NewerFormatError(`A part of a transaction has the unknown flags ${flags}`);
    const opening = flags & HAS_OPENING ? OPENING.read(reader) : undefined;
    return flags & USES_RESERVE ? { key, opening, usesReserve: true } : { key, opening };
  },
};

/** A topic to which a transactional ID has appended, or in which it has committed offsets if `isSource` is set. */
export const USED_TOPIC = struct({ topic: TEXT, isSource: FLAG });

export type UsedTopic = Decoded<typeof USED_TOPIC>;

const NUMBERS = listOf(INTEGER);

const COMMANDS = {
  // The commands of a participant.
  end: [1, struct({ key: TRANSACTION_KEY, isCommitted: FLAG })],
  "stage-offset": [2, struct({ enlistment: ENLISTMENT, pending: PENDING_OFFSET })],
  /** See `erasure/aborted-eraser.ts`. */
  "erase-aborted": [3, struct({ endOffset: INTEGER })],
  "forget-aborted": [4, struct({ endOffset: INTEGER })],
  /** The children that have inherited a transaction have applied its outcome. */
  "passed-on": [5, struct({ key: TRANSACTION_KEY })],
  /** See `state/transaction-effects.ts`. */
  hold: [50, struct({ enlistment: ENLISTMENT, settlement: TRANSACTION_SETTLEMENT })],
  /** See `KafkaProducerTable.pack`. */
  "pack-producers": [40, struct({ countMax: INTEGER })],

  // The commands of a coordinator.
  /**
   * Decides a native transaction, if the entry has the term in which it began. With `replacesOldestId`, memory is short,
   * and the number of remembered IDs does not grow.
   */
  commit: [
    10,
    struct({
      number: INTEGER,
      term: INTEGER,
      id: TEXT,
      replacesOldestId: FLAG,
      partitionIds: NUMBERS,
      settlement: optional(TRANSACTION_SETTLEMENT),
    }),
  ],
  /** All participants have applied a decision. */
  complete: [11, struct({ number: INTEGER })],
  /** Changes nothing. When it has been applied, no earlier proposal can take effect any more. */
  barrier: [12, struct({})],
  /** Forgets the IDs of native transactions, or the transactional IDs, that were last used before that time. */
  "expire-ids": [13, struct({ beforeUs: INTEGER })],
  /** See `DecisionTable.keep`. */
  "keep-id": [14, struct({ id: TEXT, number: optional(INTEGER), replacesOldestId: FLAG })],

  // The commands of the coordinator of Kafka's transactions. `revision` is that of the state by which the caller was
  // authorized, `spareProducerId` is used if a new producer ID is needed, and `bytesMax` limits the memory of all IDs.
  "init-producer": [
    20,
    struct({
      name: TEXT,
      owner: TEXT,
      scope: TEXT,
      timeoutMs: INTEGER,
      claimed: optional(PRODUCER_EPOCH),
      revision: INTEGER,
      spareProducerId: INTEGER,
      bytesMax: INTEGER,
    }),
  ],
  "add-partitions": [
    21,
    struct({
      producer: TRANSACTIONAL_PRODUCER,
      owner: TEXT,
      mayBegin: FLAG,
      partitionIds: NUMBERS,
      topics: listOf(USED_TOPIC),
      bytesMax: INTEGER,
    }),
  ],
  /** `number` is that of the transaction that was open when the request arrived, or 0. */
  decide: [
    22,
    struct({
      producer: TRANSACTIONAL_PRODUCER,
      isCommitted: FLAG,
      raisesEpoch: FLAG,
      number: INTEGER,
      revision: INTEGER,
      spareProducerId: INTEGER,
    }),
  ],
  /** Aborts a transaction after its timeout or for an operator, and fences its producer. */
  "force-abort": [23, struct({ name: TEXT, number: INTEGER, spareProducerId: INTEGER })],
  "delete-id": [24, struct({ name: TEXT })],
} as const satisfies CommandFormats;

export type TransactionCommand<Kind extends keyof typeof COMMANDS = keyof typeof COMMANDS> = OfKind<
  typeof COMMANDS,
  Kind
> & {
  /** Transactional IDs are evicted by the rules of ADR 77. */
  readonly keepsFences?: boolean;
  /** Transactional IDs are counted and evicted by the rules of ADR 95. */
  readonly packsIds?: boolean;
};

/** They are added to the tag of a command with `keepsFences` and with `packsIds`. */
const KEEPS_FENCES = 128;
const PACKS_IDS = 64;

/** `[tag u8]` and the fields that {@link COMMANDS} lists. */
export const TRANSACTION_COMMAND: Codec<TransactionCommand> = {
  write(writer, command) {
    const [tag, fields]: CommandFormat = COMMANDS[command.kind];
    const flags = (command.keepsFences ? KEEPS_FENCES : 0) | (command.packsIds ? PACKS_IDS : 0);
    fields.write(writer.u8(tag | flags), command);
  },
  read(reader) {
    const tag = reader.u8();
    const kind = kindOfTag(COMMANDS, tag & ~(KEEPS_FENCES | PACKS_IDS), "A transaction command");
    let command = { kind, ...COMMANDS[kind][1].read(reader) } as TransactionCommand;
    if (tag & PACKS_IDS) command = { ...command, packsIds: true };
    return tag & KEEPS_FENCES ? { ...command, keepsFences: true } : command;
  },
};
