import { EXIT } from "../../../../../src/base/command-errors.ts";
import { partitionName } from "../../../../../src/base/partitions.ts";
import { printTime } from "../../../../../src/cli/time.ts";
import type { Feature, Saved } from "../actor-context.ts";
import { ARCHIVE_DIR, BACKUP_DIR } from "../archives.ts";
import { type CommandResult, restoreNewest } from "../command-line.ts";
import { findCutUs, findSplit, type RestoredPart } from "../cuts/cut-check.ts";
import { Entries } from "../entries.ts";
import type { Layout, TopicHistory } from "../history.ts";
import { judgeRestore, type RestoreRequest, type RestoreVerdict } from "../restore-check.ts";
import { deleteTopic, STANDING_TOPICS, tidyTopics } from "../topics.ts";

/** An interrupted restore continues when it is run again. */
const ATTEMPTS_MAX = 3;

interface Plan {
  readonly dir: string;
  /** Undefined: all topics. */
  readonly name: string | undefined;
  /** The name for `--as`; undefined: the restore replaces the topics, which are deleted first. */
  readonly copy: string | undefined;
  readonly untilUs: number;
  /** The restore must use the backup of that time, and no earlier cut. */
  readonly usesBackup?: boolean;
}

/** Runs `proglog restore`. Each restored topic must equal its source at the requested time. */
export const restores = ({ replacesTopics }: { replacesTopics: boolean }): Feature => ({
  counts: [
    ...["restore of all topics", "restore over a deleted name", "restore --as", "restore --until"],
    ...[
      "restore from a backup",
      "restore from the continuous archive",
      "restore of an older topic of the name",
    ],
    ...[
      "restore of a compacted topic",
      "restore of a compacted topic --until",
      "restore of a group",
      "restore to a consistent cut",
      "restore --ignore-cuts",
      "restore of a partitioned topic",
      "restore of a partitioned topic --until",
      "restore refused as inexact",
      "restore at the end of the retention",
    ],
  ],
  create(world) {
    const host = world.cluster.addHost("restore");
    const admin = host.services(world.cluster.administratorToken);
    let copyCount = 0;
    const newCopy = () => {
      copyCount += 1;
      return `copy-${copyCount}`;
    };

    const choose = (): Plan | undefined => {
      const dir = world.pick([BACKUP_DIR, ARCHIVE_DIR]);
      const saved = world.saved.filter(
        (one) => one.dir === dir && STANDING_TOPICS.includes(one.topic.whole.name),
      );
      if (saved.length === 0) return undefined;
      const weighted = [...saved, ...saved.filter(({ topic }) => topic.isCompacted)];
      const { topic, byUs } = world.pick(weighted);
      const latest = Number.POSITIVE_INFINITY;
      const anyUs = world.integer(topic.createdUs, Math.min(topic.deletedUs, world.nowUs));
      const untilUs = world.pick([latest, latest, byUs, byUs, anyUs]);
      if (replacesTopics && world.chance(0.1))
        return { dir, name: undefined, copy: undefined, untilUs };
      return {
        dir,
        name: topic.whole.name,
        copy: !replacesTopics || world.chance(0.55) ? newCopy() : undefined,
        untilUs,
      };
    };

    const count = (
      { dir, name, copy, untilUs }: Plan,
      topic: TopicHistory,
      source: TopicHistory,
    ) => {
      const { firstOffset, nextOffset, groups } = topic.moments[0] ?? topic.now;
      if (firstOffset === nextOffset) return;
      const until = Number.isFinite(untilUs) ? " --until" : "";
      if (name === undefined) world.count("restore of all topics");
      world.count(copy === undefined ? "restore over a deleted name" : "restore --as");
      world.count(
        dir === BACKUP_DIR ? "restore from a backup" : "restore from the continuous archive",
      );
      if (until !== "") world.count("restore --until");
      if (topic.isCompacted) world.count(`restore of a compacted topic${until}`);
      if (topic.partition !== undefined) world.count(`restore of a partitioned topic${until}`);
      if (groups.size > 0) world.count("restore of a group");
      const isBetween = ({ whole }: TopicHistory) =>
        whole.id > source.whole.id && whole.id < topic.whole.id;
      if (world.witness.named(source.whole.name).some(isBetween)) {
        world.count("restore of an older topic of the name");
      }
    };

    /** @returns why nothing was restored */
    const restore = async (plan: Plan): Promise<string | undefined> => {
      const { dir, name, copy, untilUs, usesBackup } = plan;
      const keepsRecords = world.chance(0.2);
      const words = ["restore", dir, ...(name === undefined ? [] : [name])];
      if (copy !== undefined) words.push(`--as=${copy}`);
      if (Number.isFinite(untilUs)) words.push(`--until=${printTime(untilUs)}`);
      words.push(keepsRecords ? "--keep-records" : "--yes", "--undo-deletions");
      // The topics have transactions, so only this flag leads to the rules for topics without them.
      const ignoresCuts = usesBackup || world.chance(0.4);
      if (ignoresCuts) words.push("--ignore-cuts");
      const line = `proglog ${words.join(" ")}`;

      for (const topic of copy === undefined ? world.witness.usable : []) {
        const own = topic.whole.name;
        if (topic.isFirst && own === (name ?? own) && own !== "default")
          await deleteTopic(world, admin, topic);
      }
      const saved = world.saved.filter((one) => one.dir === dir);
      const request: RestoreRequest = { name, untilUs, keepsRecords, saved };
      const verdicts = new Map<TopicHistory, RestoreVerdict>();
      /** By restored topic. All of its partitions must come from one source. */
      const excluded = new Map<Layout, Set<Layout>>();
      const parts: RestoredPart[] = [];
      let messages = "";
      const onMessage = (text: string) => {
        messages += text;
      };
      world.witness.onRestored = (topic, records) => {
        // Nobody appends to this topic, and it cannot be deleted, so it is restored into itself.
        if (topic.name === "default" && topic.now.nextOffset === 0) return;
        const others = excluded.get(topic.whole) ?? new Set();
        excluded.set(topic.whole, others);
        const cutUs = findCutUs(messages, name ?? topic.whole.name);
        const verdict = judgeRestore(
          topic,
          records,
          { ...request, cutUs },
          world.witness.named(name ?? topic.whole.name),
          others,
        );
        const { source, endOffset, difference, savedUs = 0 } = verdict;
        verdicts.set(topic, verdict);
        world.trace(`restored ${topic} from ${source}`);
        if (difference === undefined) {
          topic.entries = new Entries(verdict.entries);
          if (source !== undefined) parts.push({ ...topic.now, source, records, cutUs });
          topic.origin = source && { source, savedUs };
          if (source !== undefined) topic.inheritRemovals(source, endOffset);
          const stateEnd = source?.mayHaveGaps ? source.before(savedUs).nextOffset : endOffset;
          topic.copies = new Entries(
            source?.copies
              .between(0, endOffset)
              .map((one) =>
                one.offset >= stateEnd && !topic.copies.get(one.offset)
                  ? { ...one, isUnrestored: true }
                  : one,
              ),
          );
        } else
          world.report(
            `${line} has restored ${topic}, which differs from ${source}: ${difference}`,
          );
      };
      const results: CommandResult[] = [];
      const isInterrupted = () =>
        results.at(-1)?.exitCode === EXIT.unavailable ||
        world.witness.topics.some(({ isRestoring, isDeleted }) => isRestoring && !isDeleted);
      do results.push(await restoreNewest(world, host, words, { onMessage }));
      while (results.length < ATTEMPTS_MAX && isInterrupted());

      const restored = new Set(Array.from(verdicts.keys(), (topic) => topic.name)).add("default");
      for (const { topic: whole = "", partition } of results.flatMap(({ rows }) => rows)) {
        const topic = partition === undefined ? whole : partitionName(whole, Number(partition));
        if (!restored.has(topic))
          world.report(`${line} reports topic ${topic}, and has not restored it`);
      }
      const isBackupTime = saved.some(
        (one) => one.topic.whole.name === name && one.isBackupTime && one.byUs === untilUs,
      );
      // Of a continuous archive only one backup of each hour is kept.
      const mustBeExact = !Number.isFinite(untilUs) || (isBackupTime && dir === BACKUP_DIR);
      if (mustBeExact && messages.includes("as it was at"))
        world.report(`${line} refuses the time of a backup: ${messages}`);
      else if (messages.includes("as it was at")) world.count("restore refused as inexact");
      const isClean = results.length === 1 && results[0]?.exitCode === 0;
      for (const [topic, verdict] of isClean ? verdicts : []) {
        const problem = findPartitionProblem(topic, verdict, messages);
        if (problem !== undefined) world.report(`${line} has restored ${topic} ${problem}`);
      }
      const atCut = parts.filter(({ cutUs }) => cutUs !== undefined);
      const isWarned = !isClean || messages.includes("restored only in part");
      const split = findSplit(world, isWarned ? atCut : parts);
      if (split !== undefined) world.report(`${line} ${split}`);
      if (atCut.length > 0) world.count("restore to a consistent cut");
      if (ignoresCuts && isClean) world.count("restore --ignore-cuts");
      for (const [topic, { source }] of verdicts) {
        if (source !== undefined) count(plan, topic, source);
        await world.inspect(topic);
      }
      if (isClean && verdicts.size > 0 && copy !== undefined && name !== undefined)
        await world.useCopy(copy, name);
      await tidyTopics(world, admin);
      return verdicts.size > 0 ? undefined : messages;
    };

    /** Backups whose time is known exactly. */
    let backups: readonly Saved[] = [];

    return {
      async beforeExpiry() {
        const deleted = backups.filter(({ topic }) => topic.isDeleted);
        const compacted = backups.filter(({ topic }) => topic.isCompacted);
        for (const some of [backups, deleted, compacted].filter(({ length }) => length > 0)) {
          const { dir, topic, byUs: untilUs } = world.pick(some);
          const why = await restore({
            dir,
            name: topic.whole.name,
            copy: newCopy(),
            untilUs,
            usesBackup: true,
          });
          if (why === undefined) world.count("restore at the end of the retention");
          else
            world.report(
              `The backup of ${topic} at ${printTime(untilUs)} has expired early: ${why}`,
            );
        }
      },
      run: () =>
        world.repeat(500, 3_000, async () => {
          const plan = choose();
          if (plan !== undefined) await world.operators.run(() => restore(plan));
        }),
      async finish() {
        backups = world.saved.filter(({ dir, topic, isBackupTime }) => {
          return dir === BACKUP_DIR && isBackupTime && STANDING_TOPICS.includes(topic.whole.name);
        });
        for (const name of STANDING_TOPICS) {
          const plan = { dir: ARCHIVE_DIR, name, untilUs: Number.POSITIVE_INFINITY };
          await world.insist(`restore ${name}`, () => restore({ ...plan, copy: newCopy() }));
        }
      },
    };
  },
});

/** A command that succeeds has restored all partitions, with the same settings, and has named those that end early. */
function findPartitionProblem(
  topic: TopicHistory,
  { isEarlier }: RestoreVerdict,
  messages: string,
): string | undefined {
  const missing = topic.siblings.find(({ isRestoring }) => isRestoring);
  if (missing !== undefined) return `without ${missing}`;
  const limits = topic.siblings.map(({ recordLimits: [first] }) => first);
  if (new Set(limits).size > 1) return `with different settings in its partitions: ${limits}`;
  const isTold = messages.includes("end at an earlier snapshot");
  return isEarlier && !isTold ? "to an earlier time, and has not said so" : undefined;
}
