/* Tests that readers notice only latency when their records are in the bucket. */
#include "node/cluster/recovery/known_losses.h"
#include "node/monitor/trace/tracer.h"
#include "node/remote/internal.h"
#include "node/service/data/positions.h"
#include "node/service/groups/lag.h"
#include "node/storage/format.h"
#include "proto/kafka/errors.h"
#include "proto/queue/message.h"
#include "tests/unit/app/remote/readers.h"
#include "tests/unit/support/protocols/kafka_client.h"
#include <inttypes.h>
#include <stdio.h>

enum { MAX_WAIT_MS = 300 };

static struct session internal_session(void)
{
    struct session session;
    session_init_internal(&session, &cluster.nodes[leader()]->service.sessions);
    return session;
}

/* ---- Kafka ---- */

static struct kafka_client kafka;

static void connect_kafka(void)
{
    kafka_client_open(&kafka, local_nodes_env(&cluster, leader()), node_kafka_port(cluster.nodes[leader()]));
}

/* Fetches the partition once for each offset. The result is valid until the next request. */
static const struct kafka_fetch_response_partition *fetch(const int64_t *offsets, int count, int32_t wait_ms)
{
    struct kafka_fetch_request_partition partitions[2];
    struct kafka_fetch_request_topic topic = {.topic = kafka_string_of("t"),
                                              .partitions = {partitions, count}};
    struct kafka_fetch_request request = kafka_fetch_request_default;
    struct kafka_fetch_response response;
    for (int i = 0; i < count; i++) {
        partitions[i] = kafka_fetch_request_partition_default;
        partitions[i].fetch_offset = offsets[i];
        partitions[i].partition_max_bytes = 1 << 20;
    }
    request.max_wait_ms = wait_ms;
    request.min_bytes = 1;
    request.isolation_level = 1;
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(&kafka, KAFKA_API_FETCH, 11, &request, &response);
    return response.responses.items[0].partitions.items;
}

/* Checks that the batches continue at `offset` without a hole, and returns their end. */
static int64_t end_of(const void *data, size_t size, int64_t offset)
{
    struct batch_header h;
    for (size_t at = 0; at < size; at += h.size, offset = batch_next_offset(&h)) {
        assert_int_equal(batch_header_decode((const unsigned char *)data + at, size - at, size - at, &h), 0);
        assert_int_equal(h.base_offset, offset);
    }
    return offset;
}

static struct kafka_list_offsets_response_partition list(int64_t timestamp_ms)
{
    const struct kafka_list_offsets_response *response =
        kafka_client_call_text(&kafka, KAFKA_API_LIST_OFFSETS, 9,
                               "topics.name=t topics.partitions.timestamp=%" PRId64, timestamp_ms);
    return response->topics.items[0].partitions.items[0];
}

TEST_FIXTURE(NULL, close_cluster);

TEST(test_hole_that_the_bucket_has_is_read_from_there_and_is_no_loss)
{
    char path[FORMAT_PATH_MAX], directory[FORMAT_DIRECTORY_MAX];
    size_t losses;
    open_topic_with_replicas(1, 1, TIERED);
    push_out();
    const int64_t first = partition_local_start_offset(leading()), end = leading()->high_watermark;
    WAIT_UNTIL(remote_log_end_offset(&leading()->tiering.log) > first);
    WAIT_UNTIL(raft_group_secure_snapshot(leading()->group, raft_group_applied_index(leading()->group)));
    const unsigned node = leader();
    partition_directory(leading(), directory, sizeof directory);
    format_segment_path(path, directory, log_first_index(partition_storage(leading())), ".log");
    local_nodes_stop_node(&cluster, node, false);
    assert_int_equal(sim_disk_overwrite(cluster.hosts[node], path, BATCH_HEADER_SIZE, 1024, NULL, 0), 0);
    local_nodes_start_node(&cluster, node);
    for (unsigned pass = 0; pass < 2; pass++) {
        connect_kafka();
        for (int64_t offset = first; offset < end;) {
            const struct kafka_fetch_response_partition *p = fetch(&offset, 1, 5000);
            assert_int_equal(p->error_code, 0);
            offset = end_of(p->records.data, (size_t)p->records.size, offset);
        }
        kafka_client_close(&kafka);
        run(10000);
    }
    assert_true(partition_local_start_offset(leading()) > first);
    assert_int_equal(partition_hole_from(leading(), -1).end, INT64_MAX);
    known_losses(cluster_metadata(cluster.nodes[node]->cluster), &losses);
    assert_int_equal(losses, 0);
    run(2 * ARCHIVE_WINDOW_MS); /* The backup copies the gap, and verifies it. */
    for (unsigned i = 0; i < NODES; i++)
        assert_false(local_nodes_has_logged(&cluster, i, "has invalid content"));
}

