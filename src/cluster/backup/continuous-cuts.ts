import type { ArchivedCut } from "../../archive/cuts/archived-cuts.ts";
import { CutWriter, SERIES_MS_MAX } from "../../archive/cuts/cut-writer.ts";
import type { Cuts } from "../cuts/cuts.ts";
import type { CutSurvey } from "../cuts/messages.ts";
import type { ArchiveSession } from "./archive-session.ts";

/** Adds consistent cuts to the continuous archive while transactions run. The writer of the list of topics does so, and a server that stops. */
export class ContinuousCuts {
  readonly #session: ArchiveSession;
  readonly #cuts: Cuts;
  #series: { readonly writer: CutWriter; readonly beginMs: number } | undefined;
  #last: ArchivedCut | undefined;
  #saving: Promise<boolean> | undefined;

  constructor(session: ArchiveSession, cuts: Cuts) {
    this.#session = session;
    this.#cuts = cuts;
  }

  /** The archive may have lost objects, so the next cut is due and reuses none. */
  distrust(): void {
    this.#series = undefined;
    this.#last = undefined;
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

  async #save(): Promise<void> {
    const surveys = await this.#cuts.survey();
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
    if (this.#series?.writer === writer) this.#last = cut;
  }

  /** The last cut stays valid for as long as all of its partitions are quiet. */
  #isDue(surveys: readonly CutSurvey[]): boolean {
    const last = this.#last;
    if (!surveys.some(({ used }) => used.some(({ lastUseUs }) => lastUseUs > 0))) return false;
    if (last === undefined) return true;
    const { members, others } = last.stored;
    const ledCount = surveys.reduce((sum, one) => sum + one.ledCount, 0);
    const isSaved = ({ id, isLed, lastUseUs }: CutSurvey["used"][number]) =>
      !isLed || lastUseUs === 0 || last.member(id)?.lastUseUs === lastUseUs;
    return (
      ledCount !== members.length + others.length ||
      members.some(({ id, isQuiet }) => !isQuiet || last.endOffsetOf(id) === undefined) ||
      !surveys.every(({ used }) => used.every(isSaved))
    );
  }
}
