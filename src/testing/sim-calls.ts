import { type Abortable, AbortSource } from "../base/abortable.ts";
import { InvariantError, ProglogError } from "../base/errors.ts";
import type {
  CopyPiece,
  CopyRequest,
  PeerCallOptions,
  PeerCalls,
  PeerHost,
} from "../cluster/peers/peers.ts";
import { SimCrash } from "./sim-faults.ts";
import type { NetworkPort, SimNetwork } from "./sim-network.ts";

const TIMEOUT_MS = 5_000;
const COPY_TIMEOUT_MS = 30_000;
/** Size of a message without records. */
const CALL_BYTES = 200;
const GIVEN_UP = "The caller gave the call up";

/** Runs at the machine that is asked. `caller` is given up when the one that asks is gone. */
type RemoteWork<T> = (target: NetworkPort, caller: Abortable) => Promise<T>;

interface SimCallOptions<T> extends PeerCallOptions {
  /** Size of the records in an answer. */
  readonly bytesOf?: (value: T) => number;
}

/** A call that ends with the connection to its address. */
interface OpenCall {
  readonly address: string;
  fail(error: ProglogError): void;
}

/** Calls from one machine to others: they are carried out once or not at all, and the answer may be lost. */
export class SimCalls implements PeerCalls {
  readonly #network: SimNetwork;
  readonly #port: NetworkPort;
  readonly #open = new Set<OpenCall>();

  constructor(network: SimNetwork, port: NetworkPort) {
    this.#network = network;
    this.#port = port;
  }

  readonly join: PeerCalls["join"] = (address, request, options) =>
    this.#ask(address, request, options, (host, sent, caller) => host.join(sent, caller));

  readonly promiseGenesis: PeerCalls["promiseGenesis"] = (address, request, options) =>
    this.#ask(address, request, options, (host, sent, caller) => host.promiseGenesis(sent, caller));

  readonly invite: PeerCalls["invite"] = (address, request, options) =>
    this.#ask(address, request, options, (host, sent, caller) => host.invite(sent, caller));

