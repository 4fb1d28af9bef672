/* Lists the readers of a topic; see readers.h. */
#include "node/api/operations/readers.h"
#include "node/api/operations/figures.h"
#include "node/api/operations/queues.h"
#include "node/api/values.h"
#include "node/service/groups/positions.h"
#include <stdlib.h>
#include <string.h>

static const struct field queue_fields[] = {
    STRING("name", REQUIRED, "The queue's name."),
    STRING("vhost", REQUIRED, "Its virtual host."),
    STRING("filter", OPTIONAL, "The selector of the records that it receives."),
    {0},
};
const struct field reader_fields[] = {
    STRING("groups", REQUIRED | LIST,
           "The consumer groups that have an offset or an owner in the topic, by name."),
    OBJECT("queues", REQUIRED | LIST, queue_fields,
           "The attached queues, with those that a protocol manages."),
    BOOLEAN("incomplete", REQUIRED,
            "True if a coordinator of groups is missing, or a list has reached 1,000."),
    {0},
};

/* Takes over `item`. */
static void add_reader(json_t *readers, const char *list, json_t *item)
{
    json_t *items = json_object_get(readers, list);
    if (json_array_size(items) < API_PAGE_MAX)
        json_array_append(items, item);
    else
        json_object_set_new(readers, "incomplete", json_true());
    json_decref(item);
}

static void add_queue(void *readers, const struct queue_meta *q)
{
    const char *filter = q->settings.filter;
    add_reader(readers, "queues",
               json_pack("{so so so*}", "name", value_of_text(q->name), "vhost", value_of_text(q->vhost),
                         "filter", filter != NULL && filter[0] != '\0' ? value_of_text(filter) : NULL));
}

json_t *readers_create(const struct api_call *call, const struct topic_meta *topic)
{
    json_t *readers = json_pack("{s[] s[] sb}", "groups", "queues", "incomplete", false);
    view_each_queue_of_topic(call->session, topic->id, add_queue, readers);
    return readers;
}

/* ---- on a coordinator ---- */

static void add_group(void *data, const char *group, const struct topic_meta *topic)
{
    struct api_call *call = data;
    if (strcmp(topic->name, api_string(call, "topic", "")) == 0)
        add_reader(call->state, "groups", value_of_text(group));
}

static void list_local_groups(struct api_call *call)
{
    json_t *result = call->state = json_pack("{s[] sb}", "groups", "incomplete", false);
    if (!group_list_readers(call->session, add_group, call))
        json_object_set_new(result, "incomplete", json_true());
    api_respond(call, result);
}

const struct api_operation reader_node_operations[] = {
    {"listNodeReaders", .body = (const struct field[]){STRING("topic", REQUIRED, ""), {0}}, .status = 200,
     .relay_timeout_ms = FIGURES_TIMEOUT_MS, .run = list_local_groups},
    {0},
};

/* ---- merging ---- */

void readers_gather_groups(struct api_call *call, const char *topic, rows_cb done)
{
    /* A client with a short timeout must also get the groups of the nodes that do respond. */
    struct api_operation *operation = api_allocate(call, sizeof(*operation));
    *operation = reader_node_operations[0];
    if (call->timeout_ms < operation->relay_timeout_ms)
        operation->relay_timeout_ms = (unsigned)call->timeout_ms;
    gather_from_live_nodes(call, operation, json_pack("{ss}", "topic", topic), done);
}

static int compare_names(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

void readers_add_groups(struct api_call *call, json_t *readers, const json_t *rows)
{
    const char **names = api_allocate(call, (json_array_size(rows) * API_PAGE_MAX + 1) * sizeof(*names));
    size_t count = 0;
    for (size_t i = 0; i < json_array_size(rows); i++) {
        const json_t *row = json_array_get(rows, i), *groups = json_object_get(row, "groups");
        if (!json_is_false(json_object_get(row, "incomplete")))
            json_object_set_new(readers, "incomplete", json_true());
        for (size_t k = 0; k < json_array_size(groups) && k < API_PAGE_MAX; k++)
            if (json_is_string(json_array_get(groups, k)))
                names[count++] = json_string_value(json_array_get(groups, k));
    }
    qsort(names, count, sizeof(*names), compare_names);
    for (size_t i = 0; i < count; i++)
        if (i == 0 || strcmp(names[i], names[i - 1]) != 0) /* A group may be changing its coordinator. */
            add_reader(readers, "groups", json_string(names[i]));
}
