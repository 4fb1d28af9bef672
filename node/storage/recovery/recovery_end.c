/* Determines the last entry of a log that is corrupt in the middle. The result must never be too low, because
 * the replica keeps voting for candidates whose logs reach at least that far. In case of doubt, the end is
 * reported as unknown.
 *
 * The search starts at an intact segment header and scans intact batches. It skips an invalid batch only if
 * that batch's size points exactly at the next intact batch and their offsets agree. That proves that exactly
 * one entry is skipped. */
#include "node/storage/recovery/recovery.h"
#include "node/storage/segment/index_file.h"
#include "node/storage/segment/walker.h"
#include "proto/util/minmax.h"

enum { HOLES_MAX = 16 };

struct end_search {
    struct recovery *recovery;
    struct env_file *file;
    uint64_t size;
    struct log_position at;
};

/* Returns true if the next valid batch starts exactly at `position`. This guards against a corrupt size field
 * that points past other valid batches. Returns false too if the current batch is intact but in the wrong
 * place. */
static bool next_begins_at(const struct end_search *s, uint64_t position, struct batch_header *next)
{
    uint64_t first;

    return recovery_tail_search(s->file, &s->at, s->at.position, position + BATCH_HEADER_SIZE,
                                s->recovery->max_batch_bytes, &first) &&
           first == position && recovery_read_header(s->recovery, s->file, position, next);
}

bool recovery_may_be_gap(struct env_file *file, uint64_t position, const struct batch_header *header)
{
    unsigned char type[2];

    return header->last_offset_delta == -1 &&
           (header->size == BATCH_GAP_SIZE ||
            env_file_read(file, type, sizeof(type), position + BATCH_HEADER_SIZE) != sizeof(type) ||
            load_be16(type) == BATCH_CONTROL_GAP);
}

static bool pass_bad_batch(struct end_search *s)
{
    struct batch_header bad, next;

    if (!recovery_read_header(s->recovery, s->file, s->at.position, &bad) || bad.last_offset_delta < -1 ||
        !next_begins_at(s, s->at.position + bad.size, &next) ||
        next.base_offset != s->at.offset + batch_offset_count(&bad))
        return false;
    if (recovery_may_be_gap(s->file, s->at.position, &bad))
        return false;
    s->at.position += bad.size;
    s->at.index++;
    s->at.offset = next.base_offset;
    if (!batch_is_control(&next))
        s->at.term = (uint64_t)next.leader_epoch; /* The skipped batch may have started a new term. */
    return true;
}

static bool pass_good_batches(struct end_search *s)
{
    struct batch_header header;
    struct walker w;
    int result;

    walker_init(&w, s->file, &s->at, s->size, s->recovery->max_batch_bytes, true);
    do
        result = walker_next(&w, &header, NULL);
    while (result == 1);
    s->at = w.at;
    walker_close(&w);
    return result == 0 || result == ERR_CORRUPT || result == ERR_IO;
}

/* Scans to the end of the data. Returns true if only zeros follow. */
static bool search_end(struct end_search *s)
{
    struct recovery_tail tail;

    for (int holes = 0; holes < HOLES_MAX; holes++) {
        if (!pass_good_batches(s) ||
            recovery_tail_inspect(s->file, &s->at, s->recovery->max_batch_bytes, &tail) != 0)
            return false;
        if (tail.garbage == 0)
            return true;
        if (!pass_bad_batch(s))
            return false;
    }
    return false;
}

/* Returns true if the segment file does not match its index's fingerprint, so it was replaced. */
static bool is_foreign(const struct end_search *s, const struct index_file *index)
{
    struct segment_aborts aborts = {0};
    struct index_record checkpoint;

    bool foreign =
        index_file_checkpoint(index, &checkpoint, &aborts) != 0 &&
        recovery_check_fingerprint(s->recovery, s->file, &checkpoint.fingerprint) == RECOVERY_FOREIGN;
    segment_aborts_close(&aborts);
    return foreign;
}

/* Sets the starting point in the last file: the recovered end of the log if it is in that file, or else the
 * position in the index header. Returns false if neither is available. */
static bool begin_search(struct end_search *s, uint64_t base_index)
{
    const struct recovery *r = s->recovery;
    struct index_file index;
    char path[FORMAT_PATH_MAX];

    if (r->kept_count == r->file_count) {
        s->at = r->end;
        return true;
    }
    format_segment_path(path, r->directory, base_index, ".idx");
    if (index_file_open(&index, r->env, path) != 0)
        return false;
    const struct segment_header header = index.header;
    bool valid =
        header.raft_group_id == r->raft_group_id && header.base_index == base_index && !is_foreign(s, &index);
    env_file_close(r->env, index.file);
    if (valid)
        s->at = (struct log_position){.index = header.base_index,
                                      .offset = header.base_offset,
                                      .term = header.previous_term,
                                      .max_timestamp_ms = -1};
    return valid;
}