TEST(test_fetch_of_history_returns_every_batch_without_empty_responses)
{
    open_topic(1, TIERED);
    push_out();
    set_latency(LATENCY_MS);
    connect_kafka();
    for (int64_t offset = 0; offset < leading()->high_watermark;) {
        const struct kafka_fetch_response_partition *p = fetch(&offset, 1, MAX_WAIT_MS);
        assert_int_equal(p->error_code, 0);
        assert_int_equal(p->log_start_offset, 0);
        assert_true(p->records.size > 0);
        offset = end_of(p->records.data, (size_t)p->records.size, offset);
    }
    CALL("trimTopic", "{'topic': 't', 'partition': 0, 'offset': 6}");
    assert_int_equal(fetch(&(int64_t){5}, 1, MAX_WAIT_MS)->error_code, KAFKA_ERR_OFFSET_OUT_OF_RANGE);
    assert_int_equal(fetch(&(int64_t){6}, 1, MAX_WAIT_MS)->error_code, 0);
    kafka_client_close(&kafka);
}

TEST(test_fetch_with_busy_local_partition_neither_waits_nor_starves)
{
    open_topic(2, TIERED);
    push_out();
    set_latency(LATENCY_MS);
    connect_kafka();
    int64_t offsets[] = {leading()->high_watermark - BATCH_RECORDS, 0};
    for (unsigned i = 0; offsets[1] < leading()->high_watermark; i++, run(10)) {
        uint64_t began_ms = now_ms();
        const struct kafka_fetch_response_partition *p = fetch(offsets, 2, 10000);
        assert_in_range(now_ms() - began_ms, 0, LATENCY_MS / 2);
        assert_true(p[0].records.size > 0 && p[1].error_code == 0 && i < 1000);
        offsets[1] = end_of(p[1].records.data, (size_t)p[1].records.size, offsets[1]);
    }
    kafka_client_close(&kafka);
}

static void shrink_cache(struct node_config *config)
{
    config->remote_cache_bytes = 1;
}

TEST(test_fetch_progresses_although_the_cache_keeps_nothing)
{
    adjust_config = shrink_cache;
    open_topic(15, TIERED);
    push_out();
    set_latency(LATENCY_MS);
    connect_kafka();
    int64_t offsets[] = {0, 100};
    for (unsigned i = 0; offsets[0] < 200 || offsets[1] < 300; i++) {
        const struct kafka_fetch_response_partition *p = fetch(offsets, 2, 10000);
        assert_true(p[0].error_code == 0 && p[1].error_code == 0 && i < 200);
        for (int k = 0; k < 2; k++)
            offsets[k] = end_of(p[k].records.data, (size_t)p[k].records.size, offsets[k]);
    }
    kafka_client_close(&kafka);
}

TEST(test_fetch_during_outage_keeps_max_wait_and_fails_retriably)
{
    open_topic(3, TIERED);
    push_out();
    set_bucket_down(true);
    connect_kafka();
    const int64_t offsets[] = {0, leading()->high_watermark - BATCH_RECORDS};
    int16_t error = 0;
    for (uint64_t end_ms = now_ms() + 2 * BUCKET_WAIT_MS; now_ms() < end_ms;) {
        uint64_t began_ms = now_ms();
        error = fetch(offsets, 1, MAX_WAIT_MS)->error_code;
        assert_in_range(now_ms() - began_ms, MAX_WAIT_MS - 1, MAX_WAIT_MS + 20);
        assert_true(error == 0 || error == KAFKA_ERR_KAFKA_STORAGE_ERROR);
        began_ms = now_ms();
        assert_true(fetch(offsets, 2, 10000)[1].records.size > 0);
        assert_in_range(now_ms() - began_ms, 0, 20);
    }
    assert_int_equal(error, KAFKA_ERR_KAFKA_STORAGE_ERROR);
    assert_int_equal(list(0).error_code, KAFKA_ERR_KAFKA_STORAGE_ERROR);
    assert_int_equal(broker_reading_bytes(leading()->broker), 0);
    set_bucket_down(false);
    for (unsigned i = 0; fetch(offsets, 1, MAX_WAIT_MS)->records.size <= 0; i++)
        assert_in_range(i, 0, WAIT_MS / MAX_WAIT_MS);
    kafka_client_close(&kafka);
}

