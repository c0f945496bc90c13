/** Loads a cluster until its input ends, and prints each second how many records it has moved. */
import { randomBytes, randomInt } from "node:crypto";
import { connect } from "../../../src/sdk/node.ts";
import { fetchJson } from "../../compare/systems.ts";

const [servers = "", name = "", mode = "", size = ""] = process.argv.slice(2);
const urls = servers.split(",").map((address) => `http://${address}`);
const token = process.env["BENCH_TOKEN"] ?? "";
let count = 0;

/** Reads single records among the first `size` from one server. */
async function readAtRandom(reader: number): Promise<void> {
  for (;;) {
    const request = { topic: name, offset: randomInt(Number(size)), maxRecords: 1 };
    await fetchJson(`${urls[reader % urls.length]}/proglog.v1.LogService/Consume`, request, token);
    count += 1;
  }
}

/** Keeps `size` records in flight. */
async function appendAtFullSpeed(): Promise<void> {
  const topic = connect(urls, { token }).topic(name);
  const value = randomBytes(1_000);
  for (;;) {
    const records = Array.from({ length: Number(size) }, () => ({
      key: `${randomInt(1e6)}`,
      value,
    }));
    await topic.appendAll(records);
    count += records.length;
  }
}

process.stdin.on("end", () => process.exit()).resume();
setInterval(() => process.stdout.write(`${count}\n`), 1_000);
await Promise.all([...Array(16).keys()].map(mode === "read" ? readAtRandom : appendAtFullSpeed));
