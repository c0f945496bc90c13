// Generated from src/sdk/log-error.ts by "npm run generate -- code". Do not edit.
import { isOutcomeOpen, isUnknownToServer, isVersionRefused, SERVER_IS_OLDER, } from "../client-core/servers.js";
import { FieldCursor } from "../client-core/wire.js";
/** The error thrown when a request fails. Check `reason` or `code` rather than the message, which may change. */
export class LogError extends Error {
    name = "LogError";
    /** @internal */
    constructor(message, failed) {
        super(message, failed.cause === undefined ? undefined : { cause: failed.cause });
        this.code = failed.code;
        this.reason = failed.reason;
        this.metadata = failed.metadata ?? {};
        this.isRetryable = failed.isRetryable ?? false;
        this.mayBeDone = failed.mayBeDone ?? false;
        this.appendedCount = failed.appendedCount;
    }
}
/** The same error, with more that is known of it. @internal */
export function withMore(error, more) {
    return new LogError(error.message, { ...error, cause: error.cause, ...more });
}
/**
 * The error to report after an attempt has failed. A timeout, often of a last attempt with little time left, must not hide
 * the limit or transaction that has held up the attempts before it.
 * @param before what this function has returned for the previous attempt
 * @internal
 */
export function toReport(error, before) {
    const wasHeld = before?.code === "resource_exhausted" || before?.reason === "TRANSACTION_PENDING";
    return wasHeld && error.code === "deadline_exceeded"
        ? withMore(before, { mayBeDone: error.mayBeDone })
        : error;
}
/** The caller does not want to wait any more. @internal */
export function canceled({ reason }, mayBeDone) {
    const why = reason instanceof Error ? reason.message : `${reason}`;
    return new LogError(`The call was canceled: ${why}`, {
        code: "canceled",
        mayBeDone,
        cause: reason,
    });
}
/** Codes of calls that may succeed later, beside those for which the server says so. @internal */
export const PASSING_CODES = ["unavailable", "deadline_exceeded", "canceled"];
/** An error as Connect has it in JSON. @returns undefined when it is none: then another program has answered @internal */
export function decodeError(json) {
    const { code, message, details } = (json ?? {});
    if (typeof code !== "string")
        return undefined;
    const info = details?.find(({ type }) => type === "google.rpc.ErrorInfo");
    const { reason, metadata } = decodeInfo(info?.value ?? "");
    if (isVersionRefused(reason, metadata))
        return new LogError(SERVER_IS_OLDER, {
            code: "failed_precondition",
            reason: "SERVER_TOO_OLD",
            metadata,
        });
    const isToRetry = details?.some(({ type }) => type === "google.rpc.RetryInfo") === true;
    const text = `${message ?? code}`;
    return new LogError(isUnknownToServer(reason, metadata) ? `${SERVER_IS_OLDER} ${text}` : text, {
        code,
        reason,
        metadata,
        isRetryable: isToRetry || PASSING_CODES.includes(code),
        mayBeDone: reason === undefined || isOutcomeOpen(reason, metadata),
    });
}
function decodeInfo(base64) {
    const bytes = Uint8Array.from(atob(base64), (char) => char.charCodeAt(0));
    const text = (from) => new TextDecoder().decode(bytes.subarray(from.start, from.end));
    const metadata = {};
    let reason;
    const field = new FieldCursor();
    const entry = new FieldCursor();
    field.reset(bytes);
    while (field.next()) {
        if (field.tag === /* ERROR_INFO_REASON_TAG */ 0x0a)
            reason = text(field);
        if (field.tag !== /* ERROR_INFO_METADATA_TAG */ 0x1a)
            continue;
        let [key, value] = ["", ""];
        entry.reset(bytes, field.start, field.end);
        while (entry.next()) {
            if (entry.tag === /* ERROR_INFO_METADATA_KEY_TAG */ 0x0a)
                key = text(entry);
            else if (entry.tag === /* ERROR_INFO_METADATA_VALUE_TAG */ 0x12)
                value = text(entry);
        }
        metadata[key] = value;
    }
    return { reason, metadata };
}
