import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { type HeaderFields, startServer } from "../support/in-process/start-server.ts";
import { ownKeys, Provider, writeIssuers } from "./issuers.ts";

const auth0 = new Provider("auth0");

/** A server with the streams `ann/1` and `ann/2`. */
async function start(t: TestContext) {
  let dir = "";
  const server = await startServer(t, (made) => {
    dir = made;
    return writeIssuers(dir, auth0.table(auth0.writeKeys(dir), 'grants-claim = "proglog"'));
  });
  const { admin, call, url } = server;
  for (const key of ["ann/1", "ann/2"]) {
    const headers = { ...admin, "content-type": "text/plain" };
    await fetch(`${url}/streams/default/${key}`, { method: "PUT", headers, body: "hello" });
  }
  const create = (user: HeaderFields, more: object = {}) =>
    call("AccessService/CreateTicket", { topic: "default", key: "ann/1", ...more }, user);
  const ticketOf = async (user: HeaderFields, more: object = {}) => {
    const { body, outcome } = await create(user, more);
    assert.equal(outcome, "ok");
    return String(body["ticket"]);
  };
  const send = (ticket: string, path = "default/ann/1?", method = "GET") =>
    fetch(`${url}/streams/${path}&ticket=${ticket}`, { method });
  /** The data, or the reason of the refusal. */
  const read = async (...request: Parameters<typeof send>) => {
    const response = await send(...request);
    const text = await response.text();
    assert.ok(!`${text}${[...response.headers]}`.includes(request[0].slice(-40)));
    return response.ok ? text : (JSON.parse(text) as { reason: string }).reason;
  };
  return { ...server, create, dir, read, send, ticketOf };
}

test("a ticket reads one stream, and reveals nothing", async (t) => {
  const { call, create, lines, read, send, ticketOf, url } = await start(t);
  await call("AccessService/GrantAccess", ownKeys("jwt@auth0:*"));
  const ann = await auth0.user("ann", { email: "ann@mail.example" });
  const ticket = await ticketOf(ann);
  assert.equal(await read(ticket), "hello");
  assert.equal((await create(await auth0.user("bob"))).outcome, "ACCESS_DENIED");
  assert.equal((await create({})).outcome, "CREDENTIALS_MISSING");
  assert.equal((await create(ann, { ttl: "3601s" })).outcome, "FIELD_INVALID");

  assert.equal(await read(ticket, "default/ann/2?"), "ACCESS_DENIED");
  assert.equal(await read(ticket, "other/ann/1?"), "ACCESS_DENIED");
  assert.equal(await read(ticket, "default/ann/1?offset=x"), "FIELD_INVALID");
  for (const method of ["PUT", "POST", "DELETE"]) {
    assert.equal(await read(ticket, "default/ann/1?", method), "CREDENTIALS_MISSING");
  }
  assert.equal(
    (await create({ authorization: `Bearer ${ticket}` })).outcome,
    "CREDENTIALS_INVALID",
  );
  for (let at = "proglog-ticket-".length; at < ticket.length; at += 7) {
    const altered = ticket.slice(0, at) + (ticket[at] === "A" ? "B" : "A") + ticket.slice(at + 1);
    assert.equal(await read(altered), "CREDENTIALS_INVALID");
    assert.equal(await read(ticket.slice(0, at).padEnd(60, "A")), "CREDENTIALS_INVALID");
  }

  const content = Buffer.from(ticket.slice("proglog-ticket-".length), "base64url");
  assert.ok(content.includes("ann/1") && !content.includes("ann@mail.example"));
  const signature = ann.authorization.split(".")[2] ?? "";
  assert.ok(!content.includes(signature) && !content.includes(signature, 0, "base64url"));
  await call("AccessService/GrantAccess", {
    name: "anonymous",
    grants: [{ actions: ["ACTION_CONSUME", "ACTION_MONITOR"], topic: "*" }],
  });
  for (const one of [ticket, await ticketOf({})]) {
    assert.match((await send(one)).headers.get("cache-control") ?? "", /^private/);
  }
  const metrics = await (await fetch(`${url}/metrics`)).text();
  assert.ok(lines.some(({ message }) => message === "Refused a call"));
  assert.doesNotMatch(JSON.stringify(lines) + metrics, /proglog-ticket-/);
});

test("a ticket ends with its creator's token, grant, signing key or expiry", async (t) => {
  const { call, create, dir, read, send, ticketOf, token } = await start(t);
  const ofToken = await ticketOf(await token("tab"));
  const events = await send(ofToken, "default/ann/1?offset=-1&live=sse");
  await call("AccessService/RevokeToken", { name: "tab" });
  assert.match(await events.text(), /hello/);
  await token("tab");
  assert.equal(await read(ofToken), "CREDENTIALS_INVALID");

  const group = ownKeys("jwt@auth0:group:staff", "{app.team}/*");
  await call("AccessService/GrantAccess", group);
  const ofGroup = await ticketOf(
    await auth0.user("bob", { groups: ["staff"], app: { team: "ann" } }),
  );
  assert.equal(await read(ofGroup), "hello");
  await call("AccessService/RevokeAccess", group);
  assert.equal(await read(ofGroup), "ACCESS_DENIED");

  const exp = Math.floor(Date.now() / 1_000) + 100;
  const user = await auth0.user("bob", { exp, proglog: [{ may: ["consume"], topic: "*" }] });
  const { body } = await create(user);
  assert.equal(Date.parse(String(body["expireTime"])), (exp + 30) * 1_000);
  const short = await ticketOf(user, { ttl: "1s" });
  await (await send(short, "default/ann/1?offset=-1&live=sse")).text();
  assert.equal(await read(short), "CREDENTIALS_EXPIRED");

  const ofJwt = String(body["ticket"]);
  const open = await send(ofJwt, "default/ann/1?offset=-1&live=sse");
  new Provider("auth0").writeKeys(dir);
  assert.match(await open.text(), /hello/);
  assert.equal(await read(ofJwt), "CREDENTIALS_INVALID");
});

test("a ticket shares its creator's limits, and EventSource is told to try again", async (t) => {
  const { call, send, ticketOf } = await start(t);
  await call("AccessService/GrantAccess", { ...ownKeys("jwt@auth0:*"), limits: { streams: 1 } });
  const follow = async () =>
    await send(await ticketOf(await auth0.user("ann")), "default/ann/1?offset=-1&live=sse");
  const [first, second] = [await follow(), await follow()];
  assert.equal(second.status, 200);
  assert.equal(await second.text(), ": RATE_LIMITED\nretry: 1000\n\n");
  await first.body?.cancel();
});
