/* Injects the faults of the write-ahead log: power losses at chosen moments, bad syncs and corruption. */
#include "node/storage/journal/journal_internal.h"
#include "node/storage/log/log_internal.h"
#include "node/storage/wal/wal_internal.h"
#include "node/storage/wal/wal_scan.h"
#include "tests/sim/faults/nemesis_internal.h"
#include <inttypes.h>

static void report(const struct nemesis *n, const struct sim_node *node, const char *counter)
{
    if (n->verbose)
        fprintf(stderr, "[%7" PRIu64 " ms] %s, node %u\n", sim_now_ns(n->sim) / MS, counter, node->id);
    counters_add(n->counters, counter, 1);
}

/* The bytes of one of a WAL's files, which with several cores are a region of the shared file. */
struct place {
    char path[FORMAT_PATH_MAX];
    uint64_t offset;
};

static struct place place_of(const struct sim_node *node, const char *directory, uint64_t number)
{
    struct place place = {.offset = 0};
    struct wal_region region;
    char plain[FORMAT_PATH_MAX];
    wal_file_path(plain, directory, number);
    wal_file_path(place.path, directory, number);
    if (node->node->wal->options.shared != NULL &&
        wal_pointer_read(sim_host_env(node->host), plain, &region) == 0) {
        wal_shared_path(place.path, plain, region.core);
        place.offset = region.offset;
    }
    return place;
}

/* ---- power losses ---- */

void nemesis_crash_in_checkpoint(struct nemesis *n, struct sim_node *v)
{
    n->wal.crashes_in_checkpoint = v;
}

static void find_checkpoint(void *data, struct sim_node *node, struct raft_group *g, struct partition *p)
{
    const struct log *log = raft_group_log(g);
    (void)node, (void)p;
    *(bool *)data |= log != NULL && log->flush_kind == FLUSH_CHECKPOINT;
}

static void interrupt_checkpoint(struct nemesis *n, struct sim_node *node)
{
    bool is_running = false;
    if (!list_empty(&node->node->wal->due_pins))
        cluster_each_group(node, find_checkpoint, &is_running);
    if (!is_running || nemesis_draw(n, 2) == 0)
        return;
    n->wal.crashes_in_checkpoint = NULL;
    report(n, node, "wal_crashes_in_checkpoint");
    cluster_crash(node, nemesis_draw_down_ns(n));
}

void nemesis_crash_in_roll(struct nemesis *n, struct sim_node *v)
{
    n->wal.crashes_in_roll = v;
    n->wal.tears_roll = nemesis_draw(n, 2) == 0;
}

struct roll_search {
    bool is_in_frame, is_in_background;
};

static void find_roll(void *data, struct sim_node *node, struct raft_group *g, struct partition *p)
{
    struct roll_search *s = data;
    const struct log *log = raft_group_log(g);
    (void)node, (void)p;
    if (log == NULL)
        return;
    s->is_in_background |= log->wal.file_changes > 0;
    LIST_FOR_EACH (op, &log->wal.logging)
        s->is_in_frame |= op != list_first(&log->wal.logging) &&
                          LIST_ITEM(op, struct log_operation, node)->kind == OPERATION_SEAL;
}

static void interrupt_roll(struct nemesis *n, struct sim_node *node)
{
    struct roll_search s = {false, false};
    cluster_each_group(node, find_roll, &s);
    if (!s.is_in_frame && (n->wal.tears_roll || !s.is_in_background || nemesis_draw(n, 4) != 0))
        return;
    n->wal.crashes_in_roll = NULL;
    report(n, node, s.is_in_frame ? "wal_crashes_in_frame_of_roll" : "wal_crashes_in_roll");
    node->interrupted_starts = nemesis_draw(n, 4) == 0;
    cluster_crash(node, nemesis_draw_down_ns(n));
}

void nemesis_crash_in_replay(struct nemesis *n, struct sim_node *v)
{
    counters_add(n->counters, "wal_crashes_in_replay", wal_has_pins(v->node->wal));
    v->interrupted_starts = 1 + (unsigned)nemesis_draw(n, 3);
    cluster_crash(v, nemesis_draw_down_ns(n));
}

/* ---- slow and failed syncs ---- */

