// @tiers ci
// @runtimes bun
// @needs garage

import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { setAwsVariables } from "../support/aws-variables.ts";
import { type CliResult, killLeftovers, runProcess } from "../support/child-process/cli.ts";
import { Garage } from "../support/garage.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

// Goal: backups in a bucket. Method: a real service for it, and `proglog` in a process of its own, as it is installed.
describe("a backup in a bucket", () => {
  let dir = "";
  let garage: Garage;
  let server: LocalServer;
  let other: LocalServer;
  before(async () => {
    dir = makeDirectory();
    garage = await Garage.start();
    server = await LocalServer.start(join(dir, "data"));
    other = await LocalServer.start(join(dir, "other"));
    setAwsVariables(garage.variables);
  });
  after(async () => {
    killLeftovers();
    await server.stop();
    await other.stop();
    await garage.stop();
    removeDirectory(dir);
  });

  function proglog(on: LocalServer, ...args: string[]): Promise<CliResult> {
    return runProcess(args, { env: { PROGLOG_SERVER: on.address } });
  }

  async function printed(on: LocalServer, ...args: string[]): Promise<string> {
    const { code, stdout, stderr } = await proglog(on, ...args);
    assert.equal(code, 0, `${args.join(" ")}: ${stderr}`);
    return stdout.toString();
  }

  test("is restored with the same records, also after it was continued", async () => {
    const archive = `s3://${garage.bucket}/proglog`;
    const lines = (count: number) => Array.from({ length: count }, (_, at) => `record ${at}\n`);
    await server.run(["produce", "default"], lines(3_000).join(""));
    assert.match(
      await printed(server, "backup", archive),
      /^default {2}offsets 0 to 3000 .* copied\n$/,
    );
    await server.run(["produce", "default"], lines(5).join(""));
    assert.match(
      await printed(server, "backup", archive),
      /^default {2}offsets 0 to 3005 .* copied\n$/,
    );
    const restored = await printed(other, "restore", archive);
    assert.match(
      restored,
      /^default {2}offsets 0 to 3005 {2}3005 records restored {2}3005 verified /,
    );
    const content = async (on: LocalServer) => {
      const flags = ["--offset", "start", "--format", "json"];
      return (await on.run(["consume", "default", ...flags])).stdout.toString();
    };
    assert.equal(await content(other), await content(server));
  });

  test("that cannot be made ends with the exit code for it, and says what to do", async () => {
    const missing = await proglog(server, "backup", "s3://no-such-bucket/x");
    assert.match(
      missing.stderr,
      /the bucket "no-such-bucket" does not exist at 127\.0\.0\.1:\d+\. Create it/,
    );
    assert.equal(missing.code, 4);
    const wrong = await proglog(server, "backup", "s3:/backups");
    assert.match(
      wrong.stderr,
      /"s3:\/backups" does not contain a valid bucket name, expected s3:\/\/BUCKET\/PREFIX/,
    );
    assert.equal(wrong.code, 2);
    const env = { PROGLOG_SERVER: server.address, AWS_ENDPOINT_URL_S3: "http://127.0.0.1:1" };
    const args = ["backup", `s3://${garage.bucket}`];
    const away = await runProcess(args, { env: { ...env, AWS_MAX_ATTEMPTS: "1" } });
    assert.match(away.stderr, /127\.0\.0\.1:1 cannot be reached: connection refused/);
    assert.equal(away.code, 5);
  });
});
