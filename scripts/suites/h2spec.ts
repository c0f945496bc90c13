/**
 * Runs h2spec, which tries the rules of HTTP/2 and HPACK one by one, against the HTTP/2
 * engine: on both runtimes, in plaintext and over TLS. Ends with "N passed, N failed".
 *
 *   npm run suite -- h2spec
 *   npm run suite -- h2spec --runtime bun http2/6.5
 *
 *   --runtime node|bun  only this runtime; may be repeated
 *
 * Further arguments are sections of h2spec. Needs Go and its module proxy, once.
 */
import { spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { parseArgs } from "node:util";
import { buildWithGo, type Count, collect, runAll } from "./suite.ts";

const MODULE = "github.com/summerwind/h2spec/cmd/h2spec";
const VERSION = "v2.2.1+incompatible";
const DIR = `dist/h2spec/${VERSION}`;
const PROGRAM = join(DIR, "h2spec");
const SERVER = "test/http/http2/spec-server.ts";

/** A whole run that has fewer cases did not run what it was to run. */
const CASES_MIN = 140;
/** How long h2spec waits for an answer, in seconds. */
const ANSWER_SECONDS_MAX = "5";

const { values: options, positionals: sections } = parseArgs({
  allowPositionals: true,
  options: {
    runtime: { type: "string", multiple: true },
  },
});

async function run(runtime: string, scheme: "plaintext" | "tls"): Promise<Count> {
  const server = spawn(runtime, [SERVER, scheme], { stdio: ["pipe", "pipe", "inherit"] });
  const port = await new Promise<string>((resolve, reject) => {
    createInterface(server.stdout).once("line", resolve);
    server.once("exit", () => reject(new Error(`${SERVER} ended on ${runtime}`)));
  });
  const tls = scheme === "tls" ? ["--tls", "--insecure"] : [];
  const args = ["--strict", "--host", "127.0.0.1", "--port", port, "--timeout", ANSWER_SECONDS_MAX];
  const { output, code } = await collect(PROGRAM, [...args, ...tls, ...sections]);
  server.stdin.end();
  const [, cases, passed, failed] =
    /^(\d+) tests, (\d+) passed, \d+ skipped, (\d+) failed$/m.exec(output) ?? [];
  const count = { passed: Number(passed ?? 0), failed: Number(failed ?? 1) };
  const isShort = sections.length === 0 && Number(cases ?? 0) < CASES_MIN;
  if (count.failed === 0 && (code !== 0 || isShort)) count.failed = 1;
  if (count.failed > 0) process.stdout.write(`${output}\n`);
  process.stdout.write(`${runtime} ${scheme}: ${count.passed} passed, ${count.failed} failed\n`);
  return count;
}

if (!existsSync(PROGRAM)) buildWithGo(DIR, `${MODULE}@${VERSION}`);
const runtimes = options.runtime ?? ["node", "bun"];
const schemes = ["plaintext", "tls"] as const;
const ways = runtimes.flatMap((runtime) => schemes.map((scheme) => [runtime, scheme] as const));
await runAll(ways, ([runtime, scheme]) => run(runtime, scheme));
