/* Implements simulated inodes and the effect of syncs and power losses on them. */
#include "tests/sim/env/env_sim_disk.h"
#include "node/base/assert.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

enum { SECTOR_SIZE = 512 };

enum dirty_kind { WRITE, EXTEND, RESIZE };

/* An unsynced change to a file. */
struct dirty {
    struct list node;
    uint64_t number; /* Sequence number, taken from disk->last_change. */
    enum dirty_kind kind;
    uint64_t position;
    uint64_t size;       /* Size of a write, or 0 for other kinds. */
    unsigned char *data; /* Copy of the written bytes, or NULL while the live content still has them. */
};

/* An unsynced change to a directory. */
struct change {
    struct list node;
    uint64_t number;
    struct sim_inode *directory;
    char *name;
    struct sim_inode *inode; /* NULL if the entry was removed. */
    struct sim_inode *from;  /* Source directory of a rename, or NULL. */
    char *from_name;
};

/* ---- entries ---- */

static size_t entries_lower_bound(const struct sim_entries *entries, const char *name)
{
    size_t low = 0;
    size_t high = entries->count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (strcmp(entries->items[middle].name, name) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static bool entries_have(const struct sim_entries *entries, size_t index, const char *name)
{
    return index < entries->count && strcmp(entries->items[index].name, name) == 0;
}

struct sim_inode *sim_entries_find(const struct sim_entries *entries, const char *name)
{
    size_t index = entries_lower_bound(entries, name);
    return entries_have(entries, index, name) ? entries->items[index].inode : NULL;
}

static void entries_remove(struct sim_entries *entries, const char *name)
{
    size_t index = entries_lower_bound(entries, name);
    if (!entries_have(entries, index, name))
        return;
    struct sim_entry gone = entries->items[index];
    entries->count--;
    memmove(&entries->items[index], &entries->items[index + 1],
            (entries->count - index) * sizeof(*entries->items));
    free(gone.name);
    sim_inode_unref(gone.inode);
}

static void entries_set(struct sim_entries *entries, const char *name, struct sim_inode *inode)
{
    /* Take the reference first, because the entry being replaced may hold the same inode. */
    sim_inode_ref(inode);
    entries_remove(entries, name);
    size_t index = entries_lower_bound(entries, name);
    entries->items = memory_realloc(entries->items, (entries->count + 1) * sizeof(*entries->items));
    memmove(&entries->items[index + 1], &entries->items[index],
            (entries->count - index) * sizeof(*entries->items));
    entries->items[index] = (struct sim_entry){memory_strdup(name), inode};
    entries->count++;
}

static void entries_close(struct sim_entries *entries)
{
    for (size_t i = 0; i < entries->count; i++) {
        free(entries->items[i].name);
        sim_inode_unref(entries->items[i].inode);
    }
    free(entries->items);
    *entries = (struct sim_entries){0};
}

/* ---- inodes ---- */

struct sim_inode *sim_inode_create(struct sim_disk *disk, bool directory)
{
    struct sim_inode *inode = memset(sim_kernel_realloc(NULL, sizeof(*inode)), 0, sizeof(*inode));
    inode->disk = disk;
    inode->references = 1;
    inode->directory = directory;
    list_init(&inode->dirty);
    return inode;
}

struct sim_inode *sim_inode_ref(struct sim_inode *inode)
{
    inode->references++;
    return inode;
}

static void dirty_free(struct dirty *d)
{
    list_remove(&d->node);
    free(d->data);
    free(d);
}

static void dirty_clear(struct sim_inode *inode)
{
    while (!list_empty(&inode->dirty)) {
        struct dirty *d = LIST_ITEM(list_first(&inode->dirty), struct dirty, node);
        dirty_free(d);
    }
    inode->dirty_end = 0;
}

void sim_inode_unref(struct sim_inode *inode)
{
    if (inode == NULL || --inode->references > 0)
        return;
    if (inode->disk->failing_file == inode)
        inode->disk->failing_file = NULL;
    if (inode->disk->stalling_file == inode)
        inode->disk->stalling_file = NULL;
    inode->disk->used -= inode->live.size;
    dirty_clear(inode);
    content_clear(&inode->live);
    content_clear(&inode->durable);
    entries_close(&inode->live_entries);
    entries_close(&inode->durable_entries);
    free(inode);
}

/* ---- content ---- */

static void dirty_add(struct sim_inode *inode, enum dirty_kind kind, uint64_t position, uint64_t size)
{
    struct dirty *d = sim_kernel_realloc(NULL, sizeof(*d));
    d->number = ++inode->disk->last_change;
    d->kind = kind;
    d->position = position;
    d->size = size;
    d->data = NULL;
    list_push(&inode->dirty, &d->node);
    if (position + size > inode->dirty_end)
        inode->dirty_end = position + size;
}

/* Copies the data of the dirty writes that overlap [begin, end) before that range changes. This is rarely
 * needed, because files mostly grow at the end. */
static void dirty_detach(struct sim_inode *inode, uint64_t begin, uint64_t end)
{
    if (begin >= inode->dirty_end)
        return;
    LIST_FOR_EACH (node, &inode->dirty) {
        struct dirty *d = LIST_ITEM(node, struct dirty, node);
        if (d->kind != WRITE || d->data != NULL || d->position >= end || d->position + d->size <= begin)
            continue;
        d->data = sim_kernel_realloc(NULL, (size_t)d->size);
        content_read(&inode->live, d->data, (size_t)d->size, d->position);
    }
}

int sim_disk_reject(struct sim_disk *disk)
{
    disk->full_ns = sim_now_ns(disk->sim);
    return ERR_NO_SPACE;
}

/* Accounts for a file's new size. Returns 0, or ERR_NO_SPACE if the disk is full. */
static int take_space(struct sim_inode *inode, uint64_t new_size)
{
    struct sim_disk *disk = inode->disk;
    uint64_t used = disk->used - inode->live.size + new_size;
    if (new_size > inode->live.size && used > disk->capacity && !disk->is_thin)
        return sim_disk_reject(disk);
    disk->used = used;
    return 0;
}

int sim_inode_write(struct sim_inode *inode, const void *data, size_t size, uint64_t position)
{
    uint64_t end = position + size;
    int rv = take_space(inode, end > inode->live.size ? end : inode->live.size);
    if (rv != 0)
        return rv;
    dirty_detach(inode, position, end);
    content_write(&inode->live, data, size, position);
    dirty_add(inode, WRITE, position, size);
    sim_hash_add(inode->disk->sim, position);
    sim_hash_add_bytes(inode->disk->sim, data, size);
    return 0;
}

int sim_inode_allocate(struct sim_inode *inode, uint64_t end)
{
    if (end <= inode->live.size)
        return 0;
    int rv = take_space(inode, end);
    if (rv != 0)
        return rv;
    content_resize(&inode->live, end);
    dirty_add(inode, EXTEND, end, 0);
    return 0;
}

int sim_inode_truncate(struct sim_inode *inode, uint64_t size)
{
    int rv = take_space(inode, size);
    if (rv != 0)
        return rv;
    dirty_detach(inode, size, UINT64_MAX);
    content_resize(&inode->live, size);
    dirty_add(inode, RESIZE, size, 0);
    unreadable_pages_remove(&inode->unreadable, size, UINT64_MAX);
    return 0;
}

static void dirty_write(struct sim_inode *inode, const struct dirty *d, uint64_t from, uint64_t size)
{
    if (d->data != NULL)
        content_write(&inode->durable, d->data + from, (size_t)size, d->position + from);
    else
        content_transfer(&inode->durable, &inode->live, (size_t)size, d->position + from);
}

/* Applies a change to the durable content. If `shared` is true, the entire live content is about to become
 * durable, so its pages are shared instead of copied. */
static void dirty_apply(struct sim_inode *inode, const struct dirty *d, bool shared)
{
    if (d->kind == RESIZE)
        content_resize(&inode->durable, d->position);
    else if (d->kind == WRITE && shared)
        content_share(&inode->durable, &inode->live, (size_t)d->size, d->position);
    else if (d->kind == WRITE)
        dirty_write(inode, d, 0, d->size);
    else if (d->position > inode->durable.size)
        content_resize(&inode->durable, d->position);
}

/* Applies a random subset of the sectors of a write. */
static void dirty_apply_torn(struct sim_inode *inode, const struct dirty *d)
{
    for (uint64_t at = 0; at < d->size;) {
        uint64_t sector = SECTOR_SIZE - (d->position + at) % SECTOR_SIZE;
        uint64_t size = sector < d->size - at ? sector : d->size - at;
        if (sim_random(inode->disk->sim, 2) == 0)
            dirty_write(inode, d, at, size);
        at += size;
    }
}

void sim_inode_sync(struct sim_inode *inode, uint64_t change)
{
    if (list_empty(&inode->dirty))
        return;
    const struct dirty *newest = LIST_ITEM(list_last(&inode->dirty), struct dirty, node);
    bool shared = newest->number <= change && !inode->diverged;
    while (!list_empty(&inode->dirty)) {
        struct dirty *d = LIST_ITEM(list_first(&inode->dirty), struct dirty, node);
        if (d->number > change)
            return;
        dirty_apply(inode, d, shared);
        dirty_free(d);
    }
    inode->dirty_end = 0;
}

void sim_disk_undo(struct sim_disk *disk, uint64_t from, uint64_t to)
{
    disk->undone = memory_realloc(disk->undone, (disk->undone_count + 1) * sizeof(*disk->undone));
    disk->undone[disk->undone_count++] = (struct sim_range){from, to};
}

static bool is_undone(const struct sim_disk *disk, uint64_t number)
{
    for (unsigned i = 0; i < disk->undone_count; i++)
        if (number > disk->undone[i].from && number <= disk->undone[i].to)
            return true;
    return false;
}

void sim_inode_sync_torn(struct sim_inode *inode)
{
    enum { INTACT, LOST, TORN, OUTCOMES };
    LIST_FOR_EACH (node, &inode->dirty) {
        const struct dirty *d = LIST_ITEM(node, struct dirty, node);
        uint64_t outcome = is_undone(inode->disk, d->number) ? LOST : sim_random(inode->disk->sim, OUTCOMES);
        if (outcome == INTACT)
            dirty_apply(inode, d, false);
        else if (outcome == TORN && d->kind == WRITE)
            dirty_apply_torn(inode, d);
    }
    inode->diverged = true;
    dirty_clear(inode);
}

void sim_inode_corrupt(struct sim_inode *inode, const void *data, size_t size, uint64_t position)
{
    dirty_detach(inode, position, position + size);
    content_write(&inode->live, data, size, position);
    if (position + size <= inode->durable.size)
        content_write(&inode->durable, data, size, position);
}

/* ---- directories ---- */

static struct change *change_add(struct sim_inode *directory, const char *name, struct sim_inode *inode)
{
    struct change *c = memory_zalloc(sizeof(*c));
    c->number = ++directory->disk->last_change;
    c->directory = sim_inode_ref(directory);
    c->name = memory_strdup(name);
    c->inode = inode == NULL ? NULL : sim_inode_ref(inode);
    list_push(&directory->disk->changes, &c->node);
    return c;
}

static void change_apply(const struct change *c)
{
    if (c->from != NULL)
        entries_remove(&c->from->durable_entries, c->from_name);
    if (c->inode != NULL)
        entries_set(&c->directory->durable_entries, c->name, c->inode);
    else
        entries_remove(&c->directory->durable_entries, c->name);
}

static void change_free(struct change *c)
{
    list_remove(&c->node);
    sim_inode_unref(c->directory);
    sim_inode_unref(c->inode);
    sim_inode_unref(c->from);
    free(c->name);
    free(c->from_name);
    free(c);
}

void sim_dir_set(struct sim_inode *directory, const char *name, struct sim_inode *inode)
{
    change_add(directory, name, inode);
    if (inode != NULL)
        entries_set(&directory->live_entries, name, inode);
    else
        entries_remove(&directory->live_entries, name);
}

void sim_dir_move(struct sim_inode *from, const char *from_name, struct sim_inode *to, const char *to_name)
{
    struct sim_inode *inode = sim_inode_ref(sim_entries_find(&from->live_entries, from_name));
    struct change *c = change_add(to, to_name, inode);
    c->from = sim_inode_ref(from);
    c->from_name = memory_strdup(from_name);
    entries_remove(&from->live_entries, from_name);
    entries_set(&to->live_entries, to_name, inode);
    sim_inode_unref(inode);
}

void sim_dir_make_durable(struct sim_inode *directory, uint64_t change)
{
    struct list *changes = &directory->disk->changes;
    for (struct list *node = list_first(changes), *next; node != changes; node = next) {
        struct change *c = LIST_ITEM(node, struct change, node);
        next = node->next;
        if (c->number <= change && (c->directory == directory || c->from == directory)) {
            /* Nothing can sync a removed directory, so its files would otherwise keep their space. */
            struct sim_inode *old = sim_entries_find(&c->directory->durable_entries, c->name);
            if (c->inode == NULL && old != NULL && old->directory)
                sim_dir_make_durable(old, c->number);
            change_apply(c);
            change_free(c);
        }
    }
}

/* ---- disks ---- */

struct sim_disk *sim_disk_create(struct sim *sim)
{
    struct sim_disk *disk = memory_zalloc(sizeof(*disk));
    disk->sim = sim;
    disk->root = sim_inode_create(disk, true);
    list_init(&disk->changes);
    disk->capacity = UINT64_C(1) << 40;
    disk->read_ns = 2000;
    disk->sync_min_ns = 200000;
    disk->sync_max_ns = 600000;
    return disk;
}

static void changes_drop(struct sim_disk *disk, bool some_survive)
{
    while (!list_empty(&disk->changes)) {
        struct change *c = LIST_ITEM(list_first(&disk->changes), struct change, node);
        if (some_survive && !is_undone(disk, c->number) && sim_random(disk->sim, 2) == 0)
            change_apply(c);
        change_free(c);
    }
}

void sim_disk_destroy(struct sim_disk *disk)
{
    changes_drop(disk, false);
    sim_inode_unref(disk->root);
    free(disk->undone);
    free(disk);
}

/* Recursively resets the live state of an inode and its durable descendants to their state after a power
 * loss. */
static void restore(struct sim_inode *inode)
{
    if (!inode->directory) {
        struct sim_disk *disk = inode->disk;
        if (list_empty(&inode->dirty) && !inode->diverged)
            return;
        sim_inode_sync_torn(inode);
        inode->diverged = false;
        disk->used -= inode->live.size;
        content_copy(&inode->live, &inode->durable);
        disk->used += inode->live.size;
        unreadable_pages_remove(&inode->unreadable, inode->live.size, UINT64_MAX);
        return;
    }
    struct sim_entries before = inode->live_entries;
    inode->live_entries = (struct sim_entries){0};
    for (size_t i = 0; i < inode->durable_entries.count; i++) {
        const struct sim_entry *entry = &inode->durable_entries.items[i];
        entries_set(&inode->live_entries, entry->name, entry->inode);
        restore(entry->inode);
    }
    entries_close(&before);
}

void sim_disk_lose_power(struct sim_disk *disk)
{
    changes_drop(disk, true);
    restore(disk->root);
    free(disk->undone);
    disk->undone = NULL;
    disk->undone_count = 0;
}

bool sim_disk_fails(struct sim_disk *disk, unsigned per_million)
{
    return per_million > 0 && sim_random(disk->sim, 1000000) < per_million;
}

void sim_disk_latency(struct sim_host *host, uint64_t min_ns, uint64_t max_ns)
{
    ASSERT(min_ns <= max_ns);
    host->disk->sync_min_ns = min_ns;
    host->disk->sync_max_ns = max_ns;
}

void sim_disk_serialize_syncs(struct sim_host *host)
{
    host->disk->is_serial = true;
}

uint64_t sim_disk_sync_count(const struct sim_host *host)
{
    return host->disk->sync_count;
}

void sim_disk_read_latency(struct sim_host *host, uint64_t ns)
{
    host->disk->read_ns = ns;
}

void sim_disk_fail_syncs(struct sim_host *host, unsigned per_million)
{
    host->disk->failing_syncs = per_million;
}

void sim_disk_fail_writes(struct sim_host *host, unsigned per_million)
{
    host->disk->failing_writes = per_million;
}

void sim_disk_fail_reads(struct sim_host *host, unsigned per_million)
{
    host->disk->failing_reads = per_million;
}

void sim_disk_corrupt_reads(struct sim_host *host, unsigned per_million)
{
    host->disk->corrupt_reads = per_million;
}

void sim_disk_wipe(struct sim_host *host)
{
    ASSERT(host->process == NULL);
    sim_disk_destroy(host->disk);
    host->disk = sim_disk_create(host->sim);
}

static void copy_directory(struct sim_inode *to, const struct sim_inode *from)
{
    for (size_t i = 0; i < from->live_entries.count; i++) {
        const struct sim_entry *entry = &from->live_entries.items[i];
        struct sim_inode *copy = sim_inode_create(to->disk, entry->inode->directory);
        content_copy(&copy->live, &entry->inode->live);
        content_copy(&copy->durable, &entry->inode->live);
        to->disk->used += copy->live.size;
        copy_directory(copy, entry->inode);
        entries_set(&to->live_entries, entry->name, copy);
        entries_set(&to->durable_entries, entry->name, copy);
        sim_inode_unref(copy);
    }
}

void sim_disk_copy(struct sim_host *to, const struct sim_host *from)
{
    sim_disk_wipe(to);
    copy_directory(to->disk->root, from->disk->root);
}

void sim_disk_swap(struct sim_host *a, struct sim_host *b)
{
    ASSERT(a->process == NULL && b->process == NULL);
    struct sim_disk *disk = a->disk;
    a->disk = b->disk;
    b->disk = disk;
}

void sim_disk_capacity(struct sim_host *host, uint64_t bytes)
{
    host->disk->capacity = bytes;
}

void sim_disk_thin(struct sim_host *host, bool is_thin)
{
    host->disk->is_thin = is_thin;
}

uint64_t sim_disk_read_bytes(const struct sim_host *host)
{
    return host->disk->read_bytes;
}

uint64_t sim_disk_evicted_bytes(const struct sim_host *host)
{
    return host->disk->evicted_bytes;
}
