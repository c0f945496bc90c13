/* Groups failures whose reasons differ only in the values that they mention. */
import { hasFailed, type Job } from "./jobs.ts";

/** These contain digits, but name the kind of a failure. */
const CODES = [
  /"?\b(?:HTTP(?:\/[\d.]+)?|[Ss]tatus(?:_?[Cc]ode)?|[Cc]ode|[Ee]rrno|[Ss]ignal|returned|responded(?: with)?)[ :="'(]{1,4}\d{1,3}\b["']?/,
  /\b(?:SQLSTATE[ :[]{1,2}\w{5}|[Ee]rror '?\d{3,5})\b/,
  /(?<=^|: |[([])[1-5]\d\d(?=$|[)\],:]| [A-Z])/,
  /\b[45]\d\d (?:Bad|Unauthorized|Forbidden|Not Found|Conflict|Too Many|Internal|Service|Gateway)/,
  /\b\w+(?:Error|Exception)\b/,
];

const VALUES = [
  // Quoted text. An apostrophe within a word is not a quote.
  /"(?:[^"\\]|\\.)*"|(?<!\w)'[^']*'(?!\w)|`[^`]*`|“[^”]*”/,
  // URLs, email addresses and IPv6 addresses.
  /\b[a-z]+:\/\/\S+|(?<![\p{L}\w.+-])[\p{L}\w.+-]+@[\p{L}\w.-]+/u,
  /\[[\da-f:]+\]:\d+|(?<![\w:])(?:[\da-f]{0,4}:){2,7}[\da-f]{1,4}\b/,
  // UUIDs, and then numbers, times, IPv4 addresses and IDs with a digit.
  /\b[\da-fA-F]{8}(?:-[\da-fA-F]{4}){3}-[\da-fA-F]{12}\b/,
  /(?:\B-)?\b[A-Za-z_]*\d\w*(?:[.,:-]\d\w*)*/,
];

const anyOf = (patterns: RegExp[]) => patterns.map(({ source }) => source).join("|");
const TOKEN = new RegExp(`${anyOf(CODES)}|(${anyOf(VALUES)})`, "gu");

export interface ReasonGroup {
  /** Identifies the group while its jobs change. */
  readonly pattern: string;
  /** The first line of the reasons, with an ellipsis for each value in which they differ. */
  readonly title: string;
  readonly jobs: readonly Job[];
}

/** The largest group comes first. */
export function byReason(jobs: readonly Job[]): ReasonGroup[] {
  const groups = [...Map.groupBy(jobs.map(parse), ({ pattern }) => pattern)].map(
    ([pattern, own]) => {
      const shown = own[0]?.values.map((value, at) =>
        own.every(({ values }) => values[at] === value) ? value : "…",
      );
      const title = pattern.replaceAll("\n", () => shown?.shift() ?? "");
      return { pattern, title, jobs: own.map(({ job }) => job) };
    },
  );
  return groups.sort((left, right) => right.jobs.length - left.jobs.length);
}

/** The pattern has a line feed in place of each value. */
function parse(job: Job) {
  const line =
    job.reason?.trim().split(/\r?\n/, 1)[0] ||
    (hasFailed(job) ? "Unknown reason" : "Postponed without a failure");
  const values: string[] = [];
  const pattern = line.replaceAll(TOKEN, (token, value?: string) => {
    if (value === undefined) return token;
    values.push(value);
    return "\n";
  });
  // A message that is quoted as a whole, or is JSON, would leave nothing to distinguish it.
  const hasWords = /\p{L}/u.test(pattern);
  return hasWords ? { job, pattern, values } : { job, pattern: line, values: [] };
}
