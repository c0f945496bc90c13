/** The situations in which a server refuses Kafka's clients for a while. docs/reference/kafka.md lists its responses. */
import assert from "node:assert/strict";
import { connect } from "node:net";
import { resolve } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import type {
  ClusterOptions,
  ClusterProcesses,
} from "../../../../support/child-process/cluster.ts";
import type { ClusterNode } from "../../../../support/child-process/cluster-node.ts";
import { delaySyncs, writeDelayedServer } from "../../../../support/child-process/delayed-disk.ts";
import { EXECUTABLE } from "../../../../support/child-process/server.ts";
import { eventually } from "../../../../support/eventually.ts";
import { buildGo } from "../install.ts";

/** How long a fault lasts during which no client can make progress. */
const OUTAGE_MS = 20_000;
const CONNECTIONS_MAX = 400;

export interface Scene {
  readonly cluster: ClusterProcesses;
  /** The first address of every client. It coordinates the groups, and leads a third of the partitions. */
  readonly victim: ClusterNode;
  readonly others: readonly ClusterNode[];
  /** Starts the second application of each library. */
  startLate(): Promise<void>;
}

export interface Fault {
  readonly name: string;
  options?(): Promise<Omit<ClusterOptions, "dir" | "size">>;
  /** Afterwards, all clients must make progress. The fault of a single server is therefore not repaired. */
  inject(scene: Scene): Promise<void>;
}

export const FAULTS: readonly Fault[] = [
  {
    // No server refuses anything here, so this shows what the libraries do in any failover.
    name: "killed server",
    async inject({ startLate, victim }) {
      await victim.kill();
      await startLate();
    },
  },
  {
    name: "isolated server",
    options: async () => ({ hasNetwork: true }),
    async inject({ cluster, others, startLate, victim }) {
      const logged = nextLog(victim, "This server is stale");
      cluster.network?.part(
        [victim.name],
        others.map(({ name }) => name),
      );
      await logged;
      await startLate();
    },
  },
  {
    name: "stalled disk",
    options: async () => ({ executable: await withDelayedDisk() }),
    async inject({ startLate, victim }) {
      const logged = nextLog(victim, "This server is stale");
      delaySyncs(victim, "1h");
      await logged;
      await startLate();
    },
  },
  {
    name: "rolling restart",
    async inject({ cluster, others, startLate, victim }) {
      for (const node of [victim, ...others]) {
        const [code] = await Promise.all([node.stop(), node === victim && startLate()]);
        assert.equal(code, 0);
        await cluster.restart(node);
        await cluster.whenSettled();
      }
    },
  },
  {
    name: "moving coordinator",
    async inject({ cluster, startLate }) {
      await startLate();
      for (let count = 0; count < 5; count += 1) {
        const transfer = () => cluster.command("cluster", "transfer", "_cluster");
        await eventually("a transfer", async () => (await transfer()).code, { is: 0 });
      }
    },
  },
  {
    name: "connection limit",
    options: async () => ({ flags: ["--connections-max", `${CONNECTIONS_MAX}`] }),
    async inject({ startLate, victim }) {
      const { hostname, port } = new URL(`http://${victim.address}`);
      const logged = nextLog(victim, "the connection limit has been reached");
      const sockets = Array.from({ length: CONNECTIONS_MAX }, () =>
        connect(Number(port), hostname).on("error", () => {}),
      );
      try {
        // The first byte of a Kafka request makes the server wait for the rest.
        for (const socket of sockets) socket.write("\0");
        await logged;
        await startLate();
        await pause(OUTAGE_MS);
      } finally {
        for (const socket of sockets) socket.destroy();
      }
    },
  },
  {
    name: "full disks",
    options: async () => ({ diskMib: 512 }),
    async inject({ cluster, startLate, victim }) {
      const logged = nextLog(victim, "The disk is full");
      for (const disk of cluster.disks.values()) disk.fill();
      await logged;
      await startLate();
      await pause(OUTAGE_MS);
      for (const disk of cluster.disks.values()) disk.empty();
    },
  },
  {
    name: "lost majority",
    async inject({ cluster, others, startLate }) {
      await Promise.all(others.map((node) => node.kill()));
      await pause(OUTAGE_MS);
      await Promise.all([startLate(), ...others.map((node) => cluster.restart(node))]);
    },
  },
];

async function nextLog(node: ClusterNode, text: string): Promise<void> {
  const { length } = node.log;
  await eventually(`"${text}" in the log`, async () => node.log.includes(text, length));
}

async function withDelayedDisk(): Promise<string> {
  const disk = await buildGo("disk", resolve("bench/pauses/disk/main.go"));
  return writeDelayedServer(`${disk}.sh`, disk, EXECUTABLE);
}
