import type { Random } from "../base/environment.ts";
import { ProglogError } from "../base/errors.ts";
import { FEATURE_LEVEL } from "../base/features.ts";
import type { ServerInfo } from "../metadata/members.ts";
import type { FileSystem } from "../platform/file-system.ts";
import { type NodeIdentity, readNodeFile, writeNodeFile } from "../storage/node-file.ts";
import type { ClusterOptions } from "./node-options.ts";
import type { JoinRequest } from "./peers/peers.ts";

/** Hidden files, files of a new file system, and files that an interrupted start leaves. */
const MAY_BE_IN_A_NEW_DIRECTORY = /^(\.|lost\+found$|LOCK|reserve|node\.json\.|genesis\.json)/;

/** Hex digits of the random number that ids of topics begin at: below 2^40, so that they never come near 2^53. */
const FIRST_TOPIC_ID_DIGITS = 10;

/** This server as a member of its cluster: who it is, as `node.json` says, and what it tells others of itself. */
export class LocalServer {
  readonly #fs: FileSystem;
  readonly #options: ClusterOptions;
  identity: NodeIdentity;
  /** The id that the cluster gets should this server found it. */
  readonly newClusterId: string;

  private constructor(
    fs: FileSystem,
    options: ClusterOptions,
    identity: NodeIdentity,
    newClusterId: string,
  ) {
    this.#fs = fs;
    this.#options = options;
    this.identity = identity;
    this.newClusterId = newClusterId;
  }

  /**
   * Reads which server the data directory is of, and makes it one when it is new.
   * @throws DATA_DIR_INVALID when there is data that no node file belongs to
   */
  static async open(
    fs: FileSystem,
    random: Random,
    createTimeUs: number,
    options: ClusterOptions,
  ): Promise<LocalServer> {
    const identity = (await readNodeFile(fs)) ?? (await newIdentity(fs, random, createTimeUs));
    return new LocalServer(fs, options, identity, hex(random, 16));
  }

  get nodeId(): string {
    return this.identity.nodeId;
  }

  /** Empty until it belongs to a cluster. */
  get clusterId(): string {
    return this.identity.clusterId;
  }

  /** Where others reach it, `host:port`; empty: nobody does. */
  get address(): string {
    return this.#options.address();
  }

  /** Empty if it has no external listener. */
  get externalAddress(): string {
    return this.#options.externalAddress ?? "";
  }

  /** Where Kafka's clients reach it; empty: at {@link address}. */
  get kafkaAddress(): string {
    return this.#options.kafkaAddress ?? "";
  }

  /** When the certificate that it shows expires, in milliseconds since 1970; undefined: it has none. */
  get certificateExpireMs(): number | undefined {
    return this.#options.certificateExpireMs?.();
  }

  get expiringAuthorities(): readonly string[] {
    return this.#options.expiringAuthorities?.() ?? [];
  }

  get renewalProblems(): readonly string[] {
    return this.#options.renewalProblems?.() ?? [];
  }

  /** Servers to ask, as the settings name them. */
  get seeds(): readonly string[] {
    return this.#options.join;
  }

  /** The servers that found the cluster together, sorted; empty when this one waits for no others. */
  get founders(): readonly string[] {
    return this.#options.bootstrapExpect === 0 ? [] : this.seeds.toSorted();
  }

  /** True if its settings let it create a cluster without asking another server. */
  get bootstrapsAlone(): boolean {
    return this.seeds.length === 0 || this.founders.length === 1;
  }

  /**
   * Where ids of topics begin in a cluster that it founds: by the random number that its directory was made
   * with, so that the answer is the same when the catalogue's first checkpoint, which says it, is lost.
   */
  get firstTopicId(): number {
    const digits = this.identity.folderNonce.slice(0, FIRST_TOPIC_ID_DIGITS);
    return 1 + Number.parseInt(`0${digits}`, 16);
  }

  info(): ServerInfo {
    const { nodeId, folderNonce } = this.identity;
    const { zone, version } = this.#options;
    const { address } = this;
    return { nodeId, address, zone, version, featureLevel: FEATURE_LEVEL, folderNonce };
  }

  joinRequest(): JoinRequest {
    return { ...this.info(), clusterId: this.clusterId };
  }

  /** Notes that it belongs to that cluster; durable on return. @throws DATA_DIR_INVALID when it is of another one */
  async noteCluster(clusterId: string): Promise<void> {
    const known = this.identity;
    if (known.clusterId === clusterId) return;
    if (known.clusterId !== "") {
      throw new ProglogError(
        "DATA_DIR_INVALID",
        `Cannot use the data directory: "node.json" belongs to cluster ${known.clusterId}, but the cluster metadata belongs to cluster ${clusterId}`,
        { metadata: { file: "node.json" } },
      );
    }
    const noted = { ...known, clusterId };
    await writeNodeFile(this.#fs, noted);
    this.identity = noted;
  }

  /** @returns the error with which a server ends that was removed from its cluster */
  removedError(cause?: unknown): ProglogError {
    const { nodeId, clusterId } = this.identity;
    return new ProglogError(
      "SERVER_REMOVED",
      `Cannot serve: server ${nodeId} was removed from cluster ${clusterId}, and a server ID cannot be reused. ` +
        "The data directory has been left unchanged. To add this machine to the cluster again, " +
        "move that directory aside, and start it with an empty data directory and --join",
      { metadata: { serverId: nodeId }, cause },
    );
  }

  /** @returns the error with which a server ends when another process has its id */
  duplicateError(): ProglogError {
    return new ProglogError(
      "SERVER_ID_IN_USE",
      `Cannot serve: another process is already connected as server ${this.nodeId}, so one of the two is running on a copy of the data ` +
        "directory. Their votes and acknowledgements would count as those of one server. Stop the other process, or " +
        "move this directory aside, and start this one with an empty data directory and --join",
      { metadata: { serverId: this.nodeId } },
    );
  }
}

async function newIdentity(
  fs: FileSystem,
  random: Random,
  createTimeUs: number,
): Promise<NodeIdentity> {
  const foreign = (await fs.list("")).find((name) => !MAY_BE_IN_A_NEW_DIRECTORY.test(name));
  if (foreign !== undefined) {
    throw new ProglogError(
      "DATA_DIR_INVALID",
      `Cannot use the data directory: it contains "${foreign}" but no "node.json". Use an empty directory or an existing proglog data directory`,
      { metadata: { file: "node.json" } },
    );
  }
  const [nodeId, folderNonce] = [hex(random, 8), hex(random, 16)];
  const identity = { nodeId, clusterId: "", folderNonce, createTimeUs };
  await writeNodeFile(fs, identity);
  return identity;
}

function hex(random: Random, count: number): string {
  return Array.from(random.bytes(count), (byte) => byte.toString(16).padStart(2, "0")).join("");
}
