import type { Edit } from "../../../../support/edited-sources.ts";

interface Counter {
  /** These change only its first value, in the server and in the clients that must agree with it. */
  readonly start: readonly Edit[];
  /** The counter crosses its boundary if the condition holds just before that statement of the server. */
  readonly crossing: readonly [path: string, statement: string, condition: string];
}

const MODEL = "test/system/sim/product";
const REPLICA_FILES = "src/cluster/replicas/replica-files.ts";
const PARTITION = "src/cluster/replicas/open-partition.ts";
const REPLICA = "src/topics/replica/partition-machine.ts";
const APPLIER = "src/raft/applier.ts";
const RECOVERY = "src/journal/recovery.ts";
const FILE_SET = "src/journal/file-set.ts";
const CATALOGUE = "src/metadata/catalogue-state.ts";
const PRODUCERS = "src/topics/producers/producers.ts";
const KAFKA_PRODUCERS = "src/topics/producers/kafka-producers.ts";
const KAFKA_RULES = "src/topics/transactions/kafka-rules.ts";
const OFFSET_KEEPER = "src/service/kafka/groups/offset-keeper.ts";
const FETCH_SESSION = "src/kafka/fetch/session.ts";
const SHARE_SESSION = "src/kafka/shares/share-session.ts";

const INT32_MAX = 2 ** 31 - 1;
const FIRST_KAFKA_SEQUENCE = INT32_MAX - 1;

/** Replaces the last number in the text. */
function startAt(value: number, path: string, text: string): Edit {
  return [path, text, text.replace(/\d+(?=\D*$)/, `${value}`)];
}

/** The command line uses the sources, and the library their compiled form. */
function startClientsAt(value: number, name: string, text: string): Edit[] {
  const paths = [`src/client-core/${name}.ts`, `npm/gen/client-core/${name}.js`];
  return paths.map((path) => startAt(value, path, text));
}

/** The counters of Kafka's protocol wrap at the end of their own types, whatever the boundary of the run is. */
const WRAPPING: Readonly<Record<string, Counter>> = {
  "Kafka sequence number": {
    start: [
      startAt(FIRST_KAFKA_SEQUENCE, KAFKA_PRODUCERS, "isFirst = sequence === 0"),
      startAt(FIRST_KAFKA_SEQUENCE, KAFKA_PRODUCERS, "% SEQUENCE_END : 0"),
      startAt(FIRST_KAFKA_SEQUENCE, "src/topics/partition-handle.ts", "producer.sequence === 0"),
      startAt(FIRST_KAFKA_SEQUENCE, "src/service/kafka/append.ts", "producer.sequence === 0"),
      [
        `${MODEL}/kafka/produce.ts`,
        "const batch = batchOf(",
        `options.producer &&= { ...options.producer, sequence: (options.producer.sequence + ${FIRST_KAFKA_SEQUENCE}) % 2 ** 31 }; $&`,
      ],
    ],
    crossing: [
      KAFKA_PRODUCERS,
      "keepBatch(producer.batches, sequence, answer);",
      "sequence < lastBatchOf(producer.batches).sequence",
    ],
  },
  "Kafka producer epoch": {
    start: [startAt(32_764, KAFKA_RULES, "...unused, producerId: spareProducerId, epoch: 0")],
    crossing: [KAFKA_RULES, "const last = id.last &&", "next.epoch < epoch"],
  },
  "Kafka correlation ID": {
    start: [startAt(INT32_MAX - 5, "test/kafka/support/wire-client.ts", "#correlationId = 0")],
    crossing: [
      "src/kafka/wire/encode.ts",
      "writer.int(correlationId, 4);",
      "correlationId === -(2 ** 31)",
    ],
  },
  "Kafka fetch session epoch": {
    start: [
      [FETCH_SESSION, "nextEpoch(OPENING_EPOCH)", `${INT32_MAX}`],
      [
        "test/kafka/support/session-fetcher.ts",
        "sessionEpoch: epoch",
        `$& && (epoch - 1 || ${INT32_MAX})`,
      ],
    ],
    crossing: [FETCH_SESSION, "open.epoch = nextEpoch(", "open.epoch === 1"],
  },
  "Kafka share session epoch": {
    start: [
      startAt(INT32_MAX, SHARE_SESSION, "#nextEpoch = 1"),
      [`${MODEL}/kafka/share-member.ts`, "...requestOf(epoch", `$& && (epoch - 1 || ${INT32_MAX})`],
    ],
    crossing: [SHARE_SESSION, "this.#nextEpoch = nextEpoch(", `epoch === ${INT32_MAX}`],
  },
};

