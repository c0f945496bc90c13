// Every type that a release has exported. Checked with the DOM's library, and without the types of Node.js.
import { connect, LogError } from "proglog";

export type {
  AnyRecord,
  Appended,
  AppendedAll,
  AppendOptions,
  ConnectOptions,
  Decision,
  DeletionMark,
  Delivery,
  Group,
  Handler,
  KnownReason,
  Log,
  LogRecord,
  NewRecord,
  ReadOptions,
  RecordHeaders,
  RunOptions,
  Topic,
  TransactOptions,
  Value,
} from "proglog";
export {
  type Outbox,
  type OutboxOptions,
  type OutboxReadOptions,
  type OutboxRecord,
  openOutbox,
} from "proglog/outbox";
export { type EmbeddedServer, type ServerOptions, startServer } from "proglog/server";
export {
  type SimulatedLog,
  type SimulatedServer,
  type Simulation,
  type SimulationOptions,
  simulate,
} from "proglog/testing";
export { serveTabs } from "proglog/worker";

const log = connect("http://localhost", { worker: new SharedWorker("worker.js") });
try {
  for await (const { key, value, headers } of log.topic("default").read()) {
    new Response(value);
    new Blob([key, ...Object.values(headers)]);
  }
} catch (error) {
  if (error instanceof LogError) console.log(error.name satisfies "LogError", error.reason);
}
// @ts-expect-error The parameters for simulations are not public.
connect("http://localhost", {}, fetch);

export type {
  Duration,
  RecordOptions,
  Schema,
  SchemaError,
  TypedRecord,
  TypedTopic,
} from "proglog";
export { type Admin, createAdmin, type GroupInfo, type TopicSettings } from "proglog/admin";
export { type ResumeOptions, resumeStream, writeStream } from "proglog/streams";
