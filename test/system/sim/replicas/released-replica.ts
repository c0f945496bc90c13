/* During an upgrade, an earlier release is one of the replicas. It must make the same of every entry (ADR 14). */
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { join, resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { LocalServer } from "../../../../src/cluster/local-server.ts";
import type { LocalReplica } from "../../../../src/cluster/replicas/reconciler.ts";
import { ConflictWindow } from "../../../../src/topics/keys/conflict-window.ts";
import type { KeyHash } from "../../../../src/topics/records/key-hash.ts";
import { decodeEntry } from "../../../../src/topics/state/commands.ts";
import type {
  CommandOutcome,
  PartitionState,
} from "../../../../src/topics/state/partition-state.ts";
import { extractRevision } from "../../released/extract.ts";
import { RELEASES } from "../../released/releases.ts";
import type { Cluster } from "./cluster.ts";
import { kindOf } from "./commands.ts";
import { printOutcomes } from "./outcomes.ts";

/** The code of a release. Its types are assumed to be the current ones. */
export interface ReleasedCode {
  readonly version: string;
  readonly featureLevel: number;
  /** The kinds of commands that it knows. */
  readonly kinds: readonly string[];
  readonly decodeEntry: typeof decodeEntry;
  readonly PartitionState: typeof PartitionState;
}

/** Loads a release from its commit. */
export async function loadRelease(version: string): Promise<ReleasedCode> {
  const release = RELEASES.find((one) => one.version === version);
  if (release === undefined) throw new Error(`There is no release ${version}`);
  // Inside the checkout, its modules find the packages.
  mkdirSync("dist/released", { recursive: true });
  const dir = mkdtempSync(resolve("dist/released", `replica-${version}-`));
  try {
    extractRevision(release.revision, dir, ["package.json", "src", "test"]);
    const load = (path: string) => import(pathToFileURL(join(dir, path)).href);
    return {
      ...release,
      kinds: Object.keys((await load("test/system/sim/replicas/commands.ts")).GENERATORS),
      decodeEntry: (await load("src/topics/state/commands.ts")).decodeEntry,
      PartitionState: (await load("src/topics/state/partition-state.ts")).PartitionState,
    };
  } finally {
    rmSync(dir, { recursive: true });
  }
}

interface Entry {
  readonly payload: Uint8Array;
  readonly index: number;
  readonly term: number;
}

/**
 * Applies the entries of every topic with a release's `PartitionState`, and compares the outcomes and the encoded state. It
 * never restarts, so whatever that release derives from its history in memory takes effect. It stores no records.
 */
export class ReleasedReplica {
  readonly #code: ReleasedCode;
  readonly #cluster: Cluster;
  /** By the topic's ID. */
  readonly #topics = new Map<number, { readonly state: PartitionState; index: number }>();
  /** What the current version has found in the records for the conditions of the present entry, in that order. */
  #lookUps: { readonly question: string; readonly offset: number | undefined }[] = [];

  constructor(code: ReleasedCode, cluster: Cluster) {
    this.#code = code;
    this.#cluster = cluster;
  }

  get featureLevel(): number {
    return this.#code.featureLevel;
  }

  /** While `work` runs, servers announce the release's feature level, so a new cluster starts at it. */
  async during(work: () => Promise<void>): Promise<void> {
    const released = this;
    const { info } = LocalServer.prototype;
    const { latest } = ConflictWindow.prototype;
    LocalServer.prototype.info = function () {
      return { ...info.call(this), featureLevel: released.featureLevel };
    };
    ConflictWindow.prototype.latest = function (hash, since) {
      const offset = latest.call(this, hash, since);
      released.#lookUps.push({ question: questionOf(hash, since), offset });
      return offset;
    };
    try {
      await work();
    } finally {
      LocalServer.prototype.info = info;
      ConflictWindow.prototype.latest = latest;
    }
  }

  /** Calls `apply`, which applies the entry to `replica`. If no other replica was earlier, the release applies it too. */
  applyBeside(
    { entry: { id }, machine }: LocalReplica,
    entry: Entry,
    apply: () => readonly CommandOutcome[],
  ): readonly CommandOutcome[] {
    const topic = this.#topics.get(id) ?? {
      state: this.#code.PartitionState.decode(machine.state.encode()),
      index: 0,
    };
    this.#topics.set(id, topic);
    this.#lookUps = [];
    const outcomes = apply();
    if (entry.index <= topic.index) return outcomes;
    topic.index = entry.index;
    this.#cluster.count("entry compared with a release");
    const difference = this.#difference(topic.state, entry, machine.state, outcomes);
    if (difference !== undefined) {
      const kinds = decodeEntry(entry.payload).commands.map(kindOf);
      this.#cluster.violations.report(
        `Release ${this.#code.version} differs at index ${entry.index} (${kinds}): ${difference}`,
      );
    }
    return outcomes;
  }

  #difference(
    state: PartitionState,
    { payload, index, term }: Entry,
    currentState: PartitionState,
    currentOutcomes: readonly CommandOutcome[],
  ): string | undefined {
    const latest = (hash: KeyHash, since: number) => {
      const known = this.#lookUps.shift();
      if (known?.question !== questionOf(hash, since)) throw new Error("It looks up another key");
      return known.offset;
    };
    let outcomes: CommandOutcome[];
    try {
      const { commands } = this.#code.decodeEntry(payload);
      outcomes = commands.map((command) => state.apply(command, index, term, { latest }));
    } catch (error) {
      return `it fails with ${error instanceof Error ? error.stack : error}`;
    }
    const [own, current] = [printOutcomes(outcomes), printOutcomes(currentOutcomes)];
    if (own !== current) return `its outcomes are ${own}, and the current ones ${current}`;
    const isSame = Buffer.compare(state.encode(), currentState.encode()) === 0;
    return isSame ? undefined : "it has another state";
  }
}

function questionOf({ high, low }: KeyHash, since: number): string {
  return `${high} ${low} ${since}`;
}
