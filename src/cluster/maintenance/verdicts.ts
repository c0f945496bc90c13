/*
 * Decides what follows from a comparison of replicas (ADR 66). A difference from another replica opens a durable case.
 *
 * | what is found | what follows |
 * | --- | --- |
 * | A majority of witnesses differs from the replica here, and agrees with each other. | The replica here sets itself aside. |
 * | A majority of witnesses agrees with it where the other one differs. | It may be copied again. The case stays open. |
 * | The other replica has been set aside, or is no longer a member. | The case ends. |
 * | The other replica proves that it has the same outcomes there now, as it may after a replay. | The case ends. |
 * | The other replica is silent, out of service, or agrees only at other entries. | Nothing. |
 *
 * A witness is a replica that has computed the outcomes in question itself, and has not copied them.
 */
import { waitFor } from "../../base/wait.ts";
import { isMajority, membersOf } from "../../raft/core.ts";
import { type Contradictor, LogContradictedError } from "../../raft/errors.ts";
import type { Disagreement } from "../cluster-view.ts";
import type { LocalNode } from "../local-node.ts";
import { askStanding, type Standing } from "../peers/replica-calls.ts";
import { readCopiedIndex } from "../replicas/copy-file.ts";
import type { LocalReplica } from "../replicas/reconciler.ts";
import { type DifferencePlace, type OpenCase, OpenCases, type OtherReplica } from "./open-cases.ts";

/** An outvoted replica has this long to save its state and to transfer its leadership. */
const HANDOVER_MS = 3_000;

export const REPLICAS_DIFFER = "The replicas of a topic differ";

/** Another replica that differs from the one here. */
export interface Difference extends DifferencePlace, Pick<Contradictor, "differentOffset"> {
  readonly other: OtherReplica;
  /** Completes "the majority". */
  readonly what: string;
  /** See `Outvoted`. */
  readonly agreedOffset?: number | undefined;
  /** Whether that replica agrees with another one that differs, in the point in question. */
  agreesWith(second: OtherReplica): boolean | Promise<boolean>;
}

/** Another replica that agrees with the one here, as far as they could be compared. */
export interface Agreement {
  readonly other: OtherReplica;
  /** The last entry that was compared. */
  readonly index: number;
  /** Whether the comparison would have shown that difference, if the replica had it. */
  covers(place: DifferencePlace): boolean | Promise<boolean>;
}

/** What one comparison has found. Nothing is known about the replicas that it does not name. */
export interface Findings {
  readonly subject: OpenCase["subject"];
  readonly differences: readonly Difference[];
  readonly agreements: readonly Agreement[];
}

/** By replica ID, including the one here. A replica that has not responded has no entry. */
type Standings = ReadonlyMap<number, Standing>;

/** The other voters and learners of a partition whose servers are known. */
export function otherReplicasOf({ directory }: LocalNode, { entry, raft }: LocalReplica) {
  return [...membersOf(raft.conf)].flatMap((replicaId): OtherReplica[] => {
    const nodeId = directory.nodeOf(entry.id, replicaId);
    return nodeId === undefined || replicaId === entry.replicaId ? [] : [{ nodeId, replicaId }];
  });
}

export class Verdicts {
  readonly #node: LocalNode;
  readonly #cases: OpenCases;

  constructor(node: LocalNode) {
    this.#node = node;
    this.#cases = new OpenCases(node);
  }

  /** See `OpenCases.load`. */
  load(): Promise<void> {
    return this.#cases.load();
  }

  /** One for each replica in service here that has an open case. */
  get disagreements(): Disagreement[] {
    return this.disputed.map((replica) => {
      const nodeIds = [...new Set(this.casesOf(replica).map(({ other }) => other.nodeId))];
      return { topic: replica.entry.name, nodeIds, hasMajority: !this.isInDoubt(replica) };
    });
  }

