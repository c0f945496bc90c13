/* Replaces the servers' addresses in a response to a client of the external listener, whichever server has encoded it. */
import { type DescMessage, fromBinary, type MessageShape, toBinary } from "@bufbuild/protobuf";
import { withAddresses } from "../base/server-names.ts";
import {
  AddServerResponseSchema,
  GetStatusResponseSchema,
  ListServersResponseSchema,
  type Server,
  TransferLeadershipResponseSchema,
  UpdateServerResponseSchema,
} from "../gen/proglog/v1/cluster_service_pb.ts";
import { FindReadyPartitionsResponseSchema } from "../gen/proglog/v1/group_service_pb.ts";
import type { LeaderHint } from "../gen/proglog/v1/record_pb.ts";
import { GetTopicResponseSchema } from "../gen/proglog/v1/topic_service_pb.ts";
import type { ExternalAddresses } from "../service/client-addresses.ts";
import { bytesOf, encodedOf } from "./calls/envelope.ts";
import type { Encoded } from "./method.ts";

type Rewrite = (response: Encoded, external: ExternalAddresses) => Encoded;

/** By the type of the response. That of Produce is not decoded again: `UnaryMethod.addLeader` adds its only address. */
export const EXTERNAL_RESPONSES: ReadonlyMap<string, Rewrite> = new Map([
  rewrite(GetStatusResponseSchema, ({ leader, problems }, external) => {
    setLeader(leader, external);
    for (const problem of problems) problem.message = withAddresses(problem.message, external);
  }),
  rewrite(ListServersResponseSchema, ({ servers }, external) => {
    for (const server of servers) setServer(server, external);
  }),
  rewrite(AddServerResponseSchema, ({ server }, external) => setServer(server, external)),
  rewrite(UpdateServerResponseSchema, ({ server }, external) => setServer(server, external)),
  rewrite(TransferLeadershipResponseSchema, ({ leader }, external) => setLeader(leader, external)),
  rewrite(GetTopicResponseSchema, (topic, external) => {
    for (const { status } of [topic, ...topic.partitions]) setLeader(status?.leader, external);
  }),
  rewrite(FindReadyPartitionsResponseSchema, ({ unavailablePartitions }, external) => {
    for (const { leader } of unavailablePartitions) setLeader(leader, external);
  }),
]);

function rewrite<Desc extends DescMessage>(
  desc: Desc,
  change: (message: MessageShape<Desc>, external: ExternalAddresses) => void,
): [string, Rewrite] {
  return [
    desc.typeName,
    (response, external) => {
      const message = fromBinary(desc, bytesOf(response));
      change(message, external);
      return encodedOf(toBinary(desc, message));
    },
  ];
}

function setLeader(leader: LeaderHint | undefined, external: ExternalAddresses): void {
  if (leader !== undefined) leader.address = external(leader.serverId);
}

function setServer(server: Server | undefined, external: ExternalAddresses): void {
  if (server !== undefined) server.address = external(server.id);
}
