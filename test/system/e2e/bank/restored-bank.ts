import assert from "node:assert/strict";
import { connect, type Log } from "proglog";
import { ClusterProcesses } from "../../../support/child-process/cluster.ts";
import type { NodeClients } from "../../../support/child-process/cluster-node.ts";
import { eventually } from "../../../support/eventually.ts";
import { Bookkeeper } from "./bookkeeper.ts";
import {
  BOOKS,
  GROUP,
  PARTITIONS,
  readTransfers,
  runTeller,
  type Transfer,
  verifyBooks,
} from "./books.ts";
import { WAIT_MS_MAX } from "./workload.ts";

interface Options {
  /** For the data and the logs of the new server. */
  readonly dir: string;
  readonly env: Readonly<Record<string, string>>;
  /** All transfers of the original bank. */
  readonly requested: readonly Transfer[];
}

/**
 * Runs `proglog restore WORDS...` on a new server, lets the workers catch up, and verifies the books.
 * @returns the command's output, and the numbers of requested and of completely booked transfers that it has restored
 */
export async function restoreBank(words: readonly string[], { dir, env, requested }: Options) {
  const cluster = await ClusterProcesses.start({ dir, size: 1, hasPings: false });
  const { address, calls } = cluster.nodes[0] ?? assert.fail();
  const log = connect(`http://${address}`);
  let keeper: Bookkeeper | undefined;
  try {
    const { code, text } = await cluster.command("restore", ...words);
    assert.equal(code, 0, text);
    const numbers = await readTransfers(log, "requests");
    const books = await Promise.all(BOOKS.map((book) => readTransfers(log, book)));
    keeper = new Bookkeeper({ name: "one", servers: [address], dir, env, count() {} });
    await Promise.race([runTeller(log, requested), whenCaughtUp(log, calls)]);
    await verifyBooks(log, requested, numbers);
    return {
      text,
      requestCount: numbers.length,
      bookedCount: Math.min(...books.map(({ length }) => length)),
    };
  } finally {
    await Promise.allSettled([keeper?.close(), log.close()]);
    await cluster.close();
  }
}

/** It asks the groups and not the books, so that it also ends if transfers are lost or repeated. */
async function whenCaughtUp(log: Log, { groups, topics }: NodeClients): Promise<void> {
  const deadlineMs = WAIT_MS_MAX;
  const countRequests = async () => {
    const { group } = await groups.getGroup({
      topic: "requests",
      group: GROUP,
    });
    const { lagRecords, inFlightRecords, waitingRecords } = group?.status ?? assert.fail();
    return Number(lagRecords) + inFlightRecords + waitingRecords;
  };
  await eventually("the tellers to finish", countRequests, { is: 0, deadlineMs });
  await whenEnded(topics);
  const lastOffsets = new Map<number | undefined, number>();
  for await (const { partition, offset } of log.topic("journal").read({ from: "start" }))
    lastOffsets.set(partition, offset);
  const isBooked = async () => {
    const { partitions } = await groups.getKafkaGroup({ topic: "journal", group: "bookkeepers" });
    return partitions.every(
      ({ partition, status }) =>
        (status?.committedOffset ?? 0) > (lastOffsets.get(partition) ?? -1),
    );
  };
  await eventually("the bookkeeper to finish", isBooked, { deadlineMs });
  await whenEnded(topics);
}

/** A group can have the outcome of a transaction before the books have it. */
async function whenEnded(topics: NodeClients["topics"]): Promise<void> {
  for (const book of BOOKS) {
    for (let at = 0; at < PARTITIONS; at += 1) {
      const topic = `${book}~${at}`;
      const hasEnded = async () => !(await topics.getTopic({ topic })).status?.openTransactions;
      await eventually(`the end of the transactions in ${topic}`, hasEnded);
    }
  }
}
