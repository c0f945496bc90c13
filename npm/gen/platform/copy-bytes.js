// Generated from src/platform/copy-bytes.ts by "npm run generate -- code". Do not edit.
const { copy } = Buffer.prototype;
/**
 * Copies `source[start, end)` to `target` at `at`. The ranges must exist, and may overlap.
 *
 * `target.set(source.subarray(start, end), at)` costs three times as much for a small range. On Bun, the first view of a
 * small array also moves its bytes out of the heap, which lengthens the next garbage collection.
 */
export function copyBytes(source, start, end, target, at) {
    copy.call(source, target, at, start, end);
}
/** Up to this size, a copy costs less than a view of an array that has none yet. */
export const COPIED_BYTES_MAX = 256;
/** Returns `bytes[start, end)` for reading: a copy if the range is small, otherwise a view. The range must exist. */
export function partOf(bytes, start, end) {
    if (start === 0 && end === bytes.length)
        return bytes;
    if (end - start > COPIED_BYTES_MAX)
        return bytes.subarray(start, end);
    const part = new Uint8Array(end - start);
    copyBytes(bytes, start, end, part, 0);
    return part;
}
