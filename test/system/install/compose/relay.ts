/* Relays connections. The arguments are pairs of a source and a target, each `HOST:PORT` or the path of a socket. */
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { pipeline } from "node:stream";
import { parseHostPort } from "../../../../src/base/text.ts";

const ends = process.argv.slice(2).map((path) => parseHostPort(path) ?? { path });
for (;;) {
  const [source, target] = ends.splice(0, 2);
  if (source === undefined || target === undefined) break;
  const server = createServer({ noDelay: true }, (socket) => {
    pipeline(socket, connect({ ...target, noDelay: true }), socket, () => socket.destroy());
  });
  await once(server.listen(source), "listening");
}
process.stdout.write("ready\n");
