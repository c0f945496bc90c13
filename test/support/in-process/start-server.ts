import { readFile } from "node:fs/promises";
import { join } from "node:path";
import type { TestContext } from "node:test";
import type { LogFields } from "../../../src/base/environment.ts";
import { LocalServer, makeDirectory, removeDirectory } from "./server.ts";

export type HeaderFields = Readonly<Record<string, string>>;

/** A real server in this process, with its log and the header of its administrator. */
export async function startServer(
  t: TestContext,
  flags: (dir: string) => Promise<HeaderFields> | HeaderFields = () => ({}),
) {
  const dir = makeDirectory();
  const lines: (LogFields & { readonly message: string })[] = [];
  const note = (message: string, fields: LogFields = {}) => lines.push({ ...fields, message });
  const logger = { debug() {}, info: note, warn: note, error: note };
  const dataDir = join(dir, "data");
  const server = await LocalServer.start(dataDir, await flags(dir), logger);
  t.after(async () => {
    await server.stop();
    removeDirectory(dir);
  });
  const [, secret] = (await readFile(join(dataDir, "admin-token"), "utf8")).split("\n");
  const admin = { authorization: `Bearer ${secret}` };
  const url = `http://${server.address}`;

  /** Calls a method in JSON. @param method such as `LogService/Produce`, or a full name */
  const call = async (method: string, request: object, headers: HeaderFields = admin) => {
    const response = await fetch(`${url}/${method.includes(".") ? "" : "proglog.v1."}${method}`, {
      method: "POST",
      body: JSON.stringify(request),
      headers: { "content-type": "application/json", ...headers },
    });
    const body = (await response.json()) as Record<string, unknown> & {
      readonly details?: readonly { readonly debug: { readonly reason: string } }[];
    };
    return { body, outcome: body.details?.[0]?.debug.reason ?? "ok" };
  };

  /** Creates a token for all topics. @returns the header of its holder */
  const token = async (name: string, more: object = {}) => {
    const actions = ["ACTION_PRODUCE", "ACTION_CONSUME", "ACTION_MANAGE", "ACTION_MONITOR"];
    const { body } = await call("AccessService/CreateToken", {
      name,
      grants: [{ actions: [...actions, "ACTION_DELETE"], topic: "*" }],
      ...more,
    });
    return { authorization: `Bearer ${body["secret"]}` };
  };
  return { admin, call, lines, port: Number(server.address.split(":")[1]), server, token, url };
}
