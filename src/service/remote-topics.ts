import type { DeletedTopic, TopicInfo } from "../topics/topics.ts";
import type { Attempt, ConsistentRead, TopicRequest } from "./operation.ts";
import type { CreateRequest, GrowRequest, UpdateRequest } from "./topics.ts";

/** As `RemoteLog`, for the operations that administer topics. */
export interface RemoteTopics {
  create(attempt: Attempt, request: CreateRequest): Promise<TopicInfo>;
  get(attempt: Attempt, request: ConsistentRead): Promise<TopicInfo>;
  update(attempt: Attempt, request: UpdateRequest): Promise<TopicInfo>;
  grow(attempt: Attempt, request: GrowRequest): Promise<number>;
  delete(attempt: Attempt, request: TopicRequest): Promise<DeletedTopic>;
}
