import { fromBinary } from "@bufbuild/protobuf";
import { EmptySchema } from "@bufbuild/protobuf/wkt";
import { Code, ConnectError, type Transport } from "@connectrpc/connect";
import type { PartitionCalls } from "../../client-core/partitioned-reader.ts";
import type { ReadCalls } from "../../client-core/reader.ts";
import {
  ConsumeRequestSchema,
  ConsumeStreamRequestSchema,
  LogService,
} from "../../gen/proglog/v1/log_service_pb.ts";
import { failureOf } from "./failure.ts";
import { each } from "./transport.ts";

/**
 * ConsumeStream with its responses left in their encoding. To a message without fields every field is
 * an unknown one, and those are kept as they are: so the library carries records without making an
 * object of each key, value and header.
 */
const RAW_CONSUME_STREAM = { ...LogService.method.consumeStream, output: EmptySchema };
const RAW_CONSUME = { ...LogService.method.consume, output: EmptySchema };

/** The call for the pages of a partitioned topic. */
export function consumeCall(transport: Transport, timeoutMs: number): PartitionCalls["consume"] {
  return async (request, signal) => {
    const input = fromBinary(ConsumeRequestSchema, request);
    const { message } = await transport.unary(RAW_CONSUME, signal, timeoutMs, undefined, input);
    return message.$unknown ?? [];
  };
}

/** The reader's calls over a transport of the Connect library. */
export function connectCalls(transport: Transport): ReadCalls {
  return {
    async *consumeStream(request, signal) {
      const input = each([fromBinary(ConsumeStreamRequestSchema, request)]);
      const response = await transport.stream(RAW_CONSUME_STREAM, signal, 0, undefined, input);
      for await (const message of response.message) yield message.$unknown ?? [];
    },
    failureOf,
    timeoutError: (message) => new ConnectError(message, Code.DeadlineExceeded),
  };
}
