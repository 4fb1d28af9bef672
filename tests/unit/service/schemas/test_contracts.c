/* Tests the contracts of topics through the service layer, on simulated nodes. */
#include "node/app/node_internal.h"
#include "node/cluster/schemas/compiler.h"
#include "node/partition/internal.h"
#include "node/service/admin/admin.h"
#include "node/service/data/produce.h"
#include "node/service/schemas/inspection.h"
#include "node/service/schemas/registry.h"
#include "proto/error.h"
#include "proto/record.h"
#include "proto/util/units.h"
#include "tests/unit/run_until.h"
#include "tests/unit/support/local_nodes.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

#define INTEGER "{\"properties\":{\"n\":{\"type\":\"integer\"}}}"
#define STRING  "{\"properties\":{\"n\":{\"type\":\"string\"}}}"
#define ONE     "{\"n\":1}"
#define TEXT    "{\"n\":\"x\"}"

/* A value is NULL, a plain payload, or ID:PAYLOAD. */
#define START(o, ...)                                                                                        \
    start(o, (const char *[]){__VA_ARGS__}, sizeof((const char *[]){__VA_ARGS__}) / sizeof(char *))
#define SEND(...)    (START(&last, __VA_ARGS__), await(&last))
#define ACCEPTS(...) assert_int_equal(SEND(__VA_ARGS__), 0)
#define REJECTS(which, why, ...)                                                                             \
    (assert_int_equal(SEND(__VA_ARGS__), ERR_CONTRACT_VIOLATED), assert_string_equal(last.indexes, which),   \
     assert_non_null(strstr(last.message, why)))
