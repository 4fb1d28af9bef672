/* Tests reference-counted buffers and slices. */
#include <stdint.h>

#include "tests/runner/c_test.h"

#include "node/base/buf.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

TEST(test_slice_keeps_buffer_alive_after_buffer_is_released)
{
    struct buf *b = buf_create(16);
    memcpy(b->data, "0123456789abcdef", 16);
    struct slice all = slice_of(b, b->data, 16);
    struct slice part = slice_sub(all, 4, 6);
    assert_int_equal(b->references, 3);

    buf_unref(b);
    slice_unref(&all);
    assert_int_equal(all.size, 0);
    assert_null(all.owner);
    assert_int_equal(part.owner->references, 1);
    assert_memory_equal(part.data, "456789", 6);
    slice_unref(&part);
}

TEST(test_subslice_may_be_empty_or_cover_entire_slice)
{
    struct slice s = slice_copy("abc", 3);
    struct slice full = slice_sub(s, 0, 3);
    struct slice none = slice_sub(s, 3, 0);
    assert_int_equal(full.size, 3);
    assert_int_equal(none.size, 0);
    slice_unref(&full);
    slice_unref(&none);
    assert_int_equal(s.owner->references, 1);
    slice_unref(&s);
}

TEST(test_slice_of_static_bytes_needs_no_owner)
{
    unsigned char bytes[] = "static";
    struct slice s = {NULL, bytes, 6};
    struct slice again = slice_ref(s);
    struct slice part = slice_sub(again, 3, 3);
    assert_memory_equal(part.data, "tic", 3);
    slice_unref(&part);
    slice_unref(&again);
    buf_unref(NULL);
}

TEST(test_copied_slice_is_unaffected_by_changes_to_source)
{
    char text[] = "before";
    struct slice s = slice_copy(text, 6);
    text[0] = 'X';
    assert_memory_equal(s.data, "before", 6);
    slice_unref(&s);
    struct slice empty = slice_copy(NULL, 0);
    assert_int_equal(empty.size, 0);
    slice_unref(&empty);
}

TEST(test_allocating_zero_bytes_does_not_return_null)
{
    void *p = memory_alloc(0);
    assert_non_null(p);
    p = memory_realloc(p, 0);
    assert_non_null(p);
    free(p);
}

static bool is_retained_by_reference(size_t capacity, size_t size)
{
    struct buf *b = buf_create(capacity);
    struct slice all = {b, b->data, capacity};
    memset(all.data, 0, capacity);
    all.data[1] = 7;
    struct slice part = slice_retain(all, 1, size);
    bool is_reference = part.owner == b;
    slice_unref(&all);
    assert_int_equal(part.size, size);
    assert_int_equal(part.data[0], 7);
    slice_unref(&part);
    return is_reference;
}

TEST(test_retained_slice_is_copied_only_out_of_much_larger_buffer)
{
    assert_true(is_retained_by_reference(1100, 1024));
    assert_false(is_retained_by_reference(128 << 10, 16 << 10));
    assert_true(is_retained_by_reference(1 << 20, 256 << 10));
    assert_false(is_retained_by_reference(16 << 20, 256 << 10));
}
