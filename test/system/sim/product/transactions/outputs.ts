import type { ActorContext } from "../actor-context.ts";
import { describe, type Entry, type TopicHistory } from "../history.ts";
import type { Sent } from "../ledger.ts";

/** Checks that a pipeline commits exactly one output for each committed input. */
export class Outputs {
  readonly #world: ActorContext;
  /** The committed output of each input, by their IDs. */
  readonly #committed = new Map<string, string>();

  constructor(world: ActorContext) {
    this.#world = world;
  }

  /** Registers the output of one attempt to process an input. */
  add({ content }: Entry, topic: string, key = ""): Sent {
    const sent = this.#world.ledger.add(topic, key);
    sent.condition = () => {
      const other = this.#committed.get(content);
      this.#committed.set(content, sent.id);
      return other && `which duplicates ${other}: both are outputs of ${content}`;
    };
    return sent;
  }

  /** The ID of the committed output of an input. */
  of({ content }: Entry): string | undefined {
    return this.#committed.get(content);
  }

  /** The pipeline's group has finished these inputs. */
  verify(topic: TopicHistory, inputs: readonly Entry[]): void {
    const lost = inputs.find(({ content }) => !this.#committed.has(content));
    if (lost !== undefined)
      this.#world.report(`Lost input: ${describe(lost)} of ${topic} is finished without an output`);
  }
}
