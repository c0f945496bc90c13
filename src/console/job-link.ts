import { printJobId } from "../base/job-identity.ts";
import { placeOf } from "./hooks.ts";
import type { JobId } from "./job-input.ts";

/** The address of a job's page. Without a group, it shows the topic's first one. @param job a text is as it was entered */
export function jobPlace(topic: string, group = "", job: JobId | string = ""): string {
  const id = typeof job === "string" ? job : printJobId(job.partition, job.offset);
  return `${placeOf("topics", topic, "job")}?${new URLSearchParams({ group, id })}`;
}
