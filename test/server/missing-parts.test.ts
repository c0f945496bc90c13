// @tiers ci
// @runtimes bun node

import assert from "node:assert/strict";
import { existsSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, afterEach, test } from "node:test";
import { IS_BUN } from "../../src/platform/runtime.ts";
import { killLeftovers, runProcess } from "../support/child-process/cli.ts";
import { RealServer } from "../support/child-process/serve.ts";
import { eventually } from "../support/eventually.ts";
import { makeDirectory, removeDirectory } from "../support/in-process/server.ts";

const root = makeDirectory();
afterEach(killLeftovers);
after(() => removeDirectory(root));

// Node.js needs WebAssembly to strip types, so only our own modules fail there.
const PRELOAD = join(root, "preload.cjs");
writeFileSync(
  PRELOAD,
  `WebAssembly.Instance = new Proxy(WebAssembly.Instance, {
    construct(Instance, args) {
      if (/loadCodecs|openRaftCore/.test(new Error().stack)) throw new RangeError("Out of memory");
      return new Instance(...args);
    },
  });`,
);

/** No WebAssembly and no addon. Without its compiler, Bun has no FFI either. */
const env = {
  BUN_JSC_useWasm: "0",
  BUN_JSC_useJIT: "0",
  TMPDIR: join(root, "missing"),
  NODE_OPTIONS: `--no-addons --require=${PRELOAD}`,
};

async function succeed(...args: string[]): Promise<void> {
  const { code, stderr, stdout } = await runProcess(args, { env });
  assert.equal(code, 0, `${stdout}${stderr}`);
}

test("without the codecs' module, compressed records are verified, backed up, restored and read", async () => {
  const [dir, archive] = [join(root, "data"), join(root, "archive")];
  const records = `${"an order ".repeat(100)}\n`.repeat(200);
  const first = await RealServer.start(dir, ["--retention-interval", "1s"]);
  await first.run([
    "topic",
    "create",
    "orders",
    "--compression",
    "on",
    "--max-segment-records",
    "200",
  ]);
  for (let segment = 0; segment < 2; segment += 1) await first.run(["produce", "orders"], records);
  await eventually("the compression of a segment", () =>
    readdirSync(dir, { recursive: true, encoding: "utf8" }).some((name) =>
      /0\.\d+\.log$/.test(name),
    ),
  );
  assert.equal((await first.run(["backup", archive])).code, 0);
  await first.stop();

  await succeed("log", "verify", dir);
  await succeed("archive", "verify", archive);
  await succeed("backup", join(root, "offline"), "--from-dir", dir);
  const server = await RealServer.start(dir, [], env);
  await succeed("restore", archive, "orders", "--as", "copy", "--server", server.address);
  for (const topic of ["orders", "copy"])
    assert.equal(String((await server.run(["consume", topic])).stdout), records.repeat(2));
  const { stderr } = await server.stop();
  assert.match(stderr, /slower ones are used/);
  assert.doesNotMatch(stderr, /"level":"error"/);
});

test("without the Raft module, a server neither joins a cluster nor starts as a member", async () => {
  const [seedDir, dir] = [join(root, "seed"), join(root, "joiner")];
  const assertRefused = async (...args: string[]) => {
    const { code, stderr } = await runProcess(args, { env });
    assert.match(stderr, /^proglog: Cannot load the Raft module/m);
    assert.doesNotMatch(stderr, /corrupt|quarantin|bug/i);
    assert.equal(code, 1);
  };
  const seed = await RealServer.start(seedDir);
  await assertRefused(
    "serve",
    "--listen",
    "127.0.0.1:0",
    "--data-dir",
    dir,
    "--join",
    seed.address,
  );
  assert.equal(existsSync(dir), false);
  await (await RealServer.start(dir, ["--join", seed.address])).kill();
  await seed.stop();
  await assertRefused("serve", "--listen", seed.address, "--data-dir", seedDir);
  await assertRefused("backup", join(root, "rescue"), "--from-dir", seedDir);
});

test("without SQLite, a server refuses to use a directory that it cannot lock", {
  skip: IS_BUN,
}, async () => {
  const args = ["serve", "--listen", "127.0.0.1:0", "--data-dir", join(root, "unlocked")];
  const { code, stderr } = await runProcess(args, {
    env: { NODE_OPTIONS: "--no-experimental-sqlite" },
  });
  assert.match(stderr, /Cannot load node:sqlite/);
  assert.equal(code, 1);
});