void recovery_find_end(struct recovery *r)
{
    struct end_search s = {.recovery = r};
    char path[FORMAT_PATH_MAX];

    if (r->file_count == 0)
        return;
    uint64_t base_index = r->files[r->file_count - 1].base_index;
    format_segment_path(path, r->directory, base_index, ".log");
    if (env_file_open(r->env, path, ENV_READ, &s.file) != 0)
        return;
    if (env_file_size(s.file, &s.size) == 0 && begin_search(&s, base_index) && search_end(&s) &&
        s.at.index > r->recorded_durable_index && s.at.index > 1) {
        r->report.known_end_term = s.at.term;
        r->report.known_end_index = s.at.index - 1;
    }
    env_file_close(r->env, s.file);
}

/* ---- the beginning of a segment without an index header ---- */

/* Only a control batch begins a term. */
static bool may_follow_in_term(const struct batch_header *next, int32_t term)
{
    return batch_is_control(next) ? next->leader_epoch >= term : next->leader_epoch == term;
}

/* Returns true if the CRC of the batch is right. That of a data batch covers neither its offset nor its term.
 */
static bool is_intact(const struct recovery *r, struct env_file *file, uint64_t position,
                      const struct batch_header *header)
{
    const struct hole_search search = {.file = file, .max_batch_bytes = r->max_batch_bytes};
    const struct log_position at = {.position = position, .offset = header->base_offset};

    if (batch_is_control(header))
        return hole_read_control(&search, position, &(struct batch_control){0});
    return hole_is_readable(file, &at, position + header->size, r->max_batch_bytes);
}

/* Returns true if the offset and term of the batch at `position` are credible: its CRC covers them, the next
 * header continues them, or it is intact and no header follows that could. */
static bool read_witness(const struct recovery *r, struct env_file *file, uint64_t position,
                         struct batch_header *witness)
{
    struct batch_header next;

    if (!recovery_read_header(r, file, position, witness))
        return false;
    if (batch_is_control(witness) || !recovery_read_header(r, file, position + witness->size, &next))
        return is_intact(r, file, position, witness);
    return next.base_offset == batch_next_offset(witness) && may_follow_in_term(&next, witness->leader_epoch);
}

bool recovery_first_is_outvoted(const struct recovery *r, struct env_file *file, uint64_t file_size,
                                const struct log_position *end)
{
    struct batch_header witness;
    uint64_t position;

    if (read_witness(r, file, end->position, &witness))
        return witness.base_offset != end->offset || !may_follow_in_term(&witness, (int32_t)end->term);

    return recovery_tail_search(file, &(struct log_position){0}, end->position + 1, file_size,
                                r->max_batch_bytes, &position) &&
           read_witness(r, file, position, &witness) &&
           (witness.base_offset < end->offset || (uint64_t)witness.leader_epoch < end->term);
}

/* Returns the base offset of the segment, or -1 if no credible batch gives it. */
static int64_t derive_base_offset(const struct recovery *r, struct env_file *file)
{
    struct batch_header first, second;

    if (read_witness(r, file, 0, &first))
        return first.base_offset;
    if (!recovery_read_header(r, file, 0, &first) || !read_witness(r, file, first.size, &second))
        return -1;

    bool is_counted = !batch_is_control(&first) && is_intact(r, file, 0, &first) && second.base_offset >= 0 &&
                      batch_offset_count(&first) >= 0;
    return is_counted ? max_i64(second.base_offset - batch_offset_count(&first), -1) : -1;
}

/* Returns the term of the entry before the segment, or 0 if it is unknown. A data batch has that term too,
 * but no CRC covers it, so the second batch must confirm it. */
static uint64_t derive_previous_term(const struct recovery *r, struct env_file *file,
                                     const struct batch_header *first)
{
    struct batch_header second;

    bool is_confirmed = !batch_is_control(first) && recovery_read_header(r, file, first->size, &second) &&
                        second.leader_epoch == first->leader_epoch;
    return is_confirmed && first->leader_epoch > 0 ? (uint64_t)first->leader_epoch : 0;
}

/* ---- the end of the hole ---- */

