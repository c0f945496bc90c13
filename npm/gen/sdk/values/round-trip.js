// Generated from src/sdk/values/round-trip.ts by "npm run generate". Do not edit.
/** Finds what JSON changes although a schema accepts it, such as a Date in a union with a string. */
/** The places of the objects that `toJSON` replaces. `json.ts` refuses all other values that JSON would change. */
export function* convertedPaths(value, path = []) {
    if (typeof value !== "object" || value === null)
        return;
    if ("toJSON" in value && typeof value.toJSON === "function")
        yield path;
    else
        for (const [name, part] of Object.entries(value))
            if (typeof part === "object")
                yield* convertedPaths(part, [...path, name]);
}
/** Compares only one place, because other parts of a schema's output may be random or depend on the time. */
export function differsAt(path, expected, read) {
    const [one, other] = [expected, read].map((root) => path.reduce((part, name) => Object(part)[name], root));
    return Object(one).constructor !== Object(other).constructor || textOf(one) !== textOf(other);
}
function textOf(value) {
    return JSON.stringify(value, (_, part) => (typeof part === "bigint" ? `${part}` : part));
}
