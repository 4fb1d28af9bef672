/* The lists of a namespace's topics, with which pattern consumers find theirs. A client either polls the
 * whole list, or watches the topics that match its pattern (PIP-145). */
#include "node/base/hash.h"
#include "node/frontend/pulsar/call.h"
#include "node/service/discovery/topic_watch.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>

#define SCHEME "persistent://"
/* A client uses a list whenever the hash differs from that of its own. */
#define NO_HASH pulsar_text("")

struct pulsar_watcher {
    uint64_t id, request_id;
    UT_hash_handle hh;
    struct pulsar_connection *connection;
    struct pattern_watch *watch;
    bool has_responded, is_delayed;
    char namespace_name[PULSAR_NAME_SIZE], path[PULSAR_NAME_SIZE];
};

/* A zeroed struct is empty. */
struct name_list {
    struct bytes text; /* Each name with its terminating zero. */
    size_t count;
    char **items;
};

/* Adds the partitions from `first` on, of a topic that has `count`. */
static void add_partitions(struct name_list *list, const char *topic, uint32_t first, uint32_t count)
{
    char name[PULSAR_NAME_SIZE], suffix[32] = "";
    pulsar_topic_format(topic, name);
    for (uint32_t i = first; i < count; i++, list->count++) {
        if (count > 1)
            snprintf(suffix, sizeof suffix, "-partition-%u", i);
        bytes_append(&list->text, name, strlen(name));
        bytes_append(&list->text, suffix, strlen(suffix) + 1);
    }
}

/* May be called once. The list owns the result. */
static char **items_of(struct name_list *list, size_t *count)
{
    char *name = (char *)list->text.data;
    list->items = memory_alloc((list->count + 1) * sizeof *list->items);
    for (*count = 0; *count < list->count; name += strlen(name) + 1)
        list->items[(*count)++] = name;
    return list->items;
}

static void close_list(struct name_list *list)
{
    bytes_close(&list->text);
    free(list->items);
}

/* Returns TENANT/NAMESPACE/NAME within `out`, or NULL if the topic is not in the namespace. */
static const char *path_in(const char *namespace_name, const char *topic, char out[PULSAR_NAME_SIZE])
{
    const char *path = out + strlen(SCHEME);
    size_t size = strnlen(namespace_name, PULSAR_NAME_SIZE);
    return pulsar_topic_format(topic, out) && strncmp(path, namespace_name, size) == 0 && path[size] == '/'
               ? path
               : NULL;
}

/* ---- polling ---- */

struct listing {
    const char *namespace_name;
    struct name_list names;
};

static void list_topic(void *data, const struct topic_meta *topic)
{
    struct listing *l = data;
    char name[PULSAR_NAME_SIZE];
    if (!topic->internal && path_in(l->namespace_name, topic->name, name) != NULL)
        add_partitions(&l->names, topic->name, 0, topic->partition_count);
}

/* The client applies its pattern itself, because the response is not marked as filtered. */
void pulsar_list_topics(struct pulsar_connection *c, const Pulsar__ListTopics *list)
{
    struct listing l = {.namespace_name = list->namespace_name};
    if (list->mode != PULSAR__LIST_TOPICS__MODE__NON_PERSISTENT)
        view_each_topic(&c->base.session, list_topic, &l);
    Pulsar__ListTopicsResponse response = PULSAR__LIST_TOPICS_RESPONSE__INIT;
    response.request_id = list->request_id;
    response.topics = items_of(&l.names, &response.n_topics);
    pulsar_send(c, PULSAR__COMMAND__TYPE__LIST_TOPICS_RESPONSE, &response);
    close_list(&l.names);
}

/* ---- watching ---- */

struct changes {
    struct name_list added, deleted;
};

/* To clients, a topic that grows from one partition is replaced by a partitioned one. */
static void note_change(void *data, const char *topic, uint32_t before, uint32_t after)
{
    struct changes *changes = data;
    if (after == 0 || before == 1)
        add_partitions(&changes->deleted, topic, 0, before);
    add_partitions(&changes->added, topic, before == 1 ? 0 : before, after);
}

/* The deletions have their own command, because a client may process the additions first. */
static void send_changes(const struct pulsar_watcher *w, struct changes *changes)
{
    Pulsar__TopicsChange change = PULSAR__TOPICS_CHANGE__INIT;
    change.watcher_id = w->id;
    change.hash = NO_HASH;
    change.deleted = items_of(&changes->deleted, &change.n_deleted);
    if (change.n_deleted > 0)
        pulsar_send(w->connection, PULSAR__COMMAND__TYPE__TOPICS_CHANGE, &change);
    change.n_deleted = 0;
    change.added = items_of(&changes->added, &change.n_added);
    if (change.n_added > 0)
        pulsar_send(w->connection, PULSAR__COMMAND__TYPE__TOPICS_CHANGE, &change);
}