#define REGISTRY(name, ...)                                                                                  \
    run_registry(&(struct registry_request){.operation = REGISTRY_##name, .subject = __VA_ARGS__})
#define JSON(source) .schema = {.format = "JSON", .text = source, .size = strlen(source)}

struct outcome {
    bool is_done;
    int status;
    char indexes[256], message[1024];
    struct produce_call call;
};

static struct local_nodes cluster;
static struct session session; /* On the leader. */
static unsigned leader;
static struct contract_owner topic;
static struct batch_options options;
static uint32_t partition;
static const char *key;
static struct outcome last;

static bool is_done(void *data)
{
    return ((struct outcome *)data)->is_done;
}

static int await(struct outcome *o)
{
    run_until(local_nodes_env(&cluster, leader), is_done, o, 60000);
    return o->status;
}

static void finish(struct outcome *o, int status)
{
    assert_false(o->is_done);
    o->is_done = true;
    o->status = status;
}

static void on_registry(struct registry_call *req, const struct registry_result *result)
{
    finish(req->data, result->status);
}

static void run_registry(const struct registry_request *request)
{
    struct outcome o = {0};
    struct registry_call call = {.data = &o};
    registry_submit(&session, &call, request, on_registry);
    assert_int_equal(await(&o), 0);
}

static void on_altered(struct admin_req *req, int status)
{
    finish(req->data, status);
}

static int try_set(const char *name, const char *value)
{
    struct outcome o = {0};
    struct admin_req req = {.data = &o};
    const struct topic_config_entry entry = {.name = name, .value = value};
    admin_alter_topic(&session, &req, &(struct topic_spec){"t", .config = &entry, .config_count = 1},
                      on_altered);
    return await(&o);
}

static void set(const char *name, const char *value)
{
    assert_int_equal(try_set(name, value), 0);
}

static void on_produced(struct produce_call *call, int status)
{
    struct outcome *o = call->data;
    char *at = o->indexes;
    for (size_t i = 0; i < call->record_error_count; i++)
        at += sprintf(at, i > 0 ? " %u" : "%u", call->record_errors[i].index);
    snprintf(o->message, sizeof o->message, "%.*s", (int)sizeof o->message - 1, call->error->message);
    slice_unref(&call->batch);
    finish(o, status);
}

static void start(struct outcome *o, const char *const *values, size_t count)
{
    struct batch_builder builder;
    struct bytes value = {0}, out = {0};
    batch_builder_init(&builder);
    for (size_t i = 0; i < count; i++) {
        int id, skipped = 0;
        bytes_clear(&value);
        if (values[i] != NULL && sscanf(values[i], "%d:%n", &id, &skipped) == 1)
            schema_prefix_append(&value, id);
        bytes_reserve(&value, 1); /* An empty value is not null. */
        if (values[i] != NULL)
            bytes_append(&value, values[i] + skipped, strlen(values[i] + skipped));
        batch_builder_add(&builder, 0, key, key != NULL ? strlen(key) : 0,
                          values[i] != NULL ? value.data : NULL, value.size, NULL, 0);
    }
    assert_int_equal(batch_builder_finish_into(&builder, &options, &out), 0);
    *o = (struct outcome){.call = {.data = o, .batch = slice_copy(out.data, out.size), .acks = ACKS_ALL}};
    partition_call_init(&o->call.partition, partition_id_of(topic.topic_id, partition));
    service_produce(&session, &o->call, on_produced);
    batch_builder_close(&builder);
    bytes_close(&value);
    bytes_close(&out);
}

static void open_cluster(void **state, unsigned nodes, void (*adjust)(struct node_config *config))
{
    struct client c;
    *state = &cluster;
    local_nodes_open_simulated(&cluster, 1, nodes, adjust);
    local_nodes_connect(&cluster, 0, &c);
    create_topic(&c, "t", 1, 1, topic.topic_id);
    leader = find_leader(&c, "t", 0, 0) - 1;
    client_close(&c);
    session_init_internal(&session, &cluster.nodes[leader]->service.sessions);
    options = (struct batch_options){.producer_id = -1, .producer_epoch = -1, .base_sequence = -1};
    partition = 0;
    key = NULL;
}

/* The ids 1 and 2 are the versions of the topic's subject. */
static void open_contract(void **state, unsigned nodes, const char *level)
{
    open_cluster(state, nodes, NULL);
    REGISTRY(SET_COMPATIBILITY, NULL, .setting = "NONE");
    REGISTRY(REGISTER, "t-value", JSON(STRING));
    REGISTRY(REGISTER, "t-value", JSON(INTEGER));
    set("value.schema.validation", level);
}

TEST_FIXTURE(NULL, local_nodes_tear_down);

TEST(test_id_must_be_a_live_version_of_the_subject)
{
    open_contract(state, 1, "id");
    REGISTRY(REGISTER, "other", JSON("{}"));
    ACCEPTS("1:anything", "2:", NULL);
    REJECTS("1 2 3", "schema id 3, which is not a version of subject t-value", "1:", "3:", ONE, "");
    assert_true(local_nodes_metric(&cluster, 0, "flotilla_contract_checked_total") == 7);
    assert_true(local_nodes_metric(&cluster, 0, "flotilla_contract_rejected_total") == 4);
    REGISTRY(DELETE_VERSION, "t-value", .version = 1);
    REJECTS("0", "schema id 1", "1:");
    set("value.schema.subject", "other");
    ACCEPTS("3:");
    assert_int_equal(last.call.base_offset, 3);
    set("confluent.key.schema.validation", "true");
    ACCEPTS("3:");
    key = "k";
    REJECTS("0", "flotilla schema register t-key", "3:");
}

TEST(test_payload_is_checked_by_its_own_version_with_every_codec)
{
    open_contract(state, 1, "payload");
    set("compression.type", "lz4");
    for (options.codec = BATCH_NONE; options.codec <= BATCH_ZSTD; options.codec++) {
        REJECTS("0 2 3 4", "version 1 of subject t-value: $.n: ", "1:" ONE, ONE, "2:" TEXT, TEXT, "");
        ACCEPTS("1:" TEXT, "2:" ONE, ONE, NULL);
        assert_int_equal(last.call.base_offset, 4 * options.codec);
    }
}

TEST(test_only_the_first_errors_are_reported)
{
    const char *values[3 * RECORD_ERRORS_MAX];
    const size_t count = sizeof values / sizeof values[0];
    open_contract(state, 1, "payload");
    for (size_t i = 0; i < count; i++)
        values[i] = i % 2 == 0 ? "1:" ONE : "2:" TEXT; /* Version 1 needs a second pass. */
    start(&last, values, count);
    assert_int_equal(await(&last), ERR_CONTRACT_VIOLATED);
    assert_int_equal(last.call.record_error_count, RECORD_ERRORS_MAX);
    assert_string_equal(strrchr(last.indexes, ' '), " 63");
}

TEST(test_batches_keep_their_order_across_passes_and_catch_ups)
{
    struct outcome first, second;
    open_contract(state, 3, "payload");
    START(&first, "1:" TEXT);
    START(&second, TEXT);
    ACCEPTS(ONE);
    assert_true(first.is_done && first.call.base_offset == 0 && last.call.base_offset == 1);
    assert_int_equal(second.status, ERR_CONTRACT_VIOLATED);
}

TEST(test_retry_of_stored_batch_is_a_duplicate_under_a_new_contract)
{
    open_contract(state, 1, "none");
    options = (struct batch_options){.producer_id = 7};
    ACCEPTS(TEXT);
    set("value.schema.validation", "payload");
    ACCEPTS(TEXT);
    assert_true(last.call.is_duplicate);
    options.base_sequence = 1;
    REJECTS("0", "$.n", TEXT);
    ACCEPTS(ONE);
    assert_true(!last.call.is_duplicate && last.call.base_offset == 1);
}

TEST(test_reused_id_selects_the_imported_schema)
{
    open_contract(state, 1, "payload");
    ACCEPTS("2:" ONE);
    REGISTRY(DELETE_SUBJECT, "t-value");
    REGISTRY(DELETE_SUBJECT, "t-value", .permanent = true);
    REGISTRY(SET_MODE, "t-value", .setting = "IMPORT");
    REGISTRY(REGISTER, "t-value", JSON(STRING), .id = 2, .version = 2);
    REJECTS("0", "$.n", "2:" ONE, "2:" TEXT);
}

TEST(test_pass_holds_only_some_of_many_large_schemas)
{
    enum { COUNT = 12, PADDING = 60000 }; /* Each has an estimated size above 4 MiB. */
    static char text[PADDING + 64];
    open_cluster(state, 1, NULL);
    REGISTRY(SET_COMPATIBILITY, NULL, .setting = "NONE");
    for (int i = 0; i < COUNT; i++) {
        sprintf(text, "{\"type\":\"fixed\",\"name\":\"f\",\"size\":1,\"doc\":\"%0*d\"}", PADDING, i);
        REGISTRY(REGISTER, "t-value", .schema = {.text = text, .size = strlen(text)});
    }
    set("value.schema.validation", "payload");
    const struct metadata *m = cluster_metadata(session.service->cluster);
    struct terms_cache cache = {0};
    struct inspection in;
    inspection_init(&in, terms_cache_get(&cache, m, &topic), COUNT);
    while (inspection_wants_schemas(&in)) {
        size_t before = in.error_count;
        assert_true(inspection_load(&in, session.service->schema_compiler, m));
        for (unsigned char id = 1; id <= COUNT; id++)
            inspection_visit(&in, id,
                             &(struct record_fields){.value = (unsigned char[]){0, 0, 0, 0, id},
                                                     .value_size = SCHEMA_PREFIX_SIZE});
        inspection_end_pass(&in);
        assert_in_range(in.error_count - before, 1, 4);
    }
    assert_int_equal(in.error_count, COUNT);
    inspection_close(&in);
    terms_cache_clear(&cache);
}

static void stop_other_nodes(void)
{
    local_nodes_stop_node(&cluster, (leader + 1) % 3, false);
    local_nodes_stop_node(&cluster, (leader + 2) % 3, false);
}

TEST(test_without_controller_only_undecided_records_must_retry)
{
    open_contract(state, 3, "payload");
    stop_other_nodes();
    assert_int_equal(SEND("3:" ONE), ERR_NOT_ENOUGH_REPLICAS);
    assert_non_null(strstr(last.message, "cannot check for newer"));
    REJECTS("1", "$.n", "3:" ONE, "2:" TEXT);
    ACCEPTS(ONE);
    sim_run_for(cluster.sim, 15 * NS_PER_S);
    local_nodes_start_node(&cluster, (leader + 1) % 3);
    sim_run_for(cluster.sim, 15 * NS_PER_S);
    REJECTS("0", "schema id 3", "3:" ONE);
}

static void on_checked(void *data)
{
    finish(data, 0);
}

TEST_WITH(test_shutdown_completes_running_and_waiting_checks, NULL, NULL)
{
    enum { COUNT = 8 };
    static const char *const levels[] = {"id", "payload"};
    for (size_t level = 0; level < 2; level++) {
        struct outcome batches[COUNT], calls[COUNT] = {0};
        struct contract_item items[COUNT];
        open_contract(state, 3, levels[level]);
        stop_other_nodes();
        for (size_t i = 0; i < COUNT; i++) {
            START(&batches[i], TEXT);
            async_cancel(&batches[i].call.async);
            items[i] = (struct contract_item){.owner = topic, .value = TEXT, .value_size = strlen(TEXT)};
            contract_check(&session, &items[i], 1, on_checked, &calls[i]);
        }
        local_nodes_stop_node(&cluster, leader, false);
        for (size_t i = 0; i < COUNT; i++)
            assert_true(batches[i].status != 0 && calls[i].is_done && items[i].status != 0);
        assert_int_equal(items[COUNT - 1].status, ERR_SHUTTING_DOWN);
        local_nodes_close(&cluster);
    }
}

enum { BACKLOG = 24 };

/* Makes `topic` a second topic with BACKLOG partitions, and returns the first one. */
static struct contract_owner open_two_contracts(void **state)
{
    struct client c;
    struct outcome o = {0};
    struct admin_req req = {.data = &o};
    const struct topic_config_entry entry = {.name = "value.schema.validation", .value = "payload"};
    open_contract(state, 1, "payload");
    const struct contract_owner first = topic;
    local_nodes_connect(&cluster, 0, &c);
    create_topic(&c, "busy", BACKLOG, 1, topic.topic_id);
    client_close(&c);
    REGISTRY(REGISTER, "busy-value", JSON(INTEGER));
    admin_alter_topic(&session, &req, &(struct topic_spec){"busy", .config = &entry, .config_count = 1},
                      on_altered);
    assert_int_equal(await(&o), 0);
    sim_run_for(cluster.sim, NS_PER_S);
    return first;
}

TEST(test_batches_of_one_topic_leave_a_worker_for_others)
{
    static struct outcome backlog[BACKLOG];
    const struct contract_owner other = open_two_contracts(state);
    const struct produce_workers *workers = &session.service->broker->workers;
    for (partition = 0; partition < BACKLOG; partition++)
        START(&backlog[partition], ONE);
    unsigned busy = workers->busy;
    topic = other;
    partition = 0;
    START(&last, ONE);
    unsigned started = workers->busy - busy;
    assert_int_equal(await(&last), 0);
    for (size_t i = 0; i < BACKLOG; i++)
        assert_int_equal(await(&backlog[i]), 0);
    assert_int_equal(started, 1);
}

TEST(test_messages_of_one_owner_leave_a_worker_for_others)
{
    static struct outcome calls[BACKLOG + 1];
    static struct contract_item items[BACKLOG + 1];
    const struct contract_owner other = open_two_contracts(state);
    for (size_t i = 0; i <= BACKLOG; i++) {
        items[i] = (struct contract_item){
            .owner = i < BACKLOG ? topic : other, .value = ONE, .value_size = strlen(ONE)};
        contract_check(&session, &items[i], 1, on_checked, &calls[i]);
    }
    await(&calls[BACKLOG]);
    assert_false(calls[BACKLOG / 2].is_done);
    for (size_t i = 0; i <= BACKLOG; i++)
        assert_true(await(&calls[i]) == 0 && items[i].status == 0);
}

TEST(test_invalid_settings_are_rejected)
{
    open_cluster(state, 1, NULL);
    assert_int_equal(try_set("value.schema.validation", "true"), ERR_INVALID_CONFIG);
    assert_int_equal(try_set("key.schema.subject", "a\nb"), ERR_INVALID_CONFIG);
}

TEST(test_batches_of_one_user_leave_a_worker_for_others)
{
    static struct outcome backlog[BACKLOG];
    const struct contract_owner other = open_two_contracts(state), busy = topic;
    const struct produce_workers *workers = &session.service->broker->workers;
    for (unsigned i = 0; i < BACKLOG; i++) {
        topic = i < BACKLOG - 1 ? busy : other;
        partition = i < BACKLOG - 1 ? i : 0;
        START(&backlog[i], ONE);
    }
    unsigned before = workers->busy;
    session_set_user(&session, "another");
    topic = busy;
    partition = BACKLOG - 1;
    START(&last, ONE);
    unsigned started = workers->busy - before;
    partition = 0;
    assert_int_equal(await(&last), 0);
    for (size_t i = 0; i < BACKLOG; i++)
        assert_int_equal(await(&backlog[i]), 0);
    assert_int_equal(started, 1);
}
