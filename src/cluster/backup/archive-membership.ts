import { ArchiveIdentity, findVisit, writeVisit } from "../../archive/format/identity.ts";
import { ARCHIVING_OFF, type ArchiveState } from "../../metadata/archive-state.ts";
import type { ArchiveSession } from "./archive-session.ts";

/** For so long the status reports that the archive had vanished, although the uploads have begun again. */
const LOSS_REPORTED_MS = 3_600_000;

const HELD = "Retention and compaction keep the records that are not archived";
const TO_MOVE = "To move the archive, restart all servers with the new location";
const TO_STOP = "To stop archiving, restart all servers with --archiving off";

/** What this server has uploaded. */
interface Uploads {
  isLastUploadLost(): Promise<boolean>;
  /** The location has another archive than before, an earlier copy, or an empty one. */
  distrust(): void;
}

/** Finds out which archive this server really has, tells the catalogue, and compares it with the cluster's (ADR 65). */
export class ArchiveMembership {
  readonly #session: ArchiveSession;
  readonly #uploads: Uploads;
  readonly #identity: ArchiveIdentity;
  /** See `ServerArchive`. Undefined until the archive has been read. */
  #archiveId: string | undefined;
  /** This server's visit to the archive with that ID; 0: not written yet. */
  #visit = 0;
  /** By node ID: the visits of other servers that were found in the archive. */
  readonly #foundVisits = new Map<string, number>();
  /** A server that has an archive with the same ID, but whose visit is missing here. */
  #unseenNodeId: string | undefined;
  #checking: { readonly sinceMs: number; readonly done: Promise<boolean> } | undefined;
  /** The announcements of all servers when the last check began. */
  #checkedFor: string | undefined;
  #lostMs = Number.NEGATIVE_INFINITY;
  #loggedMismatch: string | undefined;

  /** @param isOff the operator has turned archiving off on this server */
  constructor(session: ArchiveSession, isOff: boolean, uploads: Uploads) {
    this.#session = session;
    this.#uploads = uploads;
    this.#identity = new ArchiveIdentity(session.node.random);
    if (!session.isConfigured) this.#archiveId = isOff ? ARCHIVING_OFF : "";
  }

