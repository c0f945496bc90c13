/* gRPC calls with messages that are encoded once, so that the generator needs less CPU than the server. */
import type { ClientHttp2Session, ClientHttp2Stream } from "node:http2";

export function envelopeOf(message: Uint8Array): Buffer {
  const head = Buffer.alloc(5);
  head.writeUInt32BE(message.length, 1);
  return Buffer.concat([head, message]);
}

/** @param method of LogService */
export function callOf(session: ClientHttp2Session, method: string): ClientHttp2Stream {
  return session.request({
    ":method": "POST",
    ":path": `/proglog.v1.LogService/${method}`,
    "content-type": "application/grpc",
    te: "trailers",
  });
}

export function produce(session: ClientHttp2Session, request: Buffer | undefined): Promise<void> {
  return new Promise((resolve, reject) => {
    const stream = callOf(session, "Produce");
    stream.once("trailers", (trailers) => {
      if (trailers["grpc-status"] === "0") resolve();
    });
    stream.once("error", reject);
    stream.once("close", () => reject(new Error("An append has failed")));
    stream.resume().end(request);
  });
}
