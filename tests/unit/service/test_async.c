/* Cancels each kind of request at each stage, on a leader and on a follower. The callbacks free their
 * requests, so a sanitizer finds any later use. tests/style/test_async.py keeps the table complete. */
#include "node/api/call.h"
#include "node/api/operations.h"
#include "node/monitor/trace/trace.h"
#include "node/service/admin/admin.h"
#include "node/service/admin/background_io.h"
#include "node/service/admin/clients.h"
#include "node/service/admin/election.h"
#include "node/service/backup/clone.h"
#include "node/service/backup/inspector.h"
#include "node/service/backup/restore.h"
#include "node/service/data/fetch.h"
#include "node/service/data/partition_query.h"
#include "node/service/data/positions.h"
#include "node/service/data/produce.h"
#include "node/service/data/search.h"
#include "node/service/groups/inspect.h"
#include "node/service/groups/lag.h"
#include "node/service/requests/requests.h"
#include "node/service/transactions/transactions.h"
#include "proto/batch.h"
#include "proto/util/memory.h"
#include "tests/unit/monitoring_of.h"
#include "tests/unit/support/router_fixture.h"
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum { SEED = 174, LONG_WAIT_MS = 60000, CANCEL_MS = 100 };

static struct router_fixture f;
static struct partition_id partition;
static struct slice batch, copy;
static unsigned callbacks;

static void release(struct async *a, int status)
{
    assert_false(async_is_pending(a));
    assert_int_equal(a->status, status);
    assert_int_equal(a->error->code, status);
    callbacks++;
    free(a);
}

/* Defines the callback on_NAME, and begins start_NAME, which submits a request on the heap. */
#define REQUEST(name)                                                                                        \
    static void on_##name(struct name *req, int status)                                                      \
    {                                                                                                        \
        release(&req->async, status);                                                                        \
    }                                                                                                        \
    static struct async *start_##name(const struct session *s)
#define NEW(name, ...) memory_dup(&(struct name){__VA_ARGS__}, sizeof(struct name))

REQUEST(admin_req)
{
    struct admin_req *req = NEW(admin_req, 0);
    admin_catch_up(s, req, on_admin_req);
    return &req->async;
}

REQUEST(clone_req)
{
    struct clone_req *req =
        NEW(clone_req, .url = "file:///archive", .source = "t", .name = "u", .at_ms = INT64_MAX);
    admin_start_clone(s, req, on_clone_req);
    return &req->async;
}

REQUEST(produce_call)
{
    slice_unref(&copy);
    copy = slice_copy(batch.data, batch.size); /* The log keeps it, and rewrites its header. */
    struct produce_call *req = NEW(produce_call, .batch = copy, .acks = ACKS_ALL);
    partition_call_init(&req->partition, partition);
    service_produce(s, req, on_produce_call);
    return &req->async;
}

REQUEST(list_offset_call)
{
    struct list_offset_call *req = NEW(list_offset_call, .target_ms = POSITION_END);
    partition_call_init(&req->partition, partition);
    service_list_offset(s, req, on_list_offset_call);
    return &req->async;
}

REQUEST(epoch_end_call)
{
    struct epoch_end_call *req = NEW(epoch_end_call, 0);
    partition_call_init(&req->partition, partition);
    service_find_epoch_end(s, req, on_epoch_end_call);
    return &req->async;
}

REQUEST(lag_call)
{
    struct lag_call *req = NEW(lag_call, .may_read = true);
    partition_call_init(&req->partition, partition);
    service_measure_lag(s, req, on_lag_call);
    return &req->async;
}

REQUEST(search_step)
{
    struct search_step *req =
        NEW(search_step, .id = partition, .filter = "", .start_ms = -1, .position = SEARCH_UNSTARTED);
    service_search(s, req, on_search_step);
    return &req->async;
}

REQUEST(fetch_call)
{
    struct fetch_call *req = NEW(fetch_call, .limits = &fetch_no_limits, .partition_count = 1, .max_bytes = 1,
                                 .min_bytes = 1, .max_wait_ms = LONG_WAIT_MS);
    static struct fetch_partition empty;
    empty = (struct fetch_partition){partition_id_of(partition.topic, 1), LEADER_EPOCH_ANY, .max_bytes = 1};
    req->partitions = &empty;
    service_fetch(s, req, on_fetch_call);
    return &req->async;
}

REQUEST(partition_query)
{
    struct partition_query *req = NEW(partition_query, .topic = "t", .partition = 1);
    partition_query_fetch(s, req, 0, true, on_partition_query);
    return &req->async;
}

REQUEST(transaction_req)
{
    struct transaction_req *req =
        NEW(transaction_req, .transactional_id = "id", .producer_id = -1, .producer_epoch = -1);
    transaction_init(s, req, LONG_WAIT_MS, on_transaction_req);
    return &req->async;
}

REQUEST(definition_req)
{
    struct definition_req *req = NEW(definition_req, 0);
    queue_find(s, req, "/", "missing", ACL_READ, on_definition_req);
    return &req->async;
}

