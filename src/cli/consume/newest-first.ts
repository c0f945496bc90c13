import { create, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { BinaryReader } from "@bufbuild/protobuf/wire";
import { type Cursor, formatCursor, parseCursor } from "../../base/cursor.ts";
import { ConsumedRecord } from "../../client-core/consumed-record.ts";
import { ReadMessage } from "../../client-core/reader.ts";
import type { EncodedField } from "../../client-core/wire.ts";
import {
  CONSUME_RESPONSE_AT_END_NUMBER,
  CONSUME_RESPONSE_CURSOR_NUMBER,
  CONSUME_RESPONSE_START_CURSOR_NUMBER,
} from "../../gen/fields.ts";
import { ConsumeRequestSchema } from "../../gen/proglog/v1/log_service_pb.ts";
import { ReadConsistency, ReadDirection } from "../../gen/proglog/v1/record_pb.ts";

/** The most that a server puts into a page. */
const PAGE_RECORDS_MAX = 100_000;

/**
 * Reads a partitioned topic backwards, in the pages that the server merges.
 * @param first the topic, the selection and the start
 * @param only the partition that `first` names, if any
 */
export function readNewestFirst(
  consume: (request: Uint8Array) => Promise<readonly EncodedField[]>,
  first: MessageInitShape<typeof ConsumeRequestSchema>,
  countMax: number,
  only: number | undefined,
) {
  const request = create(ConsumeRequestSchema, first);
  request.direction = ReadDirection.NEWEST_FIRST;
  request.consistency = ReadConsistency.LINEARIZABLE;
  const record = new ConsumedRecord();
  let count = 0;
  /** The position after the record that was visited last. */
  let place: Cursor & { positions: Cursor["positions"][number][] };
  const moveTo = (text: string) => {
    const cursor = parseCursor(text) as Cursor;
    place = { ...cursor, positions: [...cursor.positions] };
  };
  return {
    recordCount: undefined,
    async *messages() {
      for (let isAtEnd = false; !isAtEnd;) {
        request.maxRecords = Math.min(countMax - count, PAGE_RECORDS_MAX);
        const fields = await consume(toBinary(ConsumeRequestSchema, request));
        const fieldOf = (no: number) =>
          new BinaryReader(fields.find((one) => one.no === no)?.data ?? Uint8Array.of(0));
        isAtEnd = fieldOf(CONSUME_RESPONSE_AT_END_NUMBER).bool();
        request.cursor = fieldOf(CONSUME_RESPONSE_CURSOR_NUMBER).string();
        // The cursor identifies the topic from here on, also if that grows.
        request.topicId = 0n;
        request.consistency = ReadConsistency.UNSPECIFIED;
        moveTo(fieldOf(CONSUME_RESPONSE_START_CURSOR_NUMBER).string());
        yield {
          forEachRecord(visit: (record: ConsumedRecord, partition?: number) => boolean) {
            let isWhole = true;
            const message = new ReadMessage(fields);
            message.forEachRecord(record, () => {
              const partition = record.partition ?? message.partition ?? only ?? 0;
              place.positions[partition] = { offset: record.offset, cleanOffset: 0 };
              count += 1;
              isWhole = visit(record, partition);
              return isWhole;
            });
            if (isWhole) moveTo(request.cursor);
          },
        };
      }
    },
    mark() {
      const cursor = { ...place, positions: [...place.positions] };
      return () => formatCursor(cursor);
    },
  };
}
