import { closeSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { main } from "../../../src/cli/run.ts";
import type { CliResult, RunOptions } from "../child-process/cli.ts";

/**
 * Runs a command to its end within this process, with files as its standard streams: to start the
 * sources takes half a second, which many cases need not pay.
 *
 * @param options `stdout`: a device to print to
 */
export async function runCli(
  args: readonly string[],
  { input = "", env = {}, stdout }: RunOptions & { readonly stdout?: string } = {},
): Promise<CliResult> {
  const dir = mkdtempSync(join(tmpdir(), "proglog-cli-"));
  const paths = [join(dir, "stdin"), stdout ?? join(dir, "stdout"), join(dir, "stderr")] as const;
  writeFileSync(paths[0], input);
  const streams = [
    openSync(paths[0], "r"),
    openSync(paths[1], "w"),
    openSync(paths[2], "w"),
  ] as const;
  try {
    const code = await main(args, env, streams);
    const printed = stdout === undefined ? readFileSync(paths[1]) : Buffer.alloc(0);
    return { code, stdout: printed, stderr: readFileSync(paths[2], "utf8") };
  } finally {
    // `produce` closes its input itself, maybe only now.
    for (const stream of streams.slice(args[0] === "produce" ? 1 : 0)) closeSync(stream);
    rmSync(dir, { recursive: true });
  }
}
