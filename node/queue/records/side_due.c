/* Searches and counts the delayed records of a side index. The runs in memory are searched directly. For the
 * stored runs, a worker merges the next entries of all files into a window, which serves the calls until they
 * pass its end. No file stays open, and a stored run needs 32 bytes of memory per block. */
#include "node/queue/records/side_internal.h"

#include "proto/util/memory.h"
#include <stdlib.h>

enum { WINDOW_ENTRIES = 64 * SIDE_BLOCK_ENTRIES };

static struct due_position last_position(struct side_list list)
{
    return side_entry_position(list.entries[list.count - 1]);
}

static int loading(struct side_index *index)
{
    index->is_awaited = true;
    return SIDE_INDEX_LOADING;
}

/* Returns true while a gap below side_index_end is rebuilt, so a result could lack entries. */
static bool is_incomplete(struct side_index *index)
{
    index->is_queried = true;
    side_index_demand(index, index->end_offset);
    return index->open->end_offset < index->end_offset;
}

/* ---- merging a window, on a worker ---- */

static bool is_beyond_window(const struct side_window *window, struct due_position position)
{
    return window->list.count == WINDOW_ENTRIES && due_position_before(last_position(window->list), position);
}

/* Merges the entries of `buffer` that follow window->after, and empties it. */
static void merge_buffer(struct side_job *job, struct side_list *buffer)
{
    struct side_window *window = job->window;
    size_t passed = side_list_rank(*buffer, window->after);
    struct side_list fresh = {buffer->entries + passed, buffer->count - passed};
    if (window->list.count == WINDOW_ENTRIES)
        fresh.count = side_list_rank(fresh, last_position(window->list));
    side_list_remove_below(&fresh, job->start_offset);
    side_list_merge(&window->list, fresh);
    if (window->list.count > WINDOW_ENTRIES)
        window->list.count = WINDOW_ENTRIES;
    buffer->count = 0;
}

/* Merges the entries of one run into the window. `buffer` is empty, and has capacity for a window. */
static int merge_run(struct side_job *job, struct side_reader *reader, struct side_list buffer)
{
    struct side_window *window = job->window;
    const struct side_run *run = reader->run;
    size_t block = side_list_rank(run->block_ends, window->after);
    int status = side_reader_append(reader, block, &buffer);
    if (status != 0)
        return status;
    size_t passed = block * SIDE_BLOCK_ENTRIES + side_list_rank(buffer, window->after);
    window->remainders[window->remainder_count++] =
        (struct side_remainder){run->first_offset, run->entry_count - passed};

    while (status == 0 && !is_beyond_window(window, side_entry_position(run->block_ends.entries[block])) &&
           ++block < run->block_ends.count) {
        if (buffer.count == WINDOW_ENTRIES)
            merge_buffer(job, &buffer);
        status = side_reader_append(reader, block, &buffer);
    }
    merge_buffer(job, &buffer);
    return status;
}

static void merge_window(struct side_job *job)
{
    struct side_list buffer = {memory_alloc(WINDOW_ENTRIES * sizeof *buffer.entries), 0};
    for (size_t i = 0; i < job->run_count && job->status == 0; i++) {
        struct side_reader reader;
        job->status = side_reader_open(&reader, &job->directory, job->runs[i]);
        if (job->status == 0) {
            job->status = merge_run(job, &reader, buffer);
            side_reader_close(&reader);
        }
        if (job->status != 0)
            job->unreadable = job->runs[i];
    }
    side_list_clear(&buffer);
    struct side_list *list = &job->window->list;
    job->window->is_final = list->count < WINDOW_ENTRIES;
    list->entries = memory_realloc(list->entries, (list->count + 1) * sizeof *list->entries);
}

/* ---- the cache of windows ---- */

void side_window_destroy(struct side_window *window)
{
    if (window == NULL)
        return;
    side_list_clear(&window->list);
    free(window->remainders);
    free(window);
}

void side_due_invalidate(struct side_index *index)
{
    index->version++;
    for (size_t i = 0; i < SIDE_WINDOWS; i++) {
        side_window_destroy(index->windows[i]);
        index->windows[i] = NULL;
    }
}

void side_due_add_run(struct side_index *index, const struct side_run *run)
{
    if (run->entry_count == 0)
        return;
    side_due_invalidate(index);
    if (due_position_before(index->last_stored, last_position(run->block_ends)))
        index->last_stored = last_position(run->block_ends);
}

void side_due_remove_run(struct side_index *index, const struct side_run *run)
{
    if (run->is_stored && run->entry_count > 0)
        side_due_invalidate(index);
    for (size_t i = 0; i < SIDE_LOADED_RUNS; i++)
        if (index->loaded[i] == run)
            index->loaded[i] = NULL;
}

static uint64_t last_use_of(const struct side_window *window)
{
    return window != NULL ? window->last_use : 0;
}

static void on_window_merged(struct side_index *index, struct side_job *job)
{
    if (job->version != index->version)
        return;
    struct side_window **oldest = index->windows;
    for (size_t i = 1; i < SIDE_WINDOWS; i++)
        if (last_use_of(index->windows[i]) < last_use_of(*oldest))
            oldest = &index->windows[i];
    side_window_destroy(*oldest);
    *oldest = job->window;
    (*oldest)->last_use = ++index->uses;
    job->window = NULL;
}

static bool has_stored_entries_after(const struct side_run *run, struct due_position after)
{
    return run->is_stored && run->entry_count > 0 &&
           due_position_before(after, last_position(run->block_ends));
}

