import { ConnectError } from "@connectrpc/connect";
import { deletablePageOf, deleteListedKeys } from "../client-core/key-deletion.ts";
import { ErrorInfoSchema } from "../gen/google/rpc/error_details_pb.ts";
import { ReadConsistency } from "../gen/proglog/v1/record_pb.ts";
import { AT_ONCE } from "./ask-each.ts";
import { log } from "./session.ts";

/** Appends a tombstone to every partition that has the key. */
export function deleteKey(topic: string, key: Uint8Array) {
  const request = { key, deletable: true, consistency: ReadConsistency.LINEARIZABLE };
  return deleteListedKeys(topic, {
    callsAtOnce: AT_ONCE,
    failureOf: (thrown) =>
      ConnectError.from(thrown).findDetails(ErrorInfoSchema)[0] ?? { metadata: {} },
    list: async ({ name, topicId }, pageToken) =>
      deletablePageOf(
        await log.listKeys({ ...request, topic: name, topicId: BigInt(topicId), pageToken }),
      ),
    remove: ({ name, topicId }) =>
      log.produce({ topic: name, topicId: BigInt(topicId), records: [{ key, deletion: true }] }),
  });
}
