import { DAY_MS, HOUR_MS } from "../../../../../src/base/units.ts";
import { isRunning } from "../../../../../src/testing/sim-machine.ts";
import type { Feature } from "../actor-context.ts";

/** A smaller jump cannot be told from the passing of time. */
const JUMPS_MS = [120_000, HOUR_MS, 400 * DAY_MS];

/** Sets the clock of one server ahead for a few seconds. */
export const CLOCK_JUMPS: Feature = {
  counts: ["ttl: clock set ahead"],
  create(world) {
    const { machines } = world.cluster;
    const jump = async () => {
      const isAlone = machines.length === 1;
      if (isAlone && (world.healthySinceUs > world.nowUs || !machines.every(isRunning))) return;
      const { name, wall } = world.pick(machines);
      wall.offsetUs = world.pick(JUMPS_MS) * 1_000;
      wall.wasWrong = true;
      world.trace(`the clock of ${name} is ${wall.offsetUs} us ahead`);
      const corrected = world.sleep(500, 4_000).then(() => {
        wall.offsetUs = 0;
      });
      // A restart forgets the jump, which only peers would then reveal.
      if (isAlone) world.beforeServerFault = corrected;
      await corrected;
      world.trace(`the clock of ${name} is right`);
      world.count("ttl: clock set ahead");
    };
    return { run: () => world.repeat(2_000, 8_000, jump) };
  },
};
