// @tiers ci
// @runtimes node
// @needs git go python
// @schedule real-timers

// Goal: without feature level 24, each library refuses prefixes and lists clearly, and everything else works. Method: the
// drivers of the scenarios call release 0.20.0, and then today's server on its data directory.

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  EXECUTABLE,
  makeDirectory,
  removeDirectory,
  ServerProcess,
} from "../../support/child-process/server.ts";
import { releasedExecutable } from "../e2e/released-executable.ts";
import { RELEASES } from "../released/releases.ts";
import type { DriverProcess } from "./scenarios/driver-process.ts";
import { startDriver } from "./scenarios/drivers.ts";
import { Handlings, Operation } from "./scenarios/operation.ts";
import { type Fields, keyed, type Outcome, PATIENCE_MS } from "./scenarios/scenario.ts";

const LAYOUTS = {
  single: {},
  "by-key": { partitions: 2 },
  "by-client": { partitions: 2, partitioning: "client" },
};

async function check(driver: DriverProcess, url: string, name: string, error: Fields) {
  for (const [layout, settings] of Object.entries(LAYOUTS)) {
    const topic = `${name}-${layout}`;
    const call = (op: string, fields: Fields = {}, outcome: Outcome = {}) =>
      new Operation(driver, { op, client: topic, topic, ...fields }, new Handlings())
        .finish(outcome)
        .catch((cause) => assert.fail(`${op} ${JSON.stringify(fields)} in ${topic}: ${cause}`));
    await call("connect", { urls: [url], timeoutMs: PATIENCE_MS });
    await call("createTopic", { ifExists: "fail", settings });
    // A server that takes the prefix for a key finds these records.
    await call("appendAll", { records: keyed("a1", "a2") });
    const newest = await call("readPage", { key: "a", limit: 1 }, { values: ["a2"] });
    await call("readPage", { key: "a", before: newest["older"] }, { values: ["a1"] });
    const { cursor } = await call("readPage", {}, { values: ["a2", "a1"] });
    const events = [{ record: {} }, { record: {} }, { isCaughtUp: true }];
    await call("read", { reportsCaughtUp: true }, { events });

    const places = layout === "single" ? [{}] : [{}, { partition: 0 }, { partition: 1 }];
    for (const [op, fields] of [
      ...["read", "readPage", "listKeys"].flatMap((op) => places.map((one) => [op, one] as const)),
      ...["end", { last: 1 }, { cursor }].map((from) => ["read", { from, follow: true }] as const),
      ["readPage", { before: cursor }] as const,
    ]) {
      await call(op, { keyPrefix: "a", ...fields }, { error, events: [] });
    }

    if (layout === "single") await call("updateTopic", { writesBack: true });
    await call("updateTopic", { settings: { eraseDeletedKeys: true } }, { error: { kind: "log" } });
    const unset = { prefixDelimiter: null, eraseDeletedKeys: null, keyErasure: null };
    await call("getTopic", {}, { ok: unset });
    await call("close");
  }
}

test("before feature level 24, prefixes and lists fail clearly, and pages work", async (t) => {
  const dir = makeDirectory("keys-before-upgrade");
  t.after(() => removeDirectory(dir));
  const drivers = new Map<string, DriverProcess>();
  for (const language of ["typescript", "python", "go"] as const) {
    drivers.set(language, await startDriver(language));
    t.after(() => drivers.get(language)?.kill());
  }
  const { revision } = RELEASES.find(({ version }) => version === "0.20.0") ?? assert.fail();
  for (const [name, executable, error] of [
    [
      "old",
      releasedExecutable(revision),
      { code: "unimplemented", message: { contains: "too old" } },
    ],
    ["new", EXECUTABLE, { reason: "FEATURE_LEVEL_LOW" }],
  ] as const) {
    const server = await ServerProcess.start(dir, { executable });
    try {
      for (const [language, driver] of drivers) {
        await t.test(`${language} with the ${name} server`, () =>
          check(driver, `http://${server.address}`, `${language}-${name}`, error),
        );
      }
    } finally {
      await server.kill();
    }
  }
});
