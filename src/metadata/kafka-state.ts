import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import { KafkaGroups } from "./kafka-groups.ts";
import { MemberAddresses } from "./member-addresses.ts";

/** The part of the catalogue that only Kafka's protocol needs. It exists from feature level 10 on. */
export class KafkaState {
  readonly groups = new KafkaGroups();
  /** The setting `kafka-advertise` of the members. */
  readonly addresses = new MemberAddresses();

  write(writer: ByteWriter): void {
    this.addresses.write(writer);
    this.groups.write(writer);
  }

  static read(reader: ByteReader): KafkaState {
    const state = new KafkaState();
    state.addresses.read(reader);
    state.groups.read(reader);
    return state;
  }
}
