/* Plans the creation of topics: those of clients, the internal ones, and the private topics of queues. */
#include "node/cluster/controller/plan_internal.h"
#include "node/cluster/metadata/queues/queue_tables.h"
#include "node/cluster/operations/pending.h"
#include "proto/error.h"
#include "proto/node_id.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { BUILT_IN_PARTITIONS = 6 };

static void count_active(void *data, const Flotilla__NodeRecord *node)
{
    *(uint32_t *)data += node->state == NODE_ACTIVE && core_of_node(node->id) == 0;
}

/* The replication factor of a new topic. */
struct factor {
    uint32_t replicas;
    uint32_t wanted; /* See `wanted_replicas` in struct topic_meta. */
    bool declares_two;
};

/* Limits a default replication factor to the number of hosts. */
static struct factor default_factor(const struct cluster *c, uint32_t usual)
{
    const struct metadata *m = cluster_metadata(c);
    uint32_t nodes = 0;
    metadata_each_node(m, count_active, &nodes);
    if (usual <= nodes) {
        return (struct factor){.replicas = usual};
    }
    return (struct factor){.replicas = nodes, .wanted = usual};
}

static uint32_t requested_partitions(const struct cluster *c, uint32_t requested)
{
    const struct defaults *defaults = metadata_defaults(cluster_metadata(c));
    return requested != 0 ? requested
                          : defaults_for_creation(defaults, DEFAULT_PARTITIONS,
                                                  cluster_options(c)->default_partitions != 0
                                                      ? cluster_options(c)->default_partitions
                                                      : BUILT_IN_PARTITIONS);
}

static struct factor requested_factor(const struct cluster *c, uint32_t requested)
{
    const struct defaults *defaults = metadata_defaults(cluster_metadata(c));
    uint32_t usual = defaults_for_creation(defaults, DEFAULT_REPLICAS, cluster_options(c)->default_replicas);
    struct factor factor = requested != 0 ? (struct factor){.replicas = requested} : default_factor(c, usual);
    /* A majority of two is both of them, so two replicas would stop with either node. */
    if ((requested != 0 ? requested : usual) == 2) {
        factor.wanted = 3;
        factor.declares_two = true;
    }
    return factor;
}

static struct new_partitions partitions_with(struct factor factor, uint32_t count)
{
    return (struct new_partitions){
        .count = count, .replicas = factor.replicas, .wants_third = factor.wanted == 3};
}

/* Returns the `wanted_replicas` of a topic whose partitions are placed. */
static uint32_t still_wanted(struct factor factor, const struct plan *plan)
{
    return factor.wanted > plan->partitions[0].replica_count ? factor.wanted : 0;
}

/* Returns true if this request created the existing topic, and is being retried after a lost response. */
static bool is_repeat(const struct topic_meta *topic, const Flotilla__CreateTopicPlan *request)
{
    return request->id.len == TOPIC_ID_SIZE && memcmp(topic->id, request->id.data, TOPIC_ID_SIZE) == 0;
}

int plan_check_create(struct controller_request *r, const Flotilla__CreateTopicPlan *request)
{
    if (topic_name_check(request->name) != 0) {
        return controller_reject(r, ERR_INVALID_TOPIC, "%s", error_text(ERR_INVALID_TOPIC));
    }
    if (topic_name_is_internal(request->name) ||
        metadata_lacks_events_topic(cluster_metadata(r->cluster), request->name)) {
        return controller_reject(r, ERR_INVALID_TOPIC, "%s is internal: the cluster creates it automatically",
                                 request->name);
    }
    if (strncmp(request->name, PRIVATE_TOPIC_PREFIX, strlen(PRIVATE_TOPIC_PREFIX)) == 0) {
        return controller_reject(r, ERR_INVALID_TOPIC,
                                 "names that begin with " PRIVATE_TOPIC_PREFIX
                                 " are reserved for the storage of queues");
    }
    if (request->id.len != TOPIC_ID_SIZE) {
        return controller_reject(r, ERR_PROTOCOL, "the topic's id has %zu bytes", request->id.len);
    }
    struct topic_config config = metadata_defaults(cluster_metadata(r->cluster))->topic;
    int rc = plan_check_settings(r, &config, request->config, request->n_config);
    struct topic_meta planned = {.config = config, .partition_count = (uint32_t)request->n_assignment};
    if (planned.partition_count == 0) {
        planned.partition_count = requested_partitions(r->cluster, request->partitions);
    }
    strcpy(planned.name, request->name);
    planned.owner = request->owner;
    return rc != 0 ? rc
                   : plan_check_topic(r, &planned, NULL, request->management, request->config,
                                      request->n_config, NULL, 0);
}

static void fill_create(struct plan *plan, const char *name, const uint8_t id[TOPIC_ID_SIZE],
                        uint32_t partitions, Flotilla__MetadataCommand *command)
{
    flotilla__create_topic__init(&plan->create);
    flotilla__topic_record__init(&plan->topic);
    memcpy(plan->topic_id, id, TOPIC_ID_SIZE);
    plan->topic.name = (char *)name;
    plan->topic.id = (ProtobufCBinaryData){TOPIC_ID_SIZE, plan->topic_id};
    plan->topic.n_partitions = partitions;
    plan->topic.partitions = plan->record_list;
    plan->create.topic = &plan->topic;
    command->command_case = FLOTILLA__METADATA_COMMAND__COMMAND_CREATE_TOPIC;
    command->create_topic = &plan->create;
}

