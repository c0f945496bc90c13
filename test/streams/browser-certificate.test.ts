// @runtimes bun node

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { request } from "node:https";
import { join } from "node:path";
import { test } from "node:test";
import { makeCertificates } from "../support/certificates.ts";
import { LocalServer, makeFolder, removeFolder } from "../support/in-process/server.ts";

const NAMED = "https://app.example.com";
const OTHER = "https://other.example.com";

test("only a page whose origin is listed by name may use the browser's certificate", async (t) => {
  const { ca, client, server: own } = makeCertificates();
  const dir = makeFolder();
  const flags: Record<string, string> = {
    "cors-origins": `*,${NAMED}`,
    "tls-client-auth": "request",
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
    removeFolder(dir);
  });
  const post = (path: string, headers: Record<string, string>, body: string) =>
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
  const grant = { name: "client", grants: [{ actions: ["ACTION_PRODUCE"], topic: "default" }] };
  const asAdmin = { authorization, "content-type": "application/json" };
  assert.equal(
    await post("/proglog.v1.AccessService/GrantAccess", asAdmin, JSON.stringify(grant)),
    200,
  );

  const write = (headers: Record<string, string>) => post("/streams/default", headers, "hello");
  assert.equal(await write({ origin: OTHER }), 403);
  assert.notEqual(await write({ origin: OTHER, authorization: "Basic YTpi" }), 204);
  assert.equal(await write({ origin: NAMED }), 204);
  assert.equal(await write({ origin: OTHER, authorization }), 204);
  assert.equal(await write({ origin: OTHER, "x-forwarded-for": "192.0.2.1" }), 204);
  assert.equal(await write({}), 204);
});
