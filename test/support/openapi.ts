import assert from "node:assert/strict";
import type { JsonObject } from "@bufbuild/protobuf";
import { EXAMPLES } from "../../scripts/generate/openapi-examples.ts";

export type TopicKind = "plain" | "partitioned";

interface Body {
  readonly example?: JsonObject;
  readonly examples?: Readonly<Record<TopicKind, { readonly value: JsonObject }>>;
}

export interface Description {
  readonly paths: Readonly<
    Record<string, { post: { requestBody: { content: { "application/json": Body } } } }>
  >;
}

/** A call of a method such as `LogService/Produce`. */
export type JsonCall = readonly [method: string, request: JsonObject];

/** Returns all examples of a description for one kind of topic, in an order in which they work. */
export function examplesIn({ paths }: Description, kind: TopicKind): JsonCall[] {
  const order = Object.keys(EXAMPLES);
  const calls = Object.entries(paths).flatMap(([path, { post }]): JsonCall[] => {
    const { example, examples } = post.requestBody.content["application/json"];
    const request = example ?? examples?.[kind].value;
    return request === undefined ? [] : [[path.replace("/proglog.v1.", ""), request]];
  });
  assert.deepEqual(calls.map(([method]) => method).sort(), order.toSorted());
  return calls.sort(([one], [other]) => order.indexOf(one) - order.indexOf(other));
}
