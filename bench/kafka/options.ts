import { parseArgs } from "node:util";
import { select } from "../compare/setup.ts";
import { CODECS, type DefaultsOptions } from "./defaults.ts";
import { PARTITION_COUNTS, PRODUCER_COUNTS, type SteadyOptions, steadyLoads } from "./steady.ts";
import { PUBLISHED_CODECS } from "./tables.ts";
import { TRANSACTION_CODECS } from "./transactions.ts";

export const USAGE = `Usage: npm run bench -- kafka [OPTIONS]

Measures Kafka's clients against proglog and against Apache Kafka, and prints the tables. The systems
take turns, and proglog always syncs before it responds. There are four parts:

  defaults   Kafka has its defaults and does not sync. franz-go sends keyed JSON to 12 partitions
             with each codec, on one server and on three. It takes about 11 minutes.
  synced     One broker syncs every request. Kafka's performance tools and franz-go use one
             partition. It takes about 4 minutes.
  transactions
             Like defaults, but franz-go also commits a transaction every 100 ms. It takes about
             8 minutes. It runs only with --parts transactions.
  steady     Like defaults, but at a fixed rate, with up to 2,000 partitions, following consumers and
             retention. Each of its 12 rows takes about 9 minutes. It runs only with --parts steady.

The parts defaults and steady replace their published results in bench/kafka if they compare an
executable with Kafka under the published load. That needs both numbers of servers. For defaults, it
also needs at least the codecs ${PUBLISHED_CODECS}, and for steady, --parts steady.

  --parts LIST        default: the first two, or the one that --servers, --codecs or --run implies
  --systems LIST      default proglog,kafka
  --baseline FILE     add another proglog executable as a system, which is not published
  --executable FILE   measure this executable instead of building one
  --sources           run proglog from the sources on Bun instead of building it
  --profile DIR       like --sources, and write a CPU profile of each server into DIR
  --rounds N          turns per system and workload (default 3)
  --seconds N         time for which a turn produces at full speed, at most 30 (default 2)
  --quick             one short round with little or no warm-up, to check that everything works
  --peers-dir DIR     where Kafka is installed (default dist/peers)
  --results-dir DIR   where results are saved after each workload (default dist/kafka-bench)
  --continue          keep the saved results, and measure only the workloads that they lack
  --from DIR          publish the results of --parts (default: defaults) in DIR, without measuring

Options of the part defaults:
  --servers LIST      default 1,3
  --codecs LIST       default ${CODECS}
  --warm-up N         seconds per system on one server; three get twice as long (default 25)
  --rate N            records per second at which latency is measured; 0 skips it (default 5000)
  --reads N           how many times a turn consumes its topic; 0 skips it (default 1)
  --compression-type VALUE
                      the topics' compression.type, such as producer or uncompressed

The part transactions has --servers, --codecs (default ${TRANSACTION_CODECS}), --warm-up and --compression-type.

Options of the part steady, which also has --servers and --warm-up (default 45):
  --partitions LIST   default ${PARTITION_COUNTS}
  --producers LIST    default ${PRODUCER_COUNTS}
  --rate N            records per second (default 1000 on one server, and 200 on three)
  --expiring N        partitions whose records expire during a turn (default 12)
  --seconds N         measured time of a turn, at most 150 (default 60). Less than 60 is not published
  --rounds N          default 3. Fewer are not published

Options of the part synced:
  --run PATTERN       only the workloads that match this regular expression. Their names are
                      CLIENT-ACTION-BYTES, from java or go, produce or consume, and 100 or 1024
`;

const TEXT = { type: "string" } as const;

/** The parts that run by default. */
const MAIN_PARTS = ["defaults", "synced"] as const;
const PARTS = [...MAIN_PARTS, "transactions", "steady"] as const;
export const STEADY_SECONDS = 60;
export const STEADY_ROUNDS = 3;
export type PartName = (typeof PARTS)[number];

