/*
 * A consistent cut across partitions. ADR 63 gives the reasons.
 *
 * | step | file | what happens |
 * | --- | --- | --- |
 * | 1 | this file | One server finds out which others respond, so that no hold waits for a failed one. |
 * | 2 | `cut-participant.ts` | Each server holds back the commands of transactions. |
 * | 3 | `cut-participant.ts` | Each server marks its partitions (`cut-capture.ts`), and resumes. |
 * | 4 | `combine-marks.ts` | The leaders are confirmed, and the coordinators' decisions are collected. |
 * | 5 | `topics/backup/cut-state.ts` | When a captured state is read, its open transactions get these outcomes. |
 * | 6 | `archive/cuts/cut-writer.ts` | The states and the cut are written to the archive. |
 * | 7 | `archive/cuts/cut-choice.ts`, `cut-plan.ts` | A restore selects a cut, and the records of each partition. |
 */
import { ProglogError } from "../../base/errors.ts";
import { waitFor } from "../../base/wait.ts";
import type {
  ClusterCuts,
  CutPiece,
  CutRequest,
  PieceRequest,
  TakenCut,
} from "../../topics/transactions/cut.ts";
import type { LocalNode } from "../local-node.ts";
import { joinTag, splitTag } from "../peers/protocol.ts";
import { combineMarks } from "./combine-marks.ts";
import { CutParticipant, HOLD_MS_MAX } from "./cut-participant.ts";
import {
  CUT_PROTOCOL,
  type CutCall,
  type CutHandlers,
  type CutSurvey,
  type RequestOf,
  type ResponseOf,
} from "./messages.ts";

/** The other half of a hold is for sending the marks. */
const HOLD_CALL_MS_MAX = HOLD_MS_MAX / 2;
const CALL_MS_MAX = 5_000;

/** After a caller's cut, the next one is refused for this multiple of its duration for each server. Callers thus cannot stall transactions. */
const REST_FACTOR = 10;

/** Takes cuts, and takes part in those of other servers. */
export class Cuts implements ClusterCuts {
  readonly #node: LocalNode;
  readonly #participant: CutParticipant;
  #restEndMs = Number.NEGATIVE_INFINITY;
  #isClosed = false;

  constructor(node: LocalNode) {
    this.#node = node;
    this.#participant = new CutParticipant(node);
  }

  async take(request: CutRequest = {}): Promise<TakenCut | undefined> {
    const { catalogue, clock } = this.#node;
    const { isVisible = () => true } = request;
    // The transactions of other topics must not show, and a caller without any must not pause them.
    const needsCut = ({ id, lastUseUs }: CutSurvey["used"][number]) => {
      const entry = catalogue.state.byId(id);
      return lastUseUs > 0 && entry !== undefined && isVisible(entry.name);
    };
    let surveys = await this.survey();
    const isNeeded = () => [...surveys.values()].some(({ used }) => used.some(needsCut));
    const isUnknown = () => !isNeeded() && this.#participantIds().some((id) => !surveys.has(id));
    if (isUnknown()) surveys = await this.survey(CALL_MS_MAX);
    if (isUnknown())
      throw new ProglogError("TRANSACTION_PENDING", "Cannot take a cut: a server does not respond");
    if (!isNeeded()) return undefined;
    const beginMs = clock.monotonicMs();
    if (beginMs < this.#restEndMs)
      throw new ProglogError(
        "TRANSACTION_PENDING",
        "Cannot take a cut: another one has just been taken",
      );
    this.#restEndMs = Number.POSITIVE_INFINITY;
    try {
      return await this.takeOn(surveys.keys(), request);
    } finally {
      const endMs = clock.monotonicMs();
      this.#restEndMs = endMs + REST_FACTOR * surveys.size * Math.min(endMs - beginMs, HOLD_MS_MAX);
    }
  }

  /** Step 1. @returns the responses by server */
  async survey(timeoutMs = HOLD_CALL_MS_MAX): Promise<ReadonlyMap<string, CutSurvey>> {
    return await this.#askAll(this.#participantIds(), "survey", {}, timeoutMs);
  }

  #participantIds(): string[] {
    const { catalogue, directory } = this.#node;
    const nodeIds = catalogue.state.members().map(({ nodeId }) => nodeId);
    return nodeIds.filter((nodeId) => directory.isUp(nodeId) !== false);
  }

