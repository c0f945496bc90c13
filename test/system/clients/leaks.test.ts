// @tiers release
// @runtimes node
// @needs go python
// @schedule real-timers

/*
 * Goal: no operation of a library leaves anything behind, whether it succeeds, is refused, times out or is canceled.
 * Method: the drivers of scenarios/README.md repeat all operations against three servers, and count their live objects,
 * threads and descriptors. A leak grows with every round, whereas pools and caches level off.
 */

import assert from "node:assert/strict";
import { globSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { startDriver } from "./scenarios/drivers.ts";
import { LeakRounds, requestsOf } from "./scenarios/leak-rounds.ts";
import { LANGUAGES, type Language } from "./scenarios/scenario.ts";
import { Servers } from "./scenarios/servers.ts";

const ROUNDS_PER_CENSUS = 2;
const CENSUSES_MAX = 20;

const languages = (process.env["LANGUAGES"]?.split(",") ?? LANGUAGES) as readonly Language[];

/** @returns the history of each count that has grown by at least one per round between all censuses */
async function findLeaks(
  rounds: LeakRounds,
  language: Language,
): Promise<Record<string, number[]>> {
  await rounds.run();
  const first = Object.entries(await rounds.census());
  let growing = first.map(([name, count]) => ({ name, counts: [count] }));
  for (let number = 1; number < CENSUSES_MAX && growing.length > 0; number += 1) {
    for (let round = 0; round < ROUNDS_PER_CENSUS; round += 1) await rounds.run();
    const census = await rounds.census();
    growing = growing.filter(({ name, counts }) => {
      const [before = 0, now = 0] = [counts.at(-1), census[name]];
      counts.push(now);
      return now - before >= ROUNDS_PER_CENSUS;
    });
    // A diagnostic would appear only at the end, and so not explain a run that takes too long.
    console.log(`Still growing in ${language}: ${JSON.stringify(growing.slice(0, 40))}`);
  }
  return Object.fromEntries(growing.map(({ name, counts }) => [name, counts]));
}

test("operations leave nothing behind", { concurrency: true }, async (t) => {
  const servers = await Servers.start(3);
  t.after(() => servers.close());
  const runs = languages.map((language) =>
    t.test(language, async (own) => {
      const driver = await startDriver(language, { COUNTS_OBJECTS: "1" });
      own.after(() => driver.kill());
      const rounds = await LeakRounds.start(servers, driver, language);
      own.after(() => rounds.close());
      assert.deepEqual(await findLeaks(rounds, language), {});
    }),
  );
  await Promise.all(runs);
});

const textOf = (...patterns: string[]) =>
  globSync(patterns)
    .map((path) => readFileSync(path, "utf8"))
    .join("\n");

const namesIn = (text: string, pattern: RegExp) =>
  [...new Set(Array.from(text.matchAll(pattern), ([, name = ""]) => name))].sort();

test("the rounds have every request of the drivers' protocol", () => {
  const rows = textOf(`${import.meta.dirname}/scenarios/README.md`).matchAll(
    /^\| `op` .*\n((?:\|.*\n)+)/gm,
  );
  const firstCells = Array.from(rows, ([, table = ""]) => table.match(/^\|[^|]*/gm)).join();
  const used = new Set(requestsOf("typescript", "topic").map(({ op }) => op));
  assert.deepEqual(
    namesIn(firstCells, /`(\w+)`/g).filter((op) => !used.has(op)),
    // These control the driver, or make no call.
    ["cancel", "census", "close", "connect", "cronTimes", "logs", "reply", "setToken"],
  );
});

test("the drivers use every public operation of their libraries", () => {
  const unused = (methods: readonly string[], driver: string) => {
    assert.ok(methods.length > 20, `Only found ${methods}`);
    return methods.filter((name) => !new RegExp(`[."]${name}\\b`).test(driver));
  };
  const interfaces = textOf("src/sdk/{,jobs/,admin/}types.ts").match(
    /^export interface (?:Log|Topic|Group|Transaction|JobHandle|Admin)\b[\s\S]*?^}/gm,
  );
  const entries = textOf("src/sdk/{cron,outbox,streams,worker}.ts");
  assert.deepEqual(
    unused(
      namesIn(`${interfaces}`, /^ {2}(\w+)[(<]/gm),
      textOf(`${import.meta.dirname}/scenarios/{typescript-*,leak-rounds}.ts`),
    ),
    [],
  );
  const driver = textOf(`${import.meta.dirname}/scenarios/typescript-*.ts`);
  assert.deepEqual(
    namesIn(entries, /^export (?:async )?function (\w+)/gm).filter(
      (name) => !driver.includes(`${name}(`),
    ),
    [],
  );
  assert.deepEqual(
    unused(
      namesIn(
        textOf("clients/python/src/proglog/{_sync,aio,_sync_group,_aio_group}.py"),
        /^ {4}(?:async )?def ([a-z]\w*)\(\s*self/gm,
      ),
      textOf("clients/python/tests/driver*.py"),
    ),
    // It makes no call.
    ["done"],
  );
  assert.deepEqual(
    unused(
      namesIn(
        textOf("clients/go/*.go"),
        /^func \(\w+ \*?(?:Client|Topic|Group|JobHandle|Tx|Typed\S+)\) ([A-Z]\w*)\(\s*ctx /gm,
      ),
      textOf("clients/go/internal/driver/*.go"),
    ),
    // It makes no call, and works only in tests of handlers.
    ["Given"],
  );
});
