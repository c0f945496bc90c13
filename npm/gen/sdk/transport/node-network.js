// Generated from src/sdk/transport/node-network.ts by "npm run generate -- code". Do not edit.
/** The client's use of the network outside browsers. */
import { connect } from "node:net";
import { dispatch } from "./dispatch.js";
import { globalFetch } from "./fetch-calls.js";
import { DISPATCHER, IS_NODE, isBuiltIn } from "./node-fetch.js";
/** For a larger body, the copies cost more than the call itself. */
export const SMALL_BODY_BYTES_MAX = 2 ** 16;
/** Like `globalFetch`, but Node.js does not copy a large body. */
export const systemFetch = async (url, init) => {
    const isLarge = init.body.length > SMALL_BODY_BYTES_MAX;
    const dispatcher = isLarge && IS_NODE && isBuiltIn(fetch) && Reflect.get(globalThis, DISPATCHER);
    return await (dispatcher ? dispatch(dispatcher, url, init) : globalFetch(url, init));
};
export function endpointOf(url) {
    const { hostname, port, protocol } = new URL(url);
    const host = hostname.replace(/^\[|\]$/g, "");
    return { host, port: Number(port || (protocol === "https:" ? 443 : 80)) };
}
/**
 * Whether the host of a URL accepts a connection. An aborted `fetch` of Node.js keeps connecting for ten seconds, and keeps
 * the process alive, so an address that may drop packets is tried this way first.
 */
export function isReachable(url, signal) {
    return new Promise((resolve) => {
        const socket = connect(endpointOf(url));
        const end = (isConnected) => {
            socket.destroy();
            resolve(isConnected);
        };
        socket.on("connect", () => end(true)).on("error", () => end(false));
        signal.addEventListener("abort", () => end(false));
    });
}
