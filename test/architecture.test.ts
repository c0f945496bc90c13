// @runtimes bun

import assert from "node:assert/strict";
import { readdir, readFile } from "node:fs/promises";
import { posix } from "node:path";
import { test } from "node:test";

/** A directory may import from itself and from the directories listed here, nothing else. */
const MAY_IMPORT: Record<string, readonly string[]> = {
  base: [],
  gen: [],
  schemas: ["base"],
  platform: ["base"],
  storage: ["base", "platform"],
  journal: ["base", "platform", "storage"],
  archive: ["base", "platform", "storage", "topics"],
  raft: ["base", "platform", "storage", "journal"],
  topics: ["base", "platform", "storage", "raft"],
  access: ["base", "platform"],
  metadata: ["base", "platform", "access", "storage", "raft", "topics"],
  cluster: [
    ...["base", "platform", "access", "storage", "archive"],
    ...["journal", "raft", "topics", "metadata"],
  ],
  observability: ["base", "platform"],
  http: ["base", "platform"],
  service: ["base", "platform", "access", "storage", "topics", "metadata", "cluster", "schemas"],
  frontend: ["base", "access", "http", "service"],
  // `rpc/peer/` carries Raft between servers. See FRONT_END_MAY_USE for the rest.
  rpc: [
    ...["base", "gen", "platform", "access", "storage", "http", "raft", "topics", "metadata"],
    ...["cluster", "service", "frontend"],
  ],
  streams: ["base", "access", "storage", "topics", "http", "service", "frontend"],
  kafka: ["base", "platform", "access", "storage", "topics", "service"],
  "client-core": ["base", "gen"],
  console: ["base", "gen", "client-core", "schemas"],
  sdk: ["base", "client-core"],
  server: [
    "base",
    "gen",
    "platform",
    "access",
    "storage",
    "archive",
    "journal",
    "raft",
    "topics",
    "metadata",
    "cluster",
    "observability",
    "http",
    "service",
    "frontend",
    "rpc",
    "streams",
    "kafka",
    "schemas",
  ],
  // Servers and clients on simulated machines.
  testing: [
    ...["base", "gen", "platform", "access", "storage", "archive", "journal", "raft", "topics"],
    ...["metadata", "cluster", "http", "service", "rpc", "client-core", "sdk", "server"],
  ],
  relay: ["base", "gen", "platform", "observability", "client-core"],
  cli: [
    "base",
    "gen",
    "platform",
    "access",
    "storage",
    "archive",
    "journal",
    "topics",
    "metadata",
    "cluster",
    "observability",
    "streams",
    "http",
    "client-core",
    "sdk",
    "schemas",
    "server",
    "relay",
  ],
};

/**
 * The generated field numbers and tags are plain constants. These directories have hand-written codecs, and may import that
 * file although they may not import the rest of `gen/`.
 */
const FIELDS = "gen/fields.ts";
const MAY_IMPORT_FIELDS = new Set(["storage", "topics", "sdk"]);

/** The library shares the HTTP/2 client of the servers through this file. */
const CLIENT_OVER_HTTP2 = "sdk/transport/node-http2.ts";

/** The library's test server is a child process, and systems differ in how one is started and stopped. */
const CLIENT_WITH_PROCESSES = "sdk/test-helpers.ts";

/** Only these may name a runtime's own modules. */
const MAY_TOUCH_RUNTIME = new Set([
  ...["access", "archive", "platform", "http", "observability", "server", "cli", "relay"],
]);

/** Browsers do not load these files of the client: `test/sdk/bundle.test.ts` checks that. */
const CLIENT_OUTSIDE_BROWSERS = /^sdk\/(transport\/node-\w+|test-helpers)\.ts$/;

