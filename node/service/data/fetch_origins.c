/* Records where Kafka connections began to read; see fetch_origins.h. */
#include "node/service/data/fetch_origins.h"
#include "node/base/hash.h"
#include "node/base/id_map.h"
#include "node/env/limit_usage.h"
#include "node/security/fair_pool.h"
#include "node/service/data/reader_position.h"
#include "node/service/metadata_view.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

/* Beyond this limit and LIMIT_FETCH_ORIGINS, a client's origin is offset 0, which hides no lag. */
enum { CONNECTIONS_PER_CLIENT_MAX = 64 };

struct origin_entry {
    int64_t looked_up; /* -1 if the connection has not looked up an offset. */
    struct fetch_origin origin;
    struct origin_entry *next;
};

struct origin_client {
    uint64_t key;
    struct list connections;
    UT_hash_handle hh;
};

struct origin_connection {
    uint64_t session_id;
    struct origin_client *client;
    struct list node;
    struct origin_entry *entries;
    struct id_map by_raft_group;
    bool is_incomplete;
    struct fair_hold share;
};

struct fetch_origins {
    struct origin_client *clients; /* Hash table. */
    struct id_map connections;     /* By session id. */
    size_t entry_count;
};

static struct origin_client *find_client(const struct fetch_origins *all, uint64_t key)
{
    struct origin_client *client;
    HASH_FIND(hh, all->clients, &key, sizeof(key), client);
    return client;
}

static struct origin_connection *add_connection(struct fetch_origins *all, const struct session *session)
{
    char host[SESSION_PEER_SIZE];
    session_peer_host(session, host);
    uint64_t key = client_key_of(host, session->client_id);
    struct origin_client *client = find_client(all, key);
    if (client == NULL) {
        client = memory_zalloc(sizeof(*client));
        client->key = key;
        list_init(&client->connections);
        HASH_ADD(hh, all->clients, key, sizeof(key), client);
    }
    struct origin_connection *c = memory_alloc(sizeof(*c));
    *c = (struct origin_connection){.session_id = session->id, .client = client};
    fair_table_open(&c->share, session->service->env, LIMIT_FETCH_ORIGINS, NULL, session->user);
    list_push(&client->connections, &c->node);
    id_map_add(&all->connections, session->id, c);
    return c;
}

static void remove_connection(struct fetch_origins *all, struct origin_connection *c)
{
    for (struct origin_entry *e = c->entries, *next; e != NULL; e = next) {
        next = e->next;
        free(e);
        all->entry_count--;
    }
    id_map_close(&c->by_raft_group);
    fair_hold_close(&c->share);
    id_map_remove(&all->connections, c->session_id);
    list_remove(&c->node);
    if (list_empty(&c->client->connections)) {
        HASH_DEL(all->clients, c->client);
        free(c->client);
    }
    free(c);
}

/* Returns NULL if the partition is unknown, or if the table is full. */
static struct origin_entry *need_entry(const struct session *session, const struct partition_id *id)
{
    struct fetch_origins *all = session->service->fetch_origins;
    const struct topic_meta *topic = metadata_topic_by_id(view_metadata(session->service), id->topic);
    if (topic == NULL || id->index >= topic->partition_count)
        return NULL;
    struct origin_connection *c = id_map_find(&all->connections, session->id);
    if (c == NULL)
        c = add_connection(all, session);
    uint64_t raft_group_id = topic->partitions[id->index].raft_group_id;
    struct origin_entry *e = id_map_find(&c->by_raft_group, raft_group_id);
    c->is_incomplete |=
        e == NULL && !(limit_admits(session->service->env, LIMIT_FETCH_ORIGINS, all->entry_count + 1) &&
                       fair_table_admits(&c->share, 1));
    if (e != NULL || c->is_incomplete)
        return e;
    e = memory_alloc(sizeof(*e));
    *e = (struct origin_entry){.looked_up = -1, .origin = FETCH_ORIGIN_NONE, .next = c->entries};
    c->entries = e;
    id_map_add(&c->by_raft_group, raft_group_id, e);
    all->entry_count++;
    fair_hold_set(&c->share, c->share.amount + 1);
    return e;
}

void fetch_origins_note_lookup(const struct session *session, const struct partition_id *id, int64_t offset)
{
    struct origin_entry *e = need_entry(session, id);
    if (e != NULL)
        e->looked_up = offset;
}

void fetch_origins_note_fetch(const struct session *session, const struct partition_id *id, int64_t offset)
{
    struct origin_entry *e = offset >= 0 ? need_entry(session, id) : NULL;
    if (e == NULL)
        return;
    if (e->origin.offset == INT64_MAX)
        e->origin.is_initial = offset == e->looked_up;
    e->origin.offset = min_i64(e->origin.offset, offset);
}

void fetch_origins_remove(const struct session *session)
{
    struct fetch_origins *all = session->service->fetch_origins;
    struct origin_connection *c = id_map_find(&all->connections, session->id);
    if (c != NULL)
        remove_connection(all, c);
}

struct fetch_origin fetch_origins_find(const struct fetch_origins *all, uint64_t client,
                                       uint64_t raft_group_id)
{
    struct fetch_origin result = FETCH_ORIGIN_NONE;
    struct origin_client *found = find_client(all, client);
    unsigned count = 0;
    if (found == NULL)
        return result;
    LIST_FOR_EACH (node, &found->connections) {
        const struct origin_connection *c = LIST_ITEM(node, struct origin_connection, node);
        const struct origin_entry *e = id_map_find(&c->by_raft_group, raft_group_id);
        if (++count > CONNECTIONS_PER_CLIENT_MAX || (e == NULL && c->is_incomplete))
            return (struct fetch_origin){.offset = 0};
        if (e == NULL || e->origin.offset == INT64_MAX)
            continue;
        result.is_initial = e->origin.is_initial && (result.is_initial || result.offset == INT64_MAX);
        result.offset = min_i64(result.offset, e->origin.offset);
    }
    return result;
}

struct fetch_origins *fetch_origins_create(void)
{
    return memory_zalloc(sizeof(struct fetch_origins));
}

void fetch_origins_destroy(struct fetch_origins *all)
{
    while (all->clients != NULL)
        remove_connection(all,
                          LIST_ITEM(list_first(&all->clients->connections), struct origin_connection, node));
    id_map_close(&all->connections);
    free(all);
}