TEST(test_list_offsets_searches_both_parts)
{
    open_topic(4, TIERED);
    const int64_t t = partition_time_ms(leading());
    connect_kafka();
    assert_int_equal(list(POSITION_LAST_REMOTE).offset, -1);
    write_batches_at(20, t);
    write_batches_at(1, t + 5000);
    write_batches_at(HISTORY, t + 1);
    write_batches_at(1, t + 5000);
    settle();
    assert_int_equal(list(t).offset, 0);
    assert_int_equal(list(t + 2).offset, 20 * BATCH_RECORDS);
    assert_int_equal(list(POSITION_MAX_TIMESTAMP).offset, 20 * BATCH_RECORDS);
    assert_int_equal(list(POSITION_START).offset, 0);
    assert_in_range(partition_local_start_offset(leading()), 21 * BATCH_RECORDS, INT32_MAX);
    assert_int_equal(list(POSITION_LOCAL_START).offset, partition_local_start_offset(leading()));
    assert_int_equal(list(POSITION_LAST_REMOTE).offset, remote_log_end_offset(&leading()->tiering.log) - 1);

    int64_t newest = leading()->high_watermark;
    write_batches_at(1, t + 6000);
    kafka_client_close(&kafka);
    fail_over(); /* The new leader's cache is empty. */
    set_bucket_down(true);
    connect_kafka();
    assert_int_equal(list(t + 5001).offset, newest);
    assert_int_equal(list(POSITION_MAX_TIMESTAMP).offset, newest);
    assert_int_equal(list(t + 6001).offset, -1);
    kafka_client_close(&kafka);
}

TEST(test_lookups_of_many_partitions_wait_for_an_outage_once)
{
    enum { PARTITIONS = 200 };
    static struct kafka_list_offsets_request_partition times[PARTITIONS];
    static struct kafka_offset_for_leader_epoch_request_partition epochs[PARTITIONS];
    for (int i = 0; i < PARTITIONS; i++)
        times[i].current_leader_epoch = epochs[i].current_leader_epoch = -1;
    struct kafka_list_offsets_request_topic time_topic = {kafka_string_of("t"), {times, PARTITIONS}};
    struct kafka_offset_for_leader_epoch_request_topic epoch_topic = {kafka_string_of("t"),
                                                                      {epochs, PARTITIONS}};
    struct kafka_list_offsets_request by_time = kafka_list_offsets_request_default;
    struct kafka_offset_for_leader_epoch_request by_epoch = kafka_offset_for_leader_epoch_request_default;
    struct kafka_list_offsets_response listed;
    struct kafka_offset_for_leader_epoch_response found;
    SET_ITEMS(by_time.topics, &time_topic, 1);
    SET_ITEMS(by_epoch.topics, &epoch_topic, 1);
    open_topic(17, TIERED);
    push_out();
    set_bucket_down(true);
    connect_kafka();
    uint64_t began_ms = now_ms();
    kafka_client_call(&kafka, KAFKA_API_LIST_OFFSETS, 9, &by_time, &listed);
    assert_int_equal(listed.topics.items[0].partitions.items[PARTITIONS - 1].error_code,
                     KAFKA_ERR_KAFKA_STORAGE_ERROR);
    kafka_client_call(&kafka, KAFKA_API_OFFSET_FOR_LEADER_EPOCH, 4, &by_epoch, &found);
    assert_int_equal(found.topics.items[0].partitions.items[PARTITIONS - 1].error_code,
                     KAFKA_ERR_KAFKA_STORAGE_ERROR);
    assert_in_range(now_ms() - began_ms, 0, 3 * BUCKET_WAIT_MS);
    kafka_client_close(&kafka);
}

/* ---- the partition and the service ---- */

static void on_listed(struct list_offset_req *req, int status)
{
    *(int *)req->data = status;
}

static void on_fetched(struct fetch_req *req, int status)
{
    *(int *)req->data = status;
}

