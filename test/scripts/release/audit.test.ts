// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";
import { gunzipSync } from "node:zlib";
import { IN_CONSOLE } from "../../../scripts/release/console-packages.ts";

const COPIED = [
  ...["scripts/audit", "scripts/release", "package.json", "package-lock.json"],
  "src/raft/wasm/BUILD_INFO.txt",
];
const ADVISORY = { id: 1, url: "", title: "A fault", severity: "high", vulnerable_versions: "*" };

test("the audit fails for a package of the console, but not for a development tool", async (t) => {
  const dir = mkdtempSync(join(tmpdir(), "proglog-audit-"));
  t.after(() => rmSync(dir, { recursive: true }));
  for (const path of COPIED) cpSync(path, join(dir, path), { recursive: true });
  // Go's tools need the internet.
  const tools = join(dir, "dist/audit");
  mkdirSync(tools, { recursive: true });
  for (const name of ["go", "govulncheck"])
    writeFileSync(join(tools, name), "#!/bin/sh\n", { mode: 0o755 });

  const asked = new Set<string>();
  let vulnerable = "";
  const registry = createServer(async (request, response) => {
    if (request.method !== "POST") return void response.writeHead(404).end("{}");
    const names = Object.keys(JSON.parse(String(gunzipSync(await buffer(request)))));
    for (const name of names) asked.add(name);
    response.end(JSON.stringify(names.includes(vulnerable) ? { [vulnerable]: [ADVISORY] } : {}));
  });
  await once(registry.listen(0, "127.0.0.1"), "listening");
  t.after(() => registry.close());

  const env = {
    PATH: `${tools}${delimiter}${process.env["PATH"]}`,
    HOME: dir,
    npm_config_registry: `http://127.0.0.1:${(registry.address() as AddressInfo).port}`,
    npm_config_update_notifier: "false",
  };
  const statusWith = async (name: string) => {
    vulnerable = name;
    return (await once(spawn(join(dir, "scripts/audit"), { env, stdio: "ignore" }), "exit"))[0];
  };
  assert.equal(await statusWith("typescript"), 0);
  for (const name of ["jose", ...IN_CONSOLE]) assert.ok(asked.has(name), name);
  assert.equal(await statusWith("preact"), 1);
});