  /** The replicas in service here that have an open case. */
  get disputed(): LocalReplica[] {
    return this.#cases.partitionIds
      .flatMap((partitionId) => this.#node.replicas.get(partitionId) ?? [])
      .filter((replica) => !replica.checkpointer.isStopped && this.casesOf(replica).length > 0);
  }

  /** At most one for each subject and other member. */
  casesOf(replica: LocalReplica): readonly OpenCase[] {
    const { entry, raft } = replica;
    const cases = this.#cases.get(entry.id, entry.replicaId);
    if (cases === "unreadable") return this.#casesAgainstAll(replica);
    // During a replay, the membership may be older than a case.
    return cases.filter(
      ({ index, other }) => raft.appliedIndex < index || membersOf(raft.conf).has(other.replicaId),
    );
  }

  /** Whether the replica differs from another one, and no majority is known to agree with it. */
  isInDoubt(replica: LocalReplica): boolean {
    return this.casesOf(replica).some(({ hasMajority }) => !hasMajority);
  }

  /** Whether the partition's replica here has an open case against that one. */
  differsFrom(partitionId: number, otherId: number): boolean {
    const replica = this.#node.replicas.get(partitionId);
    const cases = replica === undefined ? [] : this.casesOf(replica);
    return cases.some(({ other }) => other.replicaId === otherId);
  }

  /** See `REPLICA_CALLS.standing`. @throws DISK_FAILED */
  async standingOf(partitionId: number, replicaId: number): Promise<Standing> {
    const { fs, replicas } = this.#node;
    const copiedIndex = await readCopiedIndex(fs, partitionId);
    const replica = replicas.get(partitionId);
    const isOpen = replica?.entry.replicaId === replicaId;
    const cases = isOpen ? this.casesOf(replica) : [];
    return {
      isSetAside: replicas.diverged.all.some(({ topic }) => topic?.replicaId === replicaId),
      copiedIndex: isOpen ? (copiedIndex ?? replica.raft.appliedIndex) : undefined,
      cases: cases.map(({ other, copiedIndexMax, hasMajority }) => {
        return { otherId: other.replicaId, copiedIndexMax, hasMajority };
      }),
    };
  }

  /** @returns the replicas that differ from a majority which includes the one here */
  async decide(replica: LocalReplica, findings: Findings): Promise<readonly Difference[]> {
    const { entry, raft, checkpointer } = replica;
    const { subject, differences } = findings;
    if (differences.length === 0 && this.casesOf(replica).length === 0) return [];
    const standings = await this.#askStandings(replica);
    const confirmed = await confirmations(this.casesOf(replica), findings);
    if (checkpointer.isStopped) return [];

    // Another comparison may have changed the cases meanwhile, so nothing is awaited until they are replaced.
    const known = this.casesOf(replica);
    const limits = witnessLimits(replica, known, differences, standings);
    const isWitness = (replicaId: number) =>
      limits.witnessIds.includes(replicaId) &&
      // A sole voter cannot be counted twice.
      (raft.conf.voters.length === 1 ||
        (standings.get(replicaId)?.copiedIndex ?? Number.POSITIVE_INFINITY) <=
          limits.copiedIndexMax);
    const cases = [...known, ...newCases(known, findings, limits)].flatMap((one): OpenCase[] => {
      const agreeing = [entry.replicaId, ...agreeingIds(one, findings, confirmed)];
      const { replicaId } = one.other;
      if (agreeing.includes(replicaId) || standings.get(replicaId)?.isSetAside) return [];
      const supports = (voter: number) => agreeing.includes(voter) && isWitness(voter);
      // Another replica may know that the difference is older, and so disqualify a witness.
      const isStillValid = one.hasMajority && one.copiedIndexMax === limits.copiedIndexMax;
      const hasMajority = isStillValid || isMajority(raft.conf, supports);
      return [{ ...one, copiedIndexMax: limits.copiedIndexMax, hasMajority }];
    });
    await this.#cases.set(entry.id, entry.replicaId, cases);

    const opponents = differences.filter(({ other }) => isWitness(other.replicaId));
    const standingCases = cases.filter(({ other }) => isWitness(other.replicaId));
    const winner =
      (await majorityAmong(replica, opponents)) ??
      earlierMajority(replica, standingCases, standings);
    if (winner !== undefined) {
      await this.#giveUp(replica, winner);
      return [];
    }
    if (known.length === 0 && cases.length > 0) {
      const servers = cases.map(({ other }) => other.nodeId).join(", ");
      const hasMajority = cases.every((one) => one.hasMajority);
      this.#node.logger.error(REPLICAS_DIFFER, { topic: entry.name, servers, hasMajority });
    }
    const isDecided = cases.every((one) => one.subject !== subject || one.hasMajority);
    return isDecided ? differences : [];
  }

  /** Ends the cases against replicas that have left, and those whose file the operator has deleted. */
  async prune(): Promise<void> {
    await this.#cases.refresh();
    for (const partitionId of this.#cases.partitionIds) {
      const replica = this.#node.replicas.get(partitionId);
      if (replica !== undefined && this.casesOf(replica).length === 0)
        await this.#cases.set(partitionId, replica.entry.replicaId, []);
    }
  }

  /** What a replica must assume if it has lost the content of its cases. */
  #casesAgainstAll(replica: LocalReplica): OpenCase[] {
    const { appliedIndex: index, conf } = replica.raft;
    const limits = { witnessIds: [...membersOf(conf)], copiedIndexMax: 0 };
    return otherReplicasOf(this.#node, replica).map((other) => {
      return { subject: "outcomes", other, index, ...limits, hasMajority: false };
    });
  }

  async #askStandings(replica: LocalReplica): Promise<Standings> {
    const { peers, directory, errors } = this.#node;
    const { id: partitionId, replicaId: ownId } = replica.entry;
    const standings = new Map<number, Standing>();
    const note = async (replicaId: number, asked: Promise<Standing>) => {
      const standing = await asked.catch(errors.tolerate("attempt"));
      if (standing !== undefined) standings.set(replicaId, standing);
    };
    const calls = otherReplicasOf(this.#node, replica)
      .filter(({ nodeId }) => directory.isUp(nodeId) !== false)
      .map((other) => note(other.replicaId, askStanding(peers, partitionId, other)));
    await Promise.all([...calls, note(ownId, this.standingOf(partitionId, ownId))]);
    return standings;
  }

  /** Without a checkpoint, the kept files would show a replay of the journal instead of what the replica has served. */
  async #giveUp({ entry, raft, checkpointer }: LocalReplica, winner: Winner): Promise<void> {
    const { clock, errors } = this.#node;
    const { other, what, differentOffset, agreedOffset } = winner;
    let isSaved = false;
    const saving = checkpointer.checkpoint().then((isWritten) => {
      isSaved = isWritten;
    });
    const transfer = raft.role === "leader" ? raft.transferLeadership(other.replicaId) : undefined;
    const steps = [saving, transfer].map((step) => step?.catch(errors.tolerate(entry.id)));
    await waitFor(clock, HANDOVER_MS, Promise.all(steps));
    const outvoted = { agreedOffset, isSaved };
    const contradictor = { ...other, ...(differentOffset !== undefined && { differentOffset }) };
    raft.fail(new LogContradictedError(`the majority ${what}`, { ...contradictor, outvoted }));
  }
}

