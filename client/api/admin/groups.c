/* Reads and sets the committed offsets of consumer groups. */
#include "client/api/client.h"

enum { MAX_GROUP_SIZE = 249 };

static int check_group(const char *group, char *error, size_t error_size)
{
    if (group == NULL || group[0] == '\0' || strlen(group) > MAX_GROUP_SIZE)
        return client_error(error, error_size, ERR_INVALID_ARGUMENT,
                            "a group name must have 1 to 249 characters");
    return 0;
}

/* Prefixes the error message with the group's name. Returns `rc`. */
static int group_result(const char *group, int rc, char *error, size_t error_size)
{
    char why[2 * CORE_MESSAGE_SIZE];

    if (rc == 0 || error == NULL || error_size == 0)
        return rc;
    snprintf(why, sizeof(why), "%s", error[0] != '\0' ? error : error_text(rc));
    return client_error(error, error_size, rc, "group %s: %s", group, why);
}

static const char *topic_name_of(const struct flotilla_topics *topics, const ProtobufCBinaryData *id)
{
    for (size_t i = 0; i < topics->count; i++)
        if (id->len == 16 && memcmp(topics->topics[i]->id, id->data, 16) == 0)
            return topics->topics[i]->name;
    return "";
}

static const char *copy_name(void *result, const struct flotilla_topics *topics,
                             const ProtobufCBinaryData *id)
{
    const char *name = topic_name_of(topics, id);
    const char *copy = arena_strndup(client_result_arena(result), name, strlen(name));

    return copy != NULL ? copy : "";
}

static int compare_offsets(const void *a, const void *b)
{
    const struct flotilla_group_offset *left = *(const struct flotilla_group_offset *const *)a;
    const struct flotilla_group_offset *right = *(const struct flotilla_group_offset *const *)b;
    int order = strcmp(left->topic, right->topic);

    return order != 0 ? order : (left->partition > right->partition) - (left->partition < right->partition);
}

/* Converts the offsets of a response to a sorted array, which is allocated in `result`. */
static const struct flotilla_group_offset **offsets_fill(void *result, Flotilla__CommitOffset *const *from,
                                                         size_t count, const struct flotilla_topics *topics)
{
    const struct flotilla_group_offset **offsets =
        client_result_alloc(result, (count + 1) * sizeof(*offsets));

    for (size_t i = 0; i < count; i++) {
        struct flotilla_group_offset *o = client_result_alloc(result, sizeof(*o));
        o->topic = copy_name(result, topics, &from[i]->topic_id);
        o->partition = from[i]->partition;
        o->offset = from[i]->offset;
        o->metadata = from[i]->metadata;
        o->commit_time_ms = from[i]->commit_time_ms;
        offsets[i] = o;
    }
    qsort(offsets, count, sizeof(*offsets), compare_offsets);
    return offsets;
}

static int offsets_request(struct flotilla_client *client, const char *group, const char *topic,
                           int timeout_ms, struct flotilla_offsets *list,
                           Flotilla__FetchOffsetsResponse **response, char *error, size_t error_size)
{
    Flotilla__FetchOffsetsRequest m = FLOTILLA__FETCH_OFFSETS_REQUEST__INIT;
    struct client_request request = {
        .call = {.target = CORE_COORDINATOR,
                 .topic = topic,
                 .group = group,
                 .type = FRAME_FETCH_OFFSETS,
                 .timeout_ns = client_timeout_ns(timeout_ms)},
        .message = &m.base,
        .topic_id = topic != NULL ? &m.topic_id : NULL,
    };

    m.group = (char *)group;
    return client_request_run(client, &request, client_result_arena(list),
                              &flotilla__fetch_offsets_response__descriptor, response, NULL, error,
                              error_size);
}

int flotilla_group_offsets(struct flotilla_client *client, const char *group, const char *topic,
                           int timeout_ms, const struct flotilla_offsets **out, char *error,
                           size_t error_size)
{
    Flotilla__FetchOffsetsResponse *response = NULL;
    const struct flotilla_topics *topics = NULL;
    int rc = check_group(group, error, error_size);

    *out = NULL;
    if (rc == 0 && topic != NULL)
        rc = client_check_topic(topic, error, error_size);
    if (rc != 0)
        return rc;
    struct flotilla_offsets *list = client_result_create(sizeof(*list));
    if (list == NULL)
        return client_error(error, error_size, ERR_OUT_OF_MEMORY, "out of memory");
    rc = offsets_request(client, group, topic, timeout_ms, list, &response, error, error_size);
    if (rc == 0)
        /* The topic list maps the response's topic ids to names. */
        rc = flotilla_topic_list(client, timeout_ms, &topics, error, error_size);
    if (rc == 0) {
        list->offsets = offsets_fill(list, response->offsets, response->n_offsets, topics);
        list->count = response->n_offsets;
        *out = list;
    } else {
        flotilla_result_free(list);
    }
    flotilla_result_free(topics);
    return rc;
}

/* ---- committing offsets ---- */

/* Sets the entry's topic id, which points into `topics`. Returns 0, or an error if the entry is invalid. */
static int set_topic(Flotilla__CommitOffset *entry, const struct flotilla_topics *topics, const char *name,
                     char *error, size_t error_size)
{
    for (size_t i = 0; i < topics->count; i++) {
        const struct flotilla_topic_info *topic = topics->topics[i];
        if (strcmp(topic->name, name) != 0)
            continue;
        if (entry->partition >= topic->partition_count)
            return client_error(error, error_size, ERR_INVALID_ARGUMENT, "%s/%u: no such partition", name,
                                entry->partition);
        entry->topic_id = (ProtobufCBinaryData){sizeof(topic->id), (uint8_t *)(uintptr_t)topic->id};
        return 0;
    }
    return client_error(error, error_size, ERR_UNKNOWN_TOPIC, "there is no topic %s", name);
}

int flotilla_group_commit(struct flotilla_client *client, const char *group,
                          const struct flotilla_commit *commit, int timeout_ms, char *error,
                          size_t error_size)
{
    Flotilla__CommitOffsetsRequest m = FLOTILLA__COMMIT_OFFSETS_REQUEST__INIT;
    Flotilla__CommitOffset entry = FLOTILLA__COMMIT_OFFSET__INIT, *entries = &entry;
    const struct client_request request = {
        .call = {.target = CORE_COORDINATOR,
                 .group = group,
                 .type = FRAME_COMMIT_OFFSETS,
                 .timeout_ns = client_timeout_ns(timeout_ms)},
        .message = &m.base,
    };
    const struct flotilla_topics *topics = NULL;
    struct flotilla_commit c;
    int rc = client_copy_commit(&c, commit, error, error_size);

    if (rc == 0)
        rc = check_group(group, error, error_size);
    if (rc == 0)
        rc = flotilla_topic_list(client, timeout_ms, &topics, error, error_size);
    if (rc != 0)
        return rc;
    entry.partition = (uint32_t)c.partition;
    entry.offset = c.offset;
    if (c.metadata != NULL)
        entry.metadata = (char *)(uintptr_t)c.metadata;
    entry.leader_epoch = -1;
    m.group = (char *)(uintptr_t)group;
    m.offsets = &entries;
    m.n_offsets = 1;
    rc = set_topic(&entry, topics, c.topic, error, error_size);
    if (rc == 0)
        rc = group_result(group, client_request_run(client, &request, NULL, NULL, NULL, NULL, error, error_size),
                          error, error_size);
    flotilla_result_free(topics);
    return rc;
}