static enum plan_result respond_to_existing(struct controller_request *r, const struct topic_meta *topic)
{
    if (is_repeat(topic, r->request->create_topic)) {
        plan_fill_reply(r, topic->id, topic->partition_count, plan_topic_factor(topic));
    } else {
        (void)controller_reject(r, ERR_TOPIC_EXISTS, "topic %s already exists", topic->name);
    }
    return PLAN_RESPOND;
}

/* The size is limited as well as the age: each leader of __events reads all of it, and any client can cause
 * the events of __audit. */
static void limit_events(Flotilla__TopicRecord *topic, bool is_audit)
{
#define SETTING(key, text)                                                                                   \
    {                                                                                                        \
        PROTOBUF_C_MESSAGE_INIT(&flotilla__topic_config_record__descriptor), .name = (char *)key,            \
                                                                             .value = (char *)text           \
    }
    static const Flotilla__TopicConfigRecord settings[] = {
        SETTING("retention.ms", "604800000"), SETTING("retention.bytes", "16777216"),
        SETTING("segment.bytes", "1048576"),  SETTING("retention.bytes", "1073741824"),
        SETTING("segment.bytes", "16777216"), SETTING("segment.ms", "86400000"),
    };
#undef SETTING
    static const Flotilla__TopicConfigRecord *const alerts[] = {&settings[0], &settings[1], &settings[2]};
    static const Flotilla__TopicConfigRecord *const audit[] = {&settings[0], &settings[3], &settings[4],
                                                               &settings[5]};
    topic->config = (Flotilla__TopicConfigRecord **)(is_audit ? audit : alerts);
    topic->n_config = is_audit ? sizeof audit / sizeof audit[0] : sizeof alerts / sizeof alerts[0];
}

/* Several nodes may request an internal topic concurrently, so an existing one is a success. */
static enum plan_result plan_create_internal(struct controller_request *r, struct plan *plan,
                                             Flotilla__MetadataCommand *command)
{
    const Flotilla__CreateTopicPlan *request = r->request->create_topic;
    const struct topic_meta *existing = metadata_topic(cluster_metadata(r->cluster), request->name);
    if (existing != NULL) {
        plan_fill_reply(r, existing->id, existing->partition_count, plan_topic_factor(existing));
        return PLAN_RESPOND;
    }
    if (plan_check_partition_count(r, request->partitions, 0) != 0) {
        return PLAN_RESPOND;
    }
    int rc = plan_internal_topic(r->cluster, request->name, request->partitions, plan, command);
    if (rc != 0) {
        (void)controller_reject(r, rc, "%s", error_text(rc));
        return PLAN_RESPOND;
    }
    if (strcmp(request->name, TRANSACTIONS_TOPIC) != 0) {
        limit_events(&plan->topic, strcmp(request->name, AUDIT_TOPIC) == 0);
    }
    plan_fill_reply(r, plan->topic_id, request->partitions, plan->partitions[0].replica_count);
    (void)snprintf(r->summary, sizeof r->summary, "change=create_topic topic=%s partitions=%" PRIu32,
                   request->name, request->partitions);
    return PLAN_PROPOSE;
}

enum plan_result plan_create(struct controller_request *r, struct plan *plan,
                             Flotilla__MetadataCommand *command)
{
    const struct cluster *c = r->cluster;
    const Flotilla__CreateTopicPlan *request = r->request->create_topic;
    if (request->internal &&
        (strcmp(request->name, TRANSACTIONS_TOPIC) == 0 || strcmp(request->name, EVENTS_TOPIC) == 0 ||
         strcmp(request->name, AUDIT_TOPIC) == 0)) {
        return plan_create_internal(r, plan, command);
    }
    if (plan_check_create(r, request) != 0) {
        return PLAN_RESPOND;
    }
    const struct topic_meta *existing = metadata_topic(cluster_metadata(c), request->name);
    if (existing != NULL) {
        return respond_to_existing(r, existing);
    }
    struct factor factor = requested_factor(c, request->replicas);
    struct new_partitions added = partitions_with(factor, requested_partitions(c, request->partitions));
    if (request->n_assignment > 0) {
        uint32_t assigned = (uint32_t)request->assignment[0]->n_node_ids;
        const bool declares_two = assigned == 2 && request->replicas == 2;
        factor = (struct factor){assigned, declares_two ? 3 : 0, declares_two};
        added = partitions_with(factor, (uint32_t)request->n_assignment);
        added.assignment = request->assignment;
    }
    if (plan_check_partition_count(r, added.count, added.count) != 0 ||
        plan_place_requested(r, plan, &added, request->owner) != 0) {
        return PLAN_RESPOND;
    }
    added.replicas = plan->partitions[0].replica_count;
    plan_fill_reply(r, request->id.data, added.count, added.replicas);
    if (request->only_check) {
        return PLAN_RESPOND;
    }
    fill_create(plan, request->name, request->id.data, added.count, command);
    plan->topic.wanted_replicas = still_wanted(factor, plan);
    plan->topic.subjects_author = plan->topic.republish_author = request->author;
    plan->topic.management = request->management;
    plan->topic.owner = request->owner;
    plan->topic.n_config = request->n_config;
    plan->topic.config = request->config;
    (void)snprintf(r->summary, sizeof r->summary,
                   "change=create_topic topic=%s partitions=%" PRIu32 " replicas=%" PRIu32, request->name,
                   added.count, added.replicas);
    if (factor.declares_two) {
        plan_mark_spares(plan, added.count);
    }
    if (added.replicas > factor.replicas) {
        LOG(cluster_logger(c), LOG_INFO,
            "a topic gets three replicas instead of two, so that it tolerates a failure", "topic=%s",
            request->name);
    }
    return PLAN_PROPOSE;
}

