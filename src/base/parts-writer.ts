import { ByteWriter } from "./bytes.ts";

/** A writer that refers to what {@link writeParts} adds, so that a large state is copied only once. */
export class PartsWriter extends ByteWriter {
  #parts: readonly Uint8Array[] = [];

  link(parts: readonly Uint8Array[]): void {
    this.#parts = [...this.#parts, this.finish(), ...parts];
    this.reset();
  }

  /** Everything that was written. The inherited methods know only what follows the last {@link link}. */
  get parts(): readonly Uint8Array[] {
    return [...this.#parts, this.bytes];
  }
}

/** Writes what `writer.sized(concat(parts))` would. The parts must not change while the writer is in use. */
export function writeParts(writer: ByteWriter, parts: readonly Uint8Array[]): void {
  writer.varint(parts.reduce((sum, { length }) => sum + length, 0));
  if (writer instanceof PartsWriter) writer.link(parts);
  else for (const part of parts) writer.raw(part);
}
