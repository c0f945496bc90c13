import type { ArchivedCut } from "../../archive/cuts/archived-cuts.ts";
import type { ArchivedTopic } from "../../archive/format/partition-archive.ts";
import type { CutReport } from "../cluster-view.ts";
import type { CutSurvey } from "../cuts/messages.ts";
import type { LocalNode } from "../local-node.ts";

/** Beyond this count, cuts in the middle are forgotten, which can only overstate the age. */
const PENDING_MAX = 8;
const NAMED_MAX = 10;

/** Finds out from surveys which saved cut is the latest usable one, and what the later ones wait for. */
export class CutProgress {
  usable: ArchivedCut | undefined;
  /** True once the cuts of earlier writers are known. */
  #isLoaded = false;
  readonly #node: LocalNode;
  /** The partitions that transactions have used or read, by ID. An unavailable one keeps its last values. */
  readonly #partitions = new Map<number, Omit<CutSurvey["used"][number], "id">>();
  /** The cuts after the usable one, the oldest first. */
  #pending: ArchivedCut[] = [];
  /** When the usable cut was taken, or was last seen to have all transactions. */
  #currentMs = 0;
  #isCurrent = false;
  #hasSeenAll = false;

  constructor(node: LocalNode) {
    this.#node = node;
  }

  get hasTransactions(): boolean {
    return this.#transactional().length > 0;
  }

  /** True if an upload can make a later cut usable. */
  get awaitsUploads(): boolean {
    return this.#pending.some((cut) => this.#lackedBy(cut).length === 0);
  }

  /** Undefined if it is not known whether the cluster has transactions. */
  get report(): CutReport | undefined {
    if (!this.hasTransactions)
      return this.#hasSeenAll ? { state: "unneeded", delaying: [], delayingCount: 0 } : undefined;
    const { catalogue, clock } = this.#node;
    const ids = this.#isCurrent ? [] : this.#delaying();
    const names = ids.flatMap((id) => catalogue.state.byId(id)?.name ?? []).sort();
    const delay = { delaying: names.slice(0, NAMED_MAX), delayingCount: names.length };
    if (!this.#isLoaded) return { state: "unknown", ...delay };
    if (this.usable === undefined) return { state: "missing", ...delay };
    const { number, stored } = this.usable;
    const ageMs = this.#isCurrent ? 0 : Math.max(1, clock.monotonicMs() - this.#currentMs);
    const latest = { number, timeUs: stored.timeUs, ageMs };
    return { state: this.#isCurrent ? "current" : "behind", latest, ...delay };
  }

  /** Adds what the archive has from earlier writers. */
  load(cut: ArchivedCut | undefined, partitions: readonly ArchivedTopic[]): void {
    for (const { topicId, state } of partitions) {
      if (state?.transactions === undefined || this.#partitions.has(topicId)) continue;
      const { lastUseUs } = state.transactions;
      this.#partitions.set(topicId, { isLed: false, lastUseUs, archivedEnd: state.nextOffset });
    }
    // This server may have missed an unavailable partition, so only the archive's choice counts.
    if (this.usable !== undefined) this.#pending.unshift(this.usable);
    this.usable = undefined;
    if (cut !== undefined) this.#use(cut);
    this.#isLoaded = true;
    this.#advance();
  }

  add(cut: ArchivedCut): void {
    this.#pending = [...this.#pending.filter((one) => this.#lackedBy(one).length === 0), cut];
    if (this.#pending.length > PENDING_MAX) this.#pending.splice(PENDING_MAX / 2, 1);
    this.#advance();
  }

  observe(surveys: readonly CutSurvey[]): void {
    const partitions = this.#partitions;
    for (const [id, known] of partitions) partitions.set(id, { ...known, isLed: false });
    const byId = Map.groupBy(
      surveys.flatMap(({ used }) => used),
      ({ id }) => id,
    );
    for (const [id, replicas] of byId) {
      const furthest = replicas.reduce((a, b) => (a.archivedEnd >= b.archivedEnd ? a : b));
      partitions.set(id, replicas.find(({ isLed }) => isLed) ?? furthest);
    }
    const ledCount = surveys.reduce((sum, one) => sum + one.ledCount, 0);
    this.#hasSeenAll =
      surveys.length > 0 && ledCount >= this.#node.catalogue.state.clientEntries().length;
    this.#advance();
  }

  #advance(): void {
    for (const id of this.#partitions.keys()) if (this.#isDeleted(id)) this.#partitions.delete(id);
    const reached = this.#pending.findLast(
      (cut) => this.#lackedBy(cut).length === 0 && this.#awaitedBy(cut).length === 0,
    );
    if (reached !== undefined) this.#use(reached);
    this.#isCurrent = this.#transactional().every(([id, { isLed, lastUseUs }]) => {
      const member = this.usable?.member(id);
      return isLed && member?.isQuiet && member.lastUseUs === lastUseUs;
    });
    if (this.#isCurrent) this.#currentMs = this.#node.clock.monotonicMs();
  }

  #use(cut: ArchivedCut): void {
    const { clock } = this.#node;
    this.usable = cut;
    this.#pending = this.#pending.filter(({ number }) => number > cut.number);
    this.#currentMs = clock.monotonicMs() - Math.max(0, clock.wallUs() - cut.stored.timeUs) / 1_000;
  }

  #delaying(): number[] {
    const [oldest, newest] = [this.#pending[0], this.#pending.at(-1)];
    if (oldest === undefined || newest === undefined) return [];
    return [...new Set([...this.#awaitedBy(oldest), ...this.#lackedBy(newest)])];
  }

  /** The partitions that were unavailable for the cut. */
  #lackedBy(cut: ArchivedCut): number[] {
    return this.#neededBy(cut).filter((id) => cut.endOffsetOf(id) === undefined);
  }

  /** The partitions whose archives end before the cut. */
  #awaitedBy(cut: ArchivedCut): number[] {
    const archivedEndOf = (id: number) => this.#partitions.get(id)?.archivedEnd ?? 0;
    return this.#neededBy(cut).filter((id) => (cut.endOffsetOf(id) ?? 0) > archivedEndOf(id));
  }

  #neededBy({ members }: ArchivedCut): number[] {
    const ids = [...members.map(({ id }) => id), ...this.#transactional().map(([id]) => id)];
    return ids.filter((id) => !this.#isDeleted(id));
  }

  #transactional() {
    return [...this.#partitions].filter(([, { lastUseUs }]) => lastUseUs > 0);
  }

  #isDeleted(id: number): boolean {
    return this.#node.catalogue.state.wasDeleted(id);
  }
}
