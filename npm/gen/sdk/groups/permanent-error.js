// Generated from src/sdk/groups/permanent-error.ts by "npm run generate". Do not edit.
/** A bundler may include this module twice, so `instanceof` would not recognize the error. */
const MARK = Symbol.for("proglog.permanent");
/** Throw it from a handler if another attempt cannot succeed. The record then becomes a dead letter at once. */
export class PermanentError extends Error {
    name = "PermanentError";
    /** @internal */
    get [MARK]() {
        return true;
    }
}
/** Never throws, although a proxy may. @internal */
export function isPermanent(thrown) {
    try {
        return MARK in Object(thrown);
    }
    catch {
        return false;
    }
}