static void respond(struct pulsar_watcher *w, struct name_list *topics)
{
    Pulsar__WatchTopicsResponse response = PULSAR__WATCH_TOPICS_RESPONSE__INIT;
    response.request_id = w->request_id;
    response.watcher_id = w->id;
    response.hash = NO_HASH;
    response.topics = items_of(topics, &response.n_topics);
    pulsar_send(w->connection, PULSAR__COMMAND__TYPE__WATCH_TOPICS_RESPONSE, &response);
    w->has_responded = true;
}

static void on_changed(void *data)
{
    struct pulsar_watcher *w = data;
    struct changes changes = {0};
    w->is_delayed = connection_output_full(&w->connection->base);
    w->connection->has_delayed_watcher |= w->is_delayed;
    if (w->is_delayed)
        return;
    pattern_watch_read(w->watch, note_change, &changes);
    if (w->has_responded)
        send_changes(w, &changes);
    else
        respond(w, &changes.added);
    close_list(&changes.added);
    close_list(&changes.deleted);
}

static void destroy(struct pulsar_watcher *w)
{
    HASH_DEL(w->connection->watchers, w);
    pattern_watch_close(w->watch);
    free(w);
}

/* No command ends a watcher, but the client asks again after a reconnect, and then gets the error. */
static void on_failed(void *data, const char *message)
{
    struct pulsar_watcher *w = data;
    struct pulsar_connection *c = w->connection;
    bool has_responded = w->has_responded;
    if (!has_responded)
        pulsar_send_error(c, w->request_id, PULSAR__CODE__NOT_READY, message);
    destroy(w);
    if (has_responded)
        pulsar_fail(c, message);
}

static const char *translate(void *data, const char *topic)
{
    struct pulsar_watcher *w = data;
    return path_in(w->namespace_name, topic, w->path);
}

static void end_watcher(struct pulsar_connection *c, uint64_t id)
{
    struct pulsar_watcher *w;
    HASH_FIND(hh, c->watchers, &id, sizeof id, w);
    if (w != NULL && !w->has_responded)
        pulsar_send_error(c, w->request_id, PULSAR__CODE__NOT_READY, "the watcher has been closed");
    if (w != NULL)
        destroy(w);
}

/* Returns a copy of the pattern without its scheme. Flags or the start of a quotation may precede that. */
static char *remove_scheme(const char *pattern)
{
    const char *scheme = strstr(pattern, SCHEME), *longer = strstr(pattern, "non-" SCHEME);
    char *copy = memory_strdup(pattern);
    if (scheme != NULL)
        strcpy(copy + ((longer != NULL && longer < scheme ? longer : scheme) - pattern),
               scheme + strlen(SCHEME));
    return copy;
}

void pulsar_watcher_open(struct pulsar_connection *c, const Pulsar__WatchTopics *watch)
{
    struct error error;
    char *pattern = remove_scheme(watch->pattern);
    struct pulsar_watcher *w = memory_alloc(sizeof *w);
    *w = (struct pulsar_watcher){watch->watcher_id, watch->request_id, .connection = c};
    snprintf(w->namespace_name, sizeof w->namespace_name, "%s", watch->namespace_name);
    end_watcher(c, w->id);
    int status = pattern_watch_open(&c->base.session, pattern,
                                    (struct pattern_watch_owner){w, translate, on_changed, on_failed},
                                    &w->watch, &error);
    free(pattern);
    if (status == 0) {
        HASH_ADD(hh, c->watchers, id, sizeof w->id, w);
        return;
    }
    pulsar_send_error(c, w->request_id, pulsar_code_of(status), error_describe(&error));
    free(w);
}

void pulsar_watcher_close(struct pulsar_connection *c, const Pulsar__CloseWatcher *close)
{
    end_watcher(c, close->watcher_id);
    pulsar_send_success(c, close->request_id);
}

void pulsar_watchers_output_ready(struct pulsar_connection *c)
{
    if (!c->has_delayed_watcher || connection_output_full(&c->base))
        return;
    c->has_delayed_watcher = false;
    for (struct pulsar_watcher *w = c->watchers; w != NULL; w = w->hh.next)
        if (w->is_delayed)
            pattern_watch_resume(w->watch);
}

void pulsar_watchers_detach(struct pulsar_connection *c)
{
    while (c->watchers != NULL)
        destroy(c->watchers);
}
