import { type ChildProcess, spawn } from "node:child_process";
import { median, ratioOf, type Sample, say, sumOf } from "./rounds.ts";
import { cpuSecondsOf, type Server } from "./servers.ts";

/** A run lasts what it is told to; whatever takes longer is ended. */
const RUN_MS_MAX = 6 * 60_000;

/** What is read of the generator's line. */
interface ClientResult {
  readonly callsPerSecond?: number;
  readonly recordsPerSecond?: number;
  readonly mbPerSecond?: number;
  readonly p50Ms?: number;
  readonly p99Ms?: number;
  readonly allP99Ms?: number;
  readonly stalledShare?: number;
  readonly lost?: number;
  readonly clientCpuSeconds: number;
}

/**
 * One run of the load generator. Adds what the server used of the processors, as
 * `serverCpuUs` for each call or, with `per: "record"`, `serverCpuNs` for each record:
 * it says more than a rate on a machine that is not quiet.
 *
 * @throws when any call failed
 */
export async function runClient(
  client: string,
  server: Server,
  options: {
    readonly workload: string;
    readonly flags: Readonly<Record<string, string | number>>;
    readonly per: "call" | "record";
  },
): Promise<Sample> {
  const flags = Object.entries(options.flags).map(([name, value]) => `-${name}=${value}`);
  const before = cpuSecondsOf(server.pid);
  const began = performance.now();
  const text = await run(client, [options.workload, "-addr", server.address, ...flags]);
  const wallSeconds = (performance.now() - began) / 1000;
  const used = cpuSecondsOf(server.pid) - before;
  const result = JSON.parse(text) as ClientResult;
  // The warm-up is load too, so the share of the processors is taken over the whole run.
  const share = used / wallSeconds;
  const { callsPerSecond = 0, recordsPerSecond = 0, mbPerSecond, p50Ms, p99Ms, lost } = result;
  const { allP99Ms, stalledShare = 0 } = result;
  return {
    ...(options.per === "call"
      ? { callsPerSecond, serverCpuUs: (share * 1e6) / callsPerSecond }
      : { recordsPerSecond, serverCpuNs: (share * 1e9) / recordsPerSecond }),
    ...(mbPerSecond === undefined ? {} : { mbPerSecond }),
    ...(p50Ms === undefined ? {} : { p50Ms }),
    ...(p99Ms === undefined ? {} : { p99Ms }),
    ...(allP99Ms === undefined ? {} : { allP99Ms, stalledShare }),
    ...(lost === undefined ? {} : { lost }),
    clientCpuShare: result.clientCpuSeconds / wallSeconds,
    serverCpuShare: share,
  };
}

const TURN_MS = 30;
const TURNS = 700;
/** In the first ones the runtimes still compile. */
const COLD_TURNS = 150;

/** One of the servers that {@link compareInTurns} compares. */
export interface Contender {
  readonly name: string;
  readonly server: Server;
  /** Header field in which it gets the token. */
  readonly field?: string;
}

interface Turn {
  readonly calls: number;
  readonly serverCpuSeconds: number;
}

/**
 * Compares servers under unary Produce of 100 B with 50 calls in flight. They are loaded in turn, for a moment each, so
 * that whatever slows the machine meets all of them. Prints a line for each, with the ratios to the first.
 */
