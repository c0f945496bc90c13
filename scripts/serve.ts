/** The server of `npm start`: `proglog serve`, which also prints what to do next in a checkout. */
import { resolve } from "node:path";
import { platformCode } from "../src/base/errors.ts";
import { ListenError } from "../src/platform/platform-errors.ts";
import { enlargeThreadPool } from "../src/platform/thread-pool-size.ts";
import type { Settings } from "../src/server/settings.ts";
import { shellCommand } from "./launcher.js";

/** On Windows, Git checks the link `bin/proglog` out as a text file, and `echo` ends a line with a carriage return. */
const IS_WINDOWS = process.platform === "win32";
const PROGLOG = IS_WINDOWS
  ? ["node", resolve(import.meta.dirname, "../npm/proglog.js")]
  : [resolve(import.meta.dirname, "../bin/proglog")];
const DEFAULT_ADDRESS = "127.0.0.1:8400";

await enlargeThreadPool();
const { main } = await import("../src/cli/run.ts");

let isAddressInUse = false;
const exitCode = await main(["serve", ...process.argv.slice(2)], process.env, undefined, {
  onListening: (address, settings) => void printNextSteps(address, settings),
  onError: (error) => {
    isAddressInUse = error instanceof ListenError && platformCode(error.cause) === "EADDRINUSE";
  },
});
if (isAddressInUse) {
  process.stderr.write("\nTo use a free port instead:\n\n  npm start -- --listen 127.0.0.1:0\n");
}
process.exit(exitCode);

async function printNextSteps(listening: string, settings: Settings): Promise<void> {
  const address = listening.replace(/^0\.0\.0\.0:/, "127.0.0.1:").replace(/^\[::\]:/, "[::1]:");
  const hasTls = settings["tls-cert"] !== "";
  const url = `${hasTls ? "https" : "http"}://${address}`;
  const flags = hasTls || address !== DEFAULT_ADDRESS ? ["--server", hasTls ? url : address] : [];
  const proglog = (...args: string[]) => shellCommand([...PROGLOG, ...args, ...flags]);
  const commands =
    !hasTls && (await isDefaultTopicOpen(url))
      ? [
          IS_WINDOWS
            ? proglog("produce", "default", "-m", "hello")
            : `echo hello | ${proglog("produce", "default")}`,
          proglog("consume", "default", "--offset", "-1"),
        ]
      : [proglog("topic", "list", "--token-file", resolve(settings["data-dir"], "admin-token"))];
  const lines = [
    ...["", `The console is at ${url}/`],
    `Try this in another terminal${hasTls ? " (add --tls-ca FILE, and also --client-cert FILE --client-key FILE if the server requires a client certificate)" : ""}:`,
    ...["", ...commands.map((command) => `  ${command}`), ""],
    ...["Press Ctrl-C to stop the server.", "", ""],
  ];
  process.stdout.write(lines.join("\n"));
}

/** False if access control requires a token, or the topic has been deleted. */
async function isDefaultTopicOpen(url: string): Promise<boolean> {
  const response = await fetch(`${url}/proglog.v1.TopicService/GetTopic`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ topic: "default" }),
    signal: AbortSignal.timeout(5_000),
  }).catch(() => undefined);
  return response?.ok === true;
}
