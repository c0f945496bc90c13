import { elementAt } from "../base/errors.ts";
import { firstNotBefore } from "../base/search.ts";
import type { File } from "../platform/file-system.ts";

/** A frame that replaces one of the same size in a store. */
export interface Patch {
  readonly position: number;
  readonly sizeBytes: number;
  /** Its first bytes. The others are zeros. */
  readonly head: Uint8Array;
}

export function patchOf(frame: Uint8Array, position: number): Patch {
  let end = frame.length;
  while (frame[end - 1] === 0) end -= 1;
  return { position, sizeBytes: frame.length, head: frame.slice(0, end) };
}

export function bytesOfPatch({ head, sizeBytes }: Patch): Uint8Array {
  const bytes = new Uint8Array(sizeBytes);
  bytes.set(head);
  return bytes;
}

/** A file as it will be when the patches are written, whichever parts of them are. @param patches in order */
export function patchedFile(file: File, patches: readonly Patch[]): File {
  return {
    async read(target, at) {
      const count = await file.read(target, at);
      applyPatches(target.subarray(0, count), at, patches);
      return count;
    },
    tryRead: () => false,
    size: () => file.size(),
    write: (parts, at) => file.write(parts, at),
    truncate: (sizeBytes) => file.truncate(sizeBytes),
    sync: () => file.sync(),
    hasName: () => file.hasName(),
    close: () => file.close(),
  };
}

/** @param start the position of `bytes` in the file */
function applyPatches(bytes: Uint8Array, start: number, patches: readonly Patch[]): void {
  const endsBefore = (at: number) => {
    const { position, sizeBytes } = elementAt(patches, at);
    return position + sizeBytes <= start;
  };
  for (let at = firstNotBefore(0, patches.length, endsBefore); at < patches.length; at += 1) {
    const { head, position, sizeBytes } = elementAt(patches, at);
    const shift = position - start;
    if (shift >= bytes.length) return;
    bytes.fill(0, Math.max(0, shift), shift + sizeBytes);
    bytes.set(head.subarray(Math.max(0, -shift), bytes.length - shift), Math.max(0, shift));
  }
}
