import type { Command } from "../command.ts";
import { serverCommand } from "../server-connection.ts";
import { QUEUE_ARGUMENTS } from "./queue-arguments.ts";

export const QUEUE_PAUSE_COMMANDS: readonly Command[] = [
  pauseCommand(true, {
    words: ["queue", "pause"],
    summary: "Stop delivering the jobs of a queue.",
    examples: {
      "proglog queue pause orders mailer": "Give the workers no further jobs.",
      "proglog queue pause orders archiver": "Pause another consumer group of the same topic.",
    },
    details: [
      "Workers finish the jobs that they hold, and then wait. Appends, schedules, retention and other consumer groups continue. The command changes the group's setting `paused`, so it needs the action `manage`.",
    ],
  }),
  pauseCommand(false, {
    words: ["queue", "resume"],
    summary: "Deliver the jobs of a paused queue again.",
    examples: {
      "proglog queue resume orders mailer": "Let the workers continue.",
      "proglog queue resume orders archiver": "Resume another consumer group of the same topic.",
    },
  }),
];

function pauseCommand(
  paused: boolean,
  help: Pick<Command, "words" | "summary" | "examples" | "details">,
): Command {
  return serverCommand({
    ...help,
    arguments: QUEUE_ARGUMENTS,
    flags: [],
    async call({ groups }, input, context) {
      const [topic, group] = [input.argument("TOPIC"), input.argument("GROUP")];
      const change = { settings: { paused }, updateMask: { paths: ["paused"] } };
      await groups.updateGroup({ topic, group, ...change });
      context.say(`${paused ? "Paused" : "Resumed"} consumer group ${group} of topic ${topic}`);
    },
  });
}
