/* Recovers the journal from its two copies at start-up, and writes new journal files. */
#include "node/env/corruption.h"
#include "node/env/sabotage.h"
#include "node/storage/io_error.h"
#include "node/storage/journal/journal_internal.h"
#include "proto/directory_advice.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    MIB = 1 << 20,
    ALWAYS_READ_BYTES = 1 << 30,
    /* Bytes of memory needed per journal byte at start-up: both copies and the decoded state. Compaction
     * needs even more, so a machine can always read a journal that it wrote. */
    MEMORY_PER_BYTE = JOURNAL_COPIES + 1,
};

/* ---- new files ---- */

static int copy_write_new_file(struct env *env, const struct journal_copy *copy, const struct bytes *image,
                               struct env_file **file)
{
    struct env_iovec iov = {image->data, image->size};
    int status = env_file_open(env, copy->new_path, ENV_WRITE | ENV_CREATE | ENV_TRUNCATE, file);

    if (status != 0) {
        *file = NULL;
        return status;
    }
    status = env_file_write(*file, &iov, 1, 0);
    return status != 0 ? status : env_file_sync(*file);
}

static int copy_replace(struct env *env, const char *directory, struct journal_copy *copy,
                        struct env_file *file, uint64_t size)
{
    if (env_rename(env, copy->new_path, copy->path) != 0 || env_dir_sync(env, directory) != 0)
        /* The rename may or may not be durable, so the error must not be treated as transient. */
        return ERR_IO;
    if (copy->file != NULL)
        env_file_close(env, copy->file);
    copy->file = file;
    copy->allocated = size;
    return 0;
}

int journal_write_new(struct journal *j, const struct bytes *image)
{
    struct env *env = j->options.env;
    struct env_file *files[JOURNAL_COPIES] = {NULL};
    int status = 0;

    for (unsigned i = 0; i < JOURNAL_COPIES && status == 0; i++)
        status = copy_write_new_file(env, &j->copies[i], image, &files[i]);
    for (unsigned i = 0; i < JOURNAL_COPIES; i++) {
        if (status == 0)
            status = copy_replace(env, j->directory, &j->copies[i], files[i], image->size);
        if (files[i] != NULL && files[i] != j->copies[i].file) {
            env_file_close(env, files[i]);
            /* Free the space, which other writers may be waiting for. */
            (void)env_remove(env, j->copies[i].new_path);
        }
    }
    return status;
}

static int journal_create_files(struct journal *j)
{
    struct bytes header;

    env_random_bytes(j->options.env, &j->id, sizeof(j->id));
    bytes_init(&header);
    journal_header_encode(&header, (struct journal_header){j->next_frame_number, j->options.owner, j->id});
    int status = journal_write_new(j, &header);
    last_page_add(&j->last_page, header.data, header.size);
    bytes_close(&header);
    j->position = JOURNAL_HEADER_SIZE;
    return status;
}

/* ---- reading ---- */

size_t journal_read_max(struct env *env)
{
    uint64_t fits = env_memory_bytes(env) / MEMORY_PER_BYTE;

    return fits > ALWAYS_READ_BYTES ? (size_t)fits : ALWAYS_READ_BYTES;
}

/* The result of reading one journal copy. */
struct copy_scan {
    struct journal_copy *copy;
    struct bytes content;
    struct unreadable bad; /* These pages are zeros in `content`. */
    struct journal_header header;
    uint64_t end; /* End of the valid frames. */
    uint64_t next_frame_number;
    bool torn;      /* True if nonzero bytes follow the valid frames. */
    bool is_merged; /* True if the file is corrupt, and `content` has frames of the other copy. */
    int status;     /* If nonzero, the copy is unusable and `problem` gives the reason. */
    char problem[128];
};

__attribute__((format(printf, 3, 4))) static int scan_fail(struct copy_scan *f, int status,
                                                           const char *format, ...)
{
    va_list arguments;

    va_start(arguments, format);
    vsnprintf(f->problem, sizeof(f->problem), format, arguments);
    va_end(arguments);
    return status;
}

