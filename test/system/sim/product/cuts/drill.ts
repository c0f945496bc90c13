import { cutHeads, type StoredCut } from "../../../../../src/archive/cuts/archived-cuts.ts";
import { archivedClusters } from "../../../../../src/archive/format/archived-topics.ts";
import { printTime } from "../../../../../src/cli/time.ts";
import type { ActorContext } from "../actor-context.ts";
import { Spare } from "../archive/spare.ts";
import { proglog } from "../command-line.ts";
import { findDifference } from "../compare.ts";
import { describe } from "../history.ts";
import type { Outputs } from "../transactions/outputs.ts";
import {
  findCutUs,
  findPresence,
  findRefused,
  findSplit,
  HOLD_US_MAX,
  type RestoredPart,
  withoutOmitted,
} from "./cut-check.ts";

/** A group that commits one output for each record of a topic. */
export interface Pipeline {
  readonly topic: string;
  readonly group: string;
  readonly isKafka: boolean;
  readonly outputs: Outputs;
}

/** Faults do not affect this copy of an archive. */
const COPY_DIR = "/cut-drill";

/** Restores topics that are never replaced to a new cluster, one restore at a time, and checks their transactions. */
export class CutDrill {
  readonly #world: ActorContext;
  readonly #topics: readonly string[];
  /** By archive: the cuts that were restored. */
  readonly #restored = new Map<string, readonly StoredCut[]>();
  #count = 0;

  constructor(world: ActorContext, topics: readonly string[]) {
    this.#world = world;
    this.#topics = topics;
  }

  /** Restores an archive as it is now. @returns the time of the cut; undefined if the command has not restored one */
  async run(dir: string, untilUs?: number): Promise<number | undefined> {
    const world = this.#world;
    world.cluster.archives.copy(dir, COPY_DIR);
    this.#count += 1;
    const spare = new Spare(world, `cut-spare-${this.#count}`);
    await spare.start();
    const until = untilUs === undefined ? [] : [`--until=${printTime(untilUs)}`];
    const words = [
      "restore",
      COPY_DIR,
      ...this.#topics,
      "--keep-records",
      "--undo-deletions",
      ...until,
    ];
    const { exitCode, messages } = await proglog(world, spare.host, words);
    const cutUs = this.#topics.map((name) => findCutUs(messages, name)).find(Boolean);
    const report = (problem: string | undefined) => {
      if (problem !== undefined)
        world.report(`The restore of ${[dir, ...until].join(" ")} ${problem}`);
    };
    const restored = this.#restored.get(dir) ?? [];
    const isUsable = (cut: StoredCut) =>
      cut.timeUs <= (untilUs ?? world.nowUs) && !this.#isRightlyRefused(cut, messages);
    if (exitCode === 0 && cutUs !== undefined)
      this.#restored.set(dir, [...restored, await this.#loadCut(cutUs)]);
    else if (restored.some(isUsable))
      report(`has restored no cut, although an earlier one has: ${messages}`);
    if (cutUs !== undefined && cutUs > (untilUs ?? cutUs)) report("has used a later cut");
    if (exitCode === 0 && (cutUs !== undefined || !messages.includes("only in part")))
      report(await this.#findProblem(spare, cutUs));
    spare.close();
    return exitCode === 0 ? cutUs : undefined;
  }

  async #loadCut(timeUs: number): Promise<StoredCut> {
    const store = this.#world.cluster.archives.storeOf(COPY_DIR);
    for (const clusterId of await archivedClusters(store)) {
      const heads = cutHeads(store, clusterId);
      for (const number of (await heads.sequences()).toReversed()) {
        const cut = await heads.find(number);
        if (cut?.timeUs === timeUs) return cut;
      }
    }
    throw new Error(`The archive lacks the restored cut of ${printTime(timeUs)}`);
  }

  /** A cut does not show where an unavailable partition ended, so it is usable only until that partition has a transaction. */
  #isRightlyRefused({ members, others, nextTopicId }: StoredCut, messages: string): boolean {
    const named = findRefused(messages);
    const ids = new Set([...members.map(({ id }) => id), ...others.map(([id]) => id)]);
    return this.#topics
      .flatMap((name) => this.#world.witness.usableNamed(name))
      .some(
        ({ id, name, now }) =>
          named.includes(name) && id < nextTopicId && !ids.has(id) && now.hasTransactions,
      );
  }

  async #findProblem(spare: Spare, cutUs: number | undefined): Promise<string | undefined> {
    const world = this.#world;
    const logs = await spare.readAll();
    const parts: RestoredPart[] = [];
    for (const source of this.#topics.flatMap((name) => world.witness.usableNamed(name))) {
      const log = logs.get(source.whole.name)?.[source.partition ?? 0];
      if (log === undefined) return `lacks ${source}`;
      // The new cluster appends the copies of delayed records at once.
      const nextOffset = (log.records.at(-1)?.offset ?? log.firstOffset - 1) + 1;
      const part = {
        ...log,
        nextOffset: source.isCompacted ? log.nextOffset : nextOffset,
        source,
        cutUs,
      };
      const expected = withoutOmitted(
        source,
        log.records,
        (cutUs ?? Number.POSITIVE_INFINITY) - HOLD_US_MAX,
      );
      const range = { firstOffset: log.firstOffset, endOffset: nextOffset };
      const difference = source.isCompacted
        ? undefined
        : findDifference(expected, log.records, range);
      if (difference !== undefined) return `differs from ${source}: ${difference}`;
      parts.push(part);
    }
    let problem = findSplit(world, parts);
    const presence = findPresence(parts);
    for (const pipeline of world.pipelines)
      for (const part of parts.filter(({ source }) => source.whole.name === pipeline.topic))
        problem ??= await this.#findWrongInput(spare, pipeline, part, presence);
    return problem;
  }

  /** The restore must have the output of an input if, and only if, it has the input and its group will not get it again. */
  async #findWrongInput(
    spare: Spare,
    { group, isKafka, outputs }: Pipeline,
    { source, records, nextOffset }: RestoredPart,
    presence: ReadonlyMap<string, boolean>,
  ): Promise<string | undefined> {
    const position = isKafka ? await spare.kafkaOffsetOf(source.name, group) : 0;
    const unfinished = isKafka
      ? new Set(records.filter(({ offset }) => offset >= position).map(({ content }) => content))
      : await spare.drain(source.name, group, nextOffset);
    for (const input of source.between(0, source.now.logEndOffset)) {
      // Reads skip the delayed records of deleted keys, so they do not show whether the restore has this one.
      if (!presence.has(input.content) && source.mayBeCanceled(input)) continue;
      const output = outputs.of(input);
      const hasOutput = output === undefined ? false : presence.get(output);
      const wrong = (what: string) =>
        `breaks group ${group}. ${what}: ${describe(input)} of ${source}, with the output ${output}`;
      if (!presence.get(input.content)) {
        if (hasOutput) return wrong("Output without its input");
      } else if (unfinished.has(input.content)) {
        if (hasOutput) return wrong("Repeated input");
      } else if (hasOutput === false && (isKafka || !input.isDelayed)) return wrong("Lost input");
      else if (hasOutput)
        this.#world.count(
          `transactions: ${isKafka ? "offset" : "settlement"} restored with its output`,
        );
    }
    return undefined;
  }
}
