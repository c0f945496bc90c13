import { EMPTY_BYTES } from "../../base/bytes.ts";
import { KafkaError } from "../../base/kafka-errors.ts";
import { type Api, api } from "../api.ts";
import type { KafkaCall } from "../call.ts";
import { denialsAs, type ErrorCodes } from "../errors.ts";
import {
  SHARE_ACKNOWLEDGE,
  SHARE_FETCH,
  type ShareAcknowledgeRequest,
  type ShareFetchRequest,
} from "../gen/messages.ts";
import { CLOSING_EPOCH, OPENING_EPOCH } from "../session-epochs.ts";
import { Acquisition } from "../shares/acquisition.ts";
import { ShareRequest } from "../shares/share-request.ts";
import type { Warn } from "./produce.ts";

/** For errors of a whole request. */
const CODES: ErrorCodes = {
  byReason: denialsAs("GROUP_AUTHORIZATION_FAILED"),
  otherwise: "SHARE_SESSION_NOT_FOUND",
};

/** The state of a partition of the session takes as much memory as this many items while a request waits. */
const PARTITION_ITEMS = 3;

/** The APIs by which a member of a share group gets and settles records (ADR 72). */
export function shareFetchApis(warn: Warn): Api[] {
  const describedItems = ({ topics }: ShareAcknowledgeRequest, { session }: KafkaCall) =>
    PARTITION_ITEMS *
    topics.reduce((sum, { partitions }) => sum + partitions.length, session.shares?.size ?? 0);
  return [
    api(SHARE_FETCH, (request, call) => orError(call, () => fetch(request, call, warn)), {
      describedItems,
    }),
    api(SHARE_ACKNOWLEDGE, (request, call) => orError(call, () => acknowledge(request, call)), {
      describedItems,
    }),
  ];
}

/** After an error of the whole request, the client and the server may disagree about the session, so it ends. */
async function orError<Response>(call: KafkaCall, serve: () => Promise<Response>) {
  try {
    if (call.refusal !== undefined) throw call.refusal;
    call.limitTime();
    return await serve();
  } catch (thrown) {
    call.onUnsent?.();
    call.session.shares = undefined;
    return call.report(thrown, CODES);
  }
}

async function fetch(request: ShareFetchRequest, call: KafkaCall, warn: Warn) {
  const share = new ShareRequest(request, call);
  for (const { partitions, topicId } of request.topics)
    for (const { partitionIndex } of partitions) share.session.add(topicId, partitionIndex);
  for (const { partitions, topicId } of request.forgottenTopicsData)
    for (const index of partitions) share.session.forget(topicId, index);
  call.session.countMemory();
  const acknowledged = share.acknowledge();
  if (
    request.shareSessionEpoch !== CLOSING_EPOCH &&
    !request.isRenewAck &&
    request.maxRecords > 0
  ) {
    const acquisition = new Acquisition(share, request, ({ message: why, reason }) =>
      warn("A member of a share group cannot get records", {
        group: share.session.group,
        reason,
        why,
      }),
    );
    await acquisition.run(acknowledged);
  }
  await acknowledged;
  return share.toResponse(({ acknowledgeError, acquired, fetchError }) => ({
    ...fetchError,
    acknowledgeErrorCode: acknowledgeError?.errorCode,
    acknowledgeErrorMessage: acknowledgeError?.errorMessage,
    records: acquired?.records ?? EMPTY_BYTES,
    acquiredRecords: acquired?.acquiredRecords,
  }));
}

async function acknowledge(request: ShareAcknowledgeRequest, call: KafkaCall) {
  if (request.shareSessionEpoch === OPENING_EPOCH)
    throw new KafkaError(
      "INVALID_SHARE_SESSION_EPOCH",
      "FENCED",
      "Only a ShareFetch can open a share session",
    );
  const share = new ShareRequest(request, call);
  await share.acknowledge();
  return share.toResponse(({ acknowledgeError }) => ({ ...acknowledgeError }));
}
