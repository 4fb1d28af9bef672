/* Stores the session keys and the logouts. Both lists are short, so every search is linear. */
#include "node/cluster/metadata/access/access_tables.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>
#include <string.h>

const struct browser_sessions *metadata_browser_sessions(const struct metadata *m)
{
    return &m->access->sessions;
}

void browser_sessions_close(struct browser_sessions *t)
{
    free(t->keys);
    free(t->logouts);
}

/* ---- keys ---- */

const struct session_key *metadata_session_key(const struct metadata *m, uint64_t key_id, int64_t replaced_ms)
{
    const struct browser_sessions *t = &m->access->sessions;
    const struct session_key *found = NULL;
    for (size_t i = 0; i < t->key_count; i++) {
        const struct session_key *key = &t->keys[i];
        if (found == NULL && session_key_id(key->public_key) == key_id)
            found = key;
        /* The delayed change of an earlier process can follow that of the running one. */
        else if (found != NULL && key->node_id == found->node_id && key->created_ms > found->created_ms &&
                 key->created_ms < replaced_ms)
            return NULL;
    }
    return found != NULL && !metadata_node_is_retired(m, found->node_id) ? found : NULL;
}

static void append_key(struct browser_sessions *t, struct session_key key)
{
    t->keys = memory_realloc(t->keys, (t->key_count + 1) * sizeof(key));
    t->keys[t->key_count++] = key;
}

static struct session_key decode_key(const Flotilla__SessionKeyRecord *record)
{
    struct session_key key = {.node_id = record->node_id, .created_ms = record->created_ms};
    memcpy(key.public_key, record->public_key.data, SESSION_KEY_SIZE);
    return key;
}

void browser_sessions_add_key(struct metadata *m, const Flotilla__SessionKeyRecord *record)
{
    struct browser_sessions *t = &m->access->sessions;
    if (record == NULL || record->public_key.len != SESSION_KEY_SIZE)
        return;
    const struct session_key key = decode_key(record);
    size_t own = 0, kept = 0;
    for (size_t i = 0; i < t->key_count; i++) {
        if (memcmp(t->keys[i].public_key, key.public_key, SESSION_KEY_SIZE) == 0)
            return;
        own += t->keys[i].node_id == key.node_id;
    }
    for (size_t i = 0; i < t->key_count; i++) {
        if (t->keys[i].node_id == key.node_id && own >= SESSION_KEYS_PER_NODE)
            own--;
        else if (!metadata_node_is_retired(m, t->keys[i].node_id))
            t->keys[kept++] = t->keys[i];
    }
    t->key_count = kept;
    append_key(t, key);
    if (t->realm == 0)
        t->realm = session_key_id(key.public_key);
}

/* ---- logouts ---- */

bool browser_session_is_logged_out(const struct browser_sessions *t, uint64_t user_tag, uint64_t id,
                                   uint64_t version)
{
    for (size_t i = 0; i < t->logout_count; i++)
        if (t->logouts[i].user_tag == user_tag && (t->logouts[i].id == id || version < t->logouts[i].floor))
            return true;
    return version < t->floor;
}

static void append_logout(struct browser_sessions *t, struct logout logout)
{
    t->logouts = memory_realloc(t->logouts, (t->logout_count + 1) * sizeof(logout));
    t->logouts[t->logout_count++] = logout;
}

static struct logout decode_logout(const Flotilla__LogoutRecord *record)
{
    return (struct logout){record->user_tag, record->id, record->version, record->floor};
}

/* Counts the logouts of a user, or with NULL of all users, and finds the one with the oldest session. */
static size_t find_oldest(struct browser_sessions *t, const uint64_t *user_tag, struct logout **oldest)
{
    size_t count = 0;
    for (struct logout *l = t->logouts; l < t->logouts + t->logout_count; l++)
        if ((user_tag == NULL || l->user_tag == *user_tag) &&
            (count++ == 0 || l->version < (*oldest)->version))
            *oldest = l;
    return count;
}

