// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteWriter, viewOf } from "../../../src/base/bytes.ts";
import { FEATURE_LEVEL, LEVEL_FLOOR } from "../../../src/base/features.ts";
import { encodeCatalogueCommand } from "../../../src/metadata/catalogue-commands.ts";
import { CatalogueState } from "../../../src/metadata/catalogue-state.ts";
import { TOPIC_ENTRY } from "../../../src/metadata/catalogue-topics.ts";
import { crc32 } from "../../../src/platform/crc32.ts";
import { ENTRY_COMMAND } from "../../../src/raft/entries.ts";
import { decodeCheckpoint, encodeCheckpoint } from "../../../src/storage/checkpoint.ts";
import { SimFileSystem } from "../../../src/testing/sim-file-system.ts";
import { serverOf } from "../../metadata/catalogue-arbitrary.ts";
import { makeRandom } from "../../support/prng.ts";
import { startNode } from "../../support/simulated/node.ts";
import {
  journalOn,
  startOn,
  stoppedNode,
  withEntries,
} from "../../support/simulated/stopped-node.ts";

// Goal: what a newer version wrote is neither passed over nor taken for damage. Method: a stopped node's directory with
// one thing in it as a newer version could leave it, checksums right; the start says so.

type Files = Map<string, Uint8Array>;

const DEFAULT = { topicId: 1, replicaId: 2 };
const CATALOGUE = { topicId: 0, replicaId: 1 };
const NEWER = FEATURE_LEVEL + 1;
/** Kinds of commands, as docs/internals/formats.md has them. */
const UPDATE_SERVER = 3;
const RAISE = 11;

const IN_FILES: Readonly<Record<string, (files: Files) => void>> = {
  "node.json": (files) => {
    const text = new TextDecoder().decode(files.get("node.json"));
    const changed = text.replace('"formatVersion": 1', '"formatVersion": 99');
    assert.notEqual(changed, text);
    files.set("node.json", new TextEncoder().encode(changed));
  },
  "a journal file": (files) => {
    for (const [path, bytes] of files) if (path.endsWith(".wal")) reseal(bytes, 4, 60);
  },
  "a checkpoint": (files) => {
    const bytes = files.get("topics/1/checkpoint") ?? assert.fail();
    reseal(bytes, 8, bytes.length - 4);
  },
  "a topic's state": (files) => changeState(files, DEFAULT, ([, ...rest]) => [99, ...rest]),
  "the catalogue's state": (files) => changeState(files, CATALOGUE, ([, ...rest]) => [99, ...rest]),
  "a membership": (files) => {
    const path = "topics/1/checkpoint";
    const checkpoint = decodeCheckpoint(files.get(path) ?? assert.fail(), path);
    assert.ok(checkpoint !== "damaged");
    const confState = Uint8Array.of(99, ...checkpoint.confState.subarray(1));
    files.set(path, encodeCheckpoint({ ...checkpoint, confState }));
  },
  "the feature level": (files) => {
    changeState(files, CATALOGUE, (state) => {
      const catalogue = CatalogueState.decode(Uint8Array.from(state));
      const [server] = catalogue.members();
      assert.ok(server !== undefined);
      const known = { ...server, featureLevel: NEWER };
      catalogue.apply({ kind: "addServer", clockUs: 0, server: known });
      const raised = catalogue.apply({ kind: "raise", clockUs: 0, featureLevel: NEWER });
      assert.equal(raised.kind, "raised");
      return [...catalogue.encode()];
    });
  },
};

for (const [what, change] of Object.entries(IN_FILES)) {
  test(`${what} of a newer version stops the start, which says so`, async () => {
    const { files } = await stoppedNode();
    change(files);
    await assert.rejects(startOn(files), NEWER_VERSION);
  });
}

const NEWER_VERSION = {
  reason: "DATA_DIR_INVALID",
  message: /it was written by a newer version of proglog$/,
};

const IN_ENTRIES = {
  "a command of a newer version": [DEFAULT, 0, Uint8Array.of(99, 1, 0)],
  "a command of an unknown kind": [DEFAULT, 0, Uint8Array.of(1, 99, 0)],
  "an entry of an unknown kind": [DEFAULT, 99, new Uint8Array(0)],
  "a catalogue's command of a newer version": [CATALOGUE, 0, Uint8Array.of(99, 1, 0)],
  "a catalogue's command of an unknown kind": [CATALOGUE, 0, Uint8Array.of(2, 99, 0)],
} as const;

for (const [what, [{ replicaId }, kind, payload]] of Object.entries(IN_ENTRIES)) {
  test(`${what} stops the start, which says so`, async () => {
    const disk = await withEntries(replicaId, [{ kind, payload }]);
    await assert.rejects(startNode({ fs: disk, seed: 3 }), NEWER_VERSION);
  });
}

test("a feature level that rises beyond what is known stops the server", async () => {
  const { life } = await stoppedNode();
  const { nodeId, folderNonce } = life.node.identity;
  const server = { nodeId, folderNonce, address: "", zone: "", version: "9.0.0" };
  const entries = [
    { kind: "addServer", clockUs: 0, server: { ...server, featureLevel: NEWER } },
    { kind: "raise", clockUs: 0, featureLevel: NEWER },
  ] as const;
  const disk = await withEntries(
    CATALOGUE.replicaId,
    entries.map((command) => ({ kind: 0, payload: encodeCatalogueCommand(command) })),
  );
  await assert.rejects(startNode({ fs: disk, seed: 3 }), NEWER_VERSION);
});

