/* Implements a segment's in-memory state and file operations. */
#include "node/storage/segment/segment.h"
#include "node/base/assert.h"
#include "node/env/corruption.h"
#include "node/env/sabotage.h"
#include "node/storage/pages.h"
#include "node/storage/segment/index_file.h"
#include "node/storage/small_file.h"
#include "proto/marker.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    ALLOCATE_FIRST = 64 * 1024,
    ALLOCATE_MAX = 16 * 1024 * 1024,
    ALLOCATE_PAGE = 4096,
    ZEROS_MAX = 64 * 1024,
    /* A segment of at most this many index intervals is cheap to scan, so its index is not synced. */
    RESCANNED_GAPS = 16,
};
/* The preallocation step doubles if it is used up within a second, and halves if it lasts more than a
 * minute. */
static const uint64_t allocate_fast_ns = NS_PER_S;
static const uint64_t allocate_slow_ns = 60000000000u;

struct segment *segment_create(struct env *env, const struct segment_header *header)
{
    struct segment *s = memory_zalloc(sizeof(*s));

    list_init(&s->node);
    s->env = env;
    s->header = *header;
    s->references = 1;
    s->place = SEGMENT_IN_PLACE;
    s->writer.step = ALLOCATE_FIRST;
    s->end = segment_begin(s);
    return s;
}

struct segment *segment_ref(struct segment *s)
{
    s->references++;
    return s;
}

void segment_writer_close(struct segment *s)
{
    if (s->writer.file != NULL)
        env_file_close(s->env, s->writer.file);
    s->writer.file = NULL;
}

void segment_unref(struct segment *s)
{
    ASSERT(s->references > 0);
    if (--s->references > 0)
        return;
    segment_writer_close(s);
    segment_index_close(&s->index);
    segment_aborts_close(&s->aborts);
    free(s);
}

struct log_position segment_begin(const struct segment *s)
{
    return (struct log_position){.index = s->header.base_index,
                                 .offset = s->header.base_offset,
                                 .term = s->header.previous_term,
                                 .max_timestamp_ms = -1};
}

static void note_marker(struct segment *s, const struct batch_header *header, const void *bytes)
{
    struct marker marker;

    if (marker_decode(bytes, header->size, &marker) == 0 && !marker.commits && marker.first_offset >= 0)
        segment_aborts_add(&s->aborts,
                           &(struct log_abort){marker.producer_id, marker.first_offset, header->base_offset});
}

void segment_note_batch(struct segment *s, const struct log_position *before,
                        const struct batch_header *header, const void *bytes)
{
    struct segment_fingerprint *w = &s->fingerprint;

    if (batch_is_marker(header) && bytes != NULL)
        note_marker(s, header, bytes);
    segment_index_note(&s->index, before, segment_index_gap(s->env));
    if (before->position == 0) {
        w->has_first = true;
        w->first_crc = header->crc;
    }
    w->has_last = true;
    w->last_position = before->position;
    w->last_crc = header->crc;
}

void segment_note_truncation(struct segment *s, uint64_t position)
{
    struct segment_fingerprint *w = &s->fingerprint;

    segment_index_truncate(&s->index, position);
    segment_aborts_truncate(&s->aborts, s->end.offset);
    if (position < s->trace.end.position)
        s->trace = (struct trace_extent){0};
    w->has_first = w->has_first && position > 0;
    w->has_last = w->has_last && position > w->last_position;
}

/* ---- the index ---- */

void segment_checkpoint_index(struct segment *s, struct index_record checkpoint, struct bytes *records)
{
    struct segment_index *ix = &s->index;

    for (unsigned i = 0; i < ix->n && ix->entries[i].position < checkpoint.at.position; i++)
        if (ix->entries[i].position >= ix->stored_position)
            format_index_record_encode(records, &s->header,
                                       &(struct index_record){.kind = INDEX_ENTRY, .at = ix->entries[i]});
    for (; ix->stored_aborts < s->aborts.n; ix->stored_aborts++) {
        const struct index_record record = {.kind = INDEX_ABORT,
                                            .at = checkpoint.at,
                                            .abort_count = (uint32_t)ix->stored_aborts,
                                            .abort = s->aborts.entries[ix->stored_aborts].abort};
        if (record.abort.marker_offset >= checkpoint.at.offset)
            break;
        format_index_record_encode(records, &s->header, &record);
    }
    checkpoint.kind = INDEX_CHECKPOINT;
    checkpoint.abort_count = (uint32_t)ix->stored_aborts;
    format_index_record_encode(records, &s->header, &checkpoint);
    ix->stored_position = checkpoint.at.position;
}

