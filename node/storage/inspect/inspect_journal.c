/* Inspects journal files and compares the two copies. */
#include "node/storage/inspect/inspect_internal.h"
#include "node/storage/journal/journal.h"
#include "node/storage/journal/journal_format.h"
#include "node/storage/small_file.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

const char *inspect_journal_type_name(enum inspect_journal_type type)
{
    switch (type) {
    case INSPECT_JOURNAL_HARD_STATE:
        return "hard_state";
    case INSPECT_JOURNAL_SNAPSHOT:
        return "snapshot";
    case INSPECT_JOURNAL_DURABLE_INDEX:
        return "durable_index";
    case INSPECT_JOURNAL_CORRUPT:
        return "corrupt";
    case INSPECT_JOURNAL_DELETE:
        return "delete";
    case INSPECT_JOURNAL_FETCHED:
        return "fetched";
    case INSPECT_JOURNAL_COMMIT:
        return "commit";
    case INSPECT_JOURNAL_MARK:
        return "mark";
    case INSPECT_JOURNAL_CLEANING:
        return "cleaning";
    case INSPECT_JOURNAL_INCARNATION:
        return "incarnation";
    case INSPECT_JOURNAL_WAL:
        return "wal";
    case INSPECT_JOURNAL_MEMBERS:
        return "members";
    case INSPECT_JOURNAL_SCRUB:
        return "scrub";
    case INSPECT_JOURNAL_DOUBT:
        return "doubt";
    case INSPECT_JOURNAL_CUT:
        return "cut";
    case INSPECT_JOURNAL_CORRUPTION_TIME:
        return "corruption_time";
    case INSPECT_JOURNAL_HOLDING:
        return "holding";
    case INSPECT_JOURNAL_ERASURE_TIME:
        return "erasure_time";
    }
    return "unknown";
}

static const char *mark_name(uint64_t mark)
{
    static const char *const names[] = {[JOURNAL_MARK_NONE] = "none",
                                        [JOURNAL_MARK_CONTRADICTED] = "contradicted",
                                        [JOURNAL_MARK_BOOTSTRAP] = "force_bootstrap",
                                        [JOURNAL_MARK_RECOVER] = "force_recover",
                                        [JOURNAL_MARK_WAL_DAMAGED] = "wal_damaged",
                                        [JOURNAL_MARK_WAL_LOSS] = "wal_loss"};

    if (mark == JOURNAL_MUST_SKIP)
        return "must_skip";
    mark &= ~(uint64_t)JOURNAL_MUST_SKIP;
    return mark < sizeof(names) / sizeof(names[0]) ? names[mark] : "unknown";
}

/* ---- the state of the replicas ---- */

struct inspect_replica *inspect_find_replica(const struct inspect *in, uint64_t raft_group_id)
{
    struct inspect_replica *replica;

    HASH_FIND(hh, in->replicas, &raft_group_id, sizeof(raft_group_id), replica);
    return replica;
}

static struct inspect_replica *replica_of(struct inspect *in, uint64_t raft_group_id)
{
    struct inspect_replica *replica = inspect_find_replica(in, raft_group_id);

    if (replica == NULL) {
        replica = memory_zalloc(sizeof(*replica));
        replica->raft_group_id = raft_group_id;
        HASH_ADD(hh, in->replicas, raft_group_id, sizeof(replica->raft_group_id), replica);
    }
    return replica;
}

void inspect_free_replicas(struct inspect *in)
{
    struct inspect_replica *replica, *next;

    HASH_ITER (hh, in->replicas, replica, next) {
        HASH_DEL(in->replicas, replica);
        free(replica->ranges);
        free(replica);
    }
}

static void apply_record(struct inspect *in, const struct inspect_journal_record *r)
{
    if (r->type == INSPECT_JOURNAL_DURABLE_INDEX || r->type == INSPECT_JOURNAL_DELETE)
        replica_of(in, r->raft_group_id)->durable_index = r->recorded_durable_index;
    if (r->type == INSPECT_JOURNAL_INCARNATION || r->type == INSPECT_JOURNAL_DELETE)
        replica_of(in, r->raft_group_id)->wal_incarnation = r->wal_incarnation;
    if (r->type == INSPECT_JOURNAL_WAL)
        in->wal = r->wal;
}

/* ---- records ---- */

