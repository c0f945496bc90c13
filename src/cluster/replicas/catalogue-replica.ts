import type { Abortable } from "../../base/abortable.ts";
import { rethrowBug } from "../../base/bugs.ts";
import { MalformedBytesError, NewerFormatError } from "../../base/bytes.ts";
import { assertShared, ProglogError } from "../../base/errors.ts";
import { FEATURE_LEVEL, LEVEL_FLOOR, LEVELS, levelRefusal } from "../../base/features.ts";
import { DAY_MS } from "../../base/units.ts";
import {
  type CatalogueCommand,
  decodeCatalogueCommand,
  encodeCatalogueCommand,
  type ProposedCatalogueCommand,
} from "../../metadata/catalogue-commands.ts";
import {
  CATALOGUE_PARTITION_ID,
  CATALOGUE_REPLICA_ID,
  type CatalogueOutcome,
  CatalogueState,
} from "../../metadata/catalogue-state.ts";
import { differentAccess, lostChange } from "../../metadata/lost-changes.ts";
import { ENTRY_COMMAND } from "../../raft/entries.ts";
import type { Captured, DurableStateMachine, Loss } from "../../raft/state-machine.ts";
import { topicDir } from "../../storage/layout.ts";
import { refusalError } from "../../topics/definitions/errors.ts";
import { CLUSTER_TOPIC_NAME } from "../../topics/definitions/names.ts";
import type { ClockWatch } from "../clock-watch.ts";
import type { NodeContext, NodeListener } from "../context.ts";
import { Checkpointer, type FoundReplica } from "./checkpointer.ts";
import {
  addReplica,
  confIn,
  fromTheStart,
  KNOWS_NOTHING,
  loadCheckpoint,
  type ReplicaBeginning,
  readSaved,
  restoreCommit,
  settlePending,
} from "./replica-files.ts";

/** Only these may be proposed while old data waits for the floor, because the operator may return to the old executable. */
const KINDS_OF_ALL_RELEASES: ReadonlySet<ProposedCatalogueCommand["kind"]> = new Set([
  "found",
  "addServer",
  "updateServer",
  "removeServer",
  "place",
  "left",
  "raise",
] as const);

const PROPOSAL_BYTES = 1_024;
const SUBMIT_TIMEOUT_MS = 5_000;
const PADDING_MAX = 64;

const partitionId = CATALOGUE_PARTITION_ID;

export type CatalogueCheckpointer = Checkpointer<
  CatalogueOutcome,
  ProposedCatalogueCommand,
  Catalogue
>;

/** What became of a command that was not refused. */
export type AcceptedOutcome = Exclude<CatalogueOutcome, { readonly kind: "refused" }>;

/** The catalogue of the cluster: its state and its replica here, and the way to the server that leads it. */
export class CatalogueClient {
  /** Empty until the replica here is open, or has got the leader's snapshot. */
  readonly state: CatalogueState;
  /** Called before the leader's snapshot replaces a diverged state, with the tokens and grants that differ, if any do. */
  beforeOverwrite = async (_cause: string, _names: readonly string[]): Promise<void> => {};
  readonly #context: NodeContext;
  #replica: CatalogueCheckpointer | undefined;

  constructor(state: CatalogueState, context: NodeContext) {
    this.state = state;
    this.#context = context;
  }

