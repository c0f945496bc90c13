/* Decodes records away from the page. Only this script may compile code, and it has neither the token nor a network (ADR 34). */
import { type Decoder, decoderOf } from "../schemas/decoder.ts";
import type { Schema } from "../schemas/framing.ts";
import { RecentSchemas } from "../schemas/recent-schemas.ts";

export interface DecoderTask {
  readonly id: number;
  readonly schema: Schema;
  readonly bytes: Uint8Array;
}

const decoders = new RecentSchemas<Decoder>();

addEventListener("message", ({ data: { id, schema, bytes } }: MessageEvent<DecoderTask>) => {
  postMessage(decoders.get(id, () => decoderOf(id, schema))(bytes));
});
