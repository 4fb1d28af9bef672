/* The Zstandard codec, based on libzstd. */
#include "proto/codecs/codec_internal.h"
#include "proto/error.h"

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

/* Decompresses one chunk. Returns 1 when the input is consumed and the last frame is complete, 0 if more
 * remains, or an error. */
static int zstd_step(ZSTD_DCtx *context, ZSTD_inBuffer *in, struct codec_output *o)
{
    unsigned char *at;
    unsigned char probe; /* Detects whether more output follows once the limit is reached. */
    size_t available = codec_output_reserve(o, in->size - in->pos, &at);
    ZSTD_outBuffer chunk = {available > 0 ? at : &probe, available > 0 ? available : 1, 0};
    size_t before = in->pos;

    size_t hint = ZSTD_decompressStream(context, &chunk, in);
    if (ZSTD_isError(hint))
        return ERR_CORRUPT;
    if (available == 0 && chunk.pos > 0)
        return ERR_TOO_LARGE;
    if (available > 0)
        codec_output_advance(o, chunk.pos);
    if (hint == 0 && in->pos == in->size)
        return 1;
    return in->pos == before && chunk.pos == 0 ? ERR_CORRUPT : 0;
}

static int zstd_decompress_stream(ZSTD_DCtx *context, const void *data, size_t size, struct codec_output *o)
{
    ZSTD_inBuffer in = {data, size, 0};
    int rc;

    do {
        rc = zstd_step(context, &in, o);
    } while (rc == 0);
    return rc > 0 ? 0 : rc;
}

/* Returns true if the input is one frame that declares its size, so it can be decompressed directly into the
 * output without a window buffer. The declared size is trusted only if it is small or plausible for the size
 * of the input. */
static bool zstd_one_shot_size(const void *data, size_t size, size_t max_size, size_t *content_size)
{
    enum { SMALL = 1024 * 1024, PLAUSIBLE_RATIO = 64 };
    unsigned long long claimed = ZSTD_getFrameContentSize(data, size);

    if (claimed == ZSTD_CONTENTSIZE_UNKNOWN || claimed == ZSTD_CONTENTSIZE_ERROR || claimed > max_size)
        return false;
    if (claimed > SMALL && claimed / PLAUSIBLE_RATIO > size)
        return false;
    *content_size = (size_t)claimed;
    return ZSTD_findFrameCompressedSize(data, size) == size;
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
    size_t content_size;
    int rc = 0;
    ZSTD_DCtx *context = ZSTD_createDCtx();
    if (context == NULL)
        return ERR_OUT_OF_MEMORY;

    if (zstd_one_shot_size(data, size, o->left, &content_size)) {
        bytes_reserve(out, content_size + 1); /* The extra byte avoids NULL for an empty frame. */
        size_t n = ZSTD_decompressDCtx(context, out->data + out->size, content_size, data, size);
        if (ZSTD_isError(n))
            rc = ERR_CORRUPT;
        else
            codec_output_advance(o, n);
    } else {
        rc = zstd_decompress_stream(context, data, size, o);
    }
    ZSTD_freeDCtx(context);
    o->portable = rc == 0 && zstd_is_portable(data, size, out->size - start);
    return rc;
}
