import { writeSync } from "node:fs";
import { describeMissingPermission } from "./platform/permissions.ts";
import { exitProcess } from "./platform/thread-pool.ts";
import { enlargeThreadPool } from "./platform/thread-pool-size.ts";

async function run(args: readonly string[]): Promise<number> {
  // This may start the program again, so the rest of it is loaded afterwards.
  if (args[0] === "serve") await enlargeThreadPool();
  const { main } = await import("./cli/run.ts");
  const { EXIT } = await import("./base/command-errors.ts");
  // A promise that nobody settles would end the process with 0, as if all were well.
  process.on("beforeExit", () => {
    try {
      writeSync(
        2,
        "proglog: Internal error: the command stopped before it finished. This is a bug in proglog; please report it.\n",
      );
    } finally {
      process.exit(EXIT.bug);
    }
  });
  return await main(args, process.env);
}

/** Deno may refuse a permission before the command line is loaded. */
function explainRefusal(thrown: unknown): number {
  const refusal = describeMissingPermission(thrown);
  if (refusal === undefined) throw thrown;
  writeSync(2, `proglog: ${refusal}\n`);
  return 1;
}

// No top-level await: the executable's bytecode format does not allow it.
void run(process.argv.slice(2)).catch(explainRefusal).then(exitProcess);
