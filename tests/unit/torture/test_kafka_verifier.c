/* Tests that the torture test's verifier detects each kind of violation in a driver's events. */
#include "tests/torture/kafka_verifier.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

#define ENTER(verifier, ...) enter_lines(verifier, (const char *const[]){__VA_ARGS__, NULL})

/* Record N has the key "k" and the value "vN". */
static void message(void *data, uint64_t number, const void **key, size_t *key_size, const void **value,
                    size_t *value_size, char *scratch, size_t scratch_size)
{
    (void)data;
    *key = "k";
    *key_size = 1;
    *value = scratch;
    *value_size = (size_t)snprintf(scratch, scratch_size, "v%" PRIu64, number);
}

static void enter_lines(struct kafka_verifier *verifier, const char *const *lines)
{
    for (; *lines != NULL; lines++) {
        kafka_verifier_enter(verifier, *lines);
    }
}

/* Records 0 and 1 are acknowledged in partition 3, at offsets 0 and 1. */
static int set_up(void **state)
{
    struct kafka_verifier *verifier = *state = malloc(sizeof(*verifier));
    assert_non_null(verifier);
    kafka_verifier_init(verifier, (struct workload_source){message, NULL}, 10);
    ENTER(verifier, "ack 3 0 0", "ack 3 1 1");
    return 0;
}

static int tear_down(void **state)
{
    kafka_verifier_close(*state);
    free(*state);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static struct verifier_result verdict(const struct kafka_verifier *verifier)
{
    return verifier_check(&verifier->produced, &verifier->consumed);
}

static void query(struct commits *commits, uint64_t offset)
{
    commits_query_begin(commits);
    commits_query_end(commits, (const uint64_t[VERIFIER_PARTITIONS_MAX]){[3] = offset});
}

TEST(test_redelivery_of_uncommitted_record_is_allowed)
{
    struct kafka_verifier *verifier = *state;
    ENTER(verifier, "record 3 0 0 k v0", "commit 3 1", "record 3 1 1 k v1", "record 3 1 1 k v1",
          "commit 3 2");
    query(&verifier->commits, 2);
    struct verifier_result v = verdict(verifier);
    assert_true(verifier_is_clean(&v));
    assert_int_equal(v.read, 2);
    assert_int_equal(verifier->produced.acknowledged_in[3], 2);
    assert_int_equal(verifier->commits.regressions, 0);
    assert_int_equal(verifier->errors, 0);
}

TEST(test_record_that_is_never_received_counts_as_lost)
{
    ENTER(*state, "record 3 1 1 k v1");
    assert_int_equal(verdict(*state).lost, 1);
}

TEST(test_record_acknowledged_without_offset_must_be_received)
{
    ENTER(*state, "record 3 0 0 k v0", "record 3 1 1 k v1", "ack 3 -1001 2");
    assert_int_equal(verdict(*state).lost, 1);
    ENTER(*state, "record 3 2 2 k v2");
    assert_int_equal(verdict(*state).lost, 0);
}

TEST(test_same_record_at_two_offsets_counts_as_duplicate)
{
    ENTER(*state, "record 3 0 0 k v0", "record 3 1 1 k v1", "record 3 2 1 k v1");
    assert_int_equal(verdict(*state).duplicated, 1);
}

TEST(test_swapped_records_count_as_out_of_order)
{
    ENTER(*state, "record 3 0 1 k v1", "record 3 1 0 k v0");
    assert_int_equal(verdict(*state).out_of_order, 1);
}

TEST(test_different_record_at_same_offset_counts_as_out_of_order)
{
    ENTER(*state, "record 3 0 0 k v0", "record 3 1 1 k v1", "record 3 1 2 k v2");
    assert_int_equal(verdict(*state).out_of_order, 1);
}

TEST(test_wrong_key_value_or_header_counts_as_altered_record)
{
    ENTER(*state, "record 3 0 0 x v0", "record 3 1 1 k v9", "record 3 2 -1 k v2");
    assert_int_equal(verdict(*state).altered, 3);
}

TEST(test_redelivery_with_wrong_value_counts_as_altered_record)
{
    ENTER(*state, "record 3 0 0 k v0", "record 3 0 0 k v9");
    assert_int_equal(verdict(*state).altered, 1);
}

TEST(test_redelivery_of_committed_record_counts_as_offset_regression)
{
    struct kafka_verifier *verifier = *state;
    ENTER(verifier, "record 3 0 0 k v0", "commit 3 1", "record 3 0 0 k v0");
    assert_int_equal(verifier->commits.regressions, 1);
}

TEST(test_queried_offset_below_confirmed_commit_counts_as_regression)
{
    struct kafka_verifier *verifier = *state;
    ENTER(verifier, "commit 3 2");
    query(&verifier->commits, 1);
    assert_int_equal(verifier->commits.regressions, 1);
}

TEST(test_decrease_between_offset_queries_counts_as_regression)
{
    struct kafka_verifier *verifier = *state;
    query(&verifier->commits, 2);
    query(&verifier->commits, 0);
    assert_int_equal(verifier->commits.regressions, 1);
}

TEST(test_offset_query_may_return_older_offset_during_commit)
{
    struct kafka_verifier *verifier = *state;
    ENTER(verifier, "commit 3 1");
    commits_query_begin(&verifier->commits);
    ENTER(verifier, "commit 3 2");
    commits_query_end(&verifier->commits, (const uint64_t[VERIFIER_PARTITIONS_MAX]){[3] = 1});
    assert_int_equal(verifier->commits.regressions, 0);
}

TEST(test_error_or_malformed_event_counts_as_error)
{
    struct kafka_verifier *verifier = *state;
    ENTER(verifier, "error fenced", "ack 3 2", "ack 3 2 10", "commit 64 1", "record -1 0 0 k v0", "");
    assert_int_equal(verifier->errors, 6);
    assert_string_equal(verifier->first_error, "error fenced");
}
