// @tiers ci release
// @runtimes node
// @needs python
// @schedule real-timers

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { appendFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { findLatestOfAll } from "../../../../src/archive/cuts/latest-cut.ts";
import { archivedClusters } from "../../../../src/archive/format/archived-topics.ts";
import { DirectoryStore } from "../../../../src/archive/stores/directory-store.ts";
import { ClusterProcesses } from "../../../support/child-process/cluster.ts";
import {
  makeDirectory,
  removeDirectory,
  runCommand,
} from "../../../support/child-process/server.ts";
import { eventually } from "../../../support/eventually.ts";
import { integerFrom, makeRandom, seedsFromEnv } from "../../../support/prng.ts";
import { isAtLeast } from "../../../support/tier.ts";
import { confluentPackages } from "../../clients/kafka/clients.ts";
import { Bookkeeper } from "./bookkeeper.ts";
import { createBank } from "./books.ts";
import { restoreBank } from "./restored-bank.ts";
import { WAIT_MS_MAX, Workload } from "./workload.ts";

/** Each round has one fault, and leads to five restores. */
const ROUNDS = Number(process.env["ROUNDS"] ?? (isAtLeast("release") ? 10 : 1));
const [SEED = 1] = seedsFromEnv([1]);

/** The transfers that are booked before the first fault. */
const FIRST_COUNT = 20;
/** Small, so that the workers catch up soon after a restore. */
const BACKLOG_MAX = 10;

interface Sample {
  readonly name: string;
  /** The arguments of `proglog restore`. */
  readonly words: readonly string[];
  /** The restore must have at least this many booked transfers. */
  readonly bookedCount: number;
}

/** Copies the archives of a running bank while its servers are killed. */
class Sampler {
  readonly samples: Sample[] = [];
  readonly #cluster: ClusterProcesses;
  readonly #workload: Workload;
  readonly #random = makeRandom(SEED);
  /** What the last backup with a cut must have. */
  #savedCount = 0;

  constructor(cluster: ClusterProcesses, workload: Workload) {
    this.#cluster = cluster;
    this.#workload = workload;
  }

  /** Waits until both archives have a cut. Before that, a restore only warns. */
  async begin(): Promise<void> {
    await this.#workload.whenProgressing(FIRST_COUNT);
    const bookedUs = Date.now() * 1_000;
    await this.#whenBackedUp();
    const store = new DirectoryStore(this.#dirOf("archive"));
    const hasCut = async () => {
      const [clusterId = ""] = await archivedClusters(store);
      return ((await findLatestOfAll(store, clusterId)).cut?.stored.timeUs ?? 0) > bookedUs;
    };
    await eventually("a cut in the archive", hasCut, { deadlineMs: WAIT_MS_MAX });
  }

  async playRound(round: number): Promise<void> {
    const [beginMs, savedBefore] = [Date.now(), this.#savedCount];
    const add = (name: string, bookedCount: number, ...words: string[]) =>
      this.samples.push({ name: `round ${round}: ${name}`, words, bookedCount });
    const copyArchive = async (name: string) => {
      await this.#pause(3_000);
      add(
        name,
        FIRST_COUNT,
        this.#whileFrozen(() => this.#copy("archive")),
      );
    };
    await Promise.all([
      this.#kill(round % 4 === 0),
      copyArchive("the archive during a failure"),
      // A backup that fails must leave a directory that can be restored too.
      this.#backUp().then((isSaved) =>
        add(
          `a backup that has ${isSaved ? "succeeded" : "failed"}`,
          this.#savedCount,
          this.#copy("backup"),
        ),
      ),
    ]);
    await this.#workload.whenProgressing(5);
    await copyArchive("the archive after a failure");
    const until = () =>
      `--until=${new Date(integerFrom(this.#random, beginMs, Date.now())).toISOString()}`;
    add("the archive at a random time", FIRST_COUNT, this.#dirOf("archive"), until());
    add("the backups at a random time", savedBefore, this.#dirOf("backup"), until());
  }

  /** @returns the arguments for a time that has booked transfers since the previous backup, and precedes another one */
  async end(): Promise<string[]> {
    await this.#workload.whenProgressing(2 * BACKLOG_MAX);
    const until = `--until=${new Date().toISOString()}`;
    await this.#whenBackedUp();
    return [this.#dirOf("backup"), until];
  }

  async #kill(isAll: boolean): Promise<void> {
    const chosen = integerFrom(this.#random, 0, 2);
    const nodes = this.#cluster.nodes.filter((_, at) => isAll || at === chosen);
    await this.#pause(1_500);
    await Promise.all(nodes.map((node) => node.kill()));
    await this.#pause(3_000);
    await Promise.all(nodes.map((node) => this.#cluster.restart(node)));
  }

  async #backUp(): Promise<boolean> {
    const { bookedCount } = this.#workload;
    const servers = this.#cluster.nodes.map(({ address }) => address).join();
    const { code, stderr } = await runCommand([
      "backup",
      this.#dirOf("backup"),
      "--server",
      servers,
    ]);
    appendFileSync(this.#dirOf("backup.log"), `${stderr}Exit code ${code}\n`);
    const isSaved = code === 0 && stderr.includes("Saved the consistent cut");
    if (isSaved) this.#savedCount = bookedCount;
    return isSaved;
  }

  async #whenBackedUp(): Promise<void> {
    await eventually("a backup with a cut", () => this.#backUp(), { deadlineMs: WAIT_MS_MAX });
  }

  /** Meanwhile, the archive is what would remain if all servers were lost. `work` is synchronous, so no server starts. */
  #whileFrozen<T>(work: () => T): T {
    for (const node of this.#cluster.nodes) node.standStill();
    try {
      return work();
    } finally {
      for (const node of this.#cluster.nodes) node.goOn();
    }
  }

  /** Objects never change, so links suffice. */
  #copy(name: string): string {
    const [from, to] = [this.#dirOf(name), this.#dirOf(`${name}-${this.samples.length}`)];
    // A system call that had begun before the freeze can still remove a temporary file.
    for (let left = 3; spawnSync("cp", ["-al", from, to]).status !== 0; left -= 1) {
      assert.ok(left > 0, `Cannot copy ${from}`);
      removeDirectory(to);
    }
    return to;
  }

  #dirOf(name: string): string {
    return join(this.#cluster.dir, name);
  }

  #pause(msMax: number): Promise<void> {
    return pause(integerFrom(this.#random, 0, msMax));
  }
}

async function runBank(dir: string, env: Readonly<Record<string, string>>) {
  const flags = [
    "--archive",
    join(dir, "archive"),
    "--archive-interval=4s",
    "--retention-interval=4s",
  ];
  const cluster = await ClusterProcesses.start({ dir, flags, hasPings: false });
  const parts: { close(): Promise<void> }[] = [];
  try {
    await createBank(cluster.nodes[0]?.calls ?? assert.fail());
    const servers = cluster.nodes.map(({ address }) => address);
    const workload = new Workload(
      servers.map((one) => `http://${one}`),
      makeRandom(SEED),
      () => {},
      BACKLOG_MAX,
    );
    parts.push(workload, new Bookkeeper({ name: "one", servers, dir, env, count() {} }));
    const sampler = new Sampler(cluster, workload);
    await sampler.begin();
    for (let round = 1; round <= ROUNDS; round += 1) await sampler.playRound(round);
    const betweenBackups = await sampler.end();
    await workload.verify();
    return { samples: sampler.samples, betweenBackups, requested: workload.requested };
  } finally {
    await Promise.allSettled(parts.map((part) => part.close()));
    await cluster.close();
  }
}

test("a bank that was saved under kill -9 books each transfer exactly once after a restore", async (context) => {
  const [env, dir] = [await confluentPackages(), makeDirectory("bank-restores")];
  context.diagnostic(`A failed run keeps its logs and data in ${dir}`);
  const { samples, betweenBackups, requested } = await runBank(dir, env);
  writeFileSync(join(dir, "samples.json"), JSON.stringify({ samples, betweenBackups, requested }));
  let [restoreCount, passedCount] = [0, 0];
  const restore = (words: readonly string[]) => {
    restoreCount += 1;
    return restoreBank(words, { dir: join(dir, `restore-${restoreCount}`), env, requested });
  };
  for (const { name, words, bookedCount: savedCount } of samples) {
    await context.test(name, async (one) => {
      one.diagnostic(`proglog restore ${words.join(" ")}`);
      const { text, requestCount, bookedCount } = await restore(words);
      one.diagnostic(`${bookedCount} of ${requestCount} transfers were booked at the cut`);
      assert.match(text, /to the consistent cut/);
      // The bank does not use `default`, but a cut cannot know that if the topic had no leader then.
      assert.doesNotMatch(text, /only in part(?!, if they also used default, which)/);
      assert.ok(
        bookedCount >= savedCount,
        `The backup began after ${savedCount} transfers: ${text}`,
      );
      passedCount += 1;
    });
  }
  await context.test("the books are wrong with --ignore-cuts", async () => {
    // The groups come from the earlier backup, and repeat the later transfers. Compaction may have made the time inexact.
    await assert.rejects(
      restore([...betweenBackups, "--ignore-cuts", "--inexact"]),
      /differ from the requests/,
    );
    passedCount += 1;
  });
  if (passedCount === restoreCount) removeDirectory(dir);
});
