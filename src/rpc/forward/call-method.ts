import {
  create,
  type DescMessage,
  type DescMethodUnary,
  fromBinary,
  type MessageInitShape,
  type MessageShape,
  toBinary,
} from "@bufbuild/protobuf";
import type { Timestamp } from "@bufbuild/protobuf/wkt";
import type { Attempt } from "../../service/operation.ts";
import type { ForwardingClient } from "./forwarding-client.ts";

/** Forwards a request that did not arrive as an RPC, and decodes the response. */
export async function callMethod<Input extends DescMessage, Output extends DescMessage>(
  client: ForwardingClient,
  { context, leader }: Attempt,
  { input, name, output, parent }: DescMethodUnary<Input, Output>,
  fields: MessageInitShape<Input>,
): Promise<MessageShape<Output>> {
  const request = toBinary(input, create(input, fields));
  const method = `${parent.typeName}/${name}`;
  return fromBinary(output, await client.unary(leader, context, method, request));
}

export function toTimeUs({ nanos, seconds }: Timestamp): number {
  return Number(seconds) * 1_000_000 + Math.floor(nanos / 1_000);
}
