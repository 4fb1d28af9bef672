/* Implements the administration calls for topics: create, alter, delete, list, describe and reassign. It also
 * has those for the cluster-wide defaults of their settings. */
#include "client/api/queues/admin.h"
#include "proto/schema/client_reassign.pb-c.h"

/* If a leader does not respond within this time, flotilla_topic_describe reports its offsets as unknown. */
enum { NODE_TIMEOUT_MS = 1000 };

/* Converts `count` name and value pairs to ConfigEntry messages. Returns one block that the caller frees. */
static Flotilla__ConfigEntry **config_pack(const char *const *config, size_t count)
{
    Flotilla__ConfigEntry **pointers = core_alloc((count + 1) * (sizeof(*pointers) + sizeof(**pointers)));
    Flotilla__ConfigEntry *entries = (Flotilla__ConfigEntry *)(void *)(pointers + count + 1);

    for (size_t i = 0; i < count; i++) {
        flotilla__config_entry__init(&entries[i]);
        entries[i].name = (char *)config[2 * i];
        entries[i].value = (char *)config[2 * i + 1];
        pointers[i] = &entries[i];
    }
    return pointers;
}

/* Converts ConfigEntry messages to entries that belong to `result`. */
static const struct flotilla_config_entry *const *config_unpack(void *result, Flotilla__ConfigEntry **config,
                                                                size_t count)
{
    const struct flotilla_config_entry **pointers =
        client_result_alloc(result, (count + 1) * sizeof(*pointers));
    struct flotilla_config_entry *entries = client_result_alloc(result, (count + 1) * sizeof(*entries));

    for (size_t i = 0; i < count; i++) {
        entries[i] = (struct flotilla_config_entry){config[i]->name, config[i]->value, config[i]->is_default,
                                                    config[i]->is_cluster_default};
        pointers[i] = &entries[i];
    }
    return pointers;
}

/* Converts `partitions` lists of `replicas` ids to messages. Returns one block that the caller frees. */
static Flotilla__PartitionAssignment **assignment_pack(const uint32_t *ids, size_t partitions,
                                                       size_t replicas)
{
    Flotilla__PartitionAssignment **pointers =
        core_alloc((partitions + 1) * (sizeof(*pointers) + sizeof(**pointers)));
    Flotilla__PartitionAssignment *lists =
        (Flotilla__PartitionAssignment *)(void *)(pointers + partitions + 1);

    for (size_t i = 0; i < partitions; i++) {
        flotilla__partition_assignment__init(&lists[i]);
        lists[i].replicas = (uint32_t *)(uintptr_t)(ids + i * replicas);
        lists[i].n_replicas = replicas;
        pointers[i] = &lists[i];
    }
    return pointers;
}

int flotilla_topic_create(struct flotilla_client *client, const char *topic, uint32_t partitions,
                          uint32_t replicas, const char *const *config, size_t config_count, int timeout_ms,
                          char *error, size_t error_size)
{
    return flotilla_topic_create_assigned(client, topic, partitions, replicas, NULL, config, config_count,
                                          timeout_ms, error, error_size);
}

int flotilla_topic_create_assigned(struct flotilla_client *client, const char *topic, uint32_t partitions,
                                   uint32_t replicas, const uint32_t *assignment, const char *const *config,
                                   size_t config_count, int timeout_ms, char *error, size_t error_size)
{
    Flotilla__CreateTopicRequest m = FLOTILLA__CREATE_TOPIC_REQUEST__INIT;
    struct client_request request = {
        .call = {.type = FRAME_CREATE_TOPIC, .timeout_ns = client_timeout_ns(timeout_ms)},
        .message = &m.base,
    };
    bool maybe_applied = false;
    int rc = client_check_topic(topic, error, error_size);

    if (rc != 0)
        return rc;
    m.name = (char *)topic;
    m.partitions = partitions;
    /* A node that is too old to know assignments must not ignore one. It rejects this replica count. */
    m.replicas = assignment != NULL ? UINT32_MAX : replicas;
    m.n_assignment = assignment != NULL ? partitions : 0;
    m.assignment = assignment_pack(assignment, m.n_assignment, replicas);
    m.timeout_ms = client_node_timeout_ms(timeout_ms);
    m.config = config_pack(config, config_count);
    m.n_config = config_count;
    rc = client_request_run(client, &request, NULL, NULL, NULL, &maybe_applied, error, error_size);
    free(m.assignment);
    free(m.config);
    /* If the response to an earlier attempt was lost, that attempt may have created the topic. */
    return rc == ERR_TOPIC_EXISTS && maybe_applied ? client_error(error, error_size, 0, "%s", "") : rc;
}

