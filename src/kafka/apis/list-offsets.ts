import { forEachOf } from "../../base/for-each.ts";
import { KafkaError } from "../../base/kafka-errors.ts";
import { FIND_KAFKA_OFFSET, type OffsetQuery } from "../../service/kafka/read.ts";
import { resolvePartition } from "../addressing.ts";
import { type Api, api } from "../api.ts";
import type { KafkaCall } from "../call.ts";
import { READ_CODES } from "../errors.ts";
import { LIST_OFFSETS, type ListOffsetsRequest } from "../gen/messages.ts";

type Search = ListOffsetsRequest["topics"][0]["partitions"][0] & { readonly name: string };

/** The meanings of negative timestamps. There is no tiered storage, so all records are local. */
const SPECIAL_QUERIES = new Map<number, OffsetQuery>([
  [-1, "end"],
  [-2, "start"],
  [-3, "highest time"],
  [-4, "start"],
  [-5, "none"],
  [-6, "none"],
]);

/** Partitions of one request that are searched at the same time. */
const SEARCHES_MAX = 16;

export function listOffsetsApis(): Api[] {
  return [api(LIST_OFFSETS, listOffsets)];
}

async function listOffsets(request: ListOffsetsRequest, call: KafkaCall) {
  call.limitTime(request.timeoutMs);
  const topics = request.topics.map(({ name, partitions }) => ({
    name,
    partitions: partitions.map((partition) => ({ ...partition, name })),
  }));
  const searches = topics.flatMap(({ partitions }) => partitions);
  await forEachOf(searches, SEARCHES_MAX, async (search) => {
    await call.pace();
    Object.assign(search, await findOffset(search, request.isolationLevel, call));
  });
  return { topics };
}

async function findOffset(search: Search, isolationLevel: number, call: KafkaCall) {
  const { partitionIndex, timestamp: time } = search;
  try {
    const query = time >= 0 ? { timeMs: time } : SPECIAL_QUERIES.get(time);
    if (query === undefined)
      throw new KafkaError("UNSUPPORTED_VERSION", "FIELD_INVALID", `Unknown timestamp ${time}`);
    const address = resolvePartition(call, search, partitionIndex);
    const found = await call.run(FIND_KAFKA_OFFSET, { ...address, query, isolationLevel });
    return { offset: found?.offset ?? -1, timestamp: found?.timeMs ?? -1 };
  } catch (thrown) {
    return { ...call.report(thrown, READ_CODES), offset: -1, timestamp: -1 };
  }
}