type WitnessLimits = Pick<OpenCase, "witnessIds" | "copiedIndexMax">;

/** The limits are those of the first difference that any replica knows, so a later comparison never widens them. */
function witnessLimits(
  { raft }: LocalReplica,
  known: readonly OpenCase[],
  differences: readonly Difference[],
  standings: Standings,
): WitnessLimits {
  const witnessIds = known[0]?.witnessIds ?? [...membersOf(raft.conf)];
  const all = [...standings.values()];
  const earlier = [...known, ...all.flatMap(({ cases }) => cases)].map((one) => one.copiedIndexMax);
  if (earlier.length > 0) return { witnessIds, copiedIndexMax: Math.min(...earlier) };
  const agreed = differences.flatMap(({ agreedIndex }) => agreedIndex ?? []);
  if (agreed.length > 0) return { witnessIds, copiedIndexMax: Math.max(...agreed) };
  // The difference may be of any age, so only the copies that are made from now on are known to follow it.
  const before = differences.map(({ index }) => index - 1);
  const copied = all.map(({ copiedIndex = 0 }) => copiedIndex);
  return { witnessIds, copiedIndexMax: Math.max(0, ...before, ...copied) };
}

function newCases(
  known: readonly OpenCase[],
  { subject, differences }: Findings,
  limits: WitnessLimits,
): OpenCase[] {
  const isKnown = ({ replicaId }: OtherReplica) =>
    known.some((one) => one.subject === subject && one.other.replicaId === replicaId);
  return differences
    .filter(({ other }) => !isKnown(other))
    .map(({ other, index, agreedIndex, offsets }) => {
      return { subject, other, index, agreedIndex, offsets, ...limits, hasMajority: false };
    });
}

