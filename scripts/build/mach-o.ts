/** Edits executables for macOS: thin Mach-O files with 64 bits, as Apple's `mach-o/loader.h` describes them. */

const MAGIC = 0xfeedfacf;
const HEADER = { commandCountAt: 16, commandBytesAt: 20, bytes: 32 };
const SEGMENT = { kind: 0x19, fileOffsetAt: 40, fileSizeAt: 48 };
const SIGNATURE = { kind: 0x1d, dataOffsetAt: 8 };

/**
 * Removes the code signature, which is the end of the segment `__LINKEDIT` and of the file. macOS runs unsigned code for
 * Intel's processors, also under Rosetta, but it may kill a program whose signature does not match.
 *
 * @param file is modified
 * @throws if the file has another layout
 */
export function withoutSignature(file: Buffer): Buffer {
  if (file.readUInt32LE(0) !== MAGIC) throw new Error("The executable is not a thin Mach-O file");
  const commands = loadCommands(file);
  const signature = commands.find((command) => command.readUInt32LE(0) === SIGNATURE.kind);
  if (signature === undefined) return file;
  const linkEdit = commands.find(
    (command) =>
      command.readUInt32LE(0) === SEGMENT.kind &&
      command.toString("latin1", 8, 19) === "__LINKEDIT\0",
  );
  const end = signature.readUInt32LE(SIGNATURE.dataOffsetAt);
  const start = Number(linkEdit?.readBigUInt64LE(SEGMENT.fileOffsetAt));
  if (linkEdit === undefined || signature !== commands.at(-1) || end < start || end > file.length) {
    throw new Error("The code signature is not the last part of the executable");
  }
  linkEdit.writeBigUInt64LE(BigInt(end - start), SEGMENT.fileSizeAt);
  file.writeUInt32LE(commands.length - 1, HEADER.commandCountAt);
  const commandBytes = file.readUInt32LE(HEADER.commandBytesAt) - signature.length;
  file.writeUInt32LE(commandBytes, HEADER.commandBytesAt);
  signature.fill(0);
  return file.subarray(0, end);
}

/** Returns views of the file. Each command begins with its kind and its size. */
export function loadCommands(file: Buffer): Buffer[] {
  let at = HEADER.bytes;
  return Array.from({ length: file.readUInt32LE(HEADER.commandCountAt) }, () => {
    const command = file.subarray(at, at + file.readUInt32LE(at + 4));
    at += command.length;
    return command;
  });
}
