/** The libraries in the codec module, and the checks that its build adds to them (ADR 69). */

/** Each crate contains the C or C++ sources of one library. No Rust is compiled. */
export const CODEC_LIBRARIES = [
  {
    name: "lz4",
    version: "1.10.0",
    license: "BSD-2-Clause",
    crate: "lz4-sys",
    crateVersion: "1.11.1",
  },
  {
    name: "snappy",
    version: "1.3.1",
    license: "BSD-3-Clause",
    crate: "snappy_src",
    crateVersion: "0.2.7",
  },
  {
    name: "zstd",
    version: "1.6.0",
    license: "BSD-3-Clause",
    crate: "zstd-sys",
    crateVersion: "2.2.1",
  },
] as const;

export const LZ4 = "lz4-sys/liblz4/lib";
export const SNAPPY = "snappy_src/snappy";
export const ZSTD = "zstd-sys/zstd/lib";

/** `code` replaces each of the `count` matches of `pattern` in `file`. In it, `$&` stands for the match. */
interface Edit {
  readonly file: string;
  readonly pattern: RegExp;
  readonly count: number;
  readonly code: string;
}

/** The libraries accept some input that other decoders refuse. These checks only make them refuse it too. */
export const ADDED_CHECKS: readonly Edit[] = [
  // An LZ4 offset is never 0. A block ends with 5 literals, and its last match begins 12 bytes before its end.
  {
    file: `${LZ4}/lz4.c`,
    pattern: /^ {8}unsigned token;/gm,
    count: 1,
    code: "$& BYTE *lastMatch = NULL;",
  },
  {
    file: `${LZ4}/lz4.c`,
    pattern: /offset = LZ4_readLE16\(ip\); ip ?\+= ?2;/g,
    count: 3,
    code: "$& if (unlikely(offset == 0)) return -1; lastMatch = op;",
  },
  {
    file: `${LZ4}/lz4.c`,
    pattern: /LZ4_memmove\(op, ip, length\);/g,
    count: 1,
    code: "$& if (token & 15 || (lastMatch && (length < 5 || op + length - lastMatch < 12))) return -1;",
  },
  // The length of a snappy literal does not overflow.
  {
    file: `${SNAPPY}/snappy.cc`,
    pattern: /ip \+= literal_length_length;/g,
    count: 1,
    code: "$& if (literal_length == 0) return;",
  },
  // A zstd offset lies within the window. The library refuses the offset -1.
  {
    file: `${ZSTD}/decompress/zstd_decompress_block.c`,
    pattern: /seq\.offset = offset;/g,
    count: 2,
    code: "$& { extern size_t windowBytes; if (offset > windowBytes) seq.offset = (size_t)-1; }",
  },
  // Before version 1.5.6, libzstd refused a count of 0 sequences that takes two bytes.
  {
    file: `${ZSTD}/decompress/zstd_decompress_block.c`,
    pattern: /\*nbSeqPtr = nbSeq;/g,
    count: 1,
    code: "$& if (nbSeq == 0 && ip - istart > 1) return ERROR(corruption_detected);",
  },
  // Go's decoder needs Huffman codes of at most 11 bits, and FSE tables with two symbols and four readable bytes.
  {
    file: `${ZSTD}/common/entropy_common.c`,
    pattern: /\*tableLogPtr = tableLog;/g,
    count: 1,
    code: "$& if (tableLog > 11) return ERROR(corruption_detected);",
  },
  {
    file: `${ZSTD}/common/entropy_common.c`,
    pattern: /\*maxSVPtr = charnum-1;/g,
    count: 1,
    code: "$& if (charnum < 2) return ERROR(corruption_detected);",
  },
  {
    file: `${ZSTD}/common/entropy_common.c`,
    pattern: /int previous0 = 0;/g,
    count: 1,
    code: "$& if (hbSize < 4) return ERROR(corruption_detected);",
  },
  // Go's decoder also needs the stream of Huffman weights to end between two symbols.
  {
    file: `${ZSTD}/common/fse_decompress.c`,
    pattern: /^ {8}\*op\+\+ = FSE_GETSYMBOL\(&state[12]\);/gm,
    count: 2,
    code: `{ unsigned before = bitD.bitsConsumed, all = 8 * sizeof bitD.bitContainer; $&
      if (before < all && bitD.bitsConsumed > all) return ERROR(corruption_detected); }`,
  },
];

/** libzstd reads as many bits at once as a pointer has, which is 32 here, although WebAssembly has 64-bit integers. */
export const WIDE_READS: readonly Edit[] = [
  {
    file: `${ZSTD}/common/bitstream.h`,
    pattern: /typedef size_t BitContainerType;/g,
    count: 1,
    code: `typedef U64 BitContainerType;
#define MEM_readLEST MEM_readLE64
#define MEM_32bits() 0
#define MEM_64bits() 1`,
  },
  {
    file: `${ZSTD}/common/bitstream.h`,
    pattern: /size_t BIT_readBitsFast/g,
    count: 1,
    code: "BitContainerType BIT_readBitsFast",
  },
];
