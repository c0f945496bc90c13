import type { Node } from "../../../../src/cluster/node.ts";
import { CoreMessageType } from "../../../../src/raft/core.ts";
import { messageTerm, messageType } from "../../../../src/raft/core-messages.ts";
import type { RaftEnvelope } from "../../../../src/raft/state-machine.ts";
import type { Draw } from "../draw.ts";

/** Repeats the first snapshot of a term before later ones, as a network may. The replica has then copied records that are too new. */
export class LateSnapshots {
  readonly #draw: Draw;
  readonly #onRepeat: () => void;
  /** By replica and term. They outlast restarts of the receiver. */
  readonly #first = new Map<string, RaftEnvelope>();

  constructor(draw: Draw, onRepeat: () => void) {
    this.#draw = draw;
    this.#onRepeat = onRepeat;
  }

  attach({ work: { raft } }: Node): void {
    const receive = raft.receive.bind(raft);
    raft.receive = (fromNode, envelope) => {
      const { message, toReplica, payloads } = envelope;
      if (messageType(message) === CoreMessageType.snapshot && !payloads?.length) {
        const key = `${toReplica} ${messageTerm(message)}`;
        const first = this.#first.get(key);
        if (first === undefined) this.#first.set(key, envelope);
        else if (this.#draw.chance(0.4)) {
          this.#onRepeat();
          receive(fromNode, first);
        }
      }
      return receive(fromNode, envelope);
    };
  }
}