static void show_record(struct inspect *in, const char *path, uint64_t position, uint64_t frame,
                        const struct journal_record *r)
{
    struct inspect_journal_record shown = {.path = path,
                                           .position = position,
                                           .frame = frame,
                                           .type = (enum inspect_journal_type)r->type,
                                           .raft_group_id = r->raft_group_id};

    shown.term = r->type == JOURNAL_HARD_STATE ? r->numbers[0] : 0;
    shown.vote = r->type == JOURNAL_HARD_STATE ? r->numbers[1] : 0;
    shown.recorded_durable_index = r->type == JOURNAL_DURABLE_INDEX ? r->numbers[0] : 0;
    shown.corrupt = r->type == JOURNAL_CORRUPT && r->numbers[0] != 0;
    shown.wiped = r->type == JOURNAL_CORRUPT && (r->numbers[0] & JOURNAL_IS_WIPED) != 0;
    shown.known_end_term = r->type == JOURNAL_CORRUPT ? r->numbers[1] : 0;
    shown.known_end_index = r->type == JOURNAL_CORRUPT ? r->numbers[2] : 0;
    shown.is_frozen = r->type == JOURNAL_CORRUPT && (r->numbers[0] & JOURNAL_IS_FROZEN) != 0;
    shown.fetched_from = r->type == JOURNAL_FETCHED ? r->numbers[0] : 0;
    shown.commit_index = r->type == JOURNAL_COMMIT ? r->numbers[0] : 0;
    shown.commit_term = r->type == JOURNAL_COMMIT ? r->numbers[1] : 0;
    shown.mark = r->type == JOURNAL_MARK ? mark_name(r->numbers[0]) : NULL;
    shown.wal_incarnation = r->type == JOURNAL_INCARNATION ? r->numbers[0] : 0;
    if (r->type == JOURNAL_WAL)
        shown.wal = journal_wal_of(r);
    if (r->type == JOURNAL_MEMBERS)
        shown.members = journal_members_of(r);
    if (r->type == JOURNAL_DOUBT) {
        shown.doubt_term = r->numbers[0];
        shown.doubt_index = r->numbers[1];
        shown.synced_index = r->numbers[2];
    }
    if (r->type == JOURNAL_CLEANING) {
        shown.cleaned_offset = (int64_t)r->numbers[0];
        shown.horizon_offset = (int64_t)r->numbers[1];
        shown.purged_offset = (int64_t)r->numbers[2];
    }
    if (r->type == JOURNAL_SNAPSHOT) {
        shown.snapshot = r->payload;
        shown.snapshot_size = r->payload_size;
    }
    in->summary->journal_records++;
    if (in->callbacks->journal_record != NULL)
        in->callbacks->journal_record(in->data, &shown);
    apply_record(in, &shown);
}

/* Reports all frames except those that end within the first `skip` bytes, and then checks the rest of the
 * file. Returns 0 or ERR_UNSUPPORTED_VERSION. */
static int show_frames(struct inspect *in, const char *path, const struct bytes *content,
                       const struct journal_header *header, size_t skip)
{
    uint64_t next_frame_number = header->first_frame_number;
    size_t at = JOURNAL_HEADER_SIZE;
    struct journal_record record;
    struct reader body;
    uint64_t frame;
    int result = 0;

    while (journal_frame_decode(content->data + at, content->size - at, header->id, &frame, &body) == 0) {
        size_t size = JOURNAL_FRAME_HEADER_SIZE + reader_left(&body);
        bool shown = at + size > skip;
        if (shown && frame != next_frame_number)
            inspect_problem(in, INSPECT_CORRUPTION, path, at, "found frame %" PRIu64 ", expected %" PRIu64,
                            frame, next_frame_number);
        while (shown && (result = journal_record_decode(&body, &record)) == 1)
            show_record(in, path, at, frame, &record);
        if (result == ERR_UNSUPPORTED_VERSION)
            return inspect_failed(in, result, path);
        if (shown && result < 0)
            inspect_problem(in, INSPECT_CORRUPTION, path, at, "a record in this frame cannot be decoded");
        in->summary->bytes += shown ? size : 0;
        next_frame_number = frame + 1;
        at += size;
    }
    int64_t valid = journal_find_frame(content->data, content->size, at, header->id, next_frame_number);
    size_t used = content->size;
    while (used > at && content->data[used - 1] == 0)
        used--;
    if (valid >= 0)
        inspect_problem(in, INSPECT_CORRUPTION, path, at,
                        "the journal is corrupt here; valid data follows at byte %" PRId64, valid);
    else if (used > at)
        inspect_problem(in, INSPECT_NOTE, path, at,
                        "%zu bytes of an unfinished write, which the node will discard", used - at);
    return 0;
}

