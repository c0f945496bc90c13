/** The suites that run the steps with each client. The clients run at the same time, and share the servers. */
import { isAtLeast } from "../../../support/tier.ts";
import { CLIENTS } from "./clients.ts";
import { createTopicsWithEndGap, END_GAP_STEPS } from "./end-gap-steps.ts";
import { SECURITY_STEPS, withSecureServer } from "./security-steps.ts";
import { withRelays } from "./servers.ts";
import { MORE_SHARE_STEPS } from "./share-steps.ts";
import { Session, type Step, sessionName, WITH_DEFAULTS } from "./step.ts";
import { Servers, STEPS } from "./steps.ts";
import type { Suite, SuiteRun } from "./suite.ts";

export const CLIENTS_SUITE: Suite = {
  // The other suites run the same clients against one server.
  sizes: isAtLeast("release") ? [1, 3] : [3],
  async run(run) {
    const plan = await planSteps(run, STEPS);
    await withRelayedServers("clients", run.size, (servers) =>
      plan.run(servers, servers.relays.addresses),
    );
  },
};

export const SHARES_SUITE: Suite = {
  sizes: [1, 3],
  async run(run) {
    const plan = await planSteps(run, MORE_SHARE_STEPS);
    await withRelayedServers("shares", run.size, (servers) =>
      plan.run(servers, servers.relays.addresses),
    );
  },
};

export const END_GAP_SUITE: Suite = {
  sizes: [1],
  async run(run) {
    const plan = await planSteps(run, END_GAP_STEPS);
    await withRelayedServers("end-gap", run.size, async (servers) => {
      await createTopicsWithEndGap(servers, plan.topics);
      await plan.run(servers, servers.relays.addresses);
    });
  },
};

export const SECURITY_SUITE: Suite = {
  sizes: [1],
  async run(run) {
    const plan = await planSteps(run, SECURITY_STEPS);
    await withSecureServer((server) => plan.run(server, [server.address]));
  },
};

async function withRelayedServers(
  name: string,
  size: number,
  use: (servers: Servers) => Promise<void>,
): Promise<void> {
  // The servers also look for compaction work at this interval.
  const flags = ["--retention-interval", "1s"];
  await withRelays(name, { size, flags }, (cluster, relays) => use(new Servers(cluster, relays)));
}

/** The steps that the command line selects. */
interface Plan<T> {
  /** The topics that the steps use. */
  readonly topics: readonly string[];
  run(servers: T, brokers: readonly string[]): Promise<void>;
}

async function planSteps<T>(run: SuiteRun, allSteps: readonly Step<T>[]): Promise<Plan<T>> {
  const selected = CLIENTS.map((client) => ({
    client,
    steps: allSteps
      .filter(({ needs }) => needs === undefined || !client.lacks.includes(needs))
      .filter(({ clients }) => clients?.includes(client.name) ?? true)
      .flatMap((step): (Step<T> & { knownFailure?: RegExp })[] => {
        const knownFailure = step.knownFailures?.[client.name];
        if (knownFailure === undefined) return [step];
        return [step, { ...step, name: `${step.name}${WITH_DEFAULTS}`, knownFailure }];
      })
      .filter(({ name }) => run.isSelected(`${client.name}: ${name}`)),
  })).filter(({ steps }) => steps.length > 0);
  const prepared = await Promise.all(
    selected.map(async (entry) => ({ ...entry, driver: await entry.client.prepare() })),
  );
  return {
    topics: selected.flatMap(({ client, steps }) =>
      steps.map(({ name }) => sessionName(client, name)),
    ),
    async run(servers, brokers) {
      await Promise.all(
        prepared.map(async ({ client, steps, driver }) => {
          for (const step of steps) {
            const session = new Session(client, driver, step.name, brokers);
            await run.check(
              `${client.name}: ${step.name}`,
              () => step.run(session, servers),
              step.knownFailure,
            );
          }
          driver.close();
        }),
      );
    },
  };
}
