// @tiers ci
// @runtimes node
// @needs git

// Goal: fakes and wrappers that were written against the newest release's types pass the type check with this version.
// Method: assign each type that the release exports to its current namesake, and compile one program with both versions.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { globSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { after, test } from "node:test";
import { extractRevision } from "../system/released/extract.ts";
import { PREVIOUS_RELEASE } from "../system/released/releases.ts";

const PROGRAM = `
import { addMiddleware, connect, listKeys, type Log, readBatches, readPage, type Schema, type Topic, type TypedTopic } from "proglog";
import { createAdmin } from "proglog/admin";
import { schedule } from "proglog/cron";
import { resumeStream } from "proglog/streams";
import type { Simulation } from "proglog/testing";

function wrap<W, R, O>(topic: Topic<W, R, O>): Topic<W, R, O> {
  const { name, append, appendAll, read, latest, transact, group } = topic;
  return { name, append, appendAll, read, latest, transact, group };
}
declare const schema: Schema<{ at: string }, { at: Date }>;
declare const simulation: Simulation;
declare function outputOf<Input, Output>(topic: TypedTopic<Input, Output>): Output;

const log = connect("http://localhost");
const typed = log.topic("a", { schema });
const fake = wrap(log.topic("a"));
const fakeLog: Log = { ...log, topic: (): any => fake };
export const logs: Log[] = [log, fakeLog, simulation.connect()];
export const inferred: [ReturnType<typeof connect>, typeof typed] = [fakeLog, wrap(typed)];
export let [replacedLog, replacedTopic] = [connect("http://localhost"), await log.createTopic("a")];
[replacedLog, replacedTopic] = [fakeLog, fake];
export const times: Date[] = [outputOf(typed).at, outputOf(wrap(typed)).at];
createAdmin(addMiddleware(fakeLog));
await resumeStream(fake, "key");
await schedule(typed, { name: "a", cron: "* * * * *", timeZone: "UTC", value: { at: "" } });
await log.transaction(async (transaction) => {
  transaction.append(fake, "text");
  transaction.append(typed, { value: { at: "" } });
  // @ts-expect-error The value does not match the schema.
  transaction.append(typed, { value: { at: 1 } });
  const [latest] = await transaction.latest(typed, ["key"]);
  if (latest?.isDeletion === false) latest.data.at satisfies Date;
});
(await readPage(typed)).records[0]?.data?.at satisfies Date | undefined;
// @ts-expect-error A tombstone has no data.
await typed.group("a").run(({ data }) => data.at);
await typed.group("a").run(({ data, isDeletion }) => isDeletion || data.at);
for await (const { records } of readBatches(typed)) records[0]?.data?.at satisfies Date | undefined;
for await (const { data } of await listKeys(typed)) data.at satisfies Date;
// @ts-expect-error A list without values has no data.
for await (const { data } of await listKeys(typed, { omitValues: true }));
await listKeys(log.topic("a"));
`;

/** The member of each type whose change has an upgrade note. */
const CHANGED: Readonly<Record<string, string>> = { Admin: "trimTopic" };

const { version, revision } = PREVIOUS_RELEASE;
mkdirSync("dist", { recursive: true });
// Within the checkout, "proglog" is this package, except in the directory that has the release's package.json.
const dir = mkdtempSync(resolve("dist/released-types-"));
after(() => rmSync(dir, { recursive: true, force: true }));
const released = join(dir, "released");
mkdirSync(released);
extractRevision(revision, released, ["package.json", "npm/gen"]);

const read = (file: string) => readFileSync(file, "utf8");

/** Returns the names that a declaration file exports as types. */
function typesOf(file: string): string[] {
  const exports = /^export (?:(?:interface|type) (\w+)|type \{(.*?)\}|type \* from "(.*?)\.js")/gm;
  return [...read(file).matchAll(exports)].flatMap(
    ([, name, list, all]) =>
      name ?? list?.match(/\w+/g) ?? typesOf(join(dirname(file), `${all}.d.ts`)),
  );
}

function assertCompiles(programs: Readonly<Record<string, string>>): void {
  for (const [name, text] of Object.entries(programs)) writeFileSync(join(dir, name), text);
  const compilerOptions = { typeRoots: [resolve("node_modules/@types")] };
  const config = { extends: resolve("tsconfig.json"), include: Object.keys(programs), exclude: [] };
  writeFileSync(join(dir, "tsconfig.json"), JSON.stringify({ ...config, compilerOptions }));
  const tsc = resolve("node_modules/.bin/tsc");
  const { status, stdout } = spawnSync(tsc, ["-p", dir], { encoding: "utf8" });
  assert.equal(status, 0, stdout);
}

test(`no type of ${version} has gained a required member`, () => {
  const declarations = globSync(join(released, "npm/gen/**/*.d.ts")).map(read).join("\n");
  const { exports } = JSON.parse(read(join(released, "package.json")));
  const lines = Object.entries<{ types?: string }>(exports).flatMap(([entry, { types }], index) => {
    if (types === undefined) return [];
    const file = join(released, types);
    return typesOf(file).map((name) => {
      const parameters = new RegExp(`(?:interface|type) ${name}<(.*?)[=>]`).exec(declarations)?.[1];
      const type = parameters ? `${name}<${parameters.split(",").fill("any")}>` : name;
      const old = `import("${file.replace(".d.ts", ".js")}").${type}`;
      const current = `import("${join("proglog", entry)}").${type}`;
      const kept = name in CHANGED ? `Omit<${current}, "${CHANGED[name]}">` : current;
      return `export const as${name}${index} = (old: ${old}): ${kept} => old;`;
    });
  });
  assert.ok(lines.some((line) => line.endsWith('import("proglog").Log => old;')));
  assertCompiles({ "types.ts": lines.join("\n") });
});

test(`a program with fakes compiles with ${version} and with this version`, () => {
  assertCompiles({ "released/program.ts": PROGRAM, "program.ts": PROGRAM });
});
