import { encodingOf } from "../../base/text.ts";
import { describePacked, mayBecomePacked } from "./packed-input.ts";

const UTF8_MARK = Buffer.from("efbbbf", "hex");
/** `TextDecoder` has no UTF-32, and would take the first of these for the mark of UTF-16. */
const UTF32_MARKS = [Buffer.from("fffe0000", "hex"), Buffer.from("0000feff", "hex")];
const MARKS = [UTF8_MARK, Buffer.from("feff", "hex"), ...UTF32_MARKS];

/** Input that cannot be cut into lines. The message continues `Cannot read NAME: `. */
export class InputEncodingError extends Error {
  override readonly name = "InputEncodingError";
}

/**
 * The bytes of `chunks` as lines are cut from them: without the byte-order mark that some programs put
 * before text, and in UTF-8 when the mark says that they are UTF-16.
 *
 * @param encoding of input that has no mark; without it, such input stays as it is
 * @throws {InputEncodingError} when they are compressed, in UTF-32, or not valid in their encoding
 */
export async function* withoutMark(
  chunks: AsyncIterable<Buffer>,
  encoding?: string,
): AsyncGenerator<Buffer> {
  let decoder: InstanceType<typeof TextDecoder> | undefined;
  let isFirst = true;
  for await (let chunk of withWholeMark(chunks)) {
    if (isFirst) {
      isFirst = false;
      refuseUnreadable(chunk);
      const marked = encodingOf(chunk);
      const label = marked === "utf-8" ? encoding : marked;
      if (startsWith(chunk, UTF8_MARK)) chunk = chunk.subarray(UTF8_MARK.length);
      else if (label !== undefined) decoder = new TextDecoder(label, { fatal: true });
    }
    yield decoder === undefined ? chunk : toUtf8(decoder, chunk);
  }
  if (decoder !== undefined) toUtf8(decoder);
}

/** Skips the byte-order marks with which a line begins where files were concatenated. @returns where the rest begins */
export function afterMarks(bytes: Uint8Array, start: number, end: number): number {
  let at = start;
  while (at + 3 <= end && bytes[at] === 0xef && bytes[at + 1] === 0xbb && bytes[at + 2] === 0xbf)
    at += 3;
  return at;
}

function refuseUnreadable(begin: Buffer): void {
  const packed = describePacked(begin);
  if (packed !== undefined) throw new InputEncodingError(packed);
  if (UTF32_MARKS.some((mark) => startsWith(begin, mark)))
    throw new InputEncodingError("it is UTF-32. Convert it: iconv -f UTF-32 -t UTF-8");
}

/** The same bytes, the first piece long enough to see whether they begin with a mark or a signature: a slow pipe may give less. */
async function* withWholeMark(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  let begin: Buffer | undefined = Buffer.alloc(0);
  for await (const chunk of chunks) {
    if (begin === undefined) {
      yield chunk;
      continue;
    }
    begin = begin.length === 0 ? chunk : Buffer.concat([begin, chunk]);
    if (mayBecomeMark(begin) || mayBecomePacked(begin)) continue;
    yield begin;
    begin = undefined;
  }
  if (begin !== undefined && begin.length > 0) yield begin;
}

/** A piece of the input in UTF-8; without one, only sees whether the text is whole. */
function toUtf8(decoder: InstanceType<typeof TextDecoder>, chunk?: Buffer): Buffer {
  try {
    return Buffer.from(decoder.decode(chunk, { stream: chunk !== undefined }));
  } catch (cause) {
    const name = decoder.encoding.toUpperCase().replace(/[LB]E$/, "");
    const what =
      chunk === undefined
        ? `the ${name} input is truncated in the middle of a character`
        : `the input is not valid ${name}`;
    throw new InputEncodingError(what, { cause });
  }
}

function mayBecomeMark(begin: Buffer): boolean {
  return MARKS.some((mark) => mark.length > begin.length && startsWith(mark, begin));
}

function startsWith(bytes: Buffer, start: Buffer): boolean {
  return start.equals(bytes.subarray(0, start.length));
}
