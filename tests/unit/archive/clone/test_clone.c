/* Tests the restore of one topic or queue on three simulated nodes. */
#include "node/app/node_internal.h"
#include "node/archive/backup/backup.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/recovery/loss.h"
#include "node/cluster/recovery/restored_metadata.h"
#include "node/env/env_ops.h"
#include "node/env/thresholds.h"
#include "node/partition/internal.h"
#include "node/partition/producers/chain.h"
#include "node/partition/removal.h"
#include "node/partition/skips.h"
#include "node/service/access/access_admin.h"
#include "node/service/backup/clone.h"
#include "node/service/queues/transactions/queue_transaction.h"
#include "node/storage/log/log_cleaning.h"
#include "tests/sim/env/sim_bucket.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/transaction_producer.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "tests/runner/c_test.h"

enum { NODES = 3 };
#define MS     UINT64_C(1000000)
#define NEWEST INT64_MAX

static struct local_nodes nodes, *const cluster = &nodes;
static struct sim_bucket *bucket;
static struct client admin; /* Connected to the first node, like the visitor. */
static struct visitor visitor;
static char message[1024]; /* That of the last start. */

#define RUN(operation, ...) assert_int_equal(client_run(&admin, NULL, operation, __VA_ARGS__), 0)

static void adjust(struct node_config *config)
{
    sim_bucket_configure(&config->archive);
    config->archive.interval_ms = 500;
    config->cleaner_check_ms = config->retention_check_ms = 200;
}

static int set_up(void **)
{
    bucket = sim_bucket_create();
    local_nodes_start_simulated(cluster, unit_seed(), NODES);
    for (unsigned i = 0; i < NODES; i++) {
        local_nodes_stop_node(cluster, i, false);
        sim_bucket_attach(bucket, cluster->hosts[i]);
        adjust(&cluster->configs[i]);
        local_nodes_start_node(cluster, i);
    }
    sim_run_for(cluster->sim, 3000 * MS);
    local_nodes_connect(cluster, 0, &admin);
    visitor_init(&visitor, cluster, 0, NULL);
    return 0;
}

