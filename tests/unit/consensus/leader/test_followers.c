/* Tests of building and rebuilding the array of followers. */
#include "node/consensus/followers.h"

#include "tests/runner/c_test.h"

enum { SELF = 2 };

TEST(test_follower_list_contains_other_replicas_in_order)
{
    struct followers followers = {0};
    followers_rebuild(&followers, (const uint32_t[]){3, SELF, 1}, 3, 3, SELF);
    assert_int_equal(followers.count, 2);
    assert_ptr_equal(followers_find(&followers, 3), &followers.array[0]);
    assert_ptr_equal(followers_find(&followers, 1), &followers.array[1]);
    assert_null(followers_find(&followers, SELF));
    assert_null(followers_find(&followers, 4));
    followers_close(&followers);
}

TEST(test_rebuilding_follower_list_keeps_state_of_each_node)
{
    struct followers followers = {0};
    followers_rebuild(&followers, (const uint32_t[]){1, SELF, 3}, 3, 3, SELF);
    followers_find(&followers, 1)->last_response_ms = 100;
    followers_find(&followers, 3)->last_response_ms = 300;

    followers_rebuild(&followers, (const uint32_t[]){SELF, 3, 4}, 3, 3, SELF);
    assert_null(followers_find(&followers, 1));
    assert_int_equal(followers_find(&followers, 3)->last_response_ms, 300);
    assert_int_equal(followers_find(&followers, 4)->last_response_ms, 0);

    followers_rebuild(&followers, (const uint32_t[]){SELF, 1}, 2, 2, SELF);
    assert_int_equal(followers_find(&followers, 1)->last_response_ms, 0);
    followers_close(&followers);
}
