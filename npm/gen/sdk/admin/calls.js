// Generated from src/sdk/admin/calls.ts by "npm run generate -- code". Do not edit.
import { encodeText } from "../../base/bytes.js";
import { toChoice } from "../input.js";
import { withRetries } from "../transport/retry.js";
const PAGE_SIZE = 1_000;
const UTF8 = new TextDecoder();
/** The calls of administration, in the JSON encoding of the Connect protocol. */
export class AdminCalls {
    #log;
    #signal;
    /** @param signal also aborts a call in flight. It must be aborted when the client is closed. */
    constructor(log, signal) {
        this.#signal = signal;
        this.#log = log;
    }
    /** Makes a call that does no harm if it is made twice. @throws {LogError} */
    repeatable(method, request) {
        return this.#json(method, request, true);
    }
    /** Makes a call that is repeated only if it cannot have had an effect. @throws {LogError} */
    once(method, request) {
        return this.#json(method, request, false);
    }
    /** Makes a call that creates something. @returns undefined if it exists and that is no error @throws {LogError} */
    async create(method, request, ifExists = "fail") {
        if (toChoice(ifExists, "ifExists", ["fail", "keep", "update"]) === "fail") {
            return await this.once(method, request);
        }
        try {
            return await this.repeatable(method, request);
        }
        catch (thrown) {
            if (thrown.code !== "already_exists")
                throw thrown;
            return undefined;
        }
    }
    /** Collects the items in `field` of all pages. @throws {LogError} */
    async list(method, request, field, keep = (item) => item) {
        const items = [];
        let pageToken;
        do {
            const page = await this.repeatable(method, { ...request, pageSize: PAGE_SIZE, pageToken });
            items.push(...(page[field] ?? []).map(keep));
            pageToken = page["nextPageToken"];
        } while (pageToken);
        return items;
    }
    async #json(method, request, isRepeatable) {
        const body = encodeText(JSON.stringify(request));
        return JSON.parse(UTF8.decode(await this.send(method, body, "json", isRepeatable)));
    }
    /** @throws {LogError} */
    async send(method, body, format, isRepeatable) {
        const { calls, timeoutMs, waitsForServer } = this.#log;
        const closing = this.#signal ?? this.#log.closing;
        closing.throwIfAborted();
        const endMs = calls.clock.monotonicMs() + timeoutMs;
        let unansweredCount = 0;
        const mayRetry = ({ reason, mayBeDone }) => {
            unansweredCount = reason === undefined ? unansweredCount + 1 : 0;
            // When no server responds, the address is probably wrong. The extra attempt replaces an idle connection.
            const isAbsent = unansweredCount > calls.urls.length && !waitsForServer;
            return !isAbsent && (isRepeatable || !mayBeDone);
        };
        const call = () => calls.callOnce(method, body, endMs - calls.clock.monotonicMs(), format, this.#signal);
        return await withRetries(calls, timeoutMs, closing, mayRetry, call);
    }
}
