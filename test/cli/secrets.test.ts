import assert from "node:assert/strict";
import { test } from "node:test";
import { withoutSecrets } from "../../src/base/url-secrets.ts";
import { runCli } from "../support/in-process/cli.ts";

test("an address loses its credentials and its query, and nothing else", () => {
  for (const [address, shown = address] of [
    ["https://ann:p@ss/w?rd@idp.test/keys", "https://***@idp.test/keys"],
    ["https://token@idp.test/keys?key=1", "https://***@idp.test/keys?***"],
    ["ann:password@idp.test:443", "***@idp.test:443"],
    ["https://idp.test/app@example.test"],
    ["/srv/a@b:c?"],
    ["C:\\keys\\a@b"],
    ["http://localhost:5173,https://app.test"],
  ] as [string, string?][]) {
    assert.equal(withoutSecrets(address), shown);
  }
});

test("neither config show nor an error repeats a secret", async () => {
  const url = "http://ann:hunter2@127.0.0.1:1/?key=hunter2";
  for (const [args, expected] of [
    [
      `config show --otlp-endpoint ${url}`,
      /otlp-endpoint +http:\/\/\*{3}@127\.0\.0\.1:1\/\?\*{3} /,
    ],
    [`config show --jwt-audience a --jwt-keys ${url} -o json`, /"http:\/\/\*{3}@127/],
    ["config show --otlp-endpoint ann:hunter2@a.test:1", /is not an HTTP URL/],
    ["config show --jwt-keys http://ann:hunter2@a.test", /is not a secure URL/],
    ["config show --archive s3://bucket?secret=hunter2", /must not contain/],
    [`config show --join ${url}`, /is not an address/],
    [`config show --cors-origins ${url}`, /is not an origin/],
    [`whoami --server ${url}`, /is not an address/],
    ["doctor ann:hunter2@a.test:1", /Cannot examine/],
    [`health ${url}`, /with credentials/],
    [
      "whoami --server 127.0.0.1:1 --token-file Authorization:hunter2",
      /expected the name of a file/,
    ],
  ] as const) {
    const { stdout, stderr } = await runCli(args.split(" "));
    assert.match(`${stdout}${stderr}`, expected);
    assert.doesNotMatch(`${stdout}${stderr}`, /hunter2/);
  }
});
