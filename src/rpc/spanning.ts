import {
  create,
  type DescMessage,
  fromBinary,
  type MessageInitShape,
  type MessageShape,
  toBinary,
} from "@bufbuild/protobuf";
import type { PartitionOutcome } from "../service/routing/all-partitions.ts";
import { Relayed, type Span, type SpanningRequest } from "../service/service.ts";
import { bytesOf, encodedOf } from "./calls/envelope.ts";
import type { Encoded, UnaryMethod } from "./method.ts";

/* Methods that serve a partitioned topic by sending their request to its partitions, and combining the responses. */

/** Lets a method accept the name of a partitioned topic. @param combine gets each partition's response as a message */
export function spanning<Request, Result, Output extends DescMessage>(
  method: UnaryMethod<Request, Result>,
  output: Output,
  combine: (
    partitions: SpanningRequest<Request, MessageShape<Output>>,
  ) => Promise<MessageInitShape<Output>>,
): UnaryMethod<Request, Result> {
  return {
    ...method,
    async span(partitions) {
      const message = await combine(mapped(partitions, (bytes) => fromBinary(output, bytes)));
      return encodedOf(toBinary(output, create(output, message)));
    },
  };
}

/** The `span` of a method for the service, whose results come from this server or from others. */
export function spanOf<Request, Result>(
  method: UnaryMethod<Request, Result>,
): Span<Request, Result, Relayed<Encoded>> | undefined {
  const { span } = method;
  if (span === undefined) return undefined;
  return async (partitions) => {
    const encode = async (value: Result | Relayed<Encoded>) =>
      bytesOf(
        value instanceof Relayed ? value.response : await method.encode(value, partitions.request),
      );
    return new Relayed(await span(mapped(partitions, encode)));
  };
}

function mapped<Request, From, To>(
  partitions: SpanningRequest<Request, From>,
  map: (value: From) => To | Promise<To>,
): SpanningRequest<Request, To> {
  const mapOne = async (outcome: PartitionOutcome<From>): Promise<PartitionOutcome<To>> =>
    outcome.error ? outcome : { partition: outcome.partition, value: await map(outcome.value) };
  return {
    ...partitions,
    serve: async (partition) => await mapOne(await partitions.serve(partition)),
    serveAll: async () => await Promise.all((await partitions.serveAll()).map(mapOne)),
  };
}