/* Starts to merge a window. Returns false if none is needed, because no stored entry follows `after`. */
static bool request_window(struct side_index *index, struct due_position after)
{
    if (index->job != NULL)
        return true;
    struct side_run **runs = memory_alloc((index->active + 1) * sizeof *runs);
    size_t count = 0;
    for (size_t i = 0; i < index->active; i++)
        if (has_stored_entries_after(index->runs[i], after))
            runs[count++] = index->runs[i];
    if (count > 0) {
        struct side_job *job = side_job_create(index, runs, count);
        job->window = memory_alloc(sizeof *job->window);
        *job->window = (struct side_window){
            .after = after, .remainders = memory_alloc(count * sizeof(struct side_remainder))};
        side_job_start(job, merge_window, on_window_merged);
    } else {
        index->last_stored = after;
    }
    free(runs);
    return count > 0;
}

/* Finds a window that has the first stored entry after `after`, or shows that there is none. Stores NULL if
 * no window is needed for that. Returns 0 or SIDE_INDEX_LOADING. */
static int find_window(struct side_index *index, struct due_position after, const struct side_window **found,
                       const struct side_entry **entry)
{
    *found = NULL;
    *entry = NULL;
    if (index->active == 0 || index->log->directory == NULL ||
        !due_position_before(after, index->last_stored))
        return 0;
    for (size_t i = 0; i < SIDE_WINDOWS; i++) {
        struct side_window *window = index->windows[i];
        if (window == NULL || due_position_before(after, window->after) ||
            (!window->is_final && !due_position_before(after, last_position(window->list))))
            continue;
        *entry = side_list_next(window->list, after, index->start_offset);
        if (*entry != NULL || window->is_final) {
            window->last_use = ++index->uses;
            *found = window;
            return 0;
        }
    }
    return request_window(index, after) ? loading(index) : 0;
}

/* ---- searching ---- */

static void keep_earlier(const struct side_entry **first, const struct side_entry *other)
{
    if (other != NULL &&
        (*first == NULL || due_position_before(side_entry_position(*other), side_entry_position(**first))))
        *first = other;
}

int side_index_next_due(struct side_index *index, struct due_position after, struct due_entry *entry)
{
    const struct side_window *window;
    const struct side_entry *first;
    if (is_incomplete(index) || find_window(index, after, &window, &first) != 0)
        return loading(index);
    keep_earlier(&first, side_list_next(index->open->list, after, index->start_offset));
    keep_earlier(&first, side_list_next(index->open->newest, after, index->start_offset));
    for (size_t i = 0; index->unstored > 0 && i < index->active; i++)
        if (!index->runs[i]->is_stored)
            keep_earlier(&first, side_list_next(index->runs[i]->list, after, index->start_offset));
    if (first == NULL)
        return SIDE_INDEX_END;
    *entry = (struct due_entry){side_entry_position(*first),
                                side_entry_priority(*first),
                                {(int64_t)first->offset, 1, first->position, first->size, first->crc}};
    return 0;
}

/* ---- counting ---- */

static void load_entries(struct side_job *job)
{
    job->status = side_file_read_entries(&job->directory, job->runs[0], &job->list);
    if (job->status != 0)
        job->unreadable = job->runs[0];
}

static void on_entries_loaded(struct side_index *index, struct side_job *job)
{
    struct side_run *run = job->runs[0];
    if (run->references == 1) /* The run has left the index. */
        return;
    if (index->loaded[0] != NULL)
        side_list_clear(&index->loaded[0]->list);
    memmove(index->loaded, index->loaded + 1, (SIDE_LOADED_RUNS - 1) * sizeof *index->loaded);
    index->loaded[SIDE_LOADED_RUNS - 1] = run;
    run->list = job->list;
    job->list = (struct side_list){0};
}

/* Counts the stored entries after `after` in the runs that begin at or above `boundary`. */
static uint64_t count_in_window(const struct side_window *window, struct due_position after, int64_t boundary)
{
    uint64_t count = 0;
    for (size_t i = 0; i < window->remainder_count; i++)
        if (window->remainders[i].first_offset >= boundary)
            count += window->remainders[i].count;
    struct side_list passed = {window->list.entries, side_list_rank(window->list, after)};
    if (window->remainders[0].first_offset >= boundary)
        return count - passed.count;
    return count - side_list_count(passed, window->after, boundary);
}

static uint64_t count_in_list(const struct side_run *run, struct due_position after, int64_t from_offset)
{
    return from_offset <= run->first_offset && !run->was_trimmed
               ? run->list.count - side_list_rank(run->list, after)
               : side_list_count(run->list, after, from_offset);
}

/* The window counts the stored runs, except for the one that contains `from_offset`, whose entries are
 * loaded. Both stay useful while the arguments advance, so a caller that retries with a later time still
 * succeeds. */
int side_index_count_due(struct side_index *index, struct due_position after, int64_t from_offset,
                         uint64_t *count)
{
    const struct side_window *window;
    const struct side_entry *first;
    if (is_incomplete(index) || find_window(index, after, &window, &first) != 0)
        return loading(index);
    from_offset = from_offset > index->start_offset ? from_offset : index->start_offset;
    int64_t boundary = from_offset;
    uint64_t total = count_in_list(index->open, after, from_offset) +
                     side_list_count(index->open->newest, after, from_offset);
    for (size_t i = 0; i < index->active; i++) {
        struct side_run *run = index->runs[i];
        if (run->end_offset <= from_offset || (run->is_stored && run->first_offset >= from_offset))
            continue;
        if (run->list.count == 0 && has_stored_entries_after(run, after)) {
            if (index->job == NULL)
                side_job_start(side_job_create(index, &run, 1), load_entries, on_entries_loaded);
            return loading(index);
        }
        total += count_in_list(run, after, from_offset);
        if (run->is_stored)
            boundary = run->end_offset;
    }
    *count = total + (window != NULL ? count_in_window(window, after, boundary) : 0);
    return 0;
}
