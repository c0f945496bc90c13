// @runtimes bun

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { SILENT_LOGGER } from "../../src/base/environment.ts";
import { GIB, KIB } from "../../src/base/units.ts";
import { QuotaFileSystem } from "../../src/platform/quota-file-system.ts";
import { eventually } from "../support/eventually.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

test("a full disk keeps all jobs, and names the group that holds it to those who may know it", async (t) => {
  let freeBytes = 50 * GIB;
  // The headroom is an eighth of this size.
  const totalBytes = 640 * KIB;
  t.mock.method(QuotaFileSystem.prototype, "space", async () => ({ freeBytes, totalBytes }));
  const warnings: string[] = [];
  const warn = (text: string, fields?: object) =>
    warnings.push(`${text} ${JSON.stringify(fields)}`);
  const dir = makeDirectory();
  const flags = { "retention-interval": "1s" };
  const server = await LocalServer.start(join(dir, "data"), flags, { ...SILENT_LOGGER, warn });
  t.after(async () => {
    await server.stop();
    removeDirectory(dir);
  });
  const login: string[] = [];
  const attempt = (line: string, input = "") => server.run([...line.split(" "), ...login], input);
  const run = async (line: string, input = "") => {
    const { code, stdout, stderr } = await attempt(line, input);
    assert.equal(code, 0, `${line}: ${stderr}`);
    return `${stdout}`.trim();
  };
  await run("queue create mail mailer --retention 1s");
  await run("produce mail", "1\n2\n");
  await run("produce mail --delay 1h", "3\n");
  await run("queue create clicks abandoned --retention 1s");
  await run("produce clicks", `${"x".repeat(100_000)}\n`);
  writeFileSync(join(dir, "token"), await run("token create root --may admin"), { mode: 0o600 });
  login.push("--token-file", join(dir, "token"));
  const ofMail = await run("token create sender --may produce --topic mail");
  const ofAll = await run("token create loader --may produce --topic *");
  const refusalFor = async (token: string) => {
    const response = await fetch(`http://${server.address}/proglog.v1.LogService/Produce`, {
      method: "POST",
      headers: { authorization: `Bearer ${token}`, "content-type": "application/json" },
      body: JSON.stringify({ topic: "mail", records: [{}] }),
    });
    return await response.text();
  };

  freeBytes = 70 * KIB;
  const holder = /"abandoned" keeps \S+ of topic "clicks"/;
  await eventually("the status names the group", async () =>
    holder.test(`${(await attempt("cluster status")).stdout}`),
  );
  const { stdout, stderr } = await attempt(`doctor ${server.address}`);
  assert.match(`${stdout}${stderr}`, holder);
  assert.match(warnings.join("\n"), /nearly full.*"topic":"clicks","group":"abandoned"/);
  assert.match(JSON.parse(await refusalFor(ofAll)).message, holder);
  assert.match(await refusalFor(ofMail), /disk/);
  assert.doesNotMatch(await refusalFor(ofMail), /clicks|abandoned/);

  await run("group delete clicks abandoned --yes");
  await eventually("retention follows", async () => {
    // A read fails if retention overtakes it.
    const { code, stdout } = await attempt("consume clicks");
    return code === 0 && stdout.length === 0;
  });
  await eventually("the small hold of the other queue is not blamed", async () => {
    const { stdout } = await attempt("cluster status");
    return /is full: free up space/.test(`${stdout}`);
  });
  await run("job retry mail mailer 0-2");
  assert.equal(await run("consume mail --group mailer --follow --count 3"), "1\n2\n3");
});