void segment_finish_index(struct segment *s, struct bytes *records)
{
    s->index.stored_aborts = 0;
    segment_checkpoint_index(s, (struct index_record){.at = s->end, .fingerprint = s->fingerprint}, records);
}

static int open_index(const struct segment *s, const char *directory, int flags, struct index_file *f)
{
    char path[FORMAT_PATH_MAX];

    f->header = s->header;
    format_segment_path(path, directory, s->header.base_index, ".idx");
    int status = env_file_open(s->env, path, flags, &f->file);
    if (status != 0)
        return status;
    status = env_file_size(f->file, &f->size);
    if (status != 0)
        env_file_close(s->env, f->file);
    return status;
}

void segment_search_index(const struct segment *s, const char *directory, struct index_key key,
                          uint64_t limit, struct index_span *span)
{
    struct index_file f;

    if (open_index(s, directory, ENV_READ, &f) != 0)
        return;
    index_file_narrow(&f, key, limit, span);
    env_file_close(s->env, f.file);
}

struct index_span segment_find(const struct segment *s, const char *directory, struct index_key key)
{
    struct index_span span = {segment_begin(s), s->end};

    /* Records beyond `written` may describe batches whose truncation is still queued. */
    if (!segment_index_narrow(&s->index, key, &span))
        segment_search_index(s, directory, key, s->written, &span);
    return span;
}

/* ---- files ---- */

/* Sets `failed` if a sync failed, which may have lost data and must not be retried. ERR_TOO_MANY_FILES does
 * not count: the directory could not be opened, so no sync was attempted. Returns `status`. */
static int note_sync(bool *failed, int status)
{
    *failed = *failed || (status != 0 && status != ERR_TOO_MANY_FILES);
    return status;
}

static int write_header(struct segment *s, const char *directory, bool durable)
{
    char path[FORMAT_PATH_MAX];
    struct bytes header;

    bytes_init(&header);
    format_index_header_encode(&header, &s->header);
    format_segment_path(path, directory, s->header.base_index, ".idx");
    int status = small_file_replace(s->env, path, &header, durable ? &s->writer.sync_failed : NULL);
    bytes_close(&header);
    return status;
}

bool segment_is_the_very_first(const struct segment *s)
{
    const struct segment_header *h = &s->header;

    return h->base_index == 1 && h->base_offset == 0 && h->previous_term == 0;
}

int segment_write_header(struct segment *s, const char *directory, bool syncs)
{
    int status = write_header(s, directory, syncs);

    /* The very first segment's header can be derived, so it is optional. */
    return status == ERR_NO_SPACE && segment_is_the_very_first(s) ? 0 : status;
}

/* Writes the records at `end`. If that fails because the file's last page is unreadable, the page is
 * replaced. Its earlier records become zeros, which readers skip like any corrupt record. */
static int write_records(const struct segment *s, const char *directory, struct env_file *file,
                         const struct bytes *records, uint64_t end)
{
    unsigned char page[FILE_PAGE_BYTES];
    struct env_iovec parts[] = {{page, end % FILE_PAGE_BYTES}, {records->data, records->size}};
    const uint64_t start = end - parts[0].size;
    struct unreadable bad;
    int status = env_file_write(file, &parts[1], 1, end);

    if (status != ERR_IO || pages_read(file, page, parts[0].size, start, &bad) < 0 || bad.count == 0)
        return status;
    corruption_note(s->env, CORRUPTION_REPAIRED, "a sector of an index", directory);
    if (start == 0) {
        struct bytes header = {0};
        format_index_header_encode(&header, &s->header);
        memcpy(page, header.data, header.size);
        bytes_close(&header);
    }
    return env_file_write(file, parts, 2, start);
}

