/** The workloads that use librdkafka, each in a process that runs `kafka_load.py`. */
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { confluentPackages } from "../clients/kafka/clients.ts";
import { READ_MS_MAX, Unread, type Workload } from "./workload.ts";

export async function kafkaLoad(
  addresses: readonly string[],
  token: string,
): Promise<Record<string, Workload>> {
  const packages = await confluentPackages();
  const start = (workload: string): Workload["round"] => {
    const script = `${import.meta.dirname}/kafka_load.py`;
    const child = spawn("python3", [script, workload, `${addresses}`, `${READ_MS_MAX / 1_000}`], {
      env: { ...process.env, ...packages, PROGLOG_TOKEN: token },
      stdio: ["pipe", "pipe", "inherit"],
    });
    process.once("exit", () => child.kill("SIGKILL"));
    child.stdin.on("error", () => {});
    const answers = createInterface(child.stdout)[Symbol.asyncIterator]();
    return async (name) => {
      child.stdin.write(`${name}\n`);
      const { value = "The client has ended" } = await answers.next();
      if (value !== "ok") throw value.startsWith("Unread") ? new Unread(value) : new Error(value);
    };
  };
  return {
    "kafka-steady": { intervalMs: 2_000, round: start("steady") },
    "kafka-churn": { intervalMs: 15_000, round: start("churn") },
  };
}
