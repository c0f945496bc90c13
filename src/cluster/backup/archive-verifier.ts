import { directoryOf } from "../../archive/format/heads.ts";
import {
  loadVerification,
  readBackCluster,
  readBackTopic,
  type StepOptions,
  type Verification,
} from "../../archive/verifying/read-back.ts";
import { describeDamage } from "../../archive/verifying/verify.ts";
import { forEachOf } from "../../base/for-each.ts";
import { printFirst } from "../../base/text.ts";
import { HOUR_MS, KIB, MIB } from "../../base/units.ts";
import { waitFor } from "../../base/wait.ts";
import type { ArchiveReport, ArchiveStatus } from "../cluster-view.ts";
import type { ArchiveSession } from "./archive-session.ts";
import type { ClusterList } from "./cluster-list.ts";
import type { ContinuousCuts } from "./continuous-cuts.ts";
import type { LedArchive } from "./led-archive.ts";

/** Of all topics of a server together. */
const VERIFIED_BYTES_PER_SECOND = 8 * MIB;

/** A smaller read counts as this many bytes, which limits the rate of requests too. */
const READ_BYTES_MIN = 256 * KIB;

/** After so many bytes of a topic its progress is saved, and the next topic has its turn. */
const STEP_BYTES = 256 * MIB;

/** Known damage is checked this often: it may have expired, or an operator may have put the object back. */
const RECHECK_MS = HOUR_MS;

const RETRY_MS = 60_000;
const LOADS_MAX = 8;
const NAMED_MAX = 5;

/** What this server knows about the archive of a topic, or about the cluster's lists. */
interface Subject {
  /** Undefined: the lists. */
  readonly led: LedArchive | undefined;
  /** When this server became responsible, in microseconds since 1970. */
  readonly sinceUs: number;
  /** False until the archive has been asked for {@link verification}. */
  isKnown: boolean;
  verification: Verification | undefined;
  /** When the last step ended. */
  checkedMs: number;
  /** No attempt is made before this time. */
  retryMs: number;
}

/**
 * Reads back the archives of the topics that this server leads, slowly and again and again, so that damage is found while
 * the cluster still has the records (ADR 64). It leaves every head and every repair to the uploads.
 */
export class ArchiveVerifier {
  readonly #session: ArchiveSession;
  readonly #list: ClusterList;
  readonly #cuts: ContinuousCuts;
  #topics = new Map<LedArchive, Subject>();
  /** Undefined while another server saves the lists. */
  #lists: Subject | undefined;
  #isLoading = false;
  #isRunning = false;

  constructor(session: ArchiveSession, list: ClusterList, cuts: ContinuousCuts) {
    this.#session = session;
    this.#list = list;
    this.#cuts = cuts;
  }

