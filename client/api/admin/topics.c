/* Implements the administration calls for topics: create, alter, delete, trim, list and describe. */
#include "client/api/admin/call.h"
#include "proto/node_id.h"
#include <openssl/crypto.h>

/* ---- changing topics ---- */

/* Returns NULL for 0, so that the argument is omitted. */
static json_t *pack_count(uint32_t count)
{
    return count != 0 ? json_integer(count) : NULL;
}

/* Checks the topic's name, and then works like client_operation. */
static int run_on_topic(struct flotilla_client *client, const char *topic, const char *operation,
                        json_t *arguments, int timeout_ms, json_t **result, char *error, size_t error_size)
{
    int rc = client_check_topic(topic, error, error_size);

    if (rc == 0)
        return client_operation(client, operation, arguments, timeout_ms, result, error, error_size);
    json_decref(arguments);
    return rc;
}

int flotilla_topic_create(struct flotilla_client *client, const struct flotilla_topic *topic, int timeout_ms,
                          char *error, size_t error_size)
{
    struct flotilla_topic t;
    int rc = client_copy_struct(&t, sizeof(t), topic, error, error_size);

    if (rc != 0)
        return rc;
    json_t *arguments =
        json_pack("{ss so* so* so}", "name", t.name, "partitions", pack_count(t.partitions), "replicas",
                  pack_count(t.replicas), "settings", client_pack_settings(t.settings, t.setting_count));
    return run_on_topic(client, t.name, "createTopic", arguments, timeout_ms, NULL, error, error_size);
}

int flotilla_topic_alter(struct flotilla_client *client, const struct flotilla_topic *topic, int timeout_ms,
                         char *error, size_t error_size)
{
    struct flotilla_topic t;
    int rc = client_copy_struct(&t, sizeof(t), topic, error, error_size);

    if (rc != 0)
        return rc;
    if (t.replicas != 0)
        return client_error(error, error_size, ERR_INVALID_ARGUMENT,
                            "flotilla_topic_alter cannot change the number of replicas: leave it 0");
    json_t *arguments = json_pack("{ss so* so}", "topic", t.name, "partitions", pack_count(t.partitions),
                                  "settings", client_pack_settings(t.settings, t.setting_count));
    return run_on_topic(client, t.name, "alterTopic", arguments, timeout_ms, NULL, error, error_size);
}

int flotilla_topic_delete(struct flotilla_client *client, const char *topic, int timeout_ms, char *error,
                          size_t error_size)
{
    return run_on_topic(client, topic, "deleteTopic", json_pack("{ss}", "topic", topic), timeout_ms, NULL,
                        error, error_size);
}

/* Returns -1 if the member is absent. */
static int64_t integer_of(const json_t *object, const char *name)
{
    const json_t *value = json_object_get(object, name);

    return json_is_integer(value) ? json_integer_value(value) : -1;
}

int flotilla_topic_trim(struct flotilla_client *client, const char *topic, int32_t partition, int64_t offset,
                        int timeout_ms, int64_t *log_start_offset, char *error, size_t error_size)
{
    json_t *result = NULL,
           *arguments = offset == FLOTILLA_OFFSET_END
                            ? json_pack("{ss si ss}", "topic", topic, "partition", partition, "to", "end")
                            : json_pack("{ss si sI}", "topic", topic, "partition", partition, "offset",
                                        (json_int_t)offset);
    int rc = run_on_topic(client, topic, "trimTopic", arguments, timeout_ms, &result, error, error_size);

    if (rc == 0 && log_start_offset != NULL)
        *log_start_offset = integer_of(json_array_get(json_object_get(result, "partitions"), 0), "after");
    json_decref(result);
    return rc;
}

/* ---- listing topics. METADATA has the leaders of all topics, which no operation returns at once. ---- */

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
    uint32_t *hosts = client_result_alloc(result, (m->n_replicas + 1) * sizeof(*hosts));

    p->index = m->index;
    p->leader_id = host_of_node(m->leader_id);
    p->leader_epoch = m->leader_epoch;
    p->replicas = hosts;
    p->replica_count = 0;
    for (size_t i = 0; i < m->n_replicas; i++) {
        size_t k = 0;
        while (k < p->replica_count && hosts[k] != host_of_node(m->replicas[i]))
            k++;
        if (k == p->replica_count) /* A replica may be moving between the cores of a host. */
            hosts[p->replica_count++] = host_of_node(m->replicas[i]);
    }
    p->replication_factor = wanted_count(m->n_replicas, m->removing_count);
    p->cleaned_offset = p->local_start_offset = p->remote_bytes = p->upload_backlog_bytes = -1;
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

