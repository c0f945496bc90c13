import { type ArchivedCut, cutHeads } from "../../archive/cuts/archived-cuts.ts";
import { CutCheck } from "../../archive/cuts/cut-check.ts";
import { CutWriter, SERIES_MS_MAX } from "../../archive/cuts/cut-writer.ts";
import { findLatestOfAll } from "../../archive/cuts/latest-cut.ts";
import type { CheckOptions } from "../../archive/verifying/verify.ts";
import type { CutReport } from "../cluster-view.ts";
import type { Cuts } from "../cuts/cuts.ts";
import type { CutSurvey } from "../cuts/messages.ts";
import type { ArchiveSession } from "./archive-session.ts";
import { CutProgress } from "./cut-progress.ts";

/** Time between surveys while no cut waits for uploads. */
const IDLE_SURVEY_MS = 10_000;

const LOAD_RETRY_MS = 60_000;

/** Adds consistent cuts to the continuous archive while transactions run. The writer of the list of topics does so, and a server that stops. */
export class ContinuousCuts {
  readonly #session: ArchiveSession;
  readonly #cuts: Cuts;
  #series: { readonly writer: CutWriter; readonly beginMs: number } | undefined;
  #last: ArchivedCut | undefined;
  #saving: Promise<boolean> | undefined;
  #progress: CutProgress;
  #nextSurveyMs = 0;
  #nextLoadMs = 0;

  constructor(session: ArchiveSession, cuts: Cuts) {
    this.#session = session;
    this.#cuts = cuts;
    this.#progress = new CutProgress(session.node);
  }

  get report(): CutReport | undefined {
    return this.#progress.report;
  }

  /** Brings the report up to date. The writer calls it every second. */
  async watch(): Promise<void> {
    const nowMs = this.#session.node.clock.monotonicMs();
    if (this.#progress.awaitsUploads || nowMs >= this.#nextSurveyMs) await this.#survey();
    // The surveys must continue while the store does not respond.
    if (this.#progress.hasTransactions && nowMs >= this.#nextLoadMs) void this.#load();
  }

  /** Reads the latest cuts back. If one is damaged or lost, the next round saves a new one. @throws what the store throws */
  async verify(options: CheckOptions): Promise<void> {
    if (this.#last === undefined) return;
    const { catalogue, logger } = this.#session.node;
    const { clusterId } = catalogue.state;
    const { number: last } = this.#last;
    const usable = this.#progress.usable?.number ?? last;
    const store = await this.#session.store();
    const newest = Math.max(last, await cutHeads(store, clusterId).lastFrom(last));
    const check = await CutCheck.open(store, clusterId, { ...options, isFull: true });
    for (const number of new Set([newest, usable])) {
      const { cut, damage } = await check.check(number);
      if (cut !== undefined && damage.length === 0) continue;
      logger.error("A consistent cut in the archive is damaged or lost; saving a new one", {
        cut: number,
        ...(damage[0] && { key: damage[0].key }),
      });
      return this.distrust();
    }
  }

  /** The archive may have lost objects, so the next cut is due and reuses none. */
  distrust(): void {
    this.#series = undefined;
    this.#last = undefined;
    this.#progress = new CutProgress(this.#session.node);
    this.#nextSurveyMs = 0;
    this.#nextLoadMs = 0;
  }

  /** Saves a cut if one is due, or joins the one in progress. @returns false if it has failed */
  save(): Promise<boolean> {
    this.#saving ??= this.#session
      .attempt("cut", undefined, () => this.#save())
      .finally(() => {
        this.#saving = undefined;
      });
    return this.#saving;
  }

  /** Saves a cut with all transactions that have been committed by now. */
  async flush(): Promise<void> {
    await this.#saving;
    await this.save();
  }

  async #survey(): Promise<ReadonlyMap<string, CutSurvey>> {
    const progress = this.#progress;
    this.#nextSurveyMs = this.#session.node.clock.monotonicMs() + IDLE_SURVEY_MS;
    const surveys = await this.#cuts.survey();
    progress.observe([...surveys.values()]);
    return surveys;
  }

  async #load(): Promise<void> {
    const { catalogue, clock } = this.#session.node;
    const progress = this.#progress;
    this.#nextLoadMs = Number.POSITIVE_INFINITY;
    const isDone = await this.#session.attempt("find-cut", undefined, async () => {
      const store = await this.#session.store();
      const { cut, partitions } = await findLatestOfAll(store, catalogue.state.clusterId);
      progress.load(cut, partitions);
    });
    if (!isDone && progress === this.#progress)
      this.#nextLoadMs = clock.monotonicMs() + LOAD_RETRY_MS;
  }

  async #save(): Promise<void> {
    const surveys = await this.#survey();
    if (!this.#isDue([...surveys.values()])) return;
    const store = await this.#session.store();
    const beginMs = this.#session.node.clock.monotonicMs();
    if (this.#series === undefined || beginMs - this.#series.beginMs >= SERIES_MS_MAX)
      this.#series = { writer: new CutWriter(store, this.#cuts), beginMs };
    const { writer } = this.#series;
    const taken = await this.#cuts.takeOn(surveys.keys(), {
      isWanted: (one) => !writer.hasState(one),
    });
    const cut = await writer.write(taken);
    if (this.#series?.writer !== writer) return;
    this.#last = cut;
    this.#progress.add(cut);
  }

  /** The last cut stays valid for as long as all of its partitions are quiet. */
  #isDue(surveys: readonly CutSurvey[]): boolean {
    const last = this.#last;
    if (!surveys.some(({ used }) => used.some(({ lastUseUs }) => lastUseUs > 0))) return false;
    if (last === undefined) return true;
    const { members, others } = last.stored;
    const ledCount = surveys.reduce((sum, one) => sum + one.ledCount, 0);
    // After a restart, a server no longer reports a partition that transactions have only read.
    const reported = new Set(surveys.flatMap(({ used }) => used.map(({ id }) => id)));
    const isSaved = ({ id, isLed, lastUseUs }: CutSurvey["used"][number]) =>
      !isLed || lastUseUs === 0 || last.member(id)?.lastUseUs === lastUseUs;
    return (
      ledCount !== members.length + others.length ||
      members.some(
        ({ id, isQuiet }) => !isQuiet || !reported.has(id) || last.endOffsetOf(id) === undefined,
      ) ||
      !surveys.every(({ used }) => used.every(isSaved))
    );
  }
}
