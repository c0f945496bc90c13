/** The faults of the leader. Only a restart ends by itself. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { assertDelayed, delayDisk, SLOW_SYNC_MS } from "./disk.ts";
import type { Host, Testbed } from "./testbed.ts";

const DAY_MS = 86_400_000;
const SHUTDOWN_MS_MAX = 120_000;

export interface Scene {
  readonly testbed: Testbed;
  readonly leader: Host;
  readonly followers: readonly [Host, Host];
}

export interface Fault {
  readonly title: string;
  /** Whether the other systems are measured too. */
  readonly isCompared?: true;
  readonly isOfDisk?: true;
  /** The order in which clients list the servers. By default, the leader is first. */
  orderOf?(scene: Scene): readonly Host[];
  inject(scene: Scene): unknown;
  /** @throws if the fault did not take effect, or did not last */
  verify?(leader: Host): void;
}

export const FAULTS = new Map<string, Fault>([
  ["kill", { title: "Killed", isCompared: true, inject: ({ leader }) => leader.server.kill() }],
  ["restart", { title: "Restarted", isCompared: true, inject: restart }],
  [
    "freeze",
    {
      title: "Frozen",
      isCompared: true,
      inject: ({ leader }) => process.kill(leader.server.pid, "SIGSTOP"),
      verify: assertFrozen,
    },
  ],
  [
    "cut-off",
    {
      title: "Cut off",
      isCompared: true,
      inject: ({ testbed, leader, followers }) =>
        testbed.network.part(
          [leader.name],
          followers.map(({ name }) => name),
        ),
    },
  ],
  [
    "broken-link",
    {
      title: "One broken link",
      // The leader keeps its majority, so it is the other end of the link that cannot serve.
      orderOf: ({ leader, followers }) => [followers[0], leader, followers[1]],
      inject: ({ testbed, leader, followers }) =>
        testbed.network.part([leader.name], [followers[0].name]),
    },
  ],
  [
    "stalled-disk",
    {
      title: "Stalled disk",
      isOfDisk: true,
      verify: (leader) => assertDelayed(leader, "sync"),
      inject: ({ leader }) => delayDisk(leader, "sync", DAY_MS),
    },
  ],
  [
    "slow-disk",
    {
      title: "Slow disk",
      isOfDisk: true,
      verify: (leader) => assertDelayed(leader, "sync"),
      inject: ({ leader }) => delayDisk(leader, "sync", SLOW_SYNC_MS),
    },
  ],
]);

/** The kernel resumes a stopped process when the shell that started its process group exits. */
function assertFrozen({ server }: Host): void {
  assert.match(
    readFileSync(`/proc/${server.pid}/status`, "utf8"),
    /^State:\s+T/m,
    "The leader was resumed",
  );
}

/** Resolves when the new process accepts connections. */
async function restart({ testbed, leader }: Scene): Promise<void> {
  const late = sleep(SHUTDOWN_MS_MAX, "late", { ref: false });
  const outcome = await Promise.race([leader.server.kill("SIGTERM"), late]);
  assert(outcome !== "late", `The leader did not exit within ${SHUTDOWN_MS_MAX} ms`);
  leader.server.launch();
  const [host, port] = leader.client.split(":");
  await testbed.retry(async () => {
    const socket = connect(Number(port), host);
    await once(socket, "connect");
    socket.destroy();
  });
}