static int scan_too_large(struct copy_scan *f, uint64_t size)
{
    uint64_t mib = (size + MIB - 1) / MIB;

    return scan_fail(f, ERR_TOO_LARGE,
                     "has %" PRIu64 " MiB, too much to load on this machine: give the node at least %" PRIu64
                     " MiB of memory",
                     mib, mib * MEMORY_PER_BYTE);
}

static int scan_read(struct copy_scan *f)
{
    uint64_t size;
    int status = env_file_size(f->copy->file, &size);

    bytes_clear(&f->content);
    if (status == 0 && size > journal_read_max(f->copy->journal->options.env))
        return scan_too_large(f, size);
    if (status == 0 && size > 0) {
        ssize_t n =
            pages_read(f->copy->file, bytes_extend(&f->content, (size_t)size), (size_t)size, 0, &f->bad);
        status = n < 0 ? (int)n : 0;
        f->content.size = n < 0 ? 0 : (size_t)n;
    }
    f->copy->allocated = f->content.size;
    return status == 0 ? 0 : scan_fail(f, status, "cannot be read: %s", error_text(status));
}

/* Finds where the valid frames end, and applies them to `j` unless that is NULL. */
static int scan_replay(struct copy_scan *f, struct journal *j)
{
    struct journal_record record;
    struct reader body;
    uint64_t frame_number;
    int result;

    f->end = JOURNAL_HEADER_SIZE;
    f->next_frame_number = f->header.first_frame_number;
    while (journal_frame_decode(f->content.data + f->end, f->content.size - f->end, f->header.id,
                                &frame_number, &body) == 0) {
        size_t size = JOURNAL_FRAME_HEADER_SIZE + reader_left(&body);
        if (frame_number != f->next_frame_number)
            return ERR_CORRUPT;
        while ((result = journal_record_decode(&body, &record)) == 1)
            if (j != NULL)
                journal_apply(j, &record);
        if (result != 0)
            return result;
        f->end += size;
        f->next_frame_number++;
    }
    return 0;
}

static bool is_zero(const unsigned char *data, size_t size)
{
    return size == 0 || (data[0] == 0 && memcmp(data, data + 1, size - 1) == 0);
}

static bool is_foreign(const struct journal *j, uint64_t owner)
{
    return owner != 0 && j->options.owner != 0 && owner != j->options.owner &&
           !env_sabotaged(j->options.env, SABOTAGE_IDENTITY_IGNORED);
}

/* Returns true if frames that were once durable are corrupt. An invalid last frame does not count: it comes
 * from an interrupted flush and was never acknowledged. However, an invalid first frame of a compacted file
 * always counts, because that frame was synced before the file was renamed. */
static bool has_lost_frames(const struct copy_scan *f)
{
    if (f->next_frame_number == f->header.first_frame_number && f->header.first_frame_number > 1)
        return true;
    return f->torn && journal_find_frame(f->content.data, f->content.size, f->end + 1, f->header.id,
                                         f->next_frame_number) >= 0;
}

/* The zeros of an unreadable page must not pass as the end of the frames, or as a torn tail. */
static bool may_hide_frames(const struct copy_scan *f, uint64_t end)
{
    bool is_torn = !is_zero(f->content.data + end, f->content.size - end);

    return unreadable_overlaps(&f->bad, end, is_torn ? f->content.size : end + JOURNAL_FRAME_HEADER_SIZE);
}

static int scan_check(struct copy_scan *f)
{
    const struct journal *j = f->copy->journal;
    int status = journal_header_decode(f->content.data, f->content.size, &f->header);

    if (status == ERR_UNSUPPORTED_VERSION)
        return scan_fail(f, status, "has the format of another version");
    if (status != 0)
        return scan_fail(f, status, "is %s at byte 0",
                         unreadable_overlaps(&f->bad, 0, 1) ? "unreadable" : "corrupt");
    if (is_foreign(j, f->header.owner))
        return scan_fail(f, ERR_NODE_MISMATCH, "belongs to node %" PRIu32 "%s",
                         (uint32_t)(f->header.owner >> 32),
                         f->header.owner >> 32 == j->options.owner >> 32 ? " of another cluster" : "");
    status = scan_replay(f, NULL);
    if (status == ERR_UNSUPPORTED_VERSION)
        return scan_fail(f, status, "has a record of a later version in the frame at byte %" PRIu64, f->end);
    f->torn = !is_zero(f->content.data + f->end, f->content.size - f->end);
    if (unreadable_overlaps(&f->bad, 0, f->end) || may_hide_frames(f, f->end))
        return scan_fail(f, ERR_CORRUPT, "is unreadable at byte %" PRIu64, f->bad.pages[0]);
    if (status != 0 || has_lost_frames(f))
        return scan_fail(f, ERR_CORRUPT, "is corrupt at byte %" PRIu64, f->end);
    return 0;
}

