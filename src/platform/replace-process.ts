import { accessSync, constants } from "node:fs";
import { IS_DENO, withoutWarnings } from "./runtime.ts";

/**
 * Starts the runtime again with other arguments. The process keeps its ID and its standard streams.
 * Returns only if that is not possible: on Windows, on Deno, in a worker, or without the permission.
 */
export function replaceProcess(args: readonly string[], env: NodeJS.ProcessEnv): void {
  if (IS_DENO || process.platform === "win32") return;
  const { argv0, execPath } = process;
  try {
    // Node.js aborts if the system call fails, as it would after the runtime has been uninstalled.
    accessSync(execPath, constants.X_OK);
    withoutWarnings(() => process.execve?.(execPath, [argv0, ...args], env));
  } catch {
    // The caller continues in this process.
  }
}
