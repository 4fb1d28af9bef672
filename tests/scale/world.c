/* Implements the cluster and the clients of the scale test. */
#include "tests/scale/world.h"
#include "node/app/node_internal.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/consensus/consensus_internal.h"
#include "node/consensus/image.h"
#include "node/env/env_ops.h"
#include "node/env/thresholds.h"
#include "node/frontend/native/dispatch.h"
#include "node/storage/wal/wal_internal.h"
#include "tests/scale/coverage.h"
#include "tests/unit/support/protocols/sasl_client.h"

enum { SEED = 1, PERIOD_MS = 60000, POLL_MS = 10, POLLS_MAX = 1000 };

char *format_into(char out[FORMAT_SIZE], const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    assert_in_range(vsnprintf(out, FORMAT_SIZE, format, arguments), 0, FORMAT_SIZE - 1);
    va_end(arguments);
    return out;
}

bool has_word(const char *list, const char *word)
{
    return strstr(FORMAT(" %s ", list), FORMAT(" %s ", word)) != NULL;
}

/* ---- requests ---- */

void *world_native(struct world *w, uint16_t type, const char *text,
                   const ProtobufCMessageDescriptor *response)
{
    const struct text_variable variables[] = {{"$ID", w->topic_id, sizeof(w->topic_id)}, {0}};
    size_t payload_size = type == FRAME_PRODUCE || type == FRAME_QUEUE_SEND ? w->batch.size : 0;
    arena_reset(&w->arena);
    ProtobufCMessage *request =
        native_message_from_text(&w->arena, dispatch_request_descriptor(type), text, variables);
    struct received *r =
        client_wait(&w->native, client_send(&w->native, type, request, w->batch.data, payload_size));
    /* Every response begins with a status, which is all that this one has. */
    Flotilla__PingResponse *result =
        (void *)protobuf_c_message_unpack(response != NULL ? response : &flotilla__ping_response__descriptor,
                                          arena_allocator(&w->arena), r->head.header_length, r->header);
    if (result->status != NULL && result->status->error != 0)
        fail_msg("%s %s: %s", frame_type_name(type), text, result->status->message);
    received_free(r);
    return result;
}

void *world_kafka(struct world *w, int16_t key, int16_t version, const char *text)
{
    const struct text_variable variables[] = {
        {"$ID", w->topic_id, sizeof(w->topic_id)}, {"$BATCH", w->batch.data, w->batch.size}, {0}};
    arena_reset(&w->arena);
    void *request = kafka_request_from_text(&w->arena, key, version, text, variables);
    void *response = arena_alloc(&w->arena, kafka_message_size(KAFKA_RESPONSE, key));
    coverage_record(TABLE_KAFKA, (unsigned)key);
    kafka_client_call(&w->kafka, key, version, request, response);
    if (kafka_response_first_error(key, response) != 0)
        fail_msg("%s %s: error %d", kafka_api_find(key)->name, text,
                 kafka_response_first_error(key, response));
    return response;
}

void world_call(struct world *w, const char *operation, const char *arguments)
{
    if (client_run(&w->admin, NULL, operation, "%s", arguments) != 0)
        fail_msg("%s %s: %s", operation, arguments, w->admin.message);
}

const char *world_nats(struct world *w, const char *subject, const char *headers, const char *body)
{
    char *json = FORMAT("%s", body);
    for (char *quote = json; (quote = strchr(quote, '\'')) != NULL;)
        *quote = '"';
    const char *response = nats_client_request(&w->nats, subject, headers, json);
    if (strstr(response, "\"error\"") != NULL || strstr(w->nats.headers, "NATS/1.0 ") != NULL)
        fail_msg("%s: %s%s", subject, w->nats.headers, response);
    return response;
}

void world_publish(struct world *w, const char *exchange, const char *key, const char *headers,
                   const char *body)
{
    struct amqp_content content = {0};
    content.properties[AMQP_HEADERS] = amqp_client_table(&w->amqp, headers);
    amqp_client_send_message(&w->amqp,
                             METHOD(BASIC_PUBLISH, .exchange = amqp_text_of(exchange),
                                    .routing_key = amqp_text_of(key), .mandatory = true),
                             &content, amqp_text_of(body));
    w->published++;
}

void world_await_confirms(struct world *w)
{
    while (amqp_client_expect(&w->amqp, AMQP_BASIC_ACK)->delivery_tag < w->published)
        ;
}

/* ---- leaders ---- */

static void on_transferred(void *data, int status)
{
    (void)data, (void)status;
}

static void elect_in_group(struct world *w, uint64_t raft_group_id, unsigned node)
{
    for (unsigned polls = 0; polls < POLLS_MAX; polls++) {
        uint64_t term;
        uint32_t leader_id = consensus_leader_of(w->cluster.nodes[GATEWAY]->consensus, raft_group_id, &term);
        if (leader_id == node + 1)
            return;
        struct raft_group *g =
            leader_id != 0
                ? consensus_running_group(w->cluster.nodes[leader_id - 1]->consensus, raft_group_id)
                : NULL;
        if (g != NULL && raft_group_replica_can_take_over(g, node + 1))
            (void)raft_group_transfer(g, node + 1, on_transferred, NULL);
        sim_run_for(w->cluster.sim, POLL_MS * NS_PER_MS);
    }
    fail_msg("node %u has not become the leader of Raft group %u", node + 1, (unsigned)raft_group_id);
}

