// @runtimes node

import assert from "node:assert/strict";
import { test } from "node:test";
import { withoutSignature } from "../../../scripts/build/mach-o.ts";

// test/system/install/archives.test.ts checks the real executables.

/** A header, the segment __LINKEDIT from byte 200 on with 56 bytes of symbols, and a signature of 44 bytes. */
function executable(isSigned: boolean): Buffer {
  const file = Buffer.alloc(isSigned ? 300 : 256, 0xaa).fill(0, 0, 200);
  const put = (at: number, ...words: number[]) =>
    file.set(Buffer.from(Uint32Array.from(words).buffer), at);
  put(0, 0xfeedfacf, 0x01000007, 3, 2, isSigned ? 2 : 1, isSigned ? 88 : 72);
  put(32, 0x19, 72);
  file.write("__LINKEDIT", 40);
  put(72, 200, 0, file.length - 200);
  if (isSigned) put(104, 0x1d, 16, 256, 44);
  return file;
}

test("without its signature, an executable equals one that was never signed", () => {
  assert.deepEqual(withoutSignature(executable(true)), executable(false));
  assert.deepEqual(withoutSignature(executable(false)), executable(false));
});

test("a file with another layout is refused", () => {
  assert.throws(() => withoutSignature(Buffer.alloc(300)), /not a thin Mach-O file/);
  const early = executable(true);
  early.writeUInt32LE(150, 112);
  assert.throws(() => withoutSignature(early), /not the last part/);
});
