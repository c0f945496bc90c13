import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import { type Decoded, INTEGER, listOf, struct, TEXT } from "../base/codec.ts";

/** In place of an archive's ID: the operator has turned archiving off on that server. */
export const ARCHIVING_OFF = "off";

/** The archive that a member is configured with. */
export const SERVER_ARCHIVE = struct({
  nodeId: TEXT,
  /** See `archive/format/identity.ts`. Empty if the server has no archive, or {@link ARCHIVING_OFF}. */
  archiveId: TEXT,
  /** The server's setting `archive`, for messages. It cannot contain credentials. */
  location: TEXT,
  /** The number that the server has written to the archive after its last start. Others must find it there. */
  visit: INTEGER,
});

export type ServerArchive = Decoded<typeof SERVER_ARCHIVE>;

const STORED = struct({
  generation: INTEGER,
  archiveId: TEXT,
  location: TEXT,
  servers: listOf(SERVER_ARCHIVE),
});

/**
 * The part of the catalogue that says which continuous archive the cluster has (ADR 65). It exists from feature level 12
 * on. The first archive that a member announces becomes the cluster's. Only a majority of the members can replace it or
 * turn it off, and members without an archive count for neither.
 */
export class ArchiveState {
  #generation = 0;
  #archiveId = "";
  #location = "";
  readonly #servers = new Map<string, ServerArchive>();

  /** Rises whenever {@link archiveId} changes. The archived offsets of topics are valid for one generation. */
  get generation(): number {
    return this.#generation;
  }

  /** Empty if the cluster has no archive. */
  get archiveId(): string {
    return this.#archiveId;
  }

  /** As one of the servers names it. */
  get location(): string {
    return this.#location;
  }

  /** Undefined if the member has no archive and has not turned archiving off. */
  of(nodeId: string): ServerArchive | undefined {
    return this.#servers.get(nodeId);
  }

  /** In the order in which they were first announced. */
  servers(): readonly ServerArchive[] {
    return [...this.#servers.values()];
  }

  /** True if the cluster has an archive, and this member uses it. */
  isUsedBy(nodeId: string): boolean {
    return this.#servers.get(nodeId)?.archiveId === this.#archiveId;
  }

  announce({ nodeId, archiveId, location, visit }: ServerArchive, memberCount: number): void {
    if (archiveId === "") this.#servers.delete(nodeId);
    else this.#servers.set(nodeId, { nodeId, archiveId, location, visit });
    this.#choose(memberCount);
  }

  /** @param memberCount without the removed server */
  forgetServer(nodeId: string, memberCount: number): void {
    this.#servers.delete(nodeId);
    this.#choose(memberCount);
  }

  #choose(memberCount: number): void {
    const servers = this.servers();
    const groups = Map.groupBy(servers, ({ archiveId }) => archiveId);
    const majority = [...groups.values()].find(({ length }) => length > memberCount / 2);
    const first = servers.find(({ archiveId }) => archiveId !== ARCHIVING_OFF);
    const chosen = majority?.[0] ?? (this.#archiveId === "" ? first : undefined);
    if (chosen === undefined) return;
    const archiveId = chosen.archiveId === ARCHIVING_OFF ? "" : chosen.archiveId;
    if (archiveId !== this.#archiveId) this.#generation += 1;
    this.#archiveId = archiveId;
    this.#location = chosen.location;
  }

  /** Bytes: see {@link STORED}. */
  write(writer: ByteWriter): void {
    const { generation, archiveId, location } = this;
    STORED.write(writer, { generation, archiveId, location, servers: this.servers() });
  }

  static read(reader: ByteReader): ArchiveState {
    const { generation, archiveId, location, servers } = STORED.read(reader);
    const state = new ArchiveState();
    state.#generation = generation;
    state.#archiveId = archiveId;
    state.#location = location;
    for (const server of servers) state.#servers.set(server.nodeId, server);
    return state;
  }
}
