import type { ConsumeRequest, ConsumeStreamRequest } from "../../gen/proglog/v1/log_service_pb.ts";
import { ReadDirection } from "../../gen/proglog/v1/record_pb.ts";
import type { Selection } from "../../service/log/selection.ts";
import type { ResponseSizes } from "../../service/log/slices.ts";
import { fieldError } from "../../service/request-errors.ts";
import { toConsistency } from "../fields.ts";
import { toPlaces } from "./places.ts";

/** A read, and whether its response has to confirm that the server has applied the selection. */
export type Filtered<Request> = Request & { readonly isFiltered: boolean };

export function toSelection(
  message: ConsumeRequest | ConsumeStreamRequest,
  sizes: ResponseSizes,
): Filtered<Selection> {
  const { key, direction } = message;
  if (message.keyIsPrefix && key.length === 0)
    throw fieldError("key", "a value is required when key_is_prefix is set");
  return {
    topic: message.topic,
    ...toPlaces(message),
    onePartition: message.onePartition,
    consistency: toConsistency(message.consistency),
    key,
    isPrefix: message.keyIsPrefix,
    isNewestFirst: direction === ReadDirection.NEWEST_FIRST,
    requiresUncompacted: message.requireUncompacted,
    sizes,
    isFiltered: key.length > 0 || direction !== ReadDirection.UNSPECIFIED,
  };
}
