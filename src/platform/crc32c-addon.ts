import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { IS_DENO } from "./runtime.ts";

/** The addon's file. The build of an executable defines it, and embeds that file. */
declare const PROGLOG_CRC_ADDON: string | undefined;

export interface CrcAddon {
  crc32c(bytes: Uint8Array): number;
}

/** Loads `@node-rs/crc32`, which uses the processor's instructions. @returns undefined if that is not possible */
export function loadCrcAddon(): CrcAddon | undefined {
  // Deno would ask for a permission that nothing else needs.
  if (IS_DENO) return undefined;
  try {
    const addon: CrcAddon =
      typeof PROGLOG_CRC_ADDON === "undefined"
        ? createRequire(import.meta.url)("@node-rs/crc32")
        : openEmbedded(require(PROGLOG_CRC_ADDON));
    return addon.crc32c(Buffer.from("123456789")) === 0xe3069283 ? addon : undefined;
  } catch {
    return undefined;
  }
}

/** The system loads only real files, and Bun never removes the copy that it would make. */
function openEmbedded(embeddedPath: string): unknown {
  // Windows cannot remove a loaded library. Bun's copy is named after its content, so all runs share it.
  if (process.platform === "win32") return open(embeddedPath);
  const dir = mkdtempSync(join(tmpdir(), "proglog-"));
  try {
    const path = join(dir, "crc32.node");
    writeFileSync(path, readFileSync(embeddedPath));
    return open(path);
  } finally {
    rmSync(dir, { recursive: true, force: true });
  }
}

function open(path: string): unknown {
  const addon = { exports: {} };
  process.dlopen(addon, path);
  return addon.exports;
}
