/* Tests copies of a topic that has remote records. The argument --long selects the slower cases. */
#include "node/cluster/metadata/archive/clone_job.h"
#include "node/cluster/metadata/archive/metadata_archive.h"
#include "node/remote/remote_log.h"
#include "tests/unit/archive/remote/fixture.h"

TEST_FIXTURE(set_up, tear_down);

TEST(test_copy_of_deleted_topic_outlives_its_objects)
{
    struct objects original = remote_objects();
    int64_t at_ms = cluster_time_ms(primary.nodes[0]->cluster);
    run_ms(&primary, SETTLE_MS);
    succeed(&primary, "deleteTopic", "{'topic': 't'}");
    WAIT(&primary, metadata_archive(metadata(&primary))->remote.len == 0);
    assert_int_equal(copy_topic(&primary, at_ms), 0);
    assert_string_equal(metadata_clone_job(metadata(&primary))->failure, "");
    WAIT(&primary, strcmp(remote_objects().names[0], original.names[original.count - 1]) > 0);
    restart_nodes(&primary);
    expect_history(&primary, "back");
    assert_true(metadata_topic(metadata(&primary), "back")->config.wants_remote_storage);
}

LONG_TEST(test_copy_of_queue_delivers_its_remote_backlog)
{
    json_t *result;
    succeed(&primary, "putQueue",
            "{'queue': 'q', 'settings': {'topic': 't', 'start': 'earliest', 'lease': '1h'}}");
    run_ms(&primary, SETTLE_MS);
    succeed(&primary, "startClone", "{'queue': 'q', 'name': 'back'}");
    WAIT(&primary, metadata_topic(metadata(&primary), "back") != NULL);
    run_ms(&primary, SETTLE_MS);
    for (json_int_t offset = 0; offset < RECORDS; json_decref(result)) {
        assert_int_equal(
            call(&primary, &result, "receiveMessages", "{'queue': 'back', 'wait_ms': 5000, 'limit': 10}"), 0);
        const json_t *messages = json_object_get(result, "messages");
        assert_true(json_array_size(messages) > 0);
        for (size_t i = 0; i < json_array_size(messages); i++)
            assert_int_equal(json_integer_value(json_object_get(json_array_get(messages, i), "offset")),
                             offset++);
    }
    expect_history(&primary, "back");
}

TEST(test_copy_without_archive_or_with_lost_object_fails_clearly)
{
    int64_t at_ms = cluster_time_ms(primary.nodes[0]->cluster);
    open_cluster(&host, 1, "");
    assert_int_equal(copy_topic(&host, at_ms), ERR_INVALID_ARGUMENT);
    assert_non_null(strstr(message, "needs the setting archive"));
    struct objects o = remote_objects();
    assert_true(sim_bucket_corrupt(store, o.names[0], 100));
    assert_int_equal(copy_topic(&primary, at_ms), 0);
    assert_non_null(strstr(metadata_clone_job(metadata(&primary))->failure, o.names[0]));
    assert_null(metadata_topic(metadata(&primary), "back"));
}

LONG_TEST(test_copy_survives_crashes_of_all_nodes)
{
    size_t before = count_objects(REMOTE_FOLDER);
    slow_down_bucket(100);
    succeed(&primary, "startClone", "{'topic': 't', 'name': 'back'}");
    WAIT(&primary, count_objects(REMOTE_FOLDER) > before + 1);
    for (unsigned i = 0; i < primary.count; i++)
        local_nodes_kill_node(&primary, i);
    struct objects o = remote_objects();
    assert_true(o.count < 2 * before);
    assert_true(sim_bucket_corrupt(store, o.names[before], 100));
    slow_down_bucket(0);
    for (unsigned i = 0; i < primary.count; i++)
        revive(&primary, i);
    WAIT(&primary, metadata_topic(metadata(&primary), "back") != NULL);
    for (size_t i = 0; i < before; i++)
        assert_true(sim_bucket_lose(store, o.names[i]));
    run_ms(&primary, SETTLE_MS);
    expect_history(&primary, "back");
}
