import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { type Logger, SILENT_LOGGER } from "../../src/base/environment.ts";
import { GroupService } from "../../src/gen/proglog/v1/group_service_pb.ts";
import { LogService } from "../../src/gen/proglog/v1/log_service_pb.ts";
import { resolveSettings } from "../../src/server/load-settings.ts";
import { METRIC_TABLES, Server } from "../../src/server/server.ts";
import { makeDirectory, removeDirectory } from "../support/in-process/server.ts";

/** @returns its address, and that of its port for probes */
async function startServer(t: TestContext): Promise<{ address: string; probeAddress: string }> {
  const dir = makeDirectory();
  const { settings } = resolveSettings({
    flags: {
      "data-dir": dir,
      listen: "127.0.0.1:0",
      "probe-listen": "127.0.0.1:0",
      "probe-metrics": "on",
    },
    env: {},
  });
  const fail = (error: unknown) => assert.fail(String(error));
  let probePort: unknown;
  const logger: Logger = {
    ...SILENT_LOGGER,
    info(_message, fields) {
      probePort ??= fields?.["probePort"];
    },
  };
  const server = await Server.open(settings, logger, new AbortController().signal, fail);
  t.after(async () => {
    await server.stop();
    removeDirectory(dir);
  });
  return { address: server.address, probeAddress: `127.0.0.1:${probePort}` };
}

/** Metrics that only some servers have. */
const RARE = new Set([
  "proglog_cluster_tolerated_zone_failures",
  "proglog_tls_certificate_expiry_seconds",
  "proglog_raft_peer_lag_entries",
  "proglog_kafka_group_lag_records",
  "proglog_kafka_group_partitions",
  "proglog_archive_cut_age_seconds",
  "proglog_archive_cut_missing",
  "proglog_archive_cut_delaying_partitions",
  "proglog_archive_damaged_partitions",
  "proglog_archive_unverified_partitions",
  "proglog_archive_verification_overdue_partitions",
  "proglog_topic_archive_verification_age_seconds",
  "proglog_topic_archive_damaged_objects",
  "proglog_topic_overdue_schedules",
  "proglog_transactions_oldest_open_info",
  "v8js_gc_duration_seconds",
]);

test("a server says all that docs/reference/metrics.md promises, and a probe learns no topic's name", async (t) => {
  const { address, probeAddress } = await startServer(t);
  const giveUpAt = performance.now() + 20_000;
  const baseUrl = `http://${address}`;
  const transport = createGrpcTransport({ baseUrl });
  const log = createClient(LogService, transport);
  await log.produce({ topic: "default", records: [{ value: new Uint8Array(100) }] });
  await assert.rejects(log.produce({ topic: "nowhere", records: [{}] }));
  const groups = createClient(GroupService, transport);
  await groups.createGroup({ topic: "default", group: "billing" });
  const common = METRIC_TABLES.flatMap((table) => Object.entries(table))
    .filter(([name]) => !RARE.has(name))
    .map(([name, { kind }]) => `# TYPE ${name} ${kind}\n`);
  // The age of a group's oldest record is read from the disk, and is on a later page.
  let page: string;
  let missing: readonly string[];
  do {
    page = await (await fetch(`${baseUrl}/metrics`)).text();
    missing = common.filter((line) => !page.includes(line));
  } while (missing.length > 0 && performance.now() < giveUpAt);
  assert.deepEqual(missing, []);
  assert.match(page, /^proglog_topic_append_records_total\{topic="default"\} 1$/m);
  assert.match(page, /^proglog_log_append_records_total 1$/m);
  assert.match(page, /^proglog_journal_sync_duration_seconds_bucket\{le="\+Inf"\} [1-9]\d*$/m);
  const shown = await (await fetch(`http://${probeAddress}/metrics`)).text();
  assert.match(shown, /^proglog_log_append_records_total 1$/m);
  assert.doesNotMatch(shown, /topic=/);
});
