import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";

type ValueName = "avro" | "avroString" | "avroBytes" | "json" | "protobuf" | "protobufNested";

const RECORDED: { responses: Record<string, object>; values: Record<ValueName, string> } =
  JSON.parse(readFileSync("test/schemas/testdata/serialized.json", "utf8"));

/** What a serializer of confluent-kafka has written. */
export function serialized(name: ValueName): Buffer {
  return Buffer.from(RECORDED.values[name], "base64");
}

/** A schema registry with the schemas of those values. Like most registries, it sends no CORS headers. */
export class FakeRegistry {
  /** By path. A string is the target of a redirect. */
  readonly responses: Record<string, object | string> = { ...RECORDED.responses };
  readonly paths: string[] = [];
  /** The header that requests must have. */
  authorization: string | undefined;
  readonly #server = createServer((request, response) => {
    const [path = ""] = `${request.url}`.split("?");
    this.paths.push(path);
    const found = this.responses[path];
    response.setHeader("connection", "close");
    if (request.headers.authorization !== this.authorization) response.writeHead(401).end();
    else if (typeof found === "string") response.writeHead(302, { location: found }).end();
    else if (found !== undefined) response.end(JSON.stringify(found));
    else
      response
        .writeHead(404)
        .end(/^\/(?:schemas|subjects)\//.test(path) ? '{"error_code":40403}' : "");
  });

  /** @returns its URL */
  async listen(): Promise<string> {
    await once(this.#server.listen(0, "127.0.0.1"), "listening");
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  close(): void {
    this.#server.closeAllConnections();
    this.#server.close();
  }
}
