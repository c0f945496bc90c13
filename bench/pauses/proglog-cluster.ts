import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathOf } from "../compare/generator.ts";
import { type Program, runTool } from "../compare/install.ts";
import { fetchJson } from "../compare/systems.ts";
import { DISK_PROGRAM } from "./disk.ts";
import type { Host, Testbed } from "./testbed.ts";

interface Status {
  readonly leader?: { readonly address?: string };
  readonly servers?: number;
  readonly problems?: readonly unknown[];
}

/** Three servers of proglog with access control, and their administration. */
export class ProglogCluster {
  readonly #testbed: Testbed;
  readonly #program: Program;
  #token = "";

  private constructor(testbed: Testbed, program: Program) {
    this.#testbed = testbed;
    this.#program = program;
  }

  /** @param hasDiskControl whether `delayDisk` works, which makes every file operation a little slower */
  static async start(
    testbed: Testbed,
    program: Program,
    hasDiskControl: boolean,
  ): Promise<ProglogCluster> {
    const secret = runTool([...program.command, "cluster", "secret"]);
    testbed.startServers(program, ({ dir, own, all }) => {
      writeFileSync(join(dir, "secret"), secret, { mode: 0o600 });
      return [
        ...(hasDiskControl ? [pathOf(DISK_PROGRAM), dir] : []),
        ...[...program.command, "serve", "--listen", own.client, "--data-dir", join(dir, "data")],
        ...["--join", all.map(({ client }) => client).join(","), "--bootstrap-expect", "3"],
        ...["--access", "closed", "--cluster-secret-file", join(dir, "secret")],
        "--allow-insecure-public",
      ];
    });
    const cluster = new ProglogCluster(testbed, program);
    await testbed.retry(() => cluster.#assertHealthy());
    cluster.#token = cluster.run("token", "create", "bench", "--may", "produce:*,consume:*").trim();
    return cluster;
  }

  /** The token of the clients. */
  get token(): string {
    return this.#token;
  }

  /** Runs a command of the CLI as the administrator. @returns its output */
  run(...args: readonly string[]): string {
    const env = {
      PROGLOG_SERVER: `http://${this.#first.client}`,
      PROGLOG_TOKEN: adminTokenOf(this.#first),
    };
    return runTool([...this.#program.command, ...args], { env });
  }

  /** Waits until all replicas exist, and the leaders are where the balancer wants them. */
  async settle(): Promise<void> {
    await this.#testbed.retry(async () => {
      await this.#assertHealthy();
      assert.deepEqual(await this.#call("ClusterService/Rebalance", { validateOnly: true }), {
        moves: [],
        transfers: [],
      });
    });
  }

  /** Creates topics until the balancer gives one to the cluster leader, because it might undo a transfer. */
  async createTopicAtClusterLeader(): Promise<{ topic: string; leader: Host }> {
    const topics: string[] = [];
    while (topics.length < 12) {
      const added = this.#testbed.hosts.map((_, at) => `bench-${topics.length + at}`);
      for (const topic of added) this.run("topic", "create", topic);
      topics.push(...added);
      await this.settle();
      for (const topic of topics) {
        const leader = await this.commonLeaderOf(topic);
        if (leader !== undefined) return { topic, leader };
      }
    }
    throw new Error(`The cluster leader leads none of ${topics.length} topics`);
  }

  /** @returns the leader of the topic, if it also leads the cluster */
  async commonLeaderOf(topic: string): Promise<Host | undefined> {
    const { leader } = await this.#call<Status>("ClusterService/GetStatus", {});
    const { status } = await this.#call<{ status?: Status }>("TopicService/GetTopic", { topic });
    return this.#testbed.hosts.find(
      ({ client }) => client === leader?.address && client === status?.leader?.address,
    );
  }

  /** Counts the elections of all partitions since the servers started, including transfers. */
  async countElections(): Promise<number> {
    let total = 0;
    for (const host of this.#testbed.hosts) {
      const response = await fetch(`http://${host.client}/metrics`, {
        headers: { authorization: `Bearer ${adminTokenOf(host)}` },
        signal: AbortSignal.timeout(30_000),
      });
      const count = /^proglog_raft_elections_won_total\S* (\d+)/m.exec(await response.text())?.[1];
      assert(count !== undefined, `${host.name} does not report its elections`);
      total += Number(count);
    }
    return total;
  }

  get #first(): Host {
    return this.#testbed.hosts[0] ?? assert.fail("The cluster has no servers");
  }

  async #assertHealthy(): Promise<void> {
    const { servers, problems = [] } = await this.#call<Status>("ClusterService/GetStatus", {});
    assert.deepEqual({ servers, problems }, { servers: 3, problems: [] });
  }

  #call<Result>(method: string, request: object): Promise<Result> {
    return fetchJson(
      `http://${this.#first.client}/proglog.v1.${method}`,
      request,
      adminTokenOf(this.#first),
    );
  }
}

function adminTokenOf({ dir }: Host): string {
  return readFileSync(join(dir, "data/admin-token"), "utf8").replaceAll(/^#.*/gm, "").trim();
}
