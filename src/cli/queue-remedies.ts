/* Advice for the everyday mistakes with queues. Its commands have the user's own names, so they can be pasted. */
import { topicOfName } from "../base/partitions.ts";
import type { Reason } from "../base/reasons.ts";
import { printCommand } from "./shell-command.ts";

/** What the failed command has named. */
export interface NamedQueue {
  optionalArgument(name: "TOPIC" | "GROUP" | "JOB"): string | undefined;
  value(flag: string): string | undefined;
}

/** @returns undefined if the command is not about a queue, or the general advice for the reason applies */
export function queueRemedy(
  reason: Reason | undefined,
  [noun, verb]: readonly string[],
  input: NamedQueue,
): string[] | undefined {
  const address = input.optionalArgument("TOPIC") ?? "";
  const topic = topicOfName(address);
  const group = input.optionalArgument("GROUP") ?? input.value("group");
  if (noun === "group" && reason === "GROUP_NOT_FOUND")
    return [`To list the topic's consumer groups, run: ${printCommand("group list", [topic])}`];
  if (noun !== "queue" && noun !== "job" && (noun !== "consume" || group === undefined))
    return undefined;
  const queue = [topic, group ?? "workers"];
  switch (reason) {
    case "TOPIC_NOT_FOUND":
    case "GROUP_NOT_FOUND": {
      const list = `To list the queues, run: ${printCommand("queue list", reason === "GROUP_NOT_FOUND" ? [topic] : [])}`;
      const create = printCommand("queue create", queue, { "after-dead-letter": "continue" });
      return noun === "consume" || verb === "add"
        ? [list, `To create the queue, run: ${create}`]
        : [list];
    }
    case "GROUP_ASIDE_FULL":
      return [
        `To list the dead letters, run: ${printCommand("queue dead-letters", queue)}`,
        `To retry all of them, run: ${printCommand("queue retry", queue)}`,
      ];
    case "JOB_SHARED": {
      const args = [address, group ?? "", input.optionalArgument("JOB") ?? ""];
      const given = ["partition", "delay", "not-before"].map((name) => [name, input.value(name)]);
      const command = printCommand(`job ${verb}`, args, {
        ...Object.fromEntries(given),
        "all-groups": true,
      });
      return [`To change the job for all queues of the topic, run: ${command}`];
    }
    case "OFFSET_OUT_OF_RANGE":
      return noun === "job"
        ? ["Use the ID that the append of the job has returned, such as 0-17."]
        : undefined;
    default:
      return undefined;
  }
}
