/* The LZ4 codec, based on liblz4's frame format. */
#include "proto/codecs/codec_internal.h"
#include "proto/error.h"
#include <lz4frame.h>

int lz4_frame_compress(int level, const void *data, size_t size, struct bytes *out)
{
    /* Kafka's Java client reads only frames of independent blocks. */
    LZ4F_preferences_t preferences = {
        .frameInfo = {.blockSizeID = LZ4F_max64KB, .blockMode = LZ4F_blockIndependent},
        .compressionLevel = level < 0                             ? 0
                            : level > LZ4F_compressionLevel_max() ? LZ4F_compressionLevel_max()
                                                                  : level,
    };
    size_t bound = LZ4F_compressFrameBound(size, &preferences);

    bytes_reserve(out, bound);
    size_t compressed_size = LZ4F_compressFrame(out->data + out->size, bound, data, size, &preferences);
    if (LZ4F_isError(compressed_size))
        return ERR_OUT_OF_MEMORY;
    out->size += compressed_size;
    return 0;
}

/* Decompresses one chunk. Returns 1 when the input is consumed and the last frame is complete, 0 if more
 * remains, or an error. */
static int lz4_step(LZ4F_dctx *context, struct reader *r, struct codec_output *o)
{
    unsigned char *at;
    unsigned char probe; /* Detects whether more output follows once the limit is reached. */
    size_t available = codec_output_reserve(o, reader_left(r), &at);
    size_t written = available > 0 ? available : 1;
    size_t used = reader_left(r);

    size_t hint = LZ4F_decompress(context, available > 0 ? at : &probe, &written, r->at, &used, NULL);
    if (LZ4F_isError(hint))
        return ERR_CORRUPT;
    r->at += used;
    if (available == 0 && written > 0)
        return ERR_TOO_LARGE;
    if (available > 0)
        codec_output_advance(o, written);
    if (hint == 0 && reader_left(r) == 0)
        return 1;
    return used == 0 && written == 0 ? ERR_CORRUPT : 0;
}

/* Returns true for exactly one frame of independent, non-empty blocks without a dictionary id: the Java
 * client reads nothing else. Layout: lz4_Frame_format.md in the LZ4 sources. */
static bool lz4_is_portable(const void *data, size_t size)
{
    enum {
        MAGIC = 0x184D2204,
        FLAG_DICTIONARY = 0x01,
        FLAG_CONTENT_CHECKSUM = 0x04,
        FLAG_CONTENT_SIZE = 0x08,
        FLAG_BLOCK_CHECKSUM = 0x10,
        FLAG_INDEPENDENT = 0x20,
        BLOCK_SIZE_MASK = 0x7fffffff,
        CHECKSUM_SIZE = 4,
    };
    struct reader r;

    reader_init(&r, data, size);
    uint32_t magic = __builtin_bswap32(reader_u32(&r));
    uint8_t flags = reader_u8(&r);
    if (magic != MAGIC || !(flags & FLAG_INDEPENDENT) || (flags & FLAG_DICTIONARY))
        return false;
    reader_u8(&r); /* Skip the maximum block size. */
    if (flags & FLAG_CONTENT_SIZE)
        reader_u64(&r);
    reader_u8(&r); /* Skip the header checksum. */
    for (;;) {
        size_t block_size = __builtin_bswap32(reader_u32(&r)) & BLOCK_SIZE_MASK;
        if (block_size == 0)
            break;
        reader_bytes(&r, block_size + (flags & FLAG_BLOCK_CHECKSUM ? CHECKSUM_SIZE : 0));
    }
    return !r.failed && reader_left(&r) == (flags & FLAG_CONTENT_CHECKSUM ? CHECKSUM_SIZE : 0);
}

int lz4_frame_decompress(const void *data, size_t size, struct codec_output *o)
{
    struct reader r;
    LZ4F_dctx *context;
    int rc;

    if (LZ4F_isError(LZ4F_createDecompressionContext(&context, LZ4F_VERSION)))
        return ERR_OUT_OF_MEMORY;
    reader_init(&r, data, size);
    do {
        rc = lz4_step(context, &r, o);
    } while (rc == 0);
    LZ4F_freeDecompressionContext(context);
    o->portable = lz4_is_portable(data, size);
    return rc > 0 ? 0 : rc;
}
