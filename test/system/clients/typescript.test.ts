// @tiers ci
// @runtimes node

import assert from "node:assert/strict";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import {
  makeDirectory,
  removeDirectory,
  ServerProcess,
} from "../../support/child-process/server.ts";
import { freePort } from "../../support/free-port.ts";
import { SharedServer } from "./support/shared-server.ts";
import { typeScriptClient } from "./typescript/client.ts";
import { WAYS } from "./typescript/transports.ts";

// Goal: the clients that JavaScript programs use, against the executable. They run
// from the sources and the generated code of this repository, on this runtime.

test("TypeScript", async (t) => {
  const server = await SharedServer.start(t);
  const clients = Object.keys(WAYS).map((way) => typeScriptClient(way, server.address));
  await server.check(t, clients);
});

type Transfer = (from: string, to: string, amount: number) => Promise<unknown>;

/** The function of the document, for which the first of two servers is down. */
async function documentTransfer(address: string): Promise<Transfer> {
  const document = readFileSync("docs/reference/client-protocol.md", "utf8");
  const [, block = ""] = /^```ts\n(.*?)^```$/ms.exec(document) ?? [];
  const servers = JSON.stringify([`http://127.0.0.1:${await freePort()}`, `http://${address}`]);
  const source = `${block}export { transfer };\n`
    .replaceAll('"./gen/', '"../../../src/gen/')
    .replace(/^const servers = [^;]*;/m, `const servers = ${servers};`)
    .replace("setTimeout(done, 500)", "setTimeout(done, 5)");
  const program = "dist/clients/typescript/transfer.ts";
  mkdirSync("dist/clients/typescript", { recursive: true });
  writeFileSync(program, source);
  return (await import(pathToFileURL(program).href)).transfer;
}

test("the transfers of the documentation are each made once when many run together on several partitions", async () => {
  const dir = makeDirectory("document");
  const server = await ServerProcess.start(dir);
  try {
    const { log, topics } = server.clients();
    const topic = "accounts";
    await topics.createTopic({ topic, settings: { partitions: 8 } });
    const keys = ["a", "b", "c"].map((key) => Buffer.from(key));
    await log.produce({ topic, records: keys.map((key) => ({ key, value: Buffer.from("100") })) });
    const transfer = await documentTransfer(server.address);
    const ways = ["ab", "bc", "ca", "ac", "ba"];
    await Promise.all([...ways, ...ways].map((way) => transfer(way.charAt(0), way.charAt(1), 7)));
    await assert.rejects(transfer("a", "b", 1_000), /a has only /);
    const { results } = await log.getLatest({ topic, keys });
    const balances = results.map(({ record }) => Number(Buffer.from(record?.record?.value ?? [])));
    assert.deepEqual(balances, [100, 86, 114]);
  } finally {
    await server.kill();
    removeDirectory(dir);
  }
});