  readonly propose: PeerCalls["propose"] = async (nodeId, command, options) => {
    const from = this.#nodeId;
    return await this.#ask(this.#addressOf(nodeId), command, options, (host, sent, caller) =>
      host.propose(from, sent, caller),
    );
  };

  readonly report: PeerCalls["report"] = (nodeId, options) =>
    this.#ask(this.#addressOf(nodeId), undefined, options, (host) => host.report());

  readonly reportHistory: PeerCalls["reportHistory"] = (nodeId, topicId, options) =>
    this.#ask(this.#addressOf(nodeId), topicId, options, (host, sent) => host.reportHistory(sent));

  readonly callKafka: PeerCalls["callKafka"] = (nodeId, request, options) =>
    this.#ask(this.#addressOf(nodeId), request, options, (host, sent) => host.callKafka(sent));

  readonly callTransactions: PeerCalls["callTransactions"] = (nodeId, request, options) =>
    this.#ask(this.#addressOf(nodeId), request, options, (host, sent) =>
      host.callTransactions(sent),
    );

  readonly callCuts: PeerCalls["callCuts"] = (nodeId, request, options) =>
    this.#ask(this.#addressOf(nodeId), request, options, (host, sent) => host.callCuts(sent));

  readonly callReplicas: PeerCalls["callReplicas"] = (nodeId, request, options) =>
    this.#ask(this.#addressOf(nodeId), request, options, (host, sent) => host.callReplicas(sent));

  readonly flushArchive: PeerCalls["flushArchive"] = (nodeId, request, options) =>
    this.#ask(this.#addressOf(nodeId), request, options, (host, sent) => host.flushArchive(sent));

  readonly confirmArchived: PeerCalls["confirmArchived"] = (nodeId, range, options) =>
    this.#ask(this.#addressOf(nodeId), range, options, (host, sent) => host.confirmArchived(sent));

  readonly pinLeader: PeerCalls["pinLeader"] = (nodeId, pin, options) =>
    this.#ask(this.#addressOf(nodeId), pin, options, (host, sent) => host.pinLeader(sent));

  /** Request and answer are copied: machines share no memory. */
  #ask<Q, A>(
    address: string,
    request: Q,
    options: PeerCallOptions | undefined,
    answer: (host: PeerHost, sent: Q, caller: Abortable) => Promise<A>,
  ): Promise<A> {
    const sent = structuredClone(request);
    const work: RemoteWork<A> = async (target, caller) =>
      structuredClone(await answer(hostOf(target), sent, caller));
    return this.call(address, work, options);
  }

  async *copyRange(
    nodeId: string,
    request: CopyRequest,
    options?: PeerCallOptions,
  ): AsyncIterable<CopyPiece> {
    const address = this.#addressOf(nodeId);
    const caller = new AbortSource();
    let pieces: AsyncIterator<CopyPiece> | undefined;
    let served: NetworkPort | undefined;
    try {
      for (;;) {
        const next = await this.call(
          address,
          async (target) => {
            served ??= target;
            if (served !== target) throw unreached(address);
            pieces ??= hostOf(target)
              .copyRange(this.#nodeId, request, caller)
              [Symbol.asyncIterator]();
            const result = await pieces.next();
            if (result.done === true) return undefined;
            return { ...result.value, frames: result.value.frames.map((frame) => frame.slice()) };
          },
          {
            timeoutMs: COPY_TIMEOUT_MS,
            ...options,
            bytesOf: (piece) => piece?.frames.reduce(addLength, 0) ?? 0,
          },
        );
        if (next === undefined) return;
        this.#network.onCopied(this.#port.name, next);
        yield next;
      }
    } finally {
      caller.abort(canceled(GIVEN_UP));
      // The other side notices it a little later.
      if (served?.isOver === false) void pieces?.return?.().catch(() => {});
    }
  }

  /**
   * Runs `work` at the machine with the address. Rejects with its error when that is one for callers; with NO_QUORUM
   * when there is no answer: then the work may have been done or not.
   */
  call<T>(address: string, work: RemoteWork<T>, options: SimCallOptions<T> = {}): Promise<T> {
    const { timeoutMs = TIMEOUT_MS, signal, bytesOf = () => 0 } = options;
    const { promise, resolve, reject } = Promise.withResolvers<T>();
    const network = this.#network;
    const caller = new AbortSource();
    /** @returns false when the call has ended before */
    const end = () => {
      if (!this.#open.delete(open)) return false;
      cancelTimer();
      signal?.removeEventListener("abort", giveUp);
      return true;
    };
    const fail = (error: unknown) => {
      if (!end()) return;
      caller.abort(canceled(GIVEN_UP));
      reject(error);
    };
    const giveUp = () => fail(canceled(GIVEN_UP));
    const lost = () => fail(unreached(address));
    const open: OpenCall = { address, fail };
    this.#open.add(open);
    const cancelTimer = this.#port.clock.schedule(timeoutMs, lost);
    if (signal?.aborted === true) {
      giveUp();
      return promise;
    }
    signal?.addEventListener("abort", giveUp);
    const target = network.at(address);
    if (target === undefined || this.#port.isOver) {
      network.clock.schedule(1, () => fail(unreached(address, false)));
      return promise;
    }
    const carry = (from: NetworkPort, to: NetworkPort, arrive: () => void, recordBytes = 0) => {
      const bytes = CALL_BYTES + recordBytes;
      network.transit(from, to, { bytes, label: "call", arrive, broken: lost });
    };
    carry(this.#port, target, () => {
      if (target.node === undefined) {
        network.clock.schedule(1, lost);
        return;
      }
      void work(target, caller).then(
        (value) => carry(target, this.#port, () => end() && resolve(value), bytesOf(value)),
        (error) => {
          // A machine that has stopped says nothing; what is no error for callers breaks the connection.
          if (error instanceof SimCrash || target.isOver) return;
          // It would end a real server, so the simulation must not take it for a broken connection.
          if (error instanceof InvariantError) throw error;
          const told = error instanceof ProglogError ? copyOfError(error) : unreached(address);
          carry(target, this.#port, () => fail(told));
        },
      );
    });
    return promise;
  }

  get #nodeId(): string {
    return this.#port.node?.host.self().nodeId ?? "";
  }

  #addressOf(nodeId: string): string {
    const address = this.#port.node?.addressOf(nodeId);
    if (address === undefined) throw unreached(nodeId, false);
    return address;
  }

  /** Ends `call` too when the connection breaks, or this machine stops. @returns a function that forgets it */
  track(call: OpenCall): () => void {
    this.#open.add(call);
    return () => this.#open.delete(call);
  }

  hasDialled(address: string): boolean {
    for (const call of this.#open) if (call.address === address) return true;
    return false;
  }

  broke(address: string): void {
    for (const call of [...this.#open]) {
      if (call.address === address) call.fail(unreached(address));
    }
  }

  /** Cancels all calls, since the machine stops. */
  end(): void {
    for (const call of [...this.#open]) call.fail(canceled("The machine stops"));
  }
}

export function addLength(total: number, { length }: Uint8Array): number {
  return total + length;
}

function hostOf(target: NetworkPort): PeerHost {
  const node = target.node;
  if (node === undefined) throw unreached(target.address);
  return node.host;
}

/** There was no answer: the machine is down, or the connection broke. */
export class SimUnreached extends ProglogError {
  /** False: the call did not get there. */
  readonly isSent: boolean;

  constructor(place: string, isSent: boolean) {
    const outcome = isSent ? "unknown" : "none";
    super("NO_QUORUM", `Cannot reach "${place}"`, { metadata: { outcome } });
    this.isSent = isSent;
  }
}

function unreached(place: string, isSent = true): ProglogError {
  return new SimUnreached(place, isSent);
}

/** The call may have been carried out or not. */
function canceled(message: string): ProglogError {
  return new ProglogError("CANCELED", message, { metadata: { outcome: "unknown" } });
}

function copyOfError(error: ProglogError): ProglogError {
  const { reason, message, metadata } = error;
  // The cause is for people who look for a defect: it did not cross the network.
  return new ProglogError(reason, message, { metadata: { ...metadata }, cause: error });
}