void world_elect(struct world *w, const char *name, unsigned node)
{
    const struct metadata *m = cluster_metadata(w->cluster.nodes[GATEWAY]->cluster);
    if (name == NULL)
        elect_in_group(w, METADATA_GROUP_ID, node);
    else if (metadata_topic(m, name) != NULL)
        elect_in_group(w, metadata_topic(m, name)->partitions[0].raft_group_id, node);
    else
        elect_in_group(w, queue_log_id(m, metadata_queue(m, "/", name), 0), node);
}

void world_elect_all(struct world *w, unsigned node)
{
    static const char *const names[] = {
        "q", "o.fifo", "t", "S", "KV_B", "__consumer_offsets", "__transaction_state", NULL};
    elect_in_group(w, METADATA_GROUP_ID, node);
    for (const char *const *name = names; *name != NULL; name++)
        world_elect(w, *name, node);
}

/* ---- the cluster ---- */

static void set_small_limits(struct world *w, unsigned limits)
{
    for (unsigned i = 0; i < w->cluster.count; i++)
        local_nodes_env(&w->cluster, i)->small_thresholds = limits;
}

/* A start reads what follows the last checkpoint of an index by subject. Both sizes are below the usual
 * interval of those checkpoints, so this lowers it for one message. */
static void checkpoint_streams(struct world *w)
{
    sim_run_for(w->cluster.sim, NS_PER_S);
    set_small_limits(w, 1u << THRESHOLD_SIDE_RUN);
    world_nats(w, "s.last", NULL, "last");
    world_nats(w, "$KV.B.last", NULL, "last");
    sim_run_for(w->cluster.sim, NS_PER_S);
    set_small_limits(w, 0);
}

/* At the usual pace, the checkpoints that follow a fill would run during all measurements. The snapshots that
 * free its Raft entries would count for whichever append exceeds the node's budget. */
static void finish_background_work(struct world *w, uint64_t ms)
{
    struct node *const *nodes = w->cluster.nodes;
    const uint64_t entry_memory_bytes = nodes[0]->consensus->options.entry_memory_bytes;
    for (unsigned i = 0; i < w->cluster.count; i++) {
        nodes[i]->wal->options.checkpoint_ms = 100;
        nodes[i]->consensus->options.entry_memory_bytes = entry_memory_bytes / 10 * 9;
    }
    sim_run_for(w->cluster.sim, ms * NS_PER_MS);
    for (unsigned i = 0; i < w->cluster.count; i++) {
        nodes[i]->wal->options.checkpoint_ms = w->cluster.configs[i].wal_checkpoint_ms;
        nodes[i]->consensus->options.entry_memory_bytes = entry_memory_bytes;
    }
}

void world_settle(struct world *w, uint64_t ms)
{
    checkpoint_streams(w);
    finish_background_work(w, ms);
    sim_run_for(w->cluster.sim, PERIOD_MS * NS_PER_MS - sim_now_ns(w->cluster.sim) % (PERIOD_MS * NS_PER_MS));
    nats_client_send(&w->nats, "PING\r\n");
    while (strcmp(nats_client_receive(&w->nats), "PING") == 0)
        nats_client_send(&w->nats, "PONG\r\n");
}

void world_connect(struct world *w, unsigned node)
{
    kafka_client_open(&w->kafka, local_nodes_env(&w->cluster, node), node_kafka_port(w->cluster.nodes[node]));
    if (w->user == NULL) {
        local_nodes_connect(&w->cluster, node, &w->native);
        return;
    }
    local_nodes_connect_as(&w->cluster, node, &w->native, w->user);
    assert_int_equal(kafka_client_login(&w->kafka, w->user, NULL), 0);
}

void world_open_amqp(struct world *w, struct amqp_client *c, unsigned node)
{
    const struct amqp_client_options login = {.user = WORLD_USER, .password = test_password(WORLD_USER)};
    amqp_client_connect(c, local_nodes_env(&w->cluster, node), node_amqp_port(w->cluster.nodes[node]), NULL);
    if (w->user != NULL) { /* PLAIN needs TLS. */
        sim_run_for(w->cluster.sim, POLL_MS * NS_PER_MS);
        struct connection *newest =
            LIST_ITEM(list_last(&w->cluster.nodes[node]->server.connections), struct connection, node);
        newest->login.is_encrypted = newest->has_received = true;
    }
    assert_int_equal(amqp_client_handshake(c, w->user != NULL ? &login : &(struct amqp_client_options){0}),
                     0);
}

void world_open_nats(struct world *w, struct nats_client *c)
{
    nats_client_open(c, &w->cluster, GATEWAY, w->user);
}

