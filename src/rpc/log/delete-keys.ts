import { fromBinary } from "@bufbuild/protobuf";
import { LogService } from "../../gen/proglog/v1/log_service_pb.ts";
import { DELETE_KEYS } from "../../service/log/delete-keys.ts";
import { invalidResumeToken, readResumeToken } from "../../service/log/deletion-progress.ts";
import type { DeletedCounts, DeleteKeysRequest } from "../../service/log/deletion-tally.ts";
import { fieldError } from "../../service/request-errors.ts";
import { toKeySelector, toTopicRequest } from "../fields.ts";
import { messages } from "../message-method.ts";
import type { UnaryMethod } from "../method.ts";

const METHOD = LogService.method.deleteKeys;

/** LogService.DeleteKeys. */
export const DELETE_KEYS_METHOD: UnaryMethod<DeleteKeysRequest, DeletedCounts> = {
  ...messages(
    METHOD,
    DELETE_KEYS,
    (message, { origin, server }): DeleteKeysRequest => {
      const { topic, erase, validateOnly, resumeToken } = message;
      const selector = toKeySelector(message);
      if (selector.key.length === 0) throw fieldError("key", "a key or a key_prefix is required");
      const scope = { named: topic, selector, validateOnly };
      const progress = readResumeToken(resumeToken, scope);
      // A client that passed its request off as a part would keep it out of the audit log.
      const isOfServer =
        origin.isForwarded && server.guard?.mayBeServer(origin.connection) !== false;
      if (progress.part !== undefined && !isOfServer) throw invalidResumeToken();
      return { ...toTopicRequest(message), ...scope, erase, progress };
    },
    ({ keyCount, jobCount, keepsHistory }) => ({
      keyCount: BigInt(keyCount),
      jobCount: BigInt(jobCount),
      keepsHistory,
    }),
  ),
  countRelayed: (response) => Number(fromBinary(METHOD.output, response).keyCount),
};
