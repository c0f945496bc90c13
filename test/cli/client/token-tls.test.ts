// @schedule own-process

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../src/cli/client/connection.ts";
import { parseCommandLine } from "../../../src/cli/command.ts";
import { allCommands } from "../../../src/cli/command-table.ts";
import { CommandContext } from "../../../src/cli/context.ts";
import { startServer } from "../../support/in-process/start-server.ts";

const COMMANDS = await allCommands();

/** Connects to a local port, whatever host a command names. */
class RedirectedContext extends CommandContext {
  readonly urls = new Set<string>();
  override readonly connect: CommandContext["connect"];

  constructor(env: Readonly<Record<string, string>>, port: number) {
    super(env, [-1, -1, -1], new AbortController().signal, {});
    this.connect = (options) => {
      for (const url of options.urls) this.urls.add(url);
      const urls = options.urls.map((url) => `${new URL(url).protocol}//127.0.0.1:${port}`);
      return connect({ ...options, urls });
    };
  }

  override print(): void {}

  override sayRaw(text: string): void {
    assert.fail(text);
  }
}

test("a token goes to another machine in plain text only if its address begins with http://", async (t) => {
  const { admin, port } = await startServer(t);
  const token = admin.authorization.replace("Bearer ", "");
  const urlsOf = async (PROGLOG_SERVER: string, PROGLOG_TOKEN = token) => {
    const context = new RedirectedContext({ PROGLOG_SERVER, PROGLOG_TOKEN }, port);
    const request = parseCommandLine(["whoami"], COMMANDS);
    assert.ok(request.kind === "run");
    await request.command.run(request.input, context);
    return [...context.urls];
  };
  await assert.rejects(urlsOf("log.test:1"), /does not use TLS.* http:\/\/HOST:PORT/);
  await assert.rejects(urlsOf("localhost:1", "☃"), { exitCode: 1, message: /invalid characters/ });
  assert.deepEqual(await urlsOf("log.test:1", ""), ["http://log.test:1"]);
  assert.deepEqual(await urlsOf("http://a.test:1,b.test:1"), [
    "http://a.test:1",
    "https://b.test:1",
  ]);
  for (const local of ["localhost:1", "127.0.0.1:1", "[::1]:1", "0.0.0.0:1"])
    assert.deepEqual(await urlsOf(local), [`http://${local}`]);
});
