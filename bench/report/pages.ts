/** Generates the figures of the manual and of the README from the published results. */
import { readFileSync } from "node:fs";
import { RESULTS_PATH as CALLS_PATH, tablesOf as callTables } from "../calls/report.ts";
import { RESULTS_PATH as API_PATH } from "../compare/publish.ts";
import { decodeResults, type Results } from "../compare/results.ts";
import { sectionsOf as apiSections, methodOf, versionOf } from "../compare/tables.ts";
import { RESULTS_PATH as JOBS_PATH, sectionsOf as jobSections } from "../jobs/report.ts";
import { RESULTS_DIR, resultsPath } from "../kafka/publish.ts";
import { overviewOf, steadySections } from "../kafka/tables.ts";
import { LIBRARIES_PATH, libraryTableOf } from "../keys/library-report.ts";
import {
  EXPIRY_PATH,
  expiryTableOf,
  RESULTS_PATH as KEYS_PATH,
  tablesOf as keyTables,
  PREFIXES_PATH,
  prefixTablesOf,
} from "../keys/report.ts";
import { FAULTS } from "../pauses/faults.ts";
import {
  RESULTS_PATH as PAUSES_PATH,
  sectionsOf as pauseSections,
  readResults,
} from "../pauses/report.ts";
import { RESULTS_PATH as STREAMS_PATH, tableOf as streamTable } from "../streams/report.ts";
import { ARCHIVE_RESULTS_PATH, archiveTableOf } from "./archive.ts";
import { erasureSection } from "./erasure.ts";
import { headlineTablesOf } from "./headlines.ts";
import { splitSection } from "./split.ts";

const PAGES = ["docs/reference/benchmarks.md", "README.md"];
const KAFKA_PATH = resultsPath(RESULTS_DIR, "defaults");

/** The sections that consist of one table and the description of its run. */
const TABLES = [
  { name: "calls", path: CALLS_PATH, tableOf: callTables },
  { name: "jobs", path: JOBS_PATH, tableOf: (results: Results) => jobSections(results).rates },
  { name: "kafka", path: KAFKA_PATH, tableOf: overviewOf },
  {
    name: "steady",
    path: resultsPath(RESULTS_DIR, "steady"),
    tableOf: (results: Results) => steadySections(results)["latency"],
  },
  { name: "archive", path: ARCHIVE_RESULTS_PATH, tableOf: archiveTableOf },
  { name: "keys", path: KEYS_PATH, tableOf: keyTables },
  { name: "libraries", path: LIBRARIES_PATH, tableOf: libraryTableOf },
  { name: "prefixes", path: PREFIXES_PATH, tableOf: prefixTablesOf },
  { name: "expiry", path: EXPIRY_PATH, tableOf: expiryTableOf },
  { name: "streams", path: STREAMS_PATH, tableOf: streamTable },
];

const read = (path: string) => decodeResults(readFileSync(path, "utf8"));

/** @returns the content of each generated file, by its path */
export function generatedFiles(): Map<string, string> {
  const comparisons = {
    api: read(API_PATH),
    calls: read(CALLS_PATH),
    keys: read(KEYS_PATH),
    streams: read(STREAMS_PATH),
    jobs: read(JOBS_PATH),
    kafka: read(KAFKA_PATH),
  };
  const { pauses, machine } = pauseSections(readResults(PAUSES_PATH));
  const sections: Record<string, string> = {
    ...apiSections(comparisons.api),
    pauses: `${pauses}\n\n${machine}`,
    erasure: erasureSection(),
    split: splitSection(),
    headlines: headlineTablesOf(comparisons),
  };
  for (const { name, path, tableOf } of TABLES)
    sections[name] = `${tableOf(read(path))}\n\n${methodOf(read(path))}`;
  return new Map(PAGES.map((path) => [path, fillSections(readFileSync(path, "utf8"), sections)]));
}

/**
 * Names the results that are missing, or whose version of proglog differs from that of the main comparison. The manual names
 * the machine of each table, but the README names only one, so its results must also share that.
 */
export function findInconsistentResults(): string[] {
  const versionAt = (path: string) => versionOf(read(path), "proglog");
  // A description of a machine can end with its load.
  const machineAt = (path: string) => read(path).run.machine.split(", load")[0];
  const [version, machine] = [versionAt(API_PATH), machineAt(API_PATH)];
  const pauses = readResults(PAUSES_PATH);
  // Keys do not expire in 0.22.0, and its libraries do not combine look-ups.
  const newer = version === "0.22.0" ? [EXPIRY_PATH, LIBRARIES_PATH] : [];
  const tables = TABLES.filter(({ path }) => !newer.includes(path));
  const origins = [
    ...tables.map(({ path }) => [path, versionAt(path), version]),
    ...[...FAULTS.keys()].map((row) => {
      const result = pauses.find((one) => one.row === row);
      return [`${PAUSES_PATH} (${row})`, result?.versions.split(" ")[0], version];
    }),
    ...[CALLS_PATH, KEYS_PATH, STREAMS_PATH, JOBS_PATH, KAFKA_PATH].map((path) => [
      path,
      machineAt(path),
      machine,
    ]),
  ];
  return origins
    .filter(([, found, expected]) => found !== expected)
    .map(([what, found, expected]) =>
      found === undefined
        ? `${what} is missing.`
        : `${what} is from ${found}, and not from ${expected}.`,
    );
}

/**
 * Replaces the text between each `<!-- bench:NAME -->` and the following `<!-- /bench -->`.
 *
 * @throws if a marker is not closed, or if the results have nothing for its section
 */
export function fillSections(page: string, sections: Readonly<Record<string, string>>): string {
  const section = /<!-- bench:(\S+) -->(?:(?!<!-- ).)*(<!-- \/bench -->)?/gs;
  return page.replaceAll(section, (_, name: string, end: string | undefined) => {
    if (end === undefined) throw new Error(`The section ${name} has no end marker`);
    if (!sections[name]) throw new Error(`The results have nothing for the section ${name}`);
    return `<!-- bench:${name} -->\n\n${sections[name]}\n\n${end}`;
  });
}
