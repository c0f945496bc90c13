import assert from "node:assert/strict";
import { once } from "node:events";
import { constants } from "node:http2";
import { test } from "node:test";
import { MIB } from "../../../src/base/units.ts";
import { FieldSection } from "../../../src/http/stream.ts";
import { connect2, openPort } from "../../support/in-process/ports.ts";

// Goal: the limits of this server are those it names. Method: many answers wait on one
// connection, as many as a client may have asked for.
test("answers that nobody reads do not make a connection refuse calls", async (t) => {
  const port = await openPort(t, (stream) => {
    stream.respond(new FieldSection(200, {}));
    if (stream.target === "/large") stream.write(new Uint8Array(MIB));
    else stream.end();
  });
  const session = await connect2(t, port.port);
  for (let n = 0; n < 96; n += 1) {
    const stream = session.request({ ":path": "/large" });
    stream.on("error", () => {});
    await once(stream, "response");
  }
  const last = session.request({ ":path": "/small" });
  last.resume();
  await once(last, "close");
  assert.equal(last.rstCode, constants.NGHTTP2_NO_ERROR);
});
