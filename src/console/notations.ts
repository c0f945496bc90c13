/**
 * How the bytes of a record are written in the fields of a form. Browsers change the line breaks in a field, and hide
 * control characters, so bytes are shown only in a notation from which they are read back unchanged.
 */
import { concat } from "../base/bytes.ts";
import { hex, textOf, visible } from "./text.ts";

const UTF8 = new TextEncoder();

export interface Notation<T> {
  readonly title: string;
  /** Returns undefined if this notation cannot represent the content exactly. */
  print(content: T): string | undefined;
  /** @throws {RangeError} */
  parse(text: string): T;
}

/** By their names, the plainest first. */
export type Notations<T> = Readonly<Record<string, Notation<T>>>;

export interface Header {
  readonly name: string;
  readonly value: Uint8Array;
  readonly isNull?: boolean | undefined;
}

/** @param kept the control characters that the field can hold */
function ofBytes(kept: string): Notations<Uint8Array> {
  return {
    text: {
      title: "Text",
      print: (bytes) => plainTextOf(bytes, kept),
      parse: (text) => UTF8.encode(text),
    },
    escaped: { title: "Escaped", print: (bytes) => escapeBytes(bytes, kept), parse: unescapeBytes },
    hex: { title: "Hex", print: hex, parse: parseHex },
  };
}

export const KEY_NOTATIONS = ofBytes("");
export const VALUE_NOTATIONS = ofBytes("\n\t");

export const HEADER_NOTATIONS: Notations<readonly Header[]> = {
  text: {
    title: "Text",
    print(headers) {
      const lines = headers.map(({ name, value, isNull }) => {
        const isPlain = !isNull && /^[^:\s]([^:]*[^:\s])?$/.test(name) && visible(name) === name;
        const text = isPlain ? plainTextOf(value, "") : undefined;
        return text === undefined ? undefined : `${name}: ${text}`;
      });
      return lines.includes(undefined) ? undefined : lines.join("\n");
    },
    parse: (text) => linesOf(text).map(parseHeader),
  },
  escaped: {
    title: "Escaped",
    print: (headers) => headers.map(escapeHeader).join("\n"),
    parse: (text) => linesOf(text).map(unescapeHeader),
  },
};

/** The name of the notation in which bytes are easiest to read. */
export function notationOf(bytes: Uint8Array, all: Notations<Uint8Array>): string {
  if (all["text"]?.print(bytes) !== undefined) return "text";
  const text = textOf(bytes);
  return text === undefined || /[^\P{Cc}\r\n\t]/u.test(text) ? "hex" : "escaped";
}

export function plainTextOf(bytes: Uint8Array, kept: string): string | undefined {
  const text = textOf(bytes);
  return text !== undefined && visible(text, kept) === text ? text : undefined;
}

const ESCAPES: Readonly<Record<string, string>> = {
  "\\": "\\\\",
  "\r": "\\r",
  "\n": "\\n",
  "\t": "\\t",
};
const UNESCAPES = new Map(
  Object.entries(ESCAPES).map(([character, escaped]) => [escaped, character]),
);

function hexEscapes(bytes: Iterable<number>): string {
  return Array.from(bytes, (byte) => `\\x${byte.toString(16).padStart(2, "0")}`).join("");
}

/** Text stays readable if it is valid UTF-8. Otherwise only ASCII does. */
export function escapeBytes(bytes: Uint8Array, kept: string): string {
  const escaped = (character: string) => {
    if (character !== "\\" && visible(character, kept) === character) return character;
    return ESCAPES[character] ?? hexEscapes(UTF8.encode(character));
  };
  const text = textOf(bytes);
  if (text !== undefined) return text.replaceAll(/[^ -[\]-~]/gu, escaped);
  const ofByte = (byte: number) =>
    byte < 0x80 ? escaped(String.fromCharCode(byte)) : hexEscapes([byte]);
  return Array.from(bytes, ofByte).join("");
}

export function unescapeBytes(text: string): Uint8Array {
  const parts = text.split(/(\\x[\da-fA-F]{2}|\\.?)/s).map((part) => {
    if (!part.startsWith("\\")) return UTF8.encode(part);
    if (part.length === 4) return Uint8Array.of(Number.parseInt(part.slice(2), 16));
    const character = UNESCAPES.get(part);
    if (character !== undefined) return UTF8.encode(character);
    throw new RangeError(
      `"${part}" is not an escape sequence; use \\\\, \\r, \\n, \\t, or \\x and two hexadecimal digits`,
    );
  });
  return concat(parts);
}

function parseHex(text: string): Uint8Array {
  const words = text.split(/\s+/);
  const wrong = words.find((word) => word.length % 2 === 1 || /[^\da-f]/i.test(word));
  if (wrong !== undefined)
    throw new RangeError(
      `"${wrong.slice(0, 40)}" is not a sequence of pairs of hexadecimal digits`,
    );
  return Uint8Array.from(words.join("").match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));
}

function linesOf(text: string): string[] {
  return text.split("\n").filter((line) => line.trim() !== "");
}

function parseHeader(line: string): Header {
  const [, name, value = ""] = /^\s*([^:]*[^:\s])\s*:\s?(.*)$/s.exec(line) ?? [];
  if (name === undefined) throw new RangeError(`"${line}" does not have the form "name: value"`);
  return { name, value: UTF8.encode(value) };
}

/** The value of a header that a Kafka producer has set to null. No bytes are escaped like this. */
const NULL = "\\N";

function escapeHeader({ name, value, isNull }: Header): string {
  const escapedName = escapeBytes(UTF8.encode(name), "").replaceAll(/[:\s]/g, (character) =>
    hexEscapes(UTF8.encode(character)),
  );
  return `${escapedName}: ${isNull && value.length === 0 ? NULL : escapeBytes(value, "")}`;
}

function unescapeHeader(line: string): Header {
  const [, escapedName, value = ""] = /^([^:]*): ?(.*)$/s.exec(line) ?? [];
  if (escapedName === undefined)
    throw new RangeError(`"${line}" does not have the form "name: value"`);
  const name = textOf(unescapeBytes(escapedName.trim()));
  if (name === undefined) throw new RangeError(`the name "${escapedName}" is not valid UTF-8`);
  return value === NULL
    ? { name, value: new Uint8Array(), isNull: true }
    : { name, value: unescapeBytes(value) };
}
