import type { TestContext } from "node:test";
import { writeU32, writeU64 } from "../../../src/base/bytes.ts";
import { type Logger, SILENT_LOGGER } from "../../../src/base/environment.ts";
import type { History, Rates, ServerReport } from "../../../src/cluster/cluster-view.ts";
import type {
  ArchivedRange,
  CopyPiece,
  CopyRequest,
  FlushRequest,
  GenesisAnswer,
  GenesisRequest,
  InviteAnswer,
  InviteRequest,
  JoinAnswer,
  JoinRequest,
  PeerHost,
  PeerSelf,
} from "../../../src/cluster/peers/peers.ts";
import type { Port, PortOptions } from "../../../src/http/port.ts";
import type { HttpStream } from "../../../src/http/stream.ts";
import { SystemClock, SystemRandom } from "../../../src/platform/runtime.ts";
import { CoreMessageType } from "../../../src/raft/core.ts";
import type { RaftEnvelope } from "../../../src/raft/state-machine.ts";
import { CallServer } from "../../../src/rpc/call-server.ts";
import { ErrorMap } from "../../../src/rpc/calls/error-map.ts";
import type { PeerLimits } from "../../../src/rpc/peer/identity.ts";
import { PeerNetwork, type PeerNetworkOptions } from "../../../src/rpc/peer/network.ts";
import { REQUEST_LIMITS } from "../../../src/service/limits.ts";
import { ServingState } from "../../../src/service/serving-state.ts";
import { copyEnvelope } from "../../../src/testing/sim-envelopes.ts";
import { openPort } from "../../support/in-process/ports.ts";

/** So short that a test need not wait long for what takes time by itself. */
export const QUICK: Partial<PeerLimits> = {
  pingIntervalMs: 200,
  pingTimeoutMs: 400,
  backoffMsMin: 10,
  backoffMsMax: 50,
  dialTimeoutMs: 500,
};

/** Of a node that is well. */
export const REPORT: ServerReport = {
  archive: {
    verifiedCount: 2,
    oldestVerifiedUs: 3,
    damagedCount: 4,
    overdueCount: 5,
    retentionMissing: false,
    cut: {
      state: "behind",
      latest: { number: 6, timeUs: 7, ageMs: 8_009 },
      delaying: ["t~1"],
      delayingCount: 2,
    },
    damage: undefined,
  },
  isReady: true,
  disk: undefined,
  certificateExpireMs: undefined,
  downNodes: [],
  leaderless: { topicIds: [], count: 0 },
  underReplicated: { topicIds: [], count: 0 },
  behind: [],
  load: undefined,
  compacted: [],
  stoppedGroups: [],
};

/** What a node got. */
export interface Received {
  readonly from: string;
  readonly envelope: RaftEnvelope;
}

/** A node's host that remembers what it is told, and answers as a test says. */
export class FakeHost implements PeerHost {
  readonly received: Received[] = [];
  readonly lost: string[] = [];
  clusterId: string;
  readonly #nodeId: string;
  /** Whether a replica is here. */
  has = (_envelope: RaftEnvelope): boolean => true;
  admits = (_nodeId: string): boolean => true;
  copy: (request: CopyRequest) => AsyncIterable<CopyPiece> = noPieces;
  answerJoin: (request: JoinRequest) => Promise<JoinAnswer> = () => Promise.reject(new Error("no"));
  answerInvite: (request: InviteRequest) => Promise<InviteAnswer> = () =>
    Promise.reject(new Error("not invited"));
  answerGenesis: (request: GenesisRequest) => Promise<GenesisAnswer> = () =>
    Promise.reject(new Error("no"));
  answerProposal: (from: string, command: Uint8Array) => Promise<Uint8Array> = () =>
    Promise.reject(new Error("no"));
  answerReport = (): ServerReport => REPORT;
  answerHistory = (_topicId: number): History<Rates> => [];
  #wake = () => {};

  constructor(nodeId: string, clusterId: string) {
    this.#nodeId = nodeId;
    this.clusterId = clusterId;
  }

