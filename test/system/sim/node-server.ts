import { Node } from "../../../src/cluster/node.ts";
import type { ServerParts, SimulatedServer } from "../../../src/testing/sim-machine.ts";
import { SMALL } from "../../support/simulated/node.ts";

/** The real thing: a node, as the server of this program opens it. */
export async function openNode(parts: ServerParts): Promise<SimulatedServer> {
  const { fs, clock, random, logger, core, network, onFailure } = parts;
  const node = await Node.open({
    fs,
    clock,
    random,
    logger,
    core,
    network,
    onFailure,
    settings: { ...SMALL, ...parts.settings },
    cluster: parts.cluster,
    identity: { bootId: parts.bootId, pid: parts.pid, startTime: `${parts.pid}` },
    isAlive: () => false,
  });
  return {
    topics: node.topics,
    cluster: node.cluster,
    close: async () => {
      await node.handOver();
      await node.close();
    },
  };
}