int flotilla_topic_alter(struct flotilla_client *client, const char *topic, uint32_t partitions,
                         const char *const *config, size_t config_count, const char *const *reset,
                         size_t reset_count, int timeout_ms, char *error, size_t error_size)
{
    Flotilla__AlterTopicRequest m = FLOTILLA__ALTER_TOPIC_REQUEST__INIT;
    struct client_request request = {
        .call = {.type = FRAME_ALTER_TOPIC, .timeout_ns = client_timeout_ns(timeout_ms)},
        .message = &m.base,
    };
    int rc = client_check_topic(topic, error, error_size);

    if (rc != 0)
        return rc;
    m.name = (char *)topic;
    m.partitions = partitions;
    m.timeout_ms = client_node_timeout_ms(timeout_ms);
    m.config = config_pack(config, config_count);
    m.n_config = config_count;
    m.reset = (char **)(uintptr_t)reset;
    m.n_reset = reset_count;
    rc = client_request_run(client, &request, NULL, NULL, NULL, NULL, error, error_size);
    free(m.config);
    return rc;
}

int flotilla_topic_delete(struct flotilla_client *client, const char *topic, int timeout_ms, char *error,
                          size_t error_size)
{
    Flotilla__DeleteTopicRequest m = FLOTILLA__DELETE_TOPIC_REQUEST__INIT;
    struct client_request request = {
        .call = {.type = FRAME_DELETE_TOPIC, .timeout_ns = client_timeout_ns(timeout_ms)},
        .message = &m.base,
    };
    bool maybe_applied = false;
    int rc = client_check_topic(topic, error, error_size);

    if (rc != 0)
        return rc;
    m.name = (char *)topic;
    m.timeout_ms = client_node_timeout_ms(timeout_ms);
    rc = client_request_run(client, &request, NULL, NULL, NULL, &maybe_applied, error, error_size);
    return rc == ERR_UNKNOWN_TOPIC && maybe_applied ? client_error(error, error_size, 0, "%s", "") : rc;
}

/* ---- listing topics ---- */

static void copy_id(uint8_t id[16], const ProtobufCBinaryData *from)
{
    if (from->len == 16)
        memcpy(id, from->data, 16);
}

static size_t wanted_count(size_t replica_count, uint32_t removing_count)
{
    return removing_count < replica_count ? replica_count - removing_count : replica_count;
}

static const struct flotilla_partition_info *partition_from_metadata(void *result,
                                                                     const Flotilla__PartitionInfo *m)
{
    struct flotilla_partition_info *p = client_result_alloc(result, sizeof(*p));

    p->index = m->index;
    p->leader_id = m->leader_id;
    p->leader_epoch = m->leader_epoch;
    p->replicas = m->replicas;
    p->replica_count = m->n_replicas;
    p->replication_factor = wanted_count(m->n_replicas, m->removing_count);
    p->log_start_offset = p->last_stable_offset = p->high_watermark = p->end_offset = p->size_bytes = -1;
    return p;
}

static const struct flotilla_topic_info *topic_from_metadata(void *result, const Flotilla__TopicInfo *m)
{
    struct flotilla_topic_info *topic = client_result_alloc(result, sizeof(*topic));
    const struct flotilla_partition_info **partitions =
        client_result_alloc(result, (m->n_partitions + 1) * sizeof(*partitions));

    for (size_t i = 0; i < m->n_partitions; i++)
        partitions[i] = partition_from_metadata(result, m->partitions[i]);
    topic->name = m->name;
    copy_id(topic->id, &m->id);
    topic->internal = m->internal;
    topic->partitions = partitions;
    topic->partition_count = m->n_partitions;
    return topic;
}

static int compare_topics(const void *a, const void *b)
{
    return strcmp((*(const struct flotilla_topic_info *const *)a)->name,
                  (*(const struct flotilla_topic_info *const *)b)->name);
}

