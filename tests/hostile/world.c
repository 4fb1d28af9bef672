/* Creates the objects of hostile.h, and implements bob. */
#include "tests/hostile/world.h"
#include "node/frontend/native/dispatch.h"
#include "proto/batch.h"
#include "proto/queue/message.h"
#include "proto/schema/client_queues.pb-c.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include "tests/sim/env/env_sim_internal.h"
#include "tests/unit/support/message_text.h"
#include <inttypes.h>

enum { SEED = 1, WIDE_PARTITIONS = 128, OFFSET_METADATA_BYTES = 4000 };

__typeof__(sim_hash_add_bytes) __wrap_sim_hash_add_bytes;

/* Hashing the attacks would take much of the time, and nothing uses the hash. */
void __wrap_sim_hash_add_bytes(struct sim *sim, const void *data, size_t size)
{
    (void)sim, (void)data, (void)size;
}

struct bytes world_batch(const struct access_node *node, unsigned records, size_t value_bytes, int codec)
{
    const struct batch_options options = {
        .codec = (enum batch_codec)codec, .producer_id = -1, .producer_epoch = -1, .base_sequence = -1};
    struct batch_builder builder;
    struct bytes batch = {0};
    void *value = calloc(1, value_bytes);
    batch_builder_init(&builder);
    while (records-- > 0)
        batch_builder_add(&builder, sim_wall_ms(node->cluster.sim), NULL, 0, value, value_bytes, NULL, 0);
    assert_int_equal(batch_builder_finish(&builder, &options, &batch), 0);
    batch_builder_close(&builder);
    free(value);
    return batch;
}

/* ---- requests ---- */

/* Sends a request in the form of message_text.h, where $ID is the topic of the client's user. */
__attribute__((format(printf, 5, 6))) static void send_text(struct world *w, struct client *c, uint16_t type,
                                                            struct bytes payload, const char *format, ...)
{
    const struct text_variable variables[] = {
        {"$ID", c == &w->bob ? w->bobs_topic_id : w->topic_id, sizeof(w->topic_id)}, {0}};
    char text[256];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    arena_reset(&w->arena);
    client_send(c, type,
                native_message_from_text(&w->arena, dispatch_request_descriptor(type), text, variables),
                payload.data, payload.size);
}

/* Waits for a frame with at least that much payload. The result is valid until the next request. */
static void *await(struct world *w, struct client *c, uint16_t type,
                   const ProtobufCMessageDescriptor *descriptor, size_t payload_bytes)
{
    uint64_t start_ns = sim_now_ns(w->node.cluster.sim);
    struct received *r = client_wait_type(c, type);
    w->pause_ns = max_u64(w->pause_ns, sim_now_ns(w->node.cluster.sim) - start_ns);
    void *message =
        protobuf_c_message_unpack(descriptor, arena_allocator(&w->arena), r->head.header_length, r->header);
    /* Every response begins with a status. */
    const Flotilla__Status *status =
        r->head.flags & FRAME_RESPONSE ? ((Flotilla__PingResponse *)message)->status : NULL;
    if (status != NULL && status->error != 0)
        fail_msg("another user's %s has failed: %s", frame_type_name(type), status->message);
    if (r->payload.size < payload_bytes)
        fail_msg("another user's %s lacks its message", frame_type_name(type));
    received_free(r);
    return message;
}

/* Returns the offset in the topic. */
static int64_t publish(struct world *w, struct client *c, const char *queue, struct bytes batch)
{
    send_text(w, c, FRAME_QUEUE_SEND, batch, "vhost=/ routes.count=1 routes.routing_key=%s", queue);
    const Flotilla__Queues__SendResponse *sent =
        await(w, c, FRAME_QUEUE_SEND, &flotilla__queues__send_response__descriptor, 0);
    assert_int_equal(sent->n_results, 0);
    send_text(w, c, FRAME_PRODUCE, batch, "topic_id=$ID acks=-1 timeout_ms=9000");
    const Flotilla__ProduceResponse *produced =
        await(w, c, FRAME_PRODUCE, &flotilla__produce_response__descriptor, 0);
    return produced->base_offset;
}

void world_exchange(struct world *w, size_t message_bytes)
{
    const ProtobufCMessageDescriptor *status = &flotilla__ping_response__descriptor;
    struct client *c = &w->bob;
    struct bytes batch = world_batch(&w->node, 1, message_bytes, BATCH_NONE), none = {0};
    int64_t offset = publish(w, c, "bob-queue", batch);
    send_text(w, c, FRAME_FETCH, none, "topic_id=$ID max_bytes=1 offset=%" PRId64, offset);
    await(w, c, FRAME_FETCH, status, message_bytes);
    send_text(w, c, FRAME_QUEUE_RECEIVE, none,
              "vhost=/ queue=bob-queue prefetch=1 max_messages=1 receiver=%" PRIu64, ++w->receivers);
    await(w, c, FRAME_QUEUE_RECEIVE, status, 0);
    const Flotilla__Queues__Deliver *d =
        await(w, c, FRAME_QUEUE_DELIVER, &flotilla__queues__deliver__descriptor, message_bytes);
    send_text(w, c, FRAME_QUEUE_SETTLE, none,
              "receiver=%" PRIu64 " mode=%d settlements.outcome=%d settlements.refs.partitions=0 "
              "settlements.refs.offsets=%" PRId64 " settlements.refs.deliveries=%u",
              w->receivers, FLOTILLA__QUEUES__SETTLE_MODE__CLOSE, OUTCOME_DONE, d->messages->refs->offsets[0],
              d->messages->refs->deliveries[0]);
    await(w, c, FRAME_QUEUE_SETTLE, status, 0);
    bytes_close(&batch);
}

