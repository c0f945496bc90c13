// Generated from src/sdk/transport/node-http2.ts by "npm run generate -- code". Do not edit.
/** Unary calls on the HTTP/2 client that servers use for each other. `http2-routes.ts` decides which calls come here. */
import { connect, isIP } from "node:net";
import { checkServerIdentity, connect as connectTls } from "node:tls";
import { concat } from "../../base/bytes.js";
import { SERVER_ID_HEADER } from "../../base/routing-headers.js";
import { MIB } from "../../base/units.js";
import { ClientConnection } from "../../http/http2/client-connection.js";
import { FieldSection, fieldText } from "../../http/stream.js";
import { CLOCK } from "../clock.js";
import { LogError } from "../log-error.js";
import { askHealth } from "./health-checks.js";
import { USER_AGENT } from "./node-fetch.js";
import { endpointOf } from "./node-network.js";
/** Responses are read at once, so flow control should not cost a distant client round trips. */
const WINDOW_BYTES = 8 * MIB;
/** These statuses say that the request was not processed, and should be sent to another URL or on another connection. */
const RESEND_STATUSES = [307, 308, 421];
/** One connection. It keeps the process alive only while it has calls, and is retired when one of them gets no response. */
export class Http2Connection {
    #url;
    #pathPrefix;
    #silenceMsMax;
    #connection;
    #isVerified = false;
    /** The time of the last response. Unlike the monotonic clock, the wall clock advances while a machine is suspended. */
    #heardMs = Date.now();
    /** @param silenceMsMax after this time without a response, the connection is retired */
    constructor(url, silenceMsMax, certificates) {
        const { host, origin, protocol } = new URL(url);
        const scheme = protocol === "https:" ? "https" : "http";
        this.#url = url;
        this.#pathPrefix = url.slice(origin.length);
        this.#silenceMsMax = silenceMsMax;
        this.#connection = new ClientConnection(dial(url, scheme, certificates), host, scheme, WINDOW_BYTES, CLOCK);
        // Fake timers and leak detectors in a program's tests would see a timer of our own, and may replace `nextTick`.
        this.#connection.socket.setTimeout(silenceMsMax, () => this.retire());
        this.#connection.flush();
    }
    get isReady() {
        return this.#isVerified && this.#connection.isOpen && !this.#isSilent;
    }
    get #isSilent() {
        return Math.abs(Date.now() - this.#heardMs) >= this.#silenceMsMax;
    }
    /** Makes a health check, because a gateway may route HTTP/2 elsewhere. @throws unless a proglog server responds */
    async verify() {
        await new Promise((resolve) => this.#connection.whenSettled(resolve));
        checkCertificateName(this.#connection.socket, this.#url);
        const refuse = () => Promise.reject(new Error(`${this.#url} does not serve HTTP/2`));
        const send = (path, init) => this.post(path, init, refuse);
        const { answer, isServing } = await askHealth(send, "", new AbortController().signal);
        if (!isServing || answer.headers.get(SERVER_ID_HEADER) === null)
            await refuse();
        this.#isVerified = true;
    }
    /** Accepts no more calls, and closes the connection after the last one. */
    retire() {
        if (this.#isVerified)
            this.#connection.leave();
        else
            this.#connection.destroy();
    }
    /**
     * @param path follows the URL of the server
     * @param fallBack sends the request another way. It is called only if the server has certainly not processed it
     * @throws the signal's reason, or a {@link LogError} with an unknown outcome
     */
    post(path, init, fallBack) {
        const connection = this.#connection;
        const { body, signal } = init;
        return new Promise((resolve, reject) => {
            signal.throwIfAborted();
            const stream = connection.open(requestFields(this.#pathPrefix + path, init));
            if (stream === undefined)
                return resolve(fallBack());
            const finish = (isHealthy) => {
                signal.removeEventListener("abort", abort);
                if (connection.callCount === 0)
                    connection.socket.unref();
                if (isHealthy)
                    this.#heardMs = Date.now();
                else
                    this.retire();
            };
            const abort = () => {
                stream.cancel();
                finish(false);
                reject(signal.reason);
            };
            const parts = [];
            stream.read({
                onData: (part) => parts.push(part),
                onEnd: ({ header = {}, isWhole, isRefused, cause }) => {
                    const status = stream.response?.status ?? 0;
                    const isUnprocessed = status === 0 ? isRefused : RESEND_STATUSES.includes(status);
                    finish(isWhole && !isUnprocessed);
                    if (isUnprocessed)
                        resolve(fallBack());
                    else if (isWhole)
                        resolve(new BufferedAnswer(status, header, parts));
                    else
                        reject(lostError(this.#url, cause));
                },
            });
            stream.sendWhole(body);
            if (!stream.isOpen)
                return;
            // The server is already working while these run.
            signal.addEventListener("abort", abort);
            if (this.#isVerified)
                connection.socket.ref();
        });
    }
}
function dial(url, scheme, certificates) {
    const endpoint = endpointOf(url);
    // The server name must not be an IP address (RFC 6066, 3).
    const name = isIP(endpoint.host) === 0 && { servername: endpoint.host };
    const socket = scheme === "http"
        ? connect(endpoint)
        : connectTls({ ...endpoint, ...name, ...certificates, ALPNProtocols: ["h2"] });
    socket.setNoDelay(true);
    socket.unref();
    return socket;
}
/** Some versions of Bun, such as 1.3.0, accept a certificate for any name when they connect to an IP address. */
function checkCertificateName(socket, url) {
    if (!url.startsWith("https:"))
        return;
    const certificate = socket.getPeerCertificate();
    const error = checkServerIdentity(endpointOf(url).host, certificate);
    if (error !== undefined)
        throw error;
}
function requestFields(path, { body, headers }) {
    return new FieldSection(undefined, {
        ":method": "POST",
        ":path": path,
        "content-length": body.length,
        "user-agent": USER_AGENT,
        ...headers,
        // The token may be empty, and HTTP/2 forbids a space at the end of a value.
        authorization: headers["authorization"]?.trim() ?? [],
    });
}
function lostError(url, cause) {
    const failed = { code: "unavailable", isRetryable: true, mayBeDone: true, cause };
    return new LogError(`Cannot call ${url}: ${cause.message}`, failed);
}
/** A complete response. A `Response` would create a stream for its body, which is slow. */
export class BufferedAnswer {
    status;
    ok;
    headers;
    body = null;
    #parts;
    constructor(status, fields, parts) {
        this.status = status;
        this.ok = status < 300;
        this.headers = { get: (name) => fieldText(fields, name) ?? null };
        this.#parts = parts;
    }
    async arrayBuffer() {
        return concat(this.#parts).buffer;
    }
    async text() {
        return new TextDecoder().decode(concat(this.#parts));
    }
    async json() {
        return JSON.parse(await this.text());
    }
}
