// @tiers release
// @runtimes node
// @needs java python
// @schedule real-timers

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { type TestContext, test } from "node:test";
import { isRepeatableMethod } from "../../../src/client-core/address-health.ts";
import { ReadConsistency } from "../../../src/gen/proglog/v1/record_pb.ts";
import { SERVICES } from "../../support/all-services.ts";
import { ClusterProcesses } from "../../support/child-process/cluster.ts";
import type { ClusterNode } from "../../support/child-process/cluster-node.ts";
import { makeDirectory, removeDirectory } from "../../support/child-process/server.ts";
import { freePort } from "../../support/free-port.ts";
import { codeBlocks } from "./support/go-module.ts";
import { buildJava, JAVA } from "./support/java-client.ts";
import { installPython, libraryEnvironment } from "./support/python-packages.ts";
import { runBuildStep } from "./support/test-client.ts";

// Goal: the manual's one configuration of a gRPC channel works with three servers. Method: a program pipelines batches and
// reads its own appends. Then the leader is frozen for good, while the program appends, reads and works. It retries only
// Produce, and only after UNAVAILABLE, so it fails without the keepalive or the retry policy.

const MANUAL = readFileSync("docs/reference/client-protocol.md", "utf8");
const [CONFIG = ""] = codeBlocks(MANUAL, "json");
const HOSTS = ["127.0.0.1", "127.0.0.2", "127.0.0.3"];
const VALUES = Array.from({ length: 188 }, (_, at) => `${at}`);
const PROGRAM_MS_MAX = 300_000;

interface Program {
  readonly language: string;
  readonly file: string;
  readonly command: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
}

function directoryFor(t: TestContext): string {
  const dir = makeDirectory("channel");
  t.after(() => removeDirectory(dir));
  return dir;
}

async function check(dir: string, { language, file, command, env }: Program): Promise<void> {
  // A host name has one port for all its addresses.
  const port = await freePort();
  const [channel = ""] = codeBlocks(MANUAL, language);
  const local = channel.replaceAll("10.0.0.", "127.0.0.").replaceAll(":8400", `:${port}`);
  const source = readFileSync(join(import.meta.dirname, "grpc-channel", file), "utf8");
  writeFileSync(join(dir, file), source.replace(/(?:#|\/\/) THE CHANNEL/, local));
  writeFileSync(join(dir, "proglog.json"), CONFIG);

  const addresses = HOSTS.map((host) => `${host}:${port}`);
  const cluster = await ClusterProcesses.start({ dir, addresses, hasPings: false });
  try {
    const { groups } = (await cluster.leaderOf()).calls;
    const settings = { lease: { seconds: 3_600n } };
    await groups.createGroup({ topic: "default", group: "workers", settings });

    const [name = "", ...args] = command;
    const options = { cwd: dir, env: { ...process.env, ...env }, timeout: PROGRAM_MS_MAX };
    const program = spawn(name, [...args, file], options);
    const closed = once(program, "close");
    let errors = "";
    program.stderr.on("data", (chunk) => {
      errors += chunk;
    });
    const processed: string[] = [];
    let frozen: ClusterNode | undefined;
    for await (const line of createInterface({ input: program.stdout })) {
      if (line !== "freeze?") {
        processed.push(line);
        continue;
      }
      frozen = await cluster.leaderOf();
      frozen.standStill();
      program.stdin.end("\n");
    }
    assert.deepEqual(await closed, [0, null], errors);
    assert.deepEqual(processed, VALUES);
    const reader = cluster.nodes.find((node) => node !== frozen) ?? assert.fail();
    const consistency = ReadConsistency.LINEARIZABLE;
    const { records } = await reader.calls.log.consume({ topic: "default", consistency });
    assert.deepEqual(
      records.map(({ record }) => new TextDecoder().decode(record?.value)),
      VALUES,
    );
  } finally {
    await cluster.close();
  }
}

test("the retry policy names only methods that exist and can be repeated", () => {
  const names: { service: string; method: string }[] = JSON.parse(CONFIG).methodConfig[0].name;
  assert.notEqual(names.length, 0);
  for (const { service, method } of names) {
    const { methods = [] } = SERVICES.find(({ typeName }) => typeName === service) ?? {};
    assert.ok(
      methods.some(({ name }) => name === method) && isRepeatableMethod(`/${method}`),
      method,
    );
  }
});

test("grpcio appends, reads and works although the leader freezes", async (t) => {
  const dir = directoryFor(t);
  const protoc = resolve("dist/clients/python-protoc");
  await installPython(protoc, "clients/python/tests/requirements-protoc.txt");
  const protos = ["record", "log_service", "group_service"].map((one) => `proglog/v1/${one}.proto`);
  const flags = ["-Iproto", `--python_out=${dir}`, `--grpc_python_out=${dir}`];
  await runBuildStep(["python3", "-m", "grpc_tools.protoc", ...flags, ...protos], {
    env: { PYTHONPATH: protoc },
  });
  const env = await libraryEnvironment();
  await check(dir, { language: "python", file: "main.py", command: ["python3"], env });
});

test("grpc-java appends, reads and works although the leader freezes", async (t) => {
  const dir = directoryFor(t);
  await buildJava();
  writeFileSync(join(dir, "hosts"), HOSTS.map((host) => `${host} proglog.example.com\n`).join(""));
  const command = [...JAVA, "-Djdk.net.hosts.file=hosts"];
  await check(dir, { language: "java", file: "Main.java", command });
});
