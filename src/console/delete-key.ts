import { ConnectError } from "@connectrpc/connect";
import { bytesEqual } from "../base/bytes.ts";
import { deletablePageOf, deleteListedKeys } from "../client-core/key-deletion.ts";
import { ErrorInfoSchema } from "../gen/google/rpc/error_details_pb.ts";
import { ReadConsistency } from "../gen/proglog/v1/record_pb.ts";
import { AT_ONCE } from "./ask-each.ts";
import { KEY_BYTES_MAX } from "./record-window.ts";
import { log } from "./session.ts";

/** Appends a tombstone to every partition that has the key. */
export function deleteKey(topic: string, key: Uint8Array) {
  const filter =
    key.length > KEY_BYTES_MAX ? { keyPrefix: key.subarray(0, KEY_BYTES_MAX) } : { key };
  const request = { ...filter, deletable: true, consistency: ReadConsistency.LINEARIZABLE };
  return deleteListedKeys(topic, {
    callsAtOnce: AT_ONCE,
    failureOf(thrown) {
      const [info] = ConnectError.from(thrown).findDetails(ErrorInfoSchema);
      // A single tombstone is never sent again in parts, so its outcome does not matter.
      return { reason: info?.reason, metadata: info?.metadata ?? {}, mayBeDone: true };
    },
    list: async ({ name, topicId }, pageToken) => {
      const page = deletablePageOf(
        await log.listKeys({ ...request, topic: name, topicId: BigInt(topicId), pageToken }),
      );
      return { ...page, keys: page.keys.filter((listed) => bytesEqual(listed, key)) };
    },
    remove: ({ name, topicId }) =>
      log.produce({ topic: name, topicId: BigInt(topicId), records: [{ key, deletion: true }] }),
  });
}
