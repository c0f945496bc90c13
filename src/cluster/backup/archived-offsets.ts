import type { PartitionArchive } from "../../archive/format/partition-archive.ts";
import { hasReason } from "../../base/errors.ts";
import { waitFor } from "../../base/wait.ts";
import type { ProposedCommand } from "../../topics/state/commands.ts";
import type { ArchivedRange } from "../peers/peers.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import type { ArchiveMembership } from "./archive-membership.ts";
import type { ArchiveSession } from "./archive-session.ts";
import { archivedEndOf, type LedArchive } from "./led-archive.ts";

const PROPOSAL_BYTES = 256;

/** Retention waits no longer for the store, because a full disk may need it for other topics. */
const CONFIRM_MS = 5_000;

/** How far each topic is archived: records it in the topic's replicated state, and tells retention what it may remove. */
export class ArchivedOffsets {
  readonly #session: ArchiveSession;
  readonly #membership: ArchiveMembership;
  readonly #led: ReadonlyMap<number, LedArchive>;
  /** By topic: the proposal in flight. */
  readonly #recording = new Map<number, Promise<void>>();
  /** Confirmations that have timed out, and still wait for the store. */
  #overdueCount = 0;

  constructor(
    session: ArchiveSession,
    membership: ArchiveMembership,
    led: ReadonlyMap<number, LedArchive>,
  ) {
    this.#session = session;
    this.#membership = membership;
    this.#led = led;
  }

  /** The archive has the records below this offset. Infinite if neither the cluster nor this server has an archive. */
  of({ entry, machine }: LocalReplica): number {
    const { archiveId, generation } = this.#session.node.catalogue.state.archive;
    const { archived } = machine.state;
    const own = this.#led.get(entry.id)?.endOffset;
    // The catalogue on this server may be behind the topic.
    if (archiveId === "" && archived.generation <= generation)
      return this.#session.isConfigured ? (own ?? 0) : Number.POSITIVE_INFINITY;
    const recorded = archived.generation === generation ? archived.endOffset : 0;
    return this.#membership.hasClusterArchive ? Math.min(recorded, own ?? recorded) : recorded;
  }

  /** As {@link of}, but with an upload that has not been recorded yet. */
  knownTo(led: LedArchive): number {
    const recorded = this.of(led.open);
    return this.#membership.isOutsider ? recorded : (led.endOffset ?? recorded);
  }

  unarchivedCount(led: LedArchive): number {
    return acknowledgedFrom(led.open, this.knownTo(led));
  }

  /** Proposes what this leader knows, if the topic's state says something else. A failure is left to the next call. */
  record(led: LedArchive): Promise<void> | undefined {
    const { id } = led.open.entry;
    if (!this.#recording.has(id) && this.#commandFor(led) !== undefined) {
      const recording = this.#record(led).catch(this.#session.node.errors.tolerate("attempt"));
      this.#recording.set(
        id,
        recording.finally(() => this.#recording.delete(id)),
      );
    }
    return this.#recording.get(id);
  }

  async #record(led: LedArchive): Promise<void> {
    const options = { bytes: PROPOSAL_BYTES, makesRoom: true };
    for (let command = this.#commandFor(led); command; command = this.#commandFor(led)) {
      const { kind } = await led.open.raft.propose(command, options);
      if (kind !== "archived") return;
    }
  }

  #commandFor({ open, endOffset: own, isLed }: LedArchive): ProposedCommand | undefined {
    if (own === undefined || !isLed || !this.#membership.hasClusterArchive) return undefined;
    const { generation } = this.#session.node.catalogue.state.archive;
    const { archived, nextOffset } = open.machine.state;
    const endOffset = Math.min(own, nextOffset);
    const recorded = archived.generation === generation ? archived.endOffset : 0;
    return endOffset === recorded ? undefined : { kind: "archived", generation, endOffset };
  }

  /**
   * Looks whether the archive still has these records, immediately before they are removed from their topic. A server
   * without the cluster's archive asks one that has it.
   *
   * @returns false if it lacks some of them, or if that cannot be found out now
   */
  async confirm(topic: LocalReplica, firstOffset: number, endOffset: number): Promise<boolean> {
    if (this.of(topic) === Number.POSITIVE_INFINITY) return true;
    if (this.#overdueCount > 0) return false;
    let isConfirmed: boolean | undefined;
    const asking = this.#ask({ topicId: topic.entry.id, firstOffset, endOffset })
      // The uploads report a store that fails, and the status a server that is down.
      .catch(this.#session.node.errors.tolerate("attempt"))
      .then((answer) => {
        isConfirmed = answer ?? false;
      });
    await waitFor(this.#session.node.clock, CONFIRM_MS, asking);
    if (isConfirmed !== undefined) return isConfirmed && this.of(topic) >= endOffset;
    this.#overdueCount += 1;
    void asking.then(() => {
      this.#overdueCount -= 1;
    });
    return false;
  }

  /** Answers {@link confirm} of another server. */
  async confirmForPeer(range: ArchivedRange): Promise<boolean> {
    if (!this.#session.isConfigured || !(await this.#membership.check())) return false;
    if (!this.#membership.hasClusterArchive) return false;
    return await hasRange(await this.#session.openArchive(range.topicId), range);
  }

  async #ask(range: ArchivedRange): Promise<boolean> {
    const { node, signal } = this.#session;
    if (this.#membership.isOutsider) {
      const [nodeId] = this.#membership.others();
      if (nodeId === undefined) return false;
      return await node.peers.confirmArchived(nodeId, range, { timeoutMs: CONFIRM_MS, signal });
    }
    const led = this.#led.get(range.topicId);
    const archive = led?.archive;
    // A new leader first compares the archive with the topic.
    if (led === undefined || archive === undefined || !led.isLed) return false;
    if (archivedEndOf(archive) < range.endOffset) return false;
    if (await hasRange(archive, range)) return true;
    node.logger.error("The archive has lost records of a topic; they are kept and uploaded again", {
      topic: led.open.entry.name,
    });
    led.distrust();
    return false;
  }
}

/** The records from `offset` on, including those that an open transaction holds back, but not its own. */
export function acknowledgedFrom({ machine }: LocalReplica, offset: number): number {
  const { startOffset, nextOffset, transactions } = machine.state;
  return transactions.countCommitted(Math.max(startOffset, offset), nextOffset);
}

/** True if the head that is known here, and the parts with these offsets, are still in the store. */
async function hasRange(
  archive: PartitionArchive,
  { firstOffset, endOffset }: ArchivedRange,
): Promise<boolean> {
  const { head, heads } = archive;
  const { sequence } = heads;
  if (head === undefined || archivedEndOf(archive) < endOffset) return false;
  const isListed = (await heads.lastFrom(sequence)) >= sequence;
  const { parts } = head.renewal ?? head;
  try {
    // A listing may be older than the head.
    if (!isListed) await heads.at(sequence);
    await archive.checkParts(
      parts.filter(({ first, end }) => first < endOffset && end > firstOffset),
    );
    return true;
  } catch (error) {
    if (!hasReason(error, "ARCHIVE_DAMAGED")) throw error;
    return false;
  }
}
