import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { makeCertificates } from "../../../support/certificates.ts";
import {
  makeDirectory,
  removeDirectory,
  ServerProcess,
} from "../../../support/child-process/server.ts";
import { lastingAddress } from "../../../support/free-port.ts";
import { servePages } from "../browser/page-server.ts";
import { runBuildStep } from "../support/test-client.ts";

/** A directory that is removed after the test. */
export function directoryOf(t: TestContext): string {
  const dir = makeDirectory("engine");
  t.after(() => removeDirectory(dir));
  return dir;
}

export function writeTlsFiles(dir: string): string[] {
  const { cert, key } = makeCertificates().server;
  writeFileSync(join(dir, "server.crt"), cert);
  writeFileSync(join(dir, "server.key"), key);
  return ["--tls-cert", join(dir, "server.crt"), "--tls-key", join(dir, "server.key")];
}

export async function bundle(entry: string, outfile: string): Promise<void> {
  const flags = ["--target=browser", `--outfile=${outfile}`];
  await runBuildStep(["node_modules/.bin/bun", "build", ...flags, entry]);
}

/**
 * Starts a web server, and a proglog server of another origin that allows its pages. Both end with the test. The page `/`
 * loads the script `application.js`, which the test writes into `dir`.
 * @param files further files, by their paths
 * @param moreFlags of the proglog server
 */
export async function startSite(
  t: TestContext,
  files: (dir: string) => Readonly<Record<string, string>> = () => ({}),
  moreFlags: (dir: string) => readonly string[] = () => [],
) {
  const dir = makeDirectory("engine");
  const pages = await servePages({
    "/": "test/system/clients/browser/application.html",
    "/application.js": join(dir, "application.js"),
    ...files(dir),
  });
  let server: ServerProcess | undefined;
  t.after(async () => {
    await Promise.all([pages.close(), server?.kill()]);
    removeDirectory(dir);
  });
  const origin = pages.loopback;
  const flags = ["--cors-origins", origin, ...moreFlags(dir), ...(await lastingAddress())];
  const start = async () => {
    server = await ServerProcess.start(join(dir, "data"), { flags });
    return server;
  };
  const { address } = await start();
  const url = `${flags.includes("--tls-cert") ? "https" : "http"}://${address}`;
  return { dir, origin, address, url, start, kill: () => server?.kill() };
}
