import type { Machine } from "../../../../../src/testing/sim-machine.ts";
import type { ActorContext } from "../actor-context.ts";

/** Starts a fault. @param peer the other end of a link. @returns what repairs it */
type Start = (world: ActorContext, victim: Machine, peer: Machine) => () => void;

export const LASTING_FAULTS = {
  kill(_world, victim) {
    victim.kill();
    return () => victim.start();
  },
  freeze({ cluster }, { address, life }) {
    const endIsolation = cluster.recordIsolation(address);
    life?.clock.freeze();
    return () => {
      life?.clock.thaw();
      endIsolation();
    };
  },
  "cut-off": (world, victim) => world.cluster.isolate(victim, world.chance(0.25)),
  "broken-link"({ cluster: { network } }, victim, peer) {
    network.partition([[victim.name], [peer.name]]);
    return () => network.heal();
  },
  "one-way-link"(world, victim, peer) {
    const { network } = world.cluster;
    const [from, to] = world.chance(0.5) ? [victim, peer] : [peer, victim];
    world.trace(`nothing passes from ${from.name} to ${to.name}`);
    network.cut(from.name, to.name);
    return () => network.heal();
  },
  "stalled-disk"(world, { disk }) {
    const stalled = world.pick([["sync"], ["write", "sync", "syncDir"]] as const);
    const releases = stalled.map((op) => disk.hold({ op }));
    return () => {
      for (const release of releases) release();
    };
  },
  "slow-disk"(world, victim) {
    // A write and its sync then take 150 to 900 ms on average.
    victim.slowness = world.integer(100, 600);
    world.trace(`the disk of ${victim.name} is ${victim.slowness} times slower`);
    return () => {
      victim.slowness = 1;
    };
  },
  "full-disk"(_world, victim) {
    victim.setRoom(0);
    return () => victim.setRoom(undefined);
  },
} satisfies Record<string, Start>;

export type FaultKind = keyof typeof LASTING_FAULTS;

interface ActiveFault {
  readonly kind: FaultKind;
  /** The victim, or both ends of a link. */
  readonly machines: readonly Machine[];
  readonly repair: () => void;
}

/** The faults that are in effect. */
export class ActiveFaults {
  /** When a fault last began or was repaired; 0 before the first one. */
  changedUs = 0;
  readonly #world: ActorContext;
  readonly #faults: ActiveFault[] = [];

  constructor(world: ActorContext) {
    this.#world = world;
  }

  /** The time since the last change. */
  get ageMs(): number {
    return (this.#world.nowUs - this.changedUs) / 1_000;
  }

  get kinds(): FaultKind[] {
    return this.#faults.map(({ kind }) => kind);
  }

  kindsAt(machine: Machine): FaultKind[] {
    return this.#faults
      .filter(({ machines }) => machines.includes(machine))
      .map(({ kind }) => kind);
  }

  start(kind: FaultKind, victim: Machine, peer: Machine): void {
    const machines = kind.endsWith("-link") ? [victim, peer] : [victim];
    this.#faults.push({ kind, machines, repair: LASTING_FAULTS[kind](this.#world, victim, peer) });
    this.#world.count(`minority: ${kind}`);
    this.#recordChange();
  }

  repairAll(): void {
    for (const { repair } of this.#faults.splice(0)) repair();
    this.#recordChange();
  }

  toString(): string {
    const names = this.#faults.map(
      ({ kind, machines }) => `${kind} of ${machines.map(({ name }) => name).join(" and ")}`,
    );
    return `faults: ${names.join(", ") || "none"}`;
  }

  #recordChange(): void {
    this.changedUs = this.#world.nowUs;
    this.#world.trace(`${this}`);
  }
}
