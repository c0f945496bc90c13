/** Finds what JSON changes although a schema accepts it, such as a Date in a union with a string. */

export type Path = readonly string[];

/** The places of the objects that `toJSON` replaces. `json.ts` refuses all other values that JSON would change. */
export function* convertedPaths(value: unknown, path: Path = []): Generator<Path> {
  if (typeof value !== "object" || value === null) return;
  if ("toJSON" in value && typeof value.toJSON === "function") yield path;
  else
    for (const [name, part] of Object.entries(value))
      if (typeof part === "object") yield* convertedPaths(part, [...path, name]);
}

/** Compares only one place, because other parts of a schema's output may be random or depend on the time. */
export function differsAt(path: Path, expected: unknown, read: unknown): boolean {
  const [one, other] = [expected, read].map((root) =>
    path.reduce((part, name) => Object(part)[name], root),
  );
  return Object(one).constructor !== Object(other).constructor || textOf(one) !== textOf(other);
}

function textOf(value: unknown): string {
  return JSON.stringify(value, (_, part) => (typeof part === "bigint" ? `${part}` : part));
}
