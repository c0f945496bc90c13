import { execFileSync, spawnSync } from "node:child_process";
import { mkdirSync, renameSync } from "node:fs";
import { resolve } from "node:path";
import { findMissing, TEST_PATH } from "../../../scripts/test/programs.ts";

const SOURCE = resolve(import.meta.dirname, "porcupine");
const PROGRAM = resolve("dist/sim/porcupine");

let isBuilt = false;

function build(): void {
  if (isBuilt) return;
  mkdirSync(resolve("dist/sim"), { recursive: true });
  if (findMissing(["go"]).length > 0) {
    throw new Error('Histories cannot be checked without Go. Run "npm run test:setup -- go".');
  }
  // Other processes may be running the program. Go's cache makes the build fast when nothing has changed.
  const draft = `${PROGRAM}.${process.pid}`;
  execFileSync("go", ["build", "-buildvcs=false", "-o", draft, "."], {
    cwd: SOURCE,
    env: { ...process.env, PATH: TEST_PATH },
    stdio: ["ignore", "ignore", "inherit"],
  });
  renameSync(draft, PROGRAM);
  isBuilt = true;
}

export interface Linearizability {
  readonly verdict: "ok" | "violation" | "time limit";
  /** For people: what was found. */
  readonly text: string;
}

/**
 * Judges a history by Porcupine (https://github.com/anishathalye/porcupine): whether each topic behaved as one log
 * that does one thing at a time.
 *
 * @throws when the program cannot be built, or cannot read the history
 */
export function checkLinearizable(
  lines: readonly string[],
  timeoutSeconds: number,
): Linearizability {
  build();
  const { status, stdout } = spawnSync(PROGRAM, ["-timeout", `${timeoutSeconds}s`], {
    input: lines.map((line) => `${line}\n`).join(""),
    maxBuffer: 2 ** 28,
    encoding: "utf8",
  });
  const verdict = (["ok", "violation", undefined, "time limit"] as const)[status ?? 2];
  if (verdict === undefined) throw new Error(`Porcupine ended with ${status}: ${stdout}`);
  return { verdict, text: stdout.trim() };
}
