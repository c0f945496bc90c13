/** Sets up a job queue, runs it and repairs it, without the CLI. README.md explains the output. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as pause } from "node:timers/promises";
import { connect, PermanentError } from "proglog";
import { createAdmin, type GroupDetails } from "proglog/admin";
import { startServer } from "proglog/server";
import { z } from "zod";

const schema = z.object({ to: z.email(), template: z.string() });

// Set up the queue, and a token for each role.

const dataDir = mkdtempSync(join(tmpdir(), "proglog-jobs-"));
const server = await startServer({ dataDir });
const adminLog = connect(server.address, { token: server.adminToken });
const admin = createAdmin(adminLog);

await adminLog.createQueue("jobs", "mailer", { afterDeadLetter: "continue", retention: "7d" });
const appToken = await admin.createToken("app", {
  grants: [{ actions: ["append"], topic: "jobs" }],
});
const workerToken = await admin.createToken("worker", {
  grants: [{ actions: ["work"], topic: "jobs", group: "mailer" }],
});

// Start a worker. Jobs with the same key run in order.

const templates = new Set(["welcome", "reminder", "receipt"]);
const workerLog = connect(server.address, { token: workerToken.secret });
const mailer = workerLog.topic("jobs", { schema }).group("mailer");
const startMs = Date.now();
/** A job may be delivered again after it was done. A real program keeps these keys in its database. */
const sent = new Set<string>();
const working = mailer.run(({ data, notBefore }, { idempotencyKey }) => {
  if (data === undefined || sent.has(idempotencyKey)) return;
  if (!templates.has(data.template))
    throw new PermanentError(`There is no template ${data.template}`);
  const waited = notBefore ? ` after ${Date.now() - startMs} ms` : "";
  console.log(`Sent ${data.template} to ${data.to}${waited}`);
  sent.add(idempotencyKey);
});

/** Waits until the group's status meets a condition. */
async function until(isMet: (group: GroupDetails) => boolean): Promise<void> {
  while (!isMet(await admin.getGroup("jobs", "mailer"))) await pause(50);
}
const isIdle = ({ lag, delayedRecords }: GroupDetails) => lag === 0 && delayedRecords === 0;

// A delayed job does not hold up the later jobs of its key.

const appLog = connect(server.address, { token: appToken.secret });
const jobs = appLog.topic("jobs", { schema });
await jobs.appendAll([
  { key: "ann", value: { to: "ann@example.com", template: "reminder" }, delay: "1s" },
  { key: "ann", value: { to: "ann@example.com", template: "welcome" } },
]);
await until(isIdle);

// A webhook that arrives twice becomes one job. Its sender needs only HTTP.

async function sendWebhook(eventId: string, key: string, job: object): Promise<void> {
  const response = await fetch(`${server.address}/streams/jobs/${key}`, {
    method: "POST",
    headers: { authorization: `Bearer ${appToken.secret}`, "idempotency-key": eventId },
    body: JSON.stringify(job),
  });
  if (!response.ok) throw new Error(await response.text());
}
await sendWebhook("payment-1", "ben", { to: "ben@example.com", template: "receipt" });
await sendWebhook("payment-1", "ben", { to: "ben@example.com", template: "receipt" });
await until(isIdle);

// A job that fails permanently becomes a dead letter, and its key continues.

const queue = adminLog.topic("jobs").group("mailer");
const invoice = queue.job(
  await jobs.append({ key: "cy", value: { to: "cy@example.com", template: "invoice" } }),
);
await jobs.append({ key: "cy", value: { to: "cy@example.com", template: "receipt" } });
await until(isIdle);
const { state, reason } = await invoice.status();
console.log(`The invoice is in the state ${state}: ${reason?.split("\n")[0]}`);

// Repair the queue: add the missing template, and run the job again.

templates.add("invoice");
await invoice.reschedule({ delay: 0 });
console.log(`The invoice is ${(await invoice.wait()).state}.`);

await Promise.all([appLog.close(), workerLog.close(), adminLog.close(), working]);
await server.close();
rmSync(dataDir, { recursive: true });
