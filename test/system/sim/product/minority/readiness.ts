import type { Machine } from "../../../../../src/testing/sim-machine.ts";
import type { Check } from "./stage.ts";

/** The time that a server has to notice a change. */
const NOTICE_MS = 10_000;

/** A server that is cut off or lacks old changes of the catalogue is not ready, and a server without a fault is ready. */
export const readiness: Check = ({ world, faults, hosts }) => {
  const { cluster } = world;
  const appliedAt = (machine: Machine) =>
    cluster.nodeOf(machine)?.work.catalogue.replica.raft.appliedIndex ?? 0;
  /** An index of the catalogue that some server applied at least {@link NOTICE_MS} ago. */
  let oldIndex = 0;

  const probe = async (machine: Machine) => {
    const response = await world.pick(hosts).request(`http://${machine.address}/readyz`, "");
    if (faults.ageMs < NOTICE_MS) return;
    const [kinds, isReady] = [faults.kindsAt(machine), response?.status === 200];
    if (kinds.includes("cut-off") || appliedAt(machine) < oldIndex) {
      if (isReady) world.report(`${machine.name} is stale, but ready (${faults})`);
      if (response !== undefined) world.count("minority: stale server not ready");
    }
    if (kinds.length === 0 && !isReady)
      world.report(`${machine.name} has no fault, but is not ready (${faults}): ${response?.text}`);
  };

  return world.repeat(500, 1_500, async () => {
    const index = Math.max(...cluster.machines.map(appliedAt));
    cluster.clock.schedule(NOTICE_MS, () => {
      oldIndex = index;
    });
    for (const machine of cluster.machines) world.spawn(probe(machine));
  });
};