  /** Starts what is due. It is called in each round of the archiver, and waits for nothing. */
  verify(topics: readonly LedArchive[], isListWriter: boolean): void {
    const before = this.#topics;
    this.#topics = new Map(topics.map((led) => [led, before.get(led) ?? this.#subjectOf(led)]));
    this.#lists = isListWriter ? (this.#lists ?? this.#subjectOf(undefined)) : undefined;
    if (this.#isLoading) return;
    this.#isLoading = true;
    const unknown = this.#subjects().filter(({ isKnown }) => !isKnown);
    void forEachOf(unknown, LOADS_MAX, (one) => this.#attempt(one, () => this.#load(one))).then(
      () => {
        this.#isLoading = false;
        return this.#run();
      },
    );
  }

  /** The location has another archive now, of which nothing is known. */
  forget(): void {
    this.#topics = new Map();
    this.#lists = undefined;
  }

  // --- Status ---

  /** Undefined unless this server leads the topic, and has read its verification from the archive. */
  statusOf(led: LedArchive | undefined): ArchiveStatus | undefined {
    const subject = led && this.#topics.get(led);
    if (subject?.isKnown !== true || !led?.isLed) return undefined;
    return { verifiedUs: this.#verifiedUs(subject), damage: subject.verification?.damage ?? [] };
  }

  /** @param topics all that this server leads, also those that the next round will add */
  report(topics: readonly LedArchive[]): ArchiveReport {
    const subjects = this.#subjects().filter(({ led }) => led?.isLed !== false);
    const times = topics.flatMap((led) => this.statusOf(led)?.verifiedUs ?? []);
    const damaged = subjects.filter(({ verification }) => verification?.damage.length);
    const overdue = subjects.filter((subject) => this.#isOverdue(subject));
    return {
      verifiedCount: times.length,
      oldestVerifiedUs: times.length === 0 ? undefined : times.reduce((a, b) => Math.min(a, b)),
      damagedCount: damaged.length,
      overdueCount: overdue.length,
      damage: describe(damaged),
    };
  }

  /** What is overdue, as the end of a sentence about this server; undefined: nothing. */
  get overdue(): string | undefined {
    const overdue = this.#subjects().filter((subject) => this.#isOverdue(subject));
    if (overdue.length === 0) return undefined;
    return `has not verified the archive of ${namesOf(overdue)} within twice the --archive-verify-interval`;
  }

  #isOverdue(subject: Subject): boolean {
    const { led, verification, sinceUs } = subject;
    if (this.#intervalMs === 0 || led?.isLed === false) return false;
    const fromUs = this.#verifiedUs(subject) ?? verification?.pass?.beganUs ?? sinceUs;
    return this.#nowUs - fromUs > Math.max(2 * this.#intervalMs, HOUR_MS) * 1_000;
  }

  /** A time in the future comes from a wrong clock, and proves nothing. */
  #verifiedUs({ verification }: Subject): number | undefined {
    const timeUs = verification?.verifiedUs;
    return timeUs !== undefined && timeUs <= this.#nowUs + HOUR_MS * 1_000 ? timeUs : undefined;
  }

  get #nowUs(): number {
    return this.#session.node.clock.wallUs();
  }

  get #intervalMs(): number {
    return this.#session.options.verifyIntervalMs ?? 0;
  }

  // --- Work ---

  #subjectOf(led: LedArchive | undefined): Subject {
    const never = { checkedMs: Number.NEGATIVE_INFINITY, retryMs: Number.NEGATIVE_INFINITY };
    return { led, sinceUs: this.#nowUs, isKnown: false, verification: undefined, ...never };
  }

  #subjects(): Subject[] {
    return [...this.#topics.values(), ...(this.#lists === undefined ? [] : [this.#lists])];
  }

