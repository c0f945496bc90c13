/** The client's use of the network outside browsers. */

import { connect } from "node:net";
import { dispatch } from "./dispatch.ts";
import type { Fetch } from "./fetch-calls.ts";

/** Where Node.js, and nobody else, has the connections of `fetch`. */
const DISPATCHER = Symbol.for("undici.globalDispatcher.1");

/** Copies that Node.js makes of larger bodies cost more than all else. */
const COPIED_BYTES_MAX = 2 ** 16;

/** Looks up the runtime's `fetch` on each call, because a program may have replaced it. */
export const systemFetch: Fetch = async (url, init) => {
  const dispatcher = init.body.length > COPIED_BYTES_MAX && Reflect.get(globalThis, DISPATCHER);
  return await (dispatcher ? dispatch(dispatcher, url, init) : fetch(url, init));
};

/**
 * Whether the host of a URL accepts a connection. An aborted `fetch` of Node.js keeps connecting for ten seconds, and keeps
 * the process alive, so an address that may drop packets is tried this way first.
 */
export function isReachable(url: string, signal: AbortSignal): Promise<boolean> {
  const { hostname, port, protocol } = new URL(url);
  const host = hostname.replace(/^\[|\]$/g, "");
  return new Promise((resolve) => {
    const socket = connect({ host, port: Number(port || (protocol === "https:" ? 443 : 80)) });
    const end = (isConnected: boolean) => {
      socket.destroy();
      resolve(isConnected);
    };
    socket.on("connect", () => end(true)).on("error", () => end(false));
    signal.addEventListener("abort", () => end(false));
  });
}