/** An agreement that covers the case against `otherId`, which was opened at `index`. */
interface Confirmation {
  readonly agreement: Agreement;
  readonly otherId: number;
  readonly index: number;
}

async function confirmations(
  cases: readonly OpenCase[],
  { subject, agreements }: Findings,
): Promise<Confirmation[]> {
  const confirmed: Confirmation[] = [];
  for (const one of cases.filter((open) => open.subject === subject)) {
    const { index, other } = one;
    for (const agreement of agreements) {
      // A case that has its majority needs no further support.
      const isWanted = !one.hasMajority || agreement.other.replicaId === other.replicaId;
      if (isWanted && agreement.index >= index && (await agreement.covers(one)))
        confirmed.push({ agreement, otherId: other.replicaId, index });
    }
  }
  return confirmed;
}

/** The replicas that are now known to agree with the one here in the point of that case. */
function agreeingIds(
  { subject, other, index }: OpenCase,
  findings: Findings,
  confirmed: readonly Confirmation[],
): number[] {
  if (subject !== findings.subject) return [];
  const present = findings.differences.find((one) => one.other.replicaId === other.replicaId);
  const counts = (agreement: Agreement) =>
    (present !== undefined && agreement.index >= Math.max(index, present.index)) ||
    confirmed.some(
      (one) =>
        one.agreement === agreement && one.otherId === other.replicaId && one.index === index,
    );
  return findings.agreements.filter(counts).map((one) => one.other.replicaId);
}

type Winner = Pick<Difference, "other" | "what" | "differentOffset" | "agreedOffset">;

/** Returns a voter with which a majority agrees, if these replicas include one. */
async function majorityAmong(
  { raft }: LocalReplica,
  differences: readonly Difference[],
): Promise<Winner | undefined> {
  const isMajorityOf = (some: readonly Difference[]) =>
    isMajority(raft.conf, (voter) => some.some(({ other }) => other.replicaId === voter));
  if (!isMajorityOf(differences)) return undefined;
  for (const first of differences) {
    if (!raft.conf.voters.includes(first.other.replicaId)) continue;
    const agreeing = [];
    for (const second of differences)
      if (second === first || (await first.agreesWith(second.other))) agreeing.push(second);
    if (isMajorityOf(agreeing)) return first;
  }
  return undefined;
}

/**
 * Returns a voter of a majority in which each has decided its own case against the replica here. After a restart, or while the
 * replica lags, a comparison may no longer show the difference.
 */
function earlierMajority(
  { entry, raft }: LocalReplica,
  cases: readonly OpenCase[],
  standings: Standings,
): Winner | undefined {
  const hasDecided = (voter: number) =>
    standings
      .get(voter)
      ?.cases.some(({ otherId, hasMajority }) => otherId === entry.replicaId && hasMajority) ===
    true;
  const lost = cases.find(({ other }) => hasDecided(other.replicaId));
  if (lost === undefined || !isMajority(raft.conf, hasDecided)) return undefined;
  const { subject, other, index, offsets } = lost;
  const agreedOffset = subject === "outcomes" ? offsets?.first : undefined;
  return { other, what: `had other ${subject} up to entry ${index}`, agreedOffset };
}
