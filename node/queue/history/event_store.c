/* Implements event_store.h. A file is a sequence of blocks: a size (u32), a CRC (u32) and stored events. */
#include "node/queue/history/event_store.h"
#include "node/base/file_format.h"
#include "node/base/sorted_set.h"
#include "node/storage/disk_reserve.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    BLOCK_HEADER_BYTES = 8,
    FLUSH_MS = 1000,
    FLUSH_BYTES = 256 * 1024,
    /* Beyond the first limit, only an owner that is below the second one may add to its buffer. */
    BUFFERED_BYTES_MAX = 4 * 1024 * 1024,
    ASSURED_BUFFER_BYTES = 16 * 1024,
    FILE_BYTES_MAX = 4 * 1024 * 1024,
    FILE_OVERHEAD_BYTES = 4096, /* It also limits the number of files. */
    /* A file is removed as a whole, so it covers only this part of the size and of the age. */
    SIZE_PARTS = 64,
    AGE_PARTS = 8,
    EXPIRY_CHECK_MS = 60000,
};

struct history_file {
    uint64_t owner, number;
    int64_t first_ms; /* The time of its first event. */
    uint64_t size;
};

struct owner {
    uint64_t tag;
    struct bytes files; /* Of struct history_file, oldest first. */
    uint64_t used_bytes;
    bool may_append;    /* This process has written the last file. */
    struct bytes block; /* The unwritten events, behind space for their header. */
    int64_t block_ms;
};

/* Writes a block at the end of the file, or removes the file if the block is empty. */
struct file_change {
    struct history_file file;
    struct bytes block;
};

struct event_search {
    struct list node;
    struct event_query query; /* `done` is NULL once it is stopped. */
    struct event_key *keys;   /* Sorted. */
    struct bytes files;       /* Those that are left. */
    bool has_files;           /* They are listed after the next flush. */
    int64_t oldest_ms;
    struct bytes matches;
};

struct event_store {
    struct event_store_options options;
    char directory[PATH_MAX - 64];
    struct sorted_set owners;
    uint64_t used_bytes, buffered_bytes, next_number, dropped;
    struct list searches;
    struct env_timer flush, expiry;
    bool must_flush;
    void (*closed)(void *data); /* NULL until the close. */
    void *closed_data;
    struct metric metrics[2];

    /* While `is_busy`, these belong to the worker. */
    struct env_work job;
    bool is_busy, has_failed;
    struct bytes changes;         /* Of struct file_change. */
    struct event_search *reading; /* May be NULL. */
};

#define ITEMS(type, list) ((type *)(void *)(list).data)
#define COUNT(type, list) ((list).size / sizeof(type))

static const char *path_of(const struct event_store *s, const struct history_file *f, char path[PATH_MAX])
{
    snprintf(path, PATH_MAX, "%s/%" PRIx64 "-%" PRIx64 "-%" PRIx64, s->directory, f->number, f->owner,
             (uint64_t)f->first_ms);
    return path;
}

static uint32_t block_crc(const unsigned char *events, size_t size)
{
    return crc32c(file_signature_crc(FILE_MESSAGE_HISTORY), events, size);
}

/* ---- the worker ---- */

static int change_file(struct event_store *s, struct file_change *c)
{
    struct env *env = s->options.env;
    struct env_file *file;
    char path[PATH_MAX];
    if (c->block.size == 0) {
        (void)env_remove(env, path_of(s, &c->file, path));
        return 0;
    }
    const size_t size = c->block.size - BLOCK_HEADER_BYTES;
    store_be32(c->block.data, (uint32_t)size);
    store_be32(c->block.data + 4, block_crc(c->block.data + BLOCK_HEADER_BYTES, size));
    int status = c->file.size == 0 ? env_dir_create(env, s->directory) : 0;
    if (status != 0 ||
        (status = env_file_open(env, path_of(s, &c->file, path), ENV_WRITE | ENV_CREATE, &file)) != 0)
        return status;
    status = env_file_write(file, &(struct env_iovec){c->block.data, c->block.size}, 1, c->file.size);
    env_file_close(env, file);
    return status;
}

static int compare_keys(const void *left, const void *right)
{
    const struct event_key *a = left, *b = right;
    if (a->log_id != b->log_id)
        return a->log_id < b->log_id ? -1 : 1;
    return (a->offset > b->offset) - (a->offset < b->offset);
}