/**
 * The counters that grow with traffic. Those that follow the clock are far above 2^32 in every run: native producer
 * epochs, delivery IDs, transaction numbers and the IDs of linearizable reads.
 */
export function countersAt(boundary: number): Readonly<Record<string, Counter>> {
  const passes = (from: string, to: string) => `${from} < ${boundary} && ${to} >= ${boundary}`;
  return {
    offset: {
      start: [
        [
          PARTITION,
          "PartitionState.empty(entry.settings)",
          "new PartitionState({ settings: entry.settings, startOffset: firstOffsetOf(entry), nextOffset: firstOffsetOf(entry) })",
        ],
        [PARTITION, "extent: { segments: [] }", "extent: emptyExtent(state.nextOffset)"],
        [PARTITION, "Log.begin(options", "$&, state.nextOffset"],
        ["src/storage/log.ts", "toOffset(0))];", "arguments[1])];"],
        [PARTITION, "state, !isEmpty", "$&, undefined, firstOffsetOf(entry)"],
        [REPLICA_FILES, '"nextOffset" | "extent">,', "$& base = 0"],
        [REPLICA_FILES, "startOffset: 0", "startOffset: base"],
        [REPLICA_FILES, "nextOffset: 0", "nextOffset: base"],
        [
          REPLICA_FILES,
          "segments: []",
          "segments: base ? [{ base, records: 0, storeBytes: 0 }] : []",
        ],
      ],
      crossing: [
        REPLICA,
        "if (accepted.parts.length > 0) this.#append(",
        passes("this.#log.nextOffset - 1", "this.state.nextOffset - 1"),
      ],
    },
    "restored offset": {
      start: [],
      crossing: [
        "src/topics/state/restore-commands.ts",
        "data.nextOffset = endOffset;",
        `firstOffset <= ${boundary} && endOffset > ${boundary}`,
      ],
    },
    "Raft index": {
      start: [startAt(boundary - 50, REPLICA_FILES, "FIRST_INDEX = 1")],
      crossing: [APPLIER, "const isDurable =", `index === ${boundary}`],
    },
    "Raft term": {
      start: [startAt(boundary - 3, REPLICA_FILES, "FIRST_TERM = 1")],
      crossing: [APPLIER, "const isDurable =", passes("this.#term", "term")],
    },
    "replica ID": {
      start: [[CATALOGUE, ", FIRST_REPLICA_ID)", `, ${boundary - 4})`]],
      crossing: [
        CATALOGUE,
        "this.#data.nextReplicaId += 1;",
        `this.#data.nextReplicaId === ${boundary}`,
      ],
    },
    "journal file number": {
      start: [
        startAt(boundary - 5, FILE_SET, "this.#make(1"),
        startAt(boundary - 5, RECOVERY, "&& sequence > 1"),
        startAt(boundary - 5, RECOVERY, "file.sequence === 1"),
      ],
      crossing: [FILE_SET, 'this.#options.logger.debug("Switched', `next.sequence === ${boundary}`],
    },
    "journal flush number": {
      start: [startAt(boundary - 700, RECOVERY, "LastFlush = { number: 0")],
      crossing: [
        "src/journal/flush.ts",
        "const number = chain.number + 1;",
        `chain.number === ${boundary}`,
      ],
    },
    "producer sequence number": {
      start: [
        [
          PRODUCERS,
          "nextSequence: 0, answers: []",
          `nextSequence: ${boundary - 2}, answers: Array(IN_FLIGHT_MAX).fill(NO_ANSWER)`,
        ],
        ...startClientsAt(boundary - 2, "append/producer-state", "this.#sequence = 0"),
      ],
      crossing: [PRODUCERS, "producer.nextSequence += 1;", `sequence === ${boundary}`],
    },
    "group member sequence number": {
      start: ["receives = 0n", "settles = 0n"].flatMap((text) =>
        startClientsAt(boundary - 4, "group-member", text),
      ),
      crossing: [
        "src/topics/groups/state/settlements.ts",
        "if (sequence !== 0 && sequence < last.sequence)",
        `last.sequence > 0 && ${passes("last.sequence", "sequence")}`,
      ],
    },
    "Kafka offset commit number": {
      start: [startAt(boundary - 2, OFFSET_KEEPER, "#sequence = 0")],
      crossing: [OFFSET_KEEPER, "this.#sequence += 1;", `this.#sequence === ${boundary}`],
    },
    ...WRAPPING,
  };
}
