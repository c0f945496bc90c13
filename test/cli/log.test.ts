// @runtimes bun

import assert from "node:assert/strict";
import { mkdir, readFile, rm, stat, truncate, unlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterEach, beforeEach, test } from "node:test";
import { toOffset } from "../../src/base/units.ts";
import { repairDirectory } from "../../src/cli/commands/log-verify.ts";
import { openDirectory } from "../../src/cli/offline/data-directory.ts";
import { diskFileSystem } from "../../src/platform/disk-file-system.ts";
import { writeCheckpoint } from "../../src/storage/checkpoint.ts";
import { decodeRecord, overwriteFrame } from "../../src/storage/frame.ts";
import { REDO_NAME } from "../../src/storage/layout.ts";
import { Log } from "../../src/storage/log.ts";
import { patchOf } from "../../src/storage/patches.ts";
import { writeRedo } from "../../src/storage/redo-file.ts";
import { runCli } from "../support/in-process/cli.ts";
import { flipByte, LogDirectory, NUMBERED, SEGMENT_RECORDS } from "./support/log-directory.ts";
import { refusal, StubServer } from "./support/stub-server.ts";

// Goal: the offline tools tell the truth about a log, and repair mends what it can and never loses
// a record. Method: damage a log of three segments in every way, and look at what they say and leave.
let directory: LogDirectory;
beforeEach(async () => {
  directory = await LogDirectory.make();
});
afterEach(() => directory.remove());

test("a directory that holds no log is refused, with what is wrong about it", async () => {
  await assert.rejects(openDirectory(join(directory.dir, "none")), /no such directory/);
  await assert.rejects(
    openDirectory(directory.dir),
    /the directory contains neither server data nor log segments/,
  );
  await writeFile(join(directory.dir, "file"), "");
  await assert.rejects(openDirectory(join(directory.dir, "file")), /no such directory/);
  for (const verb of ["inspect", "verify"]) {
    assert.equal((await runCli(["log", verb, directory.dir])).code, 1);
  }
});

test("a frame that a crash has torn while it was overwritten is no damage, and repair completes it", async () => {
  const topic = await directory.writeTopic();
  const before = await directory.findings();
  const stored = await readFile(topic.store(0));
  const frame = overwriteFrame(stored.subarray(0, 8 + stored.readUInt32LE()), toOffset(0));
  assert.ok(frame !== undefined);
  await writeRedo(topic.fs, "", { base: toOffset(0), generation: 0, patches: [patchOf(frame, 0)] });
  stored.set(frame.subarray(0, 12));
  await writeFile(topic.store(0), stored);
  assert.deepEqual(await directory.findings(), before);

  for await (const _ of repairDirectory(await openDirectory(directory.dir), true));
  assert.equal(await topic.fs.exists(REDO_NAME), false);
  stored.set(frame);
  assert.deepEqual(await readFile(topic.store(0)), stored);
});

test("a log without a fault has no findings, and verify exits with 0", async () => {
  await directory.writeRaw();
  assert.deepEqual(await directory.findings(), []);
  const { code, stdout, stderr } = await runCli(["log", "verify", directory.dir]);
  assert.equal(code, 0);
  assert.equal(stdout.length, 0);
  assert.match(stderr, /Checked 25 records in 3 segments/);
});

test("a damaged length in a closed segment is found at its place, and the rest is still read", async () => {
  await directory.writeRaw();
  // Record 3: behind three frames of 8 + 8 bytes; its highest length byte.
  await flipByte(directory.store(0), 3 * 16 + 7);
  const [found, ...others] = await directory.findings();
  assert.deepEqual(others, []);
  assert.equal(found?.severity, "damage");
  assert.equal(found.offset, 3);
  assert.equal(found.position, 48);
  assert.equal(found.what, "a frame's length exceeds the maximum");
  const { code, stdout } = await runCli(["log", "verify", directory.dir, "-o", "json"]);
  assert.equal(code, 1);
  assert.equal((JSON.parse(stdout.toString()) as { offset: number }).offset, 3);
});

test("a damaged length without an index to go on by ends the segment, and says so", async () => {
  await directory.writeRaw();
  await flipByte(directory.store(0), 3 * 16 + 7);
  await truncate(directory.index(0), 16);
  const found = await directory.findings();
  assert.match(found[0]?.what ?? "", /and the rest of this segment is unreadable$/);
});

