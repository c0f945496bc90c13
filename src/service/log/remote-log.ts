import type { Acknowledgement } from "../../topics/topics.ts";
import type { Attempt, ConsistentRead } from "../operation.ts";
import type { TopicBounds } from "../topics.ts";
import type { AppendRequest } from "./append.ts";
import type { DeletedCounts, DeleteKeysRequest } from "./deletion-tally.ts";
import type { LatestRequest, LatestResult } from "./latest.ts";
import type { ListKeysRequest, ListKeysResult } from "./list-keys.ts";
import type { ReadRequest, ReadResult } from "./read.ts";
import type { TailRequest, TailResult } from "./tail.ts";

/** The fields of a tail that do not depend on this server's front end. */
export type RemoteTailRequest = Omit<TailRequest, "givesBack" | "isShared" | "keepsLast">;

/**
 * The log operations of another server, with typed requests and results. A front end that does not speak protobuf
 * forwards through this interface. Every method throws as `Forward` does.
 */
export interface RemoteLog {
  append(attempt: Attempt, request: AppendRequest): Promise<Acknowledgement>;
  read(attempt: Attempt, request: ReadRequest): Promise<ReadResult>;
  readLatest(attempt: Attempt, request: LatestRequest): Promise<LatestResult>;
  listKeys(attempt: Attempt, request: ListKeysRequest): Promise<ListKeysResult>;
  tail(attempt: Attempt, request: RemoteTailRequest): Promise<TailResult>;
  deleteKeys(attempt: Attempt, request: DeleteKeysRequest): Promise<DeletedCounts>;
  getBounds(attempt: Attempt, request: ConsistentRead): Promise<TopicBounds>;
}
