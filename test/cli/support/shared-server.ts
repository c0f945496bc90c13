import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before } from "node:test";
import { LocalServer, makeDirectory, removeDirectory } from "../../support/in-process/server.ts";

/** Runs one server for the tests of the calling file. */
export function sharedServer() {
  let dir = "";
  let server: LocalServer;
  before(async () => {
    dir = makeDirectory();
    server = await LocalServer.start(join(dir, "data"), { sync: "none" });
  });
  after(async () => {
    await server.stop();
    removeDirectory(dir);
  });
  return {
    address: () => server.address,
    /** Runs a command, which is split at spaces unless it is an array, and checks its exit code. */
    async run(command: string | readonly string[], code = 0, stdin?: string) {
      const result = await server.run(
        typeof command === "string" ? command.split(" ") : command,
        stdin,
      );
      assert.equal(result.code, code, `${command}: ${result.stderr}`);
      return { stdout: result.stdout.toString(), stderr: result.stderr };
    },
    /** @returns the path of a new file */
    file(name: string, content: string): string {
      writeFileSync(join(dir, name), content);
      return join(dir, name);
    },
  };
}