static void adjust(struct node_config *config)
{
    nats_enable(config);
    config->heartbeat_ms = 100;
    config->election_timeout_ms = 500;
    config->leader_return_delay_ms = 600000; /* Leaders stay where the test puts them. */
    config->offsets_partitions = config->transaction_state_partitions = 1;
    config->group_initial_delay_ms = 0;
    config->cache_bytes = 64 * 1024;     /* A pass over a log must reach the disk, at both sizes. */
    config->queue_cache_bytes = 2 << 20; /* Both sizes of the backlog fill it. */
    config->wal_bytes =
        16 << 20; /* A start reads entire files of the WAL, which must not hide other reads. */
    /* These two read every record by design, in the background and at a limited rate. */
    config->scrub_interval_ms = 0;
    config->trace_index_percent = 0;
}

static void create_objects(struct world *w)
{
    create_topic(&w->admin, "t", 1, LOCAL_NODES_MAX, w->topic_id);
    world_call(w, "createTopic", "{'name': 'spare', 'partitions': 1}");
    world_call(w, "putQueue", "{'queue': 'q', 'settings': {'dedup-window': '1d', 'max-bytes': '1GiB'}}");
    amqp_client_declare(&w->amqp, "q.dead", "");
    amqp_client_declare(&w->amqp, "other", "");
    amqp_client_bind(&w->amqp, "q", "amq.direct", "q");
    amqp_client_bind(&w->amqp, "q", "amq.topic", "*.q.#");
    amqp_client_call(&w->amqp, METHOD(QUEUE_BIND, .queue = TEXT("q"), .exchange = TEXT("amq.headers"),
                                      .arguments = amqp_client_table(&w->amqp, "to=q")));
    assert_string_equal(sqs_client_call(&w->sqs, "CreateQueue",
                                        "{'QueueName': 'o.fifo', 'Attributes': {'FifoQueue': 'true'}}"),
                        "");
    world_nats(w, "$JS.API.STREAM.CREATE.S", NULL,
               "{'name': 'S', 'subjects': ['s.>'], 'num_replicas': 3, 'duplicate_window': 86400000000000}");
    world_nats(w, "$JS.API.STREAM.CREATE.KV_B", NULL,
               "{'name': 'KV_B', 'subjects': ['$KV.B.>'], 'num_replicas': 3, 'max_msgs_per_subject': 1, "
               "'discard': 'new', 'allow_rollup_hdrs': true, 'allow_direct': true}");
    world_nats(w, "s.first", NULL, "first");
    world_nats(w, "$KV.B.first", NULL, "first");
    /* This creates the coordinators' topic, whatever its result. */
    kafka_client_call_text(&w->kafka, KAFKA_API_FIND_COORDINATOR, 2, "key=x key_type=1");
}

static void grant_rights(struct world *w)
{
    static const char *const resources[] = {"topic", "group",    "transactional-id",
                                            "queue", "exchange", "subject"};
    for (size_t i = 0; i < sizeof resources / sizeof *resources; i++)
        world_call(w, "createAcls",
                   FORMAT("{'rules': [{'principal': 'Role:clients', 'operation': 'all', 'resource': '%s', "
                          "'name': '*'}]}",
                          resources[i]));
    world_call(w, "assignRole", "{'role': 'clients', 'user': '" WORLD_USER "'}");
    world_call(w, "alterQuota",
               "{'default_user': true, 'storage_bytes': 1000000000000, "
               "'produce_bytes_per_s': 1000000000, 'fetch_bytes_per_s': 1000000000}");
}

void world_open(struct world *w, bool has_users)
{
    static const char *const users[] = {WORLD_USER, NULL};
    const char *user = has_users ? WORLD_USER : NULL;
    *w = (struct world){.sqs = {.cluster = &w->cluster, .index = GATEWAY, .user = user}, .user = user};
    arena_init(&w->arena, 1 << 20);
    local_nodes_open_with_users(&w->cluster, SEED, LOCAL_NODES_MAX, has_users ? users : NULL, adjust);
    sim_run_for(w->cluster.sim, NS_PER_S);
    make_batch(&w->batch, "value", 1, sim_wall_ms(w->cluster.sim));
    local_nodes_connect(&w->cluster, GATEWAY, &w->admin);
    if (has_users)
        grant_rights(w);
    world_connect(w, LEADER);
    world_open_nats(w, &w->nats);
    world_open_amqp(w, &w->holder, GATEWAY);
    world_open_amqp(w, &w->amqp, GATEWAY);
    amqp_client_call(&w->amqp, METHOD(CONFIRM_SELECT, .no_wait = false));
    amqp_client_call(&w->amqp, METHOD(BASIC_QOS, .prefetch_count = 1));
    create_objects(w);
    sim_run_for(w->cluster.sim, NS_PER_S);
    world_elect_all(w, LEADER);
    world_elect(w, "q.dead", SUCCESSOR);
    sim_run_for(w->cluster.sim, NS_PER_S);
}
