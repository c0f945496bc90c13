/** Measures the pauses that one fault causes in one system. */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { ROLES } from "./applications.ts";
import type { Fault, Scene } from "./faults.ts";
import { type Counts, Progress } from "./progress.ts";
import type { Subject } from "./subjects.ts";
import { addressList, type Testbed } from "./testbed.ts";

/** A fault can cause a second pause, as when a lease expires or the balancer returns a leadership. */
export const WATCH_SECONDS_MIN = 15;

export interface Pauses {
  readonly watchedSeconds: number;
  /** By application and role, such as `java producer`. It is null for a client that did not recover. */
  readonly pausesMs: Readonly<Record<string, number | null>>;
  /** By application. */
  readonly counts: Readonly<Record<string, Counts>>;
}

export async function measurePauses(
  testbed: Testbed,
  subject: Subject,
  fault: Fault,
  watch: { readonly secondsMin: number; readonly secondsMax: number },
): Promise<Pauses> {
  const {
    leader,
    topic,
    groups,
    token = "",
    isUnchanged,
  } = await subject.start(testbed, fault.isOfDisk === true);
  const [first, second] = testbed.hosts.filter((host) => host !== leader);
  assert(first !== undefined && second !== undefined);
  const scene: Scene = { testbed, leader, followers: [first, second] };
  const servers = addressList(fault.orderOf?.(scene) ?? [leader, first, second]);
  const running = subject.applications.map(({ name, command, env }, at) => {
    const progress = new Progress(ROLES[name]);
    const args = [servers, topic, ...groups.slice(at, at + 1)];
    const client = { command: [...command, ...args], env: { ...env, BENCH_TOKEN: token } };
    testbed.startClient(name, client, (line) => progress.record(line, now()));
    return { name, progress };
  });
  const assertSteady = () => {
    for (const { name, progress } of running) {
      assert(progress.isSteady(now()), `The ${name} clients do not keep up even without a fault`);
    }
  };
  await testbed.retry(assertSteady);
  assert(await isUnchanged(), "The leader changed before the fault");
  // The check may have blocked this process, so that output is waiting.
  await sleep(1_000);
  await testbed.retry(assertSteady);

  testbed.note(`${fault.title}: ${leader.name}. The clients list ${servers}`);
  const faultMs = now();
  await fault.inject(scene);
  const injectedMs = now();
  await sleep(watch.secondsMin * 1_000);
  const hasRecovered = (ms: number) =>
    running.every(({ progress }) => progress.isSteady(ms) && progress.counts(ms).lost === 0);
  let endMs = now();
  for (; !hasRecovered(endMs) && endMs - injectedMs < watch.secondsMax * 1_000; endMs = now())
    await sleep(250);
  for (const { server } of scene.followers) server.assertRunning();
  fault.verify?.(leader);

  const pauses = running.flatMap(({ name, progress }) =>
    ROLES[name].map((role) => [`${name} ${role}`, progress.longestPauseMs(role, faultMs, endMs)]),
  );
  return {
    watchedSeconds: Math.floor((endMs - faultMs) / 1_000),
    pausesMs: Object.fromEntries(pauses),
    counts: Object.fromEntries(running.map(({ name, progress }) => [name, progress.counts(endMs)])),
  };
}

function now(): number {
  return Math.round(performance.now());
}
