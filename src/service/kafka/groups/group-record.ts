import { bytesEqual } from "../../../base/bytes.ts";
import type { GroupParts, KafkaGroupChange } from "../../../metadata/kafka-groups.ts";

/** The key of the part that describes the group itself. All other keys are the IDs of members. */
export const HEADER_KEY = "";

const DELETED = new Uint8Array(0);

type Save = (change: Omit<KafkaGroupChange, "group">) => Promise<void>;

/**
 * The stored form of one group. A state machine changes it synchronously, and {@link flush} writes the parts that
 * differ. One write is in flight at a time, and each is atomic, so the catalogue always has a state that once existed.
 */
export class GroupRecord {
  readonly #parts: Map<string, Uint8Array>;
  readonly #save: Save;
  readonly #changed = new Set<string>();
  /** A write has failed, perhaps with an unknown outcome, so the next one replaces all parts. */
  #isUnknown = false;
  #writing: Promise<void> | undefined;
  #next: Promise<void> | undefined;

  constructor(save: Save, parts?: GroupParts) {
    this.#save = save;
    this.#parts = new Map(parts);
  }

  get parts(): GroupParts {
    return this.#parts;
  }

  get isStored(): boolean {
    return !this.#needsWrite && this.#writing === undefined;
  }

  get #needsWrite(): boolean {
    return this.#isUnknown || this.#changed.size > 0;
  }

  putMember(memberId: string, value: Uint8Array): void {
    this.#put(memberId, value);
  }

  /** The header is deleted with the last member. */
  deleteMember(memberId: string): void {
    if (this.#parts.delete(memberId)) this.#changed.add(memberId);
    if (this.#parts.size === 1 && this.#parts.delete(HEADER_KEY)) this.#changed.add(HEADER_KEY);
  }

  /** Does nothing while no member is stored. */
  putHeader(value: Uint8Array): void {
    if (this.#parts.size > 0) this.#put(HEADER_KEY, value);
  }

  /** Resolves when all earlier changes are stored. */
  flush(): Promise<void> {
    if (!this.#needsWrite) return this.#writing ?? Promise.resolve();
    const write = () => {
      this.#next = undefined;
      this.#writing = this.#write().finally(() => {
        this.#writing = undefined;
      });
      return this.#writing;
    };
    this.#next ??= (this.#writing ?? Promise.resolve()).then(write, write);
    return this.#next;
  }

  #put(key: string, value: Uint8Array): void {
    const before = this.#parts.get(key);
    if (before !== undefined && bytesEqual(before, value)) return;
    this.#parts.set(key, value);
    this.#changed.add(key);
  }

  async #write(): Promise<void> {
    const replaces = this.#isUnknown;
    const keys = replaces ? this.#parts.keys() : this.#changed;
    const parts = Array.from(keys, (key) => ({ key, value: this.#parts.get(key) ?? DELETED }));
    this.#changed.clear();
    this.#isUnknown = false;
    try {
      await this.#save({ replaces, parts });
    } catch (error) {
      this.#isUnknown = true;
      throw error;
    }
  }
}
