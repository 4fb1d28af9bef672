/* Tests the compression codecs with valid, corrupt and oversized input. */
#include "proto/codec.h"
#include "proto/error.h"
#include "tests/unit/proto/helper_batch.h"
#include "tests/unit/proto/helper_random.h"
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

static const enum batch_codec codecs[] = {BATCH_GZIP, BATCH_SNAPPY, BATCH_LZ4, BATCH_ZSTD};
enum { CODECS = sizeof(codecs) / sizeof(codecs[0]), MEBIBYTE = 1024 * 1024 };

static void compress(enum batch_codec codec, int level, const void *data, size_t size, struct bytes *out)
{
    struct codec_encoder *e = codec_encoder_create();
    assert_int_equal(codec_compress(e, codec, level, data, size, out), 0);
    codec_encoder_destroy(e);
}

/* Returns data that is half random and half repetitive. The caller frees it. */
static unsigned char *make_data(struct prng *p, size_t size)
{
    unsigned char *data = malloc(size + 1);

    for (size_t i = 0; i < size; i++)
        data[i] = (i / 1000) % 2 == 0 ? (unsigned char)prng_next(p) : (unsigned char)(i / 100);
    return data;
}

static void assert_round_trip(enum batch_codec codec, int level, const unsigned char *data, size_t size)
{
    struct bytes packed;
    struct bytes unpacked;

    bytes_init(&packed);
    bytes_init(&unpacked);
    compress(codec, level, data, size, &packed);
    /* Output of exactly the maximum size is accepted. */
    assert_int_equal(codec_decompress(codec, packed.data, packed.size, size, &unpacked, NULL), 0);
    assert_int_equal(unpacked.size, size);
    assert_memory_equal(unpacked.data, data, size);
    bytes_clear(&unpacked);
    assert_int_equal(codec_decompress(codec, packed.data, packed.size, size - 1, &unpacked, NULL),
                     ERR_TOO_LARGE);
    bytes_close(&packed);
    bytes_close(&unpacked);
}

TEST(test_data_of_various_sizes_survives_round_trip)
{
    const size_t sizes[] = {1, 2, 100, 4095, 4096, 32768, 32769, 65536, 65537, 300000, 1500000};
    struct prng p;

    random_init(&p, __func__);
    for (size_t s = 0; s < sizeof(sizes) / sizeof(sizes[0]); s++) {
        unsigned char *data = make_data(&p, sizes[s]);
        for (size_t c = 0; c < CODECS; c++)
            assert_round_trip(codecs[c], 0, data, sizes[s]);
        free(data);
    }
}

TEST(test_out_of_range_level_is_clamped)
{
    const int levels[] = {-1000, -1, 1, 9, 22, 1000};
    struct prng p;

    random_init(&p, __func__);
    unsigned char *data = make_data(&p, 20000);
    for (size_t c = 0; c < CODECS; c++)
        for (size_t i = 0; i < sizeof(levels) / sizeof(levels[0]); i++)
            assert_round_trip(codecs[c], levels[i], data, 20000);
    free(data);
}

TEST(test_decompression_bomb_is_rejected_without_large_allocation)
{
    enum { BOMB = 256 * MEBIBYTE, ALLOWED = MEBIBYTE };
    unsigned char *zeros = calloc(1, BOMB);
    struct bytes packed;
    struct bytes batch;
    struct batch_reader r;

    bytes_init(&packed);
    bytes_init(&batch);
    for (size_t c = 0; c < CODECS; c++) {
        struct bytes out;
        bytes_init(&out);
        bytes_clear(&packed);
        compress(codecs[c], 1, zeros, BOMB, &packed);
        assert_true(packed.size < BOMB / 15);
        assert_int_equal(codec_decompress(codecs[c], packed.data, packed.size, ALLOWED, &out, NULL),
                         ERR_TOO_LARGE);
        assert_true(out.capacity <= 4 * ALLOWED);
        bytes_close(&out);
        batch_forge(&batch, codecs[c], packed.data, packed.size);
        assert_int_equal(batch_reader_init(&r, batch.data, batch.size, ALLOWED), ERR_TOO_LARGE);
    }
    free(zeros);
    bytes_close(&packed);
    bytes_close(&batch);
}

