import type { ServerConnection } from "../../../../../src/cli/server-connection.ts";
import type { Machine } from "../../../../../src/testing/sim-machine.ts";
import type { ActorContext } from "../actor-context.ts";
import { ARCHIVE_DIR, BACKUP_DIR } from "../archives.ts";
import { ARCHIVE_INTERVAL_MS, type Host } from "../cluster.ts";
import { proglog } from "../command-line.ts";
import type { TopicHistory } from "../history.ts";
import { createTopic } from "../topics.ts";
import { Holdings } from "./holdings.ts";
import { Tokens } from "./tokens.ts";

/** A cluster without faults that reports no problem has archived what is older than this. */
export const LAG_MS = 4 * ARCHIVE_INTERVAL_MS;

/** The cluster under attack, with its archives and the tools of its operator. */
export class Site {
  readonly world: ActorContext;
  readonly host: Host;
  readonly admin: ServerConnection;
  readonly tokens: Tokens;
  /** It is replaced when the archive moves. */
  continuous: Holdings;
  readonly manual: Holdings;
  /** Topics that were trimmed beyond the end of the continuous archive, which may therefore lack some of their times. */
  readonly overtaken = new Set<TopicHistory>();
  #nameCount = 0;

  constructor(world: ActorContext) {
    this.world = world;
    this.host = world.cluster.addHost("archivist");
    this.admin = this.host.services(world.cluster.administratorToken);
    this.tokens = new Tokens(world, this.admin);
    this.continuous = new Holdings(world, ARCHIVE_DIR);
    this.manual = new Holdings(world, BACKUP_DIR);
  }

  newName(prefix: string): string {
    this.#nameCount += 1;
    return `${prefix}-${this.#nameCount}`;
  }

  /** The archive as it is now, in a directory of its own. */
  snapshot(holdings: Holdings): Holdings {
    return holdings.copyTo(this.newName(holdings.dir));
  }

  /** Runs `proglog backup`, and notes what it reports as saved. @returns why it has failed */
  async backUp(holdings: Holdings, names: readonly string[] = [], ...flags: string[]) {
    const { world } = this;
    const fromUs = world.nowUs;
    const before = world.witness.usable;
    const words = ["backup", holdings.dir, ...names, ...flags];
    if (holdings.damage.length > 0) words.push("--verify");
    const { exitCode, rows, messages } = await proglog(world, this.host, words);
    const isOfAll = exitCode === 0 && names.length === 0;
    const topics = world.witness.topics.filter((topic) => {
      const isListed = isOfAll && before.includes(topic) && !topic.isDeleting;
      return (
        (isListed && this.#isSettled(topic, fromUs)) ||
        rows.some((row) => row["topicId"] === `${topic.id}`)
      );
    });
    holdings.assurances.push({ fromUs, byUs: world.nowUs, topics, isOfAll });
    return exitCode === 0 ? undefined : messages;
  }

  /** Repeats {@link backUp} until it succeeds. */
  insistOnBackup(holdings: Holdings, names: readonly string[] = [], ...flags: string[]) {
    const step = () => this.backUp(holdings, names, ...flags);
    return this.world.insist(`back up to ${holdings.dir}`, step, true);
  }

  /**
   * Asks for the status of the cluster. If that shows no problem of the archive, the archive must be up to date.
   * @param fromUs at least {@link LAG_MS} ago; no server and no link has failed since
   * @returns the problems
   */
  async askStatus(fromUs: number, holdings = this.continuous): Promise<string | undefined> {
    const { world } = this;
    const { value, failure } = await world.attempt(() => this.admin.cluster.getStatus({}));
    if (failure !== undefined) return failure.message;
    // These say that older backups are lost, but not that the archive is behind.
    const isOfLoss = (text: string) => /was emptied|could not repair/.test(text);
    const problems = value.problems
      .map(({ message }) => message)
      .filter((text) => holdings.damage.length === 0 || !isOfLoss(text));
    if (problems.some((text) => /archiv/i.test(text))) return problems.join("; ");
    const topics = world.witness.usable.filter((one) => one.createdUs < fromUs && !one.isDeleting);
    holdings.assurances.push({ fromUs, byUs: world.nowUs, topics, isOfAll: true });
    world.trace("the archive is reported up to date");
    return undefined;
  }

  /** Creates a topic with a new name and a few records. @param like the standing topic whose settings it gets */
  async addTopic(like = "chats"): Promise<TopicHistory> {
    const { world } = this;
    const name = this.newName("extra");
    await createTopic(world, this.admin, name, like);
    while (world.witness.usableNamed(name).length === 0) await world.sleep(50);
    const topic = world.pick(world.witness.usableNamed(name));
    await this.append(topic, 3);
    return topic;
  }

  /**
   * Appends one batch, which may fail.
   * @param paddingBytes the size of a header that each record gets
   */
  async append(topic: TopicHistory, count: number, paddingBytes = 0): Promise<void> {
    const { world } = this;
    const keys = [..."abcdefgh"].filter((key) => topic.mayHold(key)).slice(0, 2);
    const batch = Array.from({ length: count }, () =>
      world.ledger.add(topic.whole.name, keys.length > 0 ? world.pick(keys) : ""),
    );
    const headers =
      paddingBytes > 0 ? [{ name: "padding", value: new Uint8Array(paddingBytes) }] : [];
    const records = batch.map(({ id, key }) => ({
      key: Buffer.from(key),
      value: Buffer.from(id),
      headers,
    }));
    const request = { topic: topic.name, topicId: BigInt(topic.id), records };
    const { failure } = await world.attempt(() => this.admin.log.produce(request));
    if (failure === undefined) for (const sent of batch) world.ledger.acknowledge(sent);
  }

  async trim(topic: TopicHistory, before: number): Promise<void> {
    topic.trimmedTo = Math.max(topic.trimmedTo, before);
    if (before > (this.continuous.writtenEnds().get(topic.id) ?? 0)) this.overtaken.add(topic);
    this.world.trace(`trim ${topic} to ${before}`);
    const request = { topic: topic.name, topicId: BigInt(topic.id), beforeOffset: BigInt(before) };
    await this.world.attempt(() => this.admin.topics.trimTopic(request));
  }

  /** Asks for a transfer of leadership, which may fail. */
  async transfer(topic: string, to?: Machine): Promise<void> {
    const request = { topic, serverId: to?.nodeId ?? "" };
    await this.world.attempt(() => this.admin.cluster.transferLeadership(request));
  }

  /** A replica may open a new topic before the server that answers a listing knows it. */
  #isSettled({ createdUs }: TopicHistory, timeUs: number): boolean {
    return createdUs < timeUs - LAG_MS * 1_000;
  }
}
