/* Scans the WAL's files (see wal_scan.h). */
#include "node/storage/wal/wal_scan.h"
#include "node/env/sabotage.h"
#include "node/storage/pages.h"
#include "node/storage/wal/wal_file.h"
#include "proto/crc32c.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

struct scanner {
    struct wal_scan *scan;
    uint64_t next_frame;
    /* The end of the last frame, which is where missing frames would begin. */
    uint64_t end_file, end_position;
    bool end_is_unknown; /* A file was missing, truncated or unreadable after the last frame. */
    bool is_unused;      /* The previous file had room, so the writer has not moved on to the current one. */

    /* The current file. */
    uint64_t number;
    struct wal_file file;
    unsigned char *content;
    size_t size;
    struct unreadable bad; /* These pages are zeros in `content`. */
    bool is_uncached; /* The page cache has been dropped for a second read. */
};

const char *wal_problem_text(enum wal_problem_kind kind)
{
    static const char *const texts[] = {
        [WAL_FILE_MISSING] = "the file is missing",
        [WAL_FILE_TRUNCATED] = "the file is truncated",
        [WAL_SECTOR_UNREADABLE] = "a sector cannot be read",
        [WAL_FRAMES_MISSING] = "synced frames are missing",
        [WAL_RECORD_CORRUPT] = "a record is corrupt",
        [WAL_DIRECTORY_CORRUPT] = "one copy of a frame's directory is corrupt",
    };
    return texts[kind];
}

static void report(struct wal_scan *scan, struct wal_problem problem)
{
    if (scan->problem_count < WAL_PROBLEMS_MAX)
        scan->problems[scan->problem_count++] = problem;
}

/* ---- frames ---- */

static bool is_intact(const struct scanner *s, const struct wal_record *record, uint64_t position)
{
    return position + record->size <= s->size &&
           crc32c(0, s->content + position, record->size) == record->crc;
}

static bool is_unreadable(const struct scanner *s, uint64_t begin, uint64_t end)
{
    return unreadable_overlaps(&s->bad, s->file.offset + begin, s->file.offset + end);
}

/* Reads the record again from the disk, because the error may have occurred in transfer or in memory. */
static int read_again(struct scanner *s, const struct wal_record *record, uint64_t position)
{
    if (position + record->size > s->size || is_unreadable(s, position, position + record->size))
        return 0;
    if (!s->is_uncached)
        env_file_drop_cache(s->file.file, 0, ENV_TO_THE_END);
    s->is_uncached = true;
    ssize_t n = wal_file_read(&s->file, s->content + position, record->size, position, NULL);
    if (n < 0)
        s->scan->failed_file = s->number;
    return n < 0 ? (int)n : 0;
}

static int visit_record(struct scanner *s, const struct wal_frame *frame, const struct wal_record *record,
                        uint64_t position)
{
    if (!is_intact(s, record, position)) {
        int status = read_again(s, record, position);
        if (status != 0)
            return status;
        if (!is_intact(s, record, position)) {
            report(s->scan, (struct wal_problem){WAL_RECORD_CORRUPT, s->number, position, frame->number});
            return s->scan->visit(s->scan->data, frame, record, NULL);
        }
    }
    return s->scan->visit(s->scan->data, frame, record, s->content + position);
}

static void check_directories(struct scanner *s, const struct wal_frame *frame, uint64_t found_at)
{
    uint64_t other = found_at == frame->position ? wal_frame_copy_position(frame) : frame->position;
    size_t size = (size_t)(wal_frame_bytes_position(frame) - frame->position);

    if (other + size <= s->size && memcmp(s->content + found_at, s->content + other, size) != 0)
        report(s->scan, (struct wal_problem){WAL_DIRECTORY_CORRUPT, s->number, other, frame->number});
}

static int visit_frame(struct scanner *s, const struct wal_frame *frame, uint64_t found_at)
{
    uint64_t position = wal_frame_bytes_position(frame);
    int status = 0;

    if (frame->number > s->next_frame) {
        report(s->scan, (struct wal_problem){WAL_FRAMES_MISSING, s->end_file, s->end_position, 0});
        s->scan->lost_frame = frame->number - 1;
    }
    s->next_frame = frame->number + 1;
    check_directories(s, frame, found_at);
    for (uint32_t i = 0; i < frame->record_count && status == 0; i++) {
        struct wal_record record = wal_directory_record(s->content + found_at, i);
        if (s->scan->selects(s->scan->data, &record))
            status = visit_record(s, frame, &record, position);
        position += record.size;
    }
    return status;
}

/* Returns true if one of the directories of a frame of this file is at `position`. The id is checked first,
 * because a client's bytes could otherwise imitate a huge directory in every sector. */
static bool find_frame(const struct scanner *s, uint64_t position, struct wal_frame *frame)
{
    if (!wal_directory_has_id(s->content + position, s->size - position, s->scan->state.id) ||
        !wal_directory_decode(s->content + position, s->size - position, frame) ||
        (position != frame->position && position != wal_frame_copy_position(frame)))
        return false;
    if (frame->file != s->number && env_sabotaged(s->scan->env, SABOTAGE_WAL_STALE_FRAME)) {
        frame->number = s->next_frame;
        return true;
    }
    return frame->file == s->number;
}

