// @runtimes bun

// Goal: every place that shows a job has its identity. Method: a delayed job in partition 1, whose deliveries have another
// offset, goes through its states, and each place is searched for the identity that its producer got.
//
// The other places have tests of their own:
//
//     records, lists and logs of the three libraries   system/clients/scenarios/cases/job-handles.ts
//     spans                                            sdk/middleware.test.ts, and the tracing tests of Python and Go
//     the server's log                                 topics/delivery/dead-letters.test.ts
//     the console                                      system/clients/console.test.ts
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { file_proglog_v1_group_service } from "../../src/gen/proglog/v1/group_service_pb.ts";
import { eventually } from "../support/eventually.ts";
import { sharedServer } from "./support/shared-server.ts";

const { run } = sharedServer();
const JOB = "1-0";

/** Checks the table and the JSON of each command. */
async function assertShown(...commands: string[]): Promise<void> {
  for (const command of commands) {
    assert.match((await run(command)).stdout, /(^|\s)1-0\s/, command);
    assert.equal(JSON.parse((await run(`${command} -o json`)).stdout).identity, JOB, command);
  }
}

test("the CLI, commands and webhooks show the identity of a delayed job in every state", async () => {
  await run("topic create t --partitions 2");
  await run("group create t g --max-attempts 2 --retry-delay 10m");
  const partition = "--partition 1";
  let key = 0;
  // The key must belong to partition 1.
  await run("topic create probe --partitions 2");
  while (!(await run(`job add probe x --key ${key}`)).stdout.startsWith("1-")) key += 1;
  assert.equal((await run(`job add t first --key ${key} --delay 1h`)).stdout, `${JOB}\n`);
  await assertShown("queue delayed t", `job get t g ${JOB}`);
  const retried = await run(`job retry t g ${JOB} -o json`);
  assert.equal(JSON.parse(retried.stdout).identity, JOB);
  await eventually("the release", async () =>
    /queued/.test((await run(`job get t g ${JOB}`)).stdout),
  );

  const consume = (group: string) => `consume t --group ${group} --count 1`;
  const failed = await run(
    [...consume("g").split(" "), "--exec", 'echo "in $PROGLOG_JOB" >&2; exit 1'],
    1,
  );
  assert.match(failed.stderr, /Job 1-0\b/);
  assert.match(failed.stderr, /in 1-0\b/);
  const behind = (await run(`job add t second --key ${key}`)).stdout.trim();
  await assertShown("queue retrying t g", "job list t g --blocking", `job get t g ${JOB}`);
  assert.match((await run(`job get t g ${behind}`)).stdout, /blocked by +1-0 /);
  assert.equal(JSON.parse((await run(`job get t g ${behind} -o json`)).stdout).blockingJob, JOB);

  await run(`job retry t g ${JOB}`);
  const webhook = createServer().listen(0, "127.0.0.1");
  await once(webhook, "listening");
  const url = `http://127.0.0.1:${(webhook.address() as AddressInfo).port}`;
  const posting = run(`${consume("g")} --post ${url}`, 1);
  const [request, response] = await once(webhook, "request");
  try {
    assert.equal(request.headers["proglog-job"], JOB);
    await assertShown("job list t g");
    assert.match((await run(`job retry t g ${JOB}`, 4)).stderr, /job 1-0 /);
  } finally {
    response.writeHead(500, { connection: "close" }).end();
    webhook.close();
  }
  assert.match((await posting).stderr, /proglog job retry t g 1-0/);
  await assertShown("queue dead-letters t g", `queue dead-letters t g ${partition}`);

  const canceled = await run(`job cancel t g ${JOB} --yes -o json`);
  assert.match(canceled.stderr, /job 1-0 /);
  assert.equal(JSON.parse(canceled.stdout).identity, JOB);

  await run("queue create t other");
  const printed = (await run(`${consume("other")} --format json`)).stdout;
  assert.equal(JSON.parse(printed).job, JOB);
  await run("topic create copy");
  await run("produce copy --input json", 0, printed);
});

test("every message of the API that describes a job has its identity", () => {
  const described = file_proglog_v1_group_service.messages.filter(
    ({ field }) => "offset" in field && "record" in field,
  );
  assert.ok(described.length >= 3);
  for (const { name, field } of described) assert.ok("identity" in field, name);
});
