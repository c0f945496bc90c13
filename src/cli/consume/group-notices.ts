import type { Clock } from "../../base/environment.ts";
import { GroupOrder, type GroupSettings } from "../../gen/proglog/v1/group_service_pb.ts";
import type { ServerConnection } from "../server-connection.ts";
import { printCommand } from "../shell-command.ts";
import type { Job } from "./handler.ts";

/** Many failures share one request for the settings. */
const CACHED_MS = 2_000;
const TIMEOUT_MS = 5_000;

type Settings = GroupSettings | undefined;

/** Returns a reader of a group's effective settings in a topic or partition. They are undefined if the request fails. */
export function settingsReader(
  { groups }: ServerConnection,
  group: string,
  clock: Clock,
  signal: AbortSignal,
): (name: string) => Promise<Settings> {
  const cached = new Map<string, { untilMs: number; settings: Promise<Settings> }>();
  const read = (topic: string): Promise<Settings> =>
    groups.getGroup({ topic, group }, { signal, timeoutMs: TIMEOUT_MS }).then(
      (response) => response.group?.effectiveSettings,
      () => undefined,
    );
  return (topic) => {
    const last = cached.get(topic);
    if (last !== undefined && clock.monotonicMs() < last.untilMs) return last.settings;
    const settings = read(topic);
    cached.set(topic, { untilMs: clock.monotonicMs() + CACHED_MS, settings });
    return settings;
  };
}

export function pauseNotice(topic: string, group: string, isPaused: boolean): string {
  if (!isPaused) return `Consumer group ${group} was resumed`;
  const command = printCommand("queue resume", [topic, group]);
  return `Consumer group ${group} is paused, and delivers no records. To resume it, run: ${command}`;
}

/** Says what a new dead letter blocks, and how to resolve that. */
export function deadLetterNotice(
  { id, topic, record }: Job,
  group: string,
  settings: Settings,
): string {
  const notice = "The record becomes a dead letter";
  const isTotal = settings?.order === GroupOrder.TOTAL;
  const isOrdered = isTotal || (settings?.order !== GroupOrder.NONE && record.key.length > 0);
  if (!isOrdered || settings?.continuePastAside) return notice;
  const blocked = isTotal ? "all later records" : "its key";
  const job = [topic, group, id];
  return [
    `${notice}, and ${settings ? "blocks" : "may block"} ${blocked} until you run one of:`,
    printCommand("job retry", job),
    printCommand("job cancel", job),
    printCommand("queue update", [topic, group], { "after-dead-letter": "continue" }),
  ].join("\n  ");
}
