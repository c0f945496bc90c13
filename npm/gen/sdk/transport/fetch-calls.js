// Generated from src/sdk/transport/fetch-calls.ts by "npm run generate -- code". Do not edit.
import { onAbort } from "../../base/abortable.js";
import { addresseeOf, SERVER_ID_HEADER } from "../../base/routing-headers.js";
import { WEB_RANDOM } from "../../client-core/random.js";
import { Servers } from "../../client-core/servers.js";
import { splitFields } from "../../client-core/wire.js";
import { CLOCK } from "../clock.js";
import { decodeError, LogError } from "../log-error.js";
import { envelope, messagesIn } from "./envelopes.js";
/** Longest wait for an answer, besides the time of the request's bytes on a slow line. */
const ANSWER_MS = 10_000;
export const SLOW_LINE_BYTES_PER_MS = 32;
/** Failures of a connection that was not made, so that nothing was sent. Browsers do not tell. */
const UNSENT = /ECONNREFUSED|ENOTFOUND|EAI_AGAIN|connect EHOSTUNREACH|ConnectionRefused|Connection refused/;
/** Looks up the runtime's `fetch` on each call, because a program may have replaced it. A replacement may expect `Headers`. */
export const globalFetch = (url, init) => fetch(url, { ...init, headers: new Headers(init.headers) });
/** Calls one of several servers with `fetch`, by the Connect protocol, with messages in their encoding. */
export class FetchCalls {
    #token;
    failureOf = (thrown) => toLogError(thrown);
    /** @param urls without a slash at the end; one at least */
    constructor(urls, token, ...[fetch = globalFetch, clock = CLOCK, random = WEB_RANDOM]) {
        this.urls = urls;
        this.servers = new Servers(urls, toLogError);
        this.#token = token;
        this.asksToken = typeof token === "function";
        this.send = fetch;
        this.clock = clock;
        this.random = random;
    }
    /**
     * A call that may be made twice: each server is tried.
     * @param onSend called before each try
     * @throws {LogError}
     */
    call(method, request, signal, waitMs, onSend, extras) {
        return this.#inTurn(signal, (server) => {
            onSend?.();
            return this.#ask(server, method, request, signal, waitMs, extras);
        });
    }
    /**
     * Calls the current server; if that fails, the next call goes to another one.
     * @param leftMs how long its caller wants to wait
     * @param format "connect+proto" for streams, with envelopes in the request and in the response
     * @param waitMs how long the server may wait before it answers
     * @throws {LogError}
     */
    async callOnce(method, request, leftMs, format, signal, waitMs) {
        const server = this.servers.current;
        try {
            return await this.#ask(server, method, request, signal, waitMs, {}, leftMs, format);
        }
        catch (thrown) {
            if (!signal?.aborted)
                this.servers.leave(server, toLogError(thrown));
            throw thrown;
        }
    }
    /** @param method another one with a stream of responses @param onOpen told which server has the stream */
    async *consumeStream(request, signal, method = "LogService/ConsumeStream", onOpen) {
        const [server, body] = await this.#inTurn(signal, async (asked) => {
            const answer = await this.post(asked, method, "connect+proto", envelope(request), signal);
            return [asked, answer.body];
        });
        onOpen?.(server);
        try {
            for await (const message of messagesIn(body, server))
                yield splitFields(message);
        }
        catch (thrown) {
            const error = toLogError(thrown, server);
            this.servers.leave(server, error, signal);
            throw error;
        }
    }
    timeoutError(message) {
        return new LogError(message, { code: "deadline_exceeded", isRetryable: true, mayBeDone: true });
    }
    /** A connection that was idle may be closed just when a call begins: that call is made once more. */
    async #inTurn(signal, call) {
        const tryAll = () => this.servers.inTurn(signal, true, call);
        try {
            return await tryAll();
        }
        catch (thrown) {
            const { reason, code, mayBeDone } = toLogError(thrown);
            const isLost = !reason && code === "unavailable" && mayBeDone;
            if (!isLost || signal?.aborted)
                throw thrown;
            return tryAll();
        }
    }
    /** @param waitMs so long the server may wait before it answers @param leftMs when to give up at the latest */
    async #ask(server, method, request, signal, waitMs = 0, extras, leftMs = Number.POSITIVE_INFINITY, format = "proto") {
        const late = new AbortController();
        const answerMs = ANSWER_MS + waitMs + request.length / SLOW_LINE_BYTES_PER_MS;
        const timeoutMs = Math.ceil(Math.max(1, Math.min(answerMs, leftMs)));
        const cancel = this.clock.schedule(timeoutMs, () => late.abort(this.timeoutError(`Cannot call ${server}: the request timed out`)));
        // Runtimes keep a signal of `AbortSignal.any` alive while it has a listener, so `fetch` must not get one. This one only
        // avoids Node.js's warning about many listeners on the caller's signal.
        const stop = signal && onAbort(AbortSignal.any([signal]), () => late.abort(signal.reason));
        try {
            const answer = await this.post(server, method, format, request, late.signal, timeoutMs, extras);
            return new Uint8Array(await answer.arrayBuffer());
        }
        catch (thrown) {
            throw toLogError(late.signal.reason ?? thrown, server);
        }
        finally {
            stop?.();
            cancel();
        }
    }
    /** @throws {LogError} */
    async post(server, method, format, body, signal, timeoutMs, extras) {
        const type = `application/${format}`;
        const headers = {
            [SERVER_ID_HEADER]: addresseeOf(),
            "content-type": type,
            "connect-protocol-version": "1",
            ...extras?.headers,
        };
        if (timeoutMs)
            headers["connect-timeout-ms"] = `${timeoutMs}`;
        await this.loading;
        const token = extras?.token ?? (await this.readToken());
        if (token !== undefined)
            headers["authorization"] = `Bearer ${token}`;
        signal.throwIfAborted();
        let answer;
        try {
            answer = await this.send(`${server}/proglog.v1.${method}`, {
                ...extras,
                method: "POST",
                headers,
                body: body,
                signal,
            });
        }
        catch (thrown) {
            throw toLogError(thrown, server);
        }
        if (answer.ok && answer.headers.get("content-type")?.startsWith(type))
            return answer;
        throw decodeError(await answer.json().catch(() => { })) ?? strangerError(server, answer);
    }
    /** @throws {LogError} */
    async readToken() {
        let token;
        try {
            token = this.asksToken ? await this.#token() : this.#token;
        }
        catch (cause) {
            const message = `Cannot get a token: ${textOf(cause)}`;
            throw new LogError(message, { code: "unauthenticated", cause });
        }
        if (token === undefined)
            return undefined;
        const text = typeof token === "string" ? token.trim() : "\n";
        if (/^[\x21-\x7e]*$/.test(text))
            return text;
        // `fetch` would refuse it with its text, which must not get into logs.
        const message = "Cannot use the token: expected one line of ASCII without spaces";
        throw new LogError(message, { code: "unauthenticated" });
    }
}
/** What `fetch` threw, or the body that it gave: both have lost the connection, or never made one. */
export function toLogError(thrown, server) {
    if (thrown instanceof LogError)
        return thrown;
    const { code, cause } = (thrown ?? {});
    const known = [code, cause?.code].find((one) => typeof one === "string") ?? textOf(thrown);
    const why = `${known} ${textOf(cause)}`.trim();
    const where = server ? ` ${server}` : "";
    return new LogError(`Cannot call${where}: ${why}${hintFor(server)}`, {
        code: "unavailable",
        isRetryable: true,
        mayBeDone: !UNSENT.test(why),
        cause: thrown,
    });
}
/** Browsers do not tell a page why they refused its call. */
function hintFor(server) {
    const page = globalThis.location;
    const isOther = server && page && !`${server}/`.startsWith(`${page.origin}/`);
    return isOther ? `; check that --cors-origins includes ${page.origin}` : "";
}
/** A proxy that takes streams over HTTP/2 only says so with 505. */
function strangerError(server, { status }) {
    const mayPass = (status >= 500 && status !== 505) || status === 429;
    return new LogError(`Cannot call ${server}: the response (HTTP ${status}) is not from a proglog server`, {
        code: "unavailable",
        isRetryable: mayPass,
        mayBeDone: mayPass,
        metadata: { httpStatus: `${status}` },
    });
}
function textOf(thrown) {
    return thrown instanceof Error ? thrown.message : `${thrown ?? ""}`;
}
