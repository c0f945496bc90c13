import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import { listOf, struct, TEXT } from "../base/codec.ts";
import { KafkaGroups } from "./kafka-groups.ts";

/** An empty address means that Kafka's clients use the same one as all others. */
export const KAFKA_ADDRESS = struct({ nodeId: TEXT, address: TEXT });

const ADDRESSES = listOf(KAFKA_ADDRESS);

/** The part of the catalogue that only Kafka's protocol needs. It exists from feature level 10 on. */
export class KafkaState {
  readonly groups = new KafkaGroups();
  readonly #addresses = new Map<string, string>();

  /** The setting `kafka-advertise` of a member; empty if it has none. */
  addressOf(nodeId: string): string {
    return this.#addresses.get(nodeId) ?? "";
  }

  setAddress(nodeId: string, address: string): void {
    if (address === "") this.#addresses.delete(nodeId);
    else this.#addresses.set(nodeId, address);
  }

  /** Bytes: `[count varint]`, and a {@link KAFKA_ADDRESS} for each server that has one; then the groups. */
  write(writer: ByteWriter): void {
    const addresses = Array.from(this.#addresses, ([nodeId, address]) => ({ nodeId, address }));
    ADDRESSES.write(writer, addresses);
    this.groups.write(writer);
  }

  static read(reader: ByteReader): KafkaState {
    const state = new KafkaState();
    for (const { nodeId, address } of ADDRESSES.read(reader)) state.setAddress(nodeId, address);
    state.groups.read(reader);
    return state;
  }
}
