import type { Member } from "../../metadata/members.ts";

/**
 * A broker ID is the Raft ID of the server's replica of the catalogue. Every replica of every new partition takes such an
 * ID, so that of a server which joins late may exceed Kafka's 31 bits. It is then mapped to the upper half of their range,
 * where the chance that two servers get the same is one in a billion.
 */
export function toBrokerId(replicaId: number): number {
  return replicaId < 2 ** 31 ? replicaId : 2 ** 30 + (replicaId % 2 ** 30);
}

export function brokerIdOf(member: Member | undefined): number | undefined {
  return member && toBrokerId(member.clusterReplicaId);
}
