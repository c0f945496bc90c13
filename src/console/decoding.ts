import { createContext } from "preact";
import { useContext, useEffect, useState } from "preact/hooks";
import { Serial } from "../base/serial.ts";
import { type Decoded, type Schema, schemaIdOf } from "../schemas/framing.ts";
import { RecentSchemas } from "../schemas/recent-schemas.ts";
import type { DecoderTask } from "./decoder-worker.ts";
import { BASE_URL, messageOf, topics } from "./session.ts";

/** This includes loading the worker. */
const DECODE_MS_MAX = 30_000;
/** A schema that could not be read is requested again after this time. */
const RETRY_MS = 10_000;

/** The topic whose records are shown. */
export const ShownTopic = createContext("");

const schemas = new RecentSchemas<Promise<Schema | undefined>>();
const turns = new Serial();
let hasRegistry = true;
let worker: Worker | undefined;

/** Undefined until the bytes are decoded, and if they have no schema ID or the server has no registry. */
export function useDecoded(bytes: Uint8Array): Decoded | undefined {
  const topic = useContext(ShownTopic);
  const [last, setLast] = useState<{ bytes: Uint8Array; decoded: Decoded | undefined }>();
  useEffect(() => {
    const id = schemaIdOf(bytes);
    if (id === undefined) return;
    let isShown = true;
    void turns.run(async () => {
      if (!isShown || !hasRegistry) return;
      const decoded = await decode(topic, id, bytes).catch((thrown: unknown) => ({
        error: messageOf(thrown),
      }));
      if (isShown) setLast({ bytes, decoded });
    });
    return () => {
      isShown = false;
    };
  }, [bytes]);
  // A list that is polled gets the same bytes in new arrays.
  const isCurrent =
    last?.bytes === bytes ||
    (last?.bytes.length === bytes.length && last.bytes.every((byte, at) => byte === bytes[at]));
  return isCurrent ? last.decoded : undefined;
}

async function decode(topic: string, id: number, bytes: Uint8Array): Promise<Decoded | undefined> {
  const schema = await schemas.get(id, () => readSchema(topic, id));
  hasRegistry = schema !== undefined;
  // Without the copy, the worker would be sent the whole response that the record is a part of.
  return schema && (await runInWorker({ id, schema, bytes: bytes.slice() }));
}

async function readSchema(topic: string, schemaId: number): Promise<Schema | undefined> {
  try {
    return (await topics.getSchema({ topic, schemaId })).schema;
  } catch (thrown) {
    setTimeout(() => schemas.forget(schemaId), RETRY_MS);
    throw thrown;
  }
}

function runInWorker(task: DecoderTask): Promise<Decoded> {
  const { promise, resolve } = Promise.withResolvers<Decoded>();
  const stop = (error: string) => {
    worker?.terminate();
    worker = undefined;
    resolve({ error });
  };
  worker ??= new Worker(`${BASE_URL}/console/decoder.js`);
  worker.onmessage = ({ data }: MessageEvent<Decoded>) => resolve(data);
  worker.onerror = () => stop("The decoder could not be run");
  worker.postMessage(task);
  const timer = setTimeout(() => stop("Decoding took too long"), DECODE_MS_MAX);
  return promise.finally(() => clearTimeout(timer));
}
