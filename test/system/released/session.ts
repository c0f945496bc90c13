import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { WireClient } from "../../kafka/support/wire-client.ts";
import { runCommand } from "../../support/child-process/server.ts";
import { runCli } from "../../support/in-process/cli.ts";

export type Json = { readonly [field: string]: unknown };

/** Yields lines, or lists of lines, which `expected.txt` has under the check's title. */
type Check = (session: Session) => AsyncIterable<string | readonly string[]>;
/** By title. They run in this order, because later ones write. */
export type Checks = Readonly<Record<string, Check>>;

/** "administrator", "nobody" for an anonymous caller, or the name of a token in `made/`. */
type Caller = string;

/** Calls a server over HTTP and with the CLI, as scripts that were written for a released version do. */
export class Session {
  readonly #dir: string;
  readonly #address: string;
  readonly #adminToken: string;
  #kafka: WireClient | undefined;

  /** @param dir contains the server's `dataDir`, and `made/` of the fixture */
  constructor(dir: string, address: string, dataDir = "data") {
    this.#dir = dir;
    this.#address = address;
    this.#adminToken = readFileSync(join(dir, dataDir, "admin-token"), "utf8").split("\n")[1] ?? "";
  }

  /** A token, producer epoch or delivery ID that the release issued. */
  issued(name: string): string {
    return readFileSync(join(this.#dir, "made", name), "utf8").trim();
  }

  /** An anonymous connection for Kafka's protocol. It ends with the server. */
  async kafka(): Promise<WireClient> {
    this.#kafka ??= await WireClient.connect(this.#address);
    return this.#kafka;
  }

  tryCli(...args: string[]) {
    const env = { PROGLOG_SERVER: this.#address, PROGLOG_TOKEN: this.#adminToken };
    // The other commands need no working directory, so they can run in this process, which is several times cheaper.
    const usesFiles = args[0] === "restore" || args[0] === "log";
    return usesFiles ? runCommand(args, { cwd: this.#dir, env }) : runCli(args, { env });
  }

  /** @returns the lines that a successful command prints */
  async cli(...args: string[]): Promise<string[]> {
    const { code, stdout, stderr } = await this.tryCli(...args);
    assert.equal(code, 0, `${args.join(" ")}: ${stderr}`);
    return stdout.toString().split("\n").slice(0, -1);
  }

  /** @returns a line for each value that `select` takes from the response, or one line for an error */
  async call(
    method: string,
    request: Json,
    select: (response: Json) => readonly unknown[],
    caller: Caller = "administrator",
  ): Promise<string[]> {
    const headers = { "content-type": "application/json" };
    const response = await this.#http(
      `proglog.v1.${method}`,
      caller,
      headers,
      JSON.stringify(request),
    );
    const json = (await response.json()) as Json;
    if (response.ok) return select(json).map(print);
    const reasons = listOf(json["details"]).map(({ debug }) => objectOf(debug)["reason"]);
    return [print({ code: json["code"], reason: reasons.find(Boolean) })];
  }

  /** Reads a stream, or appends to it. @returns the status, and three headers and the data, or the error's reason */
  async stream(
    name: string,
    headers: Record<string, string> = {},
    body?: string,
    caller: Caller = "administrator",
  ): Promise<string> {
    const response = await this.#http(`streams/chats/${name}`, caller, headers, body);
    const text = await response.text();
    if (!response.ok) return `${response.status} ${(JSON.parse(text) as Json)["reason"]}`;
    const shown = ["content-type", "stream-closed", "stream-next-offset"]
      .filter((header) => response.headers.has(header))
      .map((header) => `${header}: ${response.headers.get(header)}`);
    return `${response.status} [${shown.join(",")}] ${text}`;
  }

  #http(path: string, caller: Caller, headers: Record<string, string>, body: string | undefined) {
    const token = () => (caller === "administrator" ? this.#adminToken : this.issued(caller));
    return fetch(`http://${this.#address}/${path}`, {
      headers: { ...headers, ...(caller !== "nobody" && { authorization: `Bearer ${token()}` }) },
      ...(body !== undefined && { method: "POST", body }),
    });
  }
}

/** Returns the lines of each check in the `expected.txt` of a release, by its title. */
export function readExpected(fixtures: string): ReadonlyMap<string | undefined, string[]> {
  return new Map(
    readFileSync(join(fixtures, "expected.txt"), "utf8")
      .split(/^== /m)
      .slice(1)
      .map((block) => {
        const [title, ...lines] = block.split("\n").slice(0, -1);
        return [title, lines];
      }),
  );
}

/** An old grant of `produce` gains `delete` in an upgrade or a restore. The checks of 0.22.0 prove that it does. */
const GAINED_ACTION = /"ACTION_DELETE ([^"]+)",(?="ACTION_PRODUCE \1")/g;

/** Runs each check as a subtest. */
export async function runChecks(
  t: TestContext,
  session: Session,
  checks: Checks,
  expected: ReturnType<typeof readExpected>,
): Promise<void> {
  for (const [title, check] of Object.entries(checks)) {
    await t.test(title, async () => {
      const output: (string | readonly string[])[] = [];
      for await (const lines of check(session)) output.push(lines);
      const lines = output.flat().map((line) => line.replaceAll(GAINED_ACTION, ""));
      assert.deepEqual(lines, expected.get(title));
    });
  }
}

export const objectOf = (value: unknown) => (value ?? {}) as Json;
export const listOf = (value: unknown) => (value ?? []) as readonly Json[];

/** Only named fields are compared, so that later versions can add others. */
export function pick(value: unknown, ...fields: string[]): Json {
  return Object.fromEntries(fields.map((field) => [field, objectOf(value)[field]]));
}

/** JSON with sorted keys, and without fields that are null. */
export function print(value: unknown): string {
  return JSON.stringify(value, (_, item: unknown) => {
    if (typeof item !== "object" || item === null || Array.isArray(item)) return item;
    const fields = Object.entries(item).filter(([, field]) => field !== null);
    return Object.fromEntries(fields.sort(([a], [b]) => (a < b ? -1 : 1)));
  });
}
