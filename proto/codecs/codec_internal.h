/* Private interface of the individual codecs. Each has a pair of functions with the contracts of
 * codec_compress and codec_decompress. */
#ifndef PROTO_CODECS_CODEC_INTERNAL_H
#define PROTO_CODECS_CODEC_INTERNAL_H

#include "proto/bytes.h"
#include <stdbool.h>
#define ZLIB_CONST
#include <zlib.h>
#include <zstd.h>

/* An output buffer that grows incrementally up to a limit, because the decompressed size may be unknown. */
struct codec_output {
    struct bytes *out;
    size_t left;   /* Number of bytes that may still be written. */
    bool portable; /* Cleared if the input uses a feature that some Kafka client cannot read. */
};

struct gzip_encoder {
    z_stream stream;
    int level;
    bool ready;
};

int gzip_compress(struct gzip_encoder *e, int level, const void *data, size_t size, struct bytes *out);
void gzip_encoder_close(struct gzip_encoder *e);
int gzip_decompress(const void *data, size_t size, struct codec_output *o);

int snappy_frame_compress(const void *data, size_t size, struct bytes *out);
int snappy_frame_decompress(const void *data, size_t size, struct codec_output *o);

int lz4_frame_compress(int level, const void *data, size_t size, struct bytes *out);
int lz4_frame_decompress(const void *data, size_t size, struct codec_output *o);

/* `*context` is created at the first call; free it with ZSTD_freeCCtx. */
int zstd_frame_compress(ZSTD_CCtx **context, int level, const void *data, size_t size, struct bytes *out);
int zstd_frame_decompress(const void *data, size_t size, struct codec_output *o);

/* Reserves space for the next chunk at the end of `out` and stores its address in `at`. Returns its size,
 * which is 0 only if the limit is reached. */
size_t codec_output_reserve(struct codec_output *o, size_t input_size, unsigned char **at);
void codec_output_advance(struct codec_output *o, size_t size);

#endif
