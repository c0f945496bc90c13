/** Installs the Python library outside the checkout, and runs the examples of its guide. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { VERSION } from "../../../../scripts/build/compile.ts";
import {
  makeDirectory,
  removeDirectory,
  runCommand,
  ServerProcess,
} from "../../../support/child-process/server.ts";
import { installCheckers, libraryEnvironment } from "./python-packages.ts";
import { runBuildStep } from "./test-client.ts";

export const GUIDE = readFileSync("docs/guides/python.md", "utf8");

export async function startServer(t: TestContext): Promise<ServerProcess> {
  const dir = makeDirectory("python");
  const server = await ServerProcess.start(dir);
  t.after(async () => {
    await server.kill();
    removeDirectory(dir);
  });
  return server;
}

/** Installs the library outside the checkout. @param find returns pip's argument, and may put files into `dir` */
export async function install(t: TestContext, find: (dir: string) => Promise<string>) {
  const cwd = mkdtempSync(join(tmpdir(), "proglog-python-"));
  t.after(() => rmSync(cwd, { recursive: true, force: true }));
  const site = join(cwd, "site");
  const env = await libraryEnvironment(site);
  const pip = ["python3", "-m", "pip", "install", "--quiet", "--no-deps", "--no-compile"];
  await runBuildStep([...pip, "--target", site, await find(cwd)], { cwd });
  for (const file of ["proglog/py.typed", `proglog_client-${VERSION}.dist-info/licenses/LICENSE`]) {
    assert.ok(existsSync(join(site, file)), `${file} is not installed`);
  }
  return { cwd, env };
}

export function blocksOf(guide: string, language: string): string[] {
  const block = new RegExp(`^\`\`\`${language}\n(.*?)^\`\`\`$`, "gms");
  return [...guide.matchAll(block)].map(([, body = ""]) => body);
}

/** Runs the examples of the guide, and compares what they print with what it shows. */
export async function checkGuide(t: TestContext, place: Awaited<ReturnType<typeof install>>) {
  const { address } = await startServer(t);
  const programs = blocksOf(GUIDE, "python").map((body) =>
    body.replaceAll("127.0.0.1:8400", address),
  );
  const [setUp = "", first = "", ...rest] = programs;
  const [firstOutput, ...outputs] = blocksOf(GUIDE, "text");
  await runBuildStep(["python3", "-c", setUp], place);

  const options = { ...place, env: { ...process.env, ...place.env }, timeout: 60_000 };
  const worker = spawn("python3", ["-c", first], options);
  const closed = once(worker, "close");
  let [output, errors] = ["", ""];
  worker.stderr.on("data", (chunk) => {
    errors += chunk;
  });
  worker.stdout.on("data", (chunk) => {
    output += chunk;
    if (output === firstOutput) worker.kill("SIGINT");
  });
  await closed;
  assert.equal(output, firstOutput, errors);
  assert.match(errors, /\nKeyboardInterrupt\n$/);

  const check = async (
    blocks: string[],
    shown: string[],
    { cwd, env }: typeof place,
    logged = /^$/,
  ) => {
    const program = blocks.join("\n").replaceAll("127.0.0.1:8400", address);
    const ran = await runCommand(["-c", program], { command: "python3", cwd, env });
    assert.match(`${ran.stderr}`, logged);
    assert.equal(`${ran.stdout}`, shown.join(""));
  };
  await check(rest, outputs, place);
  const jobs = readFileSync("docs/guides/python-jobs.md", "utf8");
  const env = await libraryEnvironment(join(place.cwd, "site"), await installCheckers());
  const deadLetter =
    /^Attempt 1 .* dead letter: .*\nTraceback .*\n( .*\n)+\S+PermanentError: .*\n$/;
  await check(blocksOf(jobs, "python"), blocksOf(jobs, "text"), { ...place, env }, deadLetter);
}