static const char *copy_text(void *result, const char *text)
{
    return text != NULL ? strcpy(client_result_alloc(result, strlen(text) + 1), text) : "";
}

static const uint32_t *copy_ids(void *result, const json_t *row, const char *name, size_t *count)
{
    const json_t *list = json_object_get(row, name);
    uint32_t *ids = client_result_alloc(result, (json_array_size(list) + 1) * sizeof(*ids));

    for (*count = 0; *count < json_array_size(list); ++*count)
        ids[*count] = (uint32_t)json_integer_value(json_array_get(list, *count));
    return ids;
}

static const struct flotilla_partition_info *unpack_partition(void *result, const json_t *row)
{
    struct flotilla_partition_info *p = client_result_alloc(result, sizeof(*p));

    p->index = (uint32_t)integer_of(row, "partition");
    p->leader_id = (uint32_t)integer_of(row, "leader");
    p->leader_epoch = (int32_t)integer_of(row, "leader_epoch");
    p->replicas = copy_ids(result, row, "replicas", &p->replica_count);
    p->in_sync = copy_ids(result, row, "in_sync", &p->in_sync_count);
    p->adding = copy_ids(result, row, "adding", &p->adding_count);
    p->replication_factor =
        wanted_count(p->replica_count, (uint32_t)json_array_size(json_object_get(row, "removing")));
    p->pinned = json_is_true(json_object_get(row, "pinned"));
    p->log_start_offset = integer_of(row, "start_offset");
    p->last_stable_offset = integer_of(row, "last_stable_offset");
    p->high_watermark = integer_of(row, "end_offset");
    p->end_offset = integer_of(row, "log_end_offset");
    p->size_bytes = integer_of(row, "size_bytes");
    p->cleaned_offset = integer_of(json_object_get(row, "compaction"), "cleaned_offset");
    p->local_start_offset = integer_of(row, "local_start_offset");
    p->remote_bytes = integer_of(row, "remote_bytes");
    p->upload_backlog_bytes = integer_of(row, "upload_backlog_bytes");
    return p;
}

static bool lists_name(const json_t *description, const char *list, const char *name)
{
    const json_t *item;

    for (size_t i = 0; (item = json_array_get(json_object_get(description, list), i)) != NULL; i++)
        if (json_is_string(item) && strcmp(json_string_value(item), name) == 0)
            return true;
    return false;
}

static void unpack_settings(struct flotilla_topic_info *topic, const json_t *description)
{
    json_t *settings = json_object_get(description, "settings"), *value;
    const struct flotilla_config_entry **list =
        client_result_alloc(topic, (json_object_size(settings) + 1) * sizeof(*list));
    const char *name;

    json_object_foreach (settings, name, value) {
        if (lists_name(description, "unused", name))
            continue;
        struct flotilla_config_entry *entry = client_result_alloc(topic, sizeof(*entry));
        *entry = (struct flotilla_config_entry){
            copy_text(topic, name), copy_text(topic, json_string_value(value)),
            !lists_name(description, "overridden", name), lists_name(description, "inherited", name)};
        list[topic->config_count++] = entry;
    }
    topic->config = list;
}

static void unpack_topic(struct flotilla_topic_info *topic, const json_t *description)
{
    const json_t *rows = json_object_get(description, "partition_details");
    const struct flotilla_partition_info **partitions =
        client_result_alloc(topic, (json_array_size(rows) + 1) * sizeof(*partitions));
    const char *id = json_string_value(json_object_get(description, "id"));

    topic->name = copy_text(topic, json_string_value(json_object_get(description, "name")));
    if (id != NULL)
        OPENSSL_hexstr2buf_ex(topic->id, sizeof(topic->id), NULL, id, '\0');
    topic->internal = json_is_true(json_object_get(description, "internal"));
    topic->partitions = partitions;
    topic->partition_count = json_array_size(rows);
    for (size_t i = 0; i < topic->partition_count; i++)
        partitions[i] = unpack_partition(topic, json_array_get(rows, i));
    unpack_settings(topic, description);
}

int flotilla_topic_describe(struct flotilla_client *client, const char *topic, int timeout_ms,
                            const struct flotilla_topic_info **out, char *error, size_t error_size)
{
    json_t *description = NULL;
    int rc = run_on_topic(client, topic, "getTopic", json_pack("{ss sb}", "topic", topic, "figures", true),
                          timeout_ms, &description, error, error_size);
    struct flotilla_topic_info *info = rc == 0 ? client_result_create(sizeof(*info)) : NULL;

    if (info != NULL)
        unpack_topic(info, description);
    else if (rc == 0)
        rc = client_error(error, error_size, ERR_OUT_OF_MEMORY, "out of memory");
    json_decref(description);
    *out = info;
    return rc;
}
