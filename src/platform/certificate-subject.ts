/**
 * Names the holder of a certificate that has several common names. None of them identifies it: a directory adds those of
 * its containers, and CAs encode them in either order. The name is therefore the whole subject.
 */
import { createHash } from "node:crypto";

/** One attribute of a subject. */
export interface SubjectAttribute {
  /** An object identifier. */
  readonly type: string;
  /** DER, with its tag and length. */
  readonly value: Uint8Array;
}

/** The longest name that can have grants. */
const NAME_LENGTH_MAX = 256;
const SUBJECT_NAME = /^subject:(?:(?:.*[,+])?CN=.*[,+]CN=.*|sha256:[\da-f]{64})$/;

/** RFC 4514, section 3. */
const TYPE_NAMES: Readonly<Record<string, string>> = {
  "2.5.4.3": "CN",
  "2.5.4.6": "C",
  "2.5.4.7": "L",
  "2.5.4.8": "ST",
  "2.5.4.9": "STREET",
  "2.5.4.10": "O",
  "2.5.4.11": "OU",
  "0.9.2342.19200300.100.1.1": "UID",
  "0.9.2342.19200300.100.1.25": "DC",
};

const UTF8_STRING = 0x0c;
const BMP_STRING = 0x1e;
/** PrintableString, TeletexString and IA5String. */
const BYTE_STRINGS: ReadonlySet<number | undefined> = new Set([0x13, 0x14, 0x16]);
const ESCAPED = /[^\p{L}\p{N} .@_-]| $/gu;

/**
 * Such as `subject:CN=alice,CN=Users,DC=example,DC=com`. It follows RFC 4514, but uses percent-encoding, because
 * backslashes would change when the name is copied from JSON or into a shell. A name that is too long becomes its hash.
 *
 * @param subject its relative distinguished names, in the order of their encoding
 */
export function nameOfSubject(subject: readonly (readonly SubjectAttribute[])[]): string {
  const parts = subject.map((attributes) => attributes.map(printAttribute).sort().join("+"));
  const name = `subject:${parts.reverse().join(",")}`;
  if (name.length <= NAME_LENGTH_MAX) return name;
  return `subject:sha256:${createHash("sha256").update(name).digest("hex")}`;
}

/** Whether it has the form of {@link nameOfSubject}, which no other caller may use. */
export function isSubjectName(name: string): boolean {
  return SUBJECT_NAME.test(name);
}

function printAttribute({ type, value }: SubjectAttribute): string {
  const encoded = Buffer.from(value);
  const escaped = textOf(encoded)?.replaceAll(ESCAPED, (character) =>
    Buffer.from(character).toString("hex").toUpperCase().replaceAll(/../g, "%$&"),
  );
  return `${TYPE_NAMES[type] ?? type}=${escaped ?? `#${encoded.toString("hex")}`}`;
}

/** Undefined for rare types and malformed text, where decoding could make different values equal. */
function textOf(encoded: Buffer): string | undefined {
  const [tag, length = 0] = encoded;
  const content = encoded.subarray(length < 0x80 ? 2 : 2 + length - 0x80);
  if (BYTE_STRINGS.has(tag)) return content.toString("latin1");
  if (tag === UTF8_STRING) {
    const text = content.toString();
    return content.equals(Buffer.from(text)) ? text : undefined;
  }
  if (tag !== BMP_STRING || content.length % 2 !== 0) return undefined;
  const text = Buffer.from(content).swap16().toString("utf16le");
  return text.isWellFormed() ? text : undefined;
}