struct pinned_log {
    struct nemesis *nemesis;
    unsigned seen;
    const struct log *log;
};

static void choose_pinned_log(void *data, struct sim_node *node, struct raft_group *g, struct partition *p)
{
    struct pinned_log *c = data;
    const struct log *log = raft_group_log(g);
    (void)node, (void)p;
    if (log != NULL && log->wal.client.pinned_frame != 0 && log_active(log) != NULL &&
        nemesis_draw(c->nemesis, ++c->seen) == 0)
        c->log = log;
}

/* Chooses a segment that needs a checkpoint. Returns false if there is none. */
static bool choose_pinned_segment(struct nemesis *n, struct sim_node *node, char path[FORMAT_PATH_MAX])
{
    struct pinned_log c = {.nemesis = n};
    if (cluster_node_is_up(node))
        cluster_each_group(node, choose_pinned_log, &c);
    if (c.log != NULL)
        format_segment_path(path, c.log->directory, log_active(c.log)->header.base_index, ".log");
    return c.log != NULL;
}

/* A disk that is slow as a whole also slows down the frames, so its WAL does not fill up. */
void nemesis_stall_checkpoint(struct nemesis *n, struct sim_node *v)
{
    enum { STALL_MAX_MS = 3000 };
    char path[FORMAT_PATH_MAX];
    if (choose_pinned_segment(n, v, path))
        sim_disk_stall_next_sync(v->host, path, nemesis_draw(n, STALL_MAX_MS) * MS);
}

/* Fails one sync, either of the WAL or of a segment whose only durable copy is in the WAL. At a rate of
 * failures for the whole disk, the node would mostly stop before its next checkpoint. */
void nemesis_fail_wal_sync(struct nemesis *n, struct sim_node *v)
{
    struct sim_node *node = nemesis_faulty_disk(n, v);
    char path[FORMAT_PATH_MAX];
    if (!choose_pinned_segment(n, node, path))
        return;
    if (nemesis_draw(n, 3) == 0)
        snprintf(path, sizeof(path), "%s",
                 place_of(node, node->node->wal->directory, node->node->wal->writer.frame.file).path);
    sim_disk_fail_next_sync(node->host, path);
}

/* ---- the fault budget ---- */

static void track_recorded_frame(struct wal_faults *f, const struct sim_node *node)
{
    const struct journal *journal = node->node->journal;
    if (f->incarnation != node->incarnation) {
        f->incarnation = node->incarnation;
        f->recorded_frame = f->next_frame = f->journal_sequence = 0;
    }
    /* Before the first frame, the journal still has the numbers of the previous process. */
    if (node->node->wal->writer.frame.file == 0 || journal_durable(journal) < f->journal_sequence)
        return;
    f->recorded_frame = f->next_frame;
    f->next_frame = journal_get_wal(journal).synced_frame;
    f->journal_sequence = journal->sequence;
}

struct replica_search {
    struct sim_node *node;
    bool is_irreplaceable;
};

static void find_irreplaceable(void *data, uint64_t raft_group_id)
{
    struct replica_search *s = data;
    struct journal_group state;
    unsigned replicas = 0;
    journal_get(s->node->node->journal, raft_group_id, &state);
    if (state.wal_incarnation == 0)
        return;
    const struct partition *p = broker_partition(s->node->node->broker, raft_group_id);
    if (p != NULL && partition_group(p) != NULL)
        raft_group_voters(partition_group(p), &replicas);
    s->is_irreplaceable |= replicas < 3;
}

/* After nemesis_corrupt_pair, a third replica may need the vote of a corrupt one, which a replica with an
 * unknown end withholds. */
bool nemesis_wal_is_expendable(struct nemesis *n, struct sim_node *node)
{
    struct replica_search s = {.node = node};
    if (n->pair_corrupted || !cluster_node_is_up(node) || !wal_has_pins(node->node->wal) ||
        journal_durable(node->node->journal) < wal_fence_sequence(node->node->wal))
        return false;
    journal_each(node->node->journal, find_irreplaceable, &s);
    return !s.is_irreplaceable;
}

