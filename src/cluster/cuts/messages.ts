/* The requests of PeerService.CallCuts: `[tag u8]` and the fields. What a kind of request holds never changes. */
import { type Decoded, FLAG, INTEGER, listOf, optional, struct, TEXT } from "../../base/codec.ts";
import { TRANSACTION_KEY } from "../../topics/transactions/commands.ts";
import { CUT_PIECE } from "../../topics/transactions/cut.ts";
import { PeerProtocol, type RequestIn, type ResponseIn } from "../peers/protocol.ts";

const NUMBERS = listOf(INTEGER);
const NOTHING = struct({});

const SURVEY = struct({
  /** The number of the clients' partitions that this server leads. */
  ledCount: INTEGER,
  /** Its replicas that transactions have used or read. The continuous archive has their records below `archivedEnd`. */
  used: listOf(struct({ id: INTEGER, isLed: FLAG, lastUseUs: INTEGER, archivedEnd: INTEGER })),
});

export type CutSurvey = Decoded<typeof SURVEY>;

/** For the fields that are not described here, see `CutPartition`. */
const MARKED_REPLICA = struct({
  id: INTEGER,
  name: TEXT,
  replicaId: INTEGER,
  term: INTEGER,
  lastUseUs: INTEGER,
  isInput: FLAG,
  /** Set if the replica has led its partition from the hold to the mark. */
  led: optional(
    struct({
      /** There are two while the voters change. */
      voterSets: listOf(NUMBERS),
      isQuiet: FLAG,
      logEndOffset: INTEGER,
      /** The coordinators of its open transactions. */
      coordinatorIds: NUMBERS,
      /** The numbers of the transactions that it has committed as their coordinator, and that a participant may lack. */
      committed: NUMBERS,
    }),
  ),
});

export type MarkedReplica = Decoded<typeof MARKED_REPLICA>;

export const CUT_CALLS = {
  survey: { tag: 1, request: NOTHING, response: SURVEY },
  hold: { tag: 2, request: struct({ cutId: INTEGER }), response: NOTHING },
  /** The response is absent if the hold has timed out. */
  mark: {
    tag: 3,
    request: struct({ cutId: INTEGER }),
    response: optional(
      struct({ timeUs: INTEGER, nextTopicId: INTEGER, replicas: listOf(MARKED_REPLICA) }),
    ),
  },
  /** Gives the outcomes of the open transactions. The server frees the states of all partitions but the named ones. */
  resolve: {
    tag: 4,
    request: struct({ cutId: INTEGER, committed: listOf(TRANSACTION_KEY), names: listOf(TEXT) }),
    response: NOTHING,
  },
  read: {
    tag: 5,
    request: struct({ cutId: INTEGER, name: TEXT, position: INTEGER }),
    response: optional(CUT_PIECE),
  },
} as const;

export type CutCall = keyof typeof CUT_CALLS;
export type RequestOf<K extends CutCall> = RequestIn<typeof CUT_CALLS, K>;
export type ResponseOf<K extends CutCall> = ResponseIn<typeof CUT_CALLS, K>;
export type CutHandlers = { readonly [K in CutCall]: (request: RequestOf<K>) => ResponseOf<K> };

export const CUT_PROTOCOL = new PeerProtocol(CUT_CALLS);
