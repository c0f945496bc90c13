import { type Client, Code, ConnectError, createClient, type Transport } from "@connectrpc/connect";
import { Log } from "../../../../src/gen/log/v1/log_pb.ts";
import { LogService } from "../../../../src/gen/proglog/v1/log_service_pb.ts";
import type { ConsumedRecord } from "../../../../src/gen/proglog/v1/record_pb.ts";
import { TopicService } from "../../../../src/gen/proglog/v1/topic_service_pb.ts";

/** What a check calls, and how it makes the server die and come back. */
export interface Subject {
  readonly log: Client<typeof LogService>;
  readonly topics: Client<typeof TopicService>;
  readonly seed: Client<typeof Log>;
  /** Begins the names of all topics. */
  readonly prefix: string;
  /** Resolves when the server was killed and listens again at the same place. */
  restart(): Promise<void>;
}

/** A check passes when it returns. It runs in Node and in browsers, so it uses neither's modules. */
export type Check<S = Subject> = (subject: S) => Promise<void>;

export function subjectOf(transport: Transport, prefix: string): Omit<Subject, "restart"> {
  return {
    log: createClient(LogService, transport),
    topics: createClient(TopicService, transport),
    seed: createClient(Log, transport),
    prefix,
  };
}

/** @throws {Error} with `what` when `isTrue` is false */
export function expect(isTrue: boolean, what: string): asserts isTrue {
  if (!isTrue) throw new Error(what);
}

/** Compares numbers, texts, bytes and lists of them. @throws {Error} that shows both */
export function expectEqual(found: unknown, wanted: unknown, what: string): void {
  if (isEqual(found, wanted)) return;
  throw new Error(`${what} is ${show(found).slice(0, 200)}, not ${show(wanted).slice(0, 200)}`);
}

function isEqual(found: unknown, wanted: unknown): boolean {
  if (found instanceof Uint8Array && wanted instanceof Uint8Array) return hasBytes(found, wanted);
  if (!Array.isArray(found) || !Array.isArray(wanted)) return found === wanted;
  return found.length === wanted.length && found.every((one, at) => isEqual(one, wanted[at]));
}

/** A loop, since `every` takes long for megabytes. */
export function hasBytes(found: Uint8Array | undefined, wanted: Uint8Array): boolean {
  if (found?.length !== wanted.length) return false;
  for (let at = 0; at < wanted.length; at += 1) {
    if (found[at] !== wanted[at]) return false;
  }
  return true;
}

function show(value: unknown): string {
  if (value instanceof Uint8Array) return `bytes(${value.join(",")})`;
  if (Array.isArray(value)) return `[${value.map(show).join(", ")}]`;
  return typeof value === "bigint" ? `${value}n` : JSON.stringify(value);
}

/** Checks that a call fails with `code`. */
export async function expectCode(call: Promise<unknown>, code: Code): Promise<ConnectError> {
  const error = await call.then(
    () => undefined,
    (thrown: unknown) => ConnectError.from(thrown),
  );
  expect(error !== undefined, `the call succeeded, wanted ${Code[code]}`);
  expect(error.code === code, `the code is ${Code[error.code]}, wanted ${Code[code]}: ${error}`);
  return error;
}

let topicCount = 0;

/** Makes a topic with a name of its own. @returns the name */
export async function makeTopic(
  { topics, prefix }: Subject,
  settings: { readonly maxRecordBytes?: number } = {},
): Promise<string> {
  topicCount += 1;
  const [random = 0] = crypto.getRandomValues(new Uint32Array(1));
  const topic = `${prefix}-${random.toString(36)}-${topicCount}`;
  await topics.createTopic({ topic, settings });
  return topic;
}

/** Reads a topic from an offset to its end, in as many calls as it takes. */
export async function readAll(
  { log }: Subject,
  topic: string,
  from = 0n,
): Promise<ConsumedRecord[]> {
  const records: ConsumedRecord[] = [];
  for (let offset = from; ;) {
    const answer = await log.consume({ topic, start: { case: "offset", value: offset } });
    records.push(...answer.records);
    if (answer.resumeOffset === answer.highWatermark) return records;
    expect(answer.resumeOffset > offset, `no progress at offset ${offset}`);
    offset = answer.resumeOffset;
  }
}

export function text(value: string): Uint8Array<ArrayBuffer> {
  return new TextEncoder().encode(value);
}

export function textOf(record: ConsumedRecord): string {
  return new TextDecoder().decode(record.record?.value);
}

export function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