  /**
   * Makes the replica here. A crash on the way leaves one that is made again.
   * @param firstTopicId where ids of topics begin in a cluster that this server founds; else the leader sends the state
   */
  async create(replicaId: number, firstTopicId?: number): Promise<void> {
    if (firstTopicId !== undefined) this.state.become(new CatalogueState(firstTopicId));
    const begins = beginningOf(replicaId);
    await addReplica(this.#context, { partitionId, replicaId }, begins, this.state.encode(), true);
    this.#open({ ...begins, partitionId, replicaId, isUnsaved: false });
  }

  /**
   * Opens the replica here at its checkpoint. What the journal has beyond it is not applied yet.
   *
   * @param firstTopicId where ids of topics began when this program made the directory
   * @throws STORE_CORRUPT when the checkpoint is lost and the journal does not have everything
   */
  async open(replicaId: number, firstTopicId: number): Promise<void> {
    const { journal, logger } = this.#context;
    const dir = topicDir(partitionId);
    await settlePending(this.#context, { partitionId, replicaId });
    const checkpoint = await loadCheckpoint(this.#context, { partitionId, replicaId });
    const firstIndex = journal.firstIndex(replicaId);
    if (checkpoint !== undefined && checkpoint !== "damaged") {
      const { appliedIndex, appliedTerm, state } = checkpoint;
      if (firstIndex > appliedIndex + 1) throw lost(dir, firstIndex);
      const conf = confIn(checkpoint.confState);
      this.state.become(readSaved("the cluster metadata", () => readCatalogue(state)));
      await this.#restoreCommit(replicaId, appliedIndex);
      this.#open({ partitionId, replicaId, appliedIndex, appliedTerm, conf, isUnsaved: false });
      return;
    }
    const begins = beginningOf(replicaId);
    if (firstIndex !== begins.appliedIndex + 1) throw lost(dir, firstIndex);
    logger.warn(
      "The checkpoint of the cluster metadata is missing or corrupt; recovering it from the journal",
      { dir },
    );
    // In a directory that is older than random first ids the topics have lower ones.
    const ids = journal.replicas().map((replica) => replica.partitionId);
    const isRandom = ids.every((id) => id === partitionId || id >= firstTopicId);
    this.state.become(new CatalogueState(isRandom ? firstTopicId : 1));
    this.#open({ ...begins, partitionId, replicaId, isUnsaved: true });
  }

  #open(found: FoundReplica): void {
    const machine = new Catalogue(this.state, this.#context, (later) => this.#lostIn(later));
    this.#replica = new Checkpointer(this.#context, machine, {
      ...found,
      name: "the cluster metadata",
      // What was acknowledged about topics and servers is soon known wherever it is asked for.
      tellsCommitAtOnce: true,
      // It is small, and what it says of topics and servers is needed to recover what a power cut took.
      isAlwaysSynced: true,
      // Often only the empty entries of elections were lost, which must not cost a server.
      mayBeOverwritten: true,
    });
  }

  async #lostIn(later: CatalogueState): Promise<string | undefined> {
    const { replicaId, raft } = this.replica;
    const { divergence } = raft;
    const lost = lostChange(this.state, later, divergence !== undefined);
    if (lost !== undefined || divergence === undefined) return lost;
    // A follower learns of a commit after the client does.
    const { state } = await this.#lookAhead(replicaId, raft.appliedIndex);
    const names = differentAccess(state.access, later.access);
    if (names.length > 0) await this.beforeOverwrite(divergence.cause, names);
    return undefined;
  }

