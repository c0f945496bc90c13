/** Looks up random keys, checks their values, and prints its rate. */
import { createRequire } from "node:module";
import { join } from "node:path";
import { connect } from "proglog";

/** The argument of this program and of `look_ups.py`, as JSON. They print a sample, whose `count` includes the warm-up. */
export interface LibraryRun {
  readonly row: string;
  readonly system: string;
  readonly addr: string;
  readonly records: number;
  readonly inflight: number;
  /** The seconds before the measurement, in which the client connects and its code is compiled. */
  readonly warmUp: number;
  readonly seconds: number;
  /** Where the JavaScript client of NATS is installed. */
  readonly packages: string;
}

interface Client {
  latest(key: string): Promise<Uint8Array | undefined>;
  close(): Promise<void>;
}

const run = JSON.parse(process.argv[2] ?? "") as LibraryRun;

function openProglog(): Client {
  const log = connect(`http://${run.addr}`);
  const topic = log.topic("default");
  return { latest: async (key) => (await topic.latest([key]))[0]?.value, close: () => log.close() };
}

async function openNats(): Promise<Client> {
  const require = createRequire(join(run.packages, "package.json"));
  const connection = await require("@nats-io/transport-node").connect({ servers: run.addr });
  const { direct } = await require("@nats-io/jetstream").jetstreamManager(connection);
  return {
    latest: async (key) => (await direct.getMessage("default", { last_by_subj: `k.${key}` }))?.data,
    close: () => connection.close(),
  };
}

function beginsWith(value: Uint8Array | undefined, key: string): boolean {
  for (let at = 0; at < key.length; at += 1) if (value?.[at] !== key.charCodeAt(at)) return false;
  return true;
}

/** @returns the number of look-ups */
async function load(client: Client, seconds: number): Promise<number> {
  const endMs = performance.now() + 1_000 * seconds;
  let count = 0;
  const call = async () => {
    for (; performance.now() < endMs; count += 1) {
      const key = `${Math.floor(Math.random() * run.records)}`.padStart(10, "0");
      const value = await client.latest(key);
      if (!beginsWith(value, key)) throw new Error(`The key ${key} has the value ${value}`);
    }
  };
  await Promise.all(Array.from({ length: run.inflight }, call));
  return count;
}

const client = run.system === "nats" ? await openNats() : openProglog();
const first = await load(client, run.warmUp);
const [beganMs, before] = [performance.now(), process.cpuUsage()];
const count = await load(client, run.seconds);
const perSecond = (1_000 * count) / (performance.now() - beganMs);
const { user, system } = process.cpuUsage(before);
const sample = { count: first + count, perSecond, clientUs: (user + system) / count };
process.stdout.write(`${JSON.stringify(sample)}\n`);
await client.close();