TEST(test_searches_during_outage_leave_local_places_free_and_end_with_replica)
{
    enum { SEARCHES = 10 };
    open_topic(5, TIERED);
    push_out();
    int64_t late_ms = partition_time_ms(leading()) + 1000;
    write_batches_at(1, late_ms);
    set_bucket_down(true);
    int statuses[SEARCHES], fetch_status = PENDING;
    struct list_offset_req reqs[SEARCHES];
    struct fetch_req read = {.data = &fetch_status};
    for (int i = 0; i < SEARCHES; i++) {
        statuses[i] = PENDING;
        reqs[i] = (struct list_offset_req){.data = &statuses[i]};
        partition_list_offset(leading(), &reqs[i], i < SEARCHES - 1 ? 0 : late_ms, on_listed);
    }
    partition_fetch(leading(), &read, 0, 1, NULL, on_fetched);
    run(100);
    assert_int_equal(statuses[SEARCHES - 1], 0);
    assert_int_equal(statuses[0], PENDING);
    CALL("deleteTopic", "{'topic': 't'}");
    run(500);
    assert_int_equal(statuses[0], ERR_NOT_LEADER);
    assert_int_equal(fetch_status, ERR_NOT_LEADER);
}

static void ignore_wake(struct bucket_wait *w)
{
    (void)w;
}

enum { SMALL_CACHE_BYTES = 8192 };

static void use_small_cache(struct node_config *config)
{
    config->remote_cache_bytes = SMALL_CACHE_BYTES;
}

TEST(test_loads_without_readers_count_against_the_cache)
{
    enum { LOADS = 40 };
    struct bucket_wait waits[LOADS] = {0};
    size_t peak_bytes = 0;
    adjust_config = use_small_cache;
    open_topic(18, TIERED);
    push_out();
    const struct remote_loads *loads = &leading()->broker->loads;
    for (int i = 0; i < LOADS; i++)
        assert_int_equal(partition_await_bucket(leading(), &waits[i], i * 8, ignore_wake), 1);
    for (unsigned ms = 0; loads->count > 0; ms += 10, run(10)) {
        assert_in_range(ms, 0, WAIT_MS);
        assert_in_range(loads->ready_bytes, 0, SMALL_CACHE_BYTES / 2);
        assert_true(local_nodes_metric(&cluster, leader(), "flotilla_remote_cache_bytes") >=
                    (double)loads->ready_bytes);
        peak_bytes = loads->ready_bytes > peak_bytes ? loads->ready_bytes : peak_bytes;
    }
    assert_true(peak_bytes > 0);
    run(60000);
    assert_true(local_nodes_metric(&cluster, leader(), "flotilla_remote_cache_bytes") == 0);
}

TEST(test_failed_loads_during_outage_are_limited)
{
    enum { REMOTE_LOADS_MAX = 1024 };
    enum { READS = REMOTE_LOADS_MAX + 200 };
    static struct fetch_req reads[READS];
    static int statuses[READS];
    open_topic(19, TIERED);
    write_batches(READS / BATCH_RECORDS);
    push_out();
    set_bucket_down(true);
    for (int i = 0; i < READS; i++) {
        statuses[i] = PENDING;
        reads[i].data = &statuses[i];
        partition_fetch(leading(), &reads[i], i, 1, NULL, on_fetched);
    }
    run(BUCKET_WAIT_MS + 100);
    for (int i = 0; i < READS; i++)
        assert_int_equal(statuses[i], ERR_REMOTE_UNAVAILABLE);
    assert_in_range(leading()->broker->loads.count, 1, REMOTE_LOADS_MAX);
}

/* Returns the number of records that a reader of committed records sees. */
static int count_committed(struct partition *p, bool on_follower)
{
    int count = 0;
    for (int64_t offset = 0; offset < p->high_watermark;) {
        int status = PENDING;
        struct fetch_req req = {.data = &status, .isolation = {.read_committed = true, .is_filtered = true}};
        (on_follower ? partition_fetch_follower : partition_fetch)(p, &req, offset, 1 << 20, NULL,
                                                                   on_fetched);
        WAIT_UNTIL(status != PENDING);
        assert_int_equal(status, 0);
        for (struct slice *s = req.read.slices; s < req.read.slices + req.read.n; slice_unref(s++)) {
            struct batch_header h;
            for (size_t at = 0; batch_header_decode(s->data + at, s->size - at, s->size - at, &h) == 0;
                 at += h.size)
                count += h.record_count;
        }
        offset = req.read.next_offset;
    }
    return count;
}

