import { create, type DescMessage, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import type { PooledBuffer } from "../../base/buffer-pool.ts";
import {
  checkFits,
  readU32,
  UnfitValueError,
  varintSize,
  writeU32,
  writeVarint,
} from "../../base/bytes.ts";
import type { FailureTolerance } from "../../base/failure-tolerance.ts";
import type {
  ArchiveReport,
  ServerReport,
  SlowDisk,
  TopicSet,
} from "../../cluster/cluster-view.ts";
import type { CopyPiece, CopyRequest, JoinAnswer, JoinRequest } from "../../cluster/peers/peers.ts";
import type { Vitals } from "../../cluster/peers/vitals.ts";
import {
  PEER_CONTROL_REQUEST_CLOCK_UNIX_US_TAG,
  PEER_CONTROL_REQUEST_HELLO_TAG,
  PEER_CONTROL_REQUEST_MESSAGES_TAG,
  PEER_CONTROL_REQUEST_VITALS_TAG,
  PEER_COPY_RANGE_RESPONSE_FIRST_OFFSET_TAG,
  PEER_COPY_RANGE_RESPONSE_FRAMES_TAG,
  PEER_COPY_RANGE_RESPONSE_PROGRESS_TAG,
  PEER_RAFT_MESSAGE_IS_QUIESCE_TAG,
  PEER_RAFT_MESSAGE_MESSAGE_TAG,
  PEER_RAFT_MESSAGE_PAYLOAD_CRCS_TAG,
  PEER_RAFT_MESSAGE_PAYLOADS_TAG,
  PEER_RAFT_MESSAGE_ROUTE_TAG,
  PEER_RAFT_MESSAGE_TRACEPARENTS_TAG,
  PEER_ROUTE_SOURCE_REPLICA_ID_TAG,
  PEER_ROUTE_TARGET_REPLICA_ID_TAG,
  PEER_ROUTE_TOPIC_ID_TAG,
} from "../../gen/fields.ts";
import * as wire from "../../gen/proglog/internal/v1/peer_service_pb.ts";
import { crc32 } from "../../platform/crc32.ts";
import { socketBytes } from "../../platform/runtime.ts";
import { isCoreMessage } from "../../raft/core-messages.ts";
import { TRACES_PER_MESSAGE_MAX } from "../../raft/entry-traces.ts";
import type { PayloadSource } from "../../raft/payloads.ts";
import type { RaftEnvelope } from "../../raft/state-machine.ts";
import { ENVELOPE_HEADER_BYTES, writeHeader } from "../calls/envelope.ts";
import { toCutMessage, toCutReport } from "../messages/cut-messages.ts";
import {
  fromDiskMessage,
  fromLoadMessage,
  toDiskMessage,
  toLoadMessage,
} from "../messages/load-messages.ts";
import type { Encoded } from "../method.ts";
import { decodeRequest, malformed, WireReader, writeVarintField } from "../protobuf.ts";
import { UNKNOWN_DEPTH_MAX } from "./identity.ts";

/** Payloads of this size are sent without a copy; smaller ones are copied, so that fewer pieces are written. */
const SPLICED_BYTES_MIN = 16 * 1024;

const CRC_BYTES = 4;
/** A flag that is set, with its tag. */
const FLAG_BYTES = 2;

/** Longer ones are ignored. */
const TRACEPARENT_BYTES_MAX = 128;

/** A message that waits to be sent. */
export interface Outgoing {
  readonly envelope: RaftEnvelope;
  /** The pooled buffers of its payloads. */
  readonly buffers: readonly PooledBuffer[];
  readonly routeBytes: number;
  /** Bytes of the encoded message. */
  readonly byteLength: number;
  /** The same with its tag and length. */
  readonly sizedBytes: number;
  /** The same without payloads that are not copied. */
  readonly copiedBytes: number;
}

export function toOutgoing(envelope: RaftEnvelope): Outgoing {
  const { message, payloads = [], traceparents = [] } = envelope;
  const routeBytes =
    numberBytes(envelope.partitionId) +
    numberBytes(envelope.fromReplica) +
    numberBytes(envelope.toReplica);
  let byteLength = fieldBytes(routeBytes) + fieldBytes(message.length);
  let splicedBytes = 0;
  if (envelope.isQuiesce === true) byteLength += FLAG_BYTES;
  for (const { length } of traceparents) byteLength += fieldBytes(length);
  if (payloads.length > 0) byteLength += fieldBytes(CRC_BYTES * payloads.length);
  for (const payload of payloads) {
    byteLength += fieldBytes(payload.length);
    if (payload.length >= SPLICED_BYTES_MIN) splicedBytes += payload.length;
  }
  const sizedBytes = fieldBytes(byteLength);
  const buffers: PooledBuffer[] = [];
  for (const { buffer } of envelope.sources ?? []) if (buffer !== undefined) buffers.push(buffer);
  return {
    envelope,
    buffers,
    routeBytes,
    byteLength,
    sizedBytes,
    copiedBytes: sizedBytes - splicedBytes,
  };
}

/**
 * Encodes one ControlRequest or PayloadRequest with its envelope, in pieces to write one after the other. Large
 * payloads are pieces themselves. The fields that both messages have use the same tags.
 *
 * @param head encoded fields before the messages
 */
export function encodeRequest(head: Uint8Array, messages: readonly Outgoing[]): Uint8Array[] {
  let byteLength = head.length;
  let copiedBytes = ENVELOPE_HEADER_BYTES + head.length;
  for (const message of messages) {
    byteLength += message.sizedBytes;
    copiedBytes += message.copiedBytes;
  }
  const writer = new PieceWriter(copiedBytes);
  writeHeader(writer.room, 0, 0, byteLength);
  writer.at = ENVELOPE_HEADER_BYTES;
  writer.put(head);
  for (const message of messages) writeMessage(writer, message);
  return writer.finish();
}

function writeMessage(writer: PieceWriter, { envelope, routeBytes, byteLength }: Outgoing): void {
  const { message, payloads = [], traceparents = [] } = envelope;
  const { room } = writer;
  writer.tag(PEER_CONTROL_REQUEST_MESSAGES_TAG, byteLength);
  writer.tag(PEER_RAFT_MESSAGE_ROUTE_TAG, routeBytes);
  writer.at = writeVarintField(room, writer.at, PEER_ROUTE_TOPIC_ID_TAG, envelope.partitionId);
  writer.at = writeVarintField(
    room,
    writer.at,
    PEER_ROUTE_SOURCE_REPLICA_ID_TAG,
    envelope.fromReplica,
  );
  writer.at = writeVarintField(
    room,
    writer.at,
    PEER_ROUTE_TARGET_REPLICA_ID_TAG,
    envelope.toReplica,
  );
  writer.tag(PEER_RAFT_MESSAGE_MESSAGE_TAG, message.length);
  writer.put(message);
  if (envelope.isQuiesce === true) {
    writer.at = writeVarintField(room, writer.at, PEER_RAFT_MESSAGE_IS_QUIESCE_TAG, 1);
  }
  for (const traceparent of traceparents) {
    writer.tag(PEER_RAFT_MESSAGE_TRACEPARENTS_TAG, traceparent.length);
    for (let at = 0; at < traceparent.length; at += 1) {
      room[writer.at] = traceparent.charCodeAt(at);
      writer.at += 1;
    }
  }
  if (payloads.length === 0) return;
  writer.tag(PEER_RAFT_MESSAGE_PAYLOAD_CRCS_TAG, CRC_BYTES * payloads.length);
  for (const [at, payload] of payloads.entries()) {
    writeU32(room, writer.at, envelope.sources?.[at]?.crc ?? crc32(payload));
    writer.at += CRC_BYTES;
  }
  for (const payload of payloads) {
    writer.tag(PEER_RAFT_MESSAGE_PAYLOADS_TAG, payload.length);
    writer.putOrSplice(payload);
  }
}

/** Writes a message into one buffer, and large payloads as pieces between its parts. */
class PieceWriter {
  readonly room: Uint8Array;
  at = 0;
  readonly #pieces: Uint8Array[] = [];
  #start = 0;

  /** @param byteLength exactly the bytes that will be copied into the buffer */
  constructor(byteLength: number) {
    this.room = socketBytes(byteLength);
  }

  tag(tag: number, length: number): void {
    this.room[this.at] = tag;
    this.at = writeVarint(this.room, this.at + 1, length);
  }

  put(bytes: Uint8Array): void {
    this.room.set(bytes, this.at);
    this.at += bytes.length;
  }

  putOrSplice(bytes: Uint8Array): void {
    if (bytes.length < SPLICED_BYTES_MIN) {
      this.put(bytes);
      return;
    }
    this.#cut();
    this.#pieces.push(bytes);
  }

  finish(): Uint8Array[] {
    this.#cut();
    return this.#pieces;
  }

  #cut(): void {
    const { room, at } = this;
    // A view would make the runtime move a small buffer out of its heap.
    const isWhole = this.#start === 0 && at === room.length;
    if (at > this.#start) this.#pieces.push(isWhole ? room : room.subarray(this.#start, at));
    this.#start = this.at;
  }
}

/**
 * Bytes of a varint field, which is not written for 0. Call it before anything is written.
 * @throws UnfitValueError unless it is a safe integer of 0 or more
 */
function numberBytes(value: number): number {
  checkFits(value, Number.MAX_SAFE_INTEGER);
  if (value === 0) return 0;
  return 1 + varintSize(value);
}

/** Returns the size of a length-delimited field, including its tag of one byte. */
function fieldBytes(length: number): number {
  return 1 + varintSize(length) + length;
}

export interface RequestListener {
  onHello(hello: wire.Hello): void;
  onMessage(envelope: RaftEnvelope): void;
  onClock(unixUs: number): void;
  onVitals?(vitals: Vitals): void;
}

/**
 * Reads ControlRequest and PayloadRequest. Payloads are views, not copies. Each message is checked before it is passed on:
 * its form, the message of the core, and the CRCs of its payloads.
 */
export class PeerReader {
  readonly #reader = new WireReader();
  readonly #messagesMax: number;

  /** @param messagesMax limit for the Raft messages of one request */
  constructor(messagesMax: number) {
    this.#messagesMax = messagesMax;
  }

  /**
   * @param buffer the pooled buffer of `bytes`, which the caller holds during the call
   * @throws MESSAGE_INVALID, after earlier messages were passed on
   */
  read(bytes: Uint8Array, listener: RequestListener, buffer?: PooledBuffer): void {
    const reader = this.#reader;
    reader.open(bytes);
    let messageCount = 0;
    while (reader.at < bytes.length) {
      switch (reader.readTag()) {
        case PEER_CONTROL_REQUEST_HELLO_TAG:
          listener.onHello(decodeRequest(wire.HelloSchema, this.#sized(bytes.length)));
          break;
        case PEER_CONTROL_REQUEST_MESSAGES_TAG: {
          messageCount += 1;
          if (messageCount > this.#messagesMax) throw malformed("too many messages");
          const end = this.#end(bytes.length);
          listener.onMessage(this.#message(end, buffer));
          break;
        }
        case PEER_CONTROL_REQUEST_VITALS_TAG: {
          const vitals = toVitals(decodeRequest(wire.VitalsSchema, this.#sized(bytes.length)));
          listener.onVitals?.(vitals);
          break;
        }
        case PEER_CONTROL_REQUEST_CLOCK_UNIX_US_TAG:
          listener.onClock(reader.readSafeInteger());
          break;
        default:
          reader.skip(UNKNOWN_DEPTH_MAX);
      }
    }
  }

  #message(end: number, buffer: PooledBuffer | undefined): RaftEnvelope {
    const reader = this.#reader;
    let route: Route = NO_ROUTE;
    let message: Uint8Array | undefined;
    let crcs: Uint8Array | undefined;
    let payloads: Uint8Array[] | undefined;
    let isQuiesce = false;
    let traceparents: string[] | undefined;
    while (reader.at < end) {
      switch (reader.readTag()) {
        case PEER_RAFT_MESSAGE_ROUTE_TAG:
          route = this.#route(this.#end(end));
          break;
        case PEER_RAFT_MESSAGE_MESSAGE_TAG:
          message = this.#sized(end);
          break;
        case PEER_RAFT_MESSAGE_PAYLOAD_CRCS_TAG:
          crcs = this.#sized(end);
          break;
        case PEER_RAFT_MESSAGE_PAYLOADS_TAG:
          payloads ??= [];
          payloads.push(this.#sized(end));
          break;
        case PEER_RAFT_MESSAGE_IS_QUIESCE_TAG:
          isQuiesce = reader.readSafeInteger() !== 0;
          break;
        case PEER_RAFT_MESSAGE_TRACEPARENTS_TAG: {
          const text = this.#sized(end);
          traceparents ??= [];
          const isWanted = text.length <= TRACEPARENT_BYTES_MAX;
          if (isWanted && traceparents.length < TRACES_PER_MESSAGE_MAX) {
            traceparents.push(String.fromCharCode(...text));
          }
          break;
        }
        default:
          reader.skip(UNKNOWN_DEPTH_MAX);
      }
    }
    if (reader.at > end) throw malformed("a field is longer than its message");
    if (message === undefined || !isCoreMessage(message))
      throw malformed("the Raft message is missing or invalid");
    const sources = checkedSources(payloads, crcs, buffer);
    // A replica keeps some messages, such as that of a snapshot.
    if (buffer !== undefined) message = new Uint8Array(message);
    const { partitionId, fromReplica, toReplica } = route;
    const bare = { partitionId, fromReplica, toReplica, message };
    const envelope: { -readonly [K in keyof RaftEnvelope]: RaftEnvelope[K] } = bare;
    if (traceparents !== undefined) envelope.traceparents = traceparents;
    if (payloads !== undefined) {
      envelope.payloads = payloads;
      envelope.sources = sources;
    } else if (isQuiesce) envelope.isQuiesce = true;
    return envelope;
  }

  #route(end: number): Route {
    const reader = this.#reader;
    let partitionId = 0;
    let fromReplica = 0;
    let toReplica = 0;
    while (reader.at < end) {
      const tag = reader.readTag();
      if (tag === PEER_ROUTE_TOPIC_ID_TAG) partitionId = reader.readSafeInteger();
      else if (tag === PEER_ROUTE_SOURCE_REPLICA_ID_TAG) fromReplica = reader.readSafeInteger();
      else if (tag === PEER_ROUTE_TARGET_REPLICA_ID_TAG) toReplica = reader.readSafeInteger();
      else reader.skip(UNKNOWN_DEPTH_MAX);
    }
    if (reader.at > end) throw malformed("a field is longer than its message");
    return { partitionId, fromReplica, toReplica };
  }

  /** Enters a length-delimited field. @param limit the end of the message that contains it */
  #end(limit: number): number {
    const end = this.#reader.enterSized();
    if (end > limit) throw malformed("a field is longer than its message");
    return end;
  }

  #sized(limit: number): Uint8Array {
    const end = this.#end(limit);
    const found = this.#reader.bytes.subarray(this.#reader.at, end);
    this.#reader.at = end;
    return found;
  }
}

type Route = Pick<RaftEnvelope, "partitionId" | "fromReplica" | "toReplica">;

const NO_ROUTE: Route = { partitionId: 0, fromReplica: 0, toReplica: 0 };

/** @throws MESSAGE_INVALID unless each payload matches its CRC */
function checkedSources(
  payloads: readonly Uint8Array[] = [],
  crcs: Uint8Array | undefined,
  buffer: PooledBuffer | undefined,
): PayloadSource[] | undefined {
  if ((crcs?.length ?? 0) !== CRC_BYTES * payloads.length) {
    throw malformed("the number of CRCs does not match the number of payloads");
  }
  if (crcs === undefined) return undefined;
  return payloads.map((payload, number) => {
    const crc = crc32(payload);
    if (crc !== readU32(crcs, CRC_BYTES * number)) {
      throw malformed(`payload ${number} does not match its CRC`);
    }
    return { crc, buffer };
  });
}

/** There are thousands of frames, so they are not encoded by the library. */
export function encodeCopyPiece({ firstOffset, frames, progress }: CopyPiece): Encoded {
  let byteLength = numberBytes(firstOffset);
  let splicedBytes = 0;
  for (const frame of progress === undefined ? frames : [...frames, progress]) {
    byteLength += fieldBytes(frame.length);
    if (frame.length >= SPLICED_BYTES_MIN) splicedBytes += frame.length;
  }
  const writer = new PieceWriter(byteLength - splicedBytes);
  writer.at = writeVarintField(
    writer.room,
    0,
    PEER_COPY_RANGE_RESPONSE_FIRST_OFFSET_TAG,
    firstOffset,
  );
  for (const frame of frames) {
    writer.tag(PEER_COPY_RANGE_RESPONSE_FRAMES_TAG, frame.length);
    writer.putOrSplice(frame);
  }
  if (progress !== undefined) {
    writer.tag(PEER_COPY_RANGE_RESPONSE_PROGRESS_TAG, progress.length);
    writer.putOrSplice(progress);
  }
  return { parts: writer.finish(), byteLength };
}

/** Frames are views. @throws MESSAGE_INVALID */
export function decodeCopyPiece(bytes: Uint8Array): CopyPiece {
  const reader = new WireReader();
  reader.open(bytes);
  let firstOffset = 0;
  let progress: Uint8Array | undefined;
  const frames: Uint8Array[] = [];
  while (reader.at < bytes.length) {
    const tag = reader.readTag();
    if (tag === PEER_COPY_RANGE_RESPONSE_FRAMES_TAG) frames.push(reader.readBytes());
    else if (tag === PEER_COPY_RANGE_RESPONSE_FIRST_OFFSET_TAG)
      firstOffset = reader.readSafeInteger();
    else if (tag === PEER_COPY_RANGE_RESPONSE_PROGRESS_TAG) progress = reader.readBytes();
    else reader.skip(UNKNOWN_DEPTH_MAX);
  }
  return { firstOffset, frames, ...(progress?.length && { progress }) };
}

/* The messages of PeerService, and what `cluster/` has for them. */

export function encodeMessage<D extends DescMessage>(
  desc: D,
  fields: MessageInitShape<D>,
): Uint8Array {
  return toBinary(desc, create(desc, fields));
}

export function toJoinRequest(message: wire.JoinRequest): JoinRequest {
  const { serverId: nodeId, address, zone, version, featureLevel, clusterId } = message;
  const folderNonce = Buffer.from(message.folderNonce).toString("hex");
  return { nodeId, address, zone, version, featureLevel, clusterId, folderNonce };
}

export function fromJoinRequest(
  { nodeId: serverId, folderNonce, ...same }: JoinRequest,
  processNonce: bigint,
) {
  return { ...same, serverId, folderNonce: fromHex(folderNonce), processNonce };
}

export function toJoinAnswer(message: wire.JoinResponse): JoinAnswer {
  return {
    clusterId: message.clusterId,
    clusterReplicaId: toSafe(message.clusterReplicaId),
    members: message.members.map(({ serverId, address, clusterReplicaId }) => ({
      nodeId: serverId,
      address,
      clusterReplicaId: toSafe(clusterReplicaId),
    })),
  };
}

export function fromJoinAnswer(answer: JoinAnswer) {
  return {
    clusterId: answer.clusterId,
    clusterReplicaId: BigInt(answer.clusterReplicaId),
    members: answer.members.map(({ nodeId, address, clusterReplicaId }) => ({
      serverId: nodeId,
      address,
      clusterReplicaId: BigInt(clusterReplicaId),
    })),
  };
}

export function toCopyRequest(message: wire.CopyRangeRequest): CopyRequest {
  return {
    partitionId: toSafe(message.route?.topicId ?? 0n),
    fromReplica: toSafe(message.route?.sourceReplicaId ?? 0n),
    toReplica: toSafe(message.route?.targetReplicaId ?? 0n),
    firstOffset: toSafe(message.firstOffset),
    endOffset: toSafe(message.endOffset),
    ...(message.snapshotIndex > 0n && { snapshotIndex: toSafe(message.snapshotIndex) }),
  };
}

export function fromRoute({ partitionId, fromReplica, toReplica }: Route) {
  return {
    topicId: BigInt(partitionId),
    sourceReplicaId: BigInt(fromReplica),
    targetReplicaId: BigInt(toReplica),
  };
}

export function fromVitals({
  fitness,
  syncMs,
  bytesPerSecond,
  unreached,
  isFull,
  isStale = false,
  roomBytes = Number.POSITIVE_INFINITY,
  spareBytes = Number.POSITIVE_INFINITY,
  syncLatencyMs,
}: Vitals) {
  return {
    fitness,
    syncMs: BigInt(syncMs),
    bytesPerSecond: BigInt(bytesPerSecond),
    unreachedServerIds: [...unreached],
    diskFull: isFull,
    isStale,
    ...(Number.isFinite(roomBytes) && { roomBytes: BigInt(roomBytes) }),
    ...(Number.isFinite(spareBytes) && { spareBytes: BigInt(spareBytes) }),
    ...(syncLatencyMs !== undefined && { syncLatencyMs: BigInt(syncLatencyMs) }),
  };
}

function toVitals({
  fitness,
  syncMs,
  bytesPerSecond,
  unreachedServerIds,
  diskFull,
  isStale,
  roomBytes,
  spareBytes,
  syncLatencyMs,
}: wire.Vitals): Vitals {
  return {
    fitness,
    syncMs: Number(syncMs),
    bytesPerSecond: Number(bytesPerSecond),
    unreached: unreachedServerIds,
    isFull: diskFull,
    ...(isStale && { isStale }),
    ...(roomBytes !== undefined && { roomBytes: Number(roomBytes) }),
    ...(spareBytes !== undefined && { spareBytes: Number(spareBytes) }),
    ...(syncLatencyMs !== undefined && { syncLatencyMs: Number(syncLatencyMs) }),
  };
}

function toHold({ topic, group, bytes }: wire.RetentionHold) {
  return { topic, group, bytes: Number(bytes) };
}

function toSlowDisk({ directory, syncMs, isStalled }: wire.SlowDisk): SlowDisk {
  return { directory, syncMs: Number(syncMs), isStalled };
}

export function fromServerReport(report: ServerReport) {
  const { isReady, disk, certificateExpireMs = 0, downNodes, behind, load } = report;
  return {
    isReady,
    ...(disk && { disk: toDiskMessage(disk) }),
    certificateExpireMs: BigInt(certificateExpireMs),
    expiringAuthorities: [...(report.expiringAuthorities ?? [])],
    renewalProblems: [...(report.renewalProblems ?? [])],
    isStale: report.isStale === true,
    bootstrapsAlone: report.bootstrapsAlone === true,
    isAddressClaimed: report.isAddressClaimed === true,
    ...(report.hold && { retentionHold: { ...report.hold, bytes: BigInt(report.hold.bytes) } }),
    ...(report.slowDisk && {
      slowDisk: { ...report.slowDisk, syncMs: BigInt(report.slowDisk.syncMs) },
    }),
    downServerIds: [...downNodes],
    leaderless: fromTopicSet(report.leaderless),
    underReplicated: fromTopicSet(report.underReplicated),
    behind: behind.map(({ nodeId, replicas, entries, bytes, topicIds = [] }) => ({
      serverId: nodeId,
      replicas,
      entries: BigInt(entries),
      ...(bytes !== undefined && { bytes: BigInt(bytes) }),
      topicIds: topicIds.map(BigInt),
    })),
    catalogueIndex: BigInt(report.catalogue?.index ?? 0),
    catalogueHash: report.catalogue?.hash ?? "",
    diverged: [...(report.diverged ?? [])],
    disagreements: (report.disagreements ?? []).map((one) => ({
      ...one,
      nodeIds: [...one.nodeIds],
    })),
    ...(report.quarantined && { quarantined: fromTopicSet(report.quarantined) }),
    ...(load && { load: toLoadMessage(load) }),
    compacted: (report.compacted ?? []).map(
      ({ replicaId, cleanOffset, abortedErasedEnd, keysErasedOffset }) => ({
        replicaId: BigInt(replicaId),
        cleanOffset: BigInt(cleanOffset),
        erasedEnd: BigInt(abortedErasedEnd),
        keysErasedOffset: BigInt(keysErasedOffset),
      }),
    ),
    stoppedGroups: report.stoppedGroups.map(({ topic, group }) => ({ topic, group })),
    failedGroups: [...(report.failedGroups ?? [])],
    archiveFailure: report.archiveFailure ?? "",
    ...(report.archive && { archive: fromArchiveReport(report.archive) }),
    missingTopics: [...(report.missingTopics ?? [])],
    ...(report.tolerance && { tolerance: report.tolerance }),
    oldTransactions: [...(report.oldTransactions ?? [])],
    overdueMaintenance: [...(report.overdueMaintenance ?? [])],
    unindexedVoterCount: report.unindexedVoterCount ?? 0,
    keyIndexBuilds: (report.keyIndexBuilds ?? []).map(({ topic, remainingRecords }) => ({
      topic,
      remainingRecords: BigInt(remainingRecords),
    })),
  };
}

export function toServerReport(message: wire.ReportResponse): ServerReport {
  const { isReady, disk, certificateExpireMs, downServerIds, behind, load } = message;
  return {
    isReady,
    disk: fromDiskMessage(disk),
    certificateExpireMs: certificateExpireMs === 0n ? undefined : Number(certificateExpireMs),
    ...(message.expiringAuthorities.length > 0 && {
      expiringAuthorities: message.expiringAuthorities,
    }),
    ...(message.renewalProblems.length > 0 && { renewalProblems: message.renewalProblems }),
    ...(message.isStale && { isStale: true }),
    ...(message.bootstrapsAlone && { bootstrapsAlone: true }),
    ...(message.isAddressClaimed && { isAddressClaimed: true }),
    ...(message.retentionHold && { hold: toHold(message.retentionHold) }),
    ...(message.slowDisk && { slowDisk: toSlowDisk(message.slowDisk) }),
    downNodes: downServerIds,
    leaderless: toTopicSet(message.leaderless),
    underReplicated: toTopicSet(message.underReplicated),
    behind: behind.map(({ serverId, replicas, entries, bytes, topicIds }) => ({
      nodeId: serverId,
      replicas,
      entries: Number(entries),
      ...(bytes !== undefined && { bytes: Number(bytes) }),
      ...(topicIds.length > 0 && { topicIds: topicIds.map(toSafe) }),
    })),
    ...(message.catalogueHash !== "" && {
      catalogue: { index: toSafe(message.catalogueIndex), hash: message.catalogueHash },
    }),
    ...(message.diverged.length > 0 && { diverged: message.diverged }),
    ...(message.disagreements.length > 0 && {
      disagreements: message.disagreements.map(({ topic, nodeIds, hasMajority }) => ({
        topic,
        nodeIds,
        hasMajority,
      })),
    }),
    ...(message.quarantined && { quarantined: toTopicSet(message.quarantined) }),
    load: fromLoadMessage(load),
    compacted: message.compacted.map(({ replicaId, cleanOffset, erasedEnd, keysErasedOffset }) => ({
      replicaId: toSafe(replicaId),
      cleanOffset: toSafe(cleanOffset),
      abortedErasedEnd: toSafe(erasedEnd),
      keysErasedOffset: toSafe(keysErasedOffset),
    })),
    stoppedGroups: message.stoppedGroups.map(({ topic, group }) => ({ topic, group })),
    ...(message.failedGroups.length > 0 && {
      failedGroups: message.failedGroups.map(({ topic, group }) => ({ topic, group })),
    }),
    ...(message.archiveFailure !== "" && { archiveFailure: message.archiveFailure }),
    ...(message.archive && { archive: toArchiveReport(message.archive) }),
    ...(message.missingTopics.length > 0 && { missingTopics: message.missingTopics }),
    ...(message.tolerance && { tolerance: toTolerance(message.tolerance) }),
    ...(message.oldTransactions.length > 0 && { oldTransactions: message.oldTransactions }),
    ...(message.overdueMaintenance.length > 0 && {
      overdueMaintenance: message.overdueMaintenance,
    }),
    ...(message.unindexedVoterCount > 0 && { unindexedVoterCount: message.unindexedVoterCount }),
    ...(message.keyIndexBuilds.length > 0 && {
      keyIndexBuilds: message.keyIndexBuilds.map(({ topic, remainingRecords }) => ({
        topic,
        remainingRecords: Number(remainingRecords),
      })),
    }),
  };
}

function toTolerance({ servers, zones, limitedBy }: FailureTolerance): FailureTolerance {
  return { servers, zones, limitedBy };
}

function fromArchiveReport(report: ArchiveReport) {
  const { verifiedCount, oldestVerifiedUs = 0, damagedCount, overdueCount, damage = "" } = report;
  const oldest = BigInt(Math.floor(oldestVerifiedUs));
  const cut = report.cut && { cut: toCutMessage(report.cut) };
  return {
    verifiedCount,
    oldestVerifiedUs: oldest,
    damagedCount,
    overdueCount,
    damage,
    retentionMissing: report.retentionMissing,
    ...cut,
  };
}

function toArchiveReport(message: wire.ArchiveReport): ArchiveReport {
  const { verifiedCount, damagedCount, overdueCount, damage } = message;
  const oldestVerifiedUs = verifiedCount === 0 ? undefined : Number(message.oldestVerifiedUs);
  return {
    verifiedCount,
    oldestVerifiedUs,
    damagedCount,
    overdueCount,
    damage: damage || undefined,
    retentionMissing: message.retentionMissing,
    ...(message.cut && { cut: toCutReport(message.cut) }),
  };
}

function fromTopicSet({ topicIds, count }: TopicSet) {
  return { topicIds: topicIds.map(BigInt), count };
}

function toTopicSet({ topicIds = [], count = 0 }: Partial<wire.TopicSet> = {}): TopicSet {
  return { topicIds: topicIds.map(toSafe), count };
}

/** @throws MESSAGE_INVALID */
function toSafe(value: bigint): number {
  if (value > BigInt(Number.MAX_SAFE_INTEGER)) throw malformed("a number is above 2^53-1");
  return Number(value);
}

function fromHex(text: string): Uint8Array<ArrayBuffer> {
  if (!/^(?:[0-9a-f]{2})*$/.test(text)) throw new UnfitValueError(`Cannot send "${text}" as bytes`);
  return Buffer.from(text, "hex");
}
