/* Tests that remote records which the bucket has lost become known losses. */
#include "node/archive/backup/backup.h"
#include "node/archive/backup/damage.h"
#include "node/archive/catalog/catalog.h"
#include "node/cluster/recovery/known_losses.h"
#include "node/partition/lost_offsets.h"
#include "tests/unit/app/remote/readers.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/protocols/kafka_client.h"
#include <inttypes.h>
#include <string.h>

enum { NOTICED_MS = 3 * ARCHIVE_WINDOW_MS };

static struct kafka_client kafka;
static char victim[BUCKET_NAME_SIZE];
static struct offset_run lost; /* The offsets of the victim. */

static struct service *service(void)
{
    return &cluster.nodes[leader()]->service;
}

static const struct metadata *metadata(void)
{
    return cluster_metadata(service()->cluster);
}

static const Flotilla__KnownLoss *open_loss(void)
{
    const Flotilla__KnownLoss *loss = NULL;
    known_losses_open(metadata(), &loss);
    return loss;
}

static void assert_text(const char *member, const char *part)
{
    char *text = json_dumps(json_object_get(result, member), JSON_ENCODE_ANY);
    if (strstr(text, part) == NULL)
        fail_msg("%s lacks \"%s\"", text, part);
    free(text);
}

static void assert_healthy(void)
{
    CALL("getCluster", "{}");
    assert_text("problems", "[]");
    assert_null(remote_store_health(service()->remote).damage);
    assert_int_equal(damage_summarize(service()->backup).count, 0);
}

/* Accepts the open loss, and waits until it is carried out. */
static void accept_loss(void)
{
    const unsigned id = (unsigned)open_loss()->id, revision = open_loss()->revision;
    CALL("acceptLoss", "{'id': %u, 'revision': %u}", id, revision);
    WAIT_UNTIL(known_loss_by_id(metadata(), id)->state == LOSS_DONE);
    run(NOTICED_MS);
}

static void restart_all(void)
{
    for (unsigned node = 0; node < NODES; node++)
        crash(node);
    for (unsigned node = 0; node < NODES; node++)
        start_again(node, false);
    run(NOTICED_MS);
}

/* ---- the damage ---- */

static void on_found(struct remote_req *req, int status)
{
    assert_int_equal(status, 0);
    remote_object_name(group_id, req->part.object, victim);
    lost = (struct offset_run){req->part.first_offset, req->part.end_offset};
}

static void flip_byte_of_victim(void)
{
    assert_true(sim_bucket_corrupt(bucket, victim, 100));
}

/* Damages a chunk in the middle of the records that only the bucket has, and waits for its loss. */
static void lose_chunk(void)
{
    struct remote_req req = {0};
    lost = (struct offset_run){0};
    remote_find(
        partition_remote(leading()), &req,
        (struct remote_query){REMOTE_CHUNK, .from_offset = partition_local_start_offset(leading()) / 2},
        on_found);
    WAIT_UNTIL(lost.end > 0);
    flip_byte_of_victim();
    WAIT_UNTIL(open_loss() != NULL);
}

static void lose_object(void *data, const char *name, const void *bytes, size_t size)
{
    (void)data, (void)bytes, (void)size;
    sim_bucket_lose(bucket, name);
}

/* Returns a copy of the former content. */
static struct sim_bucket *empty_bucket(void)
{
    struct sim_bucket *copy = sim_bucket_clone(bucket);
    sim_bucket_each(copy, lose_object, NULL);
    return copy;
}

/* ---- readers ---- */

static void connect_kafka(void)
{
    kafka_client_open(&kafka, local_nodes_env(&cluster, leader()), node_kafka_port(cluster.nodes[leader()]));
}

/* Reads the whole partition as a Kafka consumer does, and returns the number of records. */
static int64_t consume(void)
{
    int64_t records = 0;
    connect_kafka();
    for (int64_t offset = 0; offset < leading()->high_watermark;) {
        const struct kafka_fetch_response *response = kafka_client_call_text(
            &kafka, KAFKA_API_FETCH, 11,
            "max_wait_ms=5000 min_bytes=1 isolation_level=1 topics.topic=t "
            "topics.partitions.partition_max_bytes=1000000 topics.partitions.fetch_offset=%" PRId64,
            offset);
        const struct kafka_fetch_response_partition *p = response->responses.items[0].partitions.items;
        const unsigned char *data = (const void *)p->records.data;
        const size_t size = (size_t)p->records.size;
        assert_int_equal(p->error_code, 0);
        assert_true(p->records.size > 0);

        struct batch_header h;
        for (size_t at = 0; at < size; at += h.size, offset = batch_next_offset(&h)) {
            assert_int_equal(batch_header_decode(data + at, size - at, size - at, &h), 0);
            assert_int_equal(h.base_offset, offset);
            records += h.record_count;
        }
    }
    kafka_client_close(&kafka);
    return records;
}

