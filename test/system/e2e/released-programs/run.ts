/** Starts three servers, and runs all programs through each of them. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { ClusterProcesses } from "../../../support/child-process/cluster.ts";
import type { ClusterNode } from "../../../support/child-process/cluster-node.ts";
import { runCommand } from "../../../support/child-process/server.ts";
import { eventually } from "../../../support/eventually.ts";
import { type Access, type Command, issueAll } from "./access.ts";
import { useBackups, useMonitoring, useQueue, useRecords } from "./command-line.ts";
import { useLibrary } from "./library.ts";
import type { Programs } from "./programs.ts";
import { type Outbox, useRelay } from "./relay.ts";
import { Transcript } from "./transcript.ts";
import { startCommand, type Visit } from "./visit.ts";

export interface Run {
  readonly dir: string;
  /** The executable of the servers. */
  readonly servers: string;
  /** The executable that replaces it in a rolling upgrade, which is not finalized, before the programs run. */
  readonly upgradeTo?: string | undefined;
  readonly programs: Programs;
  readonly access: Access;
  readonly outbox: Outbox;
  /** The directory of a topic that the release has written. */
  readonly oldLog: string;
}

export function commandOf(executable: string, env: Record<string, string> = {}): Command {
  return async (...args) => {
    const { code, stdout, stderr } = await runCommand(args, { command: executable, env });
    assert.equal(code, 0, `proglog ${args.join(" ")}: ${stderr}`);
    return `${stdout}`;
  };
}

export async function runPrograms(run: Run): Promise<Transcript> {
  const { dir, programs, access } = run;
  const { drivers } = programs;
  const cluster = await startCluster(run);
  const transcript = new Transcript();
  try {
    if (run.upgradeTo !== undefined) await upgrade(cluster, run.upgradeTo);
    const { url, adminToken } = cluster.nodes[0] as ClusterNode;
    const env = { PROGLOG_SERVER: url, PROGLOG_TOKEN: adminToken };
    const credentials = await issueAll(access, commandOf(programs.executable, env));
    for (const [server, { url }] of cluster.nodes.entries()) {
      const visit: Visit = {
        ...{ server, url, dir, credentials },
        executable: programs.executable,
        isOpen: access.isOpen === true,
        observe: (...args) => transcript.add(server, ...args),
      };
      if (!access.isOpen) await whenGranted(visit);
      // Each program has its own topics.
      await Promise.all([
        useRecords(visit).then(() => useBackups(visit, run.oldLog)),
        useQueue(visit),
        useRelay(visit, run.outbox),
        useLibrary(visit, "typescript", drivers.typescript),
        useLibrary(visit, "python", server === 1 ? drivers.asyncio : drivers.python),
        useLibrary(visit, "go", drivers.go),
      ]);
      await cluster.whenSettled();
      await useMonitoring(visit);
    }
    return transcript;
  } catch (cause) {
    // A step usually waits in vain because an earlier one has failed.
    throw new Error([`The run in ${dir} has stopped.`, ...transcript.surprises].join("\n"), {
      cause,
    });
  } finally {
    await cluster.close();
  }
}

function startCluster({ dir, servers, access }: Run): Promise<ClusterProcesses> {
  mkdirSync(dir);
  const secret = join(dir, "cluster-secret");
  writeFileSync(secret, randomBytes(32).toString("hex"), { mode: 0o600 });
  const flags = ["--sync", "none", ...access.serverFlags];
  if (!access.isOpen) flags.push("--cluster-secret-file", secret);
  const { caFile, isOpen } = access;
  return ClusterProcesses.start({
    dir,
    executable: servers,
    flags,
    caFile,
    hasPings: false,
    isClosed: !isOpen,
  });
}

async function upgrade(cluster: ClusterProcesses, executable: string): Promise<void> {
  for (const node of cluster.nodes) {
    assert.equal(await node.stop(), 0, node.log);
    node.executable = executable;
    await cluster.restart(node);
    await cluster.whenSettled();
  }
}

/** Waits until the server knows all grants, of which the monitor's was made last. */
async function whenGranted(visit: Visit): Promise<void> {
  await eventually("the server to know the grants", async () => {
    const { code, message } = await startCommand(visit, "monitor", ["cluster", "servers"]).ended;
    return code === 0 || new Error(message);
  });
}
