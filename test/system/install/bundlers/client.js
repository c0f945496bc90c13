// Uses every module of the client that is loaded on demand. Its arguments are the URL of a server and a new topic.
import { connect, LogError } from "proglog";
import { openOutbox } from "proglog/outbox";
import { serveTabs } from "proglog/worker";

const [url, name] = process.argv.slice(2);
const log = connect(url);
const topic = await log.createTopic(name);
await topic.append("x".repeat(100_000));
await topic.append("a", { id: "a" });
await topic.appendAll(["b"]);
await topic.transact(["key"], () => [{ key: "key", value: "c" }]);
const refused = await topic.append("d", { ifNextOffset: 0 }).catch((error) => error);

const stop = new AbortController();
let handled = 0;
const handle = () => {
  handled += 1;
  if (handled === 4) stop.abort();
};
await log.createQueue(name, "workers");
await topic.group("workers").run(handle, { signal: stop.signal });

const queue = await log.createQueue(`${name}-jobs`, "workers", { partitions: 2 });
await queue.append("job");
const done = new AbortController();
const limits = { handlerTimeout: "1m", rateLimit: { records: 1, per: "1s" } };
await queue.group("workers").runBatches(() => done.abort(), { ...limits, signal: done.signal });

const texts = [];
for await (const record of topic.read({ from: 1, follow: true })) {
  if (texts.push(record.text()) === 4) break;
  if (texts.length === 3) setTimeout(() => topic.append("live"));
}
await log.close();
console.log(texts.join(), refused instanceof LogError, typeof openOutbox, typeof serveTabs);