static void list_fill(struct flotilla_topics *list, const Flotilla__MetadataResponse *m)
{
    const struct flotilla_topic_info **topics =
        client_result_alloc(list, (m->n_topics + 1) * sizeof(*topics));

    for (size_t i = 0; i < m->n_topics; i++)
        if (m->topics[i]->status == NULL || m->topics[i]->status->error == 0)
            topics[list->count++] = topic_from_metadata(list, m->topics[i]);
    qsort(topics, list->count, sizeof(*topics), compare_topics);
    list->topics = topics;
}

int flotilla_topic_list(struct flotilla_client *client, int timeout_ms, const struct flotilla_topics **out,
                        char *error, size_t error_size)
{
    Flotilla__MetadataRequest m = FLOTILLA__METADATA_REQUEST__INIT;
    Flotilla__MetadataResponse *response = NULL;
    struct client_request request = {
        .call = {.type = FRAME_METADATA, .timeout_ns = client_timeout_ns(timeout_ms)},
        .message = &m.base,
    };
    struct flotilla_topics *list = client_result_create(sizeof(*list));

    *out = NULL;
    if (list == NULL)
        return client_error(error, error_size, ERR_OUT_OF_MEMORY, "out of memory");
    m.all_topics = true;
    int rc = client_request_run(client, &request, client_result_arena(list),
                                &flotilla__metadata_response__descriptor, &response, NULL, error, error_size);
    if (rc != 0) {
        flotilla_result_free(list);
        return rc;
    }
    list_fill(list, response);
    *out = list;
    return 0;
}

/* ---- describing a topic ---- */

static int describe_request(struct flotilla_client *client, const char *topic, enum core_target target,
                            uint32_t node_id, uint64_t deadline_ns, void *result,
                            Flotilla__DescribeTopicResponse **response, char *error, size_t error_size)
{
    Flotilla__DescribeTopicRequest m = FLOTILLA__DESCRIBE_TOPIC_REQUEST__INIT;
    uint64_t now = client_now_ns();
    struct client_request request = {
        .call = {.target = target,
                 .node_id = node_id,
                 .type = FRAME_DESCRIBE_TOPIC,
                 .timeout_ns = deadline_ns > now ? deadline_ns - now : 0},
        .message = &m.base,
    };

    m.name = (char *)topic;
    return client_request_run(client, &request, client_result_arena(result),
                              &flotilla__describe_topic_response__descriptor, response, NULL, error,
                              error_size);
}

static const struct flotilla_compaction_info *compaction_from_status(void *result,
                                                                     const Flotilla__CompactionStatus *m)
{
    struct flotilla_compaction_info *info = client_result_alloc(result, sizeof(*info));

    *info = (struct flotilla_compaction_info){.target_offset = m->target_offset,
                                              .cleaned_offset = m->cleaned_offset,
                                              .horizon_offset = m->horizon_offset,
                                              .dirty_bytes = m->dirty_bytes,
                                              .cleaning = m->cleaning,
                                              .error = m->error,
                                              .held_by = m->held_by};
    return info;
}

void client_partition_set_offsets(struct flotilla_partition_info *p, const Flotilla__PartitionStatus *m)
{
    p->log_start_offset = m->log_start_offset;
    p->high_watermark = m->high_watermark;
    bool is_unstable = m->unstable_offsets > 0 && m->unstable_offsets <= m->high_watermark;
    p->last_stable_offset = m->high_watermark - (is_unstable ? m->unstable_offsets : 0);
    p->end_offset = m->end_offset;
    p->size_bytes = m->log_start_offset >= 0 ? (int64_t)m->size_bytes : -1;
}

static void partition_from_status(void *result, struct flotilla_partition_info *p,
                                  const Flotilla__PartitionStatus *m)
{
    p->index = m->index;
    p->leader_id = m->leader_id;
    p->leader_epoch = m->leader_epoch;
    p->replicas = m->replicas;
    p->replica_count = m->n_replicas;
    p->replication_factor = wanted_count(m->n_replicas, m->removing_count);
    p->adding = m->adding;
    p->adding_count = m->n_adding;
    p->pinned = m->pinned;
    p->in_sync = m->in_sync;
    p->in_sync_count = m->n_in_sync;
    client_partition_set_offsets(p, m);
    p->compaction = m->compaction != NULL ? compaction_from_status(result, m->compaction) : NULL;
}

