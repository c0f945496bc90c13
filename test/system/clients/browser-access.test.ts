// @tiers ci
// @runtimes node
// @needs chromium
// @schedule real-timers

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import {
  EXECUTABLE,
  makeDirectory,
  removeDirectory,
  ServerProcess,
} from "../../support/child-process/server.ts";
import { eventually } from "../../support/eventually.ts";
import { withChromium } from "./browser/chromium.ts";
import { servePages } from "./browser/page-server.ts";

// Goal: a tab has an identity of its own, and loses it when somebody says so anywhere in the cluster. Method: two
// servers; a page tails one by both protocols that browsers speak, and its token is revoked on the other.

/** What a page saw of its stream. */
interface Seen {
  readonly text: string;
  readonly isOpen: boolean;
}

const WAYS = [
  {
    name: "Connect",
    type: "application/connect+json",
    // {"topic":"default"}
    message: [...new TextEncoder().encode('{"topic":"default"}')],
    ending: /"code":"unauthenticated".*CREDENTIALS_INVALID/,
  },
  {
    name: "gRPC-Web",
    type: "application/grpc-web+proto",
    // ConsumeStreamRequest with topic = "default"
    message: [0x0a, 7, ...new TextEncoder().encode("default")],
    ending: /grpc-status: 16\r\n/,
  },
] as const;

function proglog(server: ServerProcess, dataDir: string, args: readonly string[], input = "") {
  return execFileSync(EXECUTABLE, args, {
    input,
    stdio: ["pipe", "pipe", "ignore"],
    env: { PROGLOG_SERVER: server.address, PROGLOG_DATA_DIR: dataDir },
  }).toString();
}

test("a tab tails with a token, and its streams end when that is revoked on another server", async (t) => {
  const dir = makeDirectory("browser-access");
  const pages = await servePages({ "/": "test/system/clients/browser/page.html" });
  const secret = join(dir, "secret");
  writeFileSync(secret, execFileSync(EXECUTABLE, ["cluster", "secret"]));
  const flags = ["--cluster-secret-file", secret, "--cors-origins", pages.localhost];
  const first = await ServerProcess.start(join(dir, "1"), { flags });
  const second = await ServerProcess.start(join(dir, "2"), {
    flags: [...flags, "--join", first.address],
  });
  t.after(async () => {
    await pages.close();
    await Promise.all([second.kill(), first.kill()]);
    removeDirectory(dir);
  });
  proglog(first, join(dir, "1"), ["produce", "default"], "hello tab\n");
  const token = proglog(first, join(dir, "1"), [
    ...["token", "create", "tab", "--may", "consume", "--topic", "default"],
  ]).trim();
  await withChromium(async (browser) => {
    const page = await browser.newPage();
    await page.goto(pages.localhost);
    const url = `http://${second.address}/proglog.v1.LogService/ConsumeStream`;
    for (const { name, type, message } of WAYS) {
      const call = { name, url, type, message, token };
      await page.evaluate(async ({ name, url, type, message, token }) => {
        const seen = { text: "", isOpen: true };
        Object.assign(globalThis, { [name]: seen });
        const body = Uint8Array.from([0, 0, 0, 0, message.length, ...message]);
        const headers = { "content-type": type, authorization: `Bearer ${token}` };
        const response = await fetch(url, { method: "POST", headers, body });
        const reader = response.body?.getReader();
        void (async () => {
          for (;;) {
            const next = await reader?.read();
            if (next === undefined || next.done) break;
            seen.text += new TextDecoder().decode(next.value);
          }
          seen.isOpen = false;
        })();
      }, call);
    }
    const look = (name: string) =>
      page.evaluate((key) => (globalThis as unknown as Record<string, Seen>)[key], name);
    const inEveryWay = async (isSo: (seen: Seen) => boolean) => {
      for (const { name } of WAYS) {
        await eventually(`the state of the read over ${name}`, async () => {
          const seen = await look(name);
          return seen !== undefined && isSo(seen);
        });
      }
    };
    // As text, or as base64 in JSON.
    await inEveryWay(({ text }) => text.includes("hello tab") || text.includes(btoa("hello tab")));
    proglog(first, join(dir, "1"), ["token", "revoke", "tab"]);
    await inEveryWay(({ isOpen }) => !isOpen);
    for (const { name, ending } of WAYS) assert.match((await look(name))?.text ?? "", ending, name);
  });
});
