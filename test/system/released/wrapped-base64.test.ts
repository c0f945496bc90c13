// @tiers fast

import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { runCli } from "../../support/in-process/cli.ts";
import { withServer } from "./with-server.ts";

// Goal: base64 with line ends, which version 0.1.0 decoded correctly, is accepted wherever bytes are written as text.
// Method: send the same bytes through each entrance, and read them back.

const BYTES = Buffer.from(Array.from({ length: 200 }, (_, index) => (index * 251) % 256));
const PLAIN = BYTES.toString("base64");

const FORMS: Readonly<Record<string, (base64: string) => string>> = {
  "line feeds": (text) => `${wrap(text, 76, "\n")}\n`,
  "CR LF": (text) => `${wrap(text, 64, "\r\n")}\r\n`,
  "indented lines": (text) => `  ${wrap(text, 64, "\n  ")}\n`,
  "lines that a shell has joined with spaces": (text) => wrap(text, 76, " "),
};

function wrap(text: string, width: number, gap: string): string {
  return (text.match(new RegExp(`.{1,${width}}`, "g")) ?? []).join(gap);
}

for (const [name, form] of Object.entries(FORMS)) {
  test(`base64 with ${name} is stored and found as the bytes that it encodes`, async (t) => {
    const dir = await mkdtemp(join(tmpdir(), "proglog-base64-"));
    t.after(() => rm(dir, { recursive: true, force: true }));
    await withServer(join(dir, "data"), async ({ address }) => {
      const call = async (path: string, body?: object) => {
        const headers = { "content-type": "application/json" };
        const request = body && { method: "POST", headers, body: JSON.stringify(body) };
        const response = await fetch(`http://${address}/${path}`, request);
        const text = await response.text();
        assert.equal(response.status, 200, text);
        return JSON.parse(text) as Partial<
          Record<"records" | "results", { record: { record?: object } }[]>
        >;
      };
      const cli = async (args: string[], input = "") => {
        const { code, stdout, stderr } = await runCli([...args, "--server", address], { input });
        assert.equal(code, 0, stderr);
        return stdout.toString();
      };
      const wrapped = form(PLAIN);

      await call("proglog.v1.LogService/Produce", {
        topic: "default",
        records: [{ key: wrapped, value: wrapped, headers: [{ name: "h", value: wrapped }] }],
      });
      const headers = [{ name: "h", valueBase64: wrapped }];
      const line = JSON.stringify({ keyBase64: wrapped, valueBase64: wrapped, headers });
      await cli(["produce", "default", "--input", "json"], line);
      await call("log.v1.Log/Produce", { record: wrapped });

      // The message of a GET is long enough to be wrapped, too.
      const message = JSON.stringify({ topic: "default" }).padEnd(200);
      const query = new URLSearchParams({
        ...{ connect: "v1", encoding: "json", base64: "1" },
        message: form(Buffer.from(message).toString("base64")),
      });
      const { records = [] } = await call(`proglog.v1.LogService/Consume?${query}`);
      const bare = { key: "", value: PLAIN, headers: [], deletion: false };
      const full = { ...bare, key: PLAIN, headers: [{ name: "h", value: PLAIN }] };
      assert.deepEqual(
        records.map(({ record }) => record),
        [full, full, bare],
      );
      const keys = { topic: "default", keys: [wrapped] };
      const latest = await call("proglog.v1.LogService/GetLatest", keys);
      assert.deepEqual(
        latest.results?.map(({ record }) => record.record),
        [full],
      );
      const byKey = ["consume", "default", "--key-base64", wrapped, "--format", "%o\\n"];
      assert.equal(await cli(byKey), "0\n1\n");
    });
  });
}