  /** Applies the journal's entries after `appliedIndex` to a copy of the state, committed or not, until `isDone`. */
  async #lookAhead(
    replicaId: number,
    appliedIndex: number,
    isDone = (_state: CatalogueState) => false,
  ) {
    const state = CatalogueState.decode(this.state.encode());
    for await (const { index, kind, payload } of this.#context.journal.entries(
      replicaId,
      appliedIndex + 1,
    )) {
      try {
        if (kind === ENTRY_COMMAND) state.apply(decodeCatalogueCommand(payload));
      } catch (error) {
        // Applying the entry in earnest skips it, or reports it.
        if (!(error instanceof MalformedBytesError)) throw error;
      }
      if (isDone(state)) return { state, doneIndex: index };
    }
    return { state, doneIndex: 0 };
  }

  /** A topic's replica in the journal proves that the entry which created it was committed. */
  async #restoreCommit(replicaId: number, appliedIndex: number): Promise<void> {
    const { journal } = this.#context;
    const ofTopics = journal.replicas().filter((replica) => replica.partitionId !== partitionId);
    const newestId = ofTopics.reduce((max, replica) => Math.max(max, replica.replicaId), 0);
    const hasNewest = (state: CatalogueState) => state.nextReplicaId > newestId;
    if (appliedIndex === 0 || hasNewest(this.state)) return;
    const { doneIndex } = await this.#lookAhead(replicaId, appliedIndex, hasNewest);
    await restoreCommit(journal, replicaId, doneIndex);
  }

  /** Adds some of `count` entries to the leader's log, with commands that are refused and so change nothing. */
  async padLeaderLog(count: number): Promise<void> {
    const length = Math.min(count, PADDING_MAX);
    const command = { kind: "target", topicId: partitionId, replicationFactor: 0 } as const;
    await Promise.all(Array.from({ length }, () => this.submit(command).catch(rethrowBug)));
  }

  /** False before this server has founded a cluster or joined one. */
  get isOpen(): boolean {
    return this.#replica !== undefined;
  }

  get replica(): CatalogueCheckpointer {
    assertShared(this.#replica !== undefined, "The catalogue is not open yet");
    return this.#replica;
  }

  /** This server leads `_cluster`, and knows all that was committed before. */
  get isLedHere(): boolean {
    return this.#replica?.raft.isLeaderReady === true;
  }

  get isOnlyVoter(): boolean {
    return this.replica.raft.isOnlyVoter;
  }

  get isStale(): boolean {
    return this.replica.raft.freshness.isStale;
  }

  /** Resolves when everything that was committed before the call is applied here. @throws NO_QUORUM */
  confirm(caller?: Abortable): Promise<void> {
    return this.replica.raft.readIndex(caller);
  }

  /**
   * Proposes to the replica here.
   * @param options.topic the one that the command is about, for errors
   * @throws NOT_LEADER when it does not lead; what the catalogue refuses the command for
   */
  async propose(
    command: ProposedCatalogueCommand,
    options: {
      readonly topic?: string;
      readonly caller?: Abortable | undefined;
      readonly makesRoom?: boolean;
      /** The size of a command that may be large. */
      readonly extraBytes?: number;
    } = {},
  ): Promise<AcceptedOutcome> {
    const { topic = CLUSTER_TOPIC_NAME, extraBytes = 0, ...waiting } = options;
    const bytes = PROPOSAL_BYTES + extraBytes;
    const outcome = await this.replica.raft.propose(command, { bytes, ...waiting });
    if (outcome.kind === "refused") throw refusalError(outcome, topic);
    return outcome;
  }

  /** Proposes wherever the catalogue is led, and drops the outcome. @throws NO_QUORUM while no leader is known */
  async submit(command: ProposedCatalogueCommand): Promise<void> {
    if (this.replica.raft.role === "leader") {
      await this.propose(command);
      return;
    }
    const { directory, peers } = this.#context;
    const leader = directory.leaderOf(this.replica);
    if (leader === undefined) {
      throw new ProglogError("NO_QUORUM", "Cannot change the cluster: it has no leader", {
        metadata: { outcome: "none" },
      });
    }
    const bytes = encodeCatalogueCommand({ ...command, clockUs: 0 });
    await peers.propose(leader.nodeId, bytes, { timeoutMs: SUBMIT_TIMEOUT_MS });
  }
}

export function foreignOutcome({ kind }: AcceptedOutcome): ProglogError {
  return new ProglogError("INTERNAL", `A command returned the unexpected outcome ${kind}`);
}

type FindLost = (later: CatalogueState) => Promise<string | undefined>;

/** The catalogue as a state machine: all of it is in its checkpoint, it has no other files. */
class Catalogue implements DurableStateMachine<CatalogueOutcome, ProposedCatalogueCommand> {
  readonly state: CatalogueState;
  readonly isDiskFull = false;
  readonly canCapture = true;
  readonly #listener: Pick<NodeListener, "catalogueChanged">;
  readonly #clockWatch: ClockWatch;
  readonly #findLost: FindLost;

  constructor(state: CatalogueState, { listener, clockWatch }: NodeContext, findLost: FindLost) {
    this.#findLost = findLost;
    this.state = state;
    this.#listener = listener;
    this.#clockWatch = clockWatch;
  }

  /** A deletion can be stored only after all earlier entries. */
  makesRoom(): boolean {
    return true;
  }

