/* The Zstandard codec, based on libzstd. */
#include "proto/codecs/codec_internal.h"
#include "proto/error.h"
#include <sys/param.h>
#include <zstd_errors.h>

enum {
    /* Higher levels would use windows of up to 128 MiB, and tables of several times that size. Their window
     * is therefore capped at the 8 MiB of this level, which RFC 8878 asks every decoder to support. */
    ZSTD_LAST_NORMAL_LEVEL = 19,
    ZSTD_NORMAL_WINDOW_LOG = 23,
    /* libzstd's streaming decoder, which the Java client uses, rejects larger windows. */
    ZSTD_PORTABLE_WINDOW_LOG = 27,
    /* For a frame without a content size, librdkafka triples its buffer until the records fit, and gives up
     * beyond 100 MB (receive.message.max.bytes). */
    ZSTD_PORTABLE_UNSIZED_BYTES = 32 * 1000 * 1000,
};

int zstd_frame_compress(ZSTD_CCtx **context, int level, const void *data, size_t size, struct bytes *out)
{
    if (*context == NULL)
        *context = ZSTD_createCCtx();
    if (*context == NULL)
        return ERR_OUT_OF_MEMORY;
    if (level > ZSTD_maxCLevel())
        level = ZSTD_maxCLevel();
    size_t bound = ZSTD_compressBound(size);
    bytes_reserve(out, bound);
    ZSTD_CCtx_reset(*context, ZSTD_reset_session_and_parameters);
    /* Level 0 also selects libzstd's default. */
    ZSTD_CCtx_setParameter(*context, ZSTD_c_compressionLevel, level);
    if (level > ZSTD_LAST_NORMAL_LEVEL)
        ZSTD_CCtx_setParameter(*context, ZSTD_c_windowLog, ZSTD_NORMAL_WINDOW_LOG);
    size_t compressed_size = ZSTD_compress2(*context, out->data + out->size, bound, data, size);
    if (ZSTD_isError(compressed_size))
        return ERR_OUT_OF_MEMORY;
    out->size += compressed_size;
    return 0;
}

/* Returns the size of the first buffer. The declared size is trusted only if it is small or plausible for the
 * size of the input. */
static size_t zstd_first_capacity(const void *data, size_t size)
{
    enum { SMALL = 1024 * 1024, PLAUSIBLE_RATIO = 64, USUAL_RATIO = 16, MIN_BYTES = 64 * 1024 };
    unsigned long long claimed = ZSTD_getFrameContentSize(data, size);

    if (claimed < ZSTD_CONTENTSIZE_ERROR && (claimed <= SMALL || claimed / PLAUSIBLE_RATIO <= size))
        return (size_t)claimed;
    return MAX(MIN_BYTES, size * USUAL_RATIO);
}

/* Decompresses directly into the output, and starts again if that is too small. The streaming decoder would
 * also allocate the window that the input declares, of up to 128 MiB. */
static int zstd_decompress(ZSTD_DCtx *context, const void *data, size_t size, struct codec_output *o)
{
    enum { GROWTH = 8 };
    for (size_t capacity = zstd_first_capacity(data, size);; capacity = (capacity + 1) * GROWTH) {
        capacity = MIN(capacity, o->left);
        bytes_reserve(o->out, MAX(capacity, 1)); /* This avoids NULL for an empty frame. */
        size_t n = ZSTD_decompressDCtx(context, o->out->data + o->out->size, capacity, data, size);
        if (!ZSTD_isError(n)) {
            codec_output_advance(o, n);
            return 0;
        }
        /* The most compact block has four bytes, so a larger output means that the frame lies. */
        if (ZSTD_getErrorCode(n) != ZSTD_error_dstSize_tooSmall || capacity / (ZSTD_BLOCKSIZE_MAX / 4) > size)
            return ERR_CORRUPT;
        if (capacity == o->left)
            return ERR_TOO_LARGE;
    }
}

/* Returns true for exactly one standard frame that clients can decode with their default limits.
 * kafka-python stops after the first frame. Layout: RFC 8878, section 3.1.1.1. */
static bool zstd_is_portable(const unsigned char *data, size_t size, size_t content_size)
{
    enum { FLAGS_AT = 4, WINDOW_AT = 5, FLAG_SINGLE_SEGMENT = 0x20, WINDOW_LOG_MIN = 10, MANTISSA_BITS = 3 };

    if (size <= WINDOW_AT || load_le32(data) != ZSTD_MAGICNUMBER ||
        ZSTD_findFrameCompressedSize(data, size) != size)
        return false;
    if (!(data[FLAGS_AT] & FLAG_SINGLE_SEGMENT) &&
        data[WINDOW_AT] > (ZSTD_PORTABLE_WINDOW_LOG - WINDOW_LOG_MIN) << MANTISSA_BITS)
        return false;
    return content_size <= ZSTD_PORTABLE_UNSIZED_BYTES ||
           ZSTD_getFrameContentSize(data, size) != ZSTD_CONTENTSIZE_UNKNOWN;
}

int zstd_frame_decompress(const void *data, size_t size, struct codec_output *o)
{
    struct bytes *out = o->out;
    size_t start = out->size;
    ZSTD_DCtx *context = ZSTD_createDCtx();
    if (context == NULL)
        return ERR_OUT_OF_MEMORY;

    int rc = size > 0 ? zstd_decompress(context, data, size, o) : ERR_CORRUPT;
    ZSTD_freeDCtx(context);
    o->portable = rc == 0 && zstd_is_portable(data, size, out->size - start);
    return rc;
}
