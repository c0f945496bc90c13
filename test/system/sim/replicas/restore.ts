import type { ProposedCommand } from "../../../../src/topics/state/commands.ts";
import type { TopicBackups } from "../../../../src/topics/topics.ts";
import type { Draw } from "../draw.ts";
import type { Cluster, PlacedReplica } from "./cluster.ts";

const RESTORED = "restored";
const SOURCE = "archive";

/** The time in which a step must succeed. It includes the faults that are still to come. */
const STEP_MS_MAX = 60_000;

interface Backup {
  readonly state: Uint8Array;
  readonly startOffset: number;
  readonly endOffset: number;
  readonly blocks: readonly Uint8Array[];
}

/**
 * Backs up the topic under test in small blocks, and restores it under another name, which the run uses from then on. Some
 * runs propose the commands of older feature levels.
 */
export async function restoreTopic(cluster: Cluster, draw: Draw): Promise<void> {
  const repeat = async <T>(what: string, step: () => Promise<T | undefined> | undefined) => {
    let result: T | undefined;
    const isDone = await cluster.until(STEP_MS_MAX, async () => {
      result = await step();
      // A client repeats a step whose response was lost.
      return result !== undefined && draw.chance(0.85);
    });
    if (!isDone || result === undefined) throw new Error(`A restore cannot ${what}`);
    return result;
  };
  const atLeader = <T>(
    what: string,
    step: (leader: PlacedReplica) => Promise<T>,
    topic = RESTORED,
  ) =>
    repeat(what, () => {
      const leader = cluster.leader(topic);
      return leader && cluster.attempt(leader.server, () => step(leader));
    });

  const backup = await atLeader("get its backup", (leader) => backUp(leader, draw), cluster.topic);
  const { state, startOffset, endOffset } = backup;
  await repeat("create its topic", () => {
    const found = cluster.controller();
    const begin = () => found?.node.topics.backups.begin(RESTORED, state, 0, {});
    return found && cluster.attempt(found.server, begin);
  });

  const isOld = draw.chance(0.4);
  const propose = ({ raft }: PlacedReplica, command: ProposedCommand) =>
    raft.propose(command, { bytes: 1_024 });
  for (const block of backup.blocks) {
    await atLeader<unknown>("append a block", (leader) =>
      isOld
        ? propose(leader, { kind: "restore", source: SOURCE, block })
        : backupsOf(leader).restore(RESTORED, 0, SOURCE, block, {}),
    );
    // Before its first block, the topic would accept other commands.
    cluster.topic = RESTORED;
  }
  const isInPieces = !isOld && draw.chance(0.5);
  const pieceBytes = Math.ceil(state.length / 3);
  for (let position = 0; isInPieces && position < state.length; position += pieceBytes) {
    const piece = state.subarray(position, position + pieceBytes);
    const fields = { stateId: "state", totalBytes: state.length, position, piece };
    await atLeader("send its state", (leader) =>
      backupsOf(leader).restoreState(RESTORED, 0, SOURCE, fields, {}),
    );
  }
  const end = { endOffset, keepsRecords: false, state: isInPieces ? new Uint8Array(0) : state };
  await atLeader<unknown>("end", async (leader) => {
    if (!isOld)
      return await backupsOf(leader).end(RESTORED, 0, SOURCE, { ...end, startOffset }, {});
    const fields = { ...end, source: SOURCE, topicsBefore: 0, idBase: leader.handle.idBase };
    await propose(leader, { kind: draw.one(["end-restore", "end-restore-above"]), ...fields });
    leader.handle.leaderChanged();
    return true;
  });
  cluster.count("restore");
}

function backupsOf({ node }: PlacedReplica): TopicBackups {
  return node.topics.backups;
}

async function backUp(leader: PlacedReplica, draw: Draw): Promise<Backup | undefined> {
  const backups = backupsOf(leader);
  const captured = await backups.capture(leader.entry.name, 0, {});
  const { state, startOffset, nextOffset: endOffset } = captured;
  const blocks: Uint8Array[] = [];
  for (let next = startOffset; blocks.length === 0 || next < endOffset;) {
    const before = Math.min(endOffset, next + draw.integer(1, 20));
    const read = await backups.read(leader.handle, next, before);
    blocks.push(read.block);
    next = read.endOffset;
  }
  return { state, startOffset, endOffset, blocks };
}
