import type { Edit } from "../../../../support/edited-sources.ts";

/** Deliberate faults that change nothing while the counters are small. A run at 2^32 must notice each of them. */
export const TRUNCATIONS: Readonly<Record<string, Edit>> = {
  offset: [
    "src/kafka/wire/encode.ts",
    "Math.floor(bounded / 2 ** 32)",
    "bounded >= 0 && bounded < 2 ** 33 ? 0 : $&",
  ],
  "raft-index": ["src/raft/applier.ts", "this.#index = options.start.appliedIndex", "$& >>> 0"],
  "journal-file": [
    "src/journal/entry-table.ts",
    "files: new Float64Array",
    "files: new Uint32Array",
  ],
  sequence: [
    "src/topics/producers/producers.ts",
    "producer.nextSequence += 1;",
    "$& producer.nextSequence >>>= 0;",
  ],
  "kafka-sequence": [
    "src/topics/producers/kafka-producers.ts",
    "(last.lastSequence + 1) % SEQUENCE_END",
    "(last.lastSequence + 1) | 0",
  ],
};