/* The WAL's state is copied, because the process ends before the corruption. */
struct wal_target {
    struct nemesis *nemesis;
    struct sim_node *node;
    char directory[FORMAT_PATH_MAX];
    struct journal_wal state;
    uint64_t oldest_file; /* It may be a spare one. */
    /* Recovery would take a later frame for a torn one, as it would the last flush of a segment. */
    uint64_t last_detectable;
    uint64_t visited, count;
    struct wal_frame frame, other;                 /* Two random detectable frames, if `count` is not 0. */
    struct place place, other_place, oldest_place; /* Of their files, and of the oldest one. */
    struct wal_frame last; /* The newest synced frame, which may look like a torn one. */
    struct place last_place;
    bool is_region;
};

static bool select_all(void *data, const struct wal_record *record)
{
    (void)data, (void)record;
    return true;
}

static int sample_frame(void *data, const struct wal_frame *frame, const struct wal_record *record,
                        const unsigned char *bytes)
{
    struct wal_target *t = data;
    (void)record, (void)bytes;
    t->last = *frame;
    if (frame->number == t->visited || frame->number > t->last_detectable)
        return 0;
    t->visited = frame->number;
    t->count++;
    /* An old frame is rarely the only durable copy of an entry, so the choice favors the newest ones. */
    if (nemesis_draw(t->nemesis, t->count < 8 ? t->count : 8) == 0)
        t->frame = *frame;
    if (nemesis_draw(t->nemesis, t->count) == 0)
        t->other = *frame;
    return 0;
}

static void find_target(struct wal_target *t, struct nemesis *n, struct sim_node *node)
{
    const struct wal *w = node->node->wal;
    track_recorded_frame(&n->wal, node);
    *t = (struct wal_target){
        .nemesis = n, .node = node, .state = w->state, .oldest_file = w->files.first_spare};
    snprintf(t->directory, sizeof(t->directory), "%s", w->directory);
    t->last_detectable = w->state.synced_frame - (n->wal.recorded_frame < w->state.synced_frame);
    struct wal_scan scan = {.env = sim_host_env(node->host),
                            .directory = t->directory,
                            .state = w->state,
                            .is_live = true,
                            .selects = select_all,
                            .visit = sample_frame,
                            .data = t};
    /* After a read error, the frame that proves the target to be complete may be unreadable too. */
    if (wal_scan_run(&scan) != 0 || scan.problem_count > 0)
        t->count = 0;
    if (t->count == 0)
        return;
    t->place = place_of(node, t->directory, t->frame.file);
    t->other_place = place_of(node, t->directory, t->other.file);
    t->last_place = place_of(node, t->directory, t->last.file);
    t->oldest_place = place_of(node, t->directory, t->oldest_file);
    t->is_region = w->options.shared != NULL;
}

/* ---- corruption ---- */

/* These return the name of their counter, or NULL if they have changed nothing. */

static uint64_t size_of(const struct wal_frame *frame)
{
    return wal_frame_end(frame) - frame->position;
}

static const char *flip_bit(const struct wal_target *t)
{
    uint64_t position = t->frame.position + nemesis_draw(t->nemesis, size_of(&t->frame));
    return sim_disk_flip(t->node->host, t->place.path, t->place.offset + position) == 0 ? "wal_bits_flipped"
                                                                                        : NULL;
}

static const char *flip_last_write(const struct wal_target *t)
{
    uint64_t position = wal_frame_bytes_position(&t->last) + nemesis_draw(t->nemesis, t->last.record_bytes);
    return sim_disk_flip(t->node->host, t->last_place.path, t->last_place.offset + position) == 0
               ? "wal_last_writes_flipped"
               : NULL;
}

/* Replaces the whole frame, or some of its sectors. */
static int overwrite(const struct wal_target *t, const char *from, uint64_t from_position)
{
    uint64_t sectors = size_of(&t->frame) / WAL_ALIGNMENT, first = 0;
    if (nemesis_draw(t->nemesis, 2) == 0) {
        first = nemesis_draw(t->nemesis, sectors);
        sectors = 1 + nemesis_draw(t->nemesis, sectors - first);
    }
    return sim_disk_overwrite(t->node->host, t->place.path,
                              t->place.offset + t->frame.position + first * WAL_ALIGNMENT,
                              (size_t)(sectors * WAL_ALIGNMENT), from, from_position + first * WAL_ALIGNMENT);
}