TEST(test_read_committed_hides_aborts_across_the_boundary)
{
    struct test_producer producer;
    open_topic(6, TIERED);
    test_producer_open(&producer, &cluster, "payments", TRANSACTION_V1);
    assert_int_equal(test_producer_init(&producer, 60000), 0);
    transact(&producer, 0, false);
    transact(&producer, 0, true);
    transact(&producer, HISTORY, false);
    settle();
    assert_in_range(partition_local_start_offset(leading()), 5, leading()->high_watermark - 1);
    /* The second read finds the cached blocks unchanged. */
    for (int i = 0; i < 2; i++)
        assert_int_equal(count_committed(leading(), false), 1 + HISTORY * BATCH_RECORDS);
    assert_int_equal(count_committed(replica((leader() + 1) % NODES), true), 1 + HISTORY * BATCH_RECORDS);
    connect_kafka();
    const struct kafka_fetch_response_partition *p = fetch(&(int64_t){1}, 1, MAX_WAIT_MS);
    assert_int_equal(p->aborted_transactions.count, 2);
    assert_int_equal(p->aborted_transactions.items[0].first_offset, 0);
    assert_int_equal(p->aborted_transactions.items[1].first_offset, 4);
    kafka_client_close(&kafka);
}

static void keep_nothing_in_memory(struct node_config *config)
{
    config->cache_bytes = 1024;
}

TEST(test_read_and_search_that_eviction_overtakes_continue_in_the_bucket)
{
    adjust_config = keep_nothing_in_memory;
    open_topic(7, TIERED);
    push_out();
    struct partition *p = leading();
    struct log *log = partition_storage(p);
    int64_t late_ms = partition_time_ms(p) + 5000, offset = p->high_watermark;
    write_batches_at(1, late_ms);
    while (remote_log_end_offset(&p->tiering.log) <= offset) {
        write_batches(1);
        run(200);
    }
    assert_true(log_start_offset(log) <= offset && !log_is_cached(log, offset));
    int read_status = PENDING, search_status = PENDING;
    struct fetch_req read = {.data = &read_status};
    struct list_offset_req search = {.data = &search_status};
    partition_fetch(p, &read, offset, 1, NULL, on_fetched);
    partition_list_offset(p, &search, late_ms, on_listed);
    log_truncate_prefix(log, remote_log_end_offset(&p->tiering.log), raft_group_applied_index(p->group));
    WAIT_UNTIL(read_status != PENDING && search_status != PENDING);
    assert_int_equal(read_status, 0);
    assert_true(read.source.is_remote);
    assert_int_equal(end_of(read.read.slices[0].data, read.read.size, offset), offset + BATCH_RECORDS);
    slice_unref(&read.read.slices[0]);
    assert_int_equal(search_status, 0);
    assert_int_equal(search.offset, offset);
}

static void on_epoch_found(struct epoch_end_call *call, int status)
{
    *(int *)call->data = status;
}

static int find_epoch(int32_t wanted, int32_t epoch, int64_t end_offset)
{
    int status = PENDING;
    struct session session = internal_session();
    struct epoch_end_call call = {.data = &status, .wanted_epoch = wanted};
    partition_call_init(&call.partition, partition_id_of(topic_id, 0));
    service_find_epoch_end(&session, &call, on_epoch_found);
    WAIT_UNTIL(status != PENDING);
    if (status == 0) {
        assert_int_equal(call.epoch, epoch);
        assert_int_equal(call.end_offset, end_offset);
    }
    return status;
}

TEST(test_epoch_end_needs_the_bucket_only_if_it_is_there)
{
    const unsigned batches[] = {7, 2, 31, HISTORY};
    int32_t epochs[4];
    int64_t ends[4];
    open_topic(8, TIERED);
    for (int i = 0; i < 4; i++) {
        write_batches(batches[i]);
        settle();
        epochs[i] = (int32_t)partition_leader_term(leading());
        ends[i] = leading()->high_watermark;
        fail_over();
    }
    write_batches(1);
    set_bucket_down(true);
    assert_int_equal(find_epoch(epochs[3], epochs[3], ends[3]), 0);
    assert_int_equal(find_epoch(epochs[0], 0, 0), ERR_REMOTE_UNAVAILABLE);
    set_bucket_down(false);
    run(WAIT_MS); /* The requests of the outage time out. */
    assert_int_equal(find_epoch(0, 0, 0), 0);
    for (int i = 0; i < 3; i++) {
        assert_int_equal(find_epoch(epochs[i], epochs[i], ends[i]), 0);
        assert_int_equal(find_epoch(epochs[i + 1] - 1, epochs[i], ends[i]), 0);
    }
}