static int tear_down(void **)
{
    client_close(&admin);
    local_nodes_close(cluster);
    sim_bucket_destroy(bucket);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static const struct metadata *metadata(void)
{
    return cluster_metadata(cluster->nodes[0]->cluster);
}

static const Flotilla__CloneJob *job(void)
{
    return metadata_clone_job(metadata());
}

/* Returns a time whose restore point has everything that was acknowledged so far, and nothing that follows.
 */
static int64_t await_restore_point(void)
{
    int64_t now_ms = cluster_time_ms(cluster->nodes[0]->cluster);
    AWAIT(backup_status(cluster->nodes[0]->service.backup)->confirmed_ms > now_ms);
    return backup_status(cluster->nodes[0]->service.backup)->restore_point_ms;
}

static void on_started(struct clone_req *req, int status)
{
    snprintf(message, sizeof message, "%.*s", (int)sizeof message - 1, req->error->message);
    *(struct call_outcome *)req->data = (struct call_outcome){true, status};
}

static int start(const char *vhost, const char *source, const char *name, int64_t at_ms)
{
    struct call_outcome outcome = {0};
    struct clone_req req = {
        .data = &outcome, .url = "", .vhost = vhost, .source = source, .name = name, .at_ms = at_ms};
    admin_start_clone(&visitor.session, &req, on_started);
    return await_call(cluster, &outcome);
}

static void await_copy(void)
{
    AWAIT(job()->state != CLONE_RUNNING);
    assert_string_equal(job()->failure, "");
    assert_int_equal(job()->state, CLONE_DONE);
    for (size_t i = 0; i < job()->n_source_groups; i++)
        AWAIT(cluster_leader(cluster->nodes[0]->cluster, clone_job_partition(job(), i)->raft_group_id,
                             NULL) != 0);
}

static void restore(const char *vhost, const char *source, const char *name, int64_t at_ms)
{
    if (start(vhost, source, name, at_ms) != 0)
        fail_msg("%s", message);
    await_copy();
}

/* ---- topics ---- */

static void write_records(const char *topic, unsigned keys, unsigned count)
{
    for (unsigned i = 0; i < count; i++)
        RUN("produceRecord", "{'topic': '%s', 'key': 'k%u', 'value': '%0600u', 'headers': {'h': '%u'}}",
            topic, i % keys, i, i);
}

/* Returns a list with the committed records of each partition. */
static json_t *read_topic(const char *topic)
{
    json_t *all = json_array(), *page;
    for (uint32_t i = 0; i < metadata_topic(metadata(), topic)->partition_count; i++) {
        await_partition_leader(cluster, topic, i);
        assert_int_equal(client_run(&admin, &page, "readRecords",
                                    "{'topic': '%s', 'partition': %u, 'limit': 1000}", topic, i),
                         0);
        json_array_append(all, json_object_get(page, "records"));
        json_decref(page);
    }
    return all;
}

static void assert_topic(const char *topic, json_t *expected)
{
    json_t *found = read_topic(topic);
    assert_true(json_array_size(json_array_get(expected, 0)) > 0);
    assert_true(json_equal(found, expected));
    json_decref(found);
}

static struct partition *leading_replica(const char *topic, uint32_t index)
{
    unsigned node = await_partition_leader(cluster, topic, index);
    return broker_partition(cluster->nodes[node]->broker,
                            metadata_topic(metadata(), topic)->partitions[index].raft_group_id);
}

/* Returns the time that the last start's message recommends. */
static int64_t suggested_ms(void)
{
    struct tm parts = {0};
    const char *option = strstr(message, "add --at ");
    assert_non_null(option);
    const char *fraction = strptime(option, "add --at %Y-%m-%dT%H:%M:%S.", &parts);
    assert_non_null(fraction);
    return (int64_t)timegm(&parts) * 1000 + strtol(fraction, NULL, 10);
}

TEST(test_deleted_topic_returns_without_its_retention_and_is_archived)
{
    RUN("createTopic", "{'name': 't', 'partitions': 3, 'settings': {'retention.ms': '3600000', "
                       "'max.message.bytes': '5000', 'subjects.republish': 'a b'}}");
    write_records("t", 30, 60);
    json_t *expected = read_topic("t"), *result;
    const int64_t archived_ms = await_restore_point();
    RUN("deleteTopic", "{'topic': 't'}");
    const int64_t deleted_ms = cluster_time_ms(cluster->nodes[0]->cluster);
    for (unsigned i = 0; i < 5; i++) {
        RUN("createTopic", "{'name': 'other%u', 'partitions': 1}", i);
        await_restore_point();
    }
    assert_int_equal(start(NULL, "never", "copy", NEWEST), ERR_NOT_FOUND);
    assert_non_null(strstr(message, "check the name"));
    assert_int_equal(start(NULL, "t", "copy", NEWEST), ERR_NOT_FOUND);
    const int64_t last_ms = suggested_ms();
    assert_in_range(last_ms, archived_ms, deleted_ms); /* Another restore point can precede the deletion. */
    assert_int_equal(start(NULL, "t", "other0", last_ms), ERR_TOPIC_EXISTS);
    assert_int_equal(start(NULL, OFFSETS_TOPIC, "copy", last_ms), ERR_INVALID_ARGUMENT);

    RUN("startClone", "{'topic': 't', 'name': 't', 'at_ms': %" PRId64 "}", last_ms);
    assert_null(metadata_topic(metadata(), "t"));
    await_copy();
    assert_topic("t", expected);
    assert_int_equal(metadata_topic(metadata(), "t")->config.retention_ms, -1);
    assert_int_equal(metadata_topic(metadata(), "t")->config.max_message_bytes, 5000);
    assert_null(settings_get_text(&metadata_topic(metadata(), "t")->settings, "subjects.republish"));
    assert_int_equal(client_run(&admin, &result, "getClone", "{%s}", ""), 0);
    assert_string_equal(
        json_string_value(json_object_get(json_object_get(result, "omitted_topic_settings"), "retention.ms")),
        "3600000");
    assert_true(json_equal(json_object_get(result, "done_bytes"), json_object_get(result, "total_bytes")));
    json_decref(result);
    json_decref(expected);

    write_records("t", 30, 10);
    expected = read_topic("t");
    restore(NULL, "t", "again", await_restore_point());
    assert_topic("again", expected);
    json_decref(expected);
}

TEST(test_topic_that_returns_under_its_name_skips_and_its_copy_knows_that)
{
    uint8_t id[16];
    create_topic(&admin, "t", 1, NODES, id);
    write_records("t", 1, 3);
    int64_t at_ms = await_restore_point();
    assert_int_equal(client_run(&admin, NULL, "deleteTopic", "{'topic': 't', 'discard_messages': true}"), 0);
    restore(NULL, "t", "t", at_ms);
    const struct topic_meta *topic = metadata_topic(metadata(), "t");
    int32_t first_epoch;
    (void)cluster_leader(cluster->nodes[0]->cluster, topic->partitions[0].raft_group_id, &first_epoch);
    assert_in_range(first_epoch, loss_term_floor(topic->offset_floor), INT32_MAX);
    write_records("t", 1, 2);
    restore(NULL, "t", "copy", await_restore_point());
    const int64_t end = partition_high_watermark(leading_replica("t", 0));
    assert_true(end > UINT32_MAX);
    assert_int_equal(partition_high_watermark(leading_replica("copy", 0)), end);
    assert_int_equal(partition_count_offsets(leading_replica("copy", 0), 0, end), 5);
}

TEST(test_copies_begin_above_what_their_names_may_have_had)
{
    const int64_t floor = INT64_C(500000000000000); /* A loss with a wrong clock has set it. */
    RUN("createTopic", "{'name': 't', 'partitions': 1}");
    RUN("putQueue", "{'queue': 'q'}");
    int64_t at_ms = await_restore_point();
    RUN("deleteQueue", "{'queue': 'q'}");
    for (unsigned i = 0; i < NODES; i++)
        ((struct metadata *)cluster_metadata(cluster->nodes[i]->cluster))->recovery.offset_floor = floor;
    restore(NULL, "t", "copy", at_ms);
    assert_int_equal(partition_high_watermark(leading_replica("copy", 0)), floor);
    restore(VHOST_DEFAULT, "q", "q", at_ms);
    const struct queue_meta *queue = metadata_queue(metadata(), VHOST_DEFAULT, "q");
    assert_true(metadata_topic_by_id(metadata(), queue->topic_id)->offset_floor > floor);
}

TEST(test_search_finds_a_brief_recent_name_and_a_lasting_older_one)
{
    RUN("createTopic", "{'name': '%s', 'partitions': 1}", "lasting");
    int64_t times_ms[40];
    for (unsigned i = 0; i < 40; i++) {
        RUN("createTopic", "{'name': 'brief%u', 'partitions': 1}", i);
        times_ms[i] = await_restore_point();
        RUN("deleteTopic", "{'topic': 'brief%u'}", i);
        if (i == 20)
            RUN("deleteTopic", "{'topic': '%s'}", "lasting");
    }
    for (unsigned i = 34; i < 39; i++) {
        char name[16];
        snprintf(name, sizeof name, "brief%u", i);
        assert_int_equal(start(NULL, name, "copy", NEWEST), ERR_NOT_FOUND);
        assert_in_range(suggested_ms(), times_ms[i], times_ms[i + 1] - 1);
    }
    assert_int_equal(start(NULL, "lasting", "copy", NEWEST), ERR_NOT_FOUND);
    assert_in_range(suggested_ms(), times_ms[20], times_ms[21] - 1);
}

static void send_to_all(struct test_producer *p)
{
    for (uint32_t i = 0; i < NODES; i++)
        assert_int_equal(test_producer_send(p, "t", i), 0);
}

TEST(test_open_transactions_end_as_their_coordinators_had_decided)
{
    static struct test_producer decided, undecided;
    RUN("createTopic", "{'name': 't', 'partitions': %d}", NODES);
    test_producer_open(&decided, cluster, "decided", TRANSACTION_V2);
    test_producer_open(&undecided, cluster, "undecided", TRANSACTION_V2);
    assert_int_equal(test_producer_init(&decided, 600000), 0);
    assert_int_equal(test_producer_init(&undecided, 600000), 0);
    send_to_all(&undecided);
    assert_int_equal(test_producer_end(&undecided, false), 0);
    send_to_all(&undecided);
    send_to_all(&decided);
    /* Only the partitions that the coordinator's node leads get their markers. */
    for (unsigned i = 0; i < NODES; i++)
        rpc_set_request_handler(cluster->nodes[i]->rpc, RPC_REQUEST_WRITE_MARKERS, NULL, NULL);
    assert_int_equal(test_producer_end(&decided, true), 0);
    int64_t at_ms = await_restore_point(), records = 0;
    for (uint32_t i = 0; i < NODES; i++)
        records += partition_outcome(cluster, "t", i).high_watermark;
    assert_in_range(records, 4 * NODES, 5 * NODES - 1);

    restore(NULL, "t", "copy", at_ms);
    json_t *found = read_topic("copy");
    for (uint32_t i = 0; i < NODES; i++) {
        struct partition_outcome outcome = partition_outcome(cluster, "copy", i);
        assert_int_equal(outcome.high_watermark, 6);
        assert_int_equal(outcome.last_stable_offset, 6);
        assert_int_equal(outcome.aborts, 2);
        assert_int_equal(json_array_size(json_array_get(found, i)), 1);
        assert_int_equal(
            json_integer_value(json_object_get(json_array_get(json_array_get(found, i), 0), "offset")), 3);
        assert_int_equal(producer_table_count(leading_replica("copy", i)->producers), 0);
    }
    json_decref(found);
}

TEST(test_compacted_topic_keeps_its_offsets_and_is_compacted_further)
{
    RUN("createTopic", "{'name': 't', 'partitions': 1, 'settings': {'cleanup.policy': 'compact', "
                       "'segment.bytes': '65536', 'max.compaction.lag.ms': '300'}}");
    write_records("t", 10, 150);
    AWAIT(log_cleaning(partition_storage(leading_replica("t", 0))).cleaned_offset >= 149);
    json_t *expected = read_topic("t");
    assert_in_range(json_array_size(json_array_get(expected, 0)), 10, 11);
    restore(NULL, "t", "copy", await_restore_point());
    sim_run_for(cluster->sim, 3000 * MS);
    assert_topic("copy", expected);
    json_decref(expected);
    /* A source that has gaps from its start on. */
    restore(NULL, "copy", "second", await_restore_point());
    write_records("second", 10, 20);
    AWAIT(log_cleaning(partition_storage(leading_replica("second", 0))).cleaned_offset >= 169);
    json_t *found = read_topic("second");
    assert_in_range(json_array_size(json_array_get(found, 0)), 10, 11);
    json_decref(found);
}

/* The first removal is in the snapshot, and the second in an entry after it. Without its queue, the clone of
 * a topic with interest retention would be emptied. */
TEST(test_removed_records_stay_removed_and_the_others_stay)
{
    RUN("createTopic", "{'name': 't', 'partitions': 1, 'settings': {'retention.policy': 'interest'}}");
    RUN("putQueue", "{'queue': 'q', 'settings': {'topic': 't'}}");
    write_records("t", 1, 20);
    assert_int_equal(partition_erase(leading_replica("t", 0), 3, 6), 0);
    AWAIT(raft_group_durable_snapshot_index(partition_group(leading_replica("t", 0))) > 20);
    assert_int_equal(partition_remove(leading_replica("t", 0), 10, 12), 0);
    AWAIT(partition_is_removed(leading_replica("t", 0), REMOVALS_COMMITTED, 10));
    json_t *expected = read_topic("t");
    assert_int_equal(json_array_size(json_array_get(expected, 0)), 15);
    restore(NULL, "t", "copy", await_restore_point());
    sim_run_for(cluster->sim, 3000 * MS);
    assert_topic("copy", expected);
    assert_true(partition_is_removed(leading_replica("copy", 0), REMOVALS_COMMITTED, 3));
    json_decref(expected);
}

static uint64_t stored_bytes(const char *topic)
{
    return log_size_bytes(partition_storage(leading_replica(topic, 0)));
}

/* The first copy may come from the old extents, and the second comes from a log that had gaps. */
TEST(test_topic_with_reclaimed_segments_keeps_its_offsets)
{
    RUN("createTopic", "{'name': 't', 'partitions': 1, 'settings': {'segment.bytes': '65536'}}");
    write_records("t", 1, 200);
    (void)await_restore_point();
    assert_int_equal(partition_erase(leading_replica("t", 0), 2, 150), 0);
    assert_int_equal(partition_erase(leading_replica("t", 0), 160, 200), 0);
    AWAIT(stored_bytes("t") < 40000);
    write_records("t", 1, 1);
    json_t *expected = read_topic("t");
    assert_int_equal(json_array_size(json_array_get(expected, 0)), 13);
    restore(NULL, "t", "copy", await_restore_point());
    sim_run_for(cluster->sim, 3000 * MS);
    assert_topic("copy", expected);
    AWAIT(stored_bytes("copy") < 40000);
    restore(NULL, "copy", "second", await_restore_point());
    sim_run_for(cluster->sim, 3000 * MS);
    assert_topic("second", expected);
    assert_true(partition_is_removed(leading_replica("second", 0), REMOVALS_COMMITTED, 199));
    json_decref(expected);
}

/* ---- queues ---- */

static struct test_publisher publisher;
static struct test_receiver receiver;

static uint64_t queue_id(const char *name)
{
    return metadata_queue(metadata(), VHOST_DEFAULT, name)->id;
}

static void publish(const char *queue, const char *header, const char *value, int64_t delay_ms)
{
    const struct record_header h = {header, strlen(header), (const unsigned char *)value, strlen(value)};
    test_publish_one(&publisher, (struct publication){.routing_key = queue,
                                                      .record = {.headers = &h, .header_count = 1},
                                                      .delay_ms = delay_ms});
    test_publisher_confirm(&publisher);
}

static void expect_messages(const char *queue, const unsigned *numbers, unsigned count)
{
    test_consume(&receiver, &visitor, queue_id(queue), 100);
    test_receiver_expect(&receiver, count);
    for (unsigned i = 0; i < count; i++)
        assert_int_equal(receiver.messages[i].number, numbers[i]);
}

TEST(test_purged_queue_has_its_unsettled_messages_also_on_a_new_replica)
{
    uint64_t id =
        visitor_declare(&visitor, "q", "priorities=2 replicas=1 ttl=1h max-length=100 max-attempts=7");
    test_publisher_open(&publisher, &visitor, (struct publisher_options){0});
    test_publish(&publisher, "q", 5);
    test_publisher_confirm(&publisher);
    test_consume(&receiver, &visitor, id, 2);
    test_receiver_expect(&receiver, 2);
    test_settle(&receiver, 2, OUTCOME_DONE);
    test_receiver_expect(&receiver, 4); /* Messages 2 and 3 stay leased. */
    publish("q", HEADER_PRIORITY, "1", 0);
    publish("q", HEADER_PRIORITY, "0", 25000);
    publish("q", HEADER_TTL, "2000", 0);
    int64_t at_ms = await_restore_point();
    test_receiver_close(&receiver);
    RUN("purgeQueue", "{'queue': 'q'}");

    assert_int_equal(start(VHOST_DEFAULT, "q", "q", at_ms), ERR_EXISTS);
    assert_int_equal(start(VHOST_DEFAULT, "q", "copy", at_ms), 0);
    assert_true(visitor_declare(&visitor, "newer", "") > job()->queue->id);
    await_copy();
    const struct queue_settings *s = &metadata_queue(metadata(), VHOST_DEFAULT, "copy")->settings;
    assert_true(s->max_attempts == 7 && s->ttl_ms == QUEUE_NO_LIMIT && s->max_length == QUEUE_NO_LIMIT);
    unsigned other = (visitor_find_leader(&visitor, queue_id("copy")) + 1) % NODES;
    RUN("movePartition", "{'queue': 'copy', 'partition': 0, 'replicas': [%u]}", other + 1);
    AWAIT(visitor_find_leader(&visitor, queue_id("copy")) == other);
    sim_run_for(cluster->sim, 3000 * MS);

    assert_int_equal(visitor_describe(&visitor, queue_id("copy")).published, 6);
    expect_messages("copy", (unsigned[]){5, 2, 3, 4, 7}, 5);
    assert_int_equal(receiver.messages[1].ref.delivery, 2);
    assert_int_equal(receiver.messages[3].ref.delivery, 1);
    AWAIT(receiver.count == 6);
    assert_int_equal(receiver.messages[5].number, 6);
    test_receiver_close(&receiver);
    /* The TTL of a new message is obeyed. */
    RUN("purgeQueue", "{'queue': 'copy'}");
    publish("copy", HEADER_TTL, "100", 0);
    AWAIT(visitor_describe(&visitor, queue_id("copy")).expired > 0);
    publisher_destroy(publisher.publisher);
}

/* The tool prints a command that sets the omitted settings, and the API rejects one that has no effect. */
TEST(test_setting_without_effect_is_not_listed_as_omitted)
{
    visitor_declare(&visitor, "q", "ttl=1h overflow=reject-publish");
    assert_int_equal(start(VHOST_DEFAULT, "q", "copy", await_restore_point()), 0);
    assert_int_equal(job()->n_omitted_queue_settings, 1);
    assert_string_equal(job()->omitted_queue_settings[0]->name, "ttl");
}

/* The queue's name begins with a q. */
static bool is_duplicate(const char *name, const char *id)
{
    struct record_header header = {HEADER_DEDUP_ID, strlen(HEADER_DEDUP_ID), (const void *)id, strlen(id)};
    test_publish_one(&publisher, (struct publication){.routing_key = name,
                                                      .record = {.headers = &header, .header_count = 1},
                                                      .topic.name = name[0] != 'q' ? name : NULL});
    test_publisher_confirm(&publisher);
    return publisher.is_duplicate[publisher.sent - 1];
}

static void on_produced(struct produce_req *req, int status)
{
    *(struct call_outcome *)req->data = (struct call_outcome){true, status};
}

/* Appends the first batch of a chained producer, as for Pulsar. */
static int begin_chain(const char *topic, int64_t number)
{
    struct call_outcome outcome = {0};
    struct produce_req req = {.data = &outcome, .chain_owner = {1, 1}};
    struct batch_builder builder;
    struct bytes bytes = {0};
    batch_builder_init(&builder);
    batch_builder_add(&builder, BATCH_NO_TIMESTAMP, NULL, 0, "v", 1, NULL, 0);
    batch_builder_finish(
        &builder, &(struct batch_options){.producer_id = PRODUCER_ID_FIRST_CHAINED + (number << 16)}, &bytes);
    batch_stamp(bytes.data, -1, -1);
    struct slice batch = slice_copy(bytes.data, bytes.size);
    partition_produce(leading_replica(topic, 0), &req, &batch, ACKS_ALL, on_produced);
    int status = await_call(cluster, &outcome);
    slice_unref(&batch);
    bytes_close(&bytes);
    batch_builder_close(&builder);
    return status;
}

TEST(test_copy_detects_the_duplicates_of_removed_messages)
{
    RUN("createTopic", "{'name': 't', 'partitions': 1, 'settings': {'dedup.window.ms': '3600000'}}");
    visitor_declare(&visitor, "q", "dedup-window=1h");
    test_publisher_open(&publisher, &visitor, (struct publisher_options){0});
    assert_false(is_duplicate("q", "a") || is_duplicate("t", "in the snapshot"));
    for (unsigned i = 0; i < cluster->count; i++)
        local_nodes_env(cluster, i)->small_thresholds |= 1u << THRESHOLD_ID_CHUNK;
    for (char id[] = "b"; id[0] < 'k'; id[0]++) /* The queue's first id moves into a chunk. */
        assert_false(is_duplicate("q", id));
    assert_int_equal(begin_chain("t", 1), 0);
    RUN("purgeQueue", "{'queue': 'q'}");
    RUN("trimTopic", "{'topic': 't', 'to': 'end'}");
    sim_run_for(cluster->sim, 2000 * MS);
    assert_false(is_duplicate("t", "in an entry"));
    assert_int_equal(begin_chain("t", 2), 0);
    int64_t at_ms = await_restore_point();
    assert_false(is_duplicate("t", "later"));

    restore(NULL, "t", "t2", at_ms);
    restore(VHOST_DEFAULT, "q", "q2", at_ms);
    assert_true(is_duplicate("q2", "a"));
    assert_true(is_duplicate("t2", "in the snapshot") && is_duplicate("t2", "in an entry"));
    assert_false(is_duplicate("t2", "later"));
    for (int64_t number = 1; number <= 3; number++)
        assert_int_equal(begin_chain("t2", number), number < 3 ? ERR_CONFLICT : 0);
    publisher_destroy(publisher.publisher);
}

TEST(test_attached_and_dead_letter_queues_are_restored)
{
    RUN("createTopic", "{'name': 't', 'partitions': 1}");
    uint64_t id = visitor_declare(&visitor, "q", "topic=t");
    visitor_declare(&visitor, "sibling", "topic=t");
    visitor_declare_exclusive(&visitor, "transient");
    test_publisher_open(&publisher, &visitor, (struct publisher_options){0});
    test_publish_to_topic(&publisher, "t", 4);
    test_publisher_confirm(&publisher);
    test_consume(&receiver, &visitor, id, 10);
    test_receiver_expect(&receiver, 4);
    test_settle(&receiver, 1, OUTCOME_DONE);
    test_settle(&receiver, 2, OUTCOME_DEAD);
    test_publish(&publisher, "q", 1); /* Into the inbox. */
    test_publisher_confirm(&publisher);
    AWAIT(visitor_describe(&visitor, id).dead_lettered == 2);
    int64_t at_ms = await_restore_point();
    test_receiver_close(&receiver);
    publisher_destroy(publisher.publisher);
    RUN("deleteTopic", "{'topic': 't', 'discard_messages': true}");

    assert_int_equal(start(VHOST_DEFAULT, "transient", "copy", at_ms), ERR_INVALID_ARGUMENT);
    restore(VHOST_DEFAULT, "q", "copy", at_ms);
    assert_int_equal(partition_outcome(cluster, "copy", 0).high_watermark, 4);
    test_consume(&receiver, &visitor, queue_id("copy"), 10);
    test_receiver_expect(&receiver, 2);
    assert_int_equal(receiver.messages[0].number * receiver.messages[1].number, 3 * 4);
    test_receiver_close(&receiver);
    restore(VHOST_DEFAULT, "q.dead", "letters", at_ms);
    expect_messages("letters", (unsigned[]){1, 2}, 2);
    test_receiver_close(&receiver);
}

static void on_committed(void *data, int status, const char *text)
{
    (void)text;
    *(struct call_outcome *)data = (struct call_outcome){true, status};
}

TEST(test_queue_transaction_without_its_markers_is_restored_as_decided)
{
    static struct test_receiver receivers[NODES];
    static const char *const names[NODES] = {"a", "b", "c"}, *const copies[NODES] = {"x", "y", "z"};
    struct call_outcome outcome = {0};
    struct queue_transaction *t = queue_transaction_create(
        &visitor.session,
        &(struct queue_transaction_options){VHOST_DEFAULT, &outcome, .committed = on_committed});
    test_publisher_open(&publisher, &visitor, (struct publisher_options){0});
    for (unsigned i = 0; i < NODES; i++) {
        uint64_t id = visitor_declare(&visitor, names[i], "");
        test_publish(&publisher, names[i], 1);
        test_consume(&receivers[i], &visitor, id, 1);
        test_receiver_expect(&receivers[i], 1);
        queue_transaction_settle(t, receivers[i].receiver, receivers[i].messages[0].ref, OUTCOME_DONE);
        const struct record record = {.value = (const unsigned char *)"\0\0\0\11", .value_size = 4};
        queue_transaction_send(t, &(struct publication){"", names[i], .record = record});
        rpc_set_request_handler(cluster->nodes[i]->rpc, RPC_REQUEST_WRITE_MARKERS, NULL, NULL);
    }
    queue_transaction_commit(t);
    sim_run_for(cluster->sim, 1000 * MS);
    queue_transaction_destroy(t); /* The router must not acknowledge the messages itself. */
    int64_t at_ms = await_restore_point();
    uint64_t acknowledged = 0;
    for (unsigned i = 0; i < NODES; i++) {
        acknowledged += visitor_describe(&visitor, queue_id(names[i])).acknowledged;
        test_receiver_close(&receivers[i]);
        restore(VHOST_DEFAULT, names[i], copies[i], at_ms);
        expect_messages(copies[i], (unsigned[]){9}, 1);
        test_receiver_close(&receiver);
    }
    assert_in_range(acknowledged, 1, NODES - 1);
    publisher_destroy(publisher.publisher);
}

/* ---- failures ---- */

static void slow_down_bucket(void)
{
    sim_bucket_set_faults(bucket,
                          (struct sim_bucket_faults){.latency_min_ns = 30 * MS, .latency_max_ns = 100 * MS});
}

static void ignore_file(void *data, const char *name)
{
    (void)data;
    (void)name;
}

static bool has_files(unsigned node, uint64_t raft_group_id)
{
    char path[4096];
    data_dir_group_path(cluster->nodes[node]->data_dir, raft_group_id, path, sizeof path);
    return env_dir_list(local_nodes_env(cluster, node), path, ignore_file, NULL) == 0;
}

static bool is_sealed(unsigned node, uint64_t raft_group_id)
{
    struct journal_group group;
    journal_get(cluster->nodes[node]->journal, raft_group_id, &group);
    return group.snapshot.size > 0;
}

TEST(test_job_resumes_after_power_failures)
{
    RUN("createTopic", "{'name': 't', 'partitions': 18}");
    write_records("t", 200, 100);
    json_t *expected = read_topic("t");
    int64_t at_ms = await_restore_point();
    slow_down_bucket();
    /* The second node fails after its first set of logs, and the third while it writes that set. */
    for (unsigned node = 1; node < NODES; node++) {
        const char *name = node == 1 ? "first" : "second";
        assert_int_equal(start(NULL, "t", name, at_ms), 0);
        uint64_t first_id = clone_job_partition(job(), 0)->raft_group_id;
        AWAIT(node == 1 ? is_sealed(node, first_id) : has_files(node, first_id));
        sim_run_for(cluster->sim, node == 1 ? 10 * MS : 0);
        assert_int_equal(env_dir_sync(local_nodes_env(cluster, node), "/"), 0);
        sim_host_crash(cluster->hosts[node]);
        cluster->nodes[node] = NULL;
        sim_run_for(cluster->sim, 5000 * MS);
        assert_null(metadata_topic(metadata(), name));
        (void)sim_host_restart(cluster->hosts[node]);
        local_nodes_start_node(cluster, node);
        await_copy();
        for (uint32_t i = 0; i < 18; i++) {
            uint64_t id = clone_job_partition(job(), i)->raft_group_id;
            AWAIT(broker_partition(cluster->nodes[node]->broker, id) != NULL);
            assert_false(raft_group_catching_up(broker_partition(cluster->nodes[node]->broker, id)->group));
        }
        assert_topic(name, expected);
    }
    json_decref(expected);
}

static void find_data(void *found, const char *name, const void *bytes, size_t size)
{
    (void)bytes;
    (void)size;
    if (strncmp(name, "data/", 5) == 0)
        strcpy((char *)bytes_extend(found, BUCKET_NAME_SIZE), name);
}

static void on_quota_set(struct admin_req *req, int status)
{
    *(struct call_outcome *)req->data = (struct call_outcome){true, status};
}

static void set_quota(uint64_t bytes)
{
    struct call_outcome outcome = {0};
    struct admin_req req = {.data = &outcome};
    admin_alter_quota(&visitor.session, &req, &(struct quota_entity){.user_scope = QUOTA_DEFAULT},
                      &(struct quota_change){.changes_storage = true, .storage_bytes = bytes}, on_quota_set);
    assert_int_equal(await_call(cluster, &outcome), 0);
}

static void assert_whole_restore_drops_job(void)
{
    struct bytes snapshot = {0};
    struct metadata *restored = metadata_create();
    assert_int_equal(
        restored_snapshot(metadata(), NULL, metadata(), "", metadata_archive(metadata()), &snapshot, NULL),
        0);
    assert_int_equal(metadata_restore(restored, snapshot.data, snapshot.size), 0);
    assert_null(metadata_clone_job(restored));
    assert_true(metadata_group_was_deleted(restored, clone_job_partition(job(), 0)->raft_group_id));
    metadata_destroy(restored);
    bytes_close(&snapshot);
}

TEST(test_job_that_ends_early_leaves_nothing)
{
    RUN("createTopic", "{'name': 't', 'partitions': 1}");
    write_records("t", 1, 50);
    int64_t at_ms = await_restore_point();
    set_quota(50 * 600 * NODES * 2);
    sim_run_for(cluster->sim, 1000 * MS);
    assert_int_equal(start(NULL, "t", "copy", at_ms), ERR_STORAGE_QUOTA_EXCEEDED);
    set_quota(0);

    /* The other nodes finish, and keep their replicas over a restart, while one cannot reach the bucket. */
    sim_bucket_attach(NULL, cluster->hosts[2]);
    assert_int_equal(start(NULL, "t", "copy", at_ms), 0);
    assert_int_equal(start(NULL, "t", "second", at_ms), ERR_IN_USE);
    uint64_t id = clone_job_partition(job(), 0)->raft_group_id;
    AWAIT(clone_job_node(job(), 2)->is_done);
    local_nodes_stop_node(cluster, 1, true);
    local_nodes_start_node(cluster, 1);
    AWAIT(clone_job_node(job(), 3)->obstacle[0] != '\0');
    assert_true(job()->state == CLONE_RUNNING && has_files(1, id));
    assert_whole_restore_drops_job();
    RUN("cancelClone", "{%s}", "");
    AWAIT(!has_files(0, id) && !has_files(1, id));
    assert_null(metadata_topic(metadata(), "copy"));
    sim_bucket_attach(bucket, cluster->hosts[2]);

    assert_int_equal(start(NULL, "t", "copy", at_ms), 0);
    RUN("createTopic", "{'name': 'copy', 'partitions': 1}");
    AWAIT(job()->state == CLONE_FAILED);
    assert_non_null(strstr(job()->failure, "already exists"));

    struct bytes names = {0};
    assert_int_equal(start(NULL, "t", "third", at_ms), 0);
    sim_bucket_each(bucket, find_data, &names);
    for (size_t at = 0; at < names.size; at += BUCKET_NAME_SIZE)
        sim_bucket_lose(bucket, (const char *)names.data + at);
    bytes_close(&names);
    AWAIT(job()->state == CLONE_FAILED);
    assert_non_null(strstr(job()->failure, "data/"));
    AWAIT(!has_files(0, clone_job_partition(job(), 0)->raft_group_id));
}