  async #attempt(subject: Subject, work: () => Promise<void>): Promise<void> {
    const { clock } = this.#session.node;
    if (clock.monotonicMs() < subject.retryMs || subject.led?.isLed === false) return;
    const isDone = await this.#session.attempt("verify", subject.led?.open, work);
    if (!isDone) subject.retryMs = clock.monotonicMs() + RETRY_MS;
  }

  async #load(subject: Subject): Promise<void> {
    const { clusterId } = this.#session.node.catalogue.state;
    const directory = directoryOf(clusterId, subject.led?.open.entry.id);
    subject.verification = await loadVerification(await this.#session.store(), directory);
    subject.isKnown = true;
  }

  /** Gives every subject that is due one step, until none has a pass in progress. */
  async #run(): Promise<void> {
    if (this.#isRunning) return;
    this.#isRunning = true;
    for (let hasMore = true; hasMore && !this.#session.signal.aborted;) {
      hasMore = false;
      for (const subject of this.#subjects()) {
        const mode = this.#modeOf(subject);
        if (mode === undefined) continue;
        await this.#attempt(subject, async () => {
          await this.#step(subject, mode);
          hasMore ||= mode === "continue" && subject.verification?.pass !== undefined;
        });
      }
    }
    this.#isRunning = false;
  }

  /** Undefined: nothing is due. */
  #modeOf(subject: Subject): StepOptions["mode"] | undefined {
    const { led, isKnown, verification, checkedMs } = subject;
    const isSaved = led === undefined ? !this.#list.isUnsaved : led.archive?.head?.state;
    if (!isKnown || !isSaved) return undefined;
    const idleMs = this.#session.node.clock.monotonicMs() - checkedMs;
    if (led?.isSuspect === true && idleMs >= this.#session.options.intervalMs) return "recheck";
    // The heads were lost and began again at 1. The saved verification would make the new ones look incomplete.
    const sequence = led?.archive?.heads.sequence ?? Number.POSITIVE_INFINITY;
    const isOutdated = sequence < (verification?.head?.sequence ?? 0);
    if (isOutdated && idleMs >= this.#session.options.intervalMs) return "recheck";
    const ageUs = this.#nowUs - (this.#verifiedUs(subject) ?? Number.NEGATIVE_INFINITY);
    const isDue = verification?.pass !== undefined || ageUs >= this.#intervalMs * 1_000;
    if (isDue && this.#intervalMs > 0) return "continue";
    return verification?.damage.length && idleMs >= RECHECK_MS ? "recheck" : undefined;
  }

  async #step(subject: Subject, mode: StepOptions["mode"]): Promise<void> {
    const { node, signal } = this.#session;
    const { led, verification: before } = subject;
    const { clusterId } = node.catalogue.state;
    const store = await this.#session.store();
    const common = {
      nowUs: this.#nowUs,
      retentionMs: await this.#session.establishRetention(),
      async onRead(bytes: number) {
        const pauseMs = (1_000 * Math.max(bytes, READ_BYTES_MIN)) / VERIFIED_BYTES_PER_SECOND;
        await waitFor(node.clock, pauseMs, signal);
        signal.throwIfAborted();
      },
    };
    if (led === undefined) {
      const repair = async () => {
        this.#list.distrust();
        await this.#list.flush();
      };
      await this.#cuts.verify(common);
      subject.verification = await readBackCluster(store, clusterId, { ...common, repair });
    } else {
      // Only a comparison with the topic shows that the newest heads of a quiet topic are gone.
      if (await led.archive?.heads.isNewestLost()) {
        node.logger.error(
          "The archive has lost records of a topic; they are kept and uploaded again",
          {
            topic: led.open.entry.name,
          },
        );
        await led.repair([]);
      }
      led.isSuspect = false;
      subject.verification = await readBackTopic(store, clusterId, led.open.entry.id, {
        ...common,
        mode,
        bytesMax: () => STEP_BYTES,
        async repair(damage) {
          await led.repair(damage);
          led.isSuspect = false;
        },
      });
    }
    subject.checkedMs = node.clock.monotonicMs();
    const known = new Set(before?.damage.map(({ key }) => key));
    const lost = subject.verification?.damage.find(({ key }) => !known.has(key));
    if (lost === undefined) return;
    node.logger.error("The archive has damage that cannot be repaired", {
      ...(led && { topic: led.open.entry.name }),
      why: describeDamage(lost),
    });
  }
}

function namesOf(subjects: readonly Subject[]): string {
  const names = subjects.slice(0, NAMED_MAX).map(({ led }) => {
    return led === undefined ? "the list of topics" : `topic "${led.open.entry.name}"`;
  });
  return printFirst(names, subjects.length);
}

/** As the end of a sentence about the server. A saved verification has its worst damage first. */
function describe(damaged: readonly Subject[]): string | undefined {
  const isCurrent = ({ verification }: Subject) => Number(verification?.damage[0]?.isCurrent);
  const worstFirst = damaged.toSorted((left, right) => isCurrent(right) - isCurrent(left));
  const worst = worstFirst[0]?.verification?.damage[0];
  if (worst === undefined) return undefined;
  return `has found damage that it could not repair in the archive of ${namesOf(worstFirst)}: ${describeDamage(worst)}`;
}
