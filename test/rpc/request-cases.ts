import {
  create,
  type DescField,
  type DescMessage,
  type DescMethod,
  type Message,
  ScalarType,
  toBinary,
  toJsonString,
} from "@bufbuild/protobuf";
import { type ReflectMessage, reflect } from "@bufbuild/protobuf/reflect";
import { BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import { concat } from "../../src/base/bytes.ts";
import { limitOf } from "../../src/rpc/check-request.ts";

/** A request with one odd thing about it. */
export interface RequestCase {
  readonly method: DescMethod;
  /** Such as `records[].value of 255`. */
  readonly name: string;
  readonly binary: Uint8Array;
  /** Undefined when JSON cannot say it. */
  readonly json: string | undefined;
  /** A field has what it may not have. */
  readonly isBeyond: boolean;
}

/** What requests are about. */
export interface Samples {
  readonly topic: string;
  /** For changes of settings, which other requests are not to meet. */
  readonly spareTopic: string;
  /** Of a server that a request may name. */
  readonly address: string;
}

/** Where numbers get another form, for fields that are judged by what they are about. */
const EDGES = [
  ...[0n, 1n, 255n, 256n, 65_535n, 65_536n, 2n ** 31n - 1n, 2n ** 31n, 2n ** 32n - 1n],
  ...[2n ** 53n - 1n, 2n ** 53n, 2n ** 63n - 1n, 2n ** 63n, 2n ** 64n - 1n],
  ...[-1n, -256n, -(2n ** 31n), -(2n ** 63n)],
];
/** The same for texts and bytes. */
const LENGTHS = [0, 1, 255, 256, 65_535, 65_536, 2 ** 20];
/** For all others: one comparison with their limits, the same for all fields, refuses whatever is beyond these. */
const FAR_LENGTHS = [0, 65_536];
/** Longer lists are a question of a request's size. */
const ITEMS_MAX = 10_001;
const UNKNOWN_FIELD = 999;

const RANGES: Partial<Record<ScalarType, readonly [bigint, bigint]>> = {
  [ScalarType.INT32]: [-(2n ** 31n), 2n ** 31n - 1n],
  [ScalarType.UINT32]: [0n, 2n ** 32n - 1n],
  [ScalarType.INT64]: [-(2n ** 63n), 2n ** 63n - 1n],
  [ScalarType.UINT64]: [0n, 2n ** 64n - 1n],
  [ScalarType.FIXED32]: [0n, 2n ** 32n - 1n],
  [ScalarType.FIXED64]: [0n, 2n ** 64n - 1n],
};

/** Every field of a method's request at and beyond its limits and those of its type. */
export function* casesOf(method: DescMethod, samples: Samples): Generator<RequestCase> {
  const { input } = method;
  const base = () => baseOf(input, samples);
  const toCase = (name: string, message: Message, isBeyond = false): RequestCase => ({
    method,
    name,
    isBeyond,
    binary: toBinary(input, message),
    json: jsonOf(input, message),
  });
  yield toCase("nothing", create(input));
  yield toCase("what it needs", base());
  const unknown = new BinaryWriter().tag(UNKNOWN_FIELD, WireType.Varint).uint32(1).finish();
  yield {
    method,
    name: "an unknown field",
    isBeyond: false,
    binary: concat([toBinary(input, base()), unknown]),
    json: `{"unknownField":1,${(jsonOf(input, base()) ?? "{}").slice(1)}`.replace(",}", "}"),
  };
  for (const [name, set, isBeyond] of variantsOf(input, samples, 0)) {
    const message = base();
    set(reflect(input, message, false));
    yield toCase(name, message, isBeyond);
  }
  for (const { fields, name } of input.oneofs) {
    // All of them, one after the other: the last one counts. JSON may have only one.
    const parts = fields.map((field) => {
      const message = base();
      const value = [...valuesOf(field, samples)].at(1)?.[1];
      if (value !== undefined) reflect(input, message, false).set(field, value as never);
      return message;
    });
    yield {
      method,
      name: `${name} repeated`,
      isBeyond: false,
      binary: concat(parts.map((part) => toBinary(input, part))),
      json: undefined,
    };
  }
}

type Variant = readonly [string, (message: ReflectMessage) => void, boolean];

/** Messages are filled with what they need, down to where they repeat themselves. */
function* variantsOf(desc: DescMessage, samples: Samples, depth: number): Generator<Variant> {
  for (const field of desc.fields) {
    const { name } = field;
    yield [`${name} unset`, (message) => message.clear(field), false];
    if (field.fieldKind === "map") continue;
    if (field.fieldKind === "list") {
      for (const count of countsOf(field)) {
        const items = Array.from({ length: count }, () => itemOf(field, samples));
        const isBeyond = isOutside(field, count);
        yield [`${count} ${name}`, (message) => setList(message, field, items), isBeyond];
      }
    } else {
      for (const [text, value, isBeyond] of valuesOf(field, samples)) {
        yield [`${name} of ${text}`, (message) => message.set(field, value as never), isBeyond];
      }
    }
    const inner = field.message;
    if (inner === undefined || depth > 3) continue;
    for (const [text, set, isBeyond] of variantsOf(inner, samples, depth + 1)) {
      const isList = field.fieldKind === "list";
      yield [
        `${name}${isList ? "[]" : ""}.${text}`,
        (message) => {
          const child = baseOf(inner, samples);
          set(reflect(inner, child, false));
          if (isList) setList(message, field, [child]);
          else message.set(field, reflect(inner, child, false) as never);
        },
        isBeyond,
      ];
    }
  }
}

function setList(message: ReflectMessage, field: DescField, items: readonly unknown[]): void {
  (message.message as unknown as Record<string, unknown>)[field.localName] = items;
}

function countsOf(field: DescField): number[] {
  const { max } = limitOf(field) ?? { max: 0 };
  const edges = [0, 1, 2, 256, max, max + 1];
  return [...new Set(edges.filter((count) => count <= ITEMS_MAX))];
}

function itemOf(field: DescField, samples: Samples): unknown {
  if (field.message !== undefined) return baseOf(field.message, samples);
  if (field.scalar === ScalarType.STRING) return "a";
  return field.scalar === ScalarType.BYTES ? new Uint8Array(1) : 1;
}

/** Whether a number, or a length, is one that the field may not have. */
function isOutside(field: DescField, value: number | bigint): boolean {
  const limit = limitOf(field);
  return limit !== undefined && (value < limit.min || value > limit.max);
}

function isCheckedLater(field: DescField): boolean {
  const limit = limitOf(field);
  return limit === undefined || limit.isCheckedLater === true;
}

/** What a field is set to, how that is called, and whether the field may not have it. */
type Value = readonly [string, unknown, boolean];

function* valuesOf(field: DescField, samples: Samples): Generator<Value> {
  const { min = 0, max = 0 } = limitOf(field) ?? {};
  if (field.enum !== undefined) {
    const known = field.enum.values.map(({ number }) => number);
    for (const number of [...known, 99, -1, 2 ** 31 - 1]) {
      yield [`${number}`, number, !known.includes(number)];
    }
  } else if (field.message !== undefined) {
    yield ["nothing", reflect(field.message, create(field.message), false), false];
  } else if (field.scalar === ScalarType.BOOL) {
    for (const value of [true, false]) yield [`${value}`, value, false];
  } else if (field.scalar === ScalarType.STRING || field.scalar === ScalarType.BYTES) {
    const isText = field.scalar === ScalarType.STRING;
    const ends = [min - 1, min, max, max + 1].filter((length) => length >= 0 && length < 2 ** 20);
    const lengths = isCheckedLater(field) ? LENGTHS : FAR_LENGTHS;
    for (const length of new Set([...lengths, ...ends])) {
      const value = isText ? "a".repeat(length) : new Uint8Array(length);
      yield [`${length} bytes`, value, isOutside(field, length)];
    }
    if (!isText) return;
    yield ["odd characters", 'ä\0\n"💥%', false];
    const sample = textFor(field, samples);
    if (sample !== "") yield ["what it is for", sample, false];
  } else yield* numbersOf(field, min, max);
}

function* numbersOf(field: DescField, min: number, max: number): Generator<Value> {
  const [lowest, highest] = (field.scalar === undefined ? undefined : RANGES[field.scalar]) ?? [];
  if (lowest === undefined || highest === undefined) return;
  const ends = [min, max].filter(Number.isFinite).map(BigInt);
  const edges = isCheckedLater(field) ? EDGES : [lowest, highest];
  const numbers = new Set([...edges, ...ends.flatMap((end) => [end - 1n, end, end + 1n])]);
  const isLong = highest > 2n ** 32n;
  for (const number of numbers) {
    if (number < lowest || number > highest) continue;
    yield [`${number}`, isLong ? number : Number(number), isOutside(field, number)];
  }
}

/** A request with what it cannot do without. */
function baseOf(desc: DescMessage, samples: Samples): Message {
  const message = create(desc);
  const fields = message as unknown as Record<string, unknown>;
  for (const field of desc.fields) {
    const { localName, name } = field;
    if (field.oneof !== undefined) continue;
    if (field.scalar === ScalarType.STRING && field.fieldKind === "scalar") {
      fields[localName] = textFor(field, samples);
    } else if (name === "records" || name === "batches") {
      fields[localName] = [baseOf(field.message ?? desc, samples)];
    } else if (field.fieldKind === "message" && limitOf(field)?.min === 1) {
      fields[localName] = baseOf(field.message, samples);
    }
  }
  return message;
}

function textFor(field: DescField, { topic, spareTopic, address }: Samples): string {
  if (field.name === "topic") {
    return field.parent.fields.some(({ name }) => name === "settings") ? spareTopic : topic;
  }
  if (field.name === "transaction") return "1:1";
  const limit = limitOf(field);
  if ((limit?.min ?? 0) === 0) return "";
  return limit?.form === "HOST:PORT" ? address : "a";
}

function jsonOf(desc: DescMessage, message: Message): string | undefined {
  try {
    return toJsonString(desc, message);
  } catch {
    return undefined; // such as a negative duration of more than JSON can write
  }
}