/* A lost write leaves zeros in a new file, and old frames at their correct positions in a recycled one. The
 * oldest file stands in for that content. */
static const char *lose_write(const struct wal_target *t)
{
    bool is_recycled = t->oldest_file < t->frame.file && nemesis_draw(t->nemesis, 4) != 0;
    if (overwrite(t, is_recycled ? t->oldest_place.path : NULL, t->oldest_place.offset + t->frame.position) !=
        0)
        return NULL;
    return is_recycled ? "wal_stale_frames_kept" : "wal_writes_lost";
}

static const char *misdirect_write(const struct wal_target *t)
{
    if (t->other.number == t->frame.number ||
        overwrite(t, t->other_place.path, t->other_place.offset + t->other.position) != 0)
        return NULL;
    return "wal_writes_misdirected";
}

/* Loses a frame and all later ones in its file. If those are the last, only the journal reveals the loss. */
static const char *lose_tail(const struct wal_target *t)
{
    const struct wal_frame *from = &t->other;
    if (from->number > t->nemesis->wal.recorded_frame)
        return lose_write(t);
    size_t size = (size_t)(t->state.file_bytes - from->position);
    return sim_disk_overwrite(t->node->host, t->other_place.path, t->other_place.offset + from->position,
                              size, NULL, 0) == 0
               ? "wal_tails_lost"
               : NULL;
}

/* A region loses its pointer. The loss of the shared file would exceed the fault budget of one node. */
static const char *lose_file(const struct wal_target *t)
{
    char path[FORMAT_PATH_MAX];
    format_segment_path(path, t->directory, t->frame.file, t->is_region ? WAL_POINTER_SUFFIX : ".wal");
    return sim_disk_lose_file(t->node->host, path) == 0 ? "wal_files_lost" : NULL;
}

static const char *truncate_file(const struct wal_target *t)
{
    if (t->is_region)
        return lose_file(t);
    uint64_t size = t->frame.position;
    if (nemesis_draw(t->nemesis, 2) == 0)
        size = nemesis_draw(t->nemesis, t->state.file_bytes);
    return sim_disk_corrupt(t->node->host, t->place.path, size, SIM_TRUNCATED_FILE) == 0
               ? "wal_files_truncated"
               : NULL;
}

bool nemesis_damage_wal(struct nemesis *n, struct sim_node *node, uint64_t down_ns)
{
    static const char *(*const damages[])(const struct wal_target *t) = {
        flip_bit, flip_bit, lose_write, lose_write, misdirect_write, lose_tail, truncate_file, lose_file};
    struct wal_target t;
    find_target(&t, n, node);
    if (t.count == 0)
        return false;
    if (nemesis_draw(n, 4) == 0)
        cluster_kill(node, down_ns);
    else
        cluster_crash(node, down_ns);
    node->interrupted_starts = nemesis_draw(n, 4) == 0;
    /* A doubtful replica counts as intact, and only a targeted fault delays the next one until its repair. */
    const char *counter = n->targeted.node != NULL && nemesis_draw(n, 3) == 0
                              ? flip_last_write(&t)
                              : damages[nemesis_draw(n, sizeof(damages) / sizeof(damages[0]))](&t);
    if (counter != NULL)
        report(n, node, counter);
    return true;
}

void nemesis_corrupt_wal(struct nemesis *n, struct sim_node *v)
{
    (void)nemesis_faulty_disk(n, v);
    n->wal.awaits_corruption = true;
}

void nemesis_step_wal(struct nemesis *n)
{
    if (n->faulty_disk != NULL && cluster_node_is_up(n->faulty_disk))
        track_recorded_frame(&n->wal, n->faulty_disk);
    if (n->wal.crashes_in_checkpoint != NULL && cluster_node_is_up(n->wal.crashes_in_checkpoint))
        interrupt_checkpoint(n, n->wal.crashes_in_checkpoint);
    if (n->wal.crashes_in_roll != NULL && cluster_node_is_up(n->wal.crashes_in_roll))
        interrupt_roll(n, n->wal.crashes_in_roll);
    /* Each attempt may read the whole WAL, so most steps make none. */
    if (n->wal.awaits_corruption && nemesis_draw(n, 16) == 0 && nemesis_inject_wal_corruption(n))
        n->wal.awaits_corruption = false;
}