/* Opens, reads and checks one copy. If the check fails, the file is read from the disk a second time before
 * any data is discarded, because the error may have occurred in transfer or in memory. */
static int scan_load(struct copy_scan *f)
{
    const struct journal *j = f->copy->journal;
    int status = env_file_open(j->options.env, f->copy->path, ENV_WRITE, &f->copy->file);

    if (status != 0) {
        f->copy->file = NULL;
        return scan_fail(f, status, status == ERR_NOT_FOUND ? "is missing" : "cannot be opened: %s",
                         error_text(status));
    }
    status = scan_read(f);
    if (status != 0)
        return status;
    status = scan_check(f);
    if (status == 0 && !f->torn)
        return 0;
    env_file_drop_cache(f->copy->file, 0, ENV_TO_THE_END);
    status = scan_read(f);
    if (status != 0)
        return status;
    status = scan_check(f);
    if (status == 0 && !f->torn) {
        LOG(j->options.logger, LOG_WARN,
            "checksum mismatch disappeared on re-read; check this host's RAM and disk", "file=%s",
            f->copy->path);
        corruption_note(j->options.env, CORRUPTION_REPAIRED, "a read of the journal", f->copy->path);
    }
    return status;
}

/* ---- choosing a copy ---- */

/* Appends to the intact copy `f` any newer frames that only the corrupt copy has. Returns ERR_CORRUPT if
 * frames are missing in between. After a power loss, `f` may lack one unacknowledged frame. If it lacks more,
 * it is stale, for example because it was restored from a backup. */
static int scan_merge_later_frames(struct copy_scan *f, const struct copy_scan *corrupt_copy)
{
    const struct bytes *from = &corrupt_copy->content;
    struct reader body;
    uint64_t frame_number;
    int64_t at = -1;

    if (corrupt_copy->header.id != 0 && corrupt_copy->header.id != f->header.id)
        return scan_fail(f, ERR_CORRUPT, "is not a copy of the same journal");
    if (corrupt_copy->header.first_frame_number > f->next_frame_number)
        return scan_fail(f, ERR_CORRUPT, "is older than the other copy");
    f->content.size = f->end;
    while ((at = journal_find_frame(from->data, from->size, (size_t)(at + 1), f->header.id,
                                    f->next_frame_number)) >= 0) {
        (void)journal_frame_decode(from->data + at, from->size - (size_t)at, f->header.id, &frame_number,
                                   &body);
        if (frame_number != f->next_frame_number)
            return scan_fail(f, ERR_CORRUPT, "is older than the other copy");
        bytes_append(&f->content, from->data + at, JOURNAL_FRAME_HEADER_SIZE + reader_left(&body));
        f->end = f->content.size;
        f->next_frame_number++;
    }
    return 0;
}

/* Returns the size of the frame if the copy has it intact at `at`, or else 0. */
static size_t intact_frame_size(const struct copy_scan *f, size_t at, uint64_t id, uint64_t frame_number)
{
    struct reader body;
    uint64_t found;

    if (at >= f->content.size ||
        journal_frame_decode(f->content.data + at, f->content.size - at, id, &found, &body) != 0)
        return 0;
    return found == frame_number ? JOURNAL_FRAME_HEADER_SIZE + reader_left(&body) : 0;
}

/* Appends each frame to `merged`, which holds `header`, from a copy that has it intact. Returns false if a
 * frame may be lost: a later one exists, or no copy with the last one shows what follows it. */
static bool merge_frames(const struct copy_scan scan[JOURNAL_COPIES], struct journal_header header,
                         struct bytes *merged)
{
    uint64_t number = header.first_frame_number;
    size_t last_at = 0;