int segment_append_index(struct segment *s, const char *directory, const struct bytes *records, bool syncs)
{
    struct index_file f;
    int status = open_index(s, directory, ENV_WRITE | ENV_CREATE, &f);

    if (status != 0)
        return status;
    uint64_t end = FORMAT_INDEX_HEADER_SIZE;
    if (f.size <= end)
        status = write_header(s, directory, false); /* A full disk may have prevented it. */
    else
        end = f.size - (f.size - end) % FORMAT_INDEX_RECORD_SIZE;
    if (status == 0)
        status = write_records(s, directory, f.file, records, end);
    if (status != 0)
        (void)env_file_truncate(f.file, f.size); /* A retry must not repeat any records. */
    else if (syncs)
        status = note_sync(&s->writer.sync_failed, env_file_sync(f.file));
    env_file_close(s->env, f.file);
    return status;
}

int segment_make_directory(struct segment *s, const char *directory)
{
    s->writer.parent_unsynced = true;
    return env_dir_create(s->env, directory);
}

static int sync_parent(struct segment *s, const char *directory)
{
    char parent[FORMAT_PATH_MAX];

    format_parent_path(parent, directory);
    int status = note_sync(&s->writer.sync_failed, env_dir_sync(s->env, parent));
    s->writer.parent_unsynced = status != 0;
    return status;
}

static int sync_directory(struct segment *s, const char *directory)
{
    int status = env_sabotaged(s->env, SABOTAGE_DIRECTORY_NOT_SYNCED)
                     ? 0
                     : note_sync(&s->writer.sync_failed, env_dir_sync(s->env, directory));

    if (status == 0 && s->writer.parent_unsynced)
        status = sync_parent(s, directory);
    s->writer.directory_unsynced = status != 0;
    return status;
}

int segment_file_create(struct segment *s, const char *directory)
{
    char path[FORMAT_PATH_MAX];
    /* The header of a log's very first segment can be derived from its name, and losing the file cannot leave
     * a gap in the log. Neither needs to be synced before the data. */
    bool is_first = segment_is_the_very_first(s);
    /* Write the header first: once the .log file exists, its base offset and term must be available. */
    int status = write_header(s, directory, !is_first);

    if (status != 0)
        return status;
    segment_writer_close(s);
    format_segment_path(path, directory, s->header.base_index, ".log");
    status = env_file_open(s->env, path, ENV_WRITE | ENV_CREATE | ENV_TRUNCATE, &s->writer.file);
    if (status != 0)
        return status;
    s->writer.allocated = s->writer.zeroed_end = 0;
    s->writer.directory_unsynced = true;
    return is_first ? 0 : sync_directory(s, directory);
}

static int sync_data(struct segment *s)
{
    if (env_sabotaged(s->env, SABOTAGE_ACK_BEFORE_SYNC))
        return 0;
    int status = env_file_sync(s->writer.file);
    return env_sabotaged(s->env, SABOTAGE_SYNC_ERROR_IGNORED) ? 0 : status;
}

/* Syncs the directory last, because the data sync has often made the directory entry durable already. */
int segment_file_sync(struct segment *s, const char *directory)
{
    int status = note_sync(&s->writer.sync_failed, sync_data(s));

    return status == 0 && s->writer.directory_unsynced ? sync_directory(s, directory) : status;
}

int segment_file_open(struct segment *s, const char *directory)
{
    char path[FORMAT_PATH_MAX];

    if (s->writer.file != NULL)
        return 0;
    format_segment_path(path, directory, s->header.base_index, ".log");
    int status = env_file_open(s->env, path, ENV_WRITE, &s->writer.file);
    return status != 0 ? status : env_file_size(s->writer.file, &s->writer.allocated);
}

static uint64_t round_up_to_page(uint64_t size)
{
    return (size + ALLOCATE_PAGE - 1) / ALLOCATE_PAGE * ALLOCATE_PAGE;
}

