// The exports of the codec module. A decoder returns the size of its output, or a negative number if its input is not
// standard or its output exceeds the capacity.
#include <stdint.h>

#define ZSTD_STATIC_LINKING_ONLY
#include "common/xxhash.h"
#include "lz4.h"
#include "snappy-c.h"
#include "zstd.h"

#define EXPORT(name) __attribute__((export_name(name)))
#define REFUSED (-1)

// RFC 8878 asks every decoder to support windows of this size.
#define WINDOW_BYTES_MAX (8 << 20)

// The bit of the frame header descriptor that encoders must clear, and the size of the dictionary ID.
#define UNUSED_BIT_AND_DICTIONARY 0x13

// Even a tiny block can make the decoder build its tables again, so the size of the output must bound their number.
#define FREE_BLOCKS 16
#define BYTES_PER_BLOCK 1024

// The window of the current frame. The build makes libzstd compare each offset with it.
size_t windowBytes;

EXPORT("xxh32") uint32_t xxh32(const char *source, int size) { return XXH32(source, size, 0); }

EXPORT("decodeLz4Block") int decodeLz4Block(const char *source, int size, char *target, int capacity) {
  return LZ4_decompress_safe(source, target, size, capacity);
}

EXPORT("decodeSnappyBlock") int decodeSnappyBlock(const char *source, int size, char *target, int capacity) {
  size_t written = capacity;
  return snappy_uncompress(source, size, target, &written) == SNAPPY_OK ? (int)written : REFUSED;
}

// Before version 1.5.4, libzstd refused compressed blocks of the smallest and the largest sizes.
static int isStandardBlock(const uint8_t *header) {
  uint32_t bits = header[0] | header[1] << 8 | header[2] << 16;
  uint32_t size = bits >> 3;
  int isCompressed = (bits >> 1 & 3) == 2;
  return !isCompressed || (size >= 3 && size < ZSTD_BLOCKSIZE_MAX);
}

// Decodes block by block, because only then does libzstd check the size of each block, as a streaming consumer does.
EXPORT("decodeZstdFrame") int decodeZstdFrame(const char *source, int size, char *target, int capacity) {
  static _Alignas(8) char workspace[256 << 10];
  static ZSTD_DCtx *context;
  if (context == NULL) context = ZSTD_initStaticDCtx(workspace, sizeof workspace);

  ZSTD_FrameHeader header;
  if (ZSTD_getFrameHeader(&header, source, size) != 0 || header.frameType != ZSTD_frame) return REFUSED;
  if (header.windowSize > WINDOW_BYTES_MAX || source[4] & UNUSED_BIT_AND_DICTIONARY) return REFUSED;
  windowBytes = header.windowSize;

  ZSTD_decompressBegin(context);
  size_t read = 0, written = 0, blockCount = 0;
  for (size_t next; (next = ZSTD_nextSrcSizeToDecompress(context)) > 0; read += next) {
    if (next > size - read) return REFUSED;
    if (ZSTD_nextInputType(context) == ZSTDnit_blockHeader) {
      if (++blockCount > FREE_BLOCKS + written / BYTES_PER_BLOCK) return REFUSED;
      if (!isStandardBlock((const uint8_t *)source + read)) return REFUSED;
    }
    size_t added = ZSTD_decompressContinue(context, target + written, capacity - written, source + read, next);
    if (ZSTD_isError(added)) return REFUSED;
    written += added;
  }
  // libzstd omits this check if the last block is empty.
  if (header.frameContentSize != ZSTD_CONTENTSIZE_UNKNOWN && header.frameContentSize != written) return REFUSED;
  return read == (size_t)size ? (int)written : REFUSED;
}

// Snappy's virtual tables refer to these parts of the C++ library, but its decoder never calls them.
void _ZdlPvm(void *memory, size_t size) { __builtin_trap(); }
void __cxa_pure_virtual(void) { __builtin_trap(); }
