/* Scans segment files on a simulated disk; see stored_log.h. */
#include "tests/sim/corruption/stored_log.h"
#include "node/storage/log/log_internal.h"
#include "proto/util/memory.h"
#include "tests/sim/env/env_sim_disk.h"
#include <stdlib.h>
#include <string.h>

static const struct sim_entries *entries_of(const struct sim_inode *directory, enum stored_state state)
{
    return state == STORED_LIVE ? &directory->live_entries : &directory->durable_entries;
}

static const struct sim_inode *find_inode(const struct sim_node *n, const char *path, enum stored_state state)
{
    const struct sim_inode *inode = n->host->disk->root;
    char name[FORMAT_PATH_MAX];
    while (inode != NULL && *path == '/') {
        size_t size = strcspn(++path, "/");
        snprintf(name, sizeof(name), "%.*s", (int)size, path);
        inode = sim_entries_find(entries_of(inode, state), name);
        path += size;
    }
    return inode;
}

/* Returns a copy of the content, which the caller frees. */
static unsigned char *read_file(const struct sim_inode *file, enum stored_state state, size_t *size)
{
    const struct content *content = state == STORED_LIVE ? &file->live : &file->durable;
    unsigned char *data = memory_alloc(content->size + 1);
    *size = content_read(content, data, content->size, 0);
    return data;
}

struct scan {
    struct stored_log *log;
    uint64_t raft_group_id;
    enum stored_state state;
    const struct bytes *damages;
    struct bytes batches;
};

static bool read_header(const struct stored_log *l, uint64_t base_index, struct segment_header *header)
{
    char path[FORMAT_PATH_MAX];
    unsigned char data[FORMAT_INDEX_HEADER_SIZE];
    *header = (struct segment_header){.base_index = 1};
    format_segment_path(path, l->directory, base_index, ".idx");
    const struct sim_inode *file = find_inode(l->node, path, STORED_LIVE);
    size_t size = file != NULL && !unreadable_pages_touch(&file->unreadable, 0, 1)
                      ? content_read(&file->live, data, sizeof(data), 0)
                      : 0;
    return base_index == 1 ||
           (format_index_header_decode(data, size, header) == 0 && header->base_index == base_index);
}

/* Takes the header from the open log, or else from the index file. */
static bool find_header(const struct scan *s, uint64_t base_index, struct segment_header *header)
{
    const struct raft_group *g = cluster_replica_on(s->log->node, s->raft_group_id);
    const struct log *log = g != NULL ? raft_group_log(g) : NULL;
    if (log != NULL) {
        LIST_FOR_EACH (item, &log->segments) {
            *header = LIST_ITEM(item, struct segment, node)->header;
            if (header->base_index == base_index)
                return true;
        }
    }
    return read_header(s->log, base_index, header);
}

/* Moves `at` past the damage that covers it. Returns false if there is none. */
static bool skip_damage(const struct scan *s, uint64_t base_index, struct log_position *at)
{
    EACH_DAMAGE (d, s->damages) {
        if (d->node == s->log->node && d->raft_group_id == s->raft_group_id &&
            d->run.segment_index == base_index && d->run.first.position <= at->position &&
            at->position < d->run.end.position) {
            *at = d->run.end;
            return true;
        }
    }
    return false;
}

static void scan_segment(struct scan *s, const struct sim_inode *file, uint64_t base_index)
{
    struct segment_header header;
    struct batch_header batch;
    size_t size;
    if (!find_header(s, base_index, &header))
        return;
    unsigned char *data = read_file(file, s->state, &size);
    struct log_position at = {
        .index = base_index, .offset = header.base_offset, .term = header.previous_term};
    while (at.position < size) {
        struct stored_run run = {base_index, at, at};
        if (log_position_advance(&run.end, data + at.position, size - at.position, BATCH_MAX_SIZE, true,
                                 &batch) == LOG_POSITION_ADVANCED) {
            if (!unreadable_pages_touch(&file->unreadable, at.position, run.end.position))
                bytes_append(&s->batches, &run, sizeof(run));
            at = run.end;
        } else if (!skip_damage(s, base_index, &at)) {
            break;
        }
    }
    free(data);
}