static void segment_adapt_step(struct segment_writer *w, uint64_t now_ns)
{
    uint64_t lasted_ns = now_ns - w->last_step_ns;

    if (w->has_full_step && lasted_ns < allocate_fast_ns && w->step < ALLOCATE_MAX)
        w->step *= 2;
    else if (lasted_ns > allocate_slow_ns && w->step > ALLOCATE_FIRST)
        w->step /= 2;
    w->last_step_ns = now_ns;
}

int segment_file_reserve(struct segment *s, uint64_t end, uint64_t limit)
{
    struct segment_writer *w = &s->writer;

    if (end <= w->allocated)
        return 0;
    segment_adapt_step(w, env_clock_ns(s->env));
    uint64_t least = round_up_to_page(end);
    uint64_t wanted = least + w->step;
    if (wanted > limit)
        wanted = least > limit ? least : round_up_to_page(limit);
    int status = env_file_allocate(w->file, w->allocated, wanted - w->allocated);
    if (status == ERR_NO_SPACE && wanted > least) {
        wanted = least;
        status = env_file_allocate(w->file, w->allocated, wanted - w->allocated);
    }
    if (status == 0)
        w->allocated = wanted;
    /* A step that was cut short is used up quickly at any write rate, so it must not double the next one. */
    w->has_full_step = status == 0 && wanted == least + w->step;
    return status;
}

/* The number of zeros grows with the segment's size, so a thousand new partitions do not start by writing
 * megabytes of zeros. */
uint64_t segment_file_zeros(struct segment *s, uint64_t end)
{
    struct segment_writer *w = &s->writer;
    uint64_t until = round_up_to_page(end + (end < ZEROS_MAX ? end : ZEROS_MAX));

    if (until > w->allocated)
        until = w->allocated;
    if (end <= w->zeroed_end || until <= end)
        return 0;
    w->zeroed_end = until;
    return until - end;
}

static uint64_t cached_from(uint64_t end)
{
    enum {
        KEPT_BYTES = 4 << 20,
        STEP_BYTES = 2 << 20 /* The largest folio size. The kernel does not evict partial folios. */
    };

    return end > KEPT_BYTES ? (end - KEPT_BYTES) / STEP_BYTES * STEP_BYTES : 0;
}

void segment_file_drop_behind(struct segment *s, uint64_t begin, uint64_t end)
{
    uint64_t from = cached_from(begin), until = cached_from(end);

    if (until > from)
        env_file_drop_cache(s->writer.file, from, until - from);
}

int segment_file_seal(struct segment *s, const char *directory, uint64_t size, const struct bytes *image)
{
    int status = segment_file_open(s, directory);

    if (status == 0)
        status = env_file_truncate(s->writer.file, size);
    if (status != 0)
        return status;
    s->writer.allocated = size;
    status = segment_append_index(s, directory, image, size > RESCANNED_GAPS * segment_index_gap(s->env));
    if (status == 0)
        segment_writer_close(s);
    return status;
}

int segment_file_close_clean(struct segment *s, const char *directory, const struct bytes *image)
{
    int status = segment_file_open(s, directory);

    if (status == 0)
        status = env_file_truncate(s->writer.file, s->end.position);
    if (status != 0)
        return status;
    s->writer.allocated = s->end.position;
    return segment_append_index(s, directory, image, false);
}

struct index_cut {
    uint64_t segment_size, index_size;
};

static bool keep_record(void *data, const struct index_record *record, uint64_t end)
{
    struct index_cut *cut = data;

    if (record->at.position > cut->segment_size)
        return false;
    cut->index_size = end;
    return true;
}

int segment_truncate_index(struct segment *s, const char *directory, uint64_t size)
{
    struct index_cut cut = {size, FORMAT_INDEX_HEADER_SIZE};
    struct index_file f;
    int status = open_index(s, directory, ENV_WRITE, &f);

    if (status != 0)
        return status == ERR_NOT_FOUND ? 0 : status;
    (void)index_file_each(&f, 0, keep_record, &cut); /* The records that cannot be read are removed. */
    if (f.size > cut.index_size)
        status = env_file_truncate(f.file, cut.index_size);
    if (status == 0)
        status = note_sync(&s->writer.sync_failed, env_file_sync(f.file));
    env_file_close(s->env, f.file);
    return status;
}

