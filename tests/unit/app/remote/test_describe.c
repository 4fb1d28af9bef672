/* Tests the figures of remote storage in the operations that describe topics. */
#include "tests/unit/app/remote/fixture.h"

static const json_t *first_of(const char *list)
{
    return json_array_get(json_object_get(result, list), 0);
}

/* Returns -1 if the member is absent. */
static int64_t figure(const char *list, const char *name)
{
    const json_t *value = json_object_get(first_of(list), name);
    return value != NULL ? json_integer_value(value) : -1;
}

TEST_FIXTURE(NULL, close_cluster);

TEST(test_figures_follow_uploads_and_outage)
{
    open_topic(1, "");
    write_batches(200);
    CALL("getTopic", "{'topic': 't', 'figures': true}");
    assert_int_equal(figure("partition_details", "end_offset"), 200 * BATCH_RECORDS);
    assert_int_equal(figure("partition_details", "remote_bytes"), -1);

    ALTER(TIERED);
    write_batches(200);
    settle();
    const int64_t remote_bytes = (int64_t)partition_remote_bytes(leading());
    CALL("getTopic", "{'topic': 't', 'figures': true}");
    assert_int_equal(figure("partition_details", "start_offset"), 0);
    assert_true(figure("partition_details", "local_start_offset") > 200 * BATCH_RECORDS);
    assert_true(remote_bytes > figure("partition_details", "size_bytes"));
    assert_int_equal(figure("partition_details", "remote_bytes"), remote_bytes);
    assert_int_equal(figure("partition_details", "upload_backlog_bytes"), 0);
    CALL("listTopics", "{'hide_internal': true, 'figures': true}");
    assert_int_equal(figure("items", "remote_bytes"), remote_bytes);

    set_bucket_down(true);
    write_batches(200);
    run(2 * RETENTION_CHECK_MS);
    CALL("listOffsets", "{'topic': 't'}");
    assert_true(figure("items", "upload_backlog_bytes") > 100 * BATCH_RECORDS * VALUE_SIZE);
}