test("a closed segment that is too short is a gap", async () => {
  await directory.writeRaw();
  await truncate(directory.store(10), 5 * 17);
  const found = await directory.findings();
  assert.ok(
    found.some(({ severity, offset }) => severity === "damage" && offset === 15),
    JSON.stringify(found),
  );
});

test("inspect shows segments of a raw log, as a table and as JSON", async () => {
  await directory.writeRaw();
  const text = (await runCli(["log", "inspect", directory.dir])).stdout.toString();
  assert.match(text, /^first offset {2}0\nnext offset {3}25\n/);
  assert.match(text, /\n20 +25 +5 +85 +80 +open\n/);
  const json = await runCli(["log", "inspect", directory.dir, "-o", "json"]);
  const survey = JSON.parse(json.stdout.toString()) as { segments: unknown[]; nextOffset: number };
  assert.equal(survey.segments.length, 3);
  assert.equal(survey.nextOffset, 25);
  assert.equal((await runCli(["log", "inspect", directory.dir, "1"])).code, 2);
});

test("verify finds a flipped bit anywhere in a record of a topic, and goes on after it", async () => {
  const topic = await directory.writeTopic();
  const path = topic.store(0);
  const whole = await readFile(path);
  const frameBytes = whole.length / SEGMENT_RECORDS;
  for (let byte = 0; byte < frameBytes; byte += 1) {
    await flipByte(path, 4 * frameBytes + byte);
    const found = (await directory.findings()).filter(({ file }) => file.endsWith(".log"));
    assert.deepEqual(
      found.map(({ severity, offset, topicId }) => [severity, offset, topicId]),
      [["damage", 4, 1]],
      `byte ${byte}`,
    );
    await writeFile(path, whole);
  }
});

test("behind a topic's checkpoint an index that does not fit is a note, also of a later segment", async () => {
  const topic = await directory.writeTopic();
  await writeCheckpoint(topic.fs, "", {
    partitionId: 1,
    replicaId: 2,
    appliedIndex: 11,
    appliedTerm: 1,
    startOffset: 0,
    nextOffset: SEGMENT_RECORDS,
    extent: { segments: topic.extent.segments.slice(0, 1) },
    confState: new Uint8Array(0),
    state: new Uint8Array(0),
  });
  const severities = async () =>
    (await directory.findings()).flatMap(({ file, severity }) =>
      file.endsWith(".idx") ? [severity] : [],
    );
  for (const base of [10, 20]) await truncate(topic.index(base), 17);
  assert.deepEqual(await severities(), ["note", "note"]);
  await truncate(topic.index(0), 17);
  assert.deepEqual(await severities(), ["damage", "note", "note"]);
});

test("inspect says that a topic goes on behind a damaged record", async () => {
  const topic = await directory.writeTopic();
  await writeCheckpoint(topic.fs, "", {
    partitionId: 1,
    replicaId: 2,
    appliedIndex: 26,
    appliedTerm: 1,
    startOffset: 0,
    nextOffset: 25,
    extent: topic.extent,
    confState: new Uint8Array(0),
    state: new Uint8Array(0),
  });
  const { length } = await readFile(topic.store(20));
  await flipByte(topic.store(20), (length / 5) * 2 - 1);
  const text = (await runCli(["log", "inspect", directory.dir])).stdout.toString();
  assert.match(text, /\n1 +- +0 +25 +3 /);
  assert.match(
    text,
    /the record at offset 21 is corrupt; the records after it, up to at least offset 24, may be/,
  );
  const one = (await runCli(["log", "inspect", directory.dir, "1"])).stdout.toString();
  assert.match(one, /\nnext offset {3}25\n/);
});

test("an index that is gone, cut or wrong is made anew by repair, byte for byte", async () => {
  await directory.writeRaw();
  const before = await Promise.all([0, 10, 20].map((base) => readFile(directory.index(base))));
  await unlink(directory.index(0));
  await flipByte(directory.index(10), 9);
  await truncate(directory.index(20), 17);
  assert.deepEqual(
    (await directory.findings()).map(({ severity, offset }) => [severity, offset]),
    [
      ["damage", 0],
      ["damage", 10],
      ["damage", 20],
    ],
  );
  const { code, stderr } = await runCli(["log", "repair", directory.dir, "--yes"]);
  assert.equal(code, 0, stderr);
  assert.match(stderr, /Repaired 3 findings, 0 problems left/);
  assert.deepEqual(await directory.findings(), []);
  assert.deepEqual(
    await Promise.all([0, 10, 20].map((base) => readFile(directory.index(base)))),
    before,
  );
});