/** Below `server/`, time, randomness and the environment are handed in. */
const HANDED_IN: readonly (readonly [RegExp, string])[] = [
  [/\bDate\.now\(|\bnew Date\(\)/, "base/environment.ts"],
  [/\bMath\.random\(/, "base/environment.ts"],
  [/\bperformance\.now\(/, "base/environment.ts"],
  [/\bprocess\.env\b/, "server/settings.ts"],
  [/(?<!\/)\bconsole\./, "base/environment.ts"],
];
const MAY_READ_THE_WORLD = new Set([
  "platform",
  "observability",
  "server",
  "cli",
  "relay",
  "sdk",
  "console",
]);
/** Reads the variables that all tools for AWS share. */
const READS_VARIABLES = "archive/stores/s3-client.ts";
/** Warns the programs that use the package, which give it no logger. */
const WARNS_ON_CONSOLE = "base/warnings.ts";

async function sources(): Promise<Map<string, string>> {
  const found = new Map<string, string>();
  for (const path of await readdir("src", { recursive: true })) {
    const name = path.replaceAll("\\", "/");
    if (/\.tsx?$/.test(name) && !name.startsWith("gen/")) {
      found.set(name, await readFile(`src/${name}`, "utf8"));
    }
  }
  return found;
}

/** Comments and texts may speak of anything: only code is judged. */
function withoutComments(text: string): string {
  return text.replaceAll(/\/\*[\s\S]*?\*\//g, "").replaceAll(/^\s*\/\/.*$/gm, "");
}

test("imports follow the layers in ARCHITECTURE.md", async () => {
  const faults: string[] = [];
  for (const [path, text] of await sources()) {
    const directory = path.includes("/") ? (path.split("/")[0] ?? "") : "";
    if (directory === "") continue;
    if (MAY_IMPORT[directory] === undefined)
      faults.push(`${path}: unknown directory ${directory}/`);
    for (const [, specifier = ""] of text.matchAll(/\b(?:from|import\() ?"([^"]+)"/g)) {
      const isOurs = specifier.startsWith(".");
      const file = isOurs ? posix.join(posix.dirname(path), specifier) : undefined;
      if (file === FIELDS && MAY_IMPORT_FIELDS.has(directory)) continue;
      const target = file?.split("/")[0];
      if (path === CLIENT_OVER_HTTP2 && target === "http") continue;
      if (path === CLIENT_WITH_PROCESSES && file === "platform/start-program.ts") continue;
      if (
        target !== undefined &&
        target !== directory &&
        !MAY_IMPORT[directory]?.includes(target)
      ) {
        faults.push(`${path}: ${directory}/ must not import ${target}/`);
      }
      if (
        /^(node|bun):/.test(specifier) &&
        !MAY_TOUCH_RUNTIME.has(directory) &&
        !CLIENT_OUTSIDE_BROWSERS.test(path)
      ) {
        faults.push(`${path}: "${specifier}" belongs in platform/`);
      }
    }
  }
  assert.deepEqual(faults, []);
});

/** The modules below the service whose values a front end may use: names, limits and formats, but no state. */
const FRONT_END_MAY_USE = new Set([
  ...[
    "topics/definitions/names.ts",
    "topics/definitions/kafka-configs.ts",
    "topics/definitions/settings.ts",
    "topics/records/record.ts",
    "topics/records/key-hash.ts",
    "topics/records/erasing-mark.ts",
    "topics/records/stream-expiry.ts",
    "topics/records/stream-keys.ts",
  ],
  ...[
    "topics/groups/commands.ts",
    "topics/records/partitioning.ts",
    "topics/schedules/limits.ts",
    "topics/records/server-headers.ts",
    "storage/batches/from-kafka.ts",
    "storage/batches/kafka-format.ts",
    "storage/batches/kept-batch.ts",
    "storage/batches/stored-batch.ts",
    "storage/batches/to-kafka.ts",
    "storage/frame.ts",
    "storage/record-block.ts",
    "topics/groups/jobs/job.ts",
    "metadata/members.ts",
  ],
]);

test("a front end reaches topics and the cluster only through the service", async () => {
  const faults: string[] = [];
  for (const [path, text] of await sources()) {
    if (!/^(?:frontend|streams|kafka|rpc(?!\/peer))\//.test(path)) continue;
    for (const [, names = "", specifier = ""] of text.matchAll(
      /^import ([^;]+) from "(\.[^"]+)"/gm,
    )) {
      const target = posix.join(posix.dirname(path), specifier);
      const isBelow = /^(?:storage|journal|raft|topics|metadata|cluster)\//.test(target);
      if (isBelow && !names.startsWith("type ") && !FRONT_END_MAY_USE.has(target)) {
        faults.push(`${path}: uses ${target}`);
      }
      // Without these types, no object that reads or changes a topic can be passed to a front end.
      const handle =
        /\b(?:NodeSource|ServedNode|Topics?|PartitionGroups|TopicBackups|RecordSource|KeyedRecords|ClusterView)\b/.exec(
          names,
        );
      if (handle !== null && !target.startsWith("gen/"))
        faults.push(`${path}: imports ${handle[0]}`);
    }
  }
  assert.deepEqual(faults, []);
});

/** Maps each file below `root` to the files that it imports, including type-only and dynamic imports. */
async function importGraph(root: string): Promise<Map<string, string[]>> {
  const graph = new Map<string, string[]>();
  for (const name of await readdir(root, { recursive: true })) {
    const path = posix.join(root, name.replaceAll("\\", "/"));
    if (!/\.(tsx?|js)$/.test(path) || path.startsWith("src/gen/")) continue;
    const code = await readFile(path, "utf8");
    const imports = [...code.matchAll(/(?:\bfrom |\bimport\(\s*|^import )"(\.[^"]+)"/gm)];
    graph.set(
      path,
      imports.map(([, specifier = ""]) => posix.join(posix.dirname(path), specifier)),
    );
  }
  return graph;
}

function assertAcyclic(graph: ReadonlyMap<string, readonly string[]>): void {
  const done = new Set<string>();
  const visit = (node: string, trail: readonly string[]): void => {
    assert.ok(!trail.includes(node), `an import cycle: ${[...trail, node].join(" -> ")}`);
    if (done.has(node)) return;
    for (const next of graph.get(node) ?? []) visit(next, [...trail, node]);
    done.add(node);
  };
  for (const node of graph.keys()) visit(node, []);
}

for (const root of ["src", "bench", "scripts"]) {
  test(`the files of ${root}/ import each other without a cycle`, async () => {
    assertAcyclic(await importGraph(root));
  });
}

/** The subdirectories of these directories, from the lowest up. The files at the top are above them all. */
const ORDER_WITHIN: Record<string, readonly string[]> = {
  topics: [
    ...["definitions", "records"],
    ...["groups", "delays", "schedules", "transactions", "producers", "state"],
    ...["reading", "keys", "cleanup", "erasure", "replica"],
    ...["backup", "delivery", "jobs", "expiry"],
  ],
  archive: ["stores", "format", "verifying", "writing", "restoring", "cuts"],
};

for (const [parent, order] of Object.entries(ORDER_WITHIN)) {
  test(`imports within ${parent}/ follow the order in ARCHITECTURE.md`, async () => {
    const root = `src/${parent}/`;
    const rankOf = (path: string) => {
      const [directory = "", ...rest] = path.slice(root.length).split("/");
      if (rest.length === 0) return order.length;
      assert.ok(order.includes(directory), `${root}${directory}/ has no place in the order`);
      return order.indexOf(directory);
    };
    const faults: string[] = [];
    for (const [path, imports] of await importGraph(root)) {
      const rank = rankOf(path);
      const above = imports.filter((target) => target.startsWith(root) && rankOf(target) > rank);
      faults.push(...above.map((target) => `${path} must not import ${target}`));
    }
    assert.deepEqual(faults, []);
  });
}

/** The sibling directories that import each other, and why. This list may only shrink. */
const MUTUAL_IMPORTS = {
  "sdk/admin <-> sdk/jobs":
    "Jobs are controlled through administrative calls, and schedules report the IDs of their jobs.",
};

test("only the listed sibling directories of src/ import each other", async () => {
  const directoriesOf = (path: string) => path.split("/").slice(1, -1);
  const edges = new Set<string>();
  const mutual = new Set<string>();
  for (const [path, imports] of await importGraph("src")) {
    const from = directoriesOf(path);
    for (const to of imports.map(directoriesOf)) {
      const depth = from.findIndex((name, at) => name !== to[at]);
      if (depth < 0 || depth >= to.length) continue;
      const pair = [from, to].map((names) => names.slice(0, depth + 1).join("/"));
      edges.add(pair.join());
      if (edges.has(pair.toReversed().join())) mutual.add(pair.toSorted().join(" <-> "));
    }
  }
  assert.deepEqual([...mutual].sort(), Object.keys(MUTUAL_IMPORTS).sort());
});

test("the directories of bench/ import each other without a cycle", async () => {
  const graph = new Map<string, string[]>();
  for (const [path, imports] of await importGraph("bench")) {
    const dir = posix.dirname(path);
    const others = imports.map(posix.dirname).filter((other) => other !== dir);
    graph.set(dir, [...(graph.get(dir) ?? []), ...others]);
  }
  assertAcyclic(graph);
});

test("runtimes, time, randomness and the environment are named only where they belong", async () => {
  const faults: string[] = [];
  for (const [path, text] of await sources()) {
    const directory = path.includes("/") ? (path.split("/")[0] ?? "") : "server";
    const code = withoutComments(text);
    if (/\bBun\./.test(code) && directory !== "platform")
      faults.push(`${path}: Bun.* is platform/'s`);
    if (MAY_READ_THE_WORLD.has(directory)) continue;
    for (const [pattern, instead] of HANDED_IN) {
      if (path === READS_VARIABLES && pattern.test("process.env")) continue;
      if (path === WARNS_ON_CONSOLE && pattern.test("console.warn")) continue;
      if (pattern.test(code)) faults.push(`${path}: ${pattern.source} belongs behind ${instead}`);
    }
  }
  assert.deepEqual(faults, []);
});

test("only protobuf layers know protobuf, and no file re-exports another directory", async () => {
  const faults: string[] = [];
  for (const [path, text] of await sources()) {
    const directory = path.split("/")[0] ?? "";
    const below = [
      "base",
      "platform",
      "storage",
      "journal",
      "raft",
      "topics",
      "metadata",
      "cluster",
      "http",
      "service",
      "frontend",
    ];
    if (below.includes(directory) && /from "@(bufbuild|connectrpc)\//.test(text)) {
      faults.push(`${path}: protobuf and Connect begin at rpc/`);
    }
    if (/^export (\*|\{[^}]*\}) from "\.\.\//m.test(text)) faults.push(`${path}: a barrel`);
  }
  assert.deepEqual(faults, []);
});

/** The files that can see the records of open and aborted transactions, and why they need to. */
const UNFILTERED_READERS = {
  "cluster/replicas/repair.ts": "It replaces damaged frames.",
  "cluster/maintenance/scrubber.ts": "It verifies checksums.",
  "cluster/peer-requests.ts": "It copies the log to other replicas.",
  "service/kafka/fetch.ts": "It serves read_uncommitted.",
  "service/kafka/read.ts": "It finds offsets for read_uncommitted, and returns no record.",
  "service/log/positions.ts": "It finds the offset of a time, and returns no record.",
  "service/log/selection.ts": "It finds the offset of a time, and returns no record.",
  "service/log/stable-offset.ts": "It finds the keys for which a read must wait.",
  "topics/cleanup/pass.ts": "The rules of the cleaner decide about all records in the files.",
  "topics/delivery/releaser.ts": "A delayed record can become due behind an open transaction.",
  "topics/jobs/erased-jobs.ts":
    "A job can follow an open transaction. It only tests whether a record exists.",
  "topics/key-versions.ts": "A key's version can follow an open transaction. It returns no record.",
  "cluster/transactions/key-calls.ts":
    "It finds the time of a committed record, and returns no record.",
  "topics/delivery/job-locator.ts":
    "A job can follow an open transaction. It returns only committed records.",
  "topics/jobs/postponed-erasure.ts":
    "It reads the keys of unfinished jobs, and returns no record.",
  "topics/expiry/latest-deadlines.ts":
    "The latest record of a key can follow an open transaction. It returns no record.",
  "topics/jobs/key-jobs.ts": "A job can follow an open transaction. It returns no record.",
  "topics/reading/reader.ts": "It is the filter.",
  "topics/replica/partition-machine.ts": "The key index and the conflict window cover all records.",
  "topics/cleanup/size-meter.ts": "It adds up the sizes of frames.",
  "topics/partition-handle.ts":
    "It provides the view, and compares retries with their first attempts.",
  "topics/topics.ts": "It declares the view.",
  "topics/delivery/deleted-originals.ts":
    "A delayed record can follow an open transaction. It returns no record.",
  "topics/backup/stable-state.ts": "It finds the due copies that a backup omits.",
};

test("only the listed files read a topic without the filter of transactions", async () => {
  const view = /\b(uncommitted|withKafkaOpen|jobReader)\b(?! [a-z])/;
  const files = /\b(log|recent)\.read(Run|Frames|Batches|Entry|One)\(|\b(log|machine)\.stored\(/;
  const found = [...(await sources())]
    .filter(([path]) => !/^(gen|storage)\//.test(path))
    .filter(([, text]) => [view, files].some((pattern) => pattern.test(withoutComments(text))))
    .map(([path]) => path);
  assert.deepEqual(found.sort(), Object.keys(UNFILTERED_READERS).sort());
});

test("the CLI reaches the library and HTTP/2 only through cli/client/", async () => {
  const users = [...(await sources())].filter(
    ([path, text]) => /^cli\/(?!client\/)/.test(path) && /"(?:\.\.\/)+(?:sdk|http)\//.test(text),
  );
  assert.deepEqual(
    users.map(([path]) => path),
    [],
  );
});

test("client-core/ runs on every runtime", async () => {
  const faults: string[] = [];
  for (const [path, text] of await sources()) {
    if (!path.startsWith("client-core/")) continue;
    const code = withoutComments(text);
    if (/^import (?!type ).* from "@connectrpc\//m.test(code)) {
      faults.push(`${path}: the Connect library belongs in cli/client/`);
    }
    if (/\b(process|Buffer)\./.test(code)) faults.push(`${path}: process and Buffer are Node's`);
  }
  assert.deepEqual(faults, []);
});