int segment_file_truncate(struct segment *s, const char *directory, uint64_t size)
{
    int status = segment_truncate_index(s, directory, size);

    if (status == 0)
        status = segment_file_open(s, directory);
    if (status == 0)
        status = env_file_truncate(s->writer.file, size);
    if (status == 0)
        status = note_sync(&s->writer.sync_failed, env_file_sync(s->writer.file));
    s->writer.allocated = size;
    s->writer.zeroed_end = 0;
    return status;
}

static int remove_if_there(struct env *env, const char *path)
{
    int status = env_remove(env, path);

    return status == ERR_NOT_FOUND ? 0 : status;
}

int segment_mark_synced(struct env *env, const char *directory, bool is_synced)
{
    char path[FORMAT_PATH_MAX];
    struct env_file *file;

    format_path(path, directory, FORMAT_SYNCED_NAME);
    if (!is_synced)
        return remove_if_there(env, path);
    int status = env_file_open(env, path, ENV_WRITE | ENV_CREATE, &file);
    if (status == 0)
        env_file_close(env, file);
    return status;
}

int segment_distrust(struct env *env, const char *directory)
{
    char path[FORMAT_PATH_MAX];
    int status = segment_mark_synced(env, directory, false);

    format_path(path, directory, "clean");
    return status != 0 ? status : remove_if_there(env, path);
}

void segment_remove_trace(const struct segment *s, const char *directory)
{
    char path[FORMAT_PATH_MAX];

    format_segment_path(path, directory, s->header.base_index, FORMAT_TRACE_SUFFIX);
    (void)env_remove(s->env, path);
}

/* An index that outlives its segment must have no records, or recovery takes the segment for lost. After an
 * error, a crash can cause that false alarm, which costs no data. */
static void empty_index(const struct segment *s, const char *directory)
{
    char path[FORMAT_PATH_MAX];
    struct env_file *file;

    format_segment_path(path, directory, s->header.base_index, ".idx");
    if (env_file_open(s->env, path, ENV_WRITE, &file) != 0)
        return;
    if (env_file_truncate(file, FORMAT_INDEX_HEADER_SIZE) == 0)
        (void)env_file_sync(file);
    env_file_close(s->env, file);
}

int segment_file_remove(struct segment *s, const char *directory)
{
    char path[FORMAT_PATH_MAX];

    segment_remove_trace(s, directory);
    segment_writer_close(s);
    empty_index(s, directory);
    format_segment_path(path, directory, s->header.base_index, ".log");
    int status = remove_if_there(s->env, path);
    if (status != 0)
        return status;
    format_segment_path(path, directory, s->header.base_index, ".idx");
    status = remove_if_there(s->env, path);
    /* Sync after each segment, so a crash cannot leave a gap in the log if directory updates reach the disk
     * out of order. */
    return status != 0 ? status : note_sync(&s->writer.sync_failed, env_dir_sync(s->env, directory));
}

/* ---- reading ---- */

int segment_open_batches(struct env *env, const char *directory, uint64_t base_index, bool is_swapping,
                         char path[FORMAT_PATH_MAX], struct env_file **file)
{
    if (is_swapping) {
        format_segment_path(path, directory, base_index, ".log.new");
        int status = env_file_open(env, path, ENV_READ, file);
        if (status != ERR_NOT_FOUND)
            return status;
    }
    format_segment_path(path, directory, base_index, ".log");
    return env_file_open(env, path, ENV_READ, file);
}

int segment_file_open_reader(const struct segment *s, enum segment_place place, const char *directory,
                             struct env_file **file)
{
    char path[FORMAT_PATH_MAX];

    return segment_open_batches(s->env, directory, s->header.base_index, place == SEGMENT_SWAPPING, path,
                                file);
}
