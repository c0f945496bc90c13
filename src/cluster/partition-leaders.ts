import { ProglogError } from "../base/errors.ts";
import { pause } from "../base/pause.ts";
import { waitFor } from "../base/wait.ts";
import type { CatalogueEntry } from "../metadata/catalogue-topics.ts";
import { callServer } from "./kafka/peer-calls.ts";
import type { ResponseOf } from "./kafka/peer-messages.ts";
import type { LocalNode } from "./local-node.ts";

/** How long a server's response is used without asking it again. */
const FRESH_MS = 200;
/** How long after the start of a call anything waits for its response. */
const WAIT_MS_MAX = 500;

/** A partition counts as new for this long after its creation. */
const NEW_US = 15_000_000;
/** How long a request waits for the leaders of new partitions. */
const NEW_WAIT_MS_MAX = 2_000;
const FIRST_POLL_MS = 10;

type KnownLeader = ResponseOf<"leaders">[number];

interface AskedServer {
  /** Its last response, by partition ID. */
  leaders: ReadonlyMap<number, KnownLeader>;
  /** Resolves when the call in flight ends, or has taken too long to wait for. */
  asking: Promise<void> | undefined;
  freshUntilMs: number;
  /** The revision of the catalogue when the server was asked. After a change, it may have new replicas. */
  revision: number;
}

/** Knows the leaders of partitions: from the replica here, or else by asking the servers that have one. */
export class PartitionLeaders {
  readonly #node: LocalNode;
  readonly #servers = new Map<string, AskedServer>();

  constructor(node: LocalNode) {
    this.#node = node;
  }

  /** Updates what {@link of} knows about these partitions, with at most one call to each server. */
  async refresh(entries: readonly CatalogueEntry[]): Promise<void> {
    const { catalogue, directory, replicas, server } = this.#node;
    const elsewhere = entries.filter(({ id }) => replicas.get(id) === undefined);
    if (elsewhere.length === 0) return;
    for (const nodeId of this.#servers.keys()) {
      if (catalogue.state.member(nodeId) === undefined) this.#servers.delete(nodeId);
    }
    const holders = [...new Set(elsewhere.flatMap(holdersOf))].filter(
      (nodeId) => nodeId !== server.nodeId && directory.isUp(nodeId) !== false,
    );
    await Promise.all(holders.map((nodeId) => this.#ask(nodeId)));
  }

  /**
   * Waits briefly until {@link of} knows the leaders of those partitions that are new. Their creation may have succeeded
   * at another server, and some clients, such as kafka-go, do not retry if they then get no leader.
   */
  async awaitNew(entries: readonly CatalogueEntry[]): Promise<void> {
    const { catalogue, clock } = this.#node;
    const [nowUs, endMs] = [clock.wallUs(), clock.monotonicMs() + NEW_WAIT_MS_MAX];
    let waiting = entries.filter(({ createTimeUs }) => Math.abs(nowUs - createTimeUs) < NEW_US);
    for (let pollMs = FIRST_POLL_MS; clock.monotonicMs() < endMs; pollMs *= 2) {
      waiting = waiting.filter(
        (entry) => catalogue.state.byId(entry.id) !== undefined && this.of(entry) === undefined,
      );
      if (waiting.length === 0) return;
      await pause(clock, Math.min(pollMs, FRESH_MS));
      await this.refresh(waiting);
    }
  }

  /** The ID of the server that leads a partition; undefined if none is known to. */
  of(entry: CatalogueEntry): string | undefined {
    const { directory, replicas } = this.#node;
    const partition = replicas.get(entry.id)?.checkpointer;
    if (partition !== undefined) {
      // A quiesced partition holds no election until something wakes it.
      if (partition.raft.leaderReplicaId === undefined) partition.raft.wake();
      return directory.leaderOf(partition)?.nodeId;
    }
    // A term has at most one leader, so the latest term with a known leader is the best that is known.
    let latest: KnownLeader | undefined;
    for (const nodeId of holdersOf(entry)) {
      const known = this.#servers.get(nodeId)?.leaders.get(entry.id);
      if (known === undefined || known.leaderReplicaId === 0) continue;
      if (latest === undefined || known.term > latest.term) latest = known;
    }
    return latest && directory.nodeOf(entry.id, latest.leaderReplicaId);
  }

  #ask(nodeId: string): Promise<void> | undefined {
    const { catalogue, clock } = this.#node;
    const { revision } = catalogue.state;
    const server = this.#servers.get(nodeId) ?? { ...NEVER_ASKED };
    this.#servers.set(nodeId, server);
    const isFresh = clock.monotonicMs() < server.freshUntilMs && server.revision === revision;
    if (server.asking !== undefined || isFresh) return server.asking;
    const call = callServer(this.#node, nodeId, "leaders", {})
      .then((response) => {
        if (response instanceof ProglogError) return;
        server.leaders = new Map(response.map((known) => [known.partitionId, known]));
      })
      .finally(() => {
        server.asking = undefined;
        server.freshUntilMs = clock.monotonicMs() + FRESH_MS;
      });
    server.revision = revision;
    server.asking = waitFor(clock, WAIT_MS_MAX, call);
    return server.asking;
  }
}

const NEVER_ASKED: Readonly<AskedServer> = {
  leaders: new Map(),
  asking: undefined,
  freshUntilMs: 0,
  revision: -1,
};

/** The servers that have a replica of the partition. */
export function holdersOf({ replicas, leaving }: CatalogueEntry): string[] {
  return [...replicas, ...leaving].map(({ nodeId }) => nodeId);
}
