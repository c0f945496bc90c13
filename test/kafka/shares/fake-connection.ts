import assert from "node:assert/strict";
import { ProglogError } from "../../../src/base/errors.ts";
import { uuidOf } from "../../../src/kafka/addressing.ts";
import type { KafkaCall } from "../../../src/kafka/call.ts";
import { errorFields } from "../../../src/kafka/errors.ts";
import type { ShareAcknowledgeRequest } from "../../../src/kafka/gen/messages.ts";
import { KnownLayouts } from "../../../src/kafka/known-layouts.ts";
import { ShareRequest } from "../../../src/kafka/shares/share-request.ts";
import {
  ACKNOWLEDGE,
  type AcquireLimits,
  INSPECT,
  type MemberRequest,
} from "../../../src/service/kafka/shares/records.ts";
import { SimClock } from "../../../src/testing/sim-clock.ts";

export const TOPIC_ID = uuidOf("c", 1);

/** One empty record at offset 0. */
const RUN = { bytes: new Uint8Array(), starts: [0], ends: [0], offsets: [0], appendTimesUs: [0] };

class FakePartition {
  isReady = false;
  isHeld = false;
  hasQuota = false;
  leaseMs = 1_000;
  error: ProglogError | undefined;
  readonly listeners = new Set<() => void>();

  expectedBytes(): number {
    return 100;
  }

  waitInTurn(listener: () => void): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  wake(isReady = true): void {
    this.isReady = isReady;
    for (const listener of this.listeners) listener();
  }
}

/** What the requests of a share session use of their connection, for a topic with two partitions. */
export class FakeConnection {
  readonly clock = new SimClock();
  readonly partitions = [new FakePartition(), new FakePartition()] as const;
  /** Such as `inspect t~0`. */
  readonly operations: string[] = [];
  backlogProgress = 0;
  readonly call = {
    clientId: "",
    version: 2,
    access: {},
    server: { clock: this.clock, draining: new AbortController().signal },
    session: { socket: {}, layouts: new KnownLayouts(), logDelay() {} },
    service: {
      clusterId: "c",
      kafka: {
        findTopic: () => ({ name: "t", id: 1, partitionCount: 2 }),
        backlogProgress: () => this.backlogProgress,
      },
    },
    items: { beginWaiting() {} },
    pace() {},
    limitTime() {},
    cancelIfClientEnds() {},
    whenAborted: () => () => {},
    borrowBuffers: () => ({ allocate() {} }),
    responseBytesMax: (bytes: number) => bytes,
    toError: (thrown: Error) => (thrown instanceof ProglogError ? thrown : assert.fail(thrown)),
    report: errorFields,
    run: this.#run.bind(this),
  } as unknown as KafkaCall;

  request(shareSessionEpoch: number, fields: Partial<ShareAcknowledgeRequest> = {}): ShareRequest {
    const request = {
      groupId: "g",
      memberId: "m",
      isRenewAck: false,
      topics: [],
      shareSessionEpoch,
    };
    return new ShareRequest({ ...request, ...fields }, this.call);
  }

  async #run(operation: unknown, { recordsMax, topic }: MemberRequest & AcquireLimits) {
    const partition = this.partitions[topic === "t~0" ? 0 : 1];
    if (partition.error !== undefined) throw partition.error;
    if (operation === INSPECT) {
      this.operations.push(`inspect ${topic}`);
      return partition;
    }
    if (operation === ACKNOWLEDGE) {
      this.operations.push(`acknowledge ${topic}`);
      return partition.leaseMs;
    }
    this.operations.push(`acquire ${recordsMax} of ${topic}`);
    return { attempts: [1], parts: partition.isReady ? [{ run: RUN, first: 0, end: 1 }] : [] };
  }
}
