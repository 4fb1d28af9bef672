/* Tests what the operator sees while the bucket fails, and that it ends with its cause. */
#include "tests/unit/app/remote/fixture.h"
#include "tests/unit/seed.h"
#include <stdio.h>

enum { RECHECKED_MS = 15000 };

static struct remote_store *store;

static int set_up(void **)
{
    open_topic(unit_seed(), TIERED);
    write_batches(60);
    settle();
    store = cluster.nodes[leader()]->service.remote;
    return 0;
}

TEST_FIXTURE(set_up, close_cluster);

static void on_read(struct remote_req *req, int status)
{
    *(int *)req->data = status;
}

static void fail_to_read(void)
{
    int status = PENDING;
    struct remote_req req = {.data = &status};
    remote_read(partition_remote(leading()), &req, 0, BATCH_RECORDS, 1, on_read);
    WAIT_UNTIL(status != PENDING);
    assert_int_equal(status, ERR_REMOTE_UNAVAILABLE);
}

static void keep_first_name(void *first, const char *name, const void *bytes, size_t size)
{
    (void)bytes;
    (void)size;
    if (strncmp(name, REMOTE_FOLDER, strlen(REMOTE_FOLDER)) == 0 && strcmp(name, first) < 0)
        snprintf(first, BUCKET_NAME_SIZE, "%s", name);
}

/* Corrupts the first chunk, or repairs it again. */
static void flip_bit(void)
{
    char name[BUCKET_NAME_SIZE] = "~";
    sim_bucket_each(bucket, keep_first_name, name);
    assert_true(sim_bucket_corrupt(bucket, name, 100));
}

static void find_damage(void)
{
    flip_bit();
    fail_to_read();
    run(2 * RECHECKED_MS);
    assert_non_null(remote_store_health(store).damage);
}

/* ---- alerts ---- */

TEST(test_read_failure_ends_without_another_reader)
{
    set_bucket_down(true);
    fail_to_read();
    run(4 * RECHECKED_MS);
    assert_non_null(remote_store_health(store).failure);
    set_bucket_down(false);
    run(2 * RECHECKED_MS);
    assert_null(remote_store_health(store).failure);
}

TEST(test_write_failure_ends_with_the_last_upload)
{
    set_bucket_down(true);
    write_batches(60);
    WAIT_UNTIL(remote_store_health(store).failure != NULL);
    for (unsigned i = 0; i < 120; i++, run(1000))
        assert_non_null(remote_store_health(store).failure);
    CALL("deleteTopic", "{'topic': 't'}");
    run(3 * RECHECKED_MS);
    assert_null(remote_store_health(store).failure);
}

TEST(test_damage_ends_with_its_repair)
{
    find_damage();
    flip_bit();
    run(RECHECKED_MS);
    assert_null(remote_store_health(store).damage);
}

TEST(test_damage_ends_with_its_records)
{
    find_damage();
    ALTER("'retention.bytes': '16384'");
    write_batches(60);
    run(3 * RETENTION_CHECK_MS);
    assert_false(remote_log_is_empty(&leading()->tiering.log));
    assert_null(remote_store_health(store).damage);
}

TEST(test_damage_ends_with_its_topic)
{
    find_damage();
    CALL("deleteTopic", "{'topic': 't'}");
    run(1000);
    assert_null(remote_store_health(store).damage);
}

/* ---- queues ---- */

static bool result_awaits_bucket(void)
{
    return json_is_true(json_object_get(result, "awaits_bucket"));
}

static void assert_queue_awaits_bucket_until_it_returns(void)
{
    CALL("getQueue", "{'queue': 'q'}");
    assert_true(result_awaits_bucket());
    set_bucket_down(false);
    run(2 * RECHECKED_MS);
    CALL("getQueue", "{'queue': 'q'}");
    assert_false(result_awaits_bucket());
    assert_int_equal(json_integer_value(json_object_get(result, "ready")), leading()->high_watermark);
    assert_true(json_integer_value(json_object_get(result, "oldest_age_ms")) > 0);
}

TEST(test_queue_is_created_while_its_start_is_unknown)
{
    set_bucket_down(true);
    CALL("putQueue", "{'queue': 'q', 'settings': {'topic': 't', 'start-time': '1000'}}");
    assert_true(json_is_true(json_object_get(result, "created")) && result_awaits_bucket());
    assert_queue_awaits_bucket_until_it_returns();
}

TEST(test_queue_reports_that_its_oldest_message_is_unreadable)
{
    set_bucket_down(true);
    CALL("putQueue", "{'queue': 'q', 'settings': {'topic': 't', 'start': 'earliest'}}");
    assert_queue_awaits_bucket_until_it_returns();
}
