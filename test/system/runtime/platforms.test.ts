// @tiers release
// @runtimes node
// @needs qemu musl cc python kcat
// @schedule real-timers

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { compileFor, TARGETS } from "../../../scripts/build/compile.ts";
import { shellCommand } from "../../../scripts/launcher.js";
import { ARM64_ROOT } from "../../../scripts/test/programs.ts";
import { ClusterProcesses } from "../../support/child-process/cluster.ts";
import {
  EXECUTABLE,
  makeDirectory,
  removeDirectory,
  runCommand,
} from "../../support/child-process/server.ts";
import { writeMuslLibraries } from "./musl-libraries.ts";

// Goal: the executables for other processors and C libraries store, replicate and deliver records. Method: build them as
// a release does, and run them on Linux x64, under qemu where necessary.

const PLATFORMS = [
  {
    name: "musl",
    triple: "x86_64-unknown-linux-musl",
    launcher(dir: string) {
      writeMuslLibraries(dir);
      return ["env", `LD_LIBRARY_PATH=${dir}`];
    },
  },
  {
    name: "x64 without AVX",
    triple: "x86_64-unknown-linux-gnu",
    launcher: () => ["qemu-x86_64", "-cpu", "Nehalem"],
  },
  {
    name: "arm64",
    triple: "aarch64-unknown-linux-gnu",
    launcher: () => ["qemu-aarch64", "-cpu", "cortex-a72", "-L", ARM64_ROOT],
  },
];

/** An emulated server may miss timeouts while it compiles. */
const PATIENT = ["--timeout", "2m"];

const linesOf = (name: string) =>
  Array.from({ length: 100 }, (_, at) => `${name} ${at} ${"é".repeat(at)}\n`).join("");

for (const { name, triple, launcher } of PLATFORMS) {
  test(name, { timeout: 1_200_000 }, async (t) => {
    const dir = makeDirectory("platform");
    t.after(() => removeDirectory(dir));
    const target = TARGETS.find((one) => one.triple === triple) ?? assert.fail(triple);
    const command = shellCommand([...launcher(dir), compileFor(target, dir)]);
    const executable = join(dir, "launch");
    writeFileSync(executable, `#!/bin/sh\nexec ${command} "$@"\n`, { mode: 0o755 });
    await t.test(
      "keeps native and Kafka records through kill -9, and delivers them to a group",
      (t) => checkServer(t, join(dir, "one"), executable),
    );
    await t.test("forms a quorum with a server of this machine", (t) =>
      checkReplica(t, join(dir, "three"), executable),
    );
  });
}

async function checkServer(t: TestContext, dir: string, executable: string): Promise<void> {
  const cluster = await ClusterProcesses.start({ dir, size: 1, executable, hasPings: false });
  t.after(() => cluster.close());
  const node = cluster.nodes[0] ?? assert.fail();
  const server = ["--server", node.address, ...PATIENT];
  const broker = ["-b", node.address, "-t", "default", "-m", "120"];
  let expected = linesOf("native");
  await output(executable, ["produce", "default", ...server], expected);
  for (const codec of ["gzip", "snappy", "lz4", "zstd"]) {
    await output(
      "kcat",
      [...broker, "-P", "-z", codec, "-X", "enable.idempotence=true"],
      linesOf(codec),
    );
    expected += linesOf(codec);
  }
  await node.kill();
  await cluster.restart(node);
  assert.equal(await output("kcat", [...broker, "-C", "-e", "-X", "check.crcs=true"]), expected);
  await output(EXECUTABLE, [
    "group",
    "create",
    "default",
    "workers",
    "--offset",
    "start",
    ...server,
  ]);
  const group = ["--group", "workers", "-n", "500"];
  const delivered = await output(executable, ["consume", "default", ...group, ...server]);
  assert.deepEqual(delivered.split("\n").sort(), expected.split("\n").sort());
  assert.equal(await node.stop(), 0, node.log);
  await output(EXECUTABLE, ["log", "verify", node.place.dataDir]);
}

/** Only a cluster loads the Raft module. */
async function checkReplica(t: TestContext, dir: string, executable: string): Promise<void> {
  const cluster = await ClusterProcesses.start({ dir, hasPings: false });
  t.after(() => cluster.close());
  const [, foreign, lost] = cluster.nodes;
  assert.ok(foreign !== undefined && lost !== undefined);
  await foreign.stop();
  foreign.executable = executable;
  await cluster.restart(foreign);
  await cluster.whenSettled();
  await lost.kill();
  const server = ["--server", foreign.address, ...PATIENT];
  const expected = linesOf("replicated");
  await output(EXECUTABLE, ["produce", "default", "--producer-id", "p", ...server], expected);
  const tail = ["consume", "default", "--follow", "-n", "100", ...server];
  assert.equal(await output(EXECUTABLE, tail), expected);
}

async function output(command: string, args: readonly string[], input = ""): Promise<string> {
  const { code, stdout, stderr } = await runCommand(args, { command, input });
  assert.equal(code, 0, `${args.join(" ")}: ${stderr}`);
  return stdout.toString();
}
