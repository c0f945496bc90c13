import type { ActorContext } from "../actor-context.ts";
import type { TopicHistory } from "../history.ts";

/** The commit of one offset. */
export interface Commit {
  /** Unique. It is sent as the metadata of the offset, so that a fetched offset names its commit. */
  readonly id: string;
  readonly topic: TopicHistory;
  readonly offset: number;
  /** Rises whenever the partition is given to a member. Generations would not do: a group without members forgets them. */
  readonly tenure: number;
  /** A member had begun a later tenure before this was sent. */
  readonly isOutdated: boolean;
  readonly sentUs: number;
  /** When the coordinator responded, whatever it said. */
  answeredUs: number;
  /** When it was acknowledged, or first fetched. */
  visibleUs: number;
  isRefused: boolean;
  wasFetched: boolean;
}

const NEVER = Number.POSITIVE_INFINITY;

/** Checks that the committed offsets of one group never go back, and that no refused commit takes effect. */
export class Commits {
  readonly #world: ActorContext;
  readonly #group: string;
  readonly #commits = new Map<string, Commit>();
  readonly #tenures = new Map<TopicHistory, number>();

  constructor(world: ActorContext, group: string) {
    this.#world = world;
    this.#group = group;
  }

  /** A member begins to consume a partition. */
  acquired(topic: TopicHistory, tenure: number): void {
    this.#tenures.set(topic, Math.max(tenure, this.#tenures.get(topic) ?? 0));
  }

  add(fields: Pick<Commit, "topic" | "offset" | "tenure">): Commit {
    const commit = {
      ...fields,
      id: `commit-${this.#commits.size + 1}`,
      sentUs: this.#world.nowUs,
      isOutdated: fields.tenure < (this.#tenures.get(fields.topic) ?? 0),
      answeredUs: NEVER,
      visibleUs: NEVER,
      isRefused: false,
      wasFetched: false,
    };
    this.#commits.set(commit.id, commit);
    return commit;
  }

  answered(commit: Commit, outcome: "acknowledged" | "refused" | "unknown"): void {
    commit.answeredUs = this.#world.nowUs;
    commit.isRefused = outcome === "refused";
    if (outcome === "acknowledged") this.#show(commit);
    if (outcome === "acknowledged" && commit.isOutdated)
      this.#world.report(`Group ${this.#group} has accepted ${describe(commit)} of a former owner`);
    if (commit.isRefused && commit.isOutdated) this.#world.count("Kafka: former owner fenced");
    if (commit.isRefused && commit.wasFetched)
      this.#world.report(`Group ${this.#group} had ${describe(commit)}, which is refused`);
  }

  /** Checks the result of an OffsetFetch that was sent at `sinceUs`. */
  fetched(topic: TopicHistory, offset: number, metadata: string, sinceUs: number): void {
    const found = offset === -1 ? undefined : this.#commits.get(metadata);
    const problem = this.#problemOf(topic, offset, found, sinceUs);
    if (problem !== undefined) {
      const what = found === undefined ? "" : ` from ${describe(found)}`;
      this.#world.report(
        `Group ${this.#group} has offset ${offset} in ${topic}${what}: ${problem}`,
      );
    }
    if (found === undefined) return;
    found.wasFetched = true;
    if (found.topic === topic) this.#show(found);
    this.#world.count(`Kafka: ${found.topic === topic ? "committed" : "restored"} offset fetched`);
  }

  /** Whether the group has committed an offset at or after this one. */
  hasReached(topic: TopicHistory, offset: number): boolean {
    return this.#visibleBefore(topic, NEVER).some((commit) => commit.offset >= offset);
  }

  #show(commit: Commit): void {
    commit.visibleUs = Math.min(commit.visibleUs, this.#world.nowUs);
  }

  #problemOf(topic: TopicHistory, offset: number, found: Commit | undefined, sinceUs: number) {
    const visible = this.#visibleBefore(topic, sinceUs);
    const { origin } = topic;
    if (origin !== undefined) visible.push(...this.#visibleBefore(origin.source, origin.savedUs));
    if (offset === -1) return visible[0] && `it has lost ${describe(visible[0])}`;
    if (found === undefined) return "nobody has committed it";
    if (found.isRefused) return "that was refused";
    const isInherited = found.topic !== topic;
    if (isInherited && origin === undefined) return "that belongs to another topic";
    // A restore lowers an offset to the end of its records, and so may an earlier restore of its source.
    const isRight = isInherited
      ? offset <= Math.min(found.offset, topic.moments[0]?.nextOffset ?? 0)
      : offset === found.offset;
    if (!isRight) return "that has another offset";
    const later = visible.find((other) => precedes(found, other));
    return later && `that was replaced by ${describe(later)}`;
  }

  #visibleBefore(topic: TopicHistory, timeUs: number): Commit[] {
    return [...this.#commits.values()].filter((one) => {
      return one.topic === topic && one.visibleUs < timeUs;
    });
  }
}

/** A commit without a response may take effect at any time, until a later owner has taken over. */
function precedes(first: Commit, second: Commit): boolean {
  if (first.topic !== second.topic) return first.topic.id < second.topic.id;
  if (Math.min(first.answeredUs, first.visibleUs) < second.sentUs) return true;
  return first.tenure < second.tenure;
}

function describe({ id, offset, topic }: Commit): string {
  return `${id} (offset ${offset} of ${topic})`;
}