    for (unsigned i = 0; i < JOURNAL_COPIES;) {
        size_t size = intact_frame_size(&scan[i], merged->size, header.id, number);
        if (size == 0) {
            i++;
            continue;
        }
        last_at = merged->size;
        bytes_append(merged, scan[i].content.data + last_at, size);
        number++;
        i = 0;
    }

    bool has_end = false;
    for (const struct copy_scan *f = scan; f < scan + JOURNAL_COPIES; f++) {
        if (journal_find_frame(f->content.data, f->content.size, 0, header.id, number) >= 0)
            return false;
        has_end |=
            intact_frame_size(f, last_at, header.id, number - 1) > 0 && !may_hide_frames(f, merged->size);
    }
    return has_end;
}

/* Makes one of two corrupt copies intact in memory, if each frame has an intact copy. The frames keep their
 * positions, so writing the result over either file endangers none of them. */
static void merge_corrupt_copies(struct copy_scan scan[JOURNAL_COPIES])
{
    /* A corrupt header leaves zeros. After a crash in a rewrite, only the newer file has the newest state. */
    struct copy_scan *f = &scan[scan[1].header.first_frame_number > scan[0].header.first_frame_number];
    const struct copy_scan *other = &scan[f == &scan[0]];
    struct bytes merged = {0};

    if (f->header.first_frame_number == 0 || (other->header.id != 0 && other->header.id != f->header.id))
        return;

    bytes_append(&merged, f->content.data, JOURNAL_HEADER_SIZE);
    if (!merge_frames(scan, f->header, &merged)) {
        bytes_close(&merged);
        return;
    }

    bytes_close(&f->content);
    f->content = merged;
    f->bad = (struct unreadable){0};
    f->is_merged = true;
    f->status = scan_check(f);
}

/* Returns the intact copy with the most frames, or NULL if neither is usable. */
static struct copy_scan *choose_copy(struct copy_scan scan[JOURNAL_COPIES])
{
    if (scan[0].status == ERR_CORRUPT && scan[1].status == ERR_CORRUPT)
        merge_corrupt_copies(scan);

    bool second =
        scan[1].status == 0 && (scan[0].status != 0 || scan[1].next_frame_number > scan[0].next_frame_number);
    struct copy_scan *best = &scan[second];
    struct copy_scan *other = &scan[!second];

    if (best->status == 0 && other->status == 0 && other->next_frame_number + 1 < best->next_frame_number)
        other->status = scan_fail(other, ERR_CORRUPT, "is older than the other copy");
    else if (best->status == 0 && other->status == ERR_CORRUPT)
        best->status = scan_merge_later_frames(best, other);
    return best->status == 0 && other->status != ERR_UNSUPPORTED_VERSION && other->status != ERR_NOT_A_FILE
               ? best
               : NULL;
}

static bool is_lost(int status)
{
    return status == ERR_NOT_FOUND || status == ERR_CORRUPT || status == ERR_NODE_MISMATCH;
}

static int report_unusable(const struct copy_scan scan[JOURNAL_COPIES], struct error *error)
{
    for (unsigned i = 0; i < JOURNAL_COPIES; i++) {
        if (scan[i].status != 0 && !is_lost(scan[i].status))
            return error_set(error, scan[i].status, "%s %s%s", scan[i].copy->path, scan[i].problem,
                             data_dir_advice(scan[i].status));
    }
    return error_set(
        error, scan[scan[0].status == ERR_NOT_FOUND].status,
        "%s %s, and %s %s: votes and terms would be lost. Restore one of them if you can. " REFILL_ADVICE,
        scan[0].copy->path, scan[0].problem, scan[1].copy->path, scan[1].problem);
}

/* ---- resuming from the chosen copy ---- */

/* Overwrites the copy in place and zeroes the rest of the file. The file is not truncated, because on a full
 * disk the freed space might not be available again. */
static int copy_overwrite(struct journal_copy *copy, const struct bytes *content, uint64_t end)
{
    size_t rest = copy->allocated > end ? (size_t)(copy->allocated - end) : 0;
    unsigned char *zeros = memory_zalloc(rest + 1);
    struct env_iovec iov[] = {{content->data, (size_t)end}, {zeros, rest}};
    int status = env_file_write(copy->file, iov, rest > 0 ? 2 : 1, 0);

    free(zeros);
    if (status != 0)
        return status;
    copy->allocated = end + rest;
    return env_file_sync(copy->file);
}

