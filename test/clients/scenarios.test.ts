// @runtimes node own-process

// Goal: the TypeScript, Python and Go libraries behave alike. Method: see scenarios/README.md.

import assert from "node:assert/strict";
import { test } from "node:test";
import { ADMINISTRATION } from "./scenarios/cases/administration.ts";
import { APPENDS } from "./scenarios/cases/appends.ts";
import { CONNECTIONS } from "./scenarios/cases/connections.ts";
import { FAILOVERS } from "./scenarios/cases/failovers.ts";
import { PARTITIONS } from "./scenarios/cases/partitions.ts";
import { READS } from "./scenarios/cases/reads.ts";
import { WORKERS } from "./scenarios/cases/workers.ts";
import type { DriverProcess } from "./scenarios/driver-process.ts";
import { skipLanguage, startDriver } from "./scenarios/drivers.ts";
import { killsLeader, runScenario, sharedActions } from "./scenarios/runner.ts";
import { LANGUAGES, type Language, type Scenario } from "./scenarios/scenario.ts";
import { Party, Servers } from "./scenarios/servers.ts";

/** In each language. Most of a scenario's time is spent waiting. */
const SCENARIOS_AT_ONCE = 4;

const selected = (process.env["LANGUAGES"]?.split(",") ?? LANGUAGES) as readonly Language[];
const pattern = new RegExp(process.env["SCENARIOS"] ?? "");
const scenarios = [WORKERS, APPENDS, CONNECTIONS, READS, PARTITIONS, ADMINISTRATION, FAILOVERS]
  .flat()
  .filter(({ name }) => pattern.test(name));

test("the client libraries", { concurrency: true }, async (t) => {
  for (const language of selected) assert.ok(LANGUAGES.includes(language), `No ${language}`);
  const languages = selected.filter((language) => !skipLanguage(language));
  for (const language of selected.filter((one) => !languages.includes(one))) {
    await t.test(language, { skip: skipLanguage(language) });
  }
  // TypeScript is also the peer of the other languages.
  const drivers = new Map<Language, DriverProcess>();
  t.after(() => {
    for (const driver of drivers.values()) driver.kill();
  });
  for (const language of new Set(["typescript", ...languages] as const)) {
    drivers.set(language, await startDriver(language));
  }
  const started = new Map<number, Promise<Servers>>();

  function serversFor(scenario: Scenario): Promise<Servers> {
    const size = scenario.isClustered || killsLeader(scenario) ? 3 : 1;
    if (!started.has(size)) {
      const starting = Servers.start(size);
      started.set(size, starting);
      t.after(async () => await (await starting).close());
    }
    return started.get(size) as Promise<Servers>;
  }

  /** Runs scenarios in these languages at the same time, with their faults in common. */
  async function runTogether(some: readonly Scenario[], among = languages): Promise<void> {
    const runs = some.flatMap((scenario) => {
      const mixed = drivers.size === LANGUAGES.length ? (["typescript"] as const) : [];
      return (scenario.isMixed ? mixed : among).map((language) => ({ scenario, language }));
    });
    if (some[0] === undefined) return;
    const servers = await serversFor(some[0]);
    const party = new Party(servers, runs.length);
    await Promise.all(
      runs.map(({ scenario, language }) =>
        t.test(`${scenario.isMixed ? "all" : language}: ${scenario.name}`, () =>
          runScenario(scenario, { servers, party, drivers, language }),
        ),
      ),
    );
  }

  async function runAlone(language: Language): Promise<void> {
    const queue = scenarios.filter((scenario) => sharedActions(scenario).length === 0).values();
    const takeTurns = async () => {
      for (const scenario of queue) await runTogether([scenario], [language]);
    };
    await Promise.all(Array.from({ length: SCENARIOS_AT_ONCE }, takeTurns));
  }

  await Promise.all([
    ...languages.map(runAlone),
    runTogether(scenarios.filter((scenario) => sharedActions(scenario).includes("restore"))),
  ]);
  await runTogether(scenarios.filter(killsLeader));
  for (const [language, { errors }] of drivers) {
    assert.doesNotMatch(
      errors,
      /DATA RACE|Traceback/,
      `The driver for ${language} reported a fault`,
    );
  }
});
