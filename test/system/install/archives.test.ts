// @tiers release
// @runtimes node
// @schedule own-process

import assert from "node:assert/strict";
import { hash } from "node:crypto";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { TARGETS } from "../../../scripts/build/compile.ts";
import { loadCommands } from "../../../scripts/build/mach-o.ts";
import { buildArchive, expectedFiles, filesIn } from "./archive-files.ts";
import { outside } from "./first-record.ts";

// Goal: every archive has the documented files, and no executable has a signature that its system would reject.

const SIGNATURE_CHECKS: Readonly<Record<string, (file: Buffer) => void>> = {
  "aarch64-apple-darwin": checkSignedMachO,
  "x86_64-apple-darwin": checkUnsignedMachO,
  "aarch64-pc-windows-msvc": checkUnsignedPe,
  "x86_64-pc-windows-msvc": checkUnsignedPe,
};

for (const target of TARGETS) {
  test(target.triple, { timeout: 900_000 }, async (t) => {
    const { archive, executable } = await buildArchive(target, outside(t));
    assert.deepEqual(await filesIn(archive), await expectedFiles(archive));
    if (target.triple.includes("linux")) return;
    const check = SIGNATURE_CHECKS[target.triple] ?? assert.fail("The signature has no check");
    check(readFileSync(executable));
  });
}

const commandsOf = (file: Buffer, kind: number) =>
  loadCommands(file).filter((command) => command.readUInt32LE(0) === kind);

const [LC_SYMTAB, LC_SEGMENT_64, LC_CODE_SIGNATURE] = [0x02, 0x19, 0x1d];

/** Apple's tools require that the last segment ends with the file. */
function checkSegments(file: Buffer): void {
  const ends = commandsOf(file, LC_SEGMENT_64).map((segment) =>
    Number(segment.readBigUInt64LE(40) + segment.readBigUInt64LE(48)),
  );
  assert.equal(Math.max(...ends), file.length);
}

function checkUnsignedMachO(file: Buffer): void {
  assert.equal(commandsOf(file, LC_CODE_SIGNATURE).length, 0);
  checkSegments(file);
  // The symbols' names precede a signature, and must not have been cut off with it.
  const [symbols = assert.fail("There is no symbol table")] = commandsOf(file, LC_SYMTAB);
  assert.ok(symbols.readUInt32LE(16) + symbols.readUInt32LE(20) <= file.length);
}

/** Apple silicon runs only code whose pages have the hashes in its signature, which is big-endian. */
function checkSignedMachO(file: Buffer): void {
  checkSegments(file);
  const [command = assert.fail("There is no signature")] = commandsOf(file, LC_CODE_SIGNATURE);
  const start = command.readUInt32LE(8);
  const [code, signature] = [file.subarray(0, start), file.subarray(start)];
  assert.equal(command.readUInt32LE(12), signature.length);
  assert.equal(signature.readUInt32BE(0), 0xfade0cc0);
  const directory = signature.subarray(signature.readUInt32BE(16));
  assert.equal(directory.readUInt32BE(0), 0xfade0c02);
  assert.equal(directory.readUInt32BE(32), code.length, "The signature covers another length");
  const pageBytes = 2 ** directory.readUInt8(39);
  const pageCount = Math.ceil(code.length / pageBytes);
  assert.equal(directory.readUInt32BE(28), pageCount);
  const hashes = directory.subarray(directory.readUInt32BE(16));
  for (let page = 0; page < pageCount; page += 1) {
    const found = hash("sha256", code.subarray(page * pageBytes, (page + 1) * pageBytes));
    assert.equal(found, hashes.toString("hex", page * 32, (page + 1) * 32), `page ${page}`);
  }
}

/** The Authenticode signature of Bun's runtime would not match. It is the fifth data directory of a PE32+ file. */
function checkUnsignedPe(file: Buffer): void {
  const optionalHeader = file.subarray(file.readUInt32LE(0x3c) + 24);
  assert.equal(optionalHeader.readUInt16LE(0), 0x20b);
  assert.equal(optionalHeader.readBigUInt64LE(112 + 4 * 8), 0n);
}
