import { MIB } from "../base/units.ts";
import { Node } from "../cluster/node.ts";
import type { ArchiveOptions } from "../cluster/node-options.ts";
import type { RaftCore } from "../raft/core.ts";
import { WasmCore } from "../raft/wasm-core.ts";
import { ApiServer, type ApiServerOptions } from "../server/api-server.ts";
import { loadRaftModule } from "../server/raft-core.ts";
import { ServingState } from "../service/serving-state.ts";
import { integerFrom, makeRandom } from "./random.ts";
import { SimHttp } from "./sim-http.ts";
import type { ServerParts, SimulatedServer } from "./sim-machine.ts";

/** Raft with randomness of its own and a clock that only counts: the same at each run. */
export async function seededCore(seed: number): Promise<RaftCore> {
  return coreOf(await loadRaftModule(), makeRandom(seed));
}

/** The same with the numbers of `random`. */
export function coreOf(module: WebAssembly.Module, random: () => number): RaftCore {
  let ns = 0n;
  return WasmCore.create(module, {
    random: (bytes) => {
      for (let at = 0; at < bytes.length; at += 1) bytes[at] = integerFrom(random, 0, 255);
    },
    monotonicNs: () => {
      ns += 1_000n;
      return ns;
    },
  });
}

/** A test writes little: the usual files would fill the memory with zeros. */
const SMALL = {
  journalFileBytes: MIB / 4,
  checkpointBytes: 4 * MIB,
  journalBytesMax: 16 * MIB,
} as const;

/** Features that a simulated server has only on request. */
interface ServerFeatures {
  readonly archive?: ArchiveOptions;
  /** Creates the access control. `node` returns undefined until the node is open. */
  readonly access?: (node: () => Node | undefined) => NonNullable<ApiServerOptions["access"]>;
  /** Makes the server speak Kafka's protocol, and gets the function that accepts such connections. */
  readonly kafka?: (accept: NonNullable<ApiServer["onKafka"]>) => void;
}

/** Opens a whole server on a simulated machine: the API that answers clients, and the node that has the topics. */
export async function openSimulatedServer(
  parts: ServerParts,
  { archive, access, kafka }: ServerFeatures = {},
): Promise<SimulatedServer & { readonly node: Node }> {
  const { clock, cluster, core, fs, logger, network, onFailure, port, random } = parts;
  const state = new ServingState();
  const opened = Promise.withResolvers<Node>();
  let node: Node | undefined;
  const api = new ApiServer({
    node: opened.promise,
    forwarding: new SimHttp(port),
    self: () => node && { serverId: node.identity.nodeId, address: port.address },
    version: cluster.version,
    ...(access && { access: access(() => node) }),
    kafka: kafka && { random },
    state,
    clock,
    logger,
    onFatal: onFailure,
  });
  port.onStream = api.onStream;
  if (api.onKafka !== undefined) kafka?.(api.onKafka);
  node = await Node.open({
    fs,
    clock,
    random,
    logger,
    core,
    network,
    cluster,
    archive,
    onFailure,
    settings: { ...SMALL, ...parts.settings },
    identity: { bootId: parts.bootId, pid: parts.pid, startTime: `${parts.pid}` },
    isAlive: () => false,
  });
  opened.resolve(node);
  const { topics, cluster: view } = node;
  return { node, topics, cluster: view, close: () => node.close() };
}
