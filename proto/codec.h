/* Compresses and decompresses the records of a batch, in the formats that Kafka clients write: gzip members,
 * xerial-framed snappy (bare snappy is also read), LZ4 frames with independent blocks, and Zstandard
 * frames. */
#ifndef PROTO_CODEC_H
#define PROTO_CODEC_H

#include "proto/batch.h"
#include "proto/bytes.h"
#include <stddef.h>

/* Caches the compression contexts, which are expensive to set up, across batches. Not thread-safe. */
struct codec_encoder;

/* Aborts if memory runs out. Contexts are created on first use. */
struct codec_encoder *codec_encoder_create(void);
void codec_encoder_destroy(struct codec_encoder *e); /* Accepts NULL. */

/* Compresses `data` and appends it to `out`. `codec` must not be BATCH_NONE. A `level` of 0 selects the
 * codec's default; other levels are clamped to the codec's range, and snappy ignores them. Returns 0, or
 * ERR_OUT_OF_MEMORY with `out` unchanged. */
int codec_compress(struct codec_encoder *e, enum batch_codec codec, int level, const void *data, size_t size,
                   struct bytes *out);

/* Decompresses `data` and appends at most `max_size` bytes to `out`. `codec` must not be BATCH_NONE. Memory
 * use follows the actual output, not the size that the input declares. Returns 0, ERR_TOO_LARGE, ERR_CORRUPT,
 * ERR_OUT_OF_MEMORY, or ERR_UNSUPPORTED for an unknown codec. After an error, `out` may hold partial output.
 *
 * The formats have features that some Kafka clients cannot read, such as concatenated frames or dependent LZ4
 * blocks. On success, `*portable` (unless NULL) is set to true if `data` uses none of them. The output of
 * codec_compress is always portable. */
int codec_decompress(enum batch_codec codec, const void *data, size_t size, size_t max_size,
                     struct bytes *out, bool *portable);

#endif