void world_reconnect(struct world *w)
{
    client_close(&w->bob);
    access_node_connect(&w->node, &w->bob, "bob");
}

/* ---- rights ---- */

static void add_rules(struct world *w, const char *principal, const char *prefix,
                      enum acl_permission permission)
{
    static const enum acl_resource resources[] = {ACL_TOPIC,    ACL_GROUP,  ACL_TRANSACTIONAL_ID, ACL_QUEUE,
                                                  ACL_EXCHANGE, ACL_SCHEMA, ACL_SUBJECT};
    for (size_t i = 0; i < sizeof(resources) / sizeof(resources[0]); i++) {
        struct acl rule = alice_may(ACL_ALL, resources[i], prefix != NULL ? prefix : ACL_WILDCARD);
        rule.pattern = prefix != NULL ? ACL_PREFIXED : ACL_LITERAL;
        rule.principal = principal;
        rule.permission = permission;
        if (prefix == NULL || resources[i] != ACL_SUBJECT)
            access_node_add_rule(&w->node, rule);
    }
}

void world_grant_rights(struct world *w)
{
    add_rules(w, "User:" HOSTILE_USER, NULL, ACL_ALLOW);
    add_rules(w, "User:" HOSTILE_USER, "bob", ACL_DENY);
    access_node_add_rule(&w->node, alice_may(ACL_DESCRIBE, ACL_CLUSTER, ACL_CLUSTER_NAME));
    access_node_add_rule(&w->node, alice_may(ACL_DESCRIBE_CONFIGS, ACL_CLUSTER, ACL_CLUSTER_NAME));
}

/* ---- objects ---- */

static void adjust(struct node_config *config)
{
    struct node_config defaults;
    config_defaults(&defaults, config->protocols);
    local_nodes_enable_protocols(config);
    config->memory_bytes = WORLD_MEMORY_BYTES;
    config->queue_publish_bytes = config->queue_delivery_bytes = 0;
    config->offsets_partitions = defaults.offsets_partitions;
    config->heartbeat_ms = defaults.heartbeat_ms;
    config->election_timeout_ms = defaults.election_timeout_ms;
}

/* Gives the group HOSTILE_TOPIC so many offsets that small requests have large responses. */
static void commit_offsets(struct world *w)
{
    static char metadata[OFFSET_METADATA_BYTES + 1];
    uint8_t id[16];
    Flotilla__CommitOffset offset = FLOTILLA__COMMIT_OFFSET__INIT, *offsets = &offset;
    Flotilla__CommitOffsetsRequest request = FLOTILLA__COMMIT_OFFSETS_REQUEST__INIT;
    create_topic(&w->node.admin, "wide", WIDE_PARTITIONS, 1, id);
    offset.topic_id = topic_id_field(id);
    offset.metadata = memset(metadata, 'x', OFFSET_METADATA_BYTES);
    request.group = (char *)HOSTILE_TOPIC;
    request.offsets = &offsets;
    request.n_offsets = 1;
    for (; offset.partition < WIDE_PARTITIONS; offset.partition++)
        assert_int_equal(client_call_status(&w->node.admin, FRAME_COMMIT_OFFSETS, &request.base), 0);
}

void world_open(struct world *w)
{
    struct client *admin = &w->node.admin;
    arena_init(&w->arena, MIB);
    access_node_open(&w->node, SEED, adjust);
    create_topic(admin, HOSTILE_TOPIC, 1, 1, w->topic_id);
    create_topic(admin, "bob-topic", 1, 1, w->bobs_topic_id);
    assert_int_equal(client_run(admin, NULL, "putQueue", "{'queue': '" HOSTILE_QUEUE "'}"), 0);
    assert_int_equal(client_run(admin, NULL, "putQueue", "{'queue': 'bob-queue'}"), 0);
    commit_offsets(w);
    struct bytes batch = world_batch(&w->node, 1, HOSTILE_MESSAGE_BYTES, BATCH_NONE);
    for (unsigned i = 0; i < HOSTILE_MESSAGES; i++)
        publish(w, admin, HOSTILE_QUEUE, batch);
    bytes_close(&batch);
    add_rules(w, "User:bob", NULL, ACL_ALLOW);
    access_node_connect(&w->node, &w->bob, "bob");
    world_exchange(w, 1);
    sim_run_for(w->node.cluster.sim, 10 * NS_PER_S);
    w->pause_ns = 0;
}
