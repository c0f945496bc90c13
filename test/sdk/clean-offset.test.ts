// @runtimes bun

// Goal: a reader that reconnects sends its `clean_offset`, and is not refused for tombstones that it never needed.
// Method: a server whose topics report that all tombstones are gone: it refuses every offset without a `clean_offset`.
import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, mock, test } from "node:test";
import { connect, type Log } from "proglog";
import { PartitionHandle } from "../../src/topics/partition-handle.ts";
import { CliProcess, killLeftovers } from "../support/child-process/cli.ts";
import { freePort } from "../support/free-port.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";
import { textsOf, withFetch } from "./support.ts";

/** More than a message has, and less than all records. */
const CUT_BYTES = 4_500_000;

let dir = "";
let server: LocalServer;
let log: Log;
let unmock = () => {};
before(async () => {
  const marks = { cleanOffset: 1_000, removedTombstonesEnd: 1_000 };
  const mocked = mock.getter(PartitionHandle.prototype, "tombstoneBounds", () => marks);
  unmock = () => mocked.mock.restore();
  dir = makeDirectory();
  server = await LocalServer.start(join(dir, "data"), { listen: `127.0.0.1:${await freePort()}` });
  log = connect(`http://${server.address}`);
});
after(async () => {
  killLeftovers();
  await log.close();
  await server.stop();
  unmock();
  removeDirectory(dir);
});

/** Appends where no reader sees it, and restarts: the server checks only reads from disk. */
async function appendUnseen(topic: string, values: readonly string[]): Promise<void> {
  const listen = server.address;
  await server.stop();
  const hidden = await LocalServer.start(join(dir, "data"));
  const writing = connect(`http://${hidden.address}`);
  await writing.topic(topic).appendAll(values);
  await writing.close();
  await hidden.stop();
  server = await LocalServer.start(join(dir, "data"), { listen });
}

test("a read continues after a lost connection, where a new reader is refused", async () => {
  const topic = await log.createTopic("read");
  const values = ["a", "b", "c", "d", "e", "f"].map((letter) => letter.repeat(900_000));
  await appendUnseen(topic.name, values);
  await assert.rejects(textsOf(topic.read({ from: 1 })), { reason: "DELETIONS_MISSED" });
  let streamCount = 0;
  const texts = await withFetch(
    async (real, url, init) => {
      const response = await real(url, init);
      streamCount += 1;
      if (streamCount > 1) return response;
      let leftBytes = CUT_BYTES;
      const cutting = new TransformStream<Uint8Array, Uint8Array>({
        transform(chunk, controller) {
          controller.enqueue(chunk.subarray(0, leftBytes));
          leftBytes -= chunk.length;
          if (leftBytes <= 0) controller.terminate();
        },
      });
      return new Response(response.body?.pipeThrough(cutting), { headers: response.headers });
    },
    () => textsOf(topic.read()),
  );
  assert.equal(streamCount, 2);
  assert.ok(texts.join() === values.join(), `${texts.length} records`);
});

test("a loop that follows, and consume --follow, continue after a restart", async () => {
  const topic = await log.createTopic("followed");
  await topic.append("a");
  const records = topic.read({ follow: true });
  const next = async () => (await records.next()).value?.text();
  const consuming = new CliProcess([
    ...["consume", "followed", "--follow", "--count", "3"],
    ...["--server", server.address],
  ]);
  assert.equal(await next(), "a");
  // This one comes by a subscription, the first one by a page.
  const second = next();
  await topic.append("b");
  assert.equal(await second, "b");
  await consuming.until(() => consuming.stdout === "a\nb\n");
  await appendUnseen(topic.name, ["c"]);
  const { code, stdout, stderr } = await consuming.ended;
  assert.deepEqual([code, stdout.toString()], [0, "a\nb\nc\n"], stderr);
  assert.equal(await next(), "c");
  await records.return?.();
});