test("a raised feature level is soon in a checkpoint, where an older program looks first", async () => {
  const { node, fs, clock } = await startNode();
  await clock.advance(1_000);
  const path = "topics/0/checkpoint";
  const checkpoint = decodeCheckpoint(fs.reopen().dump().get(path) ?? assert.fail(), path);
  assert.ok(checkpoint !== "damaged");
  assert.equal(CatalogueState.decode(checkpoint.state).featureLevel, FEATURE_LEVEL);
  await node.close().catch(() => {});
});

/** The files of a stopped server that has run the release of that level. */
async function filesAt(featureLevel: number, ...others: string[]): Promise<Files> {
  const { files } = await stoppedNode();
  changeState(files, CATALOGUE, (state) => {
    const [, , ...levelOne] = withoutAccess(state);
    const catalogue = CatalogueState.decode(Uint8Array.of(2, ...levelOne));
    const own = catalogue.members()[0] ?? assert.fail();
    for (const server of [own, ...others.map((nodeId) => serverOf(nodeId))])
      catalogue.apply({ kind: "addServer", clockUs: 0, server: { ...server, featureLevel } });
    catalogue.apply({ kind: "raise", clockUs: 0, featureLevel });
    return [...catalogue.encode()];
  });
  return files;
}

test("a start leaves the level of the previous release, and it can be raised as soon as the server is ready", async () => {
  const files = await filesAt(LEVEL_FLOOR);
  const { node } = await startOn(files);
  assert.equal(node.cluster.status().featureLevel, LEVEL_FLOOR);
  assert.equal(node.cluster.members()[0]?.featureLevel, FEATURE_LEVEL);
  assert.equal(await node.cluster.raiseFeatureLevel(0, {}), FEATURE_LEVEL);
  await node.close();
});

test("a start raises an older level to the floor, and saves it in the checkpoint", async () => {
  const { node, disk } = await startOn(await filesAt(1));
  const path = "topics/0/checkpoint";
  const checkpoint = decodeCheckpoint(disk.dump().get(path) ?? assert.fail(), path);
  assert.ok(checkpoint !== "damaged");
  assert.equal(CatalogueState.decode(checkpoint.state).featureLevel, LEVEL_FLOOR);
  await node.close();
});

test("while a member does not know a feature level, no entry speaks of it", async () => {
  const files = await filesAt(LEVEL_FLOOR, "old");
  const { node, disk } = await startOn(files);
  assert.equal(await node.cluster.raiseFeatureLevel(0, {}), LEVEL_FLOOR);
  await assert.rejects(node.cluster.raiseFeatureLevel(FEATURE_LEVEL, {}), {
    reason: "SERVER_TOO_OLD",
    message: /server "old"/,
  });
  await node.cluster.updateServer("old", { zone: "east" }, {});
  const journal = await journalOn(SimFileSystem.fromDump(makeRandom(3), disk.dump()));
  const kinds: (number | undefined)[] = [];
  const first = journal.firstIndex(CATALOGUE.replicaId);
  for await (const { kind, payload } of journal.entries(CATALOGUE.replicaId, first)) {
    if (kind === ENTRY_COMMAND) kinds.push(payload[1]);
  }
  assert.ok(kinds.includes(UPDATE_SERVER));
  assert.ok(!kinds.includes(RAISE), `${kinds}`);
  await node.close();
});

/** The state as it was before the catalogue knew who may do what: that stands before the topics and their count. */
function withoutAccess(bytes: readonly number[]): readonly number[] {
  const state = CatalogueState.decode(Uint8Array.from(bytes));
  const access = new ByteWriter();
  state.access.write(access);
  state.access.writeTicketKeys(access);
  state.kafka.write(access);
  state.archive.write(access);
  const topics = new ByteWriter().varint(state.topicCount);
  for (const entry of state.entries()) TOPIC_ENTRY.write(topics, entry);
  const end = bytes.length - topics.bytes.length;
  return [...bytes.slice(0, end - access.bytes.length), ...bytes.slice(end)];
}

function changeState(
  files: Files,
  { topicId }: { readonly topicId: number },
  change: (state: readonly number[]) => readonly number[],
): void {
  const path = `topics/${topicId}/checkpoint`;
  const checkpoint = decodeCheckpoint(files.get(path) ?? assert.fail(), path);
  assert.ok(checkpoint !== "damaged");
  const state = Uint8Array.from(change([...checkpoint.state]));
  files.set(path, encodeCheckpoint({ ...checkpoint, state }));
}

/** Raises the version at `versionAt`, and makes the CRC at `crcAt` fit. */
function reseal(bytes: Uint8Array, versionAt: number, crcAt: number): void {
  bytes[versionAt] = 99;
  viewOf(bytes).setUint32(crcAt, crc32(bytes.subarray(0, crcAt)), true);
}
