/** Records what the programs observe, and compares two such records. */
import { inspect } from "node:util";

/** Only the types of these fields are compared: they have times, random IDs, places, or wording that may change. */
const VARYING =
  /(^t|T)ime(UnixUs|Ms)?$|^(clusterId|serverId|topicId|leader|member|cursor|idempotencyKey|job|call|message)$/;

export interface Options {
  /** The step must fail in the reference. Otherwise it must succeed there, so that two equal failures prove nothing. */
  readonly fails?: boolean;
  /** Further fields of which only the types are compared. */
  readonly varying?: readonly string[];
}

export class Transcript {
  readonly #surprises = new Map<string, string>();
  readonly #steps = new Map<string, unknown[]>();

  add(server: number, step: string, hasFailed: boolean, seen: object, options: Options = {}): void {
    const { fails = false, varying = [] } = options;
    const name = `${step}, through server ${server + 1}`;
    if (hasFailed !== fails) this.#surprises.set(name, `${name}: ${show(seen)}`);
    const isVarying = (field: string) => VARYING.test(field) || varying.includes(field);
    this.#steps.set(name, [...(this.#steps.get(name) ?? []), masked(seen, isVarying)]);
  }

  /** The steps that have failed or succeeded against the expectation. */
  get surprises(): string[] {
    return [...this.#surprises.values()];
  }

  get stepCount(): number {
    return [...this.#steps.values()].flat().length;
  }

  /**
   * @returns a line for each step whose result differs from that in `reference`, other than by new fields, and
   * for each surprise in a step that the reference lacks
   */
  differencesFrom(reference: Transcript): string[] {
    const changed = [...reference.#steps].flatMap(([name, accepted]) =>
      (this.#steps.get(name) ?? [undefined]).flatMap((seen) => {
        const found = accepted.map((expected) => differences(seen, expected, "result"));
        return found.some((lines) => lines.length === 0)
          ? []
          : [`${name}: ${found[0]?.join("; ")}`];
      }),
    );
    const unmatched = [...this.#surprises].filter(([name]) => !reference.#steps.has(name));
    return [...changed, ...unmatched.map(([, line]) => line)];
  }
}

function masked(value: unknown, isVarying: (field: string) => boolean, isMasked = false): unknown {
  if (typeof value !== "object" || value === null) return isMasked ? typeof value : value;
  if (Array.isArray(value))
    return isMasked ? "array" : value.map((item) => masked(item, isVarying));
  const fields = Object.entries(value).map(([field, part]) => [
    field,
    masked(part, isVarying, isMasked || isVarying(field)),
  ]);
  return Object.fromEntries(fields);
}

function differences(actual: unknown, expected: unknown, path: string): string[] {
  if (actual === expected || isDeclared(actual, expected, path)) return [];
  if (!isObject(actual) || !isObject(expected) || lengthOf(actual) !== lengthOf(expected))
    return [`${path} is ${show(actual)}, but was ${show(expected)}`];
  return Object.keys(expected).flatMap((field) =>
    differences(actual[field], expected[field], `${path}.${field}`),
  );
}

/** The changelog declares that a refusal names the least action that is missing. */
function isDeclared(actual: unknown, expected: unknown, path: string): boolean {
  const change = `${expected} to ${actual}`;
  return (
    path.endsWith(".metadata.action") && ["consume to read", "produce to append"].includes(change)
  );
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null;
}

function lengthOf(value: object): number | undefined {
  return Array.isArray(value) ? value.length : undefined;
}

function show(value: unknown): string {
  return inspect(value, { depth: 6, breakLength: Infinity, compact: true });
}
