// Generated from src/sdk/transport/http2-routes.ts by "npm run generate -- code". Do not edit.
/**
 * Moves the small, frequent calls of a busy client from `fetch` to HTTP/2, which needs much less CPU time (ADR 32).
 *
 * A call uses HTTP/2 only if a connection is ready for it, and otherwise `fetch`. Connections are opened in the background,
 * to URLs at which `fetch` has just succeeded. So no call waits for one, or fails because one cannot be opened.
 */
import { report } from "../logging.js";
import { isFetchDefault } from "./node-fetch.js";
import { SMALL_BODY_BYTES_MAX, systemFetch } from "./node-network.js";
import { tlsFetch } from "./node-tls.js";
/** Reads, tails and health checks keep their own connections, so that they and these calls cannot delay each other. */
const METHODS = /\/proglog\.v1\.\w+\/(?:Produce|GetLatest|ListKeys|Receive|FindReadyPartitions|Settle|Commit)$/;
/** A connection is opened after this many successful calls without a pause. */
export const CALLS_MIN = 16;
/** Each failed attempt multiplies that number, so that an HTTP/1.1 gateway sees few of them. */
const BACKOFF_FACTOR = 8;
/** This time without a response is a pause. It also retires a connection, which may be half-open. */
const PAUSE_MS = 4_000;
const ROUTES_MAX = 512;
export class Http2Routes {
    #routes = new Map();
    #logger;
    #certificates;
    /** Takes the calls that do not use HTTP/2. */
    #send;
    #isClosed = false;
    constructor(logger, certificates) {
        this.#logger = logger;
        this.#certificates = certificates;
        this.#send = certificates ? tlsFetch(certificates) : systemFetch;
    }
    send = (target, init) => {
        const pathAt = init.body.length > SMALL_BODY_BYTES_MAX ? -1 : target.search(METHODS);
        if (pathAt < 0 || !(this.#certificates || isFetchDefault()))
            return this.#send(target, init);
        const url = target.slice(0, pathAt);
        const useFetch = () => this.#fetch(url, target, init);
        const connection = this.#routes.get(url)?.connection;
        return connection?.isReady ? connection.post(target.slice(pathAt), init, useFetch) : useFetch();
    };
    /** Closes each connection after its last call. Later calls use `fetch`. */
    close() {
        this.#isClosed = true;
        for (const { connection } of this.#routes.values())
            connection?.retire();
    }
    async #fetch(url, ...[target, init]) {
        const answer = await this.#send(target, init);
        if (!answer.ok || answer.redirected)
            return answer;
        const route = this.#routeOf(url);
        if (route.isOpening || route.connection?.isReady)
            return answer;
        const nowMs = Date.now();
        route.callCount = nowMs - route.calledMs < PAUSE_MS ? route.callCount + 1 : 1;
        route.calledMs = nowMs;
        if (route.callCount >= route.callsMin)
            void this.#open(url, route);
        return answer;
    }
    /** Never rejects. */
    async #open(url, route) {
        route.connection?.retire();
        route.isOpening = true;
        route.callCount = 0;
        try {
            const { Http2Connection } = await this.#load();
            if (this.#isClosed)
                return;
            route.connection = new Http2Connection(url, PAUSE_MS, this.#certificates);
            await route.connection.verify();
            route.callsMin = CALLS_MIN;
        }
        catch {
            route.connection?.retire();
            route.callsMin *= BACKOFF_FACTOR;
        }
        route.isOpening = false;
    }
    /** Many gateways have no HTTP/2, so a failed connection is not reported. A missing module means a broken installation. */
    async #load() {
        try {
            return await import("./node-http2.js");
        }
        catch (error) {
            const text = `Cannot load the HTTP/2 client, so calls use the slower fetch. Check that the package or bundle is complete: ${error}`;
            report({ host: { logger: this.#logger } }, "warn", text, { topic: "", error });
            throw error;
        }
    }
    #routeOf(url) {
        let route = this.#routes.get(url);
        if (route !== undefined)
            return route;
        // The addresses of leaders change over time. A forgotten connection retires itself.
        if (this.#routes.size >= ROUTES_MAX)
            this.#routes.clear();
        route = { isOpening: false, callCount: 0, calledMs: 0, callsMin: CALLS_MIN };
        this.#routes.set(url, route);
        return route;
    }
}