TEST(test_epoch_end_before_a_skip_needs_few_reads)
{
    open_topic_with_replicas(8, 1, TIERED);
    write_batches(1);
    int32_t epoch = (int32_t)partition_leader_term(leading());
    int64_t end = leading()->high_watermark;
    const struct topic_meta *topic = metadata_topic(cluster_metadata(cluster.nodes[leader()]->cluster), "t");
    ((struct topic_meta *)topic)->offset_floor = leading()->floor.offset = INT64_C(1) << 46;
    raft_group_check_next_offset(leading()->group);
    WAIT_UNTIL(leading()->high_watermark > end);
    push_out();
    const struct remote_store *remote_store = cluster.nodes[leader()]->service.remote;
    uint64_t before = remote_store->counts.hits + remote_store->counts.misses;
    assert_int_equal(find_epoch(epoch, epoch, end), 0);
    assert_in_range(remote_store->counts.hits + remote_store->counts.misses - before, 1, 8);
}

static bool is_measured;

static void on_lag(struct lag_call *call, int status)
{
    (void)call;
    assert_int_equal(status, 0);
    is_measured = true;
}

static int64_t lag_ms(int64_t offset)
{
    struct session session = internal_session();
    struct lag_call call = {.committed_offset = offset, .may_read = true};
    uint64_t began_ms = now_ms();
    is_measured = false;
    partition_call_init(&call.partition, partition_id_of(topic_id, 0));
    service_measure_lag(&session, &call, on_lag);
    WAIT_UNTIL(is_measured);
    assert_in_range(now_ms() - began_ms, 0, 250);
    return call.lag_ms;
}

TEST(test_lag_does_not_hang_and_is_read_once)
{
    open_topic(9, TIERED);
    write_batches_at(1, partition_time_ms(leading()) - 1000000);
    push_out();
    assert_in_range(lag_ms(0), 1000000, 1100000);
    uint64_t reads = leading()->broker->metrics.fetches;
    assert_in_range(lag_ms(0), 1000000, 1100000);
    assert_int_equal(leading()->broker->metrics.fetches, reads);
    set_bucket_down(true);
    assert_int_equal(lag_ms(200), -1);
}

/* ---- the native protocol and the API ---- */

static void subscribe(struct client *c, int64_t offset)
{
    Flotilla__SubscribeRequest request = FLOTILLA__SUBSCRIBE_REQUEST__INIT;
    request.topic_id = topic_id_field(topic_id);
    request.offset = offset;
    request.credit_bytes = 1 << 30;
    assert_int_equal(client_call_status(c, FRAME_SUBSCRIBE, &request.base), 0);
}

static int next_push(struct client *c, int64_t *offset)
{
    struct received *r = client_wait_type(c, FRAME_PUSH);
    Flotilla__Push *push = received_unpack(r, &flotilla__push__descriptor);
    int error = push->status->error;
    *offset = end_of(r->payload.data, r->payload.size, *offset);
    assert_int_equal(push->next_offset, *offset);
    flotilla__push__free_unpacked(push, NULL);
    received_free(r);
    return error;
}

TEST(test_subscription_fails_retriably_and_resumes)
{
    struct client c;
    int64_t offset = 0;
    open_topic(10, TIERED);
    push_out();
    set_bucket_down(true);
    local_nodes_connect(&cluster, leader(), &c);
    subscribe(&c, 0);
    assert_int_equal(next_push(&c, &offset), ERR_REMOTE_UNAVAILABLE);
    set_latency(LATENCY_MS);
    run(WAIT_MS);
    subscribe(&c, offset);
    while (offset < leading()->high_watermark)
        assert_int_equal(next_push(&c, &offset), 0);
    client_close(&c);
}

