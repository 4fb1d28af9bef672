#include "node/cluster/metadata/queues/bookmarks.h"

#include "node/cluster/metadata/metadata_tables.h"
#include "proto/error.h"

static int compare_user(const void *key, const void *item)
{
    const Flotilla__Bookmark *a = key, *b = item;
    return (a->user > b->user) - (a->user < b->user);
}

static int compare(const void *key, const void *item)
{
    const Flotilla__Bookmark *a = key, *b = item;
    return a->user != b->user ? compare_user(a, b)
                              : (a->consumer > b->consumer) - (a->consumer < b->consumer);
}

const Flotilla__Bookmark *metadata_bookmark(const struct metadata *m, const Flotilla__Bookmark *key)
{
    return sorted_set_find(&m->queues.bookmarks, key, compare);
}

bool bookmarks_add(struct sorted_set *table, const Flotilla__Bookmark *bookmark)
{
    if (sorted_set_find(table, bookmark, compare) != NULL)
        return false;
    sorted_set_insert(table, bookmark, compare, definition_copy(&bookmark->base));
    return true;
}

static void delete_bookmark(struct sorted_set *table, const Flotilla__Bookmark *key)
{
    flotilla__bookmark__free_unpacked(sorted_set_remove(table, key, compare), NULL);
}

/* Deletes the bookmark in [first, end) that has expired first. Returns false if none has expired. */
static bool evict(struct sorted_set *table, size_t first, size_t end, int64_t now_ms)
{
    const Flotilla__Bookmark *oldest = table->items[first];
    for (size_t i = first + 1; i < end; i++) {
        const Flotilla__Bookmark *b = table->items[i];
        if (b->expires_ms < oldest->expires_ms)
            oldest = b;
    }
    if (oldest->expires_ms > now_ms)
        return false;
    delete_bookmark(table, oldest);
    return true;
}

static bool make_space(struct sorted_set *table, const Flotilla__Bookmark *b, int64_t now_ms)
{
    size_t first = sorted_set_position(table, b, compare_user), end = first + USER_BOOKMARKS_MAX;
    if (end <= table->count && compare_user(b, table->items[end - 1]) == 0)
        return evict(table, first, end, now_ms);
    return table->count < BOOKMARKS_MAX || evict(table, 0, table->count, now_ms);
}

int bookmarks_apply(struct sorted_set *table, const Flotilla__PutBookmark *change)
{
    const Flotilla__Bookmark *b = change->bookmark;
    if (b == NULL)
        return ERR_INVALID_ARGUMENT;
    const Flotilla__Bookmark *old = sorted_set_find(table, b, compare);
    if (change->expected_version != 0 && (old == NULL || old->version != change->expected_version))
        return ERR_CONFLICT;
    delete_bookmark(table, b);
    if (change->deletes)
        return 0;
    return make_space(table, b, change->time_ms) && bookmarks_add(table, b) ? 0 : ERR_TOO_LARGE;
}
