/**
 * Hands out ports for servers that must keep their address while they are down. A process takes its ports from blocks
 * that it owns, so no other step or checkout can get the same one. It owns a block by listening on its first port, which
 * the system releases when the process ends.
 */
import { createServer, type Server } from "node:net";

/** The Fetch standard forbids some lower ports, and the system gives higher ones to outgoing connections. */
const PORTS = { first: 11_000, end: 32_000 };
const BLOCK_SIZE = 100;

/** The unused ports of the newest block. */
let unused = { next: 0, end: 0 };
let claiming: Promise<void> | undefined;
/** Keeps the listeners from being garbage-collected. */
const locks: Server[] = [];

/** Returns the first of `count` consecutive free ports of 127.0.0.1, which are never returned again. */
export async function freePort(count = 1): Promise<number> {
  for (;;) {
    if (unused.next + count > unused.end) {
      claiming ??= claimBlock().finally(() => {
        claiming = undefined;
      });
      await claiming;
      continue;
    }
    const first = unused.next;
    unused.next += count;
    const probes = Array.from({ length: count }, (_, index) => isFree(first + index));
    if ((await Promise.all(probes)).every(Boolean)) return first;
  }
}

/** The flags of a server that is started again at the same address. */
export async function lastingAddress(): Promise<["--listen", string]> {
  return ["--listen", `127.0.0.1:${await freePort()}`];
}

async function claimBlock(): Promise<void> {
  for (let first = PORTS.first; first < PORTS.end; first += BLOCK_SIZE) {
    const lock = await tryListen(first);
    if (lock === undefined) continue;
    locks.push(lock.unref());
    unused = { next: first + 1, end: first + BLOCK_SIZE };
    return;
  }
  throw new Error(`All blocks of ports from ${PORTS.first} to ${PORTS.end} are in use`);
}

/** A program that is not a test may listen within a block. */
async function isFree(port: number): Promise<boolean> {
  const probe = await tryListen(port);
  return probe !== undefined && new Promise((resolve) => probe.close(() => resolve(true)));
}

function tryListen(port: number): Promise<Server | undefined> {
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy());
    server.once("error", () => resolve(undefined));
    server.listen(port, "127.0.0.1", () => resolve(server));
  });
}
