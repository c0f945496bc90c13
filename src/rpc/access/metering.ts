import { blockRecordCount } from "../../storage/record-block.ts";
import type { Call } from "../calls/call.ts";
import { bytesOf } from "../calls/envelope.ts";
import type { Encoded, MessageSource, Messages } from "../method.ts";
import { GROUP_DEPTH_MAX, WireReader } from "../protobuf.ts";
import type { CallerMeter } from "./caller-meter.ts";

/*
 * Counts the messages of callers that have limits of their own. Messages of forwarded calls count, too, so they are
 * counted as they pass.
 */

/** Returns the number of records in a message. @throws MESSAGE_INVALID */
type RecordCounter = (message: Uint8Array) => number;

/** @param path field numbers that lead to the records */
const fieldsAt =
  (...path: readonly number[]): RecordCounter =>
  (message) =>
    countFields(message, path);
const blockAt =
  (number: number): RecordCounter =>
  (message) =>
    sumOfFields(message, number, blockRecordCount);
const ONE: RecordCounter = () => 1;

/** Every method whose messages carry records. */
const REQUEST_RECORDS: Readonly<Record<string, RecordCounter>> = {
  "proglog.v1.LogService/Produce": fieldsAt(2),
  "proglog.v1.LogService/ProduceStream": fieldsAt(1, 2),
  "proglog.v1.BackupService/RestoreBlock": blockAt(4),
  "log.v1.Log/Produce": ONE,
};
const RESPONSE_RECORDS: Readonly<Record<string, RecordCounter>> = {
  "proglog.v1.LogService/Consume": fieldsAt(1),
  "proglog.v1.LogService/ConsumeStream": fieldsAt(1),
  "proglog.v1.LogService/GetLatest": fieldsAt(1, 1),
  "proglog.v1.GroupService/Receive": fieldsAt(1),
  "proglog.v1.BackupService/ReadBlock": blockAt(1),
  "log.v1.Log/Consume": ONE,
};

/** Its subscriptions are calls of their own, which have counted its messages already. */
const COUNTED_IN_PARTS = "proglog.v1.FollowService/Follow";

export function countRequest(meter: CallerMeter, { method }: Call, body: Uint8Array): void {
  count(meter, body, REQUEST_RECORDS[method]);
}

export function countResponse(meter: CallerMeter, message: Encoded, { method }: Call): Encoded {
  const counter = RESPONSE_RECORDS[method];
  if (counter === undefined) meter.use("bytes", message.byteLength);
  else count(meter, bytesOf(message), counter);
  return message;
}

/** Passes on the messages of a request as fast as the caller's limits allow. */
export async function* meteredRequests(
  meter: CallerMeter,
  input: AsyncIterable<Messages>,
  call: Call,
): AsyncGenerator<Messages> {
  for await (const messages of input) {
    for (const body of messages) countRequest(meter, call, body);
    yield messages;
    await meter.whenFree(call);
  }
}

/** Returns the messages of a response as fast as the caller's limits allow. */
export function meteredResponses(
  meter: CallerMeter,
  source: MessageSource,
  call: Call,
): MessageSource {
  if (call.method === COUNTED_IN_PARTS) return source;
  return {
    async next() {
      await meter.whenFree(call);
      const message = await source.next();
      return message && countResponse(meter, message, call);
    },
    pause: () => source.pause?.(),
    close: () => source.close(),
  };
}

function count(meter: CallerMeter, bytes: Uint8Array, counter: RecordCounter | undefined): void {
  meter.use("bytes", bytes.length);
  if (counter === undefined) return;
  try {
    meter.use("records", counter(bytes));
  } catch {
    // It cannot be read: the method reports the error.
  }
}

/** The number of fields at the end of `path`. */
export function countFields(bytes: Uint8Array, [number = 0, ...rest]: readonly number[]): number {
  return sumOfFields(bytes, number, rest.length === 0 ? ONE : (field) => countFields(field, rest));
}

/** Adds up `counter` over the contents of the fields with that number. */
function sumOfFields(bytes: Uint8Array, number: number, counter: RecordCounter): number {
  const reader = new WireReader();
  reader.open(bytes);
  let sum = 0;
  while (reader.at < bytes.length) {
    reader.readTag();
    if (reader.number === number) sum += counter(reader.readBytes());
    else reader.skip(GROUP_DEPTH_MAX);
  }
  return sum;
}
