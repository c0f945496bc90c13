// @tiers ci
// @runtimes bun

import assert from "node:assert/strict";
import { readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { EXIT } from "../../src/base/command-errors.ts";
import { killLeftovers } from "../support/child-process/cli.ts";
import { runCli } from "../support/in-process/cli.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

// Goal: the commands for backups and for data directories treat a partitioned topic as one. Method: a server is backed
// up while it runs and after it has stopped, and another one gets its topics.

const KEYS = Array.from({ length: 12 }, (_, at) => `key-${at}`);
const TEXT = { "content-type": "text/plain" };
/** More than the state of a stream has room for. */
const PRODUCER_COUNT = 66;

let dir = "";
let other: LocalServer;
let ids: ReadonlyMap<string, string>;

async function run(on: LocalServer, line: string, code = 0) {
  const result = await on.run(line.split(" ").map((word) => word.replace(/^@/, `${dir}/`)));
  assert.equal(result.code, code, `${line}: ${result.stderr}`);
  return { stdout: result.stdout.toString(), stderr: result.stderr };
}

async function send(on: LocalServer, method: string, path: string, body: string, headers = {}) {
  const response = await fetch(`http://${on.address}/streams/${path}`, {
    method,
    body,
    headers: { ...TEXT, ...headers },
  });
  await response.arrayBuffer();
  return response.status;
}

function produceAs(on: LocalServer, topic: string, key: string, producer: number) {
  const headers = { "producer-id": `p${producer}`, "producer-epoch": "0", "producer-seq": "0" };
  return send(on, "POST", `${topic}/${key}`, "x", headers);
}

/** The server reads each key from the partition that it belongs to. */
function readKeys(topic: string): Promise<string[]> {
  return Promise.all(
    KEYS.map(async (key) =>
      (await fetch(`http://${other.address}/streams/${topic}/${key}`)).text(),
    ),
  );
}

before(async () => {
  dir = makeDirectory();
  other = await LocalServer.start(join(dir, "other"));
  const server = await LocalServer.start(join(dir, "data"));
  try {
    await run(server, "topic create --partitions 3 -- -Events");
    await run(server, "topic create plain");
    for (const key of KEYS) {
      for (const topic of ["-Events", "plain"]) await send(server, "PUT", `${topic}/${key}`, key);
    }
    for (const stream of ["a", "b"]) {
      await send(server, "PUT", `plain/${stream}`, "");
      for (let at = 0; at < PRODUCER_COUNT; at += 1) await produceAs(server, "plain", stream, at);
    }
    ids = await server.topicIds();
    assert.match(
      (await run(server, "backup @live")).stdout,
      /^-Events {2}3 partitions {2}\S+ copied\ndefault /,
    );
    assert.match(
      (await run(server, "backup @one -o json -- -Events~1")).stdout,
      /^{"topic":"-Events","partition":"1",.*}\n$/,
    );
  } finally {
    await server.stop();
  }
});
after(async () => {
  killLeftovers();
  await other.stop();
  removeDirectory(dir);
});

test("a restore of all topics gives all partitions", async () => {
  assert.match(
    (await run(other, "restore @live --list")).stdout,
    /\n-Events +- +- +20\S+ +\S+ +\d+ +3\n/,
  );
  const { stdout, stderr } = await run(other, "restore @live");
  assert.match(
    stdout,
    /^-Events {2}3 partitions {2}\d+ records restored\n( {2}-Events~\d .* verified .*\n){3}/,
  );
  assert.doesNotMatch(stderr, /retention/);
  assert.deepEqual(await readKeys("-Events"), KEYS);
  assert.match((await run(other, "restore @live -- -Events")).stderr, /already restored/);
});

test("a restore names the missing partitions, which the backup of a stopped server can supply", async () => {
  const list = await run(other, "restore @one --list");
  assert.match(list.stdout, /unfinished .* 1 of 3\n/);
  assert.match(list.stderr, /lacks partitions 0, 2/);
  assert.match(
    (await run(other, "restore @one --as mixed -- -Events", EXIT.refused)).stderr,
    /no complete backup of partitions 0, 2 /,
  );
  assert.match(
    (await run(other, "restore @one --as holes --allow-missing -- -Events")).stderr,
    /the archive lacks partitions 0, 2,/,
  );

  const only = await run(other, "restore @one --as mixed -- -Events~1");
  assert.match(only.stdout, /^mixed {2}1 of 3 partitions/);
  assert.match(only.stderr, /restored only partition 1/);
  const read = await readKeys("mixed");
  assert.ok(read.every((text, at) => text === KEYS[at] || /being restored/.test(text)));
  assert.notDeepEqual(read, KEYS);
  const stopped = await runCli(["backup", join(dir, "rescue"), "--from-dir", join(dir, "data")]);
  assert.match(stopped.stdout.toString(), /^-Events {2}3 partitions /, stopped.stderr);
  await run(other, "restore @rescue --as mixed -- -Events~0 -Events~2");
  assert.deepEqual(await readKeys("mixed"), KEYS);
});

test("a backup goes on after a partition that fails, and names it", async () => {
  await run(other, "restore @one --as half -- -Events~1");
  const { stdout, stderr } = await run(other, "backup @half half", EXIT.unavailable);
  assert.match(stdout, /^half {2}1 of 3 partitions/);
  assert.match(stderr, /Cannot back up partitions 0, 2 of topic "half"\n.*being restored/);
});

test("an import puts each key and stream into its partition, or is refused", async () => {
  const source = `@data/topics/${ids.get("plain")}`;
  await run(other, "topic create wide --partitions 5");
  assert.match(
    (await run(other, `log import ${source} wide`)).stderr,
    /to wide, in 5 of its 5 partitions/,
  );
  assert.deepEqual(await readKeys("wide"), KEYS);
  for (const stream of ["a", "b"]) assert.equal(await produceAs(other, "wide", stream, 0), 204);
  assert.match((await run(other, `log import ${source} wide~0`, 1)).stderr, /belongs to partition/);
  await run(other, "topic create free --partitions 2 --partitioning client");
  assert.match((await run(other, `log import ${source} free`, 2)).stderr, /Name a partition/);
  const partition = `@data/topics/${Number(ids.get("-Events")) + 1}`;
  assert.match(
    (await run(other, `log import ${partition} free~1`)).stderr,
    /one of the 3 partitions/,
  );
});

test("log inspect says which partitions a directory has, and log verify checks them", async () => {
  await run(other, "log verify @data");
  const partition = join(dir, "data/topics", `${Number(ids.get("-Events")) + 2}`);
  assert.ok(readdirSync(partition).length > 0);
  rmSync(partition, { recursive: true });
  assert.match(
    (await run(other, "log inspect @data")).stdout,
    /topic -Events has 3 partitions; this directory has partitions 0, 2\n/,
  );
  await run(other, "log verify @data", 1);
});
