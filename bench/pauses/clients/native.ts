/** The application that uses the TypeScript library. `../applications.ts` describes its output. */
import { connect } from "../../../src/sdk/node.ts";

const [servers = "", name = "", group = ""] = process.argv.slice(2);
const urls = servers.split(",").map((address) => `http://${address}`);

/** Each role has its own client, so that none learns of the fault from another. */
function openTopic() {
  return connect(urls, { token: process.env["BENCH_TOKEN"] ?? "" }).topic(name);
}

function report(...words: readonly (string | number)[]): void {
  process.stdout.write(`${words.join(" ")}\n`);
}

function logError(error: unknown): void {
  process.stderr.write(`${error}\n`);
}

function produce(): void {
  const topic = openTopic();
  let count = 0;
  setInterval(async () => {
    const value = `native-${count++}`;
    report("sent", value);
    try {
      report("producer", value, (await topic.append(value)).offset);
    } catch (error) {
      report("failed", value);
      logError(error);
    }
  }, 100);
}

async function tail(): Promise<void> {
  for await (const record of openTopic().read({ follow: true })) {
    report("tail", record.text(), record.offset);
  }
}

process.stdin.on("end", () => process.exit()).resume();
produce();
tail().catch(logError);
openTopic()
  .group(group)
  .run((record) => report("worker", record.text(), record.offset), { concurrency: 16 })
  .catch(logError);
