/* Implements sorted lists of entries, and the building of a run. */
#include "node/queue/records/side_run.h"

#include "proto/util/memory.h"
#include <stdlib.h>

enum { NEWEST_MAX = 512 };

/* ---- lists ---- */

void side_list_clear(struct side_list *list)
{
    free(list->entries);
    *list = (struct side_list){0};
}

size_t side_list_rank(struct side_list list, struct due_position position)
{
    size_t low = 0, high = list.count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (due_position_before(position, side_entry_position(list.entries[middle])))
            high = middle;
        else
            low = middle + 1;
    }
    return low;
}

const struct side_entry *side_list_next(struct side_list list, struct due_position after, int64_t from_offset)
{
    for (size_t i = side_list_rank(list, after); i < list.count; i++)
        if ((int64_t)list.entries[i].offset >= from_offset)
            return &list.entries[i];
    return NULL;
}

size_t side_list_count(struct side_list list, struct due_position after, int64_t from_offset)
{
    size_t count = 0;
    for (size_t i = side_list_rank(list, after); i < list.count; i++)
        count += (int64_t)list.entries[i].offset >= from_offset;
    return count;
}

/* Works in place from the end. A short list is merged into a long one with a few block moves. */
void side_list_merge(struct side_list *list, struct side_list other)
{
    if (other.count == 0)
        return;
    list->entries = memory_realloc(list->entries, (list->count + other.count) * sizeof *list->entries);
    struct side_list unmoved = *list;
    for (size_t left = other.count; left > 0; left--) {
        struct side_entry entry = other.entries[left - 1];
        size_t at = side_list_rank(unmoved, side_entry_position(entry));
        memmove(list->entries + at + left, list->entries + at, (unmoved.count - at) * sizeof entry);
        list->entries[at + left - 1] = entry;
        unmoved.count = at;
    }
    list->count += other.count;
}

void side_list_remove_below(struct side_list *list, int64_t offset)
{
    size_t kept = 0;
    for (size_t i = 0; i < list->count; i++)
        if ((int64_t)list->entries[i].offset >= offset)
            list->entries[kept++] = list->entries[i];
    list->count = kept;
}

/* ---- runs ---- */

struct side_run *side_run_create(int64_t offset)
{
    struct side_run *run = memory_alloc(sizeof *run);
    *run = (struct side_run){.first_offset = offset, .end_offset = offset, .references = 1};
    return run;
}

void side_run_unref(struct side_run *run)
{
    if (--run->references > 0)
        return;
    side_list_clear(&run->list);
    side_list_clear(&run->newest);
    side_list_clear(&run->block_ends);
    free(run->marks);
    free(run);
}

static void merge_newest(struct side_run *run)
{
    side_list_merge(&run->list, run->newest);
    side_list_clear(&run->newest);
    if (run->was_trimmed)
        side_list_remove_below(&run->list, run->first_offset);
    run->was_trimmed = false;
}

static void add_entry(struct side_run *run, const struct message_facts *facts,
                      const struct log_fragment *record)
{
    struct side_list *list = &run->newest;
    if ((list->count & (list->count - 1)) == 0)
        list->entries = memory_realloc(list->entries, (2 * list->count + 1) * sizeof *list->entries);
    struct side_entry entry = side_entry_of(facts->due_ms, (uint64_t)run->end_offset, facts->priority);
    entry.position = record->position;
    entry.size = record->size;
    entry.crc = record->crc;
    size_t at = side_list_rank(*list, side_entry_position(entry));
    memmove(list->entries + at + 1, list->entries + at, (list->count - at) * sizeof entry);
    list->entries[at] = entry;
    if (++list->count == NEWEST_MAX)
        merge_newest(run);
}

