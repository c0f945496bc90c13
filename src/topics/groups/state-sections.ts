/*
 * The optional parts of a consumer group's saved state, since feature level 18. Each part defines its own bytes.
 *
 *     [count] per section, by rising tag  [tag][length][bytes]
 */
import { type ByteReader, type ByteWriter, concat, NewerFormatError } from "../../base/bytes.ts";
import { writeParts } from "../../base/parts-writer.ts";

/** The index is the section's tag. Tags are never changed or reused. */
const NAMES = [
  "suspects",
  "deadLetters",
  "countedLeases",
  "jobs",
  "lastRun",
  "cancelRequests",
  "rewind",
  "clockStart",
  "handover",
] as const;

/** A section with nothing to store is undefined. */
export type Sections = { [Name in (typeof NAMES)[number]]?: Section | undefined };

/** A large section is saved in parts, which are not copied. */
type Section = Uint8Array | readonly Uint8Array[];

export function bytesOf(section: Section): Uint8Array {
  return section instanceof Uint8Array ? section : concat(section);
}

function countSections(sections: Sections = {}): number {
  return NAMES.filter((name) => sections[name] !== undefined).length;
}

export function writeSections(writer: ByteWriter, sections: Sections = {}): void {
  writer.varint(countSections(sections));
  for (const [tag, name] of NAMES.entries()) {
    const bytes = sections[name];
    if (bytes !== undefined) writeParts(writer.varint(tag), [bytes].flat());
  }
}

/** The sections are views of the reader's bytes. @throws NewerFormatError for an unknown tag */
export function readSections(reader: ByteReader): Sections {
  const sections: Sections = {};
  for (let left = reader.varint(); left > 0; left -= 1) {
    const tag = reader.varint();
    const name = NAMES[tag];
    if (name === undefined) {
      throw new NewerFormatError(`The consumer group state has the unknown section ${tag}`);
    }
    sections[name] = reader.sized();
  }
  return sections;
}
