/** Chooses the restores that are tried on an archive, and knows which of them must succeed. */
import { ARCHIVE_DIR } from "../archives.ts";
import type { TopicHistory } from "../history.ts";
import { drill, LATEST } from "./drill.ts";
import { checkEveryTime } from "./every-time.ts";
import type { Holdings } from "./holdings.ts";
import { firstOffsetOf } from "./objects.ts";
import { Expectation } from "./rule.ts";
import type { Site } from "./site.ts";
import { checkVerification } from "./verification.ts";

export class Audit {
  readonly #site: Site;
  readonly #holdings: Holdings;
  readonly #expected: Expectation;
  readonly #isContinuous: boolean;

  /** @param holdings of a copy of the archive */
  constructor(site: Site, holdings: Holdings) {
    this.#site = site;
    this.#holdings = holdings;
    this.#expected = new Expectation(site.world, holdings);
    this.#isContinuous = holdings.dir.startsWith(ARCHIVE_DIR);
  }

  /** Restores everything, one topic, and one of them at the time of a record. */
  async run(): Promise<void> {
    const { world } = this.#site;
    await checkVerification(this.#site, this.#holdings, this.#isComplete);
    await this.restoreAll();
    const saved = world.witness.topics.filter((topic) => this.#expected.isSaved(topic));
    const damaged = saved.filter((topic) => this.#damageOf(topic).length > 0);
    const used = saved.filter(({ entries }) => entries.all.length > 0);
    if (used.length === 0) return;
    await this.restore(world.pick(used), LATEST);
    const topic = world.pick(damaged.length > 0 && world.chance(0.6) ? damaged : used);
    const untilUs = topic.entries.all[world.integer(0, topic.entries.all.length)]?.timeUs ?? LATEST;
    const acceptsLoss = world.chance(damaged.length > 0 ? 0.4 : 0.1);
    if (acceptsLoss || world.chance(0.3)) {
      const name = world.chance(0.5) ? topic.whole.name : undefined;
      await drill(this.#site, this.#holdings, { name, untilUs, acceptsLoss });
    } else await this.restore(topic, untilUs);
  }

  async restoreAll(): Promise<void> {
    await drill(this.#site, this.#holdings, { untilUs: LATEST, mustSucceed: this.#isComplete });
  }

  /** Whether the archive was reported up to date after all damage and all changes of topics. */
  get #isComplete(): boolean {
    const { world } = this.#site;
    const last = this.#holdings.assurancesOfAll.at(-1);
    return (
      last !== undefined &&
      this.#holdings.damage.every(({ timeUs }) => timeUs < last.fromUs) &&
      world.witness.topics.every((topic) =>
        topic.isDeleting
          ? topic.deletedUs < last.fromUs
          : last.topics.includes(topic) && this.#mustRestore(topic, LATEST),
      )
    );
  }

  async restore(topic: TopicHistory, untilUs: number): Promise<void> {
    const mustSucceed = this.#mustRestore(topic, untilUs);
    await drill(this.#site, this.#holdings, { name: topic.whole.name, untilUs, mustSucceed });
    if (!mustSucceed || this.#holdings.damage.length === 0) return;
    const isRepaired = this.#damageOf(topic).length > 0;
    this.#site.world.count(`archive: restore ${isRepaired ? "after a repair" : "beside damage"}`);
  }

  async checkEveryTime(): Promise<void> {
    for (const topic of this.#site.world.witness.topics) {
      const mustSucceed = (untilUs: number) => this.#mustRestore(topic, untilUs);
      await checkEveryTime(this.#site, this.#holdings, topic, mustSucceed);
    }
  }

  #damageOf({ siblings }: TopicHistory) {
    return this.#holdings.damage.filter(({ topicId }) => siblings.some(({ id }) => id === topicId));
  }

  /** Whether a restore by name must succeed, at the time of one of the topic's records or without a time. */
  #mustRestore(topic: TopicHistory, untilUs: number): boolean {
    const { witness, cluster } = this.#site.world;
    const namesakes = witness.named(topic.whole.name).filter(({ whole }) => whole !== topic.whole);
    const mayBeMeant = (other: TopicHistory) =>
      untilUs === LATEST
        ? other.id > topic.id
        : cluster.hasHadWrongClock || this.#damageOf(other).length > 0;
    if (namesakes.some(mayBeMeant)) return false;
    return topic.siblings.every((one) => {
      const last = this.#holdings.assurancesOf(one).at(-1);
      const damage = this.#holdings.damage.filter(({ topicId }) => topicId === one.id);
      // An assurance that follows damage says that it has been repaired.
      if (last === undefined || damage.some(({ timeUs }) => timeUs >= last.fromUs)) return false;
      if (untilUs === LATEST) return true;
      const { firstOffset, compactedTo } = one.before(last.byUs);
      // The cluster cannot replace a head, or records that it has removed.
      const isLost = damage.some(
        (object) =>
          object.kind !== "part" || compactedTo > 0 || firstOffsetOf(object) < firstOffset,
      );
      // Retention and compaction wait for the continuous archive, but not for `proglog backup`.
      const hasGap = this.#isContinuous
        ? this.#site.overtaken.has(one)
        : one.now.firstOffset > 0 || one.now.compactedTo > 0;
      return !isLost && !hasGap;
    });
  }
}
