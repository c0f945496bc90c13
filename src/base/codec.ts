import { ByteReader, ByteWriter, MalformedBytesError, NewerFormatError } from "./bytes.ts";

/**
 * Encodes and decodes a value. Codecs are combined to describe stored state and commands; they are too slow for
 * records.
 */
export interface Codec<T> {
  /** @throws UnfitValueError */
  write(writer: ByteWriter, value: T): void;
  /** @throws MalformedBytesError; NewerFormatError for what only a newer version knows */
  read(reader: ByteReader): T;
}

/** What a codec reads. */
export type Decoded<C> = C extends Codec<infer T> ? T : never;

/** A varint. */
export const INTEGER: Codec<number> = {
  write: (writer, value) => writer.varint(value),
  read: (reader) => reader.varint(),
};

/** `[length varint][UTF-8]`. */
export const TEXT: Codec<string> = {
  write: (writer, value) => writer.text(value),
  read: (reader) => reader.text(),
};

/** A byte, 0 or 1. */
export const FLAG: Codec<boolean> = {
  write: (writer, value) => writer.u8(value ? 1 : 0),
  read: (reader) => {
    const value = reader.u8();
    if (value > 1) throw new MalformedBytesError(`Expected a boolean (0 or 1), got ${value}`);
    return value === 1;
  },
};

/** `[length varint][bytes]`. */
export const BYTES: Codec<Uint8Array> = {
  write: (writer, value) => writer.sized(value),
  read: (reader) => new Uint8Array(reader.sized()),
};

/** So many bytes. */
export function bytesOf(count: number): Codec<Uint8Array> {
  return {
    write: (writer, value) => writer.raw(value),
    read: (reader) => new Uint8Array(reader.raw(count)),
  };
}

/** A byte for each word. @param what has the word, for errors */
export function wordOf<W extends string>(
  what: string,
  tags: Readonly<Record<W, number>>,
): Codec<W> {
  const words = Object.keys(tags) as W[];
  return {
    write: (writer, word) => writer.u8(tags[word]),
    read: (reader) => {
      const tag = reader.u8();
      const found = words.find((word) => tags[word] === tag);
      if (found !== undefined) return found;
      throw new NewerFormatError(`The ${what} has the unknown tag ${tag}`);
    },
  };
}

/** `[is there u8][value, if so]`. */
export function optional<T>(codec: Codec<T>): Codec<T | undefined> {
  return {
    write: (writer, value) => {
      writer.u8(value === undefined ? 0 : 1);
      if (value !== undefined) codec.write(writer, value);
    },
    read: (reader) => (reader.u8() === 0 ? undefined : codec.read(reader)),
  };
}

/** `[count varint]` and the items. */
export function listOf<T>(item: Codec<T>): Codec<readonly T[]> {
  return {
    write: (writer, items) => {
      writer.varint(items.length);
      for (const one of items) item.write(writer, one);
    },
    read: (reader) => {
      const items: T[] = [];
      for (let left = reader.varint(); left > 0; left -= 1) items.push(item.read(reader));
      return items;
    },
  };
}

/** Returns the codec of a class that encodes itself. */
export function codecOf<T extends { encode(writer: ByteWriter): void }>(type: {
  decode(reader: ByteReader): T;
}): Codec<T> {
  return { write: (writer, value) => value.encode(writer), read: (reader) => type.decode(reader) };
}

type Fields = Readonly<Record<string, Codec<unknown>>>;

/** An object: its fields one after the other, in the order in which they stand here. */
export function struct<F extends Fields>(
  fields: F,
): Codec<{ readonly [N in keyof F]: Decoded<F[N]> }> {
  const codecs = Object.entries(fields);
  return {
    write: (writer, value) => {
      for (const [name, codec] of codecs) codec.write(writer, value[name]);
    },
    read: (reader) => {
      const value: Record<string, unknown> = {};
      for (const [name, codec] of codecs) value[name] = codec.read(reader);
      return value as { readonly [N in keyof F]: Decoded<F[N]> };
    },
  };
}

/** Kinds of objects, by their names: the tag by which each is known, and its fields. */
type Kinds = Readonly<
  Record<string, readonly [tag: number, fields: Codec<object>, ...more: unknown[]]>
>;

/** An object of one of the kinds, with its kind. */
export type OfKind<K extends Kinds, N extends keyof K = keyof K> = {
  [M in N]: { readonly kind: M } & Decoded<K[M][1]>;
}[N];

/** The kind that has the tag. @param what has it, for errors @throws NewerFormatError when none has */
export function kindOfTag<K extends Kinds>(kinds: K, tag: number, what: string): keyof K {
  const found = Object.keys(kinds).find((kind) => kinds[kind]?.[0] === tag);
  if (found !== undefined) return found;
  throw new NewerFormatError(`${what} has the unknown kind ${tag}`);
}

export function encodeWith<T>(codec: Codec<T>, value: T): Uint8Array {
  const writer = new ByteWriter();
  codec.write(writer, value);
  return writer.bytes;
}

/** @throws MalformedBytesError */
export function decodeWith<T>(codec: Codec<T>, bytes: Uint8Array): T {
  return codec.read(new ByteReader(bytes));
}

/** The declaration of a replicated command. */
export type CommandFormat = readonly [tag: number, fields: Codec<object>];

export type CommandFormats = Readonly<Record<string, CommandFormat>>;
