import { isRunning } from "../../../../../src/testing/sim-machine.ts";
import type { ActorContext, Feature } from "../actor-context.ts";

/** Starts a fault. @returns what repairs it */
type Fault = (world: ActorContext) => () => void;

export const SERVER_FAULTS: Readonly<Record<string, Fault>> = {
  "fault: kill -9"(world) {
    const machine = world.pick(world.cluster.machines);
    machine.kill();
    return () => machine.start();
  },
  "fault: power cut"(world) {
    const machine = world.pick(world.cluster.machines);
    // The server may have applied and acknowledged a record in the turn in which it crashes.
    machine.crashWithin(world.integer(1, 40), () => world.witness.look());
    return () => {
      machine.crash();
      machine.start();
    };
  },
  "fault: power cut of all servers"({ cluster: { machines } }) {
    for (const machine of machines) machine.crash();
    return () => {
      for (const machine of machines) machine.start();
    };
  },
  "fault: server partitioned from its peers": (world) =>
    world.cluster.isolate(world.pick(world.cluster.machines)),
};

export const OTHER_FAULTS: Readonly<Record<string, Fault>> = {
  "fault: client disconnected"(world) {
    const { machines, network, hosts } = world.cluster;
    network.partition([[world.pick(hosts).port.name], machines.map(({ name }) => name)]);
    return () => network.heal();
  },
  "fault: archive unavailable"({ cluster: { archives } }) {
    archives.isDown = true;
    return () => {
      archives.isDown = false;
    };
  },
};

/** Breaks servers, the network and the archive's storage, and repairs each fault after a while. */
export const FAULTS: Feature = {
  counts: [
    ...Object.keys({ ...SERVER_FAULTS, ...OTHER_FAULTS }),
    ...["fault: response lost", "fault: connection reset", "fault: connection stalled"],
  ],
  create(world) {
    const { hosts, machines } = world.cluster;
    const inject = async (faults: Readonly<Record<string, Fault>>) => {
      const [name, start] = world.pick(Object.entries(faults));
      world.trace(name);
      const repair = start(world);
      await world.sleep(100, world.chance(0.2) ? 7_000 : 2_000);
      repair();
      world.trace(`repaired ${name}`);
      world.count(name);
    };
    return {
      async run() {
        world.cluster.socketFault = () => {
          if (world.isEnding || !world.chance(0.015)) return undefined;
          const isReset = world.chance(0.5);
          world.count(`fault: connection ${isReset ? "reset" : "stalled"}`);
          return isReset ? "reset" : world.integer(10, world.chance(0.25) ? 8_000 : 1_500);
        };
        await Promise.all([
          world.repeat(2_000, 10_000, async () => {
            if (world.beforeServerFault !== undefined) await world.beforeServerFault;
            world.healthySinceUs = Number.POSITIVE_INFINITY;
            await inject(SERVER_FAULTS);
            world.healthySinceUs = world.nowUs;
          }),
          world.repeat(4_000, 14_000, () => inject(OTHER_FAULTS)),
          world.repeat(50, 600, async () => {
            const { http } = world.pick(hosts);
            if (http.lossCount === 0) world.count("fault: response lost");
            http.lossCount = 1;
          }),
        ]);
        for (const { http } of hosts) http.lossCount = 0;
      },
      finish: () =>
        world.insist("start all servers", async () => {
          return machines.find((machine) => !isRunning(machine))?.name;
        }),
    };
  },
};
