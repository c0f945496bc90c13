import type { Feature } from "../actor-context.ts";
import { WHOLE_READ } from "../transactions/observer.ts";
import { FAIL_OVERS } from "../transactions/steps.ts";

/** At any step of a transaction, fails a server, or delays or repeats a call between partitions. */
export const TRANSACTION_FAULTS: Feature = {
  counts: ["fail-over at a step", "call delayed", "outcome sent again", "input held"]
    .map((one) => `transactions: ${one}`)
    .concat(WHOLE_READ),
  create(world) {
    const { cluster } = world;
    let failing: Promise<void> | undefined;
    const failOver = async (step: string) => {
      const [machine, [name, start]] = [
        world.pick(cluster.machines),
        world.pick(Object.entries(FAIL_OVERS)),
      ];
      world.trace(`${machine.name} ${name} at the step "${step}"`);
      const repair = start(world, machine);
      await world.sleep(100, 3_000);
      repair();
      world.count("transactions: fail-over at a step");
      await world.sleep(2_000);
      failing = undefined;
    };
    return {
      async run() {
        cluster.onStep = ({ name, repeat }) => {
          if (world.isEnding) return undefined;
          if (name === "response hold") world.count("transactions: input held");
          if (world.chance(0.003)) failing ??= failOver(name);
          if ((name === "request end" || name === "request hold") && world.chance(0.1)) {
            world.spawn(world.sleep(0, 3_000).then(repeat));
            world.count("transactions: outcome sent again");
          }
          if (!/^(request|response)/.test(name) || !world.chance(0.05)) return undefined;
          world.count("transactions: call delayed");
          return world.sleep(1, world.chance(0.1) ? 4_000 : 200);
        };
        await world.repeat(500, 1_500, async () => void world.transactions.compareReplicas());
        await failing;
      },
    };
  },
};
