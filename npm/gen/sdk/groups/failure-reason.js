// Generated from src/sdk/groups/failure-reason.ts by "npm run generate". Do not edit.
/** The server stores this many bytes of a reason. */
const LENGTH_MAX = 200;
/** The thrown value and its causes. */
const PARTS_MAX = 4;
const PROPERTIES_MAX = 10;
const SEPARATOR = ": ";
const UNREADABLE = "a value that cannot be read";
/**
 * Describes what a handler threw, for people who look at records that were set aside. It includes the causes, since
 * `fetch` of Node.js names the problem only there. Never throws, although getters, proxies and `toString` may.
 */
export function failureReason(thrown) {
    const chain = [thrown];
    while (chain.length < PARTS_MAX) {
        const cause = causeOf(chain.at(-1));
        if (cause === undefined || cause === null || chain.includes(cause))
            break;
        chain.push(cause);
    }
    const parts = chain.map((value) => textOf(value).slice(0, LENGTH_MAX + 1));
    // The longest parts are shortened, so that a long message does not displace its cause.
    for (let partMax = LENGTH_MAX;; partMax -= 1) {
        const cut = (part) => part.length > partMax ? `${part.slice(0, partMax - 3)}...` : part;
        const reason = parts.map(cut).join(SEPARATOR);
        if (reason.length <= LENGTH_MAX)
            return reason;
    }
}
/** The cause of an AggregateError is its first error. */
function causeOf(value) {
    try {
        const { cause, errors } = Object(value);
        return cause ?? (Array.isArray(errors) ? errors[0] : undefined);
    }
    catch {
        return undefined;
    }
}
function textOf(value) {
    try {
        if (typeof value !== "object" || value === null)
            return String(value);
        if (value instanceof Response)
            return `HTTP ${value.status} ${value.statusText}`.trim();
        const { message, toString: convert } = value;
        if (!(value instanceof Error) && typeof message === "string" && message !== "")
            return message;
        const text = typeof convert === "function" && !Array.isArray(value) ? String(value) : "";
        return text === "" || text.startsWith("[object ") ? propertiesOf(value) : text;
    }
    catch {
        return UNREADABLE;
    }
}
/** One level only: nested objects may be large or circular, and may hold the credentials of a request. */
function propertiesOf(value) {
    const properties = Object.keys(value)
        .slice(0, PROPERTIES_MAX)
        .map((name) => {
        const property = Reflect.get(value, name);
        const text = Object(property) === property ? "..." : String(property);
        return `${name}: ${text.slice(0, LENGTH_MAX)}`;
    });
    return `{${properties.join(", ")}}`;
}