void side_run_add(struct side_run *run, const struct message_facts *facts, const struct log_fragment *record)
{
    if (run->mark_count == 0 || run->mark_bytes >= SIDE_MARK_BYTES) {
        run->marks = memory_realloc(run->marks, (run->mark_count + 1) * sizeof *run->marks);
        run->marks[run->mark_count++] = (struct side_mark){.offset = run->end_offset};
        run->mark_bytes = 0;
    }
    run->marks[run->mark_count - 1].priorities |= facts != NULL ? priority_bit(facts->priority) : UINT64_MAX;
    run->mark_bytes += record->size;
    if (facts != NULL && facts->due_ms != 0)
        add_entry(run, facts, record);
    run->end_offset++;
}

void side_run_hold(struct side_run *run, int64_t until_ms)
{
    run->held_end = run->end_offset + 1;
    if (run->held_until_ms < until_ms)
        run->held_until_ms = until_ms;
}

void side_run_add_hole(struct side_run *run, int64_t end_offset)
{
    side_run_add(run, &(struct message_facts){.priority = 0}, &(struct log_fragment){0});
    run->end_offset = end_offset;
}

/* Returns the index of the mark that covers `offset`. */
static size_t find_mark(const struct side_run *run, int64_t offset)
{
    size_t low = 0, high = run->mark_count;
    while (high - low > 1) {
        size_t middle = low + (high - low) / 2;
        if (run->marks[middle].offset <= offset)
            low = middle;
        else
            high = middle;
    }
    return low;
}

/* The entries below the offset remain until the next merge. */
void side_run_trim(struct side_run *run, int64_t offset)
{
    if (offset <= run->first_offset)
        return;
    run->first_offset = offset;
    run->was_trimmed = true;
    if (offset >= run->held_end)
        run->held_until_ms = 0;
    size_t obsolete = find_mark(run, offset);
    run->mark_count -= obsolete;
    if (obsolete > 0)
        memmove(run->marks, run->marks + obsolete, run->mark_count * sizeof *run->marks);
}

static void join_equal_marks(struct side_run *run)
{
    size_t count = 1;
    for (size_t i = 1; i < run->mark_count; i++)
        if (run->marks[i].priorities != run->marks[count - 1].priorities)
            run->marks[count++] = run->marks[i];
    run->mark_count = count;
    run->marks = memory_realloc(run->marks, count * sizeof *run->marks);
}

void side_run_seal(struct side_run *run)
{
    merge_newest(run);
    join_equal_marks(run);
    run->entry_count = run->list.count;
    size_t blocks = (run->entry_count + SIDE_BLOCK_ENTRIES - 1) / SIDE_BLOCK_ENTRIES;
    if (blocks > 0)
        run->block_ends = (struct side_list){memory_alloc(blocks * sizeof(struct side_entry)), blocks};
    for (size_t i = 0; i < blocks; i++) {
        size_t end = i + 1 < blocks ? (i + 1) * SIDE_BLOCK_ENTRIES : run->entry_count;
        run->block_ends.entries[i] = run->list.entries[end - 1];
    }
}

static struct side_list copy_below(struct side_list list, int64_t end_offset)
{
    struct side_list copy = {memory_alloc((list.count + 1) * sizeof *list.entries), 0};
    for (size_t i = 0; i < list.count; i++)
        if ((int64_t)list.entries[i].offset < end_offset)
            copy.entries[copy.count++] = list.entries[i];
    return copy;
}

struct side_run *side_run_copy(const struct side_run *run, int64_t end_offset)
{
    struct side_run *copy = side_run_create(run->first_offset);
    copy->end_offset = end_offset;
    copy->mark_count = find_mark(run, end_offset - 1) + 1;
    copy->marks = memory_dup(run->marks, copy->mark_count * sizeof *run->marks);
    copy->list = copy_below(run->list, end_offset);
    copy->newest = copy_below(run->newest, end_offset);
    copy->held_until_ms = run->held_until_ms;
    copy->was_trimmed = run->was_trimmed;
    side_run_seal(copy);
    return copy;
}

int64_t side_run_skip(const struct side_run *run, int64_t offset, uint64_t priorities)
{
    for (size_t i = find_mark(run, offset); i < run->mark_count; i++)
        if ((run->marks[i].priorities & priorities) != 0)
            return run->marks[i].offset > offset ? run->marks[i].offset : offset;
    return run->end_offset;
}
