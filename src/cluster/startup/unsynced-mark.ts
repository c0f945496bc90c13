import type { FileSystem } from "../../platform/file-system.ts";
import { readJson, writeJson } from "../../storage/atomic-file.ts";
import { namingPlatformErrors } from "../../storage/errors.ts";
import { UNSYNCED_NAME } from "../../storage/layout.ts";
import type { NodeSettings } from "../node-options.ts";

/**
 * A file in the data directory that exists while its journal is written without syncing. It has the id of the machine's
 * boot, and is removed at a clean stop. If a start finds it after another boot, a power cut may have lost the last
 * acknowledged records. After the same boot only the process had ended, and nothing is lost.
 */
export class UnsyncedMark {
  readonly #fs: FileSystem;
  readonly #sync: NodeSettings["sync"];
  /** Id of the machine's present boot; empty if the system has none. */
  readonly #bootId: string;
  /** True when the previous process may have ended without syncing its journal. */
  readonly wasFound: boolean;
  /** True when the last acknowledged records may be lost. */
  mayHaveLost: boolean;
  #isThere: boolean;

  /** To be called before the journal is opened. @throws DISK_FULL, DISK_FAILED */
  static async open(
    fs: FileSystem,
    bootId: string,
    sync: NodeSettings["sync"],
  ): Promise<UnsyncedMark> {
    const fields = await readJson(fs, UNSYNCED_NAME);
    const mark = new UnsyncedMark(fs, bootId, sync, fields);
    if (sync === "none" && !mark.wasFound) await mark.#write();
    return mark;
  }

  private constructor(
    fs: FileSystem,
    bootId: string,
    sync: NodeSettings["sync"],
    found: Awaited<ReturnType<typeof readJson>>,
  ) {
    this.#fs = fs;
    this.#bootId = bootId;
    this.#sync = sync;
    this.wasFound = found !== undefined;
    this.#isThere = this.wasFound;
    const isThisBoot = bootId !== "" && typeof found === "object" && found["bootId"] === bootId;
    this.mayHaveLost = this.wasFound && !isThisBoot;
  }

  /** Called when the journal is synced, and every replica here has everything again that it had acknowledged. */
  async settle(): Promise<void> {
    if (this.#sync === "always") await this.#remove();
    else if (this.mayHaveLost) await this.#write();
  }

  /** Called when the journal was closed with all writes synced. */
  async stopped(): Promise<void> {
    if (!this.mayHaveLost) await this.#remove();
  }

  async #write(): Promise<void> {
    await writeJson(this.#fs, UNSYNCED_NAME, { bootId: this.#bootId }, 0);
    this.#isThere = true;
    this.mayHaveLost = false;
  }

  async #remove(): Promise<void> {
    if (!this.#isThere) return;
    await namingPlatformErrors(`delete "${UNSYNCED_NAME}"`, () => this.#fs.remove(UNSYNCED_NAME));
    this.#isThere = false;
    this.mayHaveLost = false;
  }
}
