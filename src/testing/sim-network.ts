import type { Clock } from "../base/environment.ts";
import type { CopyPiece, NetworkedNode, PeerCalls } from "../cluster/peers/peers.ts";
import { integerFrom } from "./random.ts";
import type { SimClock } from "./sim-clock.ts";

/** Behaviour of a link from one machine to another. */
export interface LinkSettings {
  /** Every message takes a time between the two, in milliseconds. */
  readonly latencyMsMin: number;
  readonly latencyMsMax: number;
  /** Chances, 0 to 1, that a message is lost, comes twice, or is overtaken by others. */
  readonly dropChance: number;
  readonly duplicateChance: number;
  readonly reorderChance: number;
  /** How much later one comes that is overtaken, at most, in milliseconds. */
  readonly reorderMsMax: number;
  /** Bandwidth. What does not fit waits. */
  readonly bytesPerMs: number;
  /** Bytes of entries that may wait for the link; as long as no more than half of them do, one message may be larger. */
  readonly queueBytesMax: number;
  /** Control messages do not wait for the bandwidth, as on their own connection through a router with short queues. */
  readonly isControlSeparate?: boolean;
}

export const GOOD_LINK: LinkSettings = {
  latencyMsMin: 0.1,
  latencyMsMax: 1,
  dropChance: 0,
  duplicateChance: 0,
  reorderChance: 0,
  reorderMsMax: 0,
  bytesPerMs: Number.POSITIVE_INFINITY,
  queueBytesMax: 16 * 1024 * 1024,
};

/** Bytes of all kinds that may wait for a link; beyond them a sender is refused. */
const WAITING_BYTES_MAX = 64 * 1024 * 1024;

/** How long a sender takes to see that nothing comes through any more, in milliseconds. */
const SILENCE_MS_MIN = 1_000;
const SILENCE_MS_MAX = 3_000;

/** One life of a machine, as others see it. */
export interface NetworkPort {
  readonly name: string;
  readonly address: string;
  /** Of this life. */
  readonly clock: Clock;
  readonly peers: PeerCalls;
  /** What its node offers; undefined before there is one, and when the life has ended. */
  readonly node: NetworkedNode | undefined;
  /** True when this life has ended. */
  readonly isOver: boolean;
  /** This life ends: nothing is sent or told any more. */
  end(): void;
  /** Handles an event at once, or defers it if the process is frozen. */
  whenRunning(event: () => void): void;
  hasDialled(address: string): boolean;
  /** The connection to whatever was at that address is of no use any more. */
  broke(address: string): void;
}

/** Something on its way. */
interface Transit {
  readonly bytes: number;
  /** A ping, or a message of Raft that cannot carry entries. */
  readonly isControl?: boolean;
  /** For the trace. */
  readonly label: string;
  arrive(): void;
  /**
   * Set for parts of a stream, which are neither duplicated nor reordered. Called when a part is lost, which breaks
   * the stream; not over a cut link.
   */
  readonly broken?: () => void;
  /** Called some time after a cut link has dropped it, even if the link works again by then. */
  readonly timedOut?: () => void;
}

interface Link {
  isCut: boolean;
  settings: LinkSettings | undefined;
  /** When the last one arrives of those that may not be overtaken. */
  lastArrivalMs: number;
  busyUntilMs: number;
  waitingBytes: number;
  /** Resolved when there is room again. */
  room: PromiseWithResolvers<void> | undefined;
  /** True while a time-out of the sender runs. */
  isSilenceTimed: boolean;
}

/**
 * The network between simulated machines. A machine has a name, for faults; an address, by which others dial
 * it; and a {@link NetworkPort} for each of its lives.
 *
 * Raft's messages may be lost, repeated and overtaken, as {@link LinkSettings} say. Calls between peers are
 * streams: they come whole and in order, or break. Over a cut link nothing passes and nobody is told; a sender
 * learns by its own time-out. Everything is copied when it is sent: machines share no memory. When a machine
 * stops, what was on its way to it is lost, and what it had sent arrives or not.
 *
 * A run is a function of the clock's steps and of the random numbers.
 */
