import { context } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { ConsoleSpanExporter, SimpleSpanProcessor, TracerProvider } from "@opentelemetry/sdk-trace";
import { addMiddleware, connect, type Handler, type TypedRecord } from "proglog";
import { schedule } from "proglog/cron";
import { tracing } from "proglog/opentelemetry";
import { z } from "zod";

export const schema = z.object({ id: z.int(), email: z.email() });
export const mail: Handler<TypedRecord<z.infer<typeof schema>>> = async ({ data }, { signal }) => {
  if (data === undefined) return;
  const post = { method: "POST", headers: { "content-type": "application/json" }, signal };
  const sent = await fetch(`${process.env["MAILER_URL"]}`, { ...post, body: JSON.stringify(data) });
  if (!sent.ok) throw new Error(`The mailer responded with ${sent.status}`);
};

if (import.meta.main) {
  context.setGlobalContextManager(new AsyncLocalStorageContextManager());
  const spanProcessors = [new SimpleSpanProcessor({ exporter: new ConsoleSpanExporter() })];
  const tracerProvider = new TracerProvider({ spanProcessors });
  const log = connect(process.env["PROGLOG_SERVER"] ?? "http://127.0.0.1:8400");
  addMiddleware(log, tracing({ tracerProvider }));
  const orders = await log.createQueue("orders", "mailer", { schema, afterDeadLetter: "continue" });
  if (process.argv[2] === "order") {
    await tracerProvider.getTracer("shop").startActiveSpan("checkout", async (span) => {
      for (let id = 1; id <= Number(process.argv[3]); id += 1)
        await orders.append({ key: `${id}`, value: { id, email: `user${id}@example.com` } });
      span.end();
    });
  } else {
    const stop = new AbortController();
    process.once("SIGTERM", () => stop.abort());
    const value = { id: 0, email: "staff@example.com" };
    void schedule(orders, { name: "nightly", cron: "0 3 * * *", timeZone: "Europe/Berlin", value });
    const options = { concurrency: 8, handlerTimeout: "1m", shutdownTimeout: "10s" };
    await orders.group("mailer").run(mail, { ...options, signal: stop.signal });
    await log.close();
  }
}
