/* Tests the arena allocator. */
#include "proto/arena.h"
#include "proto/schema/client.pb-c.h"
#include "proto/util/sanitizer.h"
#include <stdalign.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tests/runner/c_test.h"

enum { LIMIT = 64 * 1024 };

TEST(test_allocations_are_aligned_and_do_not_overlap)
{
    struct arena a;
    unsigned char *chunks[200];

    arena_init(&a, LIMIT);
    for (size_t i = 0; i < 200; i++) {
        chunks[i] = arena_alloc(&a, i);
        assert_non_null(chunks[i]);
        assert_int_equal((uintptr_t)chunks[i] % alignof(max_align_t), 0);
        memset(chunks[i], (int)i, i);
    }
    for (size_t i = 0; i < 200; i++)
        for (size_t k = 0; k < i; k++)
            assert_int_equal(chunks[i][k], i);
    arena_close(&a);
}

TEST(test_allocation_beyond_limit_fails)
{
    struct arena a;

    arena_init(&a, LIMIT);
    assert_null(arena_alloc(&a, LIMIT));
    assert_null(arena_alloc(&a, SIZE_MAX));
    assert_null(arena_alloc(&a, SIZE_MAX - 8));
    while (arena_alloc(&a, 1000) != NULL)
        assert_true(a.allocated_bytes <= LIMIT);
    assert_true(a.allocated_bytes > LIMIT / 2);
    arena_reset(&a);
    assert_non_null(arena_alloc(&a, 1000));
    arena_close(&a);
    assert_int_equal(a.allocated_bytes, 0);
}

TEST(test_reset_keeps_one_small_block)
{
    struct arena a;

    arena_init(&a, LIMIT);
    void *first = arena_alloc(&a, 100);
    arena_reset(&a);
    assert_ptr_equal(arena_alloc(&a, 100), first);
    assert_non_null(arena_alloc(&a, LIMIT / 2));
    arena_reset(&a);
    assert_true(a.allocated_bytes < LIMIT / 4);
    arena_close(&a);
}

TEST(test_strndup_returns_terminated_copy)
{
    struct arena a;

    arena_init(&a, LIMIT);
    assert_string_equal(arena_strndup(&a, "topic and more", 5), "topic");
    assert_string_equal(arena_strndup(&a, "", 0), "");
    assert_null(arena_strndup(&a, "x", SIZE_MAX));
    arena_close(&a);
}

TEST(test_protobuf_message_unpacks_into_arena)
{
    struct arena a;
    char *names[] = {"orders", "payments"};
    Flotilla__MetadataRequest request = FLOTILLA__METADATA_REQUEST__INIT;
    unsigned char packed[100];

    request.n_topics = 2;
    request.topics = names;
    size_t size = flotilla__metadata_request__pack(&request, packed);
    arena_init(&a, LIMIT);
    for (int i = 0; i < 1000; i++) {
        Flotilla__MetadataRequest *r = flotilla__metadata_request__unpack(arena_allocator(&a), size, packed);
        assert_non_null(r);
        assert_string_equal(r->topics[1], "payments");
        arena_reset(&a);
    }
    arena_close(&a);
}

/* Each of a million sub-messages takes 2 bytes on the wire and about 100 in memory. */
TEST(test_message_expanding_beyond_limit_is_rejected)
{
    enum { SIZE = 2000000, OFFSETS_FIELD = 0x12 };
    struct arena a;
    unsigned char *bomb = calloc(1, SIZE);

    for (size_t i = 0; i < SIZE; i += 2)
        bomb[i] = OFFSETS_FIELD;
    arena_init(&a, 16 * 1024 * 1024);
    assert_null(flotilla__commit_offsets_request__unpack(arena_allocator(&a), SIZE, bomb));
    assert_true(a.allocated_bytes <= a.limit_bytes);
    arena_close(&a);
    free(bomb);
}

/* Returns true if a child process dies when it writes the byte. */
static bool write_is_detected(volatile unsigned char *byte)
{
    int status;
    pid_t child = fork();
    if (child == 0) {
        close(STDERR_FILENO);
        *byte = 0;
        _exit(0);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    return status != 0;
}

TEST(test_sanitizer_detects_access_outside_allocations)
{
    static const size_t sizes[] = {5, alignof(max_align_t), LIMIT / 4 + 1};
    struct arena a;
    if (!HAS_ADDRESS_SANITIZER)
        skip();

    arena_init(&a, LIMIT);
    for (size_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++) {
        unsigned char *first = arena_alloc(&a, sizes[i]);
        assert_non_null(arena_alloc(&a, sizes[i]));
        assert_false(write_is_detected(first + sizes[i] - 1));
        assert_true(write_is_detected(first + sizes[i]));
        arena_reset(&a);
        assert_true(write_is_detected(first));
    }
    arena_close(&a);
}
