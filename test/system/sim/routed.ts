import type { Abortable } from "../../../src/base/abortable.ts";
import { ProglogError } from "../../../src/base/errors.ts";
import type { LeaderPlace } from "../../../src/cluster/cluster-view.ts";
import type { RequestContext } from "../../../src/service/context.ts";
import { AttemptError } from "../../../src/service/routing/errors.ts";
import { LeaderSearch } from "../../../src/service/routing/leader-search.ts";
import { SimUnreached } from "../../../src/testing/sim-calls.ts";
import { SimCrash } from "../../../src/testing/sim-faults.ts";
import type { Life, Machine, SimulatedServer } from "../../../src/testing/sim-machine.ts";
import type { NetworkPort } from "../../../src/testing/sim-network.ts";
import { FakeCall } from "../../support/fake-call.ts";
import type { Outcome } from "./history.ts";

/** What is done at the server that the call was routed to. */
export type RoutedWork<T> = (server: SimulatedServer, caller: Abortable) => Promise<T> | T;

/** How calls get from machine to machine; see `Simulation`. */
export interface Ways {
  /** The machine's life whose network a call has come to. */
  lifeAt(port: NetworkPort): Life | undefined;
  wait(ms: number): Promise<void>;
  nowMs(): number;
  schedule(delayMs: number, callback: () => void): () => void;
}

export interface RoutedCall {
  readonly machine: Machine;
  /** It goes to who leads that. */
  readonly topic: string;
  readonly deadlineMs: number;
  /** It changes something: not to be made twice. */
  readonly isWrite: boolean;
  /** At the machine's own server, whoever leads. */
  readonly isLocal?: boolean;
}

/** What the services' search for a leader wants to know of a call. */
class SimCall extends FakeCall {
  readonly deadlineMs: number;
  readonly giveUpMs: number;

  constructor(life: Life, deadlineMs: number) {
    super(life.clock);
    this.deadlineMs = deadlineMs;
    this.giveUpMs = life.clock.monotonicMs() + deadlineMs;
  }
}

/**
 * Makes a call as clients do, with the services' own search for a leader: the server that the client calls serves it,
 * or forwards it to the topic's leader. Waits while there is no leader. Rejects with a ProglogError, whose metadata has
 * the outcome, or with another error that a server threw.
 */
export async function routed<T>(
  ways: Ways,
  { machine, ...routed }: RoutedCall,
  work: RoutedWork<T>,
): Promise<T> {
  const { life } = machine;
  if (life?.server === undefined) throw gone(machine.name, "none");
  const call = new SimCall(life, routed.deadlineMs);
  const cancel = ways.schedule(routed.deadlineMs, () => {
    call.abort(new ProglogError("DEADLINE_EXCEEDED", "The deadline has passed"));
  });
  try {
    return await inLife(life, serve(ways, life, { ...routed, call }, work));
  } finally {
    cancel();
  }
}

interface Served extends Omit<RoutedCall, "machine"> {
  readonly call: SimCall;
}

/** What the services of a server do with a call that has come to it. */
async function serve<T>(ways: Ways, life: Life, routed: Served, work: RoutedWork<T>): Promise<T> {
  const { server } = life;
  const { call, topic, isWrite } = routed;
  if (server === undefined) throw new ProglogError("STARTING", "The server is not open yet");
  if (routed.isLocal === true) return await work(server, call);
  const search = new LeaderSearch(
    { topic, need: "leader" },
    isWrite,
    call as unknown as RequestContext,
    server.cluster,
  );
  return await search.run(async (place) => {
    if (place === undefined) return await work(server, call);
    return await callLeader(ways, life, { ...routed, place }, work);
  });
}

/** Forwards the call to another server, which does not forward it again. */
async function callLeader<T>(
  ways: Ways,
  life: Life,
  routed: Served & { readonly place: LeaderPlace },
  work: RoutedWork<T>,
): Promise<T> {
  const { place, call } = routed;
  const deadlineMs = Math.max(1, call.giveUpMs - life.clock.monotonicMs());
  try {
    return await life.port.peers.call(
      place.address,
      async (port, remote) => {
        const other = ways.lifeAt(port);
        if (other === undefined) throw gone(place.address, "none");
        const forwarded = new SimCall(other, deadlineMs);
        forwarded.origin.isForwarded = true;
        remote.whenAborted(() => forwarded.abort(remote.reason));
        return await serve(ways, other, { ...routed, deadlineMs, call: forwarded }, work);
      },
      { timeoutMs: deadlineMs },
    );
  } catch (error) {
    if (error instanceof SimUnreached) throw new AttemptError(error.message, error.isSent, error);
    throw error;
  }
}

/** What a server says as long as it lives. */
async function inLife<T>(life: Life, work: Promise<T>): Promise<T> {
  const over = life.over.then(() => {
    throw gone("the server", "unknown");
  });
  over.catch(() => {});
  return await Promise.race([work, over]);
}

function gone(place: string, outcome: "none" | "unknown"): ProglogError {
  return new ProglogError("SERVER_UNREACHABLE", `Cannot reach ${place}`, { metadata: { outcome } });
}

/** What an error says of whether anything was changed. */
export function outcomeOf(error: unknown): Exclude<Outcome, "ok"> {
  if (error instanceof SimCrash) return "unknown";
  return error instanceof ProglogError && error.metadata["outcome"] !== "unknown"
    ? "none"
    : "unknown";
}
