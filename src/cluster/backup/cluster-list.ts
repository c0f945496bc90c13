import {
  type ArchivedCluster,
  backUpCluster,
  lastClusterSequence,
  listedTopics,
} from "../../archive/format/cluster-archive.ts";
import { ByteWriter } from "../../base/bytes.ts";
import type { ArchiveSession } from "./archive-session.ts";

/** Keeps the archive's list of topics, tokens and grants equal to the catalogue. */
export class ClusterList {
  readonly #session: ArchiveSession;
  /** The list that the head with this sequence has. */
  #saved: { readonly text: string; readonly sequence: number } | undefined;
  /** The list when this server started. */
  #startText = "";
  /** The list when this server began to stop, if another one had to save it then. */
  #leftText: string | undefined;
  #isLossLogged = false;
  #saving: Promise<boolean> | undefined;

  constructor(session: ArchiveSession) {
    this.#session = session;
  }

  /** Called when the catalogue has been recovered. */
  start(): void {
    this.#startText = JSON.stringify(this.#list());
  }

  /** The archive was replaced, and may have another list with the same sequence. */
  distrust(): void {
    this.#saved = undefined;
  }

  /** Starts a save, or joins the one in progress. @returns false if it has failed */
  save(): Promise<boolean> {
    this.#saving ??= this.#session
      .attempt("upload", undefined, () => this.#save())
      .finally(() => {
        this.#saving = undefined;
      });
    return this.#saving;
  }

  /** This server stops, and has asked the writer of the list to save it. */
  leaveToOthers(): void {
    this.#leftText = JSON.stringify(this.#list());
  }

  /** True if this server has neither saved the present list, nor left that to another one. */
  get isUnsaved(): boolean {
    return this.#isChanged && this.#leftText !== JSON.stringify(this.#list());
  }

  get #isChanged(): boolean {
    return this.#saved?.text !== JSON.stringify(this.#list());
  }

  /** Saves the list as it is now. @returns false if it could not */
  async flush(): Promise<boolean> {
    await this.#saving;
    return !this.#isChanged || (await this.save());
  }

  async #save(): Promise<void> {
    const { node, caller } = this.#session;
    const { state, replica } = node.catalogue;
    const store = await this.#session.store();
    const retentionMs = await this.#session.establishRetention();
    // Another writer, such as a former leader, may have put an old list after this server's.
    const isSaved =
      !this.#isChanged &&
      (await lastClusterSequence(store, state.clusterId)) === this.#saved?.sequence;
    if (isSaved) return;
    let text = "";
    const capture = async (newest: ArchivedCluster | undefined) => {
      // After the newest list was read, so the catalogue has every change that its writer had seen.
      await replica.raft.readIndex(caller);
      const list = this.#list();
      text = JSON.stringify(list);
      const { appliedIndex: raftIndex } = replica.raft;
      if (newest !== undefined && raftIndex < (newest.raftIndex ?? 0)) {
        this.#logLoss();
        // Only a change since the start shows that this is the live cluster, and not a forgotten copy.
        if (text === this.#startText) return newest;
      }
      return { ...list, raftIndex, timeUs: node.clock.wallUs() };
    };
    const sequence = await backUpCluster(store, state.clusterId, retentionMs, capture);
    this.#saved = { text, sequence };
  }

  #logLoss(): void {
    if (this.#isLossLogged) return;
    this.#isLossLogged = true;
    this.#session.node.logger.error(
      "The archive has a later list of topics and tokens than the cluster, which has lost changes in a power failure or runs on an old data directory. Check that revoked tokens are still revoked",
      { archive: this.#session.options.name },
    );
  }

  #list(): Omit<ArchivedCluster, "timeUs"> {
    const { state } = this.#session.node.catalogue;
    const topics = listedTopics(
      state
        .clientEntries()
        .map(({ name, id, generations }) => ({ name, topicId: id, generations })),
    );
    const writer = new ByteWriter();
    if (state.access.isGuarded) state.access.write(writer);
    const access = Buffer.from(writer.bytes).toString("base64");
    return { clusterId: state.clusterId, topics, ...(access !== "" && { access }) };
  }
}
