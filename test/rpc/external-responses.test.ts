// @runtimes bun

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { create, type DescMessage, fromBinary, toBinary, toJsonString } from "@bufbuild/protobuf";
import { ProglogError } from "../../src/base/errors.ts";
import { bytesOf, encodedOf } from "../../src/rpc/calls/envelope.ts";
import { EXTERNAL_RESPONSES } from "../../src/rpc/external-responses.ts";
import { SERVICES } from "../support/all-services.ts";
import { clientsOf, failsWith, WAYS } from "../support/in-process/api.ts";
import { startPair, startStub } from "../support/in-process/fake-cluster-api.ts";

const APPEND = { topic: "default", records: [{ value: Uint8Array.of(1) }] };

/** A message in which every address is "main", at any depth. */
function withAddresses(desc: DescMessage): Record<string, unknown> {
  const entries = desc.fields.flatMap(({ fieldKind, localName, message }): [string, unknown][] => {
    if (/address/i.test(localName)) return [[localName, "main"]];
    const inner = message?.typeName.startsWith("proglog.") ? withAddresses(message) : {};
    if (Object.keys(inner).length === 0) return [];
    return [[localName, fieldKind === "list" ? [inner] : inner]];
  });
  return Object.fromEntries(entries);
}

test("every address in a response of the API is replaced, except the one that Produce adds", () => {
  const methods = SERVICES.filter(({ typeName }) => !typeName.includes(".internal.")).flatMap(
    ({ methods }) => methods,
  );
  const unchanged = methods.filter(({ methodKind, output }) => {
    const init = withAddresses(output);
    const rewrite = EXTERNAL_RESPONSES.get(output.typeName);
    if (rewrite === undefined || methodKind !== "unary") return Object.keys(init).length > 0;
    const response = rewrite(encodedOf(toBinary(output, create(output, init))), () => "external");
    return toJsonString(output, fromBinary(output, bytesOf(response))).includes('"main"');
  });
  // ProduceStream has the same field, but never sets it.
  assert.deepEqual(
    unchanged.map(({ name }) => name),
    ["Produce", "ProduceStream"],
  );
});

async function startExternal(t: TestContext, options?: Parameters<typeof startPair>[1]) {
  const { leader, other } = await startPair(t, options);
  other.cluster.externalAddressOf = (nodeId) => `${nodeId}.test:1`;
  return { leader, other, port: await other.listener.openExternal({ host: "127.0.0.1", port: 0 }) };
}

test("a forwarded append names the leader's address for the client's listener, in every protocol", async (t) => {
  const { leader, other, port } = await startExternal(t);
  const hintsAt = async (...where: Parameters<typeof clientsOf>) => {
    let header: string | null = null;
    const onHeader = (headers: Headers) => {
      header = headers.get("proglog-forwarded-to");
    };
    const { leaderHint } = await clientsOf(...where).log.produce(APPEND, { onHeader });
    return [leaderHint?.address, header];
  };
  for (const way of WAYS) {
    assert.deepEqual(await hintsAt(port, way), ["leader.test:1", "leader@leader.test:1"], way.name);
    assert.deepEqual(await hintsAt(other.port, way), [leader.address, `leader@${leader.address}`]);
  }
  other.cluster.externalAddressOf = () => "";
  assert.deepEqual(await hintsAt(port), ["", null]);
});

test("errors name the external address to clients, and the main address to servers", async (t) => {
  const { leader, other, port } = await startExternal(t);
  const { log } = clientsOf(port);
  const forwarded = log.produce(APPEND, { headers: { "proglog-forwarded-by": "third" } });
  assert.equal((await failsWith(forwarded, "NOT_LEADER"))["leaderAddress"], leader.address);

  const stub = await startStub(t, () => stub.destroy());
  other.cluster.lead("default", stub.route);
  const named = async () => (await failsWith(log.produce(APPEND), "NO_QUORUM"))["leaderAddress"];
  assert.equal(await named(), "stub.test:1");
  other.cluster.externalAddressOf = () => "";
  assert.equal(await named(), undefined);
});

test("the address in another server's error is replaced", async (t) => {
  const metadata = { leaderId: "third", leaderAddress: "main.test:1", outcome: "unknown" };
  const { port } = await startExternal(t, {
    hook({ origin }) {
      if (origin.isForwarded) throw new ProglogError("NO_QUORUM", "No quorum", { metadata });
    },
  });
  for (const way of WAYS) {
    const told = await failsWith(clientsOf(port, way).log.produce(APPEND), "NO_QUORUM");
    assert.deepEqual(told, { ...metadata, leaderAddress: "third.test:1" }, way.name);
  }
});