int plan_internal_topic(struct cluster *c, const char *name, uint32_t partitions, struct plan *plan,
                        Flotilla__MetadataCommand *command)
{
    uint8_t id[TOPIC_ID_SIZE];
    struct candidates candidates = candidates_list(c);
    /* Ignore capacities, because the cluster cannot work without its internal topics. A node that lacks the
     * file descriptors reports that as a problem. */
    for (unsigned i = 0; i < candidates.count; i++) {
        candidates.nodes[i].capacity = 0;
    }
    struct factor factor = default_factor(c, INTERNAL_REPLICAS);
    int rc = plan_place_partitions(&candidates, plan, 0, partitions, factor.replicas);
    candidates_free(&candidates);
    if (rc != 0) {
        return rc;
    }
    topic_id_generate(cluster_env(c), id);
    fill_create(plan, name, id, partitions, command);
    plan->topic.internal = true;
    plan->topic.wanted_replicas = factor.wanted;
    return 0;
}

/* ---- private topics ---- */

static int place_private_topic(struct controller_request *r, struct candidates *candidates,
                               Flotilla__CreateQueue *create, struct holdings *h)
{
    const struct cluster *c = r->cluster;
    struct factor factor = requested_factor(c, create->replicas);
    /* No user has chosen the factor of an inbox, and its rejection would cost the queue its messages. */
    if (create->inbox_of != 0 && factor.replicas > candidates_count_hosts(candidates)) {
        factor = default_factor(c, factor.replicas);
    }
    const struct new_partitions added = partitions_with(factor, create->partitions);
    struct plan plan = {0};
    if (plan_check_partition_count(r, create->partitions, create->partitions) != 0) {
        return r->reply.error;
    }
    int rc = plan_place_within_share(r, candidates, &plan, &added, h);
    if (rc == 0) {
        Flotilla__TopicRecord topic = FLOTILLA__TOPIC_RECORD__INIT;
        topic_id_generate(cluster_env(c), plan.topic_id);
        topic.id = (ProtobufCBinaryData){TOPIC_ID_SIZE, plan.topic_id};
        topic.partitions = plan.record_list;
        topic.n_partitions = create->partitions;
        topic.wanted_replicas = still_wanted(factor, &plan);
        create->topic = definition_copy(&topic.base); /* It is freed with the request. */
    }
    plan_free(&plan);
    return rc;
}

/* Returns the holdings of the queue's user, or NULL if it has no share. `known` keeps them for the batch. */
static struct holdings *holdings_for(const struct candidates *candidates, const Flotilla__CreateQueue *create,
                                     struct bytes *known)
{
    const struct queue_meta *q =
        metadata_queue_by_id(cluster_metadata(candidates->cluster), create->inbox_of);
    const char *user = create->queue != NULL ? create->queue->user : q != NULL ? q->user : NULL;
    if (!create->has_share) {
        return NULL;
    }
    for (size_t at = 0; at < known->size; at += sizeof(struct holdings)) {
        struct holdings *h = (void *)(known->data + at);
        if (plan_is_same_owner(cluster_metadata(candidates->cluster), h->owner, user)) {
            return h;
        }
    }
    struct holdings *added = (void *)bytes_extend(known, sizeof *added);
    *added = plan_holdings_of(candidates, user);
    return added;
}

void plan_private_topics(struct controller_request *r)
{
    const Flotilla__CommandBatch *batch = r->request->batch;
    struct candidates candidates = plan_list_candidates(r->cluster);
    struct bytes known = {0};
    for (size_t i = 0; i < batch->n_commands; i++) {
        Flotilla__MetadataCommand *change = batch->commands[i];
        if (change->command_case == FLOTILLA__METADATA_COMMAND__COMMAND_CREATE_QUEUE &&
            change->create_queue->partitions > 0 && change->create_queue->topic == NULL) {
            change->create_queue->placement_error =
                place_private_topic(r, &candidates, change->create_queue,
                                    holdings_for(&candidates, change->create_queue, &known));
        }
    }
    r->reply.error = 0; /* A failure affects only its own change. The response keeps the message. */
    bytes_close(&known);
    candidates_free(&candidates);
}
