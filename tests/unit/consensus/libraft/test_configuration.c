/* Tests of our decoder for libraft's configurations. */
#include "node/base/prng.h"
#include "node/consensus/libraft/configuration.h"
#include "node/consensus/libraft_instance.h"
#include "proto/error.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

static int set_up(void **)
{
    heap_install();
    return 0;
}

GROUP_FIXTURE(set_up, NULL);

TEST(test_configuration_encoded_by_libraft_is_decoded)
{
    const uint32_t ids[] = {3, 1, 4000000000u};
    struct slice buffer = configuration_encode_voters(ids, 3);
    struct raft_configuration decoded;
    assert_int_equal(configuration_decode(buffer.data, buffer.size, &decoded), 0);
    assert_int_equal(decoded.n, 3);
    for (unsigned i = 0; i < 3; i++) {
        char address[16];
        snprintf(address, sizeof address, "%u", ids[i]);
        assert_int_equal(decoded.servers[i].id, ids[i]);
        assert_string_equal(decoded.servers[i].address, address);
        assert_int_equal(decoded.servers[i].role, RAFT_VOTER);
    }
    raft_configuration_close(&decoded);
    slice_unref(&buffer);
}

/* The same replicas give the same first entry on every node. */
TEST(test_encoding_is_deterministic)
{
    const uint32_t ids[] = {2, 3, 1};
    struct slice a = configuration_encode_voters(ids, 3), b = configuration_encode_voters(ids, 3);
    assert_int_equal(a.size, b.size);
    assert_memory_equal(a.data, b.data, a.size);
    slice_unref(&a);
    slice_unref(&b);
}

TEST(test_malformed_configuration_is_rejected)
{
    const uint32_t ids[] = {1, 2, 3};
    struct slice buffer = configuration_encode_voters(ids, 3);
    struct raft_configuration decoded;
    size_t live = heap_live_blocks();
    /* The encoding has 1 + 8 + 3 * (8 + 2 + 1) = 42 bytes before the padding. */
    for (size_t size = 0; size < 42; size++)
        assert_int_equal(configuration_decode(buffer.data, size, &decoded), ERR_CORRUPT);
    struct prng random;
    prng_init(&random, 7);
    for (int i = 0; i < 20000; i++) {
        unsigned char copy[64];
        assert_true(buffer.size <= sizeof copy);
        memcpy(copy, buffer.data, buffer.size);
        for (int k = 0; k < 3; k++)
            copy[prng_below(&random, buffer.size)] = (unsigned char)prng_next(&random);
        if (configuration_decode(copy, buffer.size, &decoded) == 0)
            raft_configuration_close(&decoded);
    }
    assert_int_equal(heap_live_blocks(), live);
    slice_unref(&buffer);
}