TEST(test_api_read_without_wait_returns_records_or_error)
{
    open_topic(11, TIERED);
    push_out();
    set_latency(LATENCY_MS);
    CALL("readRecords", "{'topic': 't', 'partition': 0, 'offset': 9}");
    assert_int_equal(json_integer_value(json_object_get(first_of("records"), "offset")), 9);
    CALL("browseRecords", "{'topic': 't', 'partition': 0, 'offset': 101}");
    assert_int_equal(json_integer_value(json_object_get(first_of("records"), "offset")), 101);
    set_bucket_down(true);
    struct client c;
    local_nodes_connect(&cluster, leader(), &c);
    assert_int_equal(client_run(&c, NULL, "readRecords", "{'topic': 't', 'partition': 0, 'offset': 300}"),
                     ERR_REMOTE_UNAVAILABLE);
    client_close(&c);
}

TEST(test_event_stream_continues_at_its_id_after_an_outage)
{
    char id[64];
    open_topic(20, TIERED);
    push_out();
    CALL("followTopic", "{'topic': 't', 'partition': 0, 'offset': 9}");
    snprintf(id, sizeof id, "%s", json_string_value(json_object_get(result, "id")));
    set_bucket_down(true);
    uint64_t end_ms = now_ms() + 4 * BUCKET_WAIT_MS;
    for (unsigned polls = 0; now_ms() < end_ms; polls++) {
        CALL("followTopic", "{'topic': 't', 'Last-Event-ID': '%s'}", id);
        assert_int_equal(json_array_size(json_object_get(result, "events")), 0);
        assert_string_equal(json_string_value(json_object_get(result, "id")), id);
        assert_in_range(polls, 0, 100);
    }
    set_latency(LATENCY_MS);
    for (int64_t offset = 9, polls = 0; offset < leading()->high_watermark; polls++) {
        assert_in_range(polls, 0, 1000);
        CALL("followTopic", "{'topic': 't', 'Last-Event-ID': '%s'}", id);
        json_t *events = json_object_get(result, "events");
        for (size_t i = 0; i < json_array_size(events); i++) {
            json_t *record = json_object_get(json_array_get(events, i), "data");
            assert_int_equal(json_integer_value(json_object_get(record, "offset")), offset++);
        }
        snprintf(id, sizeof id, "%s", json_string_value(json_object_get(result, "id")));
    }
}

static void assert_trace(const char *id, size_t messages, size_t problems)
{
    CALL("getTrace", "{'id': '%s'}", id);
    assert_int_equal(json_array_size(json_object_get(result, "messages")), messages);
    assert_int_equal(json_array_size(json_object_get(result, "problems")), problems);
}

TEST(test_trace_reads_only_matching_chunks_and_reports_an_outage)
{
    open_topic(12, TIERED);
    for (int i = 0; i < 3; i++) {
        if (i > 0)
            push_out();
        CALL("produceRecord", "{'topic': 't', 'value': 'v', 'headers': {'correlation-id': 'order-7'}}");
    }
    uint64_t read_bytes = cluster.nodes[leader()]->monitoring.tracer->read_bytes;
    assert_trace("order-7", 3, 0);
    read_bytes = cluster.nodes[leader()]->monitoring.tracer->read_bytes - read_bytes;
    assert_in_range(read_bytes, 1, partition_remote_bytes(leading()) / 2);
    fail_over();
    set_bucket_down(true);
    assert_trace("order-7", 1, 1);
}

TEST(test_trace_shows_the_outcome_of_remote_transactions)
{
    struct test_producer producer;
    open_topic(21, TIERED);
    test_producer_open(&producer, &cluster, "payments", TRANSACTION_V1);
    producer.header = &(struct record_header){HEADER_CORRELATION_ID, strlen(HEADER_CORRELATION_ID),
                                              (const unsigned char *)"order-7", 7};
    assert_int_equal(test_producer_init(&producer, 60000), 0);
    transact(&producer, 0, false);
    transact(&producer, 0, true);
    transact(&producer, 20, false); /* Its marker is in a later chunk. */
    push_out();
    assert_trace("order-7", 3, 0);
    for (size_t i = 0; i < 3; i++) {
        json_t *message = json_array_get(json_object_get(result, "messages"), i);
        assert_string_equal(json_string_value(json_object_get(message, "transaction")),
                            json_integer_value(json_object_get(message, "offset")) == 2 ? "committed"
                                                                                        : "aborted");
    }
}
