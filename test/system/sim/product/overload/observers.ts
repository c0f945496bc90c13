import { Fitness } from "../../../../../src/cluster/peers/vitals.ts";
import { Action } from "../../../../../src/gen/proglog/v1/access_service_pb.ts";
import type { ActorContext } from "../actor-context.ts";
import { median } from "../minority/latency.ts";
import { append } from "../minority/native-clients.ts";
import { BUSY, type Stage } from "../minority/stage.ts";

/** Reports every election in an existing partition, and every server that is stale, unfit to lead, or taken to be down. */
export function watchServers(world: ActorContext): Promise<void> {
  const { cluster } = world;
  const servers = cluster.machines.flatMap((machine) => {
    const node = cluster.nodeOf(machine);
    if (node === undefined) return [];
    const replicas = node.work.replicas.checkpointers().filter(({ raft }) => raft.isLeaderReady);
    return {
      name: machine.name,
      node,
      led: replicas.map(({ raft }) => ({ raft, term: raft.term })),
    };
  });
  return world.repeat(100, 100, async () => {
    for (const { name, node, led } of servers) {
      const { fitness, server } = node.work;
      if (fitness.own !== Fitness.fit) world.report(`Load has made ${name} unfit to lead`);
      for (const { raft, term } of led)
        if (raft.term > term)
          world.report(`Load has moved the leader of ${raft.partitionId} from ${name}`);
      if (node.cluster.freshness.isStale) world.report(`Load has made ${name} stale`);
      if (servers.some((peer) => peer.node.work.directory.isUp(server.nodeId) === false))
        world.report(`Load has made a peer declare ${name} down`);
    }
  });
}

/** A server can only fall behind a catalogue that changes. */
export function changeCatalogue({ world, hosts, progress }: Stage): Promise<void> {
  const { access } = world.pick(hosts).services(world.cluster.administratorToken);
  const grants = [{ topic: BUSY, actions: [Action.CONSUME] }];
  return world.repeat(500, 1_500, async () => {
    await progress.call("admin call", "An operator creates a token", () =>
      access.createToken({ name: `reader-${world.nowUs}`, grants }),
    );
  });
}

/** Measures the appends to another topic until the import has ended. */
export async function timeSmallAppends(stage: Stage, importing: Promise<void>): Promise<void> {
  const { world } = stage;
  const log = stage.connect(world.pick(stage.hosts));
  const samplesMs: number[] = [];
  const ended = importing.then(() => true);
  while (!(await Promise.race([ended, world.sleep(50, 300)]))) {
    const beganUs = world.nowUs;
    await append(stage, log, "the timed client", BUSY);
    samplesMs.push((world.nowUs - beganUs) / 1_000);
  }
  world.count("overload: ms of the median small append", Math.round(median(samplesMs)));
}