export function parseOptions() {
  const { values } = parseArgs({
    options: {
      parts: TEXT,
      systems: TEXT,
      baseline: TEXT,
      executable: TEXT,
      sources: { type: "boolean" },
      profile: TEXT,
      rounds: TEXT,
      seconds: TEXT,
      quick: { type: "boolean", default: false },
      "peers-dir": { type: "string", default: "dist/peers" },
      "results-dir": { type: "string", default: "dist/kafka-bench" },
      continue: { type: "boolean", default: false },
      servers: TEXT,
      codecs: TEXT,
      partitions: TEXT,
      producers: TEXT,
      expiring: TEXT,
      "warm-up": TEXT,
      rate: TEXT,
      reads: TEXT,
      "compression-type": TEXT,
      run: TEXT,
      from: TEXT,
      help: { type: "boolean", short: "h", default: false },
    },
  });
  if (values.executable !== undefined && (values.sources || values.profile !== undefined)) {
    throw new Error("--executable cannot be combined with --sources or --profile");
  }
  return values;
}

export type Options = ReturnType<typeof parseOptions>;

/** @returns the listed items, or all of them without a list */
export function choose<Item>(kind: string, list: string | undefined, all: readonly Item[]): Item[] {
  return select(kind, list ?? all.join(","), new Map(all.map((item) => [`${item}`, item])));
}

export function partsOf(options: Options): PartName[] {
  const own = { defaults: ["servers", "codecs"], synced: ["run"] };
  if (options.parts !== undefined) return choose("part", options.parts, PARTS);
  if (["partitions", "producers", "expiring"].some((name) => name in options)) return ["steady"];
  const implied = MAIN_PARTS.filter((part) => own[part].some((name) => name in options));
  return implied.length > 0 ? implied : [...MAIN_PARTS];
}

/** Whether a part of the run measures what the manual describes. */
export function isPublished(part: PartName, options: Options): boolean {
  const variations = ["systems", "sources", "profile", "reads", "expiring", "compression-type"];
  if (options.quick || variations.some((name) => name in options)) return false;
  if (options.servers !== undefined) return false;
  if (part === "steady") {
    const isLongEnough =
      Number(options.seconds ?? STEADY_SECONDS) >= STEADY_SECONDS &&
      Number(options.rounds ?? STEADY_ROUNDS) >= STEADY_ROUNDS;
    return options.parts !== undefined && options.rate === undefined && isLongEnough;
  }
  const codecs: string[] = choose("codec", options.codecs, CODECS);
  const hasCodecs = PUBLISHED_CODECS.every((codec) => codecs.includes(codec));
  return part === "defaults" && hasCodecs;
}

type CountName = "warm-up" | "rate" | "reads" | "expiring";

function countOf(options: Options, name: CountName, fallback: number, min = 0): number {
  const value = Number(options[name] ?? fallback);
  if (Number.isInteger(value) && value >= min) return value;
  throw new Error(`--${name} must be an integer of at least ${min}, but is "${options[name]}"`);
}

export function steadyOptionsOf(options: Options): SteadyOptions {
  return {
    loads: steadyLoads(
      choose("number of partitions", options.partitions, PARTITION_COUNTS),
      choose("number of producers", options.producers, PRODUCER_COUNTS),
    ),
    rateOn: (serverCount) => countOf(options, "rate", serverCount === 1 ? 1_000 : 200, 1),
    expiring: countOf(options, "expiring", 12, 1),
    warmUpSeconds: countOf(options, "warm-up", options.quick ? 0 : 45),
  };
}

export function defaultsOptionsOf(options: Options): DefaultsOptions {
  return {
    codecs: choose("codec", options.codecs, CODECS),
    warmUpSeconds: countOf(options, "warm-up", options.quick ? 0 : 25),
    rate: countOf(options, "rate", 5_000),
    reads: countOf(options, "reads", 1),
    compressionType: options["compression-type"] ?? "",
  };
}