/* ---- tests ---- */

static int set_up(void **)
{
    open_topic(unit_seed(), TIERED);
    push_out();
    run(4 * ARCHIVE_INTERVAL_MS);
    return 0;
}

TEST_FIXTURE(set_up, close_cluster);

TEST(test_damaged_chunk_is_a_loss_until_it_is_back)
{
    lose_chunk();
    const unsigned id = (unsigned)open_loss()->id;
    assert_true(open_loss()->first_offset == lost.first && open_loss()->end_offset == lost.end);
    CALL("getLoss", "{'id': %u}", id);
    assert_text("kind", "remote");
    assert_text("way_back", "Put back the objects");
    CALL("getCluster", "{}");
    assert_text("problems", "data_loss");

    set_bucket_down(true);
    restart_all();
    assert_non_null(known_loss_by_id(metadata(), id));
    flip_byte_of_victim();
    set_bucket_down(false);
    WAIT_UNTIL(open_loss() == NULL);
    assert_int_equal(consume(), leading()->high_watermark);
}

TEST(test_accepted_chunk_is_passed_by_consumers_and_never_reported_again)
{
    lose_chunk();
    accept_loss();
    for (unsigned pass = 0; pass < 2; pass++) {
        assert_int_equal(consume(), leading()->high_watermark - (lost.end - lost.first));
        run(NOTICED_MS);
        assert_healthy();
        restart_all();
    }
}

TEST(test_accepted_chunk_is_passed_by_a_waiting_queue)
{
    lose_chunk();
    restart_all(); /* That empties the caches. */
    CALL("putQueue", "{'queue': 'q', 'settings': {'topic': 't', 'start': 'earliest', 'lease': '1h'}}");
    for (int64_t offset = 0, polls = 0; offset < leading()->high_watermark; polls++) {
        assert_in_range(polls, 0, 2000);
        if (offset == lost.first) {
            run(NOTICED_MS);
            accept_loss();
            offset = lost.end;
        }
        CALL("receiveMessages", "{'queue': 'q', 'wait_ms': 1000, 'limit': 1}");
        if (json_array_size(json_object_get(result, "messages")) > 0)
            assert_int_equal(json_integer_value(json_object_get(first_of("messages"), "offset")), offset++);
    }
    CALL("getQueue", "{'queue': 'q'}");
    assert_int_equal(json_integer_value(json_object_get(result, "ready")), 0);
}

TEST(test_vanished_archive_is_a_loss_until_it_is_back)
{
    struct sim_bucket *copy = empty_bucket();
    WAIT_UNTIL(open_loss() != NULL);
    const unsigned id = (unsigned)open_loss()->id;
    CALL("getLoss", "{'id': %u}", id);
    assert_text("kind", "archive");
    assert_text("way_back", "Mount the archive again");

    set_bucket_down(true);
    restart_all();
    assert_non_null(known_loss_by_id(metadata(), id));
    for (unsigned node = 0; node < NODES; node++)
        sim_bucket_attach(copy, cluster.hosts[node]);
    WAIT_UNTIL(open_loss() == NULL);
    assert_int_equal(consume(), leading()->high_watermark);

    struct sim_bucket *emptied = bucket;
    bucket = copy;
    run(NOTICED_MS);
    sim_bucket_destroy(emptied);
}

TEST(test_one_acceptance_of_vanished_archive_frees_readers_and_keeps_local_records)
{
    const int64_t local = leading()->high_watermark - partition_local_start_offset(leading());
    sim_bucket_destroy(empty_bucket());
    WAIT_UNTIL(open_loss() != NULL);
    accept_loss();
    assert_healthy();
    assert_true(backup_is_current(service()->backup));
    assert_int_equal(consume(), local);
    assert_int_equal(partition_count_offsets(leading(), 0, leading()->high_watermark), local);

    connect_kafka();
    const struct kafka_list_offsets_response *found = kafka_client_call_text(
        &kafka, KAFKA_API_LIST_OFFSETS, 9, "topics.name=t topics.partitions.timestamp=1");
    assert_int_equal(found->topics.items[0].partitions.items->offset,
                     partition_local_start_offset(leading()));

    const struct kafka_offset_for_leader_epoch_response *epoch = kafka_client_call_text(
        &kafka, KAFKA_API_OFFSET_FOR_LEADER_EPOCH, 3, "topics.topic=t topics.partitions.leader_epoch=0");
    assert_int_equal(epoch->topics.items[0].partitions.items->error_code, 0);
    kafka_client_close(&kafka);

    push_out(); /* The disks now delete records whose objects are gone too. */
    run(NOTICED_MS);
    assert_int_equal(consume(), partition_count_offsets(leading(), 0, leading()->high_watermark));
    assert_healthy();
}
