/* A run is the part of a side index that covers one range of offsets. The newest run is built in memory. Once
 * it is sealed it never changes, and its entries can move to a file (side_file.h). Private to side_*.c. */
#ifndef QUEUE_RECORDS_SIDE_RUN_H
#define QUEUE_RECORDS_SIDE_RUN_H

#include "node/queue/records/side_index.h"

enum {
    SIDE_RUN_ENTRIES_MAX = 64 * 1024,
    SIDE_RUN_MARKS_MAX = 1024,
    SIDE_MARK_BYTES = 64 * 1024, /* The size of the records after which a new mark begins. */
    SIDE_BLOCK_ENTRIES = 256,    /* The unit in which entries are read from a file. */
    SIDE_OFFSET_BITS = 55,
};

/* A delayed record. At ten million records per second, offsets need a century to outgrow the field. */
struct side_entry {
    int64_t due_ms;
    uint64_t offset : SIDE_OFFSET_BITS;
    uint64_t rank : 64 - SIDE_OFFSET_BITS; /* The priority minus MESSAGE_NO_PRIORITY. */
    uint32_t position, size, crc;          /* As in struct log_fragment. */
};

static inline struct side_entry side_entry_of(int64_t due_ms, uint64_t offset, int priority)
{
    return (struct side_entry){due_ms,
                               offset & (UINT64_MAX >> (64 - SIDE_OFFSET_BITS)),
                               (uint64_t)(priority - MESSAGE_NO_PRIORITY) & (UINT64_MAX >> SIDE_OFFSET_BITS),
                               0,
                               0,
                               0};
}

static inline int16_t side_entry_priority(struct side_entry entry)
{
    return (int16_t)((int)entry.rank + MESSAGE_NO_PRIORITY);
}

static inline struct due_position side_entry_position(struct side_entry entry)
{
    return (struct due_position){entry.due_ms, (int64_t)entry.offset};
}

/* Entries in the order of their positions. A zeroed list is empty. */
struct side_list {
    struct side_entry *entries;
    size_t count;
};

void side_list_clear(struct side_list *list);
/* Returns the number of entries at or before `position`. */
size_t side_list_rank(struct side_list list, struct due_position position);
/* Finds the first entry after `after` whose offset is at least `from_offset`. Returns NULL if there is none.
 */
const struct side_entry *side_list_next(struct side_list list, struct due_position after,
                                        int64_t from_offset);
/* Counts such entries. */
size_t side_list_count(struct side_list list, struct due_position after, int64_t from_offset);
/* Adds copies of the entries of `other`. */
void side_list_merge(struct side_list *list, struct side_list other);
/* Removes the entries whose offset is below `offset`. */
void side_list_remove_below(struct side_list *list, int64_t offset);

/* The priorities of the records from `offset` up to the next mark. */
struct side_mark {
    int64_t offset;
    uint64_t priorities;
};

struct side_run {
    int64_t first_offset;
    int64_t end_offset;
    struct side_mark *marks;
    size_t mark_count;
    /* The entries. The list of a stored run is empty, unless it was loaded again. */
    struct side_list list;
    int64_t held_until_ms; /* No exchange delays a record of the run beyond this time. May be 0. */

    /* ---- while the run is built ---- */
    struct side_list newest; /* Further entries. A short list keeps insertion cheap. */
    size_t mark_bytes;       /* The size of the records since the last mark. */
    int64_t held_end;        /* The offset after the last record that an exchange has delayed. */
    bool was_trimmed;        /* The lists may have entries below `first_offset`. */

    /* ---- once it is sealed ---- */
    size_t entry_count;
    struct side_list block_ends; /* The last entry of each block. */
    bool is_stored;
    unsigned references; /* The index holds one, and so does a job. They change only on the event loop. */
};

struct side_run *side_run_create(int64_t offset);
void side_run_unref(struct side_run *run);

/* Adds the record at run->end_offset. `facts` is NULL for a record that cannot be parsed. Without a due
 * time, only the size of the fragment is used. */
void side_run_add(struct side_run *run, const struct message_facts *facts, const struct log_fragment *record);
/* Notes that an exchange delays the record at run->end_offset, before that is added. */
void side_run_hold(struct side_run *run, int64_t until_ms);
/* Adds the offsets up to `end_offset`, which have no record. They count as priority 0, because the cursor of
 * the lowest level must visit them. */
void side_run_add_hole(struct side_run *run, int64_t end_offset);
/* Raises the first offset of a run that is being built, to at most its end. */
void side_run_trim(struct side_run *run, int64_t offset);
/* `entries_max` is at most SIDE_RUN_ENTRIES_MAX. */
static inline bool side_run_is_full(const struct side_run *run, size_t entries_max)
{
    return run->list.count + run->newest.count == entries_max ||
           (run->mark_count == SIDE_RUN_MARKS_MAX && run->mark_bytes >= SIDE_MARK_BYTES);
}
void side_run_seal(struct side_run *run);
/* Returns a sealed copy of the part below `end_offset`, which must not be empty. The entries must be in
 * memory. */
struct side_run *side_run_copy(const struct side_run *run, int64_t end_offset);

/* Works like side_index_skip within the run, which must contain `offset`. */
int64_t side_run_skip(const struct side_run *run, int64_t offset, uint64_t priorities);

#endif
