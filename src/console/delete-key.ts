import { ConnectError } from "@connectrpc/connect";
import { ErrorInfoSchema } from "../gen/google/rpc/error_details_pb.ts";
import { log } from "./session.ts";

/** Deletes a key in every partition that has it, and cancels its unfinished jobs. */
export async function deleteKey(topic: string, key: Uint8Array) {
  for (let resumeToken = ""; ;) {
    try {
      return await log.deleteKeys({ topic, key, resumeToken });
    } catch (thrown) {
      const [info] = ConnectError.from(thrown).findDetails(ErrorInfoSchema);
      if (info?.reason !== "DELETION_PENDING") throw thrown;
      resumeToken = info.metadata["resumeToken"] ?? "";
    }
  }
}
