/* Compresses the closed segments of a topic with the setting `compression`. Each replica does so for its own files. */
import type { SegmentInfo } from "../../storage/log-types.ts";
import type { StoredPartition } from "../reading/reader.ts";
import { type CompactionHost, repairing } from "./compactor.ts";

/** A segment with a smaller uncompressed part is not worth rewriting. */
const UNCOMPRESSED_PART_MIN = 1 / 16;

export class Compressor {
  readonly #topic: StoredPartition;
  readonly #mayReplace: () => boolean;

  /** @param mayReplace false while the files may not change, since they are ahead of the state */
  constructor(topic: StoredPartition, mayReplace: () => boolean) {
    this.#topic = topic;
    this.#mayReplace = mayReplace;
  }

  /** The oldest segment to compress that has records at or after `offset`. */
  nextFrom(offset: number): SegmentInfo | undefined {
    const { log, state } = this.#topic;
    if (state.settings.compression !== 1 || state.isRestoring || !this.#mayReplace())
      return undefined;
    const from = Math.max(offset, state.startOffset);
    return log.segments().find(({ batches, isOpen, nextOffset, storeBytes }) => {
      const uncompressedBytes = batches?.uncompressedBytes ?? storeBytes;
      return !isOpen && nextOffset > from && uncompressedBytes > UNCOMPRESSED_PART_MIN * storeBytes;
    });
  }

  /** @throws as `Compactor.run` */
  async compress({ base, nextOffset }: SegmentInfo, host: CompactionHost): Promise<void> {
    const rewriting = {
      isRemoved: () => false,
      compresses: true,
      pace: (bytes: number) => host.pace(bytes),
      mayReplace: this.#mayReplace,
    };
    await host.withRoom(async () => {
      await repairing(this.#topic, () => this.#topic.log.rewrite(base, nextOffset, rewriting));
      await host.save();
    });
  }
}