bool recovery_find_segment_begin(const struct recovery *r, uint64_t base_index, struct log_position *at)
{
    char path[FORMAT_PATH_MAX];
    struct batch_header first;
    struct index_file index;
    struct env_file *file;

    *at = (struct log_position){.index = base_index, .offset = -1, .max_timestamp_ms = -1};
    format_segment_path(path, r->directory, base_index, ".idx");
    if (index_file_open(&index, r->env, path) == 0) {
        if (index.header.raft_group_id == r->raft_group_id && index.header.base_index == base_index) {
            at->offset = index.header.base_offset;
            at->term = index.header.previous_term;
        }
        env_file_close(r->env, index.file);
    }
    if (at->offset < 0 && base_index == r->snapshot_index + 1)
        at->offset = r->snapshot_offset;

    format_segment_path(path, r->directory, base_index, ".log");
    if (env_file_open(r->env, path, ENV_READ, &file) == 0) {
        bool is_read = recovery_read_header(r, file, 0, &first);
        if (at->offset < 0)
            at->offset = derive_base_offset(r, file);
        /* The replay of the WAL may have guessed the previous term from a batch that begins a new one. */
        if (is_read && batch_is_control(&first) && (uint64_t)first.leader_epoch == at->term &&
            at->term != r->end.term)
            at->term = 0;
        if (is_read && at->term == 0)
            at->term = derive_previous_term(r, file, &first);
        env_file_close(r->env, file);
    }
    return base_index > r->end.index && (at->offset < 0 || at->offset >= r->end.offset);
}

/* Takes the offset from the snapshot, or from an invalid batch that leads exactly to the end of the hole, so
 * that a loss names no more offsets than necessary. Returns false if neither has it. */
static bool raise_first_offset(struct recovery *r, struct env_file *file)
{
    struct hole_span *hole = &r->hole;
    struct batch_header bad;

    if (hole->from.index > r->snapshot_index)
        hole->from.offset = r->snapshot_offset;
    else if (recovery_read_header(r, file, 0, &bad) && bad.size == hole->to.position &&
             bad.last_offset_delta >= -1 && bad.base_offset >= 0 &&
             bad.base_offset == hole->to.offset - batch_offset_count(&bad))
        hole->from.offset = bad.base_offset;
    return hole->from.offset > 0;
}

void recovery_find_hole(struct recovery *r)
{
    const struct log_position unknown = {
        .position = LOG_HOLE_UNKNOWN, .index = LOG_HOLE_UNKNOWN, .offset = -1};
    struct hole_search s = {.max_batch_bytes = r->max_batch_bytes,
                            .limit = unknown,
                            .known_index = r->snapshot_index + 1,
                            .known_offset = r->snapshot_offset,
                            .may_lack_index = true};
    unsigned next = r->kept_count;
    char path[FORMAT_PATH_MAX];

    r->hole = (struct hole_span){.from = r->end, .to = unknown, .lacks_offset = r->hole.lacks_offset};
    r->least_end_index = max_u64(r->recorded_durable_index, r->snapshot_index) + 1;
    if (r->kept_count == 0 || (r->next_is_foreign && recovery_set_aside(r, r->files[next++].base_index) != 0))
        return;
    if (next < r->file_count && !recovery_find_segment_begin(r, r->files[next].base_index, &s.limit))
        return;
    format_segment_path(path, r->directory, r->files[r->kept_count - 1].base_index, ".log");
    if (env_file_open(r->env, path, ENV_READ, &s.file) != 0)
        return;
    if (env_file_size(s.file, &s.limit.position) == 0)
        hole_find_end(&s, &r->hole);
    if (r->hole.lacks_offset && raise_first_offset(r, s.file))
        hole_find_end(&s, &r->hole);
    env_file_close(r->env, s.file);
    if (r->hole.to.position == s.limit.position)
        r->hole.to.position = LOG_HOLE_UNKNOWN;
    if (s.limit.index != LOG_HOLE_UNKNOWN)
        r->least_end_index = s.limit.index;
    r->least_end_index -= min_u64(r->hole.followers, r->least_end_index);
    if (r->snapshot_offset < r->hole.to.offset)
        r->least_end_index = max_u64(r->least_end_index, r->snapshot_index + 2);

    struct log_island *island = &r->hole.island;
    if (r->hole.island_distance != 0 && r->hole.to.index == LOG_HOLE_UNKNOWN &&
        r->least_end_index > r->hole.island_distance)
        island->least_index = max_u64(
            island->least_index, min_u64(r->least_end_index - r->hole.island_distance, island->most_index));
}
