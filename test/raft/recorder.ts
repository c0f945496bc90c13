import type { Allocate } from "../../src/base/buffer-pool.ts";
import { MalformedBytesError, UnfitValueError } from "../../src/base/bytes.ts";
import { assert } from "../../src/base/errors.ts";
import type { OfferedSnapshot, SnapshotStore, StateMachine } from "../../src/raft/state-machine.ts";

/** A machine that remembers what it applied, in order. Commands are texts; those in capitals stand alone. */
export class Recorder implements StateMachine<string, string>, SnapshotStore {
  /** Commands, in order. */
  applied: string[];
  /** Entries with commands that were applied in this life, as "index:commands". */
  readonly entries: string[] = [];
  encodedCount = 0;
  /** Stands for the host's files being slow. */
  slow: PromiseWithResolvers<void> | undefined;
  /** Of the last entry or snapshot. */
  index: number;
  isDiskFull = false;
  hasRoom = true;
  poison: string | undefined;
  /** What an offered snapshot waits for. */
  install: (offered: OfferedSnapshot, signal: AbortSignal) => Promise<void> = async () => {};
  onPrepared: (offered: OfferedSnapshot) => void = () => {};
  onCommitted: (offered: OfferedSnapshot) => void = () => {};
  onApply: (index: number, term: number, text: string) => void = () => {};
  installs = 0;
  #prepared: OfferedSnapshot | undefined;
  readonly state = {
    encode: () => new TextEncoder().encode(JSON.stringify([this.index, ...this.applied])),
  };

  constructor(applied: readonly string[] = [], index = 1) {
    this.applied = [...applied];
    this.index = index;
  }

  encode(commands: readonly string[], _clockUs: number, allocate?: Allocate): Uint8Array {
    this.encodedCount += 1;
    if (commands.includes("unfit")) throw new UnfitValueError("unfit");
    const bytes = new TextEncoder().encode(commands.join("+"));
    const pooled = allocate?.(bytes.length);
    pooled?.set(bytes);
    return pooled ?? bytes;
  }

  keepsNoView(_payload: Uint8Array): boolean {
    return true;
  }

  levelRefusal(): undefined {}

  canShare(command: string): boolean {
    return command !== command.toUpperCase();
  }

  apply(payload: Uint8Array, index: number, term: number): readonly string[] {
    const text = new TextDecoder().decode(payload);
    if (text === this.poison) throw new Error(`cannot apply ${text}`);
    if (index <= this.index) throw new Error(`${index} is applied after ${this.index}`);
    this.index = index;
    this.entries.push(`${index}:${text}`);
    this.onApply(index, term, text);
    if (text === "malformed") throw new MalformedBytesError("malformed");
    const commands = text.split("+");
    this.applied.push(...commands);
    return commands.map((command) => `did ${command}`);
  }

  canApply(): boolean {
    return this.hasRoom;
  }

  async whenCanApply(): Promise<void> {
    while (!this.hasRoom) await new Promise<void>((resolve) => setImmediate(resolve));
  }

  isReadyFor(): boolean {
    return true;
  }

  async whenReadyFor(): Promise<void> {}

  async written(): Promise<void> {
    await this.slow?.promise;
  }

  async prepare(offered: OfferedSnapshot, signal: AbortSignal): Promise<void> {
    await this.install(offered, signal);
    signal.throwIfAborted();
    this.onPrepared(offered);
    this.#prepared = offered;
  }

  async commit(): Promise<void> {
    await undefined;
  }

  adopt(): void {
    const offered = this.#prepared;
    assert(offered !== undefined, "No snapshot was prepared");
    this.restore(offered);
    this.onCommitted(offered);
  }

  async abandon(): Promise<void> {
    this.#prepared = undefined;
  }

  restore({ index, data }: Pick<OfferedSnapshot, "index" | "data">): void {
    const [, ...applied] = JSON.parse(new TextDecoder().decode(data)) as [number, ...string[]];
    this.applied = applied;
    this.index = index;
    this.installs += 1;
  }
}
