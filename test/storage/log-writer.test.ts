// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { SILENT_LOGGER } from "../../src/base/environment.ts";
import { toOffset } from "../../src/base/units.ts";
import { LogWriter } from "../../src/storage/log-writer.ts";
import { Segment } from "../../src/storage/segment.ts";
import { SimClock, settle } from "../../src/testing/sim-clock.ts";
import { simError } from "../../src/testing/sim-faults.ts";
import { SimFileSystem } from "../../src/testing/sim-file-system.ts";
import { makeRandom } from "../support/prng.ts";
import { rawFrames } from "../support/raw-log.ts";
import { DIR, utf8 } from "./fixture.ts";

test("a change that comes after the last write of a closed log found no space is made", async () => {
  const segment = new Segment({ fs: new SimFileSystem(makeRandom(1)), dir: DIR }, toOffset(0));
  const writing = Promise.withResolvers<void>();
  const options = { clock: new SimClock(), logger: SILENT_LOGGER };
  const writer = new LogWriter(options, () => writing.promise);
  writer.push({ segment, batch: rawFrames([utf8("pending")]) });
  await settle();
  const closing = writer.close(false);
  const dropping = writer.dropFrom(toOffset(0));
  writing.reject(simError("ENOSPC", "write", segment.store.path));
  await dropping;
  await closing;
  const changed = await Promise.race([writer.between(() => "made"), settle()]);
  assert.equal(changed, "made");
});