static struct flotilla_partition_info **
partitions_from_statuses(void *result, Flotilla__PartitionStatus **list, size_t count)
{
    struct flotilla_partition_info **partitions =
        client_result_alloc(result, (count + 1) * sizeof(*partitions));

    for (size_t i = 0; i < count; i++) {
        partitions[i] = client_result_alloc(result, sizeof(**partitions));
        partition_from_status(result, partitions[i], list[i]);
    }
    return partitions;
}

static struct flotilla_partition_info **describe_fill(struct flotilla_topic_info *topic,
                                                      const Flotilla__DescribeTopicResponse *m)
{
    struct flotilla_partition_info **partitions =
        partitions_from_statuses(topic, m->partitions, m->n_partitions);

    topic->name = m->name;
    copy_id(topic->id, &m->id);
    topic->partitions = (const struct flotilla_partition_info *const *)partitions;
    topic->partition_count = m->n_partitions;
    topic->config = config_unpack(topic, m->config, m->n_config);
    topic->config_count = m->n_config;
    return partitions;
}

static bool leader_seen_earlier(struct flotilla_partition_info *const *partitions, size_t at)
{
    for (size_t i = 0; i < at; i++)
        if (partitions[i]->leader_id == partitions[at]->leader_id)
            return true;
    return false;
}

/* Queries each leader for the offsets of its partitions, which only the leader knows. The offsets stay -1 if
 * a leader does not respond. */
static void describe_query_leaders(struct flotilla_client *client, struct flotilla_topic_info *topic,
                                   struct flotilla_partition_info **partitions, uint64_t deadline_ns)
{
    for (size_t i = 0; i < topic->partition_count; i++) {
        Flotilla__DescribeTopicResponse *m = NULL;
        uint32_t leader = partitions[i]->leader_id;
        uint64_t limit_ns = client_now_ns() + client_timeout_ns(NODE_TIMEOUT_MS);
        if (deadline_ns < limit_ns)
            limit_ns = deadline_ns;
        if (leader == 0 || leader_seen_earlier(partitions, i) ||
            describe_request(client, topic->name, CORE_NODE, leader, limit_ns, topic, &m, NULL, 0) != 0)
            continue;
        for (size_t j = 0; j < m->n_partitions && j < topic->partition_count; j++)
            if (m->partitions[j]->leader_id == leader && m->partitions[j]->log_start_offset >= 0 &&
                m->partitions[j]->index == partitions[j]->index)
                partition_from_status(topic, partitions[j], m->partitions[j]);
    }
}

int flotilla_topic_describe(struct flotilla_client *client, const char *topic, int timeout_ms,
                            const struct flotilla_topic_info **out, char *error, size_t error_size)
{
    uint64_t deadline_ns = client_now_ns() + client_timeout_ns(timeout_ms);
    Flotilla__DescribeTopicResponse *response = NULL;
    int rc = client_check_topic(topic, error, error_size);

    *out = NULL;
    if (rc != 0)
        return rc;
    struct flotilla_topic_info *info = client_result_create(sizeof(*info));
    if (info == NULL)
        return client_error(error, error_size, ERR_OUT_OF_MEMORY, "out of memory");
    rc = describe_request(client, topic, CORE_ANY, 0, deadline_ns, info, &response, error, error_size);
    if (rc != 0) {
        flotilla_result_free(info);
        return rc;
    }
    struct flotilla_partition_info **partitions = describe_fill(info, response);
    describe_query_leaders(client, info, partitions, deadline_ns);
    *out = info;
    return 0;
}

/* ---- placing replicas ---- */

