// biome-ignore-all lint/style/noNonNullAssertion: these loops run for each byte, and check their bounds before they read
import { crcShift } from "./crc-shift.ts";
import { type CrcAddon, loadCrcAddon } from "./crc32c-addon.ts";

/** For fewer bytes, a call of the addon costs more than it saves. */
const ADDON_BYTES_MIN = 1_024;

/** The Castagnoli polynomial, with the highest power in the lowest bit. */
const POLYNOMIAL = 0x82f63b78;

/** Sixteen tables of 256 entries. Table `n` has the effect of a byte that `n` bytes follow. */
const TABLES = makeTables();

/** See {@link crcShift}. */
export const crc32cShift = crcShift(POLYNOMIAL);

let loaded: { readonly addon: CrcAddon | undefined } | undefined;

/** @returns undefined if the tables compute every checksum */
export function loadCrcAddonOnce(): CrcAddon | undefined {
  loaded ??= { addon: loadCrcAddon() };
  return loaded.addon;
}

/** CRC-32C of `bytes[start, end)`, unsigned. No runtime provides it. */
export function crc32c(bytes: Uint8Array, start: number, end: number): number {
  if (end - start < ADDON_BYTES_MIN) return crc32cByTables(bytes, start, end);
  return (
    loadCrcAddonOnce()?.crc32c(bytes.subarray(start, end)) ?? crc32cByTables(bytes, start, end)
  );
}

/** As {@link crc32c}, without native code. It takes 16 bytes in each step. */
export function crc32cByTables(bytes: Uint8Array, start: number, end: number): number {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  let crc = -1;
  let at = start;
  for (; at + 16 <= end; at += 16) {
    crc =
      ofWord(crc ^ view.getInt32(at, true), 12 * 256) ^
      ofWord(view.getInt32(at + 4, true), 8 * 256) ^
      ofWord(view.getInt32(at + 8, true), 4 * 256) ^
      ofWord(view.getInt32(at + 12, true), 0);
  }
  for (; at < end; at += 1) crc = TABLES[(crc ^ bytes[at]!) & 255]! ^ (crc >>> 8);
  return ~crc >>> 0;
}

/** @param base the start of the table for the word's last byte */
function ofWord(word: number, base: number): number {
  return (
    TABLES[base + 768 + (word & 255)]! ^
    TABLES[base + 512 + ((word >>> 8) & 255)]! ^
    TABLES[base + 256 + ((word >>> 16) & 255)]! ^
    TABLES[base + (word >>> 24)]!
  );
}

function makeTables(): Int32Array {
  const tables = new Int32Array(16 * 256);
  for (let byte = 0; byte < 256; byte += 1) {
    let crc = byte;
    for (let bit = 0; bit < 8; bit += 1) crc = (crc >>> 1) ^ ((crc & 1) * POLYNOMIAL);
    tables[byte] = crc;
  }
  for (let at = 256; at < tables.length; at += 1) {
    const previous = tables[at - 256]!;
    tables[at] = tables[previous & 255]! ^ (previous >>> 8);
  }
  return tables;
}
