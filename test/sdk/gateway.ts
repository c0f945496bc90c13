import { once } from "node:events";
import { createServer as createHttp1, request as forward, type IncomingMessage } from "node:http";
import { createServer as createHttp2, type Http2ServerRequest } from "node:http2";
import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";
import type { Writable } from "node:stream";
import type { TestContext } from "node:test";
import { createServer as createTls } from "node:tls";
import type { Certificate } from "../support/certificates.ts";

const PREFIX = "/a/prefix";

interface Options {
  readonly certificate?: Certificate | undefined;
  readonly hasHttp2?: boolean;
  readonly streamsMax?: number;
}

type Reply = Writable & { writeHead(status: number, headers: Record<string, string>): unknown };

/** A reverse proxy for both versions of HTTP, with a path prefix. `GET /count` returns `http2Count`. */
export async function startGateway(t: TestContext, serverUrl: string, options: Options = {}) {
  const { certificate, hasHttp2 = true, streamsMax = 100 } = options;
  const gateway = {
    url: "",
    /** While this is set, requests get no response. */
    isFrozen: false,
    /** The appends that have arrived with each version. */
    http1Count: 0,
    http2Count: 0,
    /** The connections that began with the preface of HTTP/2. */
    http2Sockets: [] as Socket[],
    /** Gets each HTTP/2 request. @returns true if it has handled the request */
    intercept: (_request: Http2ServerRequest): boolean => false,
  };
  const pass = (request: IncomingMessage | Http2ServerRequest, reply: Reply) => {
    if (gateway.isFrozen) return;
    const path = request.url?.split(PREFIX)[1];
    if (path === "/count") return void reply.end(`${gateway.http2Count}`);
    const headers = endToEnd(request.headers);
    const sent = forward(`${serverUrl}${path}`, { method: "POST", headers }, (response) => {
      if (request.socket.destroyed) return void sent.destroy();
      reply.writeHead(response.statusCode ?? 0, endToEnd(response.headers));
      response.pipe(reply);
    });
    request.pipe(sent).on("error", () => reply.destroy());
    reply.on("close", () => sent.destroy());
  };
  const listen = async (server: Server) => {
    const sockets: Socket[] = [];
    server.on("connection", (socket) => sockets.push(socket.on("error", () => {})));
    await once(server.listen(0, "127.0.0.1"), "listening");
    t.after(() => {
      server.close();
      for (const socket of sockets) socket.destroy();
    });
    return (server.address() as AddressInfo).port;
  };
  const http1Port = await listen(
    createHttp1({ keepAliveTimeout: 0 }, (request, reply) => {
      if (request.url?.endsWith("/Produce")) gateway.http1Count += 1;
      pass(request, reply);
    }).on("connect", (_request, socket) => {
      // As a forward proxy, it serves every tunnel itself.
      socket.write("HTTP/1.1 200 OK\r\n\r\n");
      accept(socket as Socket);
    }),
  );
  const http2Port = await listen(
    createHttp2({ settings: { maxConcurrentStreams: streamsMax } }, (request, reply) => {
      if (request.url.endsWith("/Produce")) gateway.http2Count += 1;
      if (!gateway.intercept(request)) pass(request, reply);
    }),
  );
  const accept = (socket: Socket): void => {
    socket.on("error", () => {});
    socket.once("data", (first: Buffer) => {
      const isHttp2 = `${first}`.startsWith("PRI ");
      if (isHttp2) gateway.http2Sockets.push(socket);
      const port = isHttp2 && hasHttp2 ? http2Port : http1Port;
      const inner = connect({ host: "127.0.0.1", port, noDelay: true });
      inner.on("error", () => socket.destroy()).write(first);
      socket.pipe(inner).pipe(socket);
      inner.on("close", () => socket.resume());
    });
  };
  // In this order, `fetch` uses HTTP/1.1 on every runtime.
  const ALPNProtocols = hasHttp2 ? ["http/1.1", "h2"] : ["http/1.1"];
  const front = certificate
    ? createTls({ ...certificate, ALPNProtocols, noDelay: true }, accept)
    : createServer({ noDelay: true }, accept);
  gateway.url = `${certificate ? "https" : "http"}://127.0.0.1:${await listen(front)}${PREFIX}`;
  return gateway;
}

function endToEnd(headers: object): Record<string, string> {
  const isOfHop = /^(?::|host$|(?:proxy-)?connection$|keep-alive$|transfer-encoding$)/;
  return Object.fromEntries(Object.entries(headers).filter(([name]) => !isOfHop.test(name)));
}
