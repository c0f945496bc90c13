// Generated from src/platform/windows-shell.ts by "npm run generate -- code". Do not edit.
/** How cmd.exe, the shell of Windows, finds programs and reads command lines. */
import { existsSync } from "node:fs";
import { win32 } from "node:path";
export const IS_SHELL_CMD = process.platform === "win32";
/** The commands that cmd.exe runs itself, and a change of the drive. */
const BUILT_IN = /^(?:(?:assoc|break|call|cd|chdir|cls|color|copy|date|del|dir|echo|endlocal|erase|exit|for|ftype|goto|if|md|mkdir|mklink|move|path|pause|popd|prompt|pushd|rd|rem|ren|rename|rmdir|set|setlocal|shift|start|time|title|type|ver|verify|vol)\b|[a-z]:$)/i;
/** A first word that contains no variable, escape or operator. */
const FIRST_WORD = /^\s*@?(?:"([^"%!]+)"|([^\s"%!^&|<>(),;=]+))(?:\s|$)/;
const SPECIAL_CHARACTER = /["%!^&|<>()\p{Cc}]/u;
/** Returns the file that cmd.exe runs for a name, or undefined if there is none. */
export function findProgram(name, { PATH = "", PATHEXT = ".COM;.EXE;.BAT;.CMD" } = process.env, exists = existsSync) {
    const searched = win32.basename(name) === name ? PATH.replaceAll('"', "").split(";") : [];
    const endings = [...(win32.extname(name) === "" ? [] : [""]), ...PATHEXT.split(";")];
    return ["", ...searched]
        .flatMap((directory) => endings.map((ending) => win32.join(directory, name + ending)))
        .find((path) => exists(path));
}
/**
 * True if cmd.exe cannot find the program with which a command begins, and false if in doubt. Its exit code does not tell:
 * it is usually 1, as after an ordinary failure.
 */
export function lacksProgram(command, find = findProgram) {
    const [, quoted, bare] = FIRST_WORD.exec(command) ?? [];
    // Without quotes, the slash of `./program` begins a switch.
    if (bare !== undefined && /^\.\.?\//.test(bare))
        return true;
    const name = quoted ?? bare;
    return name !== undefined && !BUILT_IN.test(name) && find(name) === undefined;
}
/**
 * cmd.exe replaces `%NAME%` before it parses a command, so a value can end a quotation and add commands.
 *
 * @param variables by their names in upper case
 * @returns the first of them that the command uses in this way, and whose value cmd.exe would interpret
 */
export function findUnsafeVariable(command, variables) {
    const text = command.toUpperCase();
    return Object.entries(variables).find(([name, value = ""]) => (text.includes(`%${name}%`) || text.includes(`%${name}:`)) && SPECIAL_CHARACTER.test(value))?.[0];
}
/**
 * Returns the first variable with that prefix that a command writes as `$NAME`, which cmd.exe passes on as text. A command
 * that starts a POSIX shell may do so.
 */
export function findPosixVariable(command, prefix) {
    if (/(?<![\w.-])(?:(?:ba|da|z)?sh|wsl)\b/i.test(command))
        return undefined;
    return new RegExp(`\\$\\{?(${prefix}\\w+)`).exec(command)?.[1];
}
/** Returns a command line for cmd.exe. A doubled quote is literal both for it and for the program that it starts. */
export function cmdCommand(words) {
    return words
        .map((word) => `"${word.replace(/\\+(?="|$)/g, "$&$&").replaceAll('"', '""')}"`)
        .join(" ");
}
