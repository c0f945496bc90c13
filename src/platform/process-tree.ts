/** Stops a child process together with the processes that it has started. */
import { type ChildProcess, execFile, spawnSync } from "node:child_process";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { type ListedProcess, listProcesses } from "./process-list.ts";

const POLL_MS = 50;

/** A process may begin a group between a listing and its own end. */
const KILL_ROUNDS = 2;

const stopping = new WeakMap<ChildProcess, Tree>();

/** The listings that have been requested, by their delays. */
const listings = new Map<number, Promise<ListedProcess[]>>();

/**
 * Pass this as the option `detached` of `spawn`, so that the child leads a session and a process group. Windows has neither, and a
 * detached command would open a window there.
 */
export const HAS_PROCESS_GROUPS = process.platform !== "win32";

/** Sends SIGTERM, and SIGKILL to the processes that remain after `graceMs`. Windows terminates them at once. */
export async function stopTree(child: ChildProcess, graceMs: number): Promise<void> {
  if (!HAS_PROCESS_GROUPS) {
    if (isRunning(child)) await new Promise((done) => execFile(...taskkillOf(child), done));
    child.kill();
    return;
  }
  const tree = new Tree(child);
  stopping.set(child, tree);
  tree.update(await listWithin(0));
  for (const endMs = performance.now() + graceMs; !tree.hasEnded && performance.now() < endMs;) {
    tree.terminate();
    tree.update(await listWithin(POLL_MS));
  }
  for (let round = 0; round < KILL_ROUNDS && !tree.hasEnded; round++) {
    tree.update(await listWithin(0));
    tree.kill();
  }
}

/** It is synchronous, so it also works while this process exits. */
export function killTree(...children: ChildProcess[]): void {
  if (!HAS_PROCESS_GROUPS) {
    for (const child of children.filter(isRunning))
      spawnSync(...taskkillOf(child), { stdio: "ignore" });
    return;
  }
  const trees = children.map((child) => stopping.get(child) ?? new Tree(child));
  for (let round = 0; round < KILL_ROUNDS; round++) {
    const listed = listProcesses();
    for (const tree of trees) {
      tree.update(listed);
      tree.kill();
    }
  }
}

/** A listing reads a file for each process of the machine, so commands that stop together share the next one. */
function listWithin(delayMs: number): Promise<ListedProcess[]> {
  const listing =
    listings.get(delayMs) ??
    sleep(delayMs).then(() => {
      listings.delete(delayMs);
      return listProcesses();
    });
  listings.set(delayMs, listing);
  return listing;
}

/**
 * The process groups of a child and its descendants. `timeout`, `setsid` and shells with job control begin groups of their own.
 * These are remembered, because nothing else links them to the child once their parents have ended.
 */
class Tree {
  /** A session has the ID of its first group, which stays here until both have ended. */
  readonly #groups: Set<number>;
  #terminated: number[] = [];

  constructor({ pid }: ChildProcess) {
    this.#groups = new Set(pid === undefined ? [] : [pid]);
  }

  get hasEnded(): boolean {
    return this.#groups.size === 0;
  }

  /** Adds the new groups, and forgets those that have ended, whose IDs the system may give to any other process. */
  update(listed: readonly ListedProcess[]): void {
    const groups = this.#groups;
    const pids = new Set<number>();
    const used = new Set<number>();
    for (let sizeBefore = -1; pids.size > sizeBefore;) {
      sizeBefore = pids.size;
      for (const { pid, parent, group, session = group } of listed) {
        if (!pids.has(parent) && !groups.has(group) && !groups.has(session)) continue;
        pids.add(pid);
        groups.add(group);
        used.add(group).add(session);
      }
    }
    // The system may provide no list.
    for (const group of groups)
      if (!used.has(group) && !signalGroup(group, 0)) groups.delete(group);
  }

  /** A group that begins later may be the command's cleanup, so it gets SIGTERM only when the earlier ones have ended. */
  terminate(): void {
    if (this.#terminated.some((group) => this.#groups.has(group) && signalGroup(group, 0))) return;
    this.#terminated = [...this.#groups].filter((group) => signalGroup(group, "SIGTERM"));
  }

  kill(): void {
    for (const group of this.#groups) signalGroup(group, "SIGKILL");
  }
}

/** @returns false if no process is left */
function signalGroup(group: number, signal: NodeJS.Signals | 0): boolean {
  try {
    // With 0 and 1, `kill` would signal this process's own group, and all processes.
    return group > 1 && process.kill(-group, signal);
  } catch {
    return false;
  }
}

/** Windows soon gives the ID of a process that has ended to another one. */
function isRunning({ pid, exitCode, signalCode }: ChildProcess): boolean {
  return pid !== undefined && exitCode === null && signalCode === null;
}

/** The path is absolute, because Windows would look in the working directory first. */
function taskkillOf({ pid }: ChildProcess): [program: string, args: string[]] {
  const program = join(process.env["SystemRoot"] ?? "C:\\Windows", "System32", "taskkill.exe");
  return [program, ["/pid", `${pid}`, "/t", "/f"]];
}