  get #cluster(): ArchiveState {
    return this.#session.node.catalogue.state.archive;
  }

  /** True if the cluster has an archive, and this server has found it at its own location. */
  get hasClusterArchive(): boolean {
    return this.#archiveId !== "" && this.#archiveId === this.#cluster.archiveId;
  }

  /** True if the cluster or this server has an archive. */
  get isArchived(): boolean {
    return this.#session.isConfigured || this.#cluster.archiveId !== "";
  }

  /** True if the cluster has an archive, and this server's uploads, if there are any, do not go there. */
  get isOutsider(): boolean {
    return this.#cluster.archiveId !== "" && !this.hasClusterArchive;
  }

  /** Since when a check waits for the store; undefined: none does. */
  get activeMs(): number | undefined {
    return this.#checking?.sinceMs;
  }

  /** The other members that use the cluster's archive and are not known to be down. */
  others(): string[] {
    const { server, directory } = this.#session.node;
    return this.#cluster
      .servers()
      .map(({ nodeId }) => nodeId)
      .filter((id) => id !== server.nodeId && this.#cluster.isUsedBy(id))
      .filter((id) => directory.isUp(id) !== false);
  }

  /** True for the server that saves the list of topics: the catalogue's leader, or another one if that lacks the archive. */
  get isListWriter(): boolean {
    const { catalogue, directory, server } = this.#session.node;
    if (catalogue.isLedHere) return true;
    const leader = directory.leaderOf(catalogue.replica)?.nodeId;
    if (leader === undefined || !this.hasClusterArchive || this.#cluster.isUsedBy(leader))
      return false;
    return this.others().every((nodeId) => nodeId > server.nodeId);
  }

  /** How this server's archive differs from the cluster's, as the end of a sentence about the server. */
  get mismatch(): string | undefined {
    const { archiveId, location } = this.#cluster;
    const own = this.#archiveId;
    if (own === undefined) return undefined;
    if (!this.#session.isConfigured) {
      if (archiveId === "") return undefined;
      const how = own === ARCHIVING_OFF ? "with --archiving off" : "without --archive";
      return `runs ${how}, but the cluster archives to ${location}, so the topics that it leads are not backed up. ${HELD}. Restart it with --archive. ${TO_STOP}`;
    }
    const { name } = this.#session.options;
    if (archiveId === "") {
      const isAnnounced = this.#cluster.of(this.#session.node.server.nodeId)?.archiveId === own;
      if (!isAnnounced) return undefined;
      return `archives only the topics that it leads to ${name}, because most servers run with --archiving off. Give all servers the same settings`;
    }
    if (own !== archiveId) {
      return `finds a different archive in ${name} than the cluster has in ${location}. ${HELD}. Check its --archive, and that the directory is shared and mounted. ${TO_MOVE}`;
    }
    if (this.#unseenNodeId === undefined) return undefined;
    return `does not find in ${name} what server ${this.#unseenNodeId} has written to the archive, so they use different copies of it. Give all servers the same location`;
  }

  /** Says that the archive has vanished recently, as the end of a sentence about the server. */
  get loss(): string | undefined {
    const agoMs = this.#session.node.clock.monotonicMs() - this.#lostMs;
    if (agoMs >= LOSS_REPORTED_MS) return undefined;
    return `found ${Math.round(agoMs / 1_000)} s ago that the archive in ${this.#session.options.name} was emptied or replaced. All topics are uploaded again, but earlier backups may be lost. Check that the directory is mounted, and what else deletes objects there`;
  }

  /** Reads the archive's ID, or joins a check in progress. @returns false if it has failed */
  check(): Promise<boolean> {
    if (this.#checking !== undefined) return this.#checking.done;
    const sinceMs = this.#session.node.clock.monotonicMs();
    this.#checkedFor = JSON.stringify(this.#cluster.servers());
    const done = this.#session
      .attempt("identify", undefined, () => this.#check())
      .finally(() => {
        this.#checking = undefined;
      });
    this.#checking = { sinceMs, done };
    return done;
  }

  /** To be called often. Tells the catalogue what has changed, and logs a mismatch. */
  async announce(): Promise<void> {
    const { node, isConfigured } = this.#session;
    const { catalogue, server } = node;
    // What another server has noticed may be true here too.
    if (isConfigured && this.#checkedFor !== JSON.stringify(this.#cluster.servers()))
      await this.check();
    const [archiveId, visit, { nodeId }] = [this.#archiveId, this.#visit, server];
    if (archiveId === undefined) return;
    const location = isConfigured ? this.#session.options.name : "";
    const known = this.#cluster.of(nodeId) ?? { archiveId: "", location: "", visit: 0 };
    const isKnown =
      known.archiveId === archiveId && known.location === location && known.visit >= visit;
    if (isKnown) return this.#logMismatch();
    if (catalogue.replica.raft.leaderReplicaId === undefined) return;
    await catalogue.submit({ kind: "archive", nodeId, archiveId, location, visit });
  }

  #logMismatch(): void {
    const { mismatch } = this;
    if (mismatch === this.#loggedMismatch) return;
    this.#loggedMismatch = mismatch;
    const { logger } = this.#session.node;
    if (mismatch === undefined)
      logger.info("This server and the cluster agree on the archive again");
    else
      logger.warn("This server and the cluster disagree on the archive", { why: `It ${mismatch}` });
  }

  async #check(): Promise<void> {
    const { node, options } = this.#session;
    const { clusterId } = node.catalogue.state;
    const announced = this.#cluster.of(node.server.nodeId);
    const knownId =
      this.#archiveId ?? (announced?.location === options.name ? announced.archiveId : undefined);
    const archiveId = await this.#identity.identify(
      await this.#session.store(),
      clusterId,
      knownId,
    );
    const before = knownId ?? archiveId;
    this.#archiveId = archiveId;
    if (archiveId !== before) {
      this.#visit = 0;
      this.#foundVisits.clear();
      // A server that returns to the cluster's archive has lost nothing.
      if (before === (this.#cluster.archiveId || before)) this.#lost();
      else this.#uploads.distrust();
    }
    // A failure of this step is reported, but does not stop the uploads.
    await this.#session.attempt("visit", undefined, () => this.#compareVisits());
    // A copy that was made after the last start has the same ID and visits.
    if (await this.#uploads.isLastUploadLost()) this.#lost();
  }

  #lost(): void {
    const { node, options } = this.#session;
    this.#uploads.distrust();
    this.#lostMs = node.clock.monotonicMs();
    node.logger.error("The archive was emptied or replaced; uploading all topics again", {
      archive: options.name,
    });
  }

  async #compareVisits(): Promise<void> {
    const { catalogue, server } = this.#session.node;
    const { clusterId } = catalogue.state;
    const store = await this.#session.store();
    let unseenNodeId: string | undefined;
    for (const { nodeId, archiveId, visit } of this.#cluster.servers()) {
      if (nodeId === server.nodeId || archiveId !== this.#archiveId) continue;
      if ((this.#foundVisits.get(nodeId) ?? 0) >= visit) continue;
      if ((await findVisit(store, clusterId, nodeId, visit)) === "missing") unseenNodeId = nodeId;
      else this.#foundVisits.set(nodeId, visit);
    }
    this.#unseenNodeId = unseenNodeId;
    const announced = this.#cluster.of(server.nodeId)?.visit ?? 0;
    const last = Math.max(announced, this.#visit);
    if (this.#visit > 0 && this.#visit >= announced) {
      const own = await findVisit(store, clusterId, server.nodeId, this.#visit);
      if (own === "found") return;
      // So that a loss is reported only once, also if the next visit cannot be written.
      this.#visit = 0;
      // The object was deleted, or the archive was replaced with an earlier copy of itself.
      if (own === "missing") this.#lost();
    }
    const visit = last + 1;
    await writeVisit(store, clusterId, server.nodeId, visit);
    this.#visit = visit;
  }
}
