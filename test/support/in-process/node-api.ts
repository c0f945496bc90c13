import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { SILENT_LOGGER } from "../../../src/base/environment.ts";
import { MIB } from "../../../src/base/units.ts";
import { Node } from "../../../src/cluster/node.ts";
import type { NodeSettings } from "../../../src/cluster/node-options.ts";
import { diskFileSystem } from "../../../src/platform/disk-file-system.ts";
import { isAlive, processIdentity } from "../../../src/platform/process.ts";
import { SystemClock, SystemRandom } from "../../../src/platform/runtime.ts";
import { testCore } from "../raft-core.ts";
import { type ApiOptions, startApi } from "./api.ts";

async function openNode(root: string, settings: Partial<NodeSettings>): Promise<Node> {
  return Node.open({
    fs: diskFileSystem(root),
    clock: new SystemClock(),
    random: new SystemRandom(),
    logger: SILENT_LOGGER,
    core: testCore(),
    identity: processIdentity(),
    isAlive,
    settings: { journalFileBytes: 4 * MIB, ...settings },
    onFailure: (error) => {
      throw error;
    },
  });
}

/** The API over a real node in a directory of its own. */
export async function startNodeApi(
  t: TestContext,
  options: ApiOptions = {},
  settings: Partial<NodeSettings> = {},
) {
  const root = mkdtempSync(join(tmpdir(), "proglog-rpc-"));
  let node = await openNode(root, settings);
  let { port } = await startApi(t, { cluster: node.cluster, ...options, topics: node.topics });
  t.after(async () => {
    await node.close();
    rmSync(root, { recursive: true });
  });
  return {
    get port() {
      return port;
    },
    get node() {
      return node;
    },
    get topics() {
      return node.topics;
    },
    get cluster() {
      return node.cluster;
    },
    /** Entries of all topics that were applied since the last start. */
    get appliedEntries() {
      return node.work.raft.counts.appliedEntries;
    },
    async restart() {
      await node.close();
      node = await openNode(root, settings);
      ({ port } = await startApi(t, { cluster: node.cluster, ...options, topics: node.topics }));
    },
  };
}
