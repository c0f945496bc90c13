// @runtimes bun node deno

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { request } from "node:https";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { makeCertificates } from "../support/certificates.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../support/in-process/server.ts";

const NAMED = "https://app.example.com";
const OTHER = "https://other.example.com";

type Headers = Record<string, string>;

/** The access matrix checks every route with a foreign page. These tests decide which pages are foreign. */
async function serve(t: TestContext, clientAuth: "request" | "require") {
  const { ca, client, server: own } = makeCertificates();
  const dir = makeDirectory();
  const flags: Record<string, string> = {
    "cors-origins": `*,${NAMED}`,
    "tls-client-auth": clientAuth,
  };
  for (const [name, pem] of Object.entries({
    "tls-cert": own.cert,
    "tls-key": own.key,
    "tls-client-ca": ca,
  })) {
    flags[name] = join(dir, name);
    writeFileSync(join(dir, name), pem);
  }
  const server = await LocalServer.start(join(dir, "data"), flags);
  t.after(async () => {
    await server.stop();
    removeDirectory(dir);
  });
  const post = (path: string, headers: Headers, body: string) =>
    new Promise((resolve, reject) => {
      const options = { method: "POST", headers, ca, agent: false, ...client };
      request(`https://${server.address}${path}`, options, (response) =>
        resolve(response.resume().statusCode),
      )
        .on("error", reject)
        .end(body);
    });
  const [, secret] = readFileSync(join(dir, "data/admin-token"), "utf8").split("\n");
  const authorization = `Bearer ${secret}`;
  const write = (headers: Headers) => post("/streams/default", headers, "hello");
  return { address: server.address, authorization, post, write };
}

test("only a page whose origin is listed by name may use the browser's certificate", async (t) => {
  const { address, authorization, post, write } = await serve(t, "request");
  const grant = { name: "client", grants: [{ actions: ["ACTION_PRODUCE"], topic: "default" }] };
  const asAdmin = { authorization, "content-type": "application/json" };
  assert.equal(
    await post("/proglog.v1.AccessService/GrantAccess", asAdmin, JSON.stringify(grant)),
    200,
  );

  for (const origin of [OTHER, "null", "*", `http://${address}`])
    assert.equal(await write({ origin }), 401, origin);
  assert.equal(await write({ "sec-fetch-site": "cross-site", "sec-fetch-dest": "script" }), 401);
  assert.equal(await write({ "sec-fetch-site": "cross-site", "sec-fetch-dest": "document" }), 204);
  assert.equal(await write({ origin: `https://${address}` }), 204);
  assert.equal(await write({ origin: "null", "sec-fetch-site": "same-origin" }), 204);
  assert.notEqual(await write({ origin: OTHER, authorization: "Basic YTpi" }), 204);
  assert.equal(await write({ origin: NAMED }), 204);
  assert.equal(await write({ origin: OTHER, authorization }), 204);
  assert.equal(await write({ origin: OTHER, "x-forwarded-for": "192.0.2.1" }), 204);
  assert.equal(await write({}), 204);
});

test("where certificates are required, a foreign page is not even an anonymous caller", async (t) => {
  const { authorization, post, write } = await serve(t, "require");
  const read = (headers: Headers) =>
    post(
      "/proglog.v1.LogService/Consume",
      { ...headers, "content-type": "application/json" },
      '{"topic":"default"}',
    );
  for (const [call, success] of [
    [write, 204],
    [read, 200],
  ] as const) {
    assert.equal(await call({ origin: OTHER }), 403);
    assert.equal(await call({ origin: OTHER, authorization: "Bearer wrong" }), 403);
    assert.equal(await call({ origin: OTHER, authorization }), success);
    assert.equal(await call({ origin: NAMED }), success);
  }
});
