import { readFileSync } from "node:fs";
import { join } from "node:path";
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { AccessService, Action } from "../../src/gen/proglog/v1/access_service_pb.ts";
import type { Server } from "./servers.ts";

/** Gives access to a server of a benchmark, as its administrator. */
export interface AccessClient {
  /** Allows whoever has that name to append to these topics, and to read them. */
  grant(name: string, topic: string): Promise<void>;
  /** @returns a token that may append to these topics and read them */
  createToken(name: string, topic: string): Promise<string>;
}

/** @param dir the server's data directory */
export function accessOf(server: Server, dir: string): AccessClient {
  const [, administrator] = readFileSync(join(dir, "admin-token"), "utf8").split("\n");
  const transport = createGrpcTransport({ baseUrl: `http://${server.address}` });
  const service = createClient(AccessService, transport);
  const headers = { authorization: `Bearer ${administrator}` };
  const grantsOf = (topic: string) => [{ actions: [Action.PRODUCE, Action.CONSUME], topic }];
  return {
    grant: async (name, topic) => {
      await service.grantAccess({ name, grants: grantsOf(topic) }, { headers });
    },
    createToken: async (name, topic) => {
      const { secret } = await service.createToken({ name, grants: grantsOf(topic) }, { headers });
      return secret;
    },
  };
}
