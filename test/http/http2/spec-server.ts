/**
 * What h2spec talks to: answers every request once it has come whole. Prints its port, and ends
 * with its standard input.
 *
 *   spec-server.ts [tls]
 */
import { FieldSection, type HttpStream } from "../../../src/http/stream.ts";
import { makeCertificates } from "../../support/certificates.ts";
import { Http2Port } from "./ports.ts";

const HEADER = new FieldSection(200, { "content-type": "text/plain" });
const BODY = Buffer.from("hello");

function answer(stream: HttpStream): void {
  stream.read({
    onData() {},
    onEnd() {
      stream.respond(HEADER);
      stream.end(BODY);
    },
  });
}

const options = process.argv[2] === "tls" ? { tls: makeCertificates().server } : {};
const { port } = await Http2Port.open(answer, options);
process.stdout.write(`${port}\n`);
process.stdin.on("end", () => process.exit(0)).resume();
