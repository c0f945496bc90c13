// Generated from src/sdk/options.ts by "npm run generate -- code". Do not edit.
import { BOOLEAN, checkKnown, having, NUMBER } from "../base/option-names.js";
const TIMEOUT_MS = 30_000;
const TIMEOUT_MS_MAX = 2 ** 31 - 1;
/** Checks the arguments of `connect`. @returns the URLs without a slash at the end, and the timeout @throws {TypeError} */
export function readOptions(url, options) {
    // `node.ts` has taken this option out.
    if (options?.tls)
        throw new TypeError("Cannot use tls: it needs Node.js, Bun or Deno");
    checkKnown(options, {
        tls: 1,
        token: 1,
        timeoutMs: NUMBER,
        waitForServer: BOOLEAN,
        direct: 1,
        worker: 1,
        logger: having("warn", "a Logger"),
    });
    const { timeoutMs = TIMEOUT_MS } = options;
    const urls = [url].flat().map(readUrl);
    if (urls.length === 0)
        throw new TypeError("Cannot connect: no URL was given");
    if (!(timeoutMs > 0 && timeoutMs <= TIMEOUT_MS_MAX)) {
        throw new TypeError(`Cannot use ${timeoutMs} as timeoutMs: expected 1 to ${TIMEOUT_MS_MAX}`);
    }
    return [urls, timeoutMs];
}
function readUrl(text) {
    const url = URL.canParse(text) ? new URL(text) : undefined;
    if (url === undefined || !/^https?:$/.test(url.protocol)) {
        throw new TypeError(`Cannot connect to "${text}": expected http://HOST:PORT`);
    }
    if (url.username !== "" || url.search !== "" || url.hash !== "") {
        throw new TypeError(`Cannot connect to ${url.origin}: remove the credentials, query or fragment from the URL`);
    }
    return url.href.replace(/\/+$/, "");
}
