import { parentPort, workerData } from "node:worker_threads";
import { messageOf } from "../base/errors.ts";
import { releaseLocks } from "../platform/file-lock.ts";
import { protectTlsClients } from "../platform/tls-clients.ts";
import { resolveSettings } from "./load-settings.ts";

export interface ThreadData {
  readonly dataDir: string;
  readonly listen: string;
  readonly settings: Readonly<Record<string, string>>;
}

/** Messages of the server's thread. After a failure it ends. */
export type ThreadMessage =
  | { readonly kind: "listening"; readonly address: string; readonly adminToken: string }
  | { readonly kind: "failed"; readonly message: string };

const IS_TERMINAL = true;

const tell = (message: ThreadMessage) => parentPort?.postMessage(message);
const stopping = new AbortController();
parentPort?.once("message", () => stopping.abort());

void run().finally(() => {
  // Memory is freed later, and the directory must not wait for that.
  releaseLocks();
  process.exit(0);
});

async function run(): Promise<void> {
  protectTlsClients();
  const { dataDir, listen, settings } = workerData as ThreadData;
  const flags = { "data-dir": dataDir, listen };
  const file = { path: "settings", values: { "log-level": "warn", ...settings } };
  const scheme = settings["tls-cert"] === undefined ? "http" : "https";
  const load = async () => resolveSettings({ flags, env: {}, file });
  try {
    await load(); // what cannot be used is refused before the server is loaded
    const { runServer } = await import("./run-server.ts");
    const { findAdministratorToken } = await import("./access-files.ts");
    const failure = await runServer(load, stopping.signal, IS_TERMINAL, ({ address }) => {
      findAdministratorToken(dataDir, () => true).then(
        (adminToken = "") =>
          tell({ kind: "listening", address: `${scheme}://${address}`, adminToken }),
        (error) => {
          tell({ kind: "failed", message: messageOf(error) });
          stopping.abort();
        },
      );
    });
    if (failure !== undefined) tell({ kind: "failed", message: messageOf(failure.error) });
  } catch (error) {
    tell({ kind: "failed", message: messageOf(error) });
  }
}
