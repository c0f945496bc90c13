// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte or record, within known bounds
/*
 * Checks the syntax of JSON (RFC 8259) without building its values. `JSON.parse` needs about fifty times the size of a
 * text such as `[[],[],[]]`, and blocks the server meanwhile.
 */

const code = (character: string) => character.charCodeAt(0);
const [QUOTE, BACKSLASH, COMMA, COLON] = [code('"'), code("\\"), code(","), code(":")];
const [MINUS, PLUS, POINT, ZERO, NINE] = [code("-"), code("+"), code("."), code("0"), code("9")];
const [ARRAY, OBJECT, SPACE] = [code("["), code("{"), code(" ")];

/** Each closing bracket is two above its opening one. */
const CLOSING_DISTANCE = 2;

const WORDS = ["true", "false", "null"];
const ESCAPED = '"\\/bfnrt';
const HEX_DIGITS = "0123456789abcdefABCDEF";

/** The position after an invalid token. No byte is there, so every later step fails too. */
const INVALID = Number.MAX_SAFE_INTEGER;

/** Whether the bytes are one JSON value in UTF-8. */
export function isJson(bytes: Uint8Array): boolean {
  /** The open brackets. Most texts need few, so it grows on demand. */
  let open = new Uint8Array(32);
  let depth = 0;
  for (let at = 0; at <= bytes.length;) {
    // A value begins here, after its name if it is in an object.
    if (depth > 0 && open[depth - 1] === OBJECT) at = afterName(bytes, at);
    at = afterSpace(bytes, at);
    const first = bytes[at];
    if (first === ARRAY || first === OBJECT) {
      if (depth === open.length) open = doubled(open);
      open[depth++] = first;
      at = afterSpace(bytes, at + 1);
      if (bytes[at] !== first + CLOSING_DISTANCE) continue;
    } else at = afterSpace(bytes, afterScalar(bytes, at));
    for (; depth > 0 && bytes[at] === open[depth - 1]! + CLOSING_DISTANCE; depth -= 1) {
      at = afterSpace(bytes, at + 1);
    }
    if (depth === 0) return at === bytes.length && isUtf8(bytes);
    if (bytes[at] !== COMMA) return false;
    at += 1;
  }
  return false;
}

const decoder = new TextDecoder("utf-8", { fatal: true });

function isUtf8(bytes: Uint8Array): boolean {
  try {
    decoder.decode(bytes);
    return true;
  } catch {
    return false;
  }
}

function doubled(bytes: Uint8Array): Uint8Array<ArrayBuffer> {
  const larger = new Uint8Array(2 * bytes.length);
  larger.set(bytes);
  return larger;
}

function afterSpace(bytes: Uint8Array, from: number): number {
  for (let at = from; ; at += 1) {
    const byte = bytes[at];
    if (byte !== SPACE && byte !== 0x09 && byte !== 0x0a && byte !== 0x0d) return at;
  }
}

function afterName(bytes: Uint8Array, from: number): number {
  const at = afterSpace(bytes, afterString(bytes, afterSpace(bytes, from)));
  return bytes[at] === COLON ? at + 1 : INVALID;
}

function afterScalar(bytes: Uint8Array, at: number): number {
  const first = bytes[at] ?? 0;
  if (first === QUOTE) return afterString(bytes, at);
  if (first <= NINE) return afterNumber(bytes, at);
  const word = WORDS.find((one) => code(one) === first) ?? "";
  for (let index = 1; index < word.length; index += 1) {
    if (bytes[at + index] !== word.charCodeAt(index)) return INVALID;
  }
  return word === "" ? INVALID : at + word.length;
}

function afterString(bytes: Uint8Array, from: number): number {
  if (bytes[from] !== QUOTE) return INVALID;
  for (let at = from + 1; at < bytes.length; at += 1) {
    const byte = bytes[at]!;
    if (byte === QUOTE) return at + 1;
    if (byte < SPACE) return INVALID;
    if (byte !== BACKSLASH) continue;
    at += 1;
    if (isAmong(ESCAPED, bytes[at])) continue;
    if (!isAmong("u", bytes[at])) return INVALID;
    for (let count = 0; count < 4; count += 1)
      if (!isAmong(HEX_DIGITS, bytes[++at])) return INVALID;
  }
  return INVALID;
}

function afterNumber(bytes: Uint8Array, from: number): number {
  let at = bytes[from] === MINUS ? from + 1 : from;
  at = bytes[at] === ZERO ? at + 1 : afterDigits(bytes, at);
  if (bytes[at] === POINT) at = afterDigits(bytes, at + 1);
  if (!isAmong("eE", bytes[at])) return at;
  const hasSign = bytes[at + 1] === PLUS || bytes[at + 1] === MINUS;
  return afterDigits(bytes, at + (hasSign ? 2 : 1));
}

/** There must be at least one. */
function afterDigits(bytes: Uint8Array, from: number): number {
  let at = from;
  while ((bytes[at] ?? 0) >= ZERO && (bytes[at] ?? 0) <= NINE) at += 1;
  return at === from ? INVALID : at;
}

function isAmong(characters: string, byte = 0): boolean {
  return characters.includes(String.fromCharCode(byte));
}
