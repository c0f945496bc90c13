/** The servers that all scenarios share, and the faults that they share. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdirSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { connect, type Log } from "proglog";
import { type Admin, createAdmin } from "proglog/admin";
import { startProducer } from "../../../kafka/support/transactions.ts";
import { WireClient } from "../../../kafka/support/wire-client.ts";
import { ClusterProcesses } from "../../../support/child-process/cluster.ts";
import type { ClusterNode } from "../../../support/child-process/cluster-node.ts";
import {
  EXECUTABLE,
  makeDirectory,
  removeDirectory,
  ServerProcess,
} from "../../../support/child-process/server.ts";
import { eventually } from "../../../support/eventually.ts";
import { releasedExecutable } from "../../e2e/released-executable.ts";
import { PREVIOUS_RELEASE } from "../../released/releases.ts";
import { runBuildStep } from "../support/test-client.ts";
import { BATCH_RECORDS_MAX, PATIENCE_MS, type Shared } from "./scenario.ts";

/** Anonymous callers may use the topics whose names begin with this. */
export const PUBLIC_PREFIX = "public-";

/** A server or a cluster that requires a token, and on demand another server that requires a client certificate. */
export class Servers {
  readonly log: Log;
  readonly admin: Admin;
  readonly token: string;
  readonly addresses: readonly string[];
  /** If a scenario has failed, the logs are kept. */
  hasFailures = false;
  readonly #cluster: ClusterProcesses;
  /** The server that `kill` ends. Clients list it first. */
  readonly #first: ClusterNode;
  #tls: Promise<ServerProcess> | undefined;
  #unarchived: Promise<ServerProcess> | undefined;
  #released: Promise<ServerProcess> | undefined;
  #limited: Promise<ServerProcess> | undefined;
  #other: Promise<ServerProcess> | undefined;

  private constructor(cluster: ClusterProcesses) {
    this.#cluster = cluster;
    this.#first = cluster.nodes[0] as ClusterNode;
    this.addresses = cluster.nodes.map(({ address }) => address);
    this.token = this.#first.adminToken;
    this.log = connect(this.urls.toReversed(), {
      token: this.token,
      direct: false,
      timeoutMs: PATIENCE_MS,
    });
    this.admin = createAdmin(this.log);
  }

  static async start(size: 1 | 3, executable = EXECUTABLE): Promise<Servers> {
    const dir = makeDirectory("scenarios");
    const secret = join(dir, "cluster-secret");
    writeFileSync(secret, randomBytes(32).toString("hex"), { mode: 0o600 });
    // A killed process loses nothing without fsync, and a busy disk then delays no response.
    const flags = ["--cluster-secret-file", secret, "--sync", "none"];
    flags.push("--batch-records-max", `${BATCH_RECORDS_MAX}`);
    const servers = new Servers(
      await ClusterProcesses.start({
        dir,
        size,
        executable,
        flags,
        hasPings: false,
        isClosed: true,
      }),
    );
    try {
      // The first grant turns on access control. Only then do the servers exchange their administrator tokens.
      await servers.admin.grantAccess("anonymous", [
        { actions: ["produce", "consume"], topic: `${PUBLIC_PREFIX}*` },
      ]);
      await servers.whenAccepted(servers.token);
    } catch (error) {
      await servers.close();
      throw error;
    }
    return servers;
  }

  get urls(): string[] {
    return this.addresses.map((address) => `http://${address}`);
  }

