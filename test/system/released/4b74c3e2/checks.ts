import { createHash } from "node:crypto";
import type { Checks } from "../session.ts";

/*
 * Release 0.9.0, revision 4b74c3e2, wrote these fixtures at feature level 13. Both topics have compression. `crash.tar.gz` is
 * a data directory after SIGKILL. The server has compressed the first segment of `native`. `batches` has two batches of kcat
 * with each codec, of which the second was appended after the last checkpoint.
 */

/** For the opened data directory and for the restored archive. */
export const COMMON_CHECKS: Checks = {
  async *"the number and the SHA-256 of all records"(session) {
    for (const topic of ["native", "batches"]) {
      const lines = await session.cli("consume", topic, "--format", "%o %k %v\\n");
      yield `${lines.length} ${createHash("sha256").update(lines.join("\n")).digest("hex")}`;
    }
  },
  async *"a key in a stored batch"(session) {
    yield session.cli(
      "consume",
      "batches",
      "--key",
      "second-lz4",
      "--count",
      "1",
      "--format",
      "%o\\n",
    );
  },
};

export const OPENED_CHECKS: Checks = {};

export const RESTORED_CHECKS: Checks = {};