  /** Steps 2 to 4, with the servers that have responded to a survey. */
  async takeOn(
    nodeIds: Iterable<string>,
    { isVisible = () => true, isWanted = () => true }: CutRequest,
  ): Promise<TakenCut> {
    const { catalogue, clock, random } = this.#node;
    const cutId = random.safeInteger();
    const held = await this.#askAll(nodeIds, "hold", { cutId }, HOLD_CALL_MS_MAX);
    const heldUs = Math.floor(clock.wallUs());
    const marks = await this.#askAll(held.keys(), "mark", { cutId });
    const { partitions: all, committed } = combineMarks(
      [...marks].flatMap(([nodeId, { replicas }]) => replicas.map((one) => ({ ...one, nodeId }))),
    );
    const partitions = all.filter(({ name }) => isVisible(name));
    const wanted = partitions.filter((one) => one.lastUseUs > 0 && isWanted(one));
    await Promise.all(
      Array.from(marks.keys(), (nodeId) => {
        const names = wanted.filter((one) => one.nodeId === nodeId).map(({ name }) => name);
        return this.#ask(nodeId, "resolve", { cutId, committed, names });
      }),
    );
    const { clusterId, nextTopicId } = catalogue.state;
    return {
      id: cutId,
      clusterId,
      timeUs: Math.max(heldUs, ...Array.from(marks.values(), ({ timeUs }) => timeUs)),
      nextTopicId: Math.max(nextTopicId, ...Array.from(marks.values(), (one) => one.nextTopicId)),
      partitions,
      hasHidden: [...all, ...catalogue.state.clientEntries()].some(({ name }) => !isVisible(name)),
    };
  }

  async read({ nodeId, ...request }: PieceRequest): Promise<CutPiece | undefined> {
    const { catalogue } = this.#node;
    if (catalogue.state.member(nodeId) === undefined) return undefined;
    return await this.#ask(nodeId, "read", request);
  }

  /** See `PeerHost.callCuts`. */
  serve(bytes: Uint8Array): Promise<Uint8Array> {
    return CUT_PROTOCOL.serve(splitTag(bytes), (kind, request) => this.#serveHere(kind, request));
  }

  close(): void {
    this.#isClosed = true;
    this.#participant.close();
  }

  /** @returns the responses that have arrived in time */
  async #askAll<K extends CutCall>(
    nodeIds: Iterable<string>,
    kind: K,
    request: RequestOf<K>,
    timeoutMs = CALL_MS_MAX,
  ) {
    const responses = new Map<string, NonNullable<ResponseOf<K>>>();
    const ask = async (nodeId: string) => {
      const response = await this.#ask(nodeId, kind, request);
      if (response) responses.set(nodeId, response);
    };
    await waitFor(this.#node.clock, timeoutMs, Promise.all(Array.from(nodeIds, ask)));
    // A server that holds only from now on must not be asked to mark.
    return new Map(responses);
  }

  /** @returns undefined if the call fails */
  async #ask<K extends CutCall>(
    nodeId: string,
    kind: K,
    request: RequestOf<K>,
  ): Promise<ResponseOf<K> | undefined> {
    const { logger, peers, server } = this.#node;
    try {
      if (nodeId === server.nodeId) return this.#serveHere(kind, request);
      return await CUT_PROTOCOL.call(kind, request, (encoded) =>
        peers.callCuts(nodeId, joinTag(encoded), { timeoutMs: CALL_MS_MAX }),
      );
    } catch (error) {
      if (!(error instanceof ProglogError)) throw error;
      logger.debug("A server does not take part in a cut", { peer: nodeId, why: error.message });
      return undefined;
    }
  }

  #serveHere<K extends CutCall>(kind: K, request: RequestOf<K>): ResponseOf<K> {
    if (this.#isClosed) throw new ProglogError("DRAINING", "The server is stopping");
    const handlers: CutHandlers = this.#participant;
    return handlers[kind](request);
  }
}
