/** A format whose bytes are no lines. */
interface PackedFormat {
  /** Continues "it is". */
  readonly what: string;
  /** A command that prints its content. */
  readonly command: string;
  /** The bytes with which its files begin, in Latin-1. */
  readonly signatures: readonly string[];
}

/** The letters "BZh" alone may begin a text: the block size and the magic number of a block or of the end follow. */
const BZIP2 = [..."123456789"].flatMap((size) => [`BZh${size}1AY&SY`, `BZh${size}\x17rE8P\x90`]);

const FORMATS: readonly PackedFormat[] = [
  { what: "compressed with gzip", command: "zcat", signatures: ["\x1f\x8b\x08"] },
  { what: "compressed with compress", command: "zcat", signatures: ["\x1f\x9d\x90"] },
  // pzstd begins with a skippable frame.
  { what: "compressed with zstd", command: "zstd -dc", signatures: ["(\xb5/\xfd", "P*M\x18"] },
  { what: "compressed with xz", command: "xz -dc", signatures: ["\xfd7zXZ\0"] },
  { what: "compressed with lzma", command: "xz -dc", signatures: ["]\0\0\x80\0"] },
  { what: "compressed with bzip2", command: "bzip2 -dc", signatures: BZIP2 },
  { what: "compressed with lz4", command: "lz4 -dc", signatures: ['\x04"M\x18', "\x02!L\x18"] },
  { what: "compressed with lzip", command: "lzip -dc", signatures: ["LZIP\x01"] },
  { what: "compressed with lzop", command: "lzop -dc", signatures: ["\x89LZO\0"] },
  { what: "compressed with Snappy", command: "snzip -dc", signatures: ["\xff\x06\0\0sNaPpY"] },
  { what: "a zip archive", command: "unzip -p", signatures: ["PK\x03\x04", "PK\x05\x06"] },
  { what: "a 7z archive", command: "7z x -so", signatures: ["7z\xbc\xaf'\x1c"] },
  { what: "a RAR archive", command: "unrar p -inul", signatures: ["Rar!\x1a\x07"] },
];

/** A workbook is a zip archive. The 30-byte header of one of its entries precedes a name that shows it to be .xlsx or .ods. */
const WORKBOOK_ENTRY = /PK.{28}(xl\/|mimetypeapplication\/vnd\.oasis\.opendocument\.spreadsheet)/s;

const SIGNATURES = FORMATS.flatMap(({ signatures }) => signatures);
const SIGNATURE_BYTES_MAX = Math.max(...SIGNATURES.map(({ length }) => length));

/** True when more bytes are needed to tell whether the input is compressed. */
export function mayBecomePacked(begin: Buffer): boolean {
  const text = begin.toString("latin1", 0, SIGNATURE_BYTES_MAX);
  return SIGNATURES.some((one) => one.length > text.length && one.startsWith(text));
}

/** Why input with this beginning cannot be cut into lines; undefined when it is not known to be compressed. */
export function describePacked(begin: Buffer): string | undefined {
  const text = begin.toString("latin1", 0, SIGNATURE_BYTES_MAX);
  const found = FORMATS.find(({ signatures }) => signatures.some((one) => text.startsWith(one)));
  if (found === undefined) return undefined;
  if (text.startsWith("PK") && WORKBOOK_ENTRY.test(begin.toString("latin1")))
    return "it is a workbook. Save the sheet as CSV first";
  return `it is ${found.what}. Unpack it: ${found.command} FILE | proglog produce TOPIC, with the same flags as now`;
}
