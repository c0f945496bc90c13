// @tiers ci release
// @runtimes node
// @needs git go python
// @schedule real-timers

// Goal: the TypeScript, Python and Go libraries behave alike. Method: see scenarios/README.md.

import assert from "node:assert/strict";
import { test } from "node:test";
import { isAtLeast } from "../../support/tier.ts";
import { SCENARIOS } from "./scenarios/cases/all.ts";
import type { DriverProcess } from "./scenarios/driver-process.ts";
import { startDriver } from "./scenarios/drivers.ts";
import { runScenario } from "./scenarios/runner.ts";
import {
  LANGUAGES,
  type Language,
  type Scenario,
  serverFaultOf,
  sharesFault,
} from "./scenarios/scenario.ts";
import { Party, Servers } from "./scenarios/servers.ts";

/** In each language. Most of a scenario's time is spent waiting. */
const SCENARIOS_AT_ONCE = 4;

const languages = (process.env["LANGUAGES"]?.split(",") ?? LANGUAGES) as readonly Language[];
const pattern = new RegExp(process.env["SCENARIOS"] ?? "");
// TypeScript's driver always runs.
const hasAllDrivers = new Set(["typescript", ...languages]).size === LANGUAGES.length;
const scenarios = SCENARIOS.filter(
  ({ isMixed, name }) => pattern.test(name) && (hasAllDrivers || !isMixed),
);

type Run = readonly [Scenario, Language];

interface Setup {
  readonly size: 1 | 3;
  readonly executable?: string;
}

const CLUSTER: Setup = { size: 3 };
const SERVER: Setup = { size: 1 };
const LATE_SERVER: Setup = {
  size: 1,
  executable: `${import.meta.dirname}/scenarios/late-outcomes.ts`,
};

function setupOf(scenario: Scenario): Setup {
  if (scenario.hasLateOutcomes) return LATE_SERVER;
  return scenario.isClustered || serverFaultOf(scenario) ? CLUSTER : SERVER;
}

/** Both of Python's APIs wrap the same implementation, so they take turns in CI. */
function runsIn(scenario: Scenario, language: Language): boolean {
  const omitted = SCENARIOS.indexOf(scenario) % 2 === 0 ? "asyncio" : "python";
  return isAtLeast("release") || language !== omitted;
}

test("the client libraries", { concurrency: true }, async (t) => {
  for (const language of languages) assert.ok(LANGUAGES.includes(language), `No ${language}`);
  // TypeScript is also the peer of the other languages.
  const drivers = new Map<Language, DriverProcess>();
  t.after(() => {
    for (const driver of drivers.values()) driver.kill();
  });
  for (const language of new Set(["typescript", ...languages] as const)) {
    drivers.set(language, await startDriver(language));
  }

  function runsOf(scenario: Scenario): Run[] {
    if (!scenario.isMixed)
      return languages
        .filter((one) => runsIn(scenario, one))
        .map((language) => [scenario, language]);
    return [[scenario, "typescript"]];
  }

  /** Performs the runs at the same time, with their faults in common. */
  async function runTogether(servers: Servers, runs: readonly Run[]): Promise<void> {
    const party = new Party(servers, runs.length);
    await Promise.all(
      runs.map(([scenario, language]) =>
        t.test(`${scenario.isMixed ? "all" : language}: ${scenario.name}`, () =>
          runScenario(scenario, { servers, party, drivers, language }),
        ),
      ),
    );
  }

  /** Each language has its own queue, so that a blocked event loop does not hold up the others. */
  async function runOnServer(servers: Servers, all: readonly Scenario[]): Promise<void> {
    const restoring = all.filter((scenario) => sharesFault(scenario, "restore"));
    const runQueue = (language: Language) => {
      const queue = all
        .filter((one) => !one.isTimed && !restoring.includes(one) && runsIn(one, language))
        .values();
      return Array.from({ length: SCENARIOS_AT_ONCE }, async () => {
        for (const scenario of queue) await runTogether(servers, [[scenario, language]]);
      });
    };
    await Promise.all([
      ...languages.flatMap(runQueue),
      runTogether(servers, restoring.flatMap(runsOf)),
    ]);
    for (const scenario of all.filter(({ isTimed }) => isTimed))
      await runTogether(servers, runsOf(scenario));
  }

  /** The failovers come last, so that one freeze and one kill serve all of them. */
  async function runOnCluster(servers: Servers, all: readonly Scenario[]): Promise<void> {
    for (const fault of [undefined, "freeze", "kill"]) {
      const some = all.filter((scenario) => serverFaultOf(scenario) === fault);
      await runTogether(servers, some.flatMap(runsOf));
      if (fault === "freeze") await servers.thaw();
    }
  }

  // One after the other, so that elections do not compete with the other scenarios for the processor.
  for (const setup of [CLUSTER, SERVER, LATE_SERVER]) {
    const some = scenarios.filter((scenario) => setupOf(scenario) === setup);
    if (some.length === 0) continue;
    const { executable, size } = setup;
    const servers = await Servers.start(size, executable);
    try {
      await (size === 1 ? runOnServer : runOnCluster)(servers, some);
    } finally {
      await servers.close();
    }
  }
  for (const [language, { errors }] of drivers) {
    assert.doesNotMatch(
      errors,
      /DATA RACE|Traceback/,
      `The driver for ${language} reported a fault`,
    );
  }
});
