import { randomFillSync } from "node:crypto";
import { readFile } from "node:fs/promises";
import type { Logger } from "../base/environment.ts";
import { LoadError } from "../platform/platform-errors.ts";
import { IS_BUN } from "../platform/runtime.ts";
import type { RaftCore } from "../raft/core.ts";
import { WasmCore } from "../raft/wasm-core.ts";

/**
 * Raft for this process, with the machine's time and randomness.
 *
 * @param onFailure the core is of no use any more: the process must end
 * @param isVerbose true when all that the library says is wanted: some lines for each entry
 * @throws {LoadError}
 */
export async function openRaftCore(
  logger: Logger,
  onFailure: (error: unknown) => void,
  isVerbose = false,
): Promise<RaftCore> {
  try {
    return WasmCore.create(await loadRaftModule(), {
      random: (bytes) => void randomFillSync(bytes),
      monotonicNs: () => process.hrtime.bigint(),
      log: (line, level) => logger.debug("Raft", { line, level }),
      logLevel: isVerbose ? "info" : "warn",
      onTrap: onFailure,
    });
  } catch (cause) {
    throw new LoadError(
      "the Raft module, which the servers of a cluster need",
      "Check that the installation is complete, that WebAssembly is enabled, and that virtual memory is not limited (ulimit -v)",
      cause,
    );
  }
}

let compiled: Promise<WebAssembly.Module> | undefined;

/**
 * Loads and compiles the Raft core's module: 9 MB, about 0.1 s on other threads, so that the
 * server can do other things meanwhile. All servers of a thread share it.
 */
export function loadRaftModule(): Promise<WebAssembly.Module> {
  compiled ??= modulePath()
    .then((path) => readFile(path))
    .then((bytes) => WebAssembly.compile(bytes))
    .catch((error: unknown) => {
      compiled = undefined;
      throw error;
    });
  return compiled;
}

/**
 * In the compiled executable only an import says where the file lies, and only Bun knows that kind
 * of import.
 */
async function modulePath(): Promise<string | URL> {
  if (!IS_BUN) return new URL("../raft/wasm/raft.wasm", import.meta.url);
  const { default: path } = await import("../raft/wasm/raft.wasm", { with: { type: "file" } });
  return path;
}
