import { partitionName } from "../../../../../src/base/partitions.ts";
import { printTime } from "../../../../../src/cli/time.ts";
import { RETENTION_INTERVAL_MS } from "../cluster.ts";
import { type CommandResult, proglog, restoreNewest } from "../command-line.ts";
import type { TopicHistory } from "../history.ts";
import type { Holdings } from "./holdings.ts";
import { Expectation, findForeignRecord } from "./rule.ts";
import type { Site } from "./site.ts";
import { type RestoredLog, Spare } from "./spare.ts";

export const LATEST = Number.POSITIVE_INFINITY;

/** Time in which a restored topic compacts what it is going to. */
const COMPACTION_MS = 3 * RETENTION_INTERVAL_MS;

/** What an operator asks `proglog restore` for. */
export interface Request {
  /** Undefined: all topics. */
  readonly name?: string | undefined;
  /** Only this partition of that topic. */
  readonly partition?: number | undefined;
  readonly untilUs: number;
  /** With `--inexact` and `--allow-missing`. */
  readonly acceptsLoss?: boolean;
  /** Nothing that the restore needs was damaged or removed. */
  readonly mustSucceed?: boolean;
}

/** Runs before the attempt that is judged. It gets the function that runs the command. */
type Prelude = (
  run: (interrupted: AbortSignal) => Promise<CommandResult>,
  spare: Spare,
) => Promise<void>;

/**
 * Restores an archive into a new cluster with `proglog restore`, reads the result through the API, and applies the rule.
 * @param holdings of a copy of the archive
 * @returns whether the command has succeeded
 */
export async function drill(
  site: Site,
  holdings: Holdings,
  request: Request,
  prelude?: Prelude,
): Promise<boolean> {
  const { world } = site;
  const { name, partition, untilUs, acceptsLoss, mustSucceed } = request;
  const expected = new Expectation(world, holdings);
  const words = ["restore", holdings.dir];
  if (name === undefined) words.push("--access");
  else words.push(partition === undefined ? name : partitionName(name, partition));
  words.push("--keep-records", "--undo-deletions");
  if (untilUs !== LATEST) words.push(`--until=${printTime(untilUs)}`);
  if (acceptsLoss) words.push("--inexact", "--allow-missing");
  const spare = new Spare(world, site.newName("spare"));
  await spare.start();
  let messages = "";
  const run = async (interrupted: AbortSignal) => {
    const result = await restoreNewest(world, spare.host, words, { interrupted });
    messages += result.messages;
    return result;
  };
  await prelude?.(run, spare);
  const { exitCode, rows, messages: lastMessages } = await run(new AbortController().signal);
  const report = (text: string) =>
    world.report(`proglog ${words.join(" ")} exits with ${exitCode}${text}`);
  await world.sleep(COMPACTION_MS);
  const [found, tokens] = [await spare.readAll(), await spare.tokenNames()];

  // A command that fails for one topic still reports the others as restored.
  const names = new Set(rows.flatMap(({ topic }) => topic ?? []));
  const all = () => expected.requiredTopics(untilUs).map(({ whole }) => whole.name);
  const required = name === undefined ? all() : [name];
  for (const one of exitCode === 0 ? new Set([...names, ...required]) : names) {
    // Without an intact head or list, the command knows only the ID of a topic.
    const ids = world.witness.named(one).map(({ id }) => `ID ${id} `);
    const isAbout = (line: string) => mentions(line, one) || ids.some((id) => line.includes(id));
    // Nothing names a topic that has lost all of its objects and the list.
    const isUnknown = holdings.objects.every(({ topicId }) => !ids.includes(`ID ${topicId} `));
    if (acceptsLoss && isUnknown && messages.includes("choice of topics may be out of date"))
      continue;
    const said = messages.split("proglog: ").filter(isAbout);
    const problem = findProblem(expected, request, one, found.get(one), said.join(""));
    if (problem !== undefined) report(`, and ${problem}`);
  }
  if (exitCode !== 0) {
    const isNamed = (one: string) => names.has(one) || mentions(lastMessages, one);
    const isOfArchive = names.size === 0 && lastMessages.includes(holdings.dir);
    if (mustSucceed) report(`, although nothing that it needs was lost: ${lastMessages}`);
    else if (lastMessages === "" || (name !== undefined && !isNamed(name) && !isOfArchive))
      report(`, and does not say what it lacks: ${lastMessages}`);
    world.count("archive: restore refused");
  } else {
    if (name === undefined) {
      const problem = site.tokens.findProblem(holdings, tokens);
      if (problem !== undefined && !(acceptsLoss && /token/i.test(messages)))
        report(`, and ${problem}`);
    }
    const how = `${name === undefined ? "of everything" : "by name"}${untilUs === LATEST ? "" : " --until"}`;
    world.count(acceptsLoss ? "archive: restore that accepts losses" : `archive: restore ${how}`);
  }
  spare.close();
  return exitCode === 0;
}

/** Restores everything into a cluster without access control. The source has tokens, so no record may end up unprotected. */
export async function drillOpenCluster(site: Site, { dir }: Holdings): Promise<void> {
  const { world } = site;
  const words = ["restore", dir, ...world.pick([[], ["--inexact"], ["--inexact", "--access"]])];
  const spare = new Spare(world, site.newName("spare"), true);
  await spare.start();
  const { exitCode, rows } = await proglog(world, spare.host, words);
  if (rows.length > 0 && (await spare.isOpen()))
    world.report(
      `proglog ${words.join(" ")} exits with ${exitCode}, and anyone can read the records`,
    );
  spare.close();
}

export function mentions(text: string, topic: string): boolean {
  return new RegExp(`(^|[\\s"])${topic}(~\\d+)?($|[\\s":,.])`).test(text);
}

/** @param said the command's messages about this topic */
function findProblem(
  expected: Expectation,
  { partition, untilUs, acceptsLoss }: Request,
  name: string,
  logs: readonly (RestoredLog | undefined)[] | undefined,
  said: string,
): string | undefined {
  const isLossAccepted =
    acceptsLoss === true &&
    /may differ|lacks|left out|cannot be restored|no (intact )?backup/.test(said);
  if (logs === undefined) return isLossAccepted ? undefined : `omits topic ${name}`;
  const compare = (source: TopicHistory, at: number) => {
    if (at !== (partition ?? at)) return undefined;
    const log = logs[at];
    if (log === undefined) return `the copy of ${source} cannot be read`;
    const difference = isLossAccepted
      ? findForeignRecord(source, log)
      : expected.findDifference(source, log, untilUs, said);
    return difference && `the copy of ${source} differs: ${difference}`;
  };
  const problems = expected
    .sourcesOf(name, isLossAccepted ? undefined : untilUs)
    .filter(({ length }) => length === logs.length)
    .map((partitions) => partitions.map(compare).find((problem) => problem !== undefined));
  if (problems.includes(undefined)) return undefined;
  return problems.join("; ") || `has restored a topic ${name} that did not have this name then`;
}