/* Rewrites and syncs the copy. The writes of a killed process may exist only in the page cache, and after a
 * failed sync the kernel treats pages as clean although they never reached the disk. */
static int scan_rewrite(const struct copy_scan *f)
{
    if (f->torn)
        LOG(f->copy->journal->options.logger, LOG_WARN, "journal: discarded a torn tail",
            "file=%s position=%" PRIu64, f->copy->path, f->end);
    return copy_overwrite(f->copy, &f->content, f->end);
}

static bool is_same(const struct copy_scan *a, const struct copy_scan *b)
{
    return a->status == b->status && a->end == b->end &&
           memcmp(a->content.data, b->content.data, a->end) == 0;
}

/* Replaces both files with the contents of `best`. If there is no space for new files, overwrites `other` in
 * place, which is safe because `best` is already synced. */
static int scan_replace(struct journal *j, struct copy_scan *best, const struct copy_scan *other)
{
    best->content.size = best->end;
    int status = journal_write_new(j, &best->content);
    return status == ERR_NO_SPACE && other->copy->file != NULL
               ? copy_overwrite(other->copy, &best->content, best->end)
               : status;
}

/* Makes both copies identical and durable. If the disk is too full for that, the next flush writes new files,
 * and no put becomes durable until it succeeds. */
static int journal_reconcile_copies(struct journal *j, struct copy_scan *best, const struct copy_scan *other)
{
    int status = scan_rewrite(best);

    if (status == 0)
        status = is_same(best, other) ? scan_rewrite(other) : scan_replace(j, best, other);
    if (status != ERR_NO_SPACE)
        return status;
    j->outdated = true;
    return 0;
}

static void log_restoring(const struct journal *j, const struct copy_scan *f)
{
    LOG(j->options.logger, LOG_WARN, "journal: restoring a corrupt or missing copy from the other copy",
        "file=%s cause=\"%s\"", f->copy->path, f->problem);
}

static int journal_resume(struct journal *j, struct copy_scan *best, const struct copy_scan *other)
{
    int status = scan_replay(best, j);

    j->id = best->header.id;
    j->position = best->end;
    last_page_add(&j->last_page, best->content.data, (size_t)best->end);
    j->next_frame_number = best->next_frame_number;
    j->outdated = best->header.owner != j->options.owner;
    if (best->is_merged)
        log_restoring(j, best);
    if (other->status != 0)
        log_restoring(j, other);
    else if (other->status == 0 && other->next_frame_number < best->next_frame_number)
        LOG(j->options.logger, LOG_WARN,
            "journal: restoring a copy that lacks the last frame from the other copy",
            "file=%s position=%" PRIu64, other->copy->path, other->end);
    /* A crash while the journal is created leaves only the first copy, without any frame. */
    if (other->status != 0 && (other->status != ERR_NOT_FOUND || best->end > JOURNAL_HEADER_SIZE))
        corruption_note(j->options.env, CORRUPTION_REPAIRED, "a copy of the journal", other->copy->path);
    return status != 0 ? status : journal_reconcile_copies(j, best, other);
}

int journal_recover(struct journal *j, struct error *error)
{
    struct copy_scan scan[JOURNAL_COPIES] = {{0}};
    int status;

    for (unsigned i = 0; i < JOURNAL_COPIES; i++) {
        scan[i].copy = &j->copies[i];
        scan[i].status = scan_load(&scan[i]);
    }

    struct copy_scan *best = choose_copy(scan);
    bool is_new = scan[0].status == ERR_NOT_FOUND && scan[1].status == ERR_NOT_FOUND;
    if (best == NULL && !is_new) {
        status = report_unusable(scan, error);
    } else {
        status = best != NULL ? journal_resume(j, best, &scan[best == &scan[0]]) : journal_create_files(j);
        if (status != 0)
            error_set(error, status, "cannot open journal %s: %s", j->options.path, error_text(status));
    }

    for (unsigned i = 0; i < JOURNAL_COPIES; i++)
        bytes_close(&scan[i].content);
    return status;
}