  encode(commands: readonly ProposedCatalogueCommand[], clockUs: number): Uint8Array {
    const [command] = commands;
    assertShared(
      command !== undefined && commands.length === 1,
      "A catalogue entry has one command",
    );
    if (command.kind === "access") {
      const earliestUs = Math.min(...this.#clockWatch.otherTimesUs(DAY_MS));
      if (earliestUs < clockUs)
        return encodeCatalogueCommand({ ...command, kind: "accessInDoubt", earliestUs, clockUs });
    }
    return encodeCatalogueCommand({ ...command, clockUs });
  }

  levelRefusal({ kind }: ProposedCatalogueCommand): ProglogError | undefined {
    if (KINDS_OF_ALL_RELEASES.has(kind)) return undefined;
    const level = kind === "split" ? LEVELS.splits : LEVEL_FLOOR;
    return levelRefusal(this.state.featureLevel, level, `replicate the command "${kind}"`);
  }

  canShare(): boolean {
    return false;
  }

  apply(payload: Uint8Array): readonly CatalogueOutcome[] {
    const command = decodeCatalogueCommand(payload);
    const outcome = this.state.apply(command);
    refuseNewer(this.state);
    if (outcome.kind !== "refused") {
      this.#listener.catalogueChanged(changedPartitions(command, outcome));
    }
    return [outcome];
  }

  canApply(): boolean {
    return true;
  }

  async whenCanApply(): Promise<void> {}

  isReadyFor(): boolean {
    return true;
  }

  async whenReadyFor(): Promise<void> {}

  async written(): Promise<void> {}

  async splitTrimmed(): Promise<void> {}

  capture(state = this.state.encode()): Captured {
    return { startOffset: 0, nextOffset: 0, extent: { segments: [] }, state };
  }

  async lostIn(state: Uint8Array): Promise<Loss | undefined> {
    const what = await this.#findLost(readCatalogue(state));
    return what === undefined ? undefined : { what };
  }

  async prepare(state: Uint8Array): Promise<Captured> {
    readCatalogue(state);
    return this.capture(state);
  }

  adopt({ state }: Captured): void {
    this.state.become(readCatalogue(state));
    this.#listener.catalogueChanged(undefined);
  }

  captureTrim(): undefined {
    return undefined;
  }

  async sync(): Promise<void> {}

  async freeBefore(): Promise<void> {}

  async close(): Promise<void> {}
}

/** See `NodeListener.catalogueChanged`. */
function changedPartitions(
  command: CatalogueCommand,
  outcome: CatalogueOutcome,
): readonly number[] | undefined {
  if ("entries" in outcome) return outcome.entries.map(({ id }) => id);
  if ("entry" in outcome) return [outcome.entry.id];
  if ("partitionId" in command) return [command.partitionId];
  if ("topicId" in command) return [command.topicId];
  if (command.kind === "accessInDoubt") return [];
  return command.kind === "access" || outcome.kind === "kafkaChanged" ? [] : undefined;
}

/**
 * Reads the state in a snapshot.
 * @throws MalformedBytesError; NewerFormatError also for a feature level that is not known here
 */
function readCatalogue(bytes: Uint8Array): CatalogueState {
  const state = CatalogueState.decode(bytes);
  refuseNewer(state);
  return state;
}

/** @throws NewerFormatError when the others may write what this program cannot read */
function refuseNewer({ featureLevel }: CatalogueState): void {
  if (featureLevel <= FEATURE_LEVEL) return;
  throw new NewerFormatError(
    `The feature level is ${featureLevel}, but this version supports only up to ${FEATURE_LEVEL}`,
  );
}

/** The founder's replica begins with the cluster, every other one later. */
function beginningOf(replicaId: number): ReplicaBeginning {
  return replicaId === CATALOGUE_REPLICA_ID ? fromTheStart([replicaId], []) : KNOWS_NOTHING;
}

function lost(dir: string, firstIndex: number): ProglogError {
  return new ProglogError(
    "STORE_CORRUPT",
    `Cannot open the cluster metadata: "${dir}/checkpoint" is missing, corrupt or outdated, and the journal only begins at entry ${firstIndex}. ` +
      'The topic directories are not affected. Restore this file from a backup, or import the topics with "proglog log import"',
    { metadata: { topic: CLUSTER_TOPIC_NAME, offset: "0", file: `${dir}/checkpoint` } },
  );
}
