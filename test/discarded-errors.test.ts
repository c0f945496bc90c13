// @runtimes bun

import assert from "node:assert/strict";
import { readdir, readFile } from "node:fs/promises";
import { test } from "node:test";

/** The clients, and `platform/`, which probes the runtime and the operating system. */
const UNCHECKED = /^src\/(cli|client-core|console|gen|platform|relay|sdk|testing)\//;

/** The files that may discard errors, by reason, with the number of places in each. */
const ALLOWED: Record<string, Record<string, number>> = {
  "The error means that the input is invalid, and a parser may throw any type for that": {
    "src/frontend/http-origin.ts": 1,
    "src/kafka/wire/decode.ts": 1,
    "src/observability/logger.ts": 1,
    "src/raft/core-messages.ts": 1,
    "src/rpc/calls/error-map.ts": 1,
    "src/rpc/connect/connect-server.ts": 2,
    "src/rpc/json/json-check.ts": 2,
    "src/rpc/connect/message-check.ts": 1,
    "src/rpc/fields.ts": 1,
    "src/rpc/metering.ts": 1,
    "src/rpc/services/waiting-records.ts": 1,
    "src/rpc/value-count.ts": 1,
    "src/server/schema-registry.ts": 2,
    "src/storage/atomic-file.ts": 1,
    "src/streams/json-syntax.ts": 1,
    "src/streams/requests.ts": 1,
    "src/topics/records/stream-keys.ts": 1,
    "src/topics/records/record.ts": 1,
  },
  "Another caller awaits the same promise, or the work reports its own failure": {
    "src/archive/restoring/record-transfer.ts": 1,
    "src/archive/format/slices.ts": 1,
    "src/base/all-of.ts": 1,
    "src/base/serial.ts": 1,
    "src/base/wait.ts": 1,
    "src/cluster/backup/archive-session.ts": 1,
    "src/cluster/control/control-loop.ts": 1,
    "src/cluster/replicas/reconciler.ts": 3,
    "src/cluster/startup/bootstrap.ts": 1,
    "src/cluster/transactions/early-conflicts.ts": 2,
    "src/cluster/transactions/native-coordinator.ts": 2,
    "src/cluster/waiting.ts": 1,
    "src/kafka/batch-appender.ts": 1,
    "src/observability/exporters.ts": 1,
    "src/raft/proposals.ts": 1,
    "src/raft/raft-node.ts": 1,
    "src/raft/wasm-partition.ts": 1,
    "src/service/kafka/groups/group-record.ts": 1,
    "src/service/kafka/groups/offset-keeper.ts": 1,
    "src/service/log/deletion-tally.ts": 1,
    "src/service/node-source.ts": 1,
    "src/storage/open-segments.ts": 2,
    "src/storage/segment-file.ts": 2,
    "src/storage/sorted-runs/sorted-run.ts": 1,
    "src/streams/late-reservation.ts": 1,
    "src/topics/groups-handle.ts": 2,
  },
  "A request or a later step does the same work, and gets the error": {
    "src/cluster/known-access.ts": 1,
    "src/server/access-files.ts": 2,
    "src/service/access/guard.ts": 1,
    "src/service/log/cursor.ts": 2,
    "src/streams/writer.ts": 1,
    "src/topics/state/commands.ts": 1,
    "src/topics/keys/key-files.ts": 7,
    "src/topics/keys/key-index.ts": 3,
    "src/topics/keys/key-search.ts": 2,
    "src/topics/keys/ordered-keys.ts": 1,
  },
  "It only cleans up, or looks for the cause of an error that is reported": {
    "src/archive/stores/directory-store.ts": 1,
    "src/archive/stores/s3-credentials.ts": 1,
    "src/archive/stores/s3-store.ts": 2,
    "src/archive/stores/store.ts": 1,
    "src/cluster/startup/data-directory.ts": 1,
    "src/journal/journal-file.ts": 1,
    "src/rpc/message-method.ts": 1,
    "src/service/log/tail.ts": 1,
    "src/storage/directory-lock.ts": 2,
    "src/storage/segment-rewrite.ts": 1,
  },
  "It is a single optional call of the platform or a library": {
    "src/archive/stores/s3-client.ts": 1,
    "src/http/port.ts": 1,
    "src/observability/process-metrics.ts": 2,
    "src/raft/wasm-host.ts": 1,
  },
  "The wait fails only when it is cancelled": {
    "src/cluster/kafka/coordinator-term.ts": 1,
  },
};

const COMMENT_OR_STRING = /\/\/.*|\/\*[\s\S]*?\*\/|"(?:\\.|[^"\\\n])*"|`(?:\\.|[^`\\])*`/g;

/** Returns the comma-separated parts of the bracket whose content begins at `start`. */
function partsAt(code: string, start: number): string[] {
  const parts = [""];
  for (let at = start, depth = 0; at < code.length; at += 1) {
    const character = code.charAt(at);
    depth += Number("([{".includes(character)) - Number(")]}".includes(character));
    if (depth < 0) break;
    if (depth === 0 && character === ",") parts.push("");
    else parts[parts.length - 1] += character;
  }
  return parts.map((part) => part.trim());
}

/** Counts the handlers that do not look at their error, or only log it at debug level. */
function discardCount(source: string): number {
  const code = source.replaceAll(COMMENT_OR_STRING, "");
  const handlers = code.matchAll(/ catch (\(.*\) )?\{|\.(catch|then|allSettled)\(/g);
  return [...handlers].filter(({ 0: opening, index }) => {
    if (opening === " catch {" || opening === ".allSettled(") return true;
    const parts = partsAt(code, index + opening.length);
    const handler = opening === ".then(" ? (parts[1] ?? "") : parts.join();
    if (/^(async )?\(_?\) =>/.test(handler) || parts[0] === parts[1]) return true;
    return handler.includes(".debug(") && !/throw|reportBug/.test(handler);
  }).length;
}

test("each way to discard an error is recognized", () => {
  for (const code of [
    "try { work(); } catch { return; }",
    "try { work(); } catch (error) { logger.debug(error); }",
    "work().catch(() => {});",
    "work().then((one) => use(one, 1), () => false);",
    "work().then(done, done);",
    "Promise.allSettled(all);",
  ])
    assert.equal(discardCount(code), 1, code);
  assert.equal(discardCount("work().then(() => 1).catch(rethrowBug);"), 0);
});

test("server code passes errors to ErrorPolicy or rethrowBug, except in the listed places", async () => {
  const found: Record<string, number> = {};
  for (const name of await readdir("src", { recursive: true })) {
    const path = `src/${name.replaceAll("\\", "/")}`;
    if (!path.endsWith(".ts") || UNCHECKED.test(path)) continue;
    const count = discardCount(await readFile(path, "utf8"));
    if (count > 0) found[path] = count;
  }
  assert.deepEqual(found, Object.assign({}, ...Object.values(ALLOWED)));
});
