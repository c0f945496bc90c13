// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { mkdtemp, readFile, rename, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { fileURLToPath } from "node:url";
import { createClient } from "@connectrpc/connect";
import { extract } from "tar";
import { FEATURE_LEVEL } from "../../../src/base/features.ts";
import { TopicService } from "../../../src/gen/proglog/v1/topic_service_pb.ts";
import { runCli } from "../../support/in-process/cli.ts";
import { ARCHIVED as WITH_ID_BASES } from "./2df47694/folders.ts";
import { ARCHIVED as IN_PIECES } from "./b06a3a58/folders.ts";
import { ARCHIVED, RESTORED } from "./ce4060f/folders.ts";
import { readBack } from "./read-back.ts";
import type { ReleasedTopic } from "./released-folder.ts";
import { FOLDERS } from "./releases.ts";
import { type Opened, withServer } from "./with-server.ts";

// Goal: the archives of released versions are restored whole. Method: as for data directories, in open-folders.test.ts.

const ARCHIVES = { ce4060f: ARCHIVED, b06a3a58: IN_PIECES, "2df47694": WITH_ID_BASES };

for (const [release, archived] of Object.entries(ARCHIVES)) {
  test(`an archive of ${release} is restored into a new cluster`, async (t) => {
    const dir = await unpack(t, archived.file);
    const data = join(dir, "data");
    await withServer(data, async (server) => {
      await restore(dir, data, server);
      await readBack(server.transport, {
        ...{ ...archived, name: `${release}, archive`, featureLevel: FEATURE_LEVEL },
        ...{ deletedTopics: ["indexed"], attempts: [], nextTopicId: 0n },
        topics: await Promise.all(archived.topics.map((topic) => madeAnew(topic, server))),
      });
    });
  });
}

for (const directory of FOLDERS.filter(({ name }) => name.startsWith("4b59b1a"))) {
  test(`the directory of ${directory.name} is backed up and restored into a new cluster`, async (t) => {
    const dir = await unpack(t, directory.file);
    const saved = await runCli(["backup", join(dir, "archive"), "--from-dir", join(dir, "data")]);
    assert.equal(saved.code, 0, saved.stderr);
    const data = join(dir, "new");
    await withServer(data, async (server) => {
      await restore(dir, data, server);
      await readBack(server.transport, {
        ...{ ...directory, featureLevel: FEATURE_LEVEL },
        topics: await Promise.all(directory.topics.map((topic) => madeAnew(topic, server))),
      });
    });
  });
}

test("a restore that ce4060f began is finished", async (t) => {
  const dir = await unpack(t, ARCHIVED.file, RESTORED.file);
  const data = join(dir, "data");
  await withServer(data, async (server) => {
    await restore(dir, data, server, "held", "--as", "half");
    const read = ["--format", "%o %d %v\\n"];
    const [half, held] = await Promise.all(
      ["half", "held"].map((topic) => run(data, server, "consume", topic, ...read)),
    );
    assert.equal(half, held);
    assert.equal(held?.split("\n").length, 41);
  });
});

test("log verify accepts a topic whose second checkpoint is left, as the server does", async (t) => {
  const dir = await unpack(t, RESTORED.file);
  const topic = join(dir, "data/topics/21990530178");
  await rename(join(topic, "checkpoint"), join(topic, "restoring"));
  const { code, stdout } = await runCli(["log", "verify", join(dir, "data")]);
  assert.equal(code, 0, stdout.toString());
});

async function unpack(t: TestContext, ...files: URL[]): Promise<string> {
  const dir = await mkdtemp(join(tmpdir(), "proglog-released-"));
  t.after(() => rm(dir, { recursive: true, force: true }));
  for (const file of files) await extract({ file: fileURLToPath(file), cwd: dir });
  return dir;
}

async function restore(dir: string, data: string, server: Opened, ...args: string[]) {
  await run(data, server, "restore", join(dir, "archive"), ...args);
}

/** @returns what a command prints that the administrator gives */
async function run(data: string, { address }: Opened, ...args: string[]): Promise<string> {
  const [, secret] = (await readFile(join(data, "admin-token"), "utf8")).split("\n");
  const env = { PROGLOG_SERVER: address, PROGLOG_TOKEN: secret ?? "" };
  const { code, stdout, stderr } = await runCli(args, { env });
  assert.equal(code, 0, stderr);
  return stdout.toString();
}

/** Restored topics have new ids, and conditions over keys and compaction begin anew. */
async function madeAnew(topic: ReleasedTopic, { transport }: Opened): Promise<ReleasedTopic> {
  const found = await createClient(TopicService, transport).getTopic({ topic: topic.name });
  const { id = 0n, createTime } = found.topic ?? {};
  const micros = String((createTime?.nanos ?? 0) / 1_000).padStart(6, "0");
  const seconds = new Date(Number(createTime?.seconds) * 1_000).toISOString().slice(0, 19);
  return {
    ...{ ...topic, id, createTime: `${seconds}.${micros}Z` },
    ...(topic.compaction && {
      compaction: { cleanOffset: 0, removedRecords: 0, deletionMarks: 0 },
    }),
  };
}