/* ---- files ---- */

/* Returns the position of the first differing byte. Bytes past the end of a file count as zeros, like
 * preallocated space. */
static size_t first_difference(const struct bytes *a, const struct bytes *b)
{
    size_t size = a->size > b->size ? a->size : b->size;
    size_t at = 0;

    while (at < size && (at < a->size ? a->data[at] : 0) == (at < b->size ? b->data[at] : 0))
        at++;
    return at;
}

struct journal_file {
    char path[FORMAT_PATH_MAX];
    struct bytes content;
};

/* Reports one journal copy. If `first` was already reported, only the part that differs from it is
 * reported. Returns 0 or ERR_UNSUPPORTED_VERSION. */
static int show_journal(struct inspect *in, const struct journal_file *f, const struct journal_file *first)
{
    struct journal_header header;
    struct inspect_journal shown = {f->path, NULL};
    size_t same = first != NULL ? first_difference(&f->content, &first->content) : 0;

    if (first != NULL && same >= f->content.size && same >= first->content.size)
        shown.same_as = first->path;
    if (in->callbacks->journal != NULL)
        in->callbacks->journal(in->data, &shown);
    if (shown.same_as != NULL)
        return 0;
    if (first != NULL)
        inspect_problem(in, INSPECT_NOTE, f->path, same,
                        "the journal's copies differ from here on: one may lack the last frame, and the node "
                        "reconciles them when it starts");
    int status = journal_header_decode(f->content.data, f->content.size, &header);
    if (status == 0)
        return show_frames(in, f->path, &f->content, &header, same);
    if (status == ERR_UNSUPPORTED_VERSION)
        return inspect_failed(in, status, f->path);
    inspect_problem(in, INSPECT_CORRUPTION, f->path, 0,
                    "the journal's header is corrupt, or this is not a journal");
    return 0;
}

static int read_journal(struct inspect *in, struct journal_file *f)
{
    int status = small_file_read(in->env, f->path, journal_read_max(in->env), &f->content);
    return status != 0 && status != ERR_NOT_FOUND ? inspect_failed(in, status, f->path) : status;
}

int inspect_journal(struct inspect *in, const char *path)
{
    struct journal_file f;

    snprintf(f.path, sizeof(f.path), "%s", path);
    bytes_init(&f.content);
    int status = read_journal(in, &f);
    if (status == 0)
        status = show_journal(in, &f, NULL);
    bytes_close(&f.content);
    return status;
}

int inspect_journals(struct inspect *in, const char *directory)
{
    struct journal_file files[JOURNAL_COPIES];
    const struct journal_file *first = NULL;
    char name[16];
    int status = 0;

    for (unsigned i = 0; i < JOURNAL_COPIES; i++)
        bytes_init(&files[i].content);
    for (unsigned i = 0; i < JOURNAL_COPIES && status == 0; i++) {
        struct journal_file *f = &files[i];
        snprintf(name, sizeof(name), "journal%s", journal_copy_suffix[i]);
        format_path(f->path, directory, name);
        status = read_journal(in, f);
        if (status == ERR_NOT_FOUND) {
            inspect_problem(in, INSPECT_NOTE, f->path, 0,
                            "the file is missing: either nothing was ever stored here, or the node will "
                            "restore it from the other copy");
            status = 0;
        } else if (status == 0) {
            status = show_journal(in, f, first);
            first = f;
        }
    }
    for (unsigned i = 0; i < JOURNAL_COPIES; i++)
        bytes_close(&files[i].content);
    return status;
}

bool inspect_wal_is_needed(struct env *env, const char *directory)
{
    const struct inspect_callbacks callbacks = {0};
    struct inspect_summary summary = {0};
    struct inspect in = {.env = env, .callbacks = &callbacks, .summary = &summary};

    bool is_needed = inspect_journals(&in, directory) != 0 || summary.corruptions > 0;
    for (const struct inspect_replica *replica = in.replicas; replica != NULL; replica = replica->hh.next)
        is_needed |= replica->wal_incarnation != 0;
    inspect_free_replicas(&in);
    return is_needed;
}