export class SimNetwork {
  readonly clock: SimClock;
  readonly random: () => number;
  readonly #trace: (line: string) => void;
  readonly #ports = new Map<string, NetworkPort>();
  readonly #links = new Map<string, Link>();
  /** Called with each piece of a copy that a machine has got. */
  onCopied: (machine: string, piece: CopyPiece) => void = () => {};
  #settings: LinkSettings = GOOD_LINK;

  /** @param from.trace told of everything that arrives, is lost or is changed */
  constructor(from: {
    readonly clock: SimClock;
    readonly random: () => number;
    readonly trace?: (line: string) => void;
  }) {
    this.clock = from.clock;
    this.random = from.random;
    this.#trace = from.trace ?? (() => {});
  }

  trace(line: string): void {
    this.#trace(`${this.clock.monotonicMs().toFixed(3)} ${line}`);
  }

  /** A machine's life begins: others reach it by `address` from when it attaches a node. */
  connect(port: NetworkPort): void {
    const { name } = port;
    if (this.#ports.get(name) !== undefined) throw new Error(`Machine "${name}" runs already`);
    this.#ports.set(name, port);
  }

  /** The machine stops, or its process ends: its connections break. */
  disconnect(port: NetworkPort): void {
    if (this.#ports.get(port.name) !== port) return;
    this.#ports.delete(port.name);
    port.end();
    this.trace(`down ${port.name}`);
    for (const other of this.#ports.values()) {
      if (!other.hasDialled(port.address) || this.#link(port.name, other.name).isCut) continue;
      this.clock.schedule(integerFrom(this.random, 1, 20), () => other.broke(port.address));
    }
  }

  /** The machine that answers at an address now. */
  at(address: string): NetworkPort | undefined {
    for (const port of this.#ports.values()) if (port.address === address) return port;
    return undefined;
  }

  port(name: string): NetworkPort | undefined {
    return this.#ports.get(name);
  }

  /** Settings of all links without their own. */
  setAll(settings: LinkSettings): void {
    this.#settings = settings;
    for (const link of this.#links.values()) link.settings = undefined;
    this.trace(`links ${JSON.stringify(settings)}`);
  }

  /** Settings of one link. */
  setLink(from: string, to: string, settings: LinkSettings): void {
    this.#link(from, to).settings = settings;
    this.trace(`link ${from}>${to} ${JSON.stringify(settings)}`);
  }

  /** Nothing passes from one machine to the other any more, what is on its way included. */
  cut(from: string, to: string): void {
    this.#link(from, to).isCut = true;
    this.trace(`cut ${from}>${to}`);
  }

  /** Ends a {@link cut}. */
  join(from: string, to: string): void {
    this.#link(from, to).isCut = false;
    this.trace(`joined ${from}>${to}`);
  }

  /** Machines on different sides cannot reach each other. Those that are not named are not touched. */
  partition(sides: readonly (readonly string[])[]): void {
    for (const side of sides) {
      for (const other of sides) {
        if (side === other) continue;
        for (const from of side) for (const to of other) this.cut(from, to);
      }
    }
  }

  /** Everything passes again, as well as at first. */
  heal(): void {
    for (const link of this.#links.values()) link.isCut = false;
    this.setAll(GOOD_LINK);
  }

  isCut(from: string, to: string): boolean {
    return this.#link(from, to).isCut;
  }

  /** Whether so many bytes of entries may wait for the link. */
  takes(from: NetworkPort, target: NetworkPort, bytes: number): boolean {
    const link = this.#link(from.name, target.name);
    const { queueBytesMax } = link.settings ?? this.#settings;
    return this.#hasRoom(link) || link.waitingBytes + bytes <= queueBytesMax;
  }

  /** Undefined: there is room for more entries. Else it resolves when there is. */
  whenRoom(from: NetworkPort, target: NetworkPort): Promise<void> | undefined {
    const link = this.#link(from.name, target.name);
    if (this.#hasRoom(link)) return undefined;
    link.room ??= Promise.withResolvers<void>();
    return link.room.promise;
  }

  #hasRoom({ settings = this.#settings, waitingBytes }: Link): boolean {
    return waitingBytes <= settings.queueBytesMax / 2;
  }

  /** @returns false when too much waits already: it is lost */
  transit(from: NetworkPort, target: NetworkPort, item: Transit): boolean {
    const link = this.#link(from.name, target.name);
    const settings = link.settings ?? this.#settings;
    if (link.waitingBytes + item.bytes > WAITING_BYTES_MAX) return false;
    if (link.isCut) {
      this.#lose(from, target, item, link);
      return true;
    }
    const isLost = this.random() < settings.dropChance;
    if (isLost && item.broken === undefined) {
      this.trace(`lost ${from.name}>${target.name} ${item.label}`);
      return true;
    }
    this.#carry(from, target, isLost ? { ...item, arrive: item.broken ?? item.arrive } : item);
    if (item.broken === undefined && this.random() < settings.duplicateChance) {
      this.#carry(from, target, item);
    }
    return true;
  }

  /** The time of the fastest message. */
  latencyMs(from: NetworkPort, target: NetworkPort): number {
    return (this.#link(from.name, target.name).settings ?? this.#settings).latencyMsMin;
  }

  #carry(from: NetworkPort, target: NetworkPort, item: Transit): void {
    const link = this.#link(from.name, target.name);
    const settings = link.settings ?? this.#settings;
    const nowMs = this.clock.monotonicMs();
    link.busyUntilMs = Math.max(nowMs, link.busyUntilMs) + item.bytes / settings.bytesPerMs;
    const spreadMs = settings.latencyMsMax - settings.latencyMsMin;
    const latencyMs = settings.latencyMsMin + this.random() * spreadMs;
    let atMs = link.busyUntilMs + latencyMs;
    if (item.isControl && settings.isControlSeparate) {
      atMs = nowMs + settings.latencyMsMax;
    } else if (item.broken === undefined && this.random() < settings.reorderChance) {
      atMs += this.random() * settings.reorderMsMax;
    } else {
      atMs = Math.max(atMs, link.lastArrivalMs);
      link.lastArrivalMs = atMs;
    }
    link.waitingBytes += item.bytes;
    const survives = this.random() < 0.5;
    this.clock.schedule(atMs - nowMs, () => {
      link.waitingBytes -= item.bytes;
      if (link.room !== undefined && this.#hasRoom(link)) {
        link.room.resolve();
        link.room = undefined;
      }
      if (link.isCut) {
        this.#lose(from, target, item, link);
      } else if (target.isOver || (from.isOver && !survives)) {
        this.trace(`gone ${from.name}>${target.name} ${item.label}`);
      } else {
        this.trace(`came ${from.name}>${target.name} ${item.label}`);
        target.whenRunning(item.arrive);
      }
    });
  }

  /** Over a cut link: the sender sees after a while that nothing is answered. */
  #lose(from: NetworkPort, target: NetworkPort, item: Transit, link: Link): void {
    this.trace(`cut ${from.name}>${target.name} ${item.label}`);
    if (item.timedOut !== undefined) this.clock.schedule(SILENCE_MS_MAX, item.timedOut);
    if (link.isSilenceTimed) return;
    link.isSilenceTimed = true;
    this.clock.schedule(integerFrom(this.random, SILENCE_MS_MIN, SILENCE_MS_MAX), () => {
      link.isSilenceTimed = false;
      if (link.isCut) from.broke(target.address);
    });
  }

  #link(from: string, to: string): Link {
    const key = `${from}>${to}`;
    const known = this.#links.get(key);
    if (known !== undefined) return known;
    const made: Link = {
      isCut: false,
      settings: undefined,
      lastArrivalMs: 0,
      busyUntilMs: 0,
      waitingBytes: 0,
      room: undefined,
      isSilenceTimed: false,
    };
    this.#links.set(key, made);
    return made;
  }
}
