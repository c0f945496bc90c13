// Generated from src/http/stream.ts by "npm run generate -- code". Do not edit.
import { KIB } from "../base/units.js";
/** The memory of a field beside its characters: two strings, and an entry in a dictionary. */
export const FIELD_BYTES = 96;
/** The value of a field; several values are joined. */
export function fieldText(headers, name) {
    const value = headers[name];
    return Array.isArray(value) ? value.join(", ") : value;
}
/** A header or a trailer to send. Make one that is sent often only once: HTTP/2 keeps its encoding. */
export class FieldSection {
    /** The status of a response; undefined for a trailer. */
    status;
    fields;
    /** Its encoding for HTTP/2, made when it is first needed. */
    encoded;
    constructor(status, fields) {
        this.status = status;
        this.fields = fields;
    }
}
/**
 * Bytes that may wait for a client before the writer has to wait. Each of thousands of slow clients may have so many.
 */
export const WAITING_BYTES_MAX = 16 * KIB;
/** Sends a whole response at once: with its length, and to HEAD without its body. */
export function reply(stream, status, fields, body) {
    const header = new FieldSection(status, { ...fields, "content-length": body.length });
    if (body.length === 0 || stream.method === "HEAD") {
        stream.respondOnly(header);
        return;
    }
    stream.respond(header);
    stream.end(body);
}
/** The scheme, host and port by which the client has addressed the server. */
export function baseUrlOf({ connection, headers }) {
    const isTls = "encrypted" in connection || headers["x-forwarded-proto"] === "https";
    return `${isTls ? "https" : "http"}://${headers.host ?? headers[":authority"] ?? "localhost"}`;
}
/** Whether a proxy has added a header about its client. */
export function isProxied(headers) {
    return ["via", "forwarded", "x-forwarded-for"].some((name) => headers[name] !== undefined);
}
