import { ACCESS_COMMAND } from "../access/access-state.ts";
import { ByteReader, ByteWriter, MalformedBytesError, NewerFormatError } from "../base/bytes.ts";
import {
  type Codec,
  type CommandFormat,
  type CommandFormats,
  FLAG,
  INTEGER,
  kindOfTag,
  type OfKind,
  struct,
  TEXT,
} from "../base/codec.ts";
import { SERVER_ARCHIVE } from "./archive-state.ts";
import { KAFKA_GROUP_CHANGE } from "./kafka-groups.ts";
import { MEMBER_ADDRESS } from "./member-addresses.ts";
import { MEMBER_STATE, type MemberState, PLACES, SERVER } from "./members.ts";
import { SERVER_RETENTION } from "./retention-defaults.ts";
import { TOPIC_COMMANDS } from "./topic-commands.ts";

const COMMAND_VERSION = 2;

const PLACE = struct({ partitionId: INTEGER, placementVersion: INTEGER, places: PLACES });

/**
 * What the Raft entries of `_cluster` hold. Each begins
 *
 *     [version u8 = 2][kind u8][leader's clock, us since 1970: varint]
 *
 * and continues with the fields of its kind, in this order.
 *
 * Decoding is as strict as that of topic commands, for the same reason.
 */
const COMMANDS = {
  /** Begins a cluster with its first member, once. */
  found: [1, struct({ clusterId: TEXT, server: SERVER })],
  /** Takes a server in; repeated by a member it says where the member is now. */
  addServer: [2, struct({ server: SERVER })],
  updateServer: [3, serverUpdate()],
  /** `force`: also when it holds replicas. */
  removeServer: [4, struct({ nodeId: TEXT, force: FLAG })],
  ...TOPIC_COMMANDS,
  /** A topic's own setting has changed: how many servers shall hold it. 0: the default. */
  target: [7, struct({ topicId: INTEGER, replicationFactor: INTEGER })],
  /**
   * Says where all replicas of a partition shall be. For `_cluster` too, which has one on every member.
   * `placementVersion` is that of the placement that was planned from.
   */
  place: [8, PLACE],
  /**
   * A replica that was leaving belongs to its partition no more. `placementVersion` is that of the placement that it
   * leaves by: had it been wanted again since, it would not have left.
   */
  left: [9, struct({ partitionId: INTEGER, placementVersion: INTEGER, replicaId: INTEGER })],
  /** A replica is lost: it leaves, and its node gets another one, which plays the same part. */
  replace: [10, struct({ partitionId: INTEGER, placementVersion: INTEGER, replicaId: INTEGER })],
  /** Raises the level in force.  */
  raise: [11, struct({ featureLevel: INTEGER })],
  /** Changes who may do what. */
  access: [12, struct({ change: ACCESS_COMMAND })],
  /**
   * Later topics get ids as if so many had been made: fencing tokens rise with them, also those of topics that are
   * restored from another cluster.
   */
  skip: [13, struct({ topicsBefore: INTEGER })],
  /** Sets the address at which Kafka's clients reach a member. */
  kafkaAddress: [15, MEMBER_ADDRESS],
  /** Changes the stored membership of one of Kafka's consumer groups. */
  kafkaGroup: [16, KAFKA_GROUP_CHANGE],
  /** As `access`, from a leader whose clock is in doubt. Expired tokens are forgotten by `earliestUs`. */
  accessInDoubt: [24, struct({ earliestUs: INTEGER, change: ACCESS_COMMAND })],
  /** Says which continuous archive a member has. */
  archive: [17, SERVER_ARCHIVE],
  /** Says which default retention a member has. */
  retention: [25, SERVER_RETENTION],
  /** As `place`, and the partition is pinned until a `place` changes it. */
  pin: [26, PLACE],
  /** Sets the advertised address of a member's external listener. */
  externalAddress: [27, MEMBER_ADDRESS],
} as const satisfies CommandFormats;

/** A command before it has its entry, and with that the leader's clock. */
export type ProposedCatalogueCommand = OfKind<typeof COMMANDS>;
export type CatalogueCommand = ProposedCatalogueCommand & { readonly clockUs: number };
export type CommandOf<K extends keyof typeof COMMANDS> = OfKind<typeof COMMANDS, K>;

export function encodeCatalogueCommand(command: CatalogueCommand): Uint8Array {
  const [tag, fields]: CommandFormat = COMMANDS[command.kind];
  const writer = new ByteWriter().u8(COMMAND_VERSION).u8(tag).varint(command.clockUs);
  fields.write(writer, command);
  return writer.finish();
}

/** @throws MalformedBytesError when the payload is not exactly one known command */
export function decodeCatalogueCommand(payload: Uint8Array): CatalogueCommand {
  const reader = new ByteReader(payload);
  const version = reader.u8();
  if (version !== COMMAND_VERSION) {
    throw new NewerFormatError(`A cluster metadata command has the unknown version ${version}`);
  }
  const tag = reader.u8();
  const clockUs = reader.varint();
  const kind = kindOfTag(COMMANDS, tag, "A cluster metadata command");
  const fields = COMMANDS[kind][1].read(reader);
  if (reader.remaining > 0) {
    throw new MalformedBytesError(
      `A cluster metadata command has ${reader.remaining} trailing bytes`,
    );
  }
  return { kind, ...fields, clockUs } as CatalogueCommand;
}

interface ServerUpdate {
  readonly nodeId: string;
  readonly state?: MemberState | undefined;
  readonly zone?: string | undefined;
}

/** `[node id][fields u8][state, if bit 0][zone, if bit 1]`. */
function serverUpdate(): Codec<ServerUpdate> {
  const [hasState, hasZone] = [1, 2];
  return {
    write: (writer, { nodeId, state, zone }) => {
      writer.text(nodeId);
      writer.u8((state === undefined ? 0 : hasState) | (zone === undefined ? 0 : hasZone));
      if (state !== undefined) MEMBER_STATE.write(writer, state);
      if (zone !== undefined) writer.text(zone);
    },
    read: (reader) => {
      const nodeId = reader.text();
      const fields = reader.u8();
      if (fields > (hasState | hasZone)) {
        throw new NewerFormatError(`A server update has the unknown fields ${fields}`);
      }
      const state = (fields & hasState) === 0 ? undefined : MEMBER_STATE.read(reader);
      return { nodeId, state, zone: (fields & hasZone) === 0 ? undefined : reader.text() };
    },
  };
}
