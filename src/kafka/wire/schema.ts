/** The description of Kafka's messages that `gen/messages.ts` provides, and that `decode.ts` and `encode.ts` interpret. */

/** An `int64` is a number, which is exact below 2^53. A `uuid` is 32 hexadecimal digits. */
export type Scalar = "bool" | "int8" | "int16" | "int32" | "int64" | "uuid" | "string" | "bytes";

export interface Field {
  readonly name: string;
  /** The versions of the API that have the field, both included. */
  readonly first: number;
  readonly last: number;
  /** The type of the value, or of each item of a list. */
  readonly type: Scalar | readonly Field[];
  readonly isList?: true;
  /** The first version in which the value may be null. */
  readonly nullableFrom?: number;
  /** Set for a tagged field (KIP-482), which is encoded only if it has a value. */
  readonly tag?: number;
  /** The value of an absent field, if that is not the empty value of its type. */
  readonly fallback?: string | number | boolean | null;
}

export interface ApiSpec<Request = unknown, Response = unknown> {
  readonly name: string;
  readonly key: number;
  /** The valid versions, both included. */
  readonly first: number;
  readonly last: number;
  /** The first version with compact lengths and tagged fields (KIP-482). */
  readonly flexibleFrom: number;
  readonly request: readonly Field[];
  readonly response: readonly Field[];
  /** Never set. It carries the types of the messages. */
  readonly messages?: { readonly request: Request; readonly response: Response };
}

/** A message to encode. A field that is absent gets its default. */
export type Init<Message> = Message extends Uint8Array
  ? Message | readonly Uint8Array[]
  : Message extends readonly (infer Item)[]
    ? readonly Init<Item>[]
    : Message extends object
      ? { readonly [Name in keyof Message]?: Init<Message[Name]> | undefined }
      : Message;

export const NO_UUID = "0".repeat(32);

export const STRING_BYTES_MAX = 32_767;

/** A client reads this response before it knows the server's versions, so its header is never flexible. */
export const API_VERSIONS_KEY = 18;

const EMPTY_VALUES = {
  bool: false,
  int8: 0,
  int16: 0,
  int32: 0,
  int64: 0,
  uuid: NO_UUID,
  string: "",
  bytes: new Uint8Array(0),
} as const satisfies Record<Scalar, unknown>;

const NO_ITEMS: readonly never[] = Object.freeze([]);

export function isNullable({ nullableFrom }: Field, version: number): boolean {
  return nullableFrom !== undefined && version >= nullableFrom;
}

export function defaultOf(field: Field): unknown {
  return field.fallback === undefined ? emptyValueOf(field) : field.fallback;
}

export function emptyValueOf({ isList, type }: Field): unknown {
  if (isList) return NO_ITEMS;
  if (typeof type === "string") return EMPTY_VALUES[type];
  return Object.fromEntries(type.map((member) => [member.name, defaultOf(member)]));
}