REQUEST(inspect_req)
{
    struct inspect_req *req = NEW(inspect_req, 0);
    queue_purge(s, req, f.queue_id, on_inspect_req);
    return &req->async;
}

REQUEST(result_req)
{
    struct result_req *req = NEW(result_req, .ticket = "unknown", .wait_ms = LONG_WAIT_MS);
    result_fetch(s, req, on_result_req);
    return &req->async;
}

REQUEST(group_req)
{
    struct group_read_req *req = NEW(group_read_req, .base.group = "g");
    group_describe(s, req, on_group_req);
    return &req->base.async;
}

REQUEST(restore_req)
{
    struct admin_restore_req *req = NEW(admin_restore_req, .req.action = RESTORE_CANCEL);
    assert_int_equal(admin_restore(s, req, on_restore_req), 0);
    return &req->req.async;
}

REQUEST(trace_req)
{
    struct trace_req *req = NEW(trace_req, 0);
    assert_int_equal(trace_start(monitoring_of(s->service)->tracer, s, req, "id", 2, on_trace_req), 0);
    return &req->async;
}

REQUEST(listing_req)
{
    struct listing_req *req = NEW(listing_req, 0);
    listing_start(s, req, &(struct listing_query){"file:///archive", INT64_MAX, 1}, on_listing_req);
    return &req->async;
}

REQUEST(clients_req)
{
    struct clients_req *req = NEW(clients_req, 0);
    clients_list(s, req, "", 0, 1, on_clients_req);
    return &req->async;
}

REQUEST(background_io_req)
{
    struct background_io_req *req = NEW(background_io_req, 0);
    admin_throttle(s, req, 0, 0, on_background_io_req);
    return &req->async;
}

static void on_elected(struct election_req *req)
{
    release(&req->async, 0);
}

static struct async *start_election_req(const struct session *s)
{
    struct election_req *req = NEW(election_req, 0);
    assert_int_equal(admin_elect_leaders(s, req, on_elected), 0);
    return &req->async;
}

static void on_responded(void *data, unsigned status, json_t *body)
{
    (void)data;
    (void)status;
    (void)body;
    callbacks++;
}

/* This operation ends as soon as it runs. */
static struct async *start_api_call(const struct session *s)
{
    return &api_call_start(monitoring_of(s->service), operation_by_id("getTopic"), s,
                           json_pack("{ss}", "topic", "t"), 0, on_responded, NULL)
                ->async;
}

struct row {
    struct async *(*start)(const struct session *s);
};

static void test_canceled_request_calls_back_once_and_later(void **state)
{
    static const uint64_t delays_us[] = {0, 1, 50, 200, 1000, 5000, 20000};
    const struct row *row = *state;
    for (unsigned node = 0; node < LOCAL_NODES_MAX; node++) {
        for (size_t i = 0; i < sizeof delays_us / sizeof delays_us[0]; i++) {
            callbacks = 0;
            struct async *a = row->start(&f.at[node].session);
            assert_int_equal(callbacks, 0);
            if (delays_us[i] > 0)
                sim_run_for(f.cluster.sim, delays_us[i] * 1000);
            if (callbacks == 0) {
                async_cancel(a);
                async_cancel(a);
                assert_int_equal(callbacks, 0);
                assert_true(async_is_pending(a));
            }
            router_fixture_run(&f, CANCEL_MS);
            assert_int_equal(callbacks, 1);
        }
    }
}

static int set_up(void **)
{
    struct client c;
    struct batch_builder builder;
    struct bytes out = {0};
    router_fixture_open(&f, SEED, false);
    router_fixture_declare(&f, "");
    local_nodes_connect(&f.cluster, 0, &c);
    create_topic(&c, "t", 2, LOCAL_NODES_MAX, partition.topic);
    client_close(&c);
    batch_builder_init(&builder);
    batch_builder_add(&builder, 0, NULL, 0, "v", 1, NULL, 0);
    const struct batch_options options = {.producer_id = -1, .producer_epoch = -1, .base_sequence = -1};
    assert_int_equal(batch_builder_finish_into(&builder, &options, &out), 0);
    batch = slice_copy(out.data, out.size);
    batch_builder_close(&builder);
    bytes_close(&out);
    return 0;
}

static int tear_down(void **)
{
    router_fixture_close(&f);
    slice_unref(&batch);
    slice_unref(&copy);
    return 0;
}

GROUP_FIXTURE(set_up, tear_down);

#define ROW(name)                                                                                            \
    TEST_CASE(#name, test_canceled_request_calls_back_once_and_later, NULL, NULL, &(struct row){start_##name})

ROW(admin_req);
ROW(clone_req);
ROW(produce_call);
ROW(list_offset_call);
ROW(epoch_end_call);
ROW(lag_call);
ROW(search_step);
ROW(fetch_call);
ROW(partition_query);
ROW(transaction_req);
ROW(definition_req);
ROW(inspect_req);
ROW(result_req);
ROW(group_req);
ROW(restore_req);
ROW(election_req);
ROW(api_call);
ROW(trace_req);
ROW(listing_req);
ROW(clients_req);
ROW(background_io_req);