test("a torn tail is a note, and repair cuts exactly it", async () => {
  await directory.writeRaw();
  const whole = await readFile(directory.store(20));
  await writeFile(
    directory.store(20),
    Buffer.concat([whole, Buffer.from([9, 0, 0, 0, 0, 0, 0, 0, 1])]),
  );
  const found = await directory.findings();
  assert.deepEqual(
    found.map(({ severity, offset, position }) => [severity, offset, position]),
    [["note", 25, whole.length]],
  );
  assert.equal((await runCli(["log", "verify", directory.dir])).code, 0);
  assert.equal((await runCli(["log", "repair", directory.dir, "--yes"])).code, 0);
  assert.deepEqual(await readFile(directory.store(20)), whole);
});

test("repair leaves damaged records as they are, and exits with 1", async () => {
  await directory.writeRaw();
  await flipByte(directory.store(0), 3 * 16 + 7);
  const before = await readFile(directory.store(0));
  const { code, stdout } = await runCli(["log", "repair", directory.dir, "--yes"]);
  assert.equal(code, 1);
  assert.match(stdout.toString(), /offset 3: a frame's length exceeds the maximum: not repaired/);
  assert.deepEqual(await readFile(directory.store(0)), before);
});

test("repair asks first, and without a terminal refuses", async () => {
  await directory.writeRaw();
  const { code, stderr } = await runCli(["log", "repair", directory.dir]);
  assert.equal(code, 2);
  assert.match(stderr, /Add --yes/);
});

test("repair refuses a directory that another process uses, and names it", async () => {
  await directory.writeRaw();
  const { processIdentity } = await import("../../src/platform/process.ts");
  const holder = { ...processIdentity(), pid: process.ppid, startTime: "" };
  await writeFile(join(directory.dir, "LOCK"), JSON.stringify(holder));
  const { code, stderr } = await runCli(["log", "repair", directory.dir, "--yes"]);
  assert.equal(code, 1);
  assert.match(stderr, new RegExp(`in use by process ${process.ppid}`));
  const verify = await runCli(["log", "verify", directory.dir]);
  assert.equal(verify.code, 0);
  assert.match(verify.stderr, /: 0 problems/);
});

test("a repair can be repeated: the second one finds nothing", async () => {
  await directory.writeRaw();
  await unlink(directory.index(10));
  const opened = await openDirectory(directory.dir);
  let steps = 0;
  for await (const step of repairDirectory(opened, false)) {
    assert.notEqual(step.done, undefined);
    steps += 1;
  }
  assert.equal(steps, 1);
  for await (const step of repairDirectory(opened, false)) assert.fail(step.finding.what);
});

test("quarantine gives up exactly the damaged records of a topic, and keeps their bytes", async () => {
  const topic = await directory.writeTopic();
  const path = topic.store(0);
  const whole = await readFile(path);
  const frameBytes = whole.length / SEGMENT_RECORDS;
  // The first, two in the middle that follow each other (one by its length), and the last.
  const damaged = [0, 4, 5, SEGMENT_RECORDS - 1];
  for (const record of damaged) {
    await flipByte(path, record * frameBytes + (record === 5 ? 6 : frameBytes - 1));
  }
  const before = await readFile(path);
  const plain = await runCli(["log", "repair", directory.dir, "--yes"]);
  assert.equal(plain.code, 1);
  assert.deepEqual(await readFile(path), before);
  const { stdout } = await runCli(["log", "repair", directory.dir, "--quarantine", "--yes"]);
  assert.equal(stdout.toString().match(/quarantined the record/g)?.length, damaged.length);
  assert.deepEqual(
    (await directory.findings()).filter(({ file }) => file.endsWith(".log")),
    [],
  );
  for (const record of damaged) {
    const start = record * frameBytes;
    const kept = await readFile(`${path}.damaged-${start}`);
    assert.deepEqual(kept, before.subarray(start, start + frameBytes));
  }
  const repaired = await topic.open();
  assert.equal(repaired.nextOffset, NUMBERED.length);
  const found: string[] = [];
  for await (const { offset, data } of repaired.scan(toOffset(0))) {
    const record = decodeRecord(data, offset);
    found.push(record.kind === "record" ? Buffer.from(record.body).toString() : record.kind);
  }
  const wanted = NUMBERED.map((text, offset) => (damaged.includes(offset) ? "removed" : text));
  assert.deepEqual(found, wanted);
  await repaired.close();
});

// What a store has lost at its end, and the first offset that is gone with it.
for (const [what, base, keptFrames, firstLost] of [
  ["in the middle of a record", 20, 2.5, 22],
  ["between two records", 20, 3, 23],
  ["in a closed segment", 10, 0.5, 10],
  ["before its first record", 0, 0, 0],
] as const) {
  test(`quarantine gives up the records of a store that was cut ${what}, and the log opens again`, async () => {
    const topic = await directory.writeTopic();
    const { extent } = topic;
    await writeCheckpoint(topic.fs, "", {
      partitionId: 1,
      replicaId: 2,
      appliedIndex: 26,
      appliedTerm: 1,
      startOffset: 0,
      extent,
      nextOffset: NUMBERED.length,
      confState: new Uint8Array(),
      state: new Uint8Array(),
    });
    const part = extent.segments.find((segment) => segment.base === base) ?? assert.fail();
    const frameBytes = part.storeBytes / part.records;
    const keptBytes = Math.floor(keptFrames * frameBytes);
    if (keptFrames === 0) await unlink(topic.store(base));
    else await truncate(topic.store(base), keptBytes);
    assert.deepEqual(await repairStores({ doesQuarantine: false }), [undefined]);
    if (keptFrames > 0) assert.equal((await stat(topic.store(base))).size, keptBytes);
    const [done, ...others] = await repairStores({ doesQuarantine: true });
    const lastLost = base + part.records - 1;
    assert.match(done ?? "", new RegExp(`offsets ${firstLost} to ${lastLost} are lost`));
    assert.deepEqual(others, []);
    assert.deepEqual(
      (await directory.findings()).filter(({ file }) => /\.(log|idx)$/.test(file)),
      [],
    );
    const log = await topic.open();
    const found: string[] = [];
    for await (const { offset, data } of log.scan(toOffset(0))) {
      const { kind, body } = decodeRecord(data, offset);
      found.push(kind === "record" ? Buffer.from(body).toString() : kind);
    }
    await log.close();
    const isLost = (offset: number) => offset >= firstLost && offset <= lastLost;
    assert.deepEqual(
      found,
      NUMBERED.map((text, offset) => (isLost(offset) ? "removed" : text)),
    );
  });
}

/** What was done about each damage of a store. */
async function repairStores({ doesQuarantine }: { readonly doesQuarantine: boolean }) {
  const done: (string | undefined)[] = [];
  for await (const step of repairDirectory(await openDirectory(directory.dir), doesQuarantine)) {
    if (step.finding.file.endsWith(".log")) done.push(step.done);
  }
  return done;
}

test("repair never makes records of zeros that the index does not vouch for", async () => {
  // Whether the index is there, and what follows the zeros.
  for (const fault of ["index as it was", "index gone", "index cut", "garbage behind"]) {
    await directory.writeRaw(["a", "b", "c", "d"]);
    const zeros = 8 * 1_000;
    const bytes = (await readFile(directory.store(0))).length;
    await truncate(directory.store(0), bytes + zeros);
    await truncate(directory.index(0), (4 + 10) * 16);
    if (fault === "index gone") await unlink(directory.index(0));
    if (fault === "index cut") await truncate(directory.index(0), 16);
    if (fault === "garbage behind") {
      await writeFile(
        directory.store(0),
        Buffer.concat([await readFile(directory.store(0)), Buffer.from([9, 0, 1])]),
      );
    }
    const { code, stdout, stderr } = await runCli(["log", "repair", directory.dir, "--yes"]);
    assert.equal(code, 0, `${fault}: ${stdout}${stderr}`);
    const log = await Log.openReadOnly({ fs: diskFileSystem(directory.dir), dir: "" });
    assert.equal(log.recovery.unvouchedFrom?.offset, 4, `${fault}: ${stdout}`);
    await log.close();
    assert.match(stdout.toString(), /empty records/, fault);
    assert.equal((await runCli(["log", "verify", directory.dir])).code, 0, fault);
    await rm(directory.dir, { recursive: true });
    await mkdir(directory.dir);
  }
});

test("empty records that the index vouches for are records, and stay so", async () => {
  await directory.writeRaw(["a", "", ""]);
  const before = await readFile(directory.index(0));
  await writeFile(
    directory.store(0),
    Buffer.concat([await readFile(directory.store(0)), Buffer.from([9, 0, 1])]),
  );
  assert.equal((await runCli(["log", "repair", directory.dir, "--yes"])).code, 0);
  assert.deepEqual(await readFile(directory.index(0)), before);
});

test("import appends each frame as the value of a record", async () => {
  await directory.writeRaw(["a", "", "b"]);
  const server = await new StubServer().start();
  try {
    const env = { PROGLOG_SERVER: server.address };
    const { code, stderr } = await runCli(["log", "import", directory.dir, "orders"], { env });
    assert.equal(code, 0, stderr);
    assert.match(stderr, /Imported 3 records to orders, offsets 0-2/);
    const values = server.records.map(({ value }) => Buffer.from(value).toString());
    assert.deepEqual(values, ["a", "", "b"]);
    const missing = await runCli(["log", "import", directory.dir, "nosuch"], { env });
    assert.equal(missing.code, 3);
  } finally {
    await server.stop();
  }
});

test("import continues after a change of the leader and after a lost response", async (t) => {
  // Each of these fills a batch.
  const values = ["a", "b", "c"].map((letter) => letter.repeat(200_000));
  await directory.writeRaw(values);
  const server = await new StubServer().start();
  t.after(() => server.stop());
  server.onBatch = () => {
    server.onBatch = () => {};
    throw refusal("NOT_LEADER", "It has moved", { outcome: "none" });
  };
  server.onAppended = () => {
    if (server.records.length === 2) server.cut();
  };
  const env = { PROGLOG_SERVER: server.address };
  const { code, stderr } = await runCli(["log", "import", directory.dir, "orders"], { env });
  assert.equal(code, 0, stderr);
  const initials = server.records.map(({ value }) => Buffer.from(value).toString("utf8", 0, 1));
  assert.deepEqual(initials, ["a", "b", "c"]);
});

test("import begins at --offset, and refuses one beyond the log", async () => {
  await directory.writeRaw(["a", "b", "c"]);
  const server = await new StubServer().start();
  try {
    const env = { PROGLOG_SERVER: server.address };
    const importFrom = (offset: string) =>
      runCli(["log", "import", directory.dir, "orders", "--offset", offset], { env });
    assert.deepEqual([(await importFrom("4")).code, (await importFrom("1")).code], [3, 0]);
    const values = server.records.map(({ value }) => Buffer.from(value).toString());
    assert.deepEqual(values, ["b", "c"]);
  } finally {
    await server.stop();
  }
});

test("import stops before zeros that the index does not vouch for, and says so", async () => {
  await directory.writeRaw(["a", "", "b"]);
  await truncate(directory.store(0), 1_000);
  await truncate(directory.index(0), 1_000);
  const server = await new StubServer().start();
  try {
    const env = { PROGLOG_SERVER: server.address };
    const { code, stderr } = await runCli(["log", "import", directory.dir, "orders"], { env });
    assert.equal(code, 0, stderr);
    assert.equal(server.records.length, 3);
    assert.match(stderr, /Ignored \d+ empty records from offset 3 onward/);
  } finally {
    await server.stop();
  }
});

test("import appends what comes before damage, then says where it stopped", async () => {
  await directory.writeRaw();
  await flipByte(directory.store(0), 3 * 16 + 7);
  const server = await new StubServer().start();
  try {
    const env = { PROGLOG_SERVER: server.address };
    const { code, stderr } = await runCli(["log", "import", directory.dir, "orders"], { env });
    assert.equal(code, 1);
    assert.equal(server.records.length, 3);
    assert.match(stderr, /Imported 3 records/);
  } finally {
    await server.stop();
  }
});
