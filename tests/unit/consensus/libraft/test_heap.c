/* Tests of libraft's allocation hooks and the references that their blocks hold. */
#include "node/consensus/libraft/heap.h"
#include "tests/unit/consensus/helper_message.h"
#include <raft.h>
#include <string.h>

#include "tests/runner/c_test.h"

static int set_up(void **)
{
    heap_install();
    return 0;
}

GROUP_FIXTURE(set_up, NULL);

TEST(test_freeing_entry_releases_its_slice)
{
    size_t live = heap_live_blocks();
    struct slice bytes = slice_copy("batch", 5);
    struct slice *ref = heap_entry_create(slice_ref(bytes));
    assert_int_equal(bytes.owner->references, 2);
    raft_free(ref);
    assert_int_equal(bytes.owner->references, 1);
    assert_int_equal(heap_live_blocks(), live);
    slice_unref(&bytes);
}

TEST(test_freeing_batch_releases_all_slices)
{
    struct slice bytes = slice_copy("batch", 5);
    struct log_entry *refs = heap_batch_create(3);
    refs[0].bytes = slice_ref(bytes);
    refs[2].bytes = slice_ref(bytes);
    assert_int_equal(bytes.owner->references, 3);
    raft_free(refs);
    assert_int_equal(bytes.owner->references, 1);
    slice_unref(&bytes);
}

/* This imitates libraft, which copies each received entry bytewise into a new block and then frees the
 * batch. */
TEST(test_entry_copied_by_libraft_owns_one_reference)
{
    struct slice bytes = slice_copy("batch", 5);
    struct log_entry *refs = heap_batch_create(1);
    refs[0].bytes = slice_ref(bytes);
    struct slice *copy = raft_malloc(sizeof *copy);
    memcpy(copy, &refs[0].bytes, sizeof *copy);
    heap_entry_adopt(copy);
    heap_entry_adopt(copy); /* The second call has no effect. */
    raft_free(refs);
    assert_int_equal(bytes.owner->references, 2);
    assert_memory_equal(copy->data, "batch", 5);
    raft_free(copy);
    assert_int_equal(bytes.owner->references, 1);
    slice_unref(&bytes);
}

TEST(test_plain_blocks_behave_like_malloc)
{
    size_t live = heap_live_blocks();
    char *p = raft_malloc(10);
    memcpy(p, "123456789", 10);
    p = raft_realloc(p, 100000);
    assert_string_equal(p, "123456789");
    assert_int_equal((uintptr_t)p % 16, 0);
    raft_free(p);
    unsigned char *zeros = raft_calloc(7, 11);
    for (int i = 0; i < 77; i++)
        assert_int_equal(zeros[i], 0);
    raft_free(zeros);
    raft_free(NULL);
    assert_int_equal(heap_live_blocks(), live);
}
