import { once } from "node:events";
import http from "node:http";
import http2 from "node:http2";
import type { AddressInfo } from "node:net";
import { connectNodeAdapter } from "@connectrpc/connect-node";
import { unknownAccess } from "../../../../src/access/access-control.ts";
import { SILENT_LOGGER } from "../../../../src/base/environment.ts";
import { GroupService } from "../../../../src/gen/proglog/v1/group_service_pb.ts";
import { LogService } from "../../../../src/gen/proglog/v1/log_service_pb.ts";
import { ErrorMap } from "../../../../src/rpc/calls/error-map.ts";

/** Starts a server that refuses appends, reads and workers with ACCESS_UNKNOWN, as a stale one does. */
export async function startStaleServer(protocol: "http1" | "http2") {
  const errors = new ErrorMap(SILENT_LOGGER, "stale", () => {});
  const handler = connectNodeAdapter({
    routes: (router) => router.service(LogService, {}).service(GroupService, {}),
    interceptors: [() => () => Promise.reject(errors.encode(unknownAccess()))],
  });
  const server = protocol === "http1" ? http.createServer(handler) : http2.createServer(handler);
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address() as AddressInfo;
  return { url: `http://127.0.0.1:${port}`, close: () => void server.close() };
}
