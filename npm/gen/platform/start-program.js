// Generated from src/platform/start-program.ts by "npm run generate -- code". Do not edit.
import { spawn } from "node:child_process";
import { killTree } from "./process-tree.js";
import { cmdCommand, findProgram, IS_SHELL_CMD } from "./windows-shell.js";
/**
 * Starts an installed program, of whose streams only standard error is read. It may be a launcher, as the command of an
 * npm package is: on Windows a batch file, and elsewhere a script that can pass on SIGTERM but not SIGKILL.
 *
 * @returns `stop` is synchronous, and does not wait for the end
 */
export function startProgram(program, args, env) {
    const stdio = ["ignore", "ignore", "pipe"];
    const file = IS_SHELL_CMD ? findProgram(program) : undefined;
    const child = file !== undefined && /\.(bat|cmd)$/i.test(file)
        ? spawn(cmdCommand([file, ...args]), { env, stdio, shell: true })
        : spawn(program, args, { env, stdio });
    const stop = () => {
        if (IS_SHELL_CMD)
            killTree(child);
        child.kill("SIGTERM");
    };
    return { child, stop };
}
