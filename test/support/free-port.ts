import { createServer } from "node:net";

/** Above are those that the system gives to outgoing connections, and to servers that take any port. */
const PORT_MIN = 20_000;
const PORT_COUNT = 10_000;
/** The Fetch standard forbids this port. All others that it forbids are below 10,000. */
const BLOCKED_PORT = 10_080;

/** A port that was handed out may look free, because its server has not started yet or is down. */
const handedOut = new Set<number>();

/** A port of 127.0.0.1 that nobody else takes, also while the server on it is down. */
export async function freePort(portMin = PORT_MIN): Promise<number> {
  for (;;) {
    const port = portMin + Math.floor(Math.random() * PORT_COUNT);
    if (port === BLOCKED_PORT || handedOut.has(port)) continue;
    handedOut.add(port);
    const isFree = await new Promise<boolean>((done) => {
      const probe = createServer();
      probe.once("error", () => done(false));
      probe.listen(port, "127.0.0.1", () => probe.close(() => done(true)));
    });
    if (isFree) return port;
  }
}

/** The flags of a server that is started again at the same place. */
export async function lastingAddress(): Promise<["--listen", string]> {
  return ["--listen", `127.0.0.1:${await freePort()}`];
}