export async function compareInTurns(
  client: string,
  contenders: readonly Contender[],
  options: {
    readonly what: string;
    readonly tokenFile?: string;
    /** More flags of the generator. */
    readonly flags?: readonly string[];
  },
): Promise<void> {
  const { flags = [], tokenFile, what } = options;
  const targets = contenders.map(
    ({ field = "x-unseen", server }) => `${server.address}/${server.pid}/${field}`,
  );
  const text = await run(client, [
    ...["turns", "-inflight", "50", "-conns", "4", "-targets", targets.join(",")],
    ...["-rounds", `${COLD_TURNS + TURNS}`, "-dur", `${TURN_MS}ms`],
    ...(tokenFile === undefined ? [] : ["-token-file", tokenFile]),
    ...flags,
  ]);
  const result = JSON.parse(text) as { readonly turns: readonly (readonly Turn[])[] };
  // When the machine has stalled for a whole turn, the round says nothing.
  const isWhole = (round: number) => result.turns.every((own) => (own[round]?.calls ?? 0) > 0);
  const turns = result.turns.map((own) =>
    own.filter((_, round) => round >= COLD_TURNS && isWhole(round)),
  );
  const rates = turns.map((own) => own.map(({ calls }) => (calls * 1_000) / TURN_MS));
  const cpuUs = turns.map(
    (own) =>
      (sumOf(own.map((turn) => turn.serverCpuSeconds)) * 1e6) /
      sumOf(own.map(({ calls }) => calls)),
  );
  const cpuUsOfTurns = turns.map((own) =>
    own.map((turn) => (turn.serverCpuSeconds * 1e6) / turn.calls),
  );
  for (const [at, { name }] of contenders.entries()) {
    const { ratio, spread } = ratioOf(rates[at] ?? [], rates[0] ?? []);
    const { spread: cpuSpread } = ratioOf(cpuUsOfTurns[at] ?? [], cpuUsOfTurns[0] ?? []);
    const [firstCpuUs = Number.NaN] = cpuUs;
    const ownCpuUs = cpuUs[at] ?? Number.NaN;
    say({
      what,
      name,
      callsPerSecond: Math.round(median(rates[at] ?? [])),
      serverCpuUs: Number(ownCpuUs.toFixed(1)),
      ...(at > 0 && {
        rate: ratio,
        spread,
        cpu: Number((ownCpuUs / firstCpuUs).toFixed(3)),
        cpuSpread,
      }),
    });
  }
}

/** A generator that holds its tails open until {@link HeldTails.close}. */
export interface HeldTails {
  readonly close: () => Promise<void>;
}

/** Resolves when all tails are open and have their first message. */
export function holdTails(
  client: string,
  server: Pick<Server, "address">,
  options: { readonly tails: number; readonly connections: number },
): Promise<HeldTails> {
  const flags = ["-subs", `${options.tails}`, "-conns", `${options.connections}`];
  const child = spawn(client, ["hold", "-addr", server.address, ...flags], {
    stdio: ["pipe", "pipe", "inherit"],
  });
  const ended = new Promise<void>((done) => child.once("exit", () => done()));
  const close = async (): Promise<void> => {
    child.stdin.end();
    await ended;
  };
  return new Promise((done, refuse) => {
    child.once("error", refuse);
    void ended.then(() => refuse(new Error("Cannot hold tails: the generator ended")));
    child.stdout.on("data", (chunk: Buffer) => {
      if (chunk.toString().includes("ready")) done({ close });
    });
  });
}

function run(program: string, args: readonly string[]): Promise<string> {
  const child = spawn(program, args, { stdio: ["ignore", "pipe", "pipe"] });
  return collect(child, `${program} ${args.join(" ").slice(0, 300)}`);
}

function collect(child: ChildProcess, name: string): Promise<string> {
  return new Promise((done, refuse) => {
    const timer = setTimeout(() => child.kill("SIGKILL"), RUN_MS_MAX);
    let output = "";
    let errors = "";
    child.stdout?.on("data", (chunk: Buffer) => {
      output += chunk.toString();
    });
    child.stderr?.on("data", (chunk: Buffer) => {
      errors = (errors + chunk.toString()).slice(-2_000);
    });
    child.once("error", refuse);
    child.once("close", (code, signal) => {
      clearTimeout(timer);
      if (code === 0) done(output);
      else
        refuse(new Error(`${name} ended with ${code ?? signal}: ${output.slice(-500)}${errors}`));
    });
  });
}
