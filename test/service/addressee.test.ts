// @runtimes bun

import assert from "node:assert/strict";
import { test } from "node:test";
import { MINOR_VERSION, SERVER_ID_HEADER } from "../../src/base/routing-headers.ts";
import { decodeError } from "../../src/sdk/log-error.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

// Goal: a request has an effect only at a server with the ID and the version that it names.

test("a server accepts the clients of its own version and of earlier ones", async (t) => {
  const dir = makeDirectory();
  const server = await LocalServer.start(dir, { sync: "none" });
  t.after(async () => {
    await server.stop();
    removeDirectory(dir);
  });
  const post = (path: string, body: unknown, fields = {}) =>
    fetch(`http://${server.address}/${path}`, {
      method: "POST",
      headers: { "content-type": "application/json", ...fields },
      body: JSON.stringify(body),
    });
  const id = (await post("grpc.health.v1.Health/Check", {})).headers.get(SERVER_ID_HEADER);
  const [major = 0, minor = 0] = MINOR_VERSION.split(".").map(Number);
  const cases = [
    ["*", undefined],
    [`${id}`, undefined],
    [`*;min-version=${MINOR_VERSION}`, undefined],
    [`${id};min-version=${MINOR_VERSION}`, undefined],
    ["*;min-version=0.9", undefined],
    [`*;min-version=${major}.${minor + 1}`, "SERVER_TOO_OLD"],
    [`${id};min-version=${major}.100`, "SERVER_TOO_OLD"],
    [`*;min-version=${major + 1}.0`, "SERVER_TOO_OLD"],
    ["other", "WRONG_SERVER"],
    [`other;min-version=${MINOR_VERSION}`, "WRONG_SERVER"],
    ["*;min-version=new", "WRONG_SERVER"],
  ] as const;
  for (const [addressee, reason] of cases) {
    const request = { topic: "default", records: [{ value: btoa(addressee) }] };
    const fields = { [SERVER_ID_HEADER]: addressee };
    const error = decodeError(
      await (await post("proglog.v1.LogService/Produce", request, fields)).json(),
    );
    assert.deepEqual([error?.reason, error?.mayBeDone ?? false], [reason, false], addressee);
  }
  const { stdout } = await server.run(["consume", "default"]);
  const accepted = cases.flatMap(([addressee, reason]) => (reason ? [] : `${addressee}\n`));
  assert.equal(`${stdout}`, accepted.join(""));
});