static bool is_wanted(const struct event_search *search, uint64_t log_id, const struct message_event *e)
{
    const size_t count = search->query.key_count;
    if (e->time_ms < search->oldest_ms || (count == 0) != (e->kind == MESSAGE_IDENTIFIED))
        return false;
    if (count == 0)
        return message_event_has_id(e, search->query.id_hash);
    size_t low = 0;
    for (size_t high = count; low < high;) {
        const size_t middle = low + (high - low) / 2;
        if (compare_keys(&search->keys[middle], &(struct event_key){log_id, e->first}) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low < count && search->keys[low].log_id == log_id && search->keys[low].offset < e->end;
}

/* A block that is torn or corrupt ends the file. */
static void search_blocks(struct event_search *search, const void *content, size_t content_size)
{
    struct reader blocks, events;
    struct stored_event stored;
    struct message_event event;
    unsigned char id[8];
    store_be64(id, search->query.id_hash);
    for (reader_init(&blocks, content, content_size); reader_left(&blocks) > 0;) {
        const uint32_t size = reader_u32(&blocks), crc = reader_u32(&blocks);
        const unsigned char *block = reader_bytes(&blocks, size);
        if (blocks.failed)
            return;
        if (search->query.key_count == 0 && memmem(block, size, id, sizeof id) == NULL)
            continue;
        if (block_crc(block, size) != crc)
            return;
        for (reader_init(&events, block, size); stored_event_read(&events, &stored, &event);)
            if (is_wanted(search, stored.log_id, &event))
                stored_event_encode(&stored, &search->matches);
    }
}

/* A file that cannot be read has no events, which a trace then shows as unknown. */
static void search_next_file(struct event_store *s, struct event_search *search)
{
    struct env_file *file;
    char path[PATH_MAX];
    search->files.size -= sizeof(struct history_file);
    const struct history_file *f =
        &ITEMS(struct history_file, search->files)[COUNT(struct history_file, search->files)];
    if (f->size == 0 || env_file_open(s->options.env, path_of(s, f, path), ENV_READ, &file) != 0)
        return;
    const size_t size = (size_t)min_u64(f->size, FILE_BYTES_MAX + 2 * BUFFERED_BYTES_MAX);
    void *content = memory_alloc(size);
    const ssize_t read = env_file_read(file, content, size, 0);
    env_file_close(s->options.env, file);
    search_blocks(search, content, read > 0 ? (size_t)read : 0);
    free(content);
}

static void work(struct env_work *job)
{
    struct event_store *s = container_of(job, struct event_store, job);
    for (size_t i = 0; i < COUNT(struct file_change, s->changes); i++)
        s->has_failed |= change_file(s, &ITEMS(struct file_change, s->changes)[i]) != 0;
    if (s->reading != NULL && s->reading->files.size > 0)
        search_next_file(s, s->reading);
}

/* ---- the files ---- */

static int compare_owner(const void *tag, const void *item)
{
    const uint64_t a = *(const uint64_t *)tag, b = ((const struct owner *)item)->tag;
    return (a > b) - (a < b);
}

static struct owner *owner_of(struct event_store *s, uint64_t tag)
{
    struct owner *o = sorted_set_find(&s->owners, &tag, compare_owner);
    if (o == NULL) {
        o = memory_zalloc(sizeof *o);
        o->tag = tag;
        sorted_set_insert(&s->owners, &tag, compare_owner, o);
    }
    return o;
}

static void destroy_owner(void *item)
{
    struct owner *o = item;
    bytes_close(&o->files);
    bytes_close(&o->block);
    free(o);
}

static void charge(struct event_store *s, struct owner *o, int64_t bytes)
{
    o->used_bytes += (uint64_t)bytes;
    s->used_bytes += (uint64_t)bytes;
}

static void add_file(struct event_store *s, struct owner *o, struct history_file file)
{
    bytes_append(&o->files, &file, sizeof file);
    charge(s, o, (int64_t)file.size + FILE_OVERHEAD_BYTES);
}

static void remove_file(struct event_store *s, struct owner *o, size_t index)
{
    struct history_file *f = &ITEMS(struct history_file, o->files)[index];
    const size_t later = COUNT(struct history_file, o->files) - index - 1;
    bytes_append(&s->changes, &(struct file_change){.file = *f}, sizeof(struct file_change));
    charge(s, o, -(int64_t)f->size - FILE_OVERHEAD_BYTES);
    o->may_append &= later > 0;
    memmove(f, f + 1, later * sizeof *f);
    o->files.size -= sizeof *f;
}

static struct history_file *last_file(const struct owner *o)
{
    return &ITEMS(struct history_file, o->files)[COUNT(struct history_file, o->files) - 1];
}

static void plan_write(struct event_store *s, struct owner *o)
{
    const struct history_file *f = o->may_append ? last_file(o) : NULL;
    if (f == NULL || f->size >= min_u64(s->options.limit_bytes / SIZE_PARTS, FILE_BYTES_MAX) ||
        o->block_ms < f->first_ms || o->block_ms - f->first_ms > s->options.retention_ms / AGE_PARTS)
        add_file(s, o, (struct history_file){o->tag, s->next_number++, .first_ms = o->block_ms});
    bytes_append(&s->changes, &(struct file_change){*last_file(o), o->block}, sizeof(struct file_change));
    last_file(o)->size += o->block.size;
    charge(s, o, (int64_t)o->block.size);
    if (s->options.reserve != NULL)
        disk_reserve_charge(s->options.reserve, o->block.size);
    o->may_append = true;
    o->block = (struct bytes){0};
}

static int64_t oldest_kept_ms(const struct event_store *s)
{
    return s->options.time_ms(s->options.data) - s->options.retention_ms;
}

static struct owner *largest_owner(const struct event_store *s)
{
    struct owner *largest = s->owners.items[0];
    for (size_t i = 1; i < s->owners.count; i++)
        if (((struct owner *)s->owners.items[i])->used_bytes > largest->used_bytes)
            largest = s->owners.items[i];
    return largest;
}

/* Plans the writes of all buffers, and the removals that the limits require. */
static void plan_changes(struct event_store *s)
{
    const int64_t oldest_ms = oldest_kept_ms(s);
    for (size_t i = s->owners.count; i-- > 0;) {
        struct owner *o = s->owners.items[i];
        if (o->block.size > 0)
            plan_write(s, o);
        for (size_t k = COUNT(struct history_file, o->files); k-- > 0;)
            if (ITEMS(struct history_file, o->files)[k].first_ms < oldest_ms)
                remove_file(s, o, k);
        if (o->files.size == 0)
            destroy_owner(sorted_set_remove(&s->owners, &o->tag, compare_owner));
    }
    while (s->used_bytes > s->options.limit_bytes)
        remove_file(s, largest_owner(s), 0);
    s->buffered_bytes = 0;
    s->must_flush = false;
}

/* ---- jobs ---- */

static void on_worked(struct env_work *job);
static void on_expiry(struct env_timer *timer);

static void list_files(struct event_store *s, struct event_search *search)
{
    for (size_t i = 0; i < s->owners.count; i++) {
        const struct owner *o = s->owners.items[i];
        bytes_append(&search->files, o->files.data, o->files.size);
    }
    search->has_files = true;
}

/* The searches take turns, with one file each. */
static void start_job(struct event_store *s)
{
    struct env *env = s->options.env;
    if (s->is_busy)
        return;
    if (!list_empty(&s->searches)) {
        s->reading = LIST_ITEM(list_first(&s->searches), struct event_search, node);
        list_remove(&s->reading->node);
    }
    const bool begins_search = s->reading != NULL && !s->reading->has_files;
    if (s->must_flush || begins_search)
        plan_changes(s);
    if (begins_search)
        list_files(s, s->reading);
    if (s->used_bytes > 0 && s->closed == NULL && !env_timer_running(&s->expiry))
        env_timer_start(env, &s->expiry,
                        (uint64_t)min_i64(EXPIRY_CHECK_MS, s->options.retention_ms / AGE_PARTS + 1) *
                            NS_PER_MS,
                        on_expiry);
    s->is_busy = s->changes.size > 0 || s->reading != NULL;
    if (s->is_busy)
        env_work(env, &s->job, work, on_worked);
}

static void flush(struct event_store *s)
{
    s->must_flush = true;
    start_job(s);
}

static void on_flush(struct env_timer *timer)
{
    flush(container_of(timer, struct event_store, flush));
}

static void on_expiry(struct env_timer *timer)
{
    flush(container_of(timer, struct event_store, expiry));
}

static void destroy_search(struct event_search *search)
{
    list_remove(&search->node);
    bytes_close(&search->files);
    bytes_close(&search->matches);
    free(search->keys);
    free(search);
}

static void report_matches(struct event_store *s, struct event_search *search)
{
    const struct event_query query = search->query;
    struct reader r;
    struct stored_event stored;
    bool continues = query.done != NULL;
    reader_init(&r, search->matches.data, search->matches.size);
    while (continues && stored_event_read(&r, &stored, &(struct message_event){0}))
        continues = query.found(query.data, &stored);
    bytes_clear(&search->matches);
    if (continues && search->files.size > 0) {
        list_push(&s->searches, &search->node);
        return;
    }
    destroy_search(search);
    if (query.done != NULL)
        query.done(query.data);
}

static void destroy_if_closed(struct event_store *s)
{
    void (*closed)(void *data) = s->closed;
    void *data = s->closed_data;
    if (closed == NULL || s->is_busy)
        return;
    sorted_set_clear(&s->owners, destroy_owner);
    bytes_close(&s->changes);
    free(s);
    closed(data);
}

static void on_worked(struct env_work *job)
{
    struct event_store *s = container_of(job, struct event_store, job);
    for (size_t i = 0; i < COUNT(struct file_change, s->changes); i++)
        bytes_close(&ITEMS(struct file_change, s->changes)[i].block);
    bytes_clear(&s->changes);
    /* A block behind a failed write could not be found. */
    for (size_t i = 0; s->has_failed && i < s->owners.count; i++)
        ((struct owner *)s->owners.items[i])->may_append = false;
    s->dropped += s->has_failed;
    s->has_failed = false;
    if (s->reading != NULL)
        report_matches(s, s->reading);
    s->reading = NULL;
    s->is_busy = false;
    start_job(s);
    destroy_if_closed(s);
}

/* ---- the interface ---- */

void event_store_add(struct event_store *s, uint64_t owner, const struct stored_event *event)
{
    struct message_event decoded;
    if (s->options.limit_bytes == 0)
        return;
    struct owner *o = owner_of(s, owner);
    const size_t before = o->block.size;
    if ((s->buffered_bytes >= BUFFERED_BYTES_MAX && before >= ASSURED_BUFFER_BYTES) ||
        (s->options.reserve != NULL && disk_reserve_space(s->options.reserve) != DISK_SPACE_OK) ||
        (before == 0 && !message_event_decode(event->data, event->size, &decoded))) {
        s->dropped++;
        return;
    }
    if (before == 0) {
        bytes_extend(&o->block, BLOCK_HEADER_BYTES);
        o->block_ms = decoded.time_ms;
    }
    stored_event_encode(event, &o->block);
    s->buffered_bytes += o->block.size - before;
    if (s->buffered_bytes >= FLUSH_BYTES)
        flush(s);
    else if (!env_timer_running(&s->flush))
        env_timer_start(s->options.env, &s->flush, FLUSH_MS * NS_PER_MS, on_flush);
}

struct event_search *event_search_start(struct event_store *s, const struct event_query *query)
{
    if (s->used_bytes + s->buffered_bytes == 0)
        return NULL;
    struct event_search *search = memory_alloc(sizeof *search);
    *search = (struct event_search){.query = *query, .oldest_ms = oldest_kept_ms(s)};
    if (query->key_count > 0) {
        search->keys = memory_dup(query->keys, query->key_count * sizeof *query->keys);
        qsort(search->keys, query->key_count, sizeof *search->keys, compare_keys);
    }
    list_push(&s->searches, &search->node);
    start_job(s);
    return search;
}

void event_search_stop(struct event_search *search)
{
    search->query.done = NULL;
}

static int compare_files(const void *left, const void *right)
{
    const struct history_file *a = left, *b = right;
    return (a->number > b->number) - (a->number < b->number);
}

static void load_file(void *data, const char *name)
{
    struct event_store *s = data;
    struct history_file f = {0};
    struct env_file *file;
    char path[PATH_MAX];
    uint64_t first_ms;
    if (sscanf(name, "%" SCNx64 "-%" SCNx64 "-%" SCNx64, &f.number, &f.owner, &first_ms) != 3)
        return;
    f.first_ms = (int64_t)first_ms;
    if (env_file_open(s->options.env, path_of(s, &f, path), ENV_READ, &file) == 0) {
        (void)env_file_size(file, &f.size);
        env_file_close(s->options.env, file);
    }
    add_file(s, owner_of(s, f.owner), f);
    s->next_number = max_u64(s->next_number, f.number + 1);
}

static double read_used_bytes(void *data)
{
    return (double)((const struct event_store *)data)->used_bytes;
}

struct event_store *event_store_open(const struct event_store_options *options)
{
    struct event_store *s = memory_zalloc(sizeof *s);
    s->options = *options;
    snprintf(s->directory, sizeof s->directory, "%s/history", options->data_dir);
    list_init(&s->searches);
    (void)env_dir_list(options->env, s->directory, load_file, s);
    for (size_t i = 0; i < s->owners.count; i++) {
        struct owner *o = s->owners.items[i];
        qsort(o->files.data, COUNT(struct history_file, o->files), sizeof(struct history_file),
              compare_files);
    }
    metrics_add_gauge(options->metrics, &s->metrics[0], "flotilla_message_history_bytes",
                      "Size of the files with the recorded events of messages.", "", read_used_bytes, s);
    metrics_add_counter(options->metrics, &s->metrics[1], "flotilla_message_history_dropped_total",
                        "Events that a full or slow disk has kept out of the history, plus failed writes.",
                        "", &s->dropped);
    start_job(s);
    return s;
}

void event_store_close(struct event_store *s, void (*closed)(void *data), void *data)
{
    s->closed = closed;
    s->closed_data = data;
    env_timer_stop(s->options.env, &s->flush);
    env_timer_stop(s->options.env, &s->expiry);
    metrics_remove(&s->metrics[0]);
    metrics_remove(&s->metrics[1]);
    while (!list_empty(&s->searches))
        destroy_search(LIST_ITEM(list_first(&s->searches), struct event_search, node));
    flush(s);
    destroy_if_closed(s);
}
