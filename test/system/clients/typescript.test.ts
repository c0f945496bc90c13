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

interface Teller {
  append(values: readonly string[]): Promise<{ readonly firstOffset: bigint }>;
  transfer(from: string, to: string, amount: number): Promise<unknown>;
}

/** The calls of the document, as a program with a producer of its own. */
async function documentTeller(address: string, producerId: string): Promise<Teller> {
  const document = readFileSync("docs/reference/client-protocol.md", "utf8");
  const blocks = [...document.matchAll(/^```ts\n(.*?)^```$/gms)].map(([, body = ""]) => body);
  const found = ["const text = ", "async function append(", "async function transfer("].map(
    (start) => blocks.find((block) => block.includes(start)) ?? assert.fail(`no ${start}`),
  );
  const source = [...found, "export { append, transfer };\n"]
    .join("")
    .replaceAll('"./gen/', '"../../../src/gen/')
    .replace(/^const servers = [^;]*;/m, `const servers = ["http://${address}"];`)
    .replaceAll("billing-1", producerId);
  const program = `dist/clients/typescript/${producerId}.ts`;
  mkdirSync("dist/clients/typescript", { recursive: true });
  writeFileSync(program, source);
  return await import(pathToFileURL(program).href);
}

test("the transfers of the documentation are each made once when two programs make many together", async () => {
  const dir = makeDirectory("document");
  const server = await ServerProcess.start(dir);
  try {
    const { log } = server.clients();
    const keys = ["a", "b", "c"].map((key) => Buffer.from(key));
    const records = keys.map((key) => ({ key, value: Buffer.from("100") }));
    await log.produce({ topic: "default", records });
    const one = await documentTeller(server.address, "teller-1");
    const two = await documentTeller(server.address, "teller-2");
    assert.equal((await one.append(["hello"])).firstOffset, 3n);
    await Promise.all(
      [one, two].flatMap(({ transfer }) =>
        ["ab", "bc", "ca", "ac", "ba"].map((way) => transfer(way.charAt(0), way.charAt(1), 7)),
      ),
    );
    await assert.rejects(one.transfer("a", "b", 1_000), /a has only /);
    const { results } = await log.getLatest({ topic: "default", keys });
    const balances = results.map(({ record }) => Number(Buffer.from(record?.record?.value ?? [])));
    assert.deepEqual(balances, [100, 86, 114]);
  } finally {
    await server.kill();
    removeDirectory(dir);
  }
});
