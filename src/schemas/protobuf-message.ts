/* Reads a message within limits. protobufjs has no options for them, so this file adapts our own copy of it. */
import protobuf from "protobufjs-v8";
import type { OutputBudget } from "./output-budget.ts";

/** The time to parse a message grows with the square of its fields. */
const FIELDS_MAX = 2_000;

const AS_JSON = { longs: String, enums: String, bytes: String, json: true };

export interface Reading {
  readonly json: string;
  /** The encoded fields that the schema does not have, or has with another encoding. */
  readonly unknownCount: number;
}

let current: { readonly budget: OutputBudget; readonly messages: protobuf.Message[] } | undefined;

protobuf.Reader.discardUnknown = false;

const { add } = protobuf.Type.prototype;
protobuf.Type.prototype.add = function (part) {
  if (part instanceof protobuf.Field && this.fieldsArray.length >= FIELDS_MAX)
    throw new RangeError(`a message has more than ${FIELDS_MAX} fields`);
  return add.call(this, part);
};

protobuf.Type.generateConstructor = (type) => () =>
  class extends protobuf.Message {
    constructor() {
      super();
      // The library visits the absent fields too.
      current?.budget.spend(type.fieldsArray.length);
      current?.messages.push(this);
    }
  };

/** Throws if the bytes are invalid or exceed the budget. */
export function readMessage(type: protobuf.Type, bytes: Uint8Array, budget: OutputBudget): Reading {
  current = { budget, messages: [] };
  try {
    const object = type.toObject(type.decode(bytes), AS_JSON);
    const unknownCount = current.messages.reduce(
      (sum, one) => sum + (one.$unknowns?.length ?? 0),
      0,
    );
    const shown = unknownCount === 0 ? object : { ...object, $unknownFields: unknownCount };
    const json = JSON.stringify(shown, (key, value: unknown) => {
      budget.spend(key.length + (typeof value === "string" ? value.length : 1));
      return value;
    });
    return { json, unknownCount };
  } finally {
    current = undefined;
  }
}