/* Returns true if an unreadable page may have both directories of a frame that begins at `position`. */
static bool may_hide_frame(const struct scanner *s, uint64_t position)
{
    bool has_id = wal_directory_has_id(s->content + position, s->size - position, s->scan->state.id);

    return !s->scan->is_live && !(s->is_unused && position == 0) &&
           is_unreadable(s, position, has_id ? s->size : position + 1);
}

static int scan_content(struct scanner *s)
{
    struct wal_frame frame;
    uint64_t next_position = 0; /* Where the frame after the last one found would begin. */

    for (uint64_t position = 0; position < s->size;) {
        bool is_found = find_frame(s, position, &frame);
        if (!is_found && position == next_position && may_hide_frame(s, position)) {
            s->end_is_unknown = true;
        } else if (is_found && frame.number < s->next_frame && s->next_frame == s->scan->state.first_frame) {
            next_position = wal_frame_end(&frame);
            s->end_is_unknown = false;
        }
        /* A lower number belongs to a frame that no log pins, or to a failed attempt to write one. */
        if (!is_found || frame.number < s->next_frame ||
            (s->scan->is_live && frame.number > s->scan->state.synced_frame)) {
            position += WAL_ALIGNMENT;
            continue;
        }
        int status = visit_frame(s, &frame, position);
        if (status != 0)
            return status;
        s->end_file = s->number;
        s->end_position = next_position = position = wal_frame_end(&frame);
        s->end_is_unknown = false;
    }
    s->is_unused = next_position + s->size / WAL_BACKLOGS_PER_FILE_MIN + FILE_PAGE_BYTES <= s->size;
    return 0;
}

/* ---- files ---- */

static int read_file(struct scanner *s)
{
    char path[FORMAT_PATH_MAX];

    wal_file_path(path, s->scan->directory, s->number);
    s->size = 0;
    s->is_uncached = false;
    int status =
        wal_file_open(s->scan->env, s->scan->path != NULL ? s->scan->path : path, ENV_READ, &s->file);
    if (status != 0)
        return status == ERR_NOT_FOUND || status == ERR_NOT_A_FILE ? 0 : status;
    ssize_t n = wal_file_read(&s->file, s->content, (size_t)s->scan->state.file_bytes, 0, &s->bad);
    if (n > 0 && s->bad.count > 0)
        report(s->scan,
               (struct wal_problem){WAL_SECTOR_UNREADABLE, s->number, s->bad.pages[0] - s->file.offset, 0});
    s->size = n > 0 ? (size_t)n : 0;
    return n < 0 ? (int)n : 0;
}

static int scan_file(struct scanner *s)
{
    int status = read_file(s);

    if (status != 0)
        s->scan->failed_file = s->number;
    else
        status = scan_content(s);
    if (status == 0 && s->size < s->scan->state.file_bytes) {
        enum wal_problem_kind kind = s->file.file == NULL ? WAL_FILE_MISSING : WAL_FILE_TRUNCATED;
        report(s->scan, (struct wal_problem){kind, s->number, s->size, 0});
        s->end_is_unknown = true;
    }
    wal_file_close(s->scan->env, &s->file);
    return status;
}

static void conclude(const struct scanner *s)
{
    struct wal_scan *scan = s->scan;
    uint64_t last_frame = s->next_frame - 1;
    unsigned kept = 0;

    /* The last frame is complete too if a later one may have existed. */
    bool is_cut = s->end_is_unknown || last_frame < scan->state.synced_frame;
    scan->synced_frame = is_cut || last_frame == scan->state.synced_frame ? last_frame : last_frame - 1;
    for (unsigned i = 0; i < scan->problem_count; i++)
        if (scan->problems[i].frame <= scan->synced_frame)
            scan->problems[kept++] = scan->problems[i];
    scan->is_torn = kept < scan->problem_count;
    scan->problem_count = kept;
    if (is_cut)
        scan->lost_frame = UINT64_MAX;
    if (is_cut && !s->end_is_unknown)
        report(scan, (struct wal_problem){WAL_FRAMES_MISSING, s->end_file, s->end_position, 0});
}

int wal_scan_run(struct wal_scan *scan)
{
    const struct journal_wal *state = &scan->state;
    struct scanner s = {.scan = scan, .next_frame = state->first_frame, .end_file = state->first_file};
    int status = 0;

    scan->synced_frame = scan->lost_frame = scan->failed_file = scan->problem_count = 0;
    scan->is_torn = false;
    if (state->first_file >= state->end_file)
        return 0;
    if (state->file_bytes > WAL_FILE_MAX_BYTES || state->first_frame == 0 ||
        state->end_file - state->first_file > WAL_FILES_MAX)
        return ERR_CORRUPT;
    s.content = memory_alloc((size_t)state->file_bytes + 1);
    for (s.number = state->first_file; s.number < state->end_file && status == 0; s.number++)
        status = scan_file(&s);
    free(s.content);
    if (status == 0)
        conclude(&s);
    return status;
}
