// Generated from src/sdk/transport/node-tls.ts by "npm run generate -- code". Do not edit.
/** Requests with the certificates of the option `tls`. The runtimes' `fetch` has no common way to accept them. */
import { createPrivateKey, X509Certificate } from "node:crypto";
import { Agent, request } from "node:https";
import { checkKnown } from "../../base/option-names.js";
import { LogError } from "../log-error.js";
import { USER_AGENT } from "./node-fetch.js";
/** Servers and proxies keep an idle connection for longer, so they do not close it just when a call begins. */
const IDLE_MS = 4_000;
/** The runtimes ignore a CA that they cannot parse, and report a bad key only at the first call. @throws {TypeError} */
export function readTls(urls, { tls }) {
    if (tls === undefined)
        return undefined;
    if (typeof tls !== "object" || tls === null || ArrayBuffer.isView(tls))
        throw new TypeError("Cannot use tls: expected an object with ca, or cert and key");
    checkKnown(tls, { ca: 1, cert: 1, key: 1 });
    const plain = urls.find((url) => !url.startsWith("https:"));
    if (plain !== undefined)
        throw new TypeError(`Cannot use tls with ${plain}: expected https://`);
    const ca = readPem(tls, "ca", (pem) => new X509Certificate(pem));
    const cert = readPem(tls, "cert", (pem) => new X509Certificate(pem));
    const key = readPem(tls, "key", createPrivateKey);
    if ((cert === undefined) !== (key === undefined))
        throw new TypeError("Cannot use tls.cert or tls.key alone: set both");
    if (cert && key && !new X509Certificate(cert).checkPrivateKey(createPrivateKey(key)))
        throw new TypeError("Cannot use tls.key: it does not belong to tls.cert");
    return { ...(ca && { ca }), ...(cert && key && { cert, key }) };
}
function readPem(tls, name, parse) {
    const given = tls[name];
    if (given === undefined)
        return undefined;
    try {
        const pem = typeof given === "string" ? given : new TextDecoder().decode(given);
        parse(pem);
        return pem;
    }
    catch (cause) {
        const what = name === "key" ? "an unencrypted private key" : "a certificate";
        const message = `Cannot use tls.${name}: expected ${what} in PEM format, not the name of a file`;
        throw new TypeError(message, { cause });
    }
}
/** Speaks HTTP/1.1, as `fetch` does, but uses no proxy and follows no redirect. */
export function tlsFetch(certificates) {
    const agent = new Agent({ ...certificates, keepAlive: true, timeout: IDLE_MS });
    return (url, { body, headers, signal }) => new Promise((resolve, reject) => {
        signal.throwIfAborted();
        const fields = { "user-agent": USER_AGENT, ...headers, "content-length": body.length };
        const call = request(url, { method: "POST", agent, headers: fields });
        signal.addEventListener("abort", () => {
            reject(signal.reason);
            call.destroy();
        });
        call.on("error", (error) => {
            const doubt = call.reusedSocket ? undefined : resetOf(url, error, certificates);
            reject(refusalOf(url, error) ?? doubt ?? error);
        });
        call.on("response", (message) => resolve(toResponse(message)));
        call.end(body);
    });
}
function toResponse(message) {
    const parts = message[Symbol.asyncIterator]();
    const body = new ReadableStream({
        async pull(controller) {
            const { done, value } = await parts.next();
            if (done)
                controller.close();
            else
                controller.enqueue(value);
        },
        cancel: () => void message.destroy(),
    });
    const headers = new Headers();
    for (const [name, value] of Object.entries(message.headers))
        headers.set(name, `${value}`);
    const status = message.statusCode ?? 0;
    // `Response` accepts neither a status above 599, nor a body with some others.
    const isUsual = status === 200 || (status >= 400 && status < 600);
    return new Response(body, { status: isUsual ? status : 421, headers });
}
/** The runtimes' errors for a certificate that one side has refused, which ends the connection before any request. */
const REFUSED = /CERT|UNABLE_TO_VERIFY|alert/i;
const ADVICE = [
    [/CERTIFICATE_REQUIRED/, "the server requires a client certificate, so set tls.cert and tls.key"],
    [/SELF_SIGNED|UNABLE_TO|SIGNATURE/, "set tls.ca to the CA of the server's certificate"],
];
function refusalOf(url, cause) {
    if (!REFUSED.test(`${cause.code} ${cause.message}`))
        return undefined;
    const { origin } = new URL(url);
    const code = cause.code ?? cause.message;
    const advice = ADVICE.find(([pattern]) => pattern.test(code))?.[1] ?? "check the option tls";
    const why = `the TLS handshake failed (${code}); ${advice}`;
    return new LogError(`Cannot call ${origin}: ${why}`, { code: "unauthenticated", cause });
}
/** A server can refuse a client's certificate by closing the new connection without an alert, as it does when it stops. */
function resetOf(url, cause, { cert }) {
    if (cert === undefined || (cause.code !== "ECONNRESET" && cause.code !== "EPIPE"))
        return undefined;
    const why = `${cause.code}; the server may have rejected tls.cert`;
    const failed = { code: "unavailable", isRetryable: true, mayBeDone: true, cause };
    return new LogError(`Cannot call ${new URL(url).origin}: ${why}`, failed);
}
