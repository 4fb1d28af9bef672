#include "node/frontend/nats/jetstream/streams/captures.h"

#include "node/base/hash.h"
#include "node/base/id_map.h"
#include "node/frontend/nats/subjects/subject_trie.h"
#include "node/service/metadata_view.h"
#include "proto/util/memory.h"

struct indexed_topic {
    struct capture capture;
    uint64_t raft_group_id; /* Of its first partition. */
    UT_hash_handle hh;
    size_t pattern_count;
    struct indexed_pattern {
        struct subject_trie_entry entry;
        const struct capture *capture;
    } patterns[];
};

struct captures {
    struct session session;       /* The node's own. */
    uint64_t version;             /* The metadata version that the index reflects. */
    struct indexed_topic *topics; /* By name. */
    struct id_map by_group;
    uint64_t cursor; /* See metadata_read_changes. */
    struct subject_trie trie;
};

bool topic_has_flag(const struct topic_meta *topic, const char *attribute)
{
    const char *value = management_attribute(&topic->management, attribute);
    return value != NULL && strcmp(value, "true") == 0;
}

static void add_topic(struct captures *c, const struct topic_meta *topic)
{
    struct subject_list list;
    subject_list_parse(&list, topic_setting(topic, TOPIC_SUBJECTS));
    int64_t limit_bytes = topic->config.max_captured_bytes;

    struct indexed_topic *t = memory_zalloc(sizeof *t + list.count * sizeof *t->patterns);
    strcpy(t->capture.topic, topic->name);
    t->capture.max_message_bytes = limit_bytes > 0 ? (size_t)limit_bytes : SIZE_MAX;
    t->capture.acknowledges = !topic_has_flag(topic, ATTRIBUTE_NO_ACK);
    t->capture.is_sealed = topic->config.is_sealed;
    t->capture.allows_rollup = topic->config.allows_rollup;
    const char *transform = management_attribute(&topic->management, ATTRIBUTE_TRANSFORM);
    t->capture.transform = transform != NULL ? memory_strdup(transform) : NULL;
    t->pattern_count = list.count;
    for (size_t i = 0; i < list.count; i++) {
        t->patterns[i].capture = &t->capture;
        subject_trie_add(&c->trie, list.patterns[i], &t->patterns[i].entry);
    }
    HASH_ADD_STR(c->topics, capture.topic, t);
    t->raft_group_id = topic->partitions[0].raft_group_id;
    id_map_set(&c->by_group, t->raft_group_id, t);
}

static void remove_topic(struct captures *c, struct indexed_topic *t)
{
    for (size_t i = 0; i < t->pattern_count; i++)
        subject_trie_remove(&c->trie, &t->patterns[i].entry);
    HASH_DEL(c->topics, t);
    id_map_set(&c->by_group, t->raft_group_id, NULL);
    free(t->capture.transform);
    free(t);
}

static void update_topic(void *data, const struct topic_meta *topic)
{
    struct captures *c = data;
    struct indexed_topic *t;
    HASH_FIND_STR(c->topics, topic->name, t);
    if (t != NULL)
        remove_topic(c, t);
    if (topic_captures(topic))
        add_topic(c, topic);
}

static void on_group_deleted(void *data, uint64_t raft_group_id)
{
    struct captures *c = data;
    struct indexed_topic *t = id_map_find(&c->by_group, raft_group_id);
    if (t != NULL)
        remove_topic(c, t);
}

static void update_index(struct captures *c, const struct metadata *m)
{
    if (!metadata_read_changes(m, &c->cursor, (struct change_visitor){.group_deleted = on_group_deleted},
                               c)) {
        for (struct indexed_topic *t = c->topics, *next; t != NULL; t = next) {
            next = t->hh.next;
            if (metadata_topic(m, t->capture.topic) == NULL)
                remove_topic(c, t);
        }
    }
    metadata_each_changed_topic(m, c->version, update_topic, c);
    c->version = metadata_version(m);
}

static void on_match(void *found, struct subject_trie_entry *entry)
{
    *(const struct capture **)found = container_of(entry, struct indexed_pattern, entry)->capture;
}

const struct capture *captures_find(struct captures *c, const char *subject)
{
    const struct metadata *m;
    if (c->version != view_metadata_version(c->session.service) &&
        view_whole_cluster(&c->session, ACL_DESCRIBE, &m) == 0)
        update_index(c, m);
    const struct capture *found = NULL;
    subject_trie_match(&c->trie, subject, on_match, &found);
    return found;
}

struct captures *captures_create(struct service *s)
{
    struct captures *c = memory_zalloc(sizeof *c);
    session_init_internal(&c->session, &s->sessions);
    return c;
}

void captures_destroy(struct captures *c)
{
    while (c->topics != NULL)
        remove_topic(c, c->topics);
    id_map_close(&c->by_group);
    free(c);
}