void stored_log_init(struct stored_log *l, const struct sim_node *n, uint64_t raft_group_id,
                     enum stored_state state, const struct bytes *damages)
{
    struct scan s = {l, raft_group_id, state, damages, {0}};
    *l = (struct stored_log){.node = n};
    cluster_group_directory(n, raft_group_id, l->directory);
    const struct sim_inode *directory = find_inode(n, l->directory, state);
    for (size_t i = 0; directory != NULL && i < entries_of(directory, state)->count; i++) {
        const struct sim_entry *e = &entries_of(directory, state)->items[i];
        uint64_t base_index;
        if (format_segment_name_parse(e->name, ".log", &base_index))
            scan_segment(&s, e->inode, base_index);
    }
    l->batches = (struct stored_run *)s.batches.data;
    l->count = s.batches.size / sizeof(*l->batches);
}

void stored_log_close(struct stored_log *l)
{
    free(l->batches);
}

const struct stored_run *stored_log_find(const struct stored_log *l, uint64_t index)
{
    for (size_t i = 0; i < l->count; i++)
        if (l->batches[i].first.index <= index && index < l->batches[i].end.index)
            return &l->batches[i];
    return NULL;
}

bool stored_log_is_intact(const struct stored_log *l, const struct stored_run *batch)
{
    char path[FORMAT_PATH_MAX];
    struct log_position at = batch->first;
    struct batch_header header;
    size_t size = batch->end.position - at.position;
    stored_log_path(l, batch->segment_index, path);
    const struct sim_inode *file = find_inode(l->node, path, STORED_LIVE);
    if (file == NULL || unreadable_pages_touch(&file->unreadable, at.position, batch->end.position))
        return false;
    unsigned char *data = memory_alloc(size);
    size = content_read(&file->live, data, size, at.position);
    int rv = log_position_advance(&at, data, size, BATCH_MAX_SIZE, true, &header);
    free(data);
    return rv == LOG_POSITION_ADVANCED && at.digest == batch->end.digest;
}

void stored_log_path(const struct stored_log *l, uint64_t segment_index, char path[FORMAT_PATH_MAX])
{
    format_segment_path(path, l->directory, segment_index, ".log");
}

const struct sim_entries *stored_directory(const struct sim_node *n, const char *path)
{
    const struct sim_inode *directory = find_inode(n, path, STORED_LIVE);
    return directory != NULL ? &directory->live_entries : NULL;
}

uint64_t stored_file_size(const struct sim_node *n, const char *path)
{
    const struct sim_inode *file = find_inode(n, path, STORED_LIVE);
    return file != NULL ? file->live.size : 0;
}

bool stored_file_ends_at(const struct sim_node *n, const char *path, uint64_t position)
{
    size_t size;
    unsigned char *data = read_file(find_inode(n, path, STORED_LIVE), STORED_LIVE, &size);
    while (position < size && data[position] == 0)
        position++;
    free(data);
    return position >= size;
}

unsigned char *stored_file_read(const struct sim_node *n, const char *path, size_t *size)
{
    const struct sim_inode *file = find_inode(n, path, STORED_LIVE);
    *size = 0;
    if (file == NULL || unreadable_pages_touch(&file->unreadable, 0, file->live.size))
        return NULL;
    return read_file(file, STORED_LIVE, size);
}

bool stored_file_draw(const struct sim_node *n, const char *directory, const char *suffix,
                      char path[FORMAT_PATH_MAX])
{
    const struct sim_inode *inode = find_inode(n, directory, STORED_LIVE);
    unsigned seen = 0;
    for (size_t i = 0; inode != NULL && i < inode->live_entries.count; i++) {
        const char *name = inode->live_entries.items[i].name;
        if (strlen(name) >= strlen(suffix) && strcmp(name + strlen(name) - strlen(suffix), suffix) == 0 &&
            sim_random(n->cluster->sim, ++seen) == 0)
            format_path(path, directory, name);
    }
    return seen > 0;
}
