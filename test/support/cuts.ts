import assert from "node:assert/strict";
import type { Client } from "@connectrpc/connect";
import { decodeWith } from "../../src/base/codec.ts";
import type { BackupService } from "../../src/gen/proglog/v1/backup_service_pb.ts";
import { TAKEN_CUT, type TakenCut } from "../../src/topics/transactions/cut.ts";
import { eventually } from "./eventually.ts";
import { infoOf } from "./in-process/api.ts";

/** Takes a cut that has a partition. @returns also the request for the first piece of its state */
export async function takeCutWith(backups: Client<typeof BackupService>, topic: string) {
  let cut = undefined as TakenCut | undefined;
  const findServer = () => cut?.partitions.find(({ name }) => name === topic)?.nodeId;
  await eventually(`a cut with ${topic}`, async () => {
    const response = await backups.takeCut({ topics: [topic] }).catch((thrown) => {
      assert.equal(infoOf(thrown).reason, "TRANSACTION_PENDING");
    });
    if (response?.cut.length) cut = decodeWith(TAKEN_CUT, response.cut);
    return findServer() !== undefined;
  });
  assert.ok(cut);
  return { cut, read: { topic, cutId: BigInt(cut.id), serverId: findServer() ?? "" } };
}
