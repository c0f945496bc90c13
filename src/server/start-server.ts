/** Embeds a proglog server in a program, for tests and for applications that need only a single server. */

import { Worker } from "node:worker_threads";
import { checkKnown, SETTING_SYNONYMS, STRING } from "../base/option-names.ts";
import type { ThreadData, ThreadMessage } from "./server-thread.ts";

/** The thread's entry point. The relative path is the same in a checkout and in the package. */
const THREAD = new URL("../../npm/server-thread.js", import.meta.url);

export interface ServerOptions {
  /** The data directory, which is created if it does not exist. Only one server can use it at a time. */
  readonly dataDir: string;
  /** The address to listen on, as `HOST:PORT`. Defaults to a free port on 127.0.0.1. */
  readonly listen?: string;
  /**
   * Other server settings, with strings as values: `{ "cors-origins": "http://localhost:5173" }`. See
   * docs/reference/settings.md for their names.
   */
  readonly settings?: Readonly<Record<string, string>>;
}

/** A server that runs in its own thread. It never exits the process and installs no signal handlers. */
export interface EmbeddedServer {
  /** The server's URL. Pass it to `connect`. */
  readonly address: string;
  /** The administrator's token, which permits everything. A client needs a token once any token or grant has been created. */
  readonly adminToken: string;
  /** Resolves with the error if the server stops because of a failure. Acknowledged records are not lost. */
  readonly failed: Promise<Error>;
  /**
   * Shuts the server down: it closes the calls in progress, writes all data to disk and releases the data directory.
   *
   * @throws {Error} if it could not write all data. Acknowledged records are not lost.
   */
  close(): Promise<void>;
}

/**
 * Starts a server and resolves when it accepts requests. The server takes its settings from `options` only, and ignores
 * configuration files and environment variables. It writes warnings and errors to standard error.
 *
 * @throws {Error} if a setting is invalid, the port is in use, or another server is using the data directory
 */
export function startServer(options: ServerOptions): Promise<EmbeddedServer> {
  return startInThread(options, THREAD);
}

/**
 * Starts a server in its own thread. An uncaught exception terminates only that thread, which closes everything that
 * the server has open.
 * @internal
 */
export async function startInThread(options: ServerOptions, thread: URL): Promise<EmbeddedServer> {
  checkKnown(
    options ?? {},
    { dataDir: 1, listen: STRING, settings: 1 },
    undefined,
    SETTING_SYNONYMS,
  );
  const { dataDir, listen = "127.0.0.1:0", settings = {} } = options ?? {};
  if (typeof dataDir !== "string" || dataDir === "") {
    throw new TypeError("Cannot start a server without a data directory: set dataDir");
  }
  for (const [name, value] of Object.entries(settings)) {
    if (typeof value !== "string")
      throw new TypeError(
        `Cannot use the setting "${name}": expected a string, got ${typeof value}`,
      );
  }
  const worker = new Worker(thread, {
    workerData: { dataDir, listen, settings } satisfies ThreadData,
    name: "proglog",
  });
  const opened = Promise.withResolvers<{ address: string; adminToken: string }>();
  const failed = Promise.withResolvers<Error>();
  const ended = Promise.withResolvers<void>();
  let isClosing = false;
  let closeError: Error | undefined;
  const fail = (error: Error) => {
    opened.reject(error);
    if (isClosing) closeError ??= error;
    else failed.resolve(error);
  };
  worker.on("message", (message: ThreadMessage) => {
    if (message.kind === "listening") opened.resolve(message);
    else fail(new Error(message.message));
  });
  worker.on("error", fail);
  worker.on("exit", () => {
    if (!isClosing) fail(new Error("The server exited unexpectedly"));
    ended.resolve();
  });
  const { address, adminToken } = await opened.promise.catch(async (error) => {
    await ended.promise;
    throw error;
  });
  return {
    address,
    // A getter, so that logging this object does not print the secret.
    get adminToken() {
      return adminToken;
    },
    failed: failed.promise,
    close: async () => {
      isClosing = true;
      worker.postMessage("stop");
      await ended.promise;
      if (closeError !== undefined) throw closeError;
    },
  };
}
