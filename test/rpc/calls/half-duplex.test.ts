// @runtimes bun node

import assert from "node:assert/strict";
import net from "node:net";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { ProduceStreamRequestSchema } from "../../../src/gen/proglog/v1/log_service_pb.ts";
import { clientsOf, startApi } from "../../support/in-process/api.ts";
import { envelope } from "../../support/raw-calls.ts";

const CONNECT_GO = "connect-go/1.21.1 (go1.26.0)";

test("a stream over HTTP/1.1 appends, unless connect-go would report it as unimplemented", async (t) => {
  const { port } = await startApi(t, { fast: true });
  const { log } = clientsOf(port);
  const batches = [{ topic: "default", records: [{}] }];
  const request = create(ProduceStreamRequestSchema, { batches });
  const body = envelope(toBinary(ProduceStreamRequestSchema, request));
  let expected = 0;
  for (const [fields, appends] of [
    [`User-Agent: ${CONNECT_GO}`, false],
    ["User-Agent: connectrpc/0.13.0", true],
    // Through proxies, which the client may have reached over HTTP/2.
    [`user-agent: ${CONNECT_GO}`, true],
    [`User-Agent: ${CONNECT_GO}\r\nX-Forwarded-For: 192.0.2.1`, true],
  ] as const) {
    const socket = net.connect(port, "127.0.0.1");
    socket.write(
      `POST /proglog.v1.LogService/ProduceStream HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n${fields}\r\n` +
        `Content-Type: application/connect+proto\r\nContent-Length: ${body.length}\r\n\r\n`,
    );
    socket.write(body);
    const response = (await buffer(socket)).toString();
    assert.equal(/"unimplemented".*requires HTTP\/2/.test(response), !appends, response);
    if (appends) expected += 1;
    assert.equal((await log.consume({ topic: "default" })).records.length, expected, fields);
  }
});
