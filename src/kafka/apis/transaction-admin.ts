import { ProglogError } from "../../base/errors.ts";
import { KAFKA_CODES } from "../../base/kafka-errors.ts";
import {
  DESCRIBE_KAFKA_PRODUCERS,
  DESCRIBE_TRANSACTIONAL_IDS,
  LIST_TRANSACTIONAL_IDS,
  TRANSACTION_STATES,
  WRITE_MARKER,
} from "../../service/kafka/transactions/administration.ts";
import { resolvePartition } from "../addressing.ts";
import { change, serveItems } from "../admin/items.ts";
import { type Api, api, SMALL_REQUEST_BYTES } from "../api.ts";
import type { KafkaCall } from "../call.ts";
import {
  type ErrorCodes,
  OF_PARTITIONS,
  OF_TRANSACTIONS,
  READ_CODES,
  TRANSACTION_CODES,
  TRANSACTIONS_REFUSED,
} from "../errors.ts";
import {
  DESCRIBE_PRODUCERS,
  DESCRIBE_TRANSACTIONS,
  type DescribeProducersRequest,
  type DescribeTransactionsRequest,
  LIST_TRANSACTIONS,
  type ListTransactionsRequest,
  WRITE_TXN_MARKERS,
  type WriteTxnMarkersRequest,
} from "../gen/messages.ts";

/** The Java client retries ListTransactions only after this code. */
const LIST_CODES: ErrorCodes = {
  byReason: TRANSACTIONS_REFUSED,
  otherwise: "COORDINATOR_LOAD_IN_PROGRESS",
};

const MARKER_CODES: ErrorCodes = {
  ...READ_CODES,
  byReason: { ...OF_PARTITIONS, ...OF_TRANSACTIONS },
};

/** The memory of a listed ID with the longest name, while the response grows, in list items. */
const LISTED_ID_ITEMS = 16;

export function transactionAdminApis(): Api[] {
  return [
    api(LIST_TRANSACTIONS, listTransactions, {
      describedItems: (_request, { service }) =>
        LISTED_ID_ITEMS * service.kafka.transactionalIdCount,
    }),
    api(DESCRIBE_TRANSACTIONS, describeTransactions, {
      describedItems: ({ transactionalIds }, { service }) =>
        transactionalIds.reduce((sum, id) => sum + service.kafka.participantCount(id), 0),
    }),
    api(DESCRIBE_PRODUCERS, describeProducers, {
      describedItems: ({ topics }, { service }) =>
        partitionsOf(topics).reduce(
          (sum, { name, partitionIndex }) =>
            sum + service.kafka.producerCount(name, partitionIndex),
          0,
        ),
    }),
    api(WRITE_TXN_MARKERS, writeMarkers, { bytesMax: SMALL_REQUEST_BYTES }),
  ];
}

async function listTransactions(request: ListTransactionsRequest, call: KafkaCall) {
  call.limitTime();
  try {
    const listed = await call.run(LIST_TRANSACTIONAL_IDS, {
      states: new Set(request.stateFilters),
      producerIds: new Set(request.producerIdFilters),
      openMsMin: request.durationFilter,
      pattern: request.transactionalIdPattern ?? "",
    });
    return {
      unknownStateFilters: request.stateFilters.filter(
        (name) => !TRANSACTION_STATES.some((state) => state === name),
      ),
      transactionStates: listed.map(({ name, producerId, state }) => ({
        transactionalId: name,
        producerId,
        transactionState: state,
      })),
    };
  } catch (thrown) {
    return call.report(thrown, LIST_CODES);
  }
}

async function describeTransactions(
  { transactionalIds }: DescribeTransactionsRequest,
  call: KafkaCall,
) {
  call.limitTime();
  const names = [...new Set(transactionalIds)];
  const results = await call
    .run(DESCRIBE_TRANSACTIONAL_IDS, { names })
    .catch((thrown: unknown) => Array<ProglogError>(names.length).fill(call.toError(thrown)));
  const transactionStates = results.map((result, at) => {
    if (result instanceof ProglogError)
      return {
        transactionalId: names[at],
        errorCode: call.report(result, TRANSACTION_CODES).errorCode,
      };
    const { id, partitions, state } = result;
    const byTopic = Map.groupBy(partitions, ({ topic }) => topic);
    return {
      transactionalId: id.name,
      transactionState: state,
      transactionTimeoutMs: id.timeoutMs,
      transactionStartTimeMs: id.open === undefined ? -1 : Math.floor(id.open.beginUs / 1_000),
      producerId: id.producerId,
      producerEpoch: id.epoch,
      topics: Array.from(byTopic, ([topic, all]) => ({
        topic,
        partitions: all.map(({ partition }) => partition),
      })),
    };
  });
  return { transactionStates };
}

async function describeProducers({ topics }: DescribeProducersRequest, call: KafkaCall) {
  call.limitTime();
  const results = await serveItems(call, partitionsOf(topics), READ_CODES, async (item) => {
    const producers = await call.run(
      DESCRIBE_KAFKA_PRODUCERS,
      resolvePartition(call, item, item.partitionIndex),
    );
    const activeProducers = producers.map((producer) => ({
      producerId: producer.producerId,
      producerEpoch: producer.epoch,
      lastSequence: producer.lastSequence,
      lastTimestamp: Math.floor(producer.appendTimeUs / 1_000),
      coordinatorEpoch: -1,
      currentTxnStartOffset: producer.openOffset ?? -1,
    }));
    return { activeProducers };
  });
  return { topics: topicsOf(results) };
}

/** The first partition of a marker aborts the whole transaction, so its later ones find none. */
async function writeMarkers(request: WriteTxnMarkersRequest, call: KafkaCall) {
  call.limitTime();
  const items = request.markers.flatMap((marker) =>
    partitionsOf(marker.topics).map((one) => ({ ...one, marker, errorCode: 0 })),
  );
  const results = await serveItems(call, items, MARKER_CODES, async (item) => {
    const { producerEpoch: epoch, producerId, transactionResult: isCommitted } = item.marker;
    const address = resolvePartition(call, item, item.partitionIndex);
    await change(call, WRITE_TXN_MARKERS.name, (own) =>
      own.run(WRITE_MARKER, { ...address, producerId, epoch, isCommitted }),
    );
    return {};
  });
  const markers = Array.from(
    Map.groupBy(results, ({ marker }) => marker),
    ([{ producerId }, all]) => {
      if (all.some(({ errorCode }) => errorCode === 0))
        for (const one of all)
          if (one.errorCode === KAFKA_CODES.INVALID_TXN_STATE) one.errorCode = 0;
      return { producerId, topics: topicsOf(all) };
    },
  );
  return { markers };
}

/** What a request repeats is served once, so that a small request cannot cause a huge response. */
function partitionsOf(topics: DescribeProducersRequest["topics"]) {
  return [...Map.groupBy(topics, ({ name }) => name)].flatMap(([name, repeats]) => {
    const indexes = new Set(repeats.flatMap(({ partitionIndexes }) => partitionIndexes));
    return Array.from(indexes, (partitionIndex) => ({ name, partitionIndex }));
  });
}

function topicsOf<Result extends { readonly name: string }>(results: readonly Result[]) {
  return Array.from(
    Map.groupBy(results, ({ name }) => name),
    ([name, partitions]) => ({ name, partitions }),
  );
}
