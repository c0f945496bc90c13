import { execFileSync } from "node:child_process";

/** The arguments of each `proglog` that a shell runs when this line is pasted into it. */
export function pasted(line: string): string[][] {
  const script = `proglog() { printf '%s\\0' "$@" END; }\n${line}`;
  const calls = execFileSync("bash", ["-euc", script], { encoding: "utf8" }).split("\0END\0");
  return calls.slice(0, -1).map((call) => call.split("\0"));
}
