#include "node/bucket/envelope.h"
#include "proto/bytes.h"
#include "proto/crc32c.h"
#include "tests/unit/run_until.h"
#include <stdio.h>
#include <string.h>

enum { SIZE = 2 * ENVELOPE_CONTENT_BYTES + 5, SEALED = SIZE + 3 * ENVELOPE_OVERHEAD_BYTES };

static const struct envelope_keys unencrypted = {.accepts_unencrypted = true};
static const struct envelope_keys old = {.keys = {{{1}, 1}, {{1}}, NULL}};
static const struct envelope_keys rotated = {.keys = {{{3, 1}, 2}, {{3}, {1}}, NULL}};
static const struct envelope_keys *const writers[] = {&unencrypted, &old};

static unsigned char content[SIZE], sealed[SEALED + 1], opened[SEALED + 1];
static struct envelope_result result;

static void seal(const struct envelope_keys *k, uint8_t salt, size_t size, unsigned char *out)
{
    for (size_t i = 0; i < size; i++)
        content[i] = (unsigned char)(i % 251);
    envelope_seal(k, "a/b", (uint8_t[ENVELOPE_SALT_SIZE]){salt}, (struct slice){NULL, content, size}, out);
}

static int open_as(const struct envelope_keys *k, const char *name, uint64_t first_frame, size_t size)
{
    memcpy(opened, sealed, size);
    return envelope_open(k, name, first_frame, (struct slice){NULL, opened, size}, &result);
}

/* The expected bytes follow from docs/reference/archive.md, and existing archives depend on them. */
TEST(test_envelope_has_the_documented_bytes)
{
    static const char *const expected[] = {"464c4f3100000000070000000000000000000000000000008000000358ab5903"
                                           "0001020000000000000000fb0b40a392fd4bfa",
                                           "464c4f3100000001070000000000000000000000000000008000000355a124ee"
                                           "e051725752e46bbfa8611d02e4fd00a587bfc7"};
    for (size_t w = 0; w < 2; w++) {
        char hex[2 * (3 + ENVELOPE_OVERHEAD_BYTES) + 1];
        seal(writers[w], 7, 3, sealed);
        for (size_t i = 0; i < 3 + ENVELOPE_OVERHEAD_BYTES; i++)
            sprintf(hex + 2 * i, "%02x", sealed[i]);
        assert_string_equal(hex, expected[w]);
    }
}

TEST(test_any_changed_byte_is_corruption_and_no_wrong_key)
{
    for (size_t w = 0; w < 2; w++) {
        seal(writers[w], 0, SIZE, sealed);
        assert_int_equal(open_as(writers[w], "a/b", 0, SEALED), 0);
        assert_memory_equal(opened, content, SIZE);
        for (size_t i = 0; i < SEALED; i++) {
            size_t in_frame = i % ENVELOPE_FRAME_BYTES;
            if (in_frame > 60 && in_frame < ENVELOPE_FRAME_BYTES - 20)
                continue;
            sealed[i] ^= 0x80;
            assert_int_equal(open_as(writers[w], "a/b", 0, SEALED), ERR_CORRUPT);
            sealed[i] ^= 0x80;
        }
    }
}

TEST(test_frames_are_bound_to_name_position_and_object)
{
    static unsigned char other[SEALED];
    for (size_t w = 0; w < 2; w++) {
        const struct envelope_keys *k = writers[w];
        seal(k, 0, SIZE, sealed);
        assert_int_equal(open_as(k, "a/c", 0, SEALED), ERR_CORRUPT);
        assert_int_equal(open_as(k, "a/b", 1, SEALED), ERR_CORRUPT);
        assert_int_equal(open_as(k, "a/b", 0, SEALED - 1), ERR_CORRUPT);
        assert_int_equal(open_as(k, "a/b", 0, SEALED + 1), ERR_CORRUPT);
        assert_int_equal(open_as(k, "a/b", 0, 0), ERR_CORRUPT);
        assert_int_equal(open_as(k, "a/b", 0, ENVELOPE_FRAME_BYTES), 0);
        assert_false(result.has_end);
        seal(k, 1, SIZE, other);
        memcpy(sealed, other, ENVELOPE_FRAME_BYTES);
        assert_int_equal(open_as(k, "a/b", 0, SEALED), ERR_CORRUPT);
    }
}

TEST(test_first_key_encrypts_and_any_key_decrypts)
{
    seal(&old, 0, SIZE, sealed);
    assert_null(memmem(sealed, SEALED, content, 16));
    assert_int_equal(open_as(&rotated, "a/b", 0, SEALED), 0);
    assert_int_equal(open_as(&unencrypted, "a/b", 0, SEALED), ERR_WRONG_KEY);
    seal(&rotated, 0, SIZE, sealed);
    assert_int_equal(open_as(&old, "a/b", 0, SEALED), ERR_WRONG_KEY);
    seal(&unencrypted, 0, SIZE, sealed);
    assert_int_equal(open_as(&old, "a/b", 0, SEALED), ERR_WRONG_KEY);
}

TEST(test_other_magic_in_an_intact_header_is_no_corruption)
{
    for (size_t w = 0; w < 2; w++) {
        seal(writers[w], 0, SIZE, sealed);
        sealed[3]++;
        store_be32(sealed + 28, crc32c(0, sealed, 28));
        assert_int_equal(open_as(writers[w], "a/b", 0, SEALED), ERR_UNSUPPORTED_VERSION);
    }
}
