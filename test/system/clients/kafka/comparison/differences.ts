/** Compares what two servers did with the table of differences in the manual. */

export const MANUAL_PAGE = "docs/reference/kafka.md";
const HEADING = "## Measured differences";

/** The result of each case on one server, by the name of the case. */
export type Results = ReadonlyMap<string, string>;

export interface Difference {
  readonly kafka: string;
  readonly proglog: string;
}

/** The result of a case that only the other server has, such as the default of a setting. */
const ABSENT = "absent";

/** Reads the rows of all tables in the section. */
export function readDifferences(page: string): ReadonlyMap<string, Difference> {
  const section = page.split(`\n${HEADING}\n`)[1]?.split("\n## ")[0];
  if (section === undefined) throw new Error(`${MANUAL_PAGE} has no section "${HEADING}"`);
  const listed = new Map<string, Difference>();
  const rows = section.split("\n\n").flatMap((block) => block.trim().split("\n").slice(2));
  for (const row of rows.filter((line) => line.startsWith("|"))) {
    const [, name = "", kafka = "", proglog = ""] = row.split("|").map((cell) => cell.trim());
    if (listed.has(name)) throw new Error(`${MANUAL_PAGE} lists "${name}" twice`);
    listed.set(name, { kafka, proglog });
  }
  return listed;
}

/** Returns a sentence for each case whose results are not what the manual says. */
export function findMismatches(
  kafka: Results,
  proglog: Results,
  listed: ReadonlyMap<string, Difference>,
): string[] {
  return [...new Set([...kafka.keys(), ...proglog.keys()])].flatMap((name) => {
    const found = { kafka: kafka.get(name) ?? ABSENT, proglog: proglog.get(name) ?? ABSENT };
    const row = `| ${name} | ${found.kafka} | ${found.proglog} |`;
    const stated = listed.get(name);
    if (found.kafka === found.proglog)
      return stated === undefined ? [] : [`Listed, but no longer different: ${row}`];
    if (stated === undefined) return [`Different, but not listed: ${row}`];
    const isAsStated = stated.kafka === found.kafka && stated.proglog === found.proglog;
    return isAsStated ? [] : [`Listed with other results: ${row}`];
  });
}
