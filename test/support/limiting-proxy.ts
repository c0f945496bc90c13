import { once } from "node:events";
import * as http from "node:http";
import * as http2 from "node:http2";
import type { AddressInfo, Socket } from "node:net";
import { buffer } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

/** nginx's default. */
const BODY_BYTES_MAX = 2 ** 20;
/** Long enough for the libraries to take the server for a distant one. */
const DELAY_MS = 15;

/** What happens to a request above the limit. `lose` passes it on, and resets it instead of responding. */
export type Excess = "pass" | "refuse" | "reset" | "lose";

/** An HTTP proxy that buffers each request and response. It speaks either HTTP/1.1 or h2c to its clients. */
export async function startLimitingProxy(serverUrl: string, isHttp2: boolean, excess: Excess) {
  const upstream = http2.connect(serverUrl);
  const sockets = new Set<Socket>();
  const seen = { excessCount: 0, messageBytesMax: 0 };
  const relay = async (request: http.IncomingMessage, response: http.ServerResponse) => {
    const [body] = await Promise.all([buffer(request), sleep(DELAY_MS)]);
    const isStream = request.url?.endsWith("Stream") === true;
    const messageBytes = isStream ? body.readUInt32BE(1) : body.length;
    seen.messageBytesMax = Math.max(seen.messageBytesMax, messageBytes);
    const fate = body.length > BODY_BYTES_MAX ? excess : "pass";
    if (fate !== "pass") seen.excessCount += 1;
    const refuse = () => response.writeHead(413, { "content-type": "text/html" }).end();
    if (fate === "refuse" && !isStream) return refuse();
    if (fate === "reset") throw new Error("The request is too large");
    const type = request.headers["content-type"];
    const call = upstream.request({
      ":method": "POST",
      ":path": request.url,
      "content-type": type,
    });
    call.on("trailers", (trailers) => response.addTrailers(trailers));
    const [[{ ":status": status, ...fields }], result] = await Promise.all([
      once(call, "response"),
      buffer(call.end(fate === "refuse" ? body.subarray(0, 5 + messageBytes) : body)),
    ]);
    // nginx has passed on the beginning of a stream when it finds that the body is too large.
    if (fate === "refuse") return refuse();
    if (fate === "lose") throw new Error("The response is lost");
    return response.writeHead(status, fields).end(result);
  };
  const listener = (isHttp2 ? http2.createServer() : http.createServer()) as http.Server;
  listener.on("connection", (socket) => sockets.add(socket));
  listener.on("request", (request, response) => {
    relay(request, response).catch((error) => response.destroy(error));
  });
  await once(listener.listen(0, "127.0.0.1"), "listening");
  return {
    url: `http://127.0.0.1:${(listener.address() as AddressInfo).port}`,
    seen,
    close() {
      listener.close();
      upstream.destroy();
      for (const socket of sockets) socket.destroy();
    },
  };
}