  /** @returns a function that commits the transaction */
  leaveOpen(topic: string, record: { readonly key: string }): Promise<() => Promise<unknown>> {
    return this.#withKafka(async (client) => {
      const producer = await startProducer(client, topic);
      await eventually("the open record", () => producer.copy().produce(topic, [record]), {
        is: "NONE",
      });
      return () =>
        this.#withKafka((later) =>
          eventually("the commit", () => producer.copy(later).end(true), { is: "NONE" }),
        );
    });
  }

  async #withKafka<T>(use: (client: WireClient) => Promise<T>): Promise<T> {
    const client = await WireClient.connect(this.#first.address);
    try {
      await client.authenticate(this.token);
      return await use(client);
    } finally {
      client.close();
    }
  }

  get tlsFiles() {
    const file = (name: string) => join(this.#cluster.dir, "certs", name);
    return { caFile: file("ca.pem"), certFile: file("billing.pem"), keyFile: file("billing.key") };
  }

  async tlsUrl(): Promise<string> {
    this.#tls ??= this.#startTls();
    return `https://${(await this.#tls).address}`;
  }

  /** Another server, which requires no token, and whose uploads to its archive fail. */
  async unarchivedUrl(): Promise<string> {
    const archive = join(this.#cluster.dir, "lost-archive");
    mkdirSync(archive, { recursive: true });
    const flags = ["--sync", "none", "--archive", archive, "--archive-interval", "1s"];
    this.#unarchived ??= ServerProcess.start(join(this.#cluster.dir, "data-unarchived"), { flags });
    const { address } = await this.#unarchived;
    await eventually("the archive to be blocked", async () => blockArchive(archive));
    return `http://${address}`;
  }

  /** A server of the previous release, which requires no token. */
  async releasedUrl(): Promise<string> {
    this.#released ??= ServerProcess.start(join(this.#cluster.dir, "data-released"), {
      executable: releasedExecutable(PREVIOUS_RELEASE.revision),
      flags: ["--sync", "none"],
    });
    return `http://${(await this.#released).address}`;
  }

  /** Another server, which requires no token, and accepts only small batches and requests. */
  async limitedUrl(): Promise<string> {
    const limits = [
      "--batch-records-max=20",
      "--batch-bytes-max=8KiB",
      "--request-bytes-max=64KiB",
    ];
    const flags = ["--sync", "none", ...limits];
    this.#limited ??= ServerProcess.start(join(this.#cluster.dir, "data-limited"), { flags });
    return `http://${(await this.#limited).address}`;
  }

  /** @returns the address of another cluster, which has this topic and requires no token */
  async otherCluster(topic: string): Promise<string> {
    const flags = ["--sync", "none"];
    this.#other ??= ServerProcess.start(join(this.#cluster.dir, "data-other"), { flags });
    const { address } = await this.#other;
    const log = connect(`http://${address}`, { timeoutMs: PATIENCE_MS });
    await log.createTopic(topic).finally(() => log.close());
    return address;
  }

  /** @returns the index of a server that does not lead the topic */
  async followerOf(topic: string): Promise<number> {
    return this.#cluster.nodes.indexOf(await this.#cluster.followerOf(topic));
  }

  /** @returns the index of the server that leads the topic */
  async leaderOf(topic: string): Promise<number> {
    return this.#cluster.nodes.indexOf(await this.#cluster.leaderOf(topic));
  }

  /** Waits until every server requires a token, and accepts this one. */
  async whenAccepted(token: string): Promise<void> {
    for (const url of this.urls) {
      const call = async (service: string, headers: Record<string, string> = {}) => {
        const response = await fetch(`${url}/proglog.v1.${service}`, {
          method: "POST",
          headers: { "content-type": "application/json", ...headers },
          body: "{}",
        });
        await response.arrayBuffer();
        return response.ok;
      };
      await eventually(
        `${url} to require and accept a token`,
        async () => {
          if (await call("ClusterService/GetStatus")) return undefined;
          return (
            (await call("AccessService/WhoAmI", { authorization: `Bearer ${token}` })) || undefined
          );
        },
        { deadlineMs: PATIENCE_MS },
      );
    }
  }

  /** Makes the first server the leader of a topic, or of its first partition. */
  async lead(topic: string): Promise<void> {
    const name = (await this.admin.getTopic(topic)).partitions ? `${topic}~0` : topic;
    const first = this.#first;
    await eventually(
      `the first server to lead ${name}`,
      async () => {
        if ((await this.#cluster.leaderOf(name)) === first) return true;
        // It is refused until the server has caught up.
        await first.calls.cluster
          .transferLeadership({ topic: name, serverId: first.id })
          .catch(() => {});
        return undefined;
      },
      { deadlineMs: PATIENCE_MS },
    );
  }

  async perform(action: Shared, topics: readonly string[]): Promise<void> {
    if (action === "kill" || action === "freeze") {
      // The cluster may have balanced its leaders since the topics were created.
      await Promise.all(topics.map((topic) => this.lead(topic)));
      if (action === "freeze") this.#first.standStill();
      else assert.equal(await this.#first.kill(), 137);
    } else {
      const archive = join(this.#cluster.dir, "archive");
      const env = { PROGLOG_SERVER: this.#first.address, PROGLOG_TOKEN: this.token };
      await runBuildStep([EXECUTABLE, action, archive, ...topics], { env });
    }
  }

  /** Undoes `freeze`. */
  async thaw(): Promise<void> {
    this.#first.goOn();
    await this.whenAccepted(this.token);
  }

  async close(): Promise<void> {
    await this.log.close();
    const killed = [this.#tls, this.#other, this.#limited, this.#unarchived, this.#released].map(
      (one) => one?.then((server) => server.kill()),
    );
    await Promise.all([this.#cluster.close(), ...killed]);
    if (this.hasFailures) console.log(`The logs of the servers are in ${this.#cluster.dir}/logs`);
    else removeDirectory(this.#cluster.dir);
  }

  async #startTls(): Promise<ServerProcess> {
    const certs = join(this.#cluster.dir, "certs");
    await runBuildStep([EXECUTABLE, "cert", certs, "--client", "billing"]);
    const flags = [
      ...["--tls-cert", join(certs, "server.pem"), "--tls-key", join(certs, "server.key")],
      ...["--tls-client-ca", this.tlsFiles.caFile],
    ];
    return await ServerProcess.start(join(this.#cluster.dir, "data-tls"), { flags });
  }
}

/** Puts a file in place of the directory through which every object is written. @returns false until the archive is in use */
function blockArchive(archive: string): boolean {
  const unfinished = join(archive, ".unfinished");
  const keys = readdirSync(archive, { recursive: true, encoding: "utf8" });
  if (!keys.some((key) => key.includes("topics"))) return false;
  try {
    if (statSync(unfinished).isFile()) return true;
    rmSync(unfinished, { recursive: true });
    writeFileSync(unfinished, "");
    return true;
  } catch {
    // The server has written to it meanwhile.
    return false;
  }
}

/** Runs that share their faults. An action is performed once, when every run that has not ended waits for it. */
export class Party {
  readonly #servers: Servers;
  #size: number;
  #waiting: { action: Shared; topic: string; resolve(done: Promise<void>): void }[] = [];

  constructor(servers: Servers, size: number) {
    this.#servers = servers;
    this.#size = size;
  }

  arrive(action: Shared, topic: string): Promise<void> {
    return new Promise((resolve) => {
      this.#waiting.push({ action, topic, resolve });
      this.#performIfComplete();
    });
  }

  leave(): void {
    this.#size -= 1;
    this.#performIfComplete();
  }

  #performIfComplete(): void {
    const waiting = this.#waiting;
    if (waiting[0] === undefined || waiting.length < this.#size) return;
    this.#waiting = [];
    const topics = waiting.map(({ topic }) => topic);
    const done = this.#servers.perform(waiting[0].action, topics);
    for (const { resolve } of waiting) resolve(done);
  }
}
