// @tiers ci
// @needs systemd-analyze
// @schedule own-process

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { allCommands } from "../../src/cli/command-table.ts";
import { RELAY_METRICS } from "../../src/relay/metrics.ts";
import { METRIC_TABLES } from "../../src/server/server.ts";

const COMMANDS = await allCommands();

const ALERTS = readFileSync("deploy/prometheus/alerts.yml", "utf8");
const DASHBOARD = readFileSync("deploy/grafana/proglog.json", "utf8");

/** Names and labels as Prometheus has them; of a histogram those of its series. */
const METRICS = new Map<string, readonly string[]>();
for (const [name, { kind, labels = [] }] of [...METRIC_TABLES, RELAY_METRICS].flatMap((table) =>
  Object.entries(table),
)) {
  const known = labels.map((label) => label.replaceAll(".", "_"));
  if (kind !== "histogram") METRICS.set(name, known);
  else
    for (const part of ["bucket", "sum", "count"]) METRICS.set(`${name}_${part}`, [...known, "le"]);
}

/** Labels that Prometheus itself gives to what it reads. */
const TARGET_LABELS = ["instance", "job"];

function checkQuery(query: string): void {
  const names = query.match(/\b(?:proglog|process|rpc_server|v8js)_\w+/g) ?? [];
  const metrics = names.filter((name) => !/^rpc_(method|status)/.test(name));
  assert.ok(metrics.length > 0, query);
  const labels = new Set(TARGET_LABELS);
  for (const name of metrics) {
    const known = METRICS.get(name);
    assert.ok(known !== undefined, `There is no ${name}: ${query}`);
    for (const label of known) labels.add(label);
  }
  const used = [
    ...[...query.matchAll(/\bby \(([^)]*)\)/g)].flatMap(([, list = ""]) => list.split(/, */)),
    ...[...query.matchAll(/(\w+)(?:=~?|!~)"/g)].map(([, label = ""]) => label),
  ];
  for (const label of used) assert.ok(labels.has(label), `Nothing there has ${label}: ${query}`);
}

test("every alert is about metrics that exist, and says what to do", () => {
  const alerts = ALERTS.split("- alert: ").slice(1);
  assert.ok(alerts.length >= 15);
  for (const alert of alerts) {
    checkQuery(/^ +expr: (.*)$/m.exec(alert)?.[1] ?? "");
    assert.match(alert, /^ +labels: \{ severity: (critical|warning) \}$/m);
    assert.match(alert, /^ +summary: ".+\."$/m, alert);
    assert.match(alert, /^ +description: "[A-Z].+\."$/m, alert);
    for (const [, label = ""] of alert.matchAll(/\$labels\.(\w+)/g)) {
      assert.ok(
        [...TARGET_LABELS, "server_id", "topic", "group", "owner", "table"].includes(label),
        alert,
      );
    }
  }
  const names = new Set(COMMANDS.map(({ words }) => words.join(" ")));
  for (const [, command = ""] of ALERTS.matchAll(/`proglog ([a-z][a-z -]*?)(?:`| \{\{| --)/g)) {
    assert.ok(names.has(command), `There is no command ${command}`);
  }
});

test("systemd accepts the units", (t) => {
  const dir = mkdtempSync(join(tmpdir(), "proglog-unit-"));
  t.after(() => rmSync(dir, { recursive: true, force: true }));
  for (const name of ["proglog.service", "proglog-relay.service"]) {
    const unit = readFileSync(`deploy/systemd/${name}`, "utf8");
    const file = join(dir, name);
    // It must name a program that is there.
    writeFileSync(file, unit.replace("/usr/local/bin/proglog", process.execPath));
    const { status, stderr } = spawnSync("systemd-analyze", ["verify", file], { encoding: "utf8" });
    assert.deepEqual([status, stderr], [0, ""]);
  }
});

test("every panel of the dashboard is about metrics that exist", () => {
  const { panels } = JSON.parse(DASHBOARD) as {
    readonly panels: readonly { readonly targets?: readonly { readonly expr: string }[] }[];
  };
  const queries = panels.flatMap(({ targets = [] }) => targets.map(({ expr }) => expr));
  assert.ok(queries.length >= 20);
  for (const query of queries) checkQuery(query);
});
