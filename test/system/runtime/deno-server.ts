import { readFileSync } from "node:fs";
import process from "node:process";
import { SILENT_LOGGER } from "../../../src/base/environment.ts";
import { openPort } from "../../../src/http/port.ts";
import { SystemClock } from "../../../src/platform/runtime.ts";
import { ApiServer } from "../../../src/server/api-server.ts";
import { ServingState } from "../../../src/service/serving-state.ts";
import { FakeCluster } from "../../support/fake-cluster.ts";
import { FakeTopics } from "../../support/fake-topics.ts";

// The API over topics in memory, for deno.test.ts: prints its port, ends with its
// standard input. Arguments: key and certificate, for TLS.
const [key, cert] = process.argv.slice(2);
const tls = key && cert ? { tls: { key: readFileSync(key), cert: readFileSync(cert) } } : {};
const clock = new SystemClock();
const handler = new ApiServer({
  node: { topics: new FakeTopics(), cluster: new FakeCluster("one") },
  state: new ServingState(),
  version: "0.0.0-test",
  self: () => undefined,
  clock,
  logger: SILENT_LOGGER,
  onFatal: (error) => {
    throw error;
  },
});
const listener = await openPort({
  host: "127.0.0.1",
  port: 0,
  onStream: handler.onStream,
  clock,
  logger: SILENT_LOGGER,
  ...tls,
});
console.log(listener.port);
process.stdin.on("end", () => {
  void listener.close(0).then(() => process.exit(0));
});
process.stdin.resume();
