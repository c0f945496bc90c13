// Generated from src/sdk/transport/health-checks.ts by "npm run generate -- code". Do not edit.
/**
 * Applies `client-core/address-health.ts` and `client-core/cluster-choice.ts` to every request of a client. A page loads this
 * only if it has several URLs.
 */
import { onAbort } from "../../base/abortable.js";
import { CLUSTER_ID_HEADER } from "../../base/routing-headers.js";
import { AddressHealth, isRepeatableMethod, quietMsOf } from "../../client-core/address-health.js";
import { ClusterChoice } from "../../client-core/cluster-choice.js";
import { decodeError, LogError } from "../log-error.js";
import { report } from "../logging.js";
import { SLOW_LINE_BYTES_PER_MS } from "./fetch-calls.js";
const METHOD_PREFIX = "/proglog.v1.";
export const HEALTH_PATH = "/grpc.health.v1.Health/Check";
/** A HealthCheckResponse has two bytes: a tag, and the status. */
const STATUS_BYTES = "2";
const SERVING = 1;
/** A smaller body arrives together with its header, and delays no probe. */
const SMALL_BYTES = 16_384;
const SLOW_UPLOADS_MS = 60_000;
/** Calls `grpc.health.v1.Health/Check` without a token. @returns no status if the response is not that of a health check */
export async function askHealth(send, url, signal) {
    const answer = await send(url + HEALTH_PATH, {
        method: "POST",
        headers: { "content-type": "application/proto" },
        body: new Uint8Array(),
        redirect: "manual",
        signal,
    });
    // Another program may send a body without an end. The signal discards it.
    if (!answer.ok || answer.headers.get("content-length") !== STATUS_BYTES)
        return { answer };
    return { answer, isServing: new Uint8Array(await answer.arrayBuffer())[1] === SERVING };
}
/**
 * Makes the calls to an address fail as soon as it fails a check or leads to another cluster, so that they are retried
 * elsewhere.
 * @param tryConnecting precedes each probe of a survey. See `isReachable`
 */
export function watchHealth(calls, logger, tryConnecting) {
    const { send, clock, servers, urls } = calls;
    const ask = async (url, signal) => {
        // A proxy or a rate limit may refuse the probes of a healthy server.
        const { answer, isServing = answer.status < 500 } = await askHealth(send, url, signal);
        const clusterId = answer.headers.get(CLUSTER_ID_HEADER) ?? (isServing ? "" : undefined);
        return { isServing, clusterId };
    };
    const probe = async (url, signal) => (await ask(url, signal)).isServing;
    const identify = async (url, signal) => {
        // The result does not matter, because `fetch` may use a proxy.
        await tryConnecting?.(url, signal).catch(() => { });
        signal.throwIfAborted();
        return (await ask(url, signal)).clusterId;
    };
    const warn = (text) => report({ host: { logger } }, "warn", text, { topic: "" });
    const cluster = new ClusterChoice(urls, identify, clock, warn);
    // The error of a stream is in its body, which `send` does not decode.
    const leave = servers.leave.bind(servers);
    servers.leave = (url, failure, signal) => {
        cluster.failed(url, failure);
        return leave(url, failure, signal);
    };
    const health = new AddressHealth(urls, probe, clock);
    /**
     * With TLS, the runtime may use HTTP/2, where a probe waits behind an upload. So after a large request was given up,
     * large requests get the time that a slow line needs, until this time.
     */
    let slowUntilMs = Number.NEGATIVE_INFINITY;
    const sendWatched = async (url, method, ...[target, init]) => {
        // Every append of the library has a producer.
        const { isRepeatable = method.startsWith("LogService/Produce") || isRepeatableMethod(method) } = init;
        const conflict = await cluster.check(url, init.signal);
        if (conflict !== undefined)
            throw unavailable(url, conflict, false);
        init.signal.throwIfAborted();
        if (health.needsCheck(url, isRepeatable)) {
            const fault = await health.check(url, init.signal);
            if (fault !== undefined)
                throw unavailable(url, fault, false);
        }
        const ending = new AbortController();
        onAbort(init.signal, () => ending.abort(init.signal.reason));
        const waitFor = async (work, uploadBytes = 0) => {
            const slowMs = clock.monotonicMs() < slowUntilMs ? uploadBytes / SLOW_LINE_BYTES_PER_MS : 0;
            const onFault = (fault) => {
                if (uploadBytes > 0)
                    slowUntilMs = clock.monotonicMs() + SLOW_UPLOADS_MS;
                if (isRepeatable)
                    ending.abort(unavailable(url, fault, true));
            };
            const stop = health.watch(url, quietMsOf(method) + slowMs, onFault, init.isWaiting);
            try {
                return await work;
            }
            catch (thrown) {
                if (!init.signal.aborted)
                    health.failed();
                throw ending.signal.aborted ? ending.signal.reason : thrown;
            }
            finally {
                stop();
            }
        };
        const { length } = init.body;
        const mayDelayProbes = length > SMALL_BYTES && url.startsWith("https:");
        const headers = { ...init.headers };
        if (cluster.id)
            headers[CLUSTER_ID_HEADER] = cluster.id;
        const sent = send(target, { ...init, headers, signal: ending.signal });
        const answer = await waitFor(sent, mayDelayProbes ? length : 0);
        if (answer.status >= 500) {
            const text = await waitFor(answer.text());
            health.failed(await new Response(text).json().then(decodeError, () => undefined));
            return new Response(text, { status: answer.status });
        }
        if (!answer.ok)
            return answer;
        cluster.heard();
        health.heard(url);
        const isSmall = Number(answer.headers.get("content-length") ?? SMALL_BYTES) < SMALL_BYTES;
        const reader = isSmall ? undefined : answer.body?.getReader();
        if (reader === undefined)
            return answer;
        const pull = async (controller) => {
            const { done, value } = await waitFor(reader.read());
            if (done)
                return controller.close();
            health.heard(url);
            controller.enqueue(value);
        };
        const body = new ReadableStream({ pull, cancel: () => reader.cancel() }, { highWaterMark: 0 });
        // Only `fetch` returns a body as a stream.
        return new Response(body, { headers: answer.headers });
    };
    calls.send = (target, init) => {
        const pathAt = target.indexOf(METHOD_PREFIX);
        const url = target.slice(0, pathAt);
        if (pathAt < 0 || !health.hasAlternative(url))
            return send(target, init);
        return sendWatched(url, target.slice(pathAt + METHOD_PREFIX.length), target, init);
    };
    return calls;
}
function unavailable(url, fault, mayBeDone) {
    const failed = { code: "unavailable", isRetryable: true, mayBeDone };
    return new LogError(`Cannot call ${url}: ${fault}`, failed);
}
