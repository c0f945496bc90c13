// Generated from src/sdk/values/round-trip.ts by "npm run generate -- code". Do not edit.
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
    const [one, other] = [valueAt(path, expected), valueAt(path, read)];
    return Object(one).constructor !== Object(other).constructor || textOf(one) !== textOf(other);
}
export function valueAt(path, root) {
    return path.reduce((part, name) => Object(part)[name], root);
}
/** Parses JSON, and replaces the values at these places. */
export function withValueAt(json, paths, value) {
    const root = JSON.parse(json);
    for (const path of paths) {
        const name = path.at(-1);
        if (name === undefined)
            return value;
        Object(valueAt(path.slice(0, -1), root))[name] = value;
    }
    return root;
}
function textOf(value) {
    return JSON.stringify(value, (_, part) => (typeof part === "bigint" ? `${part}` : part));
}
