import type { DescMethod } from "@bufbuild/protobuf";
import { MethodOptions_IdempotencyLevel } from "@bufbuild/protobuf/wkt";
import type { NarrowAction, WideAction } from "../../../src/access/grants.ts";

/*
 * The access that each entrance must need, as docs/operations/security.md describes it. This is deliberately not derived from the
 * server's own table.
 */

export type Rule =
  /** On the topic of the request; `monitor` and `admin` on the server. */
  | WideAction
  /** On the topic of the request, beside `produce`. */
  | "delete"
  /** Any action on the topic of the request. */
  | "sight"
  /** No invalid credentials. */
  | "identity"
  | "public"
  | "server";

/** Exceptions from the default of {@link ruleOf}, by a pattern of the method's full name. */
const EXCEPTIONS: readonly (readonly [RegExp, Rule])[] = [
  [/^grpc\.health\.v1\.Health\/(?:Check|List|Watch)$/, "public"],
  [/^grpc\.reflection\.v1(?:alpha)?\.ServerReflection\/ServerReflectionInfo$/, "public"],
  [/\.PeerService\/Authenticate$/, "public"],
  [/^proglog\.internal\./, "server"],
  [/\/(?:Produce|ProduceStream|OpenProducer|Commit)$/, "produce"],
  [/\/(?:Consume|ConsumeStream|Follow|CreateTicket|TakeCut|ReadCut)$/, "consume"],
  [/\/(?:CreateGroup|Receive|Settle|MoveGroup|RetryAside|SkipAside|CancelDelayed)$/, "consume"],
  [/\/(?:Reset|Delete)KafkaOffsets$/, "consume"],
  [/\/(?:Cancel|Reschedule)Job$/, "consume"],
  [/\/(?:Register|Delete)Schedule$/, "produce"],
  [/\/DeleteKeys$/, "delete"],
  // It is a step of a restore, and returns no records.
  [/\/GetRestore$/, "manage"],
  // It needs the secret id of a stream, and each subscription is authorized as in Follow.
  [/\/ChangeSubscriptions$/, "identity"],
  [/\/(?:GetTopic|ListTopics|GetGroup|ListGroups|ListTransactions)$/, "sight"],
  [/\/ListClusterTransactions$/, "monitor"],
  [/\.ClusterService\/(?:GetStatus|ListServers|ListReplicas|GetLoadHistory)$/, "monitor"],
  [/\.ClusterService\//, "admin"],
  [/\/WhoAmI$/, "identity"],
];

/** A method that nobody has listed must be as strict as its shape allows. */
export function ruleOf({ idempotency, input, name, parent }: DescMethod): Rule {
  const exception = EXCEPTIONS.find(([pattern]) => pattern.test(`${parent.typeName}/${name}`));
  if (exception !== undefined) return exception[1];
  if (!input.fields.some((field) => field.name === "topic")) return "admin";
  return idempotency === MethodOptions_IdempotencyLevel.NO_SIDE_EFFECTS ? "consume" : "manage";
}

/** The narrow action that is enough too, and on how much of the topic: all of it, the request's key or group, or any part. */
export type NarrowRule = readonly [NarrowAction, "whole" | "own" | "any", "unless end user"?];

/** No narrow action is enough for a method that is not listed. */
const NARROW_RULES: readonly (readonly [RegExp, NarrowRule])[] = [
  [/^log\.v1\.Log\/Produce$/, ["append", "whole"]],
  [/\/(?:Produce|ProduceStream)$/, ["append", "own"]],
  [/\/RegisterSchedule$/, ["append", "whole", "unless end user"]],
  [/\/OpenProducer$/, ["append", "any"]],
  [/\/(?:Consume|ConsumeStream|Follow|ListKeys)$/, ["read", "whole"]],
  [/\/(?:GetLatest|CreateTicket)$/, ["read", "own"]],
  [/\/EraseDeletedKeys$/, ["delete", "whole"]],
  [/\/DeleteKeys$/, ["delete", "own"]],
  [/\/FindOffset$/, ["read", "any"]],
  [/\/(?:Receive|Settle|FindReadyPartitions|GetGroup|GetJob|ListQueued)$/, ["work", "own"]],
  [/\/ListGroups$/, ["work", "whole"]],
];

export function narrowRuleOf({ name, parent }: DescMethod): NarrowRule | undefined {
  return NARROW_RULES.find(([pattern]) => pattern.test(`${parent.typeName}/${name}`))?.[1];
}

/** @param isKeyed the path names a stream */
export function narrowRuleOfStreamVerb(verb: string, isKeyed: boolean): NarrowRule | undefined {
  if (verb === "DELETE") return ["delete", "own"];
  return [ruleOfStreamVerb(verb) === "consume" ? "read" : "append", isKeyed ? "own" : "whole"];
}

const PUBLIC_PAGES = [
  "/",
  "/console/app.css",
  "/console/app.js",
  "/console/decoder.js",
  "/openapi.json",
  "/livez",
  "/readyz",
];

export function ruleOfPage(path: string): Rule {
  if (path === "/metrics") return "monitor";
  return PUBLIC_PAGES.includes(path) ? "public" : "admin";
}

export function ruleOfStreamVerb(verb: string): Rule {
  if (verb === "DELETE") return "delete";
  return verb === "GET" || verb === "HEAD" ? "consume" : "produce";
}

/** The reason for which an authorized request for a partitioned topic fails, if it names the topic or a partition. */
export interface PartitionRule {
  readonly topic?: string | undefined;
  readonly partition?: string | undefined;
}

/** Methods whose sample request is routed by its key, is sent to all partitions, or concerns the catalogue. */
const ACCEPT_TOPIC =
  /\/(?:Produce|ProduceStream|Commit|ListTransactions|Consume|ConsumeStream|Follow|GetLatest|ListKeys|GetSchema|CreateTicket|AddPartitions|DeleteKeys|EraseDeletedKeys|(?:Create|Get|Update|Delete)(?:Topic|Group)|ListGroups|\w+Schedules?|\w+Kafka\w+|MoveGroup|Receive|Settle|FindReadyPartitions|ListAside|ListRetrying|ListQueued|ListRunning|ListBlocking|ListDelayed|RetryAside|BeginRestore|ListReplicas|GetLoadHistory)$/;

const REFUSE_PARTITION: readonly (readonly [RegExp, string])[] = [
  [/\/(?:CreateTopic|BeginRestore)$/, "TOPIC_NAME_INVALID"],
  [/\/(?:FindReadyPartitions|(?:Register|Delete)Schedule)$/, "FIELD_INVALID"],
  [/\/(?:AddPartitions|(?:Update|Delete)Topic|(?:Create|Update|Delete)Group)$/, "FIELD_INVALID"],
];

/** A method that nobody has listed must name a partition. Undefined: its requests have no topic. */
export function partitionRuleOf({ input, name, parent }: DescMethod): PartitionRule | undefined {
  const hasTopic =
    input.fields.some((field) => field.name === "topic") || /^(?:Follow|Commit)$/.test(name);
  if (!hasTopic || !parent.typeName.startsWith("proglog.v1.")) return undefined;
  // A cut has states only under the names of partitions.
  if (name === "ReadCut") return { topic: "omitted" };
  return {
    topic: ACCEPT_TOPIC.test(`/${name}`) ? undefined : "PARTITION_REQUIRED",
    partition: REFUSE_PARTITION.find(([pattern]) => pattern.test(`/${name}`))?.[1],
  };
}
