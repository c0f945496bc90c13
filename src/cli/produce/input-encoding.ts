import { encodingOf } from "../../base/text.ts";
import { describePacked, mayBecomePacked } from "./packed-input.ts";

const LINE_FEED = 10;

const UTF8_MARK = Buffer.from([0xef, 0xbb, 0xbf]);
const UTF16_MARK_BYTES = 2;
/** Enough to tell text in UTF-16 from anything else. */
const SAMPLE_BYTES = 1_024;

/** Encodings with zeros beside each line feed, which would be torn when they are cut there. */
const WIDE_ENCODINGS = [
  { name: "UTF-16LE", unitBytes: 2, isLittle: true },
  { name: "UTF-16BE", unitBytes: 2, isLittle: false },
  { name: "UTF-32LE", unitBytes: 4, isLittle: true },
  { name: "UTF-32BE", unitBytes: 4, isLittle: false },
] as const;
type WideEncoding = (typeof WIDE_ENCODINGS)[number];

const CODE_POINT_MAX = 0x10ffff;

/** Input that cannot be cut into lines. The message continues `Cannot read NAME: `. */
export class InputEncodingError extends Error {
  override readonly name = "InputEncodingError";
}

/**
 * The bytes of `chunks` as lines are cut from them: without the byte-order mark that some programs put
 * before text, and in UTF-8 when the mark says that they are UTF-16.
 *
 * @param encoding of input that has no mark; without it, such input stays as it is
 * @throws {InputEncodingError} when they are compressed; when they are UTF-16 without saying so, since each line would be torn;
 *   and when they say so and break off or hold what is none
 */
export async function* withoutMark(
  chunks: AsyncIterable<Buffer>,
  encoding?: string,
): AsyncGenerator<Buffer> {
  let decoder: InstanceType<typeof TextDecoder> | undefined;
  let position = 0;
  let hasLineFeed = false;
  for await (const chunk of withWholeMark(chunks)) {
    const packed = position === 0 ? describePacked(chunk) : undefined;
    if (packed !== undefined) throw new InputEncodingError(packed);
    const isMarked = position === 0 && UTF8_MARK.equals(chunk.subarray(0, UTF8_MARK.length));
    if (position === 0 && isMarkedUtf16(chunk)) {
      decoder = new TextDecoder(encodingOf(chunk), { fatal: true });
    } else if (position === 0 && !isMarked && encoding !== undefined) {
      decoder = new TextDecoder(encoding, { fatal: true });
    }
    if (decoder === undefined) {
      if (!hasLineFeed) refuseWide(chunk, position);
      hasLineFeed ||= chunk.includes(LINE_FEED);
      yield isMarked ? chunk.subarray(UTF8_MARK.length) : chunk;
    } else {
      yield toUtf8(decoder, chunk);
    }
    position += chunk.length;
  }
  if (decoder !== undefined) toUtf8(decoder);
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

/** The mark alone is not enough: a record may begin with the same two bytes. */
function isMarkedUtf16(begin: Buffer): boolean {
  const encoding = markedEncoding(begin);
  return encoding !== undefined && isText(unitsOf(begin.subarray(0, SAMPLE_BYTES), encoding));
}

function markedEncoding(begin: Buffer): WideEncoding | undefined {
  const name = encodingOf(begin).toUpperCase();
  return WIDE_ENCODINGS.find((encoding) => encoding.name === name);
}

function mayBecomeMark(begin: Buffer): boolean {
  if (begin.length < UTF16_MARK_BYTES && (begin[0] === 0xff || begin[0] === 0xfe)) return true;
  const encoding = markedEncoding(begin);
  // Before the first letter it is not known whether this is text.
  if (encoding !== undefined) {
    return begin.length < SAMPLE_BYTES && !/[\p{L}\p{N}]/u.test(unitsOf(begin, encoding));
  }
  return begin.length < UTF8_MARK.length && UTF8_MARK.subarray(0, begin.length).equals(begin);
}

/** Looks around the first line feed of `chunk`, whose first byte is the one at `position` of the input. */
function refuseWide(chunk: Buffer, position: number): void {
  const from = Math.max(0, chunk.indexOf(LINE_FEED) - SAMPLE_BYTES / 2);
  // The units of all these encodings begin at multiples of 4 and maybe between.
  const start = from + ((4 - ((position + from) % 4)) % 4);
  const sample = chunk.subarray(start, start + SAMPLE_BYTES);
  if (!sample.includes(LINE_FEED) || !sample.includes(0) || isTextWithZeros(sample)) return;
  const found = WIDE_ENCODINGS.find((encoding) => {
    const text = unitsOf(sample, encoding);
    return text.includes("\n") && isText(text);
  });
  if (found === undefined) return;
  throw new InputEncodingError(
    `it is ${found.name} without a byte-order mark, so it cannot be split into lines. Convert it: iconv -f ${found.name} -t UTF-8 (for binary data, use base64 with --input json)`,
  );
}

/** UTF-8, or what is left of it at both ends, with a few zeros. */
function isTextWithZeros(sample: Buffer): boolean {
  const text = new TextDecoder().decode(sample).replaceAll(/^\uFFFD+|\uFFFD+$/g, "");
  const zeroCount = text.split("\0").length - 1;
  return zeroCount * 4 < text.length && !/[^\P{Cc}\s\0]|\uFFFD/u.test(text);
}

/** Also units that are no characters, such as half a surrogate pair; one that is cut off at the end is left out. */
function unitsOf(sample: Buffer, { unitBytes, isLittle }: WideEncoding): string {
  let text = "";
  for (let at = 0; at + unitBytes <= sample.length; at += unitBytes) {
    const unit = isLittle ? sample.readUIntLE(at, unitBytes) : sample.readUIntBE(at, unitBytes);
    text += unit > CODE_POINT_MAX ? "\0" : String.fromCodePoint(unit);
  }
  return text.replace(/[\uD800-\uDBFF]$/, "");
}

/** Whether people or programs write such: separators such as U+001F too, but no zeros. */
function isText(text: string): boolean {
  const count = (pattern: RegExp) => text.match(pattern)?.length ?? 0;
  const letters = count(/[\p{L}\p{N}]/gu);
  // Broken, private or unassigned ones are rare in text; in other bytes every tenth is one.
  const isRare = count(/[\p{Cs}\p{Co}\p{Cn}]/gu) * 20 <= letters;
  return !text.includes("\0") && isRare && count(/[^\P{Cc}\s]/gu) <= letters;
}