  self(): PeerSelf {
    return { nodeId: this.#nodeId, clusterId: this.clusterId };
  }

  receive(from: string, envelope: RaftEnvelope): boolean {
    if (!this.has(envelope)) return false;
    this.received.push({ from, envelope: copyEnvelope(envelope) });
    this.#wake();
    return true;
  }

  unreachable(nodeId: string): void {
    this.lost.push(nodeId);
    this.#wake();
  }

  join(request: JoinRequest): Promise<JoinAnswer> {
    return this.answerJoin(request);
  }

  async report(): Promise<ServerReport> {
    return this.answerReport();
  }

  async reportHistory(topicId: number): Promise<History<Rates>> {
    return this.answerHistory(topicId);
  }

  async callKafka(request: Uint8Array): Promise<Uint8Array> {
    return request.toReversed();
  }

  async callTransactions(request: Uint8Array): Promise<Uint8Array> {
    return request.toReversed();
  }

  async callReplicas(request: Uint8Array): Promise<Uint8Array> {
    return request.toReversed();
  }

  async callCuts(request: Uint8Array): Promise<Uint8Array> {
    return request.toReversed();
  }

  async flushArchive({ topicIds }: FlushRequest): Promise<readonly number[]> {
    return topicIds.slice(1);
  }

  readonly peerVitals = new Map<string, unknown>();
  readonly fitness = {
    vitals: {
      fitness: 2,
      syncMs: 500,
      bytesPerSecond: 7_000_000,
      unreached: ["three"],
      isFull: true,
      isStale: true,
      roomBytes: 0,
    },
    received: (nodeId: string, vitals: unknown) => void this.peerVitals.set(nodeId, vitals),
  };
  readonly pins: unknown[] = [];

  async pinLeader(pin: unknown): Promise<void> {
    this.pins.push(pin);
  }

  async confirmArchived({ topicId, firstOffset, endOffset }: ArchivedRange): Promise<boolean> {
    return topicId + firstOffset === endOffset;
  }

  promiseGenesis(request: GenesisRequest): Promise<GenesisAnswer> {
    return this.answerGenesis(request);
  }

  invite(request: InviteRequest): Promise<InviteAnswer> {
    return this.answerInvite(request);
  }

  propose(from: string, command: Uint8Array): Promise<Uint8Array> {
    return this.answerProposal(from, command);
  }

  copyRange(_from: string, request: CopyRequest): AsyncIterable<CopyPiece> {
    return this.copy(request);
  }

  /** Resolves when `isSo`, which is asked whenever something came or was lost. */
  async until(isSo: () => boolean): Promise<void> {
    while (!isSo()) {
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
  }
}

async function* noPieces(): AsyncGenerator<CopyPiece> {}

export interface TestNode {
  readonly nodeId: string;
  readonly network: PeerNetwork;
  readonly host: FakeHost;
  readonly listener: Port;
  readonly address: string;
}

export interface NodeOptions {
  readonly clusterId?: string;
  readonly limits?: Partial<PeerLimits>;
  readonly logger?: Logger;
  readonly network?: Partial<PeerNetworkOptions>;
  readonly listen?: Partial<PortOptions>;
  readonly callLimits?: Partial<typeof REQUEST_LIMITS>;
  readonly fast?: boolean;
  /** Default: found among `places`. */
  readonly addressOf?: (nodeId: string) => string | undefined;
}

/** Nodes with real ports that find each other by `places`. */
export class PeerWorld {
  readonly places = new Map<string, string>();
  readonly #t: TestContext;

  constructor(t: TestContext) {
    this.#t = t;
  }

  async start(nodeId: string, options: NodeOptions = {}): Promise<TestNode> {
    const { clusterId = "cluster", limits = QUICK, logger = SILENT_LOGGER, listen } = options;
    const network = new PeerNetwork({
      clock: new SystemClock(),
      random: new SystemRandom(),
      logger,
      limits,
      ...options.network,
    });
    const host = new FakeHost(nodeId, clusterId);
    const addressOf = options.addressOf ?? ((id: string) => this.places.get(id));
    network.attach({ host, addressOf, fitness: host.fitness });
    this.#t.after(() => network.close());
    const listener = await this.serve(network, logger, { ...options, listen: listen ?? {} });
    const address = `127.0.0.1:${listener.port}`;
    this.places.set(nodeId, address);
    return { nodeId, network, host, listener, address };
  }

  serve(network: PeerNetwork, logger: Logger, options: NodeOptions): Promise<Port> {
    const clock = new SystemClock();
    const errors = new ErrorMap(logger, "test", (error) => {
      throw error;
    });
    const state = new ServingState();
    const limits = { ...REQUEST_LIMITS, ...options.callLimits };
    const calls = new CallServer([network.server.service], {
      clock,
      logger,
      errors,
      state,
      limits,
      fast: options.fast,
    });
    const onStream = (stream: HttpStream) => void calls.handle(stream, stream.target);
    return openPort(this.#t, onStream, options.listen);
  }
}

const HEAD_BYTES = 62;

/** A message of the core without entries; `index` tells one from another. */
export function coreMessage(type: number, index = 0): Uint8Array {
  const message = new Uint8Array(HEAD_BYTES);
  message[0] = type;
  const view = new DataView(message.buffer);
  writeU64(view, 2, 2);
  writeU64(view, 10, 1);
  writeU64(view, 18, 7);
  writeU64(view, 34, index);
  writeU32(message, 58, 0);
  return message;
}

export function heartbeat(index = 0): RaftEnvelope {
  const message = coreMessage(CoreMessageType.heartbeat, index);
  return { partitionId: 3, fromReplica: 1, toReplica: 2, message };
}

export function append(index: number, ...payloads: Uint8Array[]): RaftEnvelope {
  const message = coreMessage(CoreMessageType.append, index);
  return { partitionId: 3, fromReplica: 1, toReplica: 2, message, payloads };
}
