import { encodeText } from "../../../../src/base/bytes.ts";
import { MIB } from "../../../../src/base/units.ts";
import { httpSender, overBothVersions } from "./http-flood.ts";
import type { Row } from "./row.ts";
import { KEY, type Scene } from "./scene.ts";

const JSON_TYPE = { "content-type": "application/json" };

interface StreamRequest {
  /** What follows `/streams/`. */
  readonly place: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Uint8Array;
}

/** @param name the verb, and what is special about the row */
function route(
  name: string,
  entrance: "Follow" | "Read" | "Write",
  more: Partial<Row>,
  requestOf: (scene: Scene) => Promise<StreamRequest>,
): Row {
  const [verb = "", ...words] = name.split(" ");
  return {
    name: [verb, "/streams", ...words].join(" "),
    entrances: [`streams/${entrance}`],
    ...more,
    async prepare(scene) {
      const { place, headers = {}, ...body } = await requestOf(scene);
      const request = { verb, path: `/streams/${place}`, headers, ...body };
      return httpSender(scene.nextAddress, overBothVersions(request));
    },
  };
}

/** An array of the smallest messages. */
function messages(count: number): Uint8Array {
  return encodeText(`[${"1,".repeat(count - 1)}1]`);
}

/** The longest name of a stream, which each of its records repeats as its key. */
const LONG_NAME = "k".repeat(1_000);

/** A stream with one record. */
function idle(scene: Scene): Promise<string> {
  return scene.once("idle", async () => scene.fill(await scene.topic(), 1, encodeText("1")));
}

export const STREAM_ROWS: readonly Row[] = [
  route("POST with bytes", "Write", { count: 16 }, async (scene) => ({
    place: `${await scene.topic()}/${KEY}`,
    body: new Uint8Array(Math.min(scene.scale.requestBytes, MIB) - 1_000),
  })),
  route("POST with many messages", "Write", { count: 4 }, async (scene) => ({
    place: await scene.topic(),
    headers: JSON_TYPE,
    body: messages(Math.min(2 ** 20, scene.scale.requestBytes / 32)),
  })),
  route("POST with a long name", "Write", { count: 4 }, async (scene) => ({
    place: `${await scene.topic()}/${LONG_NAME}`,
    headers: JSON_TYPE,
    body: messages(scene.scale.batchRecords / 2),
  })),
  route("PUT", "Write", {}, async (scene) => ({
    place: `${await scene.topic()}/${KEY}`,
    headers: JSON_TYPE,
    body: messages(scene.scale.batchRecords - 3),
  })),
  route("DELETE", "Write", { expected: /^STREAM_NOT_FOUND$/ }, async (scene) => ({
    place: `${await scene.empty()}/${LONG_NAME}`,
  })),
  route("HEAD", "Read", { count: 24 }, async (scene) => ({
    place: `${await scene.large()}/${KEY}`,
  })),
  route("GET", "Read", { count: 12 }, async (scene) => ({
    place: `${await scene.large()}/${KEY}?offset=-1`,
  })),
  route("GET that waits", "Read", { count: 40, waits: true }, async (scene) => ({
    place: `${await scene.large()}/${KEY}?offset=now&live=long-poll`,
  })),
  route("GET as events", "Follow", { count: 8, waits: true }, async (scene) => ({
    place: `${await scene.large()}/${KEY}?offset=-1&live=sse`,
  })),
  route("GET as events of tiny records", "Follow", { count: 4, waits: true }, async (scene) => ({
    place: `${await scene.tiny()}/${KEY}?offset=-1&live=sse`,
  })),
  route("GET as events that waits", "Follow", { count: 100, waits: true }, async (scene) => ({
    place: `${await idle(scene)}/${KEY}?offset=now&live=sse`,
  })),
];
