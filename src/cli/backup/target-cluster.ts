/* What `proglog restore` asks the cluster that it restores to. */

import { Code } from "@connectrpc/connect";
import { parseSource, type RestoreSource } from "../../archive/restoring/restore-source.ts";
import { partitionName } from "../../base/partitions.ts";
import { readDefaults } from "../../client-core/removals.ts";
import { failureOf } from "../client/failure.ts";
import type { ServerConnection } from "../server-connection.ts";
import { repeating } from "./backup-client.ts";

/** A topic that exists in the target cluster. */
export interface PresentTopic {
  readonly clusterId: string;
  /** Its first ID. */
  readonly topicId: number;
  /** Undefined if no restore has written to it. */
  readonly source: RestoreSource | undefined;
  readonly isRestoring: boolean;
}

/** Leaves room for a suffix within the longest name of a topic. */
const STEM_LENGTH_MAX = 220;

/** A result is undefined if the caller lacks the permission. */
export class TargetCluster {
  readonly #server: ServerConnection;
  readonly #repeat: ReturnType<typeof repeating>;
  #defaults: ReturnType<typeof readDefaults> | undefined;

  constructor(server: ServerConnection) {
    this.#server = server;
    this.#repeat = repeating(server.transport, server.callOptions);
  }

  async id(): Promise<string | undefined> {
    return (await this.#server.cluster.getStatus({}).catch(asUnknown))?.clusterId;
  }

  /** Read once, because a restore may replace the settings of the topic that shows them. */
  defaults(): ReturnType<typeof readDefaults> {
    this.#defaults ??= readDefaults(this.#server.topics);
    return this.#defaults;
  }

  /** The names of the topics that the caller may see. */
  async names(): Promise<string[]> {
    return (await this.#server.listTopics().catch(asUnknown))?.map(({ name }) => name) ?? [];
  }

  /**
   * A partitioned topic is described by its first unfinished partition, if it has one.
   * @param name of a topic or a partition
   * @returns undefined also if it does not exist
   */
  async find(name: string): Promise<PresentTopic | undefined> {
    try {
      const found = await this.#repeat((client) => client.getRestore({ topic: name }));
      const { clusterId, topicId, source, isRestoring } = found;
      return { clusterId, topicId: Number(topicId), source: parseSource(source), isRestoring };
    } catch (thrown) {
      const { code, reason, metadata } = failureOf(thrown);
      if (code === Code.NotFound) return undefined;
      if (reason !== "PARTITION_REQUIRED") return asUnknown(thrown);
      let first: PresentTopic | undefined;
      for (let partition = 0; partition < Number(metadata["partitionCount"]); partition += 1) {
        const present = await this.find(partitionName(name, partition));
        first ??= present;
        if (present?.isRestoring === true) return present;
        if (present?.source === undefined) break;
      }
      return first;
    }
  }

  /** True if this is the cluster with that ID, and it has deleted the topic. */
  async hasDeleted(clusterId: string, topicId: number): Promise<boolean | undefined> {
    const request = { clusterId, topicIds: [BigInt(topicId)] };
    const found = await this.#repeat((client) => client.findDeletedTopics(request)).catch(
      asUnknown,
    );
    return found && found.topicIds.length > 0;
  }

  /** A name such as `orders-restored` that no topic has. */
  async unusedName(name: string, suffix = "restored"): Promise<string> {
    const used = new Set(await this.names());
    const stem = `${name.slice(0, STEM_LENGTH_MAX)}-${suffix}`;
    let unused = stem;
    for (let count = 2; used.has(unused); count += 1) unused = `${stem}-${count}`;
    return unused;
  }
}

function asUnknown(thrown: unknown): undefined {
  const unknown = [Code.PermissionDenied, Code.Unauthenticated];
  if (unknown.includes(failureOf(thrown).code)) return undefined;
  throw thrown;
}