/* Completes and runs `m`, which names a topic or a queue. */
static int reassign(struct flotilla_client *client, Flotilla__Reassign__Request m,
                    const struct flotilla_reassignment *change, int timeout_ms,
                    const struct flotilla_placement **out, char *error, size_t error_size)
{
    Flotilla__Reassign__Change move = FLOTILLA__REASSIGN__CHANGE__INIT;
    Flotilla__Reassign__Response *response = NULL;
    struct client_request request = {
        .call = {.type = FRAME_REASSIGN, .timeout_ns = client_timeout_ns(timeout_ms)},
        .message = &m.base,
    };

    m.timeout_ms = client_node_timeout_ms(timeout_ms);
    if (change != NULL && change->action == FLOTILLA_REASSIGN_REPLICATION_FACTOR) {
        if (change->replica_count == 0 || change->replica_count > UINT32_MAX)
            return client_error(error, error_size, ERR_INVALID_REPLICATION, "%s",
                                error_text(ERR_INVALID_REPLICATION));
        m.replication_factor = (uint32_t)change->replica_count;
    } else if (change != NULL) {
        move.partition = change->partition;
        move.action = (Flotilla__Reassign__Change__Action)change->action;
        move.replicas = (uint32_t *)(uintptr_t)change->replicas;
        move.n_replicas = change->replica_count;
        m.change = &move;
    }
    struct flotilla_placement *placement = client_result_create(sizeof(*placement));
    if (placement == NULL)
        return client_error(error, error_size, ERR_OUT_OF_MEMORY, "out of memory");
    int rc =
        client_request_run(client, &request, client_result_arena(placement),
                           &flotilla__reassign__response__descriptor, &response, NULL, error, error_size);
    if (rc != 0) {
        flotilla_result_free(placement);
        return rc;
    }
    placement->metadata_version = response->version;
    placement->partitions = (const struct flotilla_partition_info *const *)partitions_from_statuses(
        placement, response->partitions, response->n_partitions);
    placement->partition_count = response->n_partitions;
    *out = placement;
    return 0;
}

int flotilla_topic_reassign(struct flotilla_client *client, const char *topic,
                            const struct flotilla_reassignment *change, int timeout_ms,
                            const struct flotilla_placement **out, char *error, size_t error_size)
{
    Flotilla__Reassign__Request m = FLOTILLA__REASSIGN__REQUEST__INIT;
    int rc = client_check_topic(topic, error, error_size);

    *out = NULL;
    m.topic = (char *)topic;
    return rc != 0 ? rc : reassign(client, m, change, timeout_ms, out, error, error_size);
}

int flotilla_queue_reassign(struct flotilla_client *client, const char *queue,
                            const struct flotilla_reassignment *change, int timeout_ms,
                            const struct flotilla_placement **out, char *error, size_t error_size)
{
    Flotilla__Reassign__Request m = FLOTILLA__REASSIGN__REQUEST__INIT;
    int rc = queue_admin_check_name("queue", queue, error, error_size);

    *out = NULL;
    m.vhost = client->settings.vhost;
    m.queue = (char *)queue;
    return rc != 0 ? rc : reassign(client, m, change, timeout_ms, out, error, error_size);
}

/* ---- cluster-wide defaults ---- */

int flotilla_cluster_config_describe(struct flotilla_client *client, int timeout_ms,
                                     const struct flotilla_cluster_config **out, char *error,
                                     size_t error_size)
{
    Flotilla__ClusterSettingsRequest m = FLOTILLA__CLUSTER_SETTINGS_REQUEST__INIT;
    Flotilla__ClusterSettingsResponse *response = NULL;
    struct client_request request = {
        .call = {.type = FRAME_CLUSTER_SETTINGS, .timeout_ns = client_timeout_ns(timeout_ms)},
        .message = &m.base,
    };
    struct flotilla_cluster_config *config = client_result_create(sizeof(*config));

    *out = NULL;
    if (config == NULL)
        return client_error(error, error_size, ERR_OUT_OF_MEMORY, "out of memory");
    int rc = client_request_run(client, &request, client_result_arena(config),
                                &flotilla__cluster_settings_response__descriptor, &response, NULL, error,
                                error_size);
    if (rc != 0) {
        flotilla_result_free(config);
        return rc;
    }
    config->entries = config_unpack(config, response->config, response->n_config);
    config->count = response->n_config;
    *out = config;
    return 0;
}

int flotilla_cluster_config_alter(struct flotilla_client *client, const char *const *config,
                                  size_t config_count, const char *const *reset, size_t reset_count,
                                  int timeout_ms, char *error, size_t error_size)
{
    Flotilla__ClusterSettingsRequest m = FLOTILLA__CLUSTER_SETTINGS_REQUEST__INIT;
    struct client_request request = {
        .call = {.type = FRAME_CLUSTER_SETTINGS, .timeout_ns = client_timeout_ns(timeout_ms)},
        .message = &m.base,
    };

    m.timeout_ms = client_node_timeout_ms(timeout_ms);
    m.config = config_pack(config, config_count);
    m.n_config = config_count;
    m.reset = (char **)(uintptr_t)reset;
    m.n_reset = reset_count;
    int rc = client_request_run(client, &request, NULL, NULL, NULL, NULL, error, error_size);
    free(m.config);
    return rc;
}
