#include "node/cluster/metadata/queues/saved_cursors.h"

#include "node/cluster/metadata/metadata_limits.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/queue_tables.h"
#include "proto/error.h"

static int compare_user(const void *key, const void *item)
{
    const Flotilla__SavedCursor *a = key, *b = item;
    return (a->user > b->user) - (a->user < b->user);
}

static int compare(const void *key, const void *item)
{
    const Flotilla__SavedCursor *a = key, *b = item;
    return a->user != b->user ? compare_user(a, b)
                              : (a->consumer > b->consumer) - (a->consumer < b->consumer);
}

const Flotilla__SavedCursor *metadata_saved_cursor(const struct metadata *m, const Flotilla__SavedCursor *key)
{
    return sorted_set_find(&m->queues->saved_cursors, key, compare);
}

const Flotilla__SavedCursor *metadata_saved_cursor_from(const struct metadata *m,
                                                        const Flotilla__SavedCursor *key, size_t skip)
{
    const struct sorted_set *table = &m->queues->saved_cursors;
    size_t index = sorted_set_position(table, key, compare) + skip;
    return index < table->count ? table->items[index] : NULL;
}

bool saved_cursors_add(struct sorted_set *table, const Flotilla__SavedCursor *saved_cursor)
{
    if (sorted_set_find(table, saved_cursor, compare) != NULL)
        return false;
    sorted_set_insert(table, saved_cursor, compare, definition_copy(&saved_cursor->base));
    return true;
}

static void delete_saved_cursor(struct sorted_set *table, const Flotilla__SavedCursor *key)
{
    flotilla__saved_cursor__free_unpacked(sorted_set_remove(table, key, compare), NULL);
}

/* Deletes the saved cursor in [first, end) that has expired first. Returns false if none has expired. */
static bool evict(struct sorted_set *table, size_t first, size_t end, int64_t now_ms)
{
    const Flotilla__SavedCursor *oldest = table->items[first];
    for (size_t i = first + 1; i < end; i++) {
        const Flotilla__SavedCursor *b = table->items[i];
        if (b->expires_ms < oldest->expires_ms)
            oldest = b;
    }
    if (oldest->expires_ms > now_ms)
        return false;
    delete_saved_cursor(table, oldest);
    return true;
}

/* The users of a scope together have the limit of one user. */
static bool is_scope_full(const struct metadata *m, uint64_t scope, int64_t now_ms)
{
    const struct sorted_set *table = &m->queues->saved_cursors;
    size_t count = 0, limit = metadata_limit(m, LIMIT_USER_SAVED_CURSORS);
    if (scope == 0 || table->count < limit)
        return false;
    for (size_t i = 0; i < table->count; i++) {
        const Flotilla__SavedCursor *b = table->items[i];
        count += b->scope == scope && b->expires_ms > now_ms;
    }
    return count >= limit;
}

static bool make_space(struct metadata *m, const Flotilla__SavedCursor *b, int64_t now_ms)
{
    struct sorted_set *table = &m->queues->saved_cursors;
    size_t first = sorted_set_position(table, b, compare_user),
           end = first + metadata_limit(m, LIMIT_USER_SAVED_CURSORS);
    if (end <= table->count && compare_user(b, table->items[end - 1]) == 0)
        return evict(table, first, end, now_ms);
    return table->count < metadata_limit(m, LIMIT_SAVED_CURSORS) || evict(table, 0, table->count, now_ms);
}

int saved_cursors_apply(struct metadata *m, const Flotilla__PutSavedCursor *change)
{
    struct sorted_set *table = &m->queues->saved_cursors;
    const Flotilla__SavedCursor *b = change->saved_cursor;
    if (b == NULL)
        return ERR_INVALID_ARGUMENT;
    const Flotilla__SavedCursor *old = sorted_set_find(table, b, compare);
    if (change->expected_version != 0 && (old == NULL || old->version != change->expected_version))
        return ERR_CONFLICT;
    if (old == NULL && !change->deletes && is_scope_full(m, b->scope, change->time_ms))
        return ERR_TOO_LARGE;
    delete_saved_cursor(table, b);
    if (change->deletes)
        return 0;
    return make_space(m, b, change->time_ms) && saved_cursors_add(table, b) ? 0 : ERR_TOO_LARGE;
}
