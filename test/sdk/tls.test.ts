// @runtimes bun node deno

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { createAdmin } from "../../src/sdk/admin.ts";
import { connect as connectInBrowser, type TlsOptions } from "../../src/sdk/index.ts";
import { connect } from "../../src/sdk/node.ts";
import { CALLS_MIN } from "../../src/sdk/transport/http2-routes.ts";
import { makeCertificates } from "../support/certificates.ts";
import { startServer } from "../support/in-process/start-server.ts";

/** Starts a server that requires client certificates. @returns a function that connects to it */
async function mutualServer(t: TestContext) {
  const { ca, server } = makeCertificates();
  const { admin, port } = await startServer(t, (dir) => {
    const files = { "tls-cert": server.cert, "tls-key": server.key, "tls-client-ca": ca };
    for (const [name, pem] of Object.entries(files)) writeFileSync(join(dir, name), pem);
    return Object.fromEntries(Object.keys(files).map((name) => [name, join(dir, name)]));
  });
  const token = admin.authorization.replace("Bearer ", "");
  return (tls: TlsOptions) => {
    const log = connect(`https://127.0.0.1:${port}`, { tls, token });
    t.after(() => log.close());
    return log;
  };
}

test("a client with a private CA and a certificate administers, appends and follows", async (t) => {
  const { ca, client } = makeCertificates();
  const log = (await mutualServer(t))({ ca: Buffer.from(ca), cert: client.cert, key: client.key });
  await createAdmin(log).createTopic("orders");
  const topic = log.topic("orders");
  // The later ones use HTTP/2.
  const count = 4 * CALLS_MIN;
  const following = (async () => {
    for await (const { offset, value } of topic.read({ follow: true }))
      if (offset === count) return value.length;
    return undefined;
  })();
  for (let at = 0; at < count; at += 1) assert.equal((await topic.append("a")).offset, at);
  await topic.appendAll([new Uint8Array(500_000)]);
  assert.equal(await following, 500_000);
  await assert.rejects(createAdmin(log).getTopic("none"), { reason: "TOPIC_NOT_FOUND" });
});

test("a certificate that either side refuses fails a call at once, without an effect", async (t) => {
  const { ca, client, stranger } = makeCertificates();
  const connectWith = await mutualServer(t);
  const own = { cert: client.cert, key: client.key };
  const refused = {
    code: "unauthenticated",
    mayBeDone: false,
    message: /TLS handshake failed.*tls\.ca/,
  };
  for (const tls of [own, { ...own, ca: stranger.cert }])
    await assert.rejects(connectWith(tls).topic("default").append("a"), refused);
  // A server may close the connection without an alert.
  for (const tls of [{ ca }, { ca, cert: stranger.cert, key: stranger.key }])
    await assert.rejects(createAdmin(connectWith(tls)).listTopics(), { name: "LogError" });
  const foreign = connectWith({ ca, cert: stranger.cert, key: stranger.key });
  await assert.rejects(
    createAdmin(foreign).listTopics(),
    /TLS handshake failed|rejected tls\.cert/,
  );
});

test("an option that cannot work is refused with its cause", () => {
  const { ca, client, stranger } = makeCertificates();
  const url = "https://127.0.0.1:1";
  const cases: [unknown, RegExp][] = [
    [{ ca: "ca.pem" }, /tls\.ca: expected a certificate in PEM format/],
    [{ ca: "" }, /tls\.ca: expected a certificate in PEM format/],
    [{ cert: client.cert }, /set both/],
    [{ cert: client.cert, key: stranger.key }, /does not belong to tls\.cert/],
    [{ caFile: "ca.pem" }, /caFile/],
    [true, /expected an object/],
  ];
  for (const [tls, message] of cases)
    assert.throws(() => connect(url, { tls: tls as TlsOptions }), { name: "TypeError", message });
  assert.throws(() => connect([url, "http://127.0.0.1:2"], { tls: { ca } }), /expected https:/);
  assert.throws(() => connectInBrowser(url, { tls: { ca } }), /needs Node\.js, Bun or Deno/);
});
