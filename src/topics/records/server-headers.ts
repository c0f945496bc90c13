import { ByteWriter, EMPTY_BYTES, encodeText, type RecordSpans } from "../../base/bytes.ts";
import { HEADER_NAME_TAG, HEADER_VALUE_TAG, RECORD_HEADERS_TAG } from "../../gen/fields.ts";
import type { BatchAnnotations } from "./annotations.ts";
import type { RecordOptions } from "./appends.ts";
import { hashOfId, ownerOf } from "./id-hashes.ts";
import { headerOf } from "./record.ts";

/*
 * The headers that the leader adds to records. They follow all fields that the client sent. An append cannot set them,
 * because the service drops them from the records that it gets (`checkAppend`).
 */

export const ID_HEADER = "proglog-id";
/** Microseconds since 1970, in decimal digits. */
export const NOT_BEFORE_HEADER = "proglog-not-before";
export const WRITER_HEADER = "proglog-writer";

/** The copy of a delayed record (`delays/copies.ts`) is at most this much larger than its original. */
export const COPY_OVERHEAD_BYTES = 80;

/** A batch as it is stored. */
export interface AnnotatedBatch {
  readonly records: RecordSpans;
  readonly annotations: BatchAnnotations;
}

interface AnnotationInput {
  /** In ascending order of `index`. `DueTimes` has turned their delays into times. */
  readonly options: readonly Omit<RecordOptions, "delayMs">[];
  /** The authenticated caller, if it is known. */
  readonly writer: string | undefined;
  readonly isRelay?: boolean;
  /** Every record gets a header with `writer`. */
  readonly isStamped: boolean;
}

/** Copies the records into new memory, with the server's headers. */
export function annotateBatch(sent: RecordSpans, input: AnnotationInput): AnnotatedBatch {
  const { options, writer = "", isStamped } = input;
  const { count } = sent;
  const stamp = isStamped
    ? writeHeader(new ByteWriter(), WRITER_HEADER, encodeText(writer)).finish()
    : EMPTY_BYTES;
  const sentBytes = (sent.ends[count - 1] ?? 0) - (sent.starts[0] ?? 0);
  const stored = new ByteWriter(sentBytes + count * stamp.length + options.length * OPTION_BYTES);
  const [starts, ends] = [new Uint32Array(count), new Uint32Array(count)];
  const ids: BatchAnnotations["ids"][number][] = [];
  const dueTimes: BatchAnnotations["dueTimes"][number][] = [];
  let next = 0;
  for (let index = 0; index < count; index += 1) {
    const record = sent.bytes.subarray(sent.starts[index], sent.ends[index]);
    starts[index] = stored.size;
    stored.raw(record);
    const option = options[next];
    if (option?.index === index) {
      next += 1;
      if (option.id !== undefined) {
        const id = encodeText(option.id);
        writeHeader(stored, ID_HEADER, id);
        ids.push({ index, hash: hashOfId(record, id) });
      }
      const dueUs = option.notBeforeUs;
      if (dueUs !== undefined) {
        writeHeader(stored, NOT_BEFORE_HEADER, encodeText(`${dueUs}`));
        dueTimes.push({ index, dueUs });
      }
    }
    ends[index] = stored.raw(stamp).size;
  }
  const owner = ids.length === 0 ? 0 : ownerOf(writer, input.isRelay);
  return {
    records: { bytes: stored.bytes, starts, ends, count },
    annotations: { isStamped, owner, ids, dueTimes },
  };
}

/** The most bytes that a record gains from its options, and from a stamp if there is a `writer`. */
export function serverHeaderBytes(options: RecordOptions | undefined, writer: string | undefined) {
  const empty = { bytes: EMPTY_BYTES, starts: [0], ends: [0], count: 1 };
  const isDelayed = (options?.delayMs ?? options?.notBeforeUs) !== undefined;
  const notBeforeUs = isDelayed ? Number.MAX_SAFE_INTEGER : undefined;
  const { records } = annotateBatch(empty, {
    options: [{ index: 0, id: options?.id, notBeforeUs }],
    writer,
    isStamped: writer !== undefined,
  });
  return records.bytes.length + (isDelayed ? COPY_OVERHEAD_BYTES : 0);
}

const ID_HEADER_NAME = encodeText(ID_HEADER);

/** The hashes of the IDs in the headers of stored records, with the positions of those records. */
export function* storedIdsOf(records: RecordSpans): Generator<BatchAnnotations["ids"][number]> {
  const { bytes, starts, ends, count } = records;
  for (let index = 0; index < count; index += 1) {
    const hash = storedIdOf(bytes, starts[index], ends[index]);
    if (hash !== undefined) yield { index, hash };
  }
}

/** The ID of the stored record in [start, end), if it has one. */
export function idHeaderOf(bytes: Uint8Array, start?: number, end?: number) {
  return headerOf(bytes, ID_HEADER_NAME, start, end);
}

/** The hash of that ID. */
export function storedIdOf(bytes: Uint8Array, start?: number, end?: number) {
  const id = idHeaderOf(bytes, start, end);
  return id && hashOfId(bytes.subarray(start, end), id);
}

/** Room for the headers of typical options. The buffer grows if they are larger. */
const OPTION_BYTES = 96;

/** Shared by all calls, which are synchronous. */
const header = new ByteWriter();

function writeHeader(record: ByteWriter, name: string, value: Uint8Array): ByteWriter {
  header.reset().u8(HEADER_NAME_TAG).text(name).u8(HEADER_VALUE_TAG).sized(value);
  return record.u8(RECORD_HEADERS_TAG).sized(header.bytes);
}