/* A tiny input that declares gigabytes must not cause a large allocation, even if the limit allows it. */
TEST(test_huge_declared_size_causes_no_large_allocation)
{
    /* Declares 2 GiB and has one empty block. */
    const unsigned char zstd[] = {0x28, 0xb5, 0x2f, 0xfd, 0xa0, 0, 0, 0, 0x80, 0x01, 0, 0};
    const unsigned char snappy[] = {0x80, 0x80, 0x80, 0x80, 0x08, 0, 0, 0}; /* Declares 2 GiB. */
    const unsigned char lz4[] = {0x04, 0x22, 0x4d, 0x18, 0x68, 0x40, 0, 0, 0, 0x80,
                                 0,    0,    0,    0,    0x2b, 0,    0, 0, 0};
    struct bytes out;

    bytes_init(&out);
    assert_int_not_equal(codec_decompress(BATCH_ZSTD, zstd, sizeof(zstd), UINT32_MAX, &out, NULL), 0);
    assert_int_not_equal(codec_decompress(BATCH_SNAPPY, snappy, sizeof(snappy), UINT32_MAX, &out, NULL), 0);
    assert_int_not_equal(codec_decompress(BATCH_LZ4, lz4, sizeof(lz4), UINT32_MAX, &out, NULL), 0);
    assert_true(out.capacity <= MEBIBYTE);
    bytes_close(&out);
}

TEST(test_truncation_at_any_byte_is_detected)
{
    struct prng p;
    struct bytes packed;
    struct bytes out;

    random_init(&p, __func__);
    bytes_init(&packed);
    bytes_init(&out);
    unsigned char *data = make_data(&p, 3000);
    for (size_t c = 0; c < CODECS; c++) {
        bytes_clear(&packed);
        compress(codecs[c], 0, data, 3000, &packed);
        for (size_t size = 0; size < packed.size; size++) {
            unsigned char *copy = malloc(size + 1);
            memcpy(copy, packed.data, size);
            bytes_clear(&out);
            int rc = codec_decompress(codecs[c], copy, size, MEBIBYTE, &out, NULL);
            /* The xerial format has no end marker, so a bare header is a valid empty stream. The batch's
             * record count detects that truncation. */
            if (rc != ERR_CORRUPT)
                assert_true(codecs[c] == BATCH_SNAPPY && size == 16 && out.size == 0);
            free(copy);
        }
    }
    free(data);
    bytes_close(&packed);
    bytes_close(&out);
}

TEST(test_corrupt_input_never_exceeds_output_limit)
{
    struct prng p;
    struct bytes packed;
    struct bytes out;

    random_init(&p, __func__);
    bytes_init(&packed);
    bytes_init(&out);
    unsigned char *data = make_data(&p, 5000);
    for (size_t c = 0; c < CODECS; c++) {
        bytes_clear(&packed);
        compress(codecs[c], 0, data, 5000, &packed);
        for (int i = 0; i < 3000; i++) {
            size_t at = prng_below(&p, packed.size);
            unsigned char flip = (unsigned char)(1 + prng_below(&p, 255));
            packed.data[at] ^= flip;
            bytes_clear(&out);
            codec_decompress(codecs[c], packed.data, packed.size, 100000, &out, NULL);
            assert_true(out.size <= 100000);
            packed.data[at] ^= flip;
        }
    }
    free(data);
    bytes_close(&packed);
    bytes_close(&out);
}

TEST(test_concatenated_frames_are_decompressed)
{
    const enum batch_codec chained[] = {BATCH_GZIP, BATCH_LZ4, BATCH_ZSTD};
    struct bytes packed;
    struct bytes out;

    bytes_init(&packed);
    bytes_init(&out);
    for (size_t c = 0; c < 3; c++) {
        bytes_clear(&packed);
        bytes_clear(&out);
        compress(chained[c], 0, "first ", 6, &packed);
        compress(chained[c], 0, "second", 6, &packed);
        assert_int_equal(codec_decompress(chained[c], packed.data, packed.size, 100, &out, NULL), 0);
        assert_int_equal(out.size, 12);
        assert_memory_equal(out.data, "first second", 12);
        bytes_append(&packed, "garbage", 7);
        assert_int_equal(codec_decompress(chained[c], packed.data, packed.size, 100, &out, NULL),
                         ERR_CORRUPT);
    }
    bytes_close(&packed);
    bytes_close(&out);
}

TEST(test_unknown_codec_is_rejected)
{
    struct bytes batch;
    struct batch_reader r;

    bytes_init(&batch);
    batch_forge(&batch, (enum batch_codec)6, "x", 1);
    assert_int_equal(batch_reader_init(&r, batch.data, batch.size, 100), ERR_UNSUPPORTED);
    bytes_close(&batch);
}
