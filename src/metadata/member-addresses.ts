import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import { listOf, struct, TEXT } from "../base/codec.ts";

/** An empty address means that the member has none of this kind. */
export const MEMBER_ADDRESS = struct({ nodeId: TEXT, address: TEXT });

const ADDRESSES = listOf(MEMBER_ADDRESS);

/** One kind of address that members can have in addition to their main one. */
export class MemberAddresses {
  readonly #addresses = new Map<string, string>();

  get size(): number {
    return this.#addresses.size;
  }

  /** Empty if the member has none. */
  of(nodeId: string): string {
    return this.#addresses.get(nodeId) ?? "";
  }

  set(nodeId: string, address: string): void {
    if (address === "") this.#addresses.delete(nodeId);
    else this.#addresses.set(nodeId, address);
  }

  /** Bytes: `[count varint]`, and a {@link MEMBER_ADDRESS} for each member that has one. */
  write(writer: ByteWriter): void {
    const addresses = Array.from(this.#addresses, ([nodeId, address]) => ({ nodeId, address }));
    ADDRESSES.write(writer, addresses);
  }

  read(reader: ByteReader): void {
    for (const { nodeId, address } of ADDRESSES.read(reader)) this.set(nodeId, address);
  }
}
