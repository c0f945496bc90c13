import { mayDo } from "../access/caller.ts";
import { EMPTY_BYTES } from "../base/bytes.ts";
import { encodeWith } from "../base/codec.ts";
import { hasSplit } from "../base/generations.ts";
import { topicOfName } from "../base/partitions.ts";
import type { ArchivedBlock } from "../storage/record-block.ts";
import { blockRecordCount, decompressedBytesOf } from "../storage/record-block.ts";
import type { SummedRange } from "../storage/record-checksum.ts";
import type { RestoreEnd, RestoreProgress, StatePiece } from "../topics/topics.ts";
import { type PieceRequest, TAKEN_CUT } from "../topics/transactions/cut.ts";
import { topicResource } from "./access/rules.ts";
import type { Operation, TopicRequest } from "./operation.ts";
import {
  ANYWHERE,
  FROM_CATALOGUE,
  FROM_LEADER,
  FROM_REPLICA,
  operation,
  TO_LEADER,
  TOPIC_TO_CATALOGUE,
} from "./operation.ts";
import { fieldError } from "./request-errors.ts";

/** `topicId` is 0 to accept any topic of that name. */
type ArchivedTopic = Required<Pick<TopicRequest, "topic" | "topicId">>;

interface CaptureRequest extends ArchivedTopic {
  readonly acceptsSplits?: boolean;
}

export const CAPTURE_TOPIC = operation(
  FROM_LEADER,
  async (node, request: CaptureRequest, caller) => {
    const captured = await node.present.backups.capture(request.topic, request.topicId, { caller });
    // An earlier version would save a backup that lacks records without saying so.
    if (request.acceptsSplits || !hasSplit(captured.generations)) return captured;
    throw fieldError(
      "accept_splits",
      `it must be set, because topic "${topicOfName(captured.name)}" has split. Upgrade the proglog command`,
    );
  },
);

interface BlockRequest extends TopicRequest {
  readonly firstOffset: number;
  readonly endOffset: number;
}

export const READ_BLOCK: Operation<BlockRequest, ArchivedBlock> = {
  ...FROM_REPLICA,

  async serve(node, request, context) {
    const { firstOffset, endOffset } = request;
    if (endOffset <= firstOffset) {
      throw fieldError("end_offset", `expected a value above ${firstOffset}, got ${endOffset}`);
    }
    const topic = node.topicOf(request);
    // This replica may be behind the leader, which has said where the topic ends.
    if (topic.status().nextOffset < endOffset) await topic.confirm({ caller: context });
    return await context.reserving(() => node.present.backups.read(topic, firstOffset, endOffset));
  },

  meterResult(result, meter) {
    meter.use("records", blockRecordCount(result.block));
    return result;
  },
};

/** It is never forwarded, because only this server knows which topics the caller may consume. */
export const TAKE_CUT = operation(
  ANYWHERE,
  async (node, { topics }: { readonly topics: readonly string[] }, context) => {
    await node.get(context);
    const { caller } = context.access;
    const wanted = new Set(topics);
    const cut = await node.view.transactions.cuts.take({
      isVisible: (name) => caller === undefined || mayDo(caller, "consume", topicOfName(name)),
      isWanted: ({ name }) =>
        wanted.size === 0 || wanted.has(name) || wanted.has(topicOfName(name)),
    });
    return cut === undefined ? EMPTY_BYTES : encodeWith(TAKEN_CUT, cut);
  },
);

export const READ_CUT = operation(
  { ...ANYWHERE, resourceOf: topicResource },
  async (node, { topic, ...piece }: TopicRequest & Omit<PieceRequest, "name">, context) => {
    await node.get(context);
    return await context.reserving(() =>
      node.view.transactions.cuts.read({ ...piece, name: topic }),
    );
  },
);

interface DeletedRequest {
  readonly clusterId: string;
  readonly topicIds: readonly number[];
}

export const FIND_DELETED_TOPICS = operation(
  FROM_CATALOGUE,
  async (node, { clusterId, topicIds }: DeletedRequest, caller) => {
    await node.view.confirmCatalogue({ caller });
    return node.present.backups.findDeleted(clusterId, topicIds);
  },
);

export const GET_RESTORE = operation(FROM_LEADER, (node, { topic }: TopicRequest, caller) =>
  node.present.backups.findRestore(topic, { caller }),
);

interface BeginRequest extends TopicRequest {
  readonly state: Uint8Array;
  readonly topicsMade: number;
  readonly source: string;
}

export const BEGIN_RESTORE = operation(
  TOPIC_TO_CATALOGUE,
  (node, { topic, state, topicsMade, source }: BeginRequest, caller) =>
    node.present.backups.begin(topic, state, topicsMade, { caller }, source),
);

/** One step of a restore. All steps must name the same archived topic as their `source`. */
interface RestoreStep<Part> extends ArchivedTopic {
  readonly source: string;
  readonly part: Part;
}

export const RESTORE_BLOCK: Operation<RestoreStep<Uint8Array>, RestoreProgress> = {
  ...TO_LEADER,
  serve: (node, { topic, topicId, source, part }, caller) =>
    node.present.backups.restore(topic, topicId, source, part, { caller }),
  meterRequest({ part }, meter) {
    meter.use("records", blockRecordCount(part));
    // The front end has counted the bytes that were sent.
    meter.use("bytes", Math.max(0, decompressedBytesOf(part) - part.length));
  },
};

export const RESTORE_STATE = operation(
  TO_LEADER,
  (node, { topic, topicId, source, part }: RestoreStep<StatePiece>, caller) =>
    node.present.backups.restoreState(topic, topicId, source, part, { caller }),
);

export const CHECK_RESTORE = operation(
  FROM_LEADER,
  (node, { topic, topicId, source, part }: RestoreStep<SummedRange>, caller) =>
    caller.reserving(() => node.present.backups.check(topic, topicId, source, part, { caller })),
);

export const END_RESTORE = operation(
  TO_LEADER,
  (node, { topic, topicId, source, part }: RestoreStep<RestoreEnd>, caller) =>
    node.present.backups.end(topic, topicId, source, part, { caller }),
);