/* Returns the floor that replaces the logout. */
static uint64_t drop_logout(struct browser_sessions *t, struct logout *logout)
{
    uint64_t floor = max_u64(logout->version + 1, logout->floor);
    *logout = t->logouts[--t->logout_count];
    return floor;
}

void browser_sessions_log_out(struct browser_sessions *t, const Flotilla__LogoutRecord *record)
{
    struct logout *oldest = NULL;
    if (browser_session_is_logged_out(t, record->user_tag, record->id, record->version))
        return;
    append_logout(t, decode_logout(record));
    if (find_oldest(t, &record->user_tag, &oldest) > LOGOUTS_PER_USER) {
        uint64_t floor = drop_logout(t, oldest);
        (void)find_oldest(t, &record->user_tag, &oldest);
        oldest->floor = max_u64(oldest->floor, floor);
    } else if (find_oldest(t, NULL, &oldest) > LOGOUTS_MAX) {
        t->floor = max_u64(t->floor, drop_logout(t, oldest));
    }
}

/* ---- copies and snapshots ---- */

void browser_sessions_copy(struct browser_sessions *t, const struct browser_sessions *from)
{
    browser_sessions_close(t);
    *t = (struct browser_sessions){.realm = from->realm, .floor = from->floor};
    for (size_t i = 0; i < from->key_count; i++)
        append_key(t, from->keys[i]);
    for (size_t i = 0; i < from->logout_count; i++)
        append_logout(t, from->logouts[i]);
}

void browser_sessions_pack(const struct browser_sessions *t, Flotilla__AccessSnapshot *snapshot)
{
    snapshot->session_realm = t->realm;
    snapshot->logout_floor = t->floor;
    snapshot->session_keys = memory_alloc((t->key_count + 1) * sizeof(*snapshot->session_keys));
    snapshot->logouts = memory_alloc((t->logout_count + 1) * sizeof(*snapshot->logouts));
    for (size_t i = 0; i < t->key_count; i++) {
        Flotilla__SessionKeyRecord record = FLOTILLA__SESSION_KEY_RECORD__INIT;
        record.node_id = t->keys[i].node_id;
        record.created_ms = t->keys[i].created_ms;
        record.public_key = (ProtobufCBinaryData){SESSION_KEY_SIZE, t->keys[i].public_key};
        snapshot->session_keys[snapshot->n_session_keys++] = memory_dup(&record, sizeof(record));
    }
    for (size_t i = 0; i < t->logout_count; i++) {
        Flotilla__LogoutRecord record = FLOTILLA__LOGOUT_RECORD__INIT;
        record.user_tag = t->logouts[i].user_tag;
        record.id = t->logouts[i].id;
        record.version = t->logouts[i].version;
        record.floor = t->logouts[i].floor;
        snapshot->logouts[snapshot->n_logouts++] = memory_dup(&record, sizeof(record));
    }
}

void browser_sessions_pack_close(Flotilla__AccessSnapshot *snapshot)
{
    for (size_t i = 0; i < snapshot->n_session_keys; i++)
        free(snapshot->session_keys[i]);
    for (size_t i = 0; i < snapshot->n_logouts; i++)
        free(snapshot->logouts[i]);
    free(snapshot->session_keys);
    free(snapshot->logouts);
}

bool browser_sessions_restore(struct browser_sessions *t, const Flotilla__AccessSnapshot *snapshot)
{
    t->realm = snapshot->session_realm;
    t->floor = snapshot->logout_floor;
    for (size_t i = 0; i < snapshot->n_session_keys; i++) {
        if (snapshot->session_keys[i]->public_key.len != SESSION_KEY_SIZE)
            return false;
        append_key(t, decode_key(snapshot->session_keys[i]));
    }
    for (size_t i = 0; i < snapshot->n_logouts; i++)
        append_logout(t, decode_logout(snapshot->logouts[i]));
    return true;
}
