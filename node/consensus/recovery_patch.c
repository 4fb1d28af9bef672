/* Fetches the entries of a hole, and decides what happens if no replica has them. */
#include "node/consensus/recovery_patch.h"
#include "node/consensus/raft_group_internal.h"
#include "node/consensus/recovery_adoption.h"
#include "node/consensus/recovery_set_aside.h"
#include "node/env/sabotage.h"
#include "node/storage/log/log_cleaning.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <stdlib.h>

enum {
    TIMEOUT_MS = 1000, /* Readers wait for it. */
    ALARM_MS = 30000,
};

/* What the other replicas have said about the first entry that is still needed. */
struct tally {
    unsigned asked;      /* Number of members, with the leader as the last one. */
    uint32_t silent;     /* A voter that may have the entry, or 0. */
    unsigned never_had;  /* Number of voters that have certainly not acknowledged it. */
    bool is_replaceable; /* One has every committed entry, but not this one in a form that fits. */
    bool is_elsewhere;   /* One has the entry, but this log cannot take it. */
    bool is_applied;     /* The snapshot of one covers it. */
    bool is_deleted;
    bool can_refill;       /* One that has deleted the entry has every committed one after it. */
    uint32_t refiller;     /* The last one that has every committed entry, or 0. */
    uint64_t refill_index; /* Its commit index. */
    /* The newest snapshot that covers the entry and that this replica may adopt, or zeros. */
    uint32_t snapshot_peer;
    uint64_t snapshot_index;
    /* The first later entry that one of them may have, unless the index is LOG_HOLE_UNKNOWN. */
    uint64_t next_index, term_before_next;
    int64_t next_offset;
};

struct patch_fetch {
    struct peer_pull pull;
    struct raft_group *group;
    struct tally tally;
    uint32_t peer;
    struct adoption adoption;
    struct env_task task;
    struct journal_wait wait;
};

/* ---- the stopped replica ---- */

struct snapshot_position patch_snapshot_position(const struct raft_group *g)
{
    struct snapshot_position position = {0};
    struct journal_group state;
    journal_get(g->consensus->options.journal, g->id, &state);
    Flotilla__SnapshotRecord *record =
        flotilla__snapshot_record__unpack(NULL, state.snapshot.size, state.snapshot.data);
    if (record != NULL)
        position = (struct snapshot_position){record->index, record->term, record->next_offset};
    flotilla__snapshot_record__free_unpacked(record, NULL);
    return position;
}

static bool is_fetched(const struct raft_group *g, const struct log_hole *hole)
{
    return g->fetched.from_index != 0 && hole->first_index >= g->fetched.from_index;
}

uint64_t patch_blocking_index(const struct raft_group *g)
{
    struct log_hole hole;
    if (!log_next_hole(g->log, 0, &hole))
        return 0;
    uint64_t index = log_is_blocked(g->log) ? log_last_index(g->log) : patch_snapshot_position(g).index;
    if (!log_next_hole(g->log, index + 1, &hole))
        return 0;
    return log_is_blocked(g->log) || !is_fetched(g, &hole) ? hole.first_index : 0;
}

void patch_stop_replica(struct raft_group *g, const struct log_recovery *recovery)
{
    g->patching.end_term = recovery != NULL ? recovery->known_end_term : log_last_term(g->log);
    g->patching.end_index = recovery != NULL ? recovery->known_end_index : log_last_index(g->log);
    sm_move(&g->states.activity, ACTIVITY_AWAITING_PATCH);
}

static void reopen(struct raft_group *g)
{
    raft_group_fail(g, RAFT_GROUP_PATCHED, "the replica restarts to complete a repair of its log");
}

void patch_note_filled(void *group, bool needs_reopening)
{
    struct raft_group *g = group;
    g->consensus->counts.patches++;
    if (needs_reopening || (raft_group_awaits_patch(g) && patch_blocking_index(g) == 0))
        reopen(g);
}

int patch_describe_hole(struct log_hole hole, uint64_t index, Flotilla__PatchSource *source)
{
    if (hole.has_copy)
        return ERR_NOT_READY;
    /* The patch of the earlier entries may yet lead to an intact copy of this one. */
    if (hole.island.position != 0 && index > max_u64(hole.first_index, hole.island.searched_index))
        return ERR_NOT_READY;

    hole = log_hole_first_run(hole);
    source->hole_end_offset = hole.end_offset;
    if (hole.end_index == LOG_HOLE_UNKNOWN)
        return hole.first_index == index || hole.end_offset < 0 ? ERR_CORRUPT : ERR_NOT_READY;
    source->hole_end_index = hole.end_index;
    source->hole_last_term = hole.last_term;
    return ERR_CORRUPT;
}

int patch_describe_source(const struct raft_group *g, uint64_t index, Flotilla__PatchSource *source)
{
    struct journal_group state;
    struct log_hole hole;
    journal_get(g->consensus->options.journal, g->id, &state);
    source->snapshot_index = patch_snapshot_position(g).index;
    source->commit_index = max_u64(source->snapshot_index, state.commit_index);
    source->last_index = log_last_index(g->log);
    source->last_term = log_last_term(g->log);
    source->highest_index = repair_highest_index(g);
    if (raft_group_is_running(g)) {
        source->commit_index = max_u64(source->commit_index, libraft_commit_index(g->libraft));
        source->last_index = libraft_last_index(g->libraft);
        source->last_term = libraft_term_at(g->libraft, source->last_index);
        source->is_whole =
            !repair_is_pending(g) && raft_group_joined(g) && !log_next_hole(g->log, index, &hole);
        source->is_leader = raft_group_is_ready_leader(g);
    }
    if (raft_group_awaits_patch(g) && g->patching.end_index != 0 && index > g->patching.end_index)
        return 0;
    if (!log_next_hole(g->log, index, &hole))
        return log_is_blocked(g->log) ? ERR_NOT_READY : 0;
    if (hole.first_index > index)
        return 0;
    return patch_describe_hole(hole, index, source);
}

/* ---- an attempt ---- */

static void fetch_free(struct patch_fetch *f)
{
    struct raft_group *g = f->group;
    pull_stop(&g->consensus->peers, &f->pull);
    adoption_close(&f->adoption);
    env_task_stop(raft_group_env(g), &f->task);
    journal_wait_stop(&f->wait);
    g->patching.fetch = NULL;
    free(f);
}

void patch_fetch_abort(struct raft_group *g)
{
    if (g->patching.fetch == NULL)
        return;
    fetch_free(g->patching.fetch);
    log_patch_abort(g->log);
}

static void on_next_entry(struct env_task *task);

static void seek_next_entry(struct patch_fetch *f)
{
    f->tally = (struct tally){.next_index = LOG_HOLE_UNKNOWN};
    env_defer(raft_group_env(f->group), &f->task, on_next_entry);
}

/* Returns false if the log rejects the batches. Otherwise `f` may have been freed. */
static bool offer(struct patch_fetch *f, const struct log_patch_offer *batches)
{
    int result = log_patch_offer(f->group->log, batches);
    if (result == 0)
        fetch_free(f);
    else if (result == 1)
        seek_next_entry(f);
    return result >= 0;
}

/* Returns true if a patch can tell where the hole ends. */
static bool has_end(const struct log_hole *hole)
{
    return hole->end_index != LOG_HOLE_UNKNOWN || hole->end_offset >= 0;
}

/* Of a hole after which no entry has a known offset. */
static bool is_tail(const struct log_hole *hole)
{
    return hole->end_offset < 0;
}

/* ---- truncating ---- */

static void on_marked(struct journal_wait *wait, int status)
{
    struct raft_group *g = container_of(wait, struct patch_fetch, wait)->group;
    patch_fetch_abort(g);
    if (status == 0)
        log_truncate_suffix(g->log, patch_blocking_index(g));
    reopen(g);
}

/* The replica is marked as corrupt first, which restricts its votes. Recovery does both for a blocked log. */
static void truncate_at_hole(struct patch_fetch *f)
{
    struct raft_group *g = f->group;
    struct consensus *c = g->consensus;
    if (log_is_blocked(g->log)) {
        id_map_add(&c->truncations, g->id, c);
        patch_fetch_abort(g);
        reopen(g);
        return;
    }
    journal_wait(
        c->options.journal, &f->wait,
        journal_put_corrupt_with_end(c->options.journal, g->id, g->patching.end_term, g->patching.end_index),
        on_marked);
}

static bool is_blocking(const struct raft_group *g, const struct log_hole *needed)
{
    uint64_t index = raft_group_awaits_patch(g) ? patch_blocking_index(g) : 0;
    struct log_hole hole;
    return index != 0 && log_next_hole(g->log, needed->first_index, &hole) && hole.first_index == index;
}

/* Returns true if the entries from the hole on need no other copy. */
static bool is_disposable(const struct patch_fetch *f, const struct log_hole *needed)
{
    const struct raft_group *g = f->group;
    const struct tally *t = &f->tally;
    bool is_uncommitted = !members_is_majority(&g->members, g->members.voter_count - t->never_had);
    bool is_forced = g->callbacks->gives_up == NULL && g->survey.mark == JOURNAL_MARK_RECOVER;
    return is_uncommitted || (!has_end(needed) && (t->is_replaceable || t->is_elsewhere || t->is_deleted)) ||
           (is_forced && (is_tail(needed) || needed->first_index > patch_snapshot_position(g).index));
}

static bool should_truncate(const struct patch_fetch *f, const struct log_hole *needed)
{
    return is_blocking(f->group, needed) && f->tally.snapshot_peer == 0 &&
           (f->tally.is_replaceable || is_disposable(f, needed));
}

static void on_verified(struct peer_pull *pull, const Flotilla__CatchupResponse *response,
                        const struct slice *payload);

/* Truncates once the refiller has read its entries from `index` on. It may have corruption that it has not
 * found yet, of entries whose last copy is in this log. */
static void verify_refiller(struct patch_fetch *f, uint64_t index)
{
    struct raft_group *g = f->group;
    Flotilla__CatchupRequest message = FLOTILLA__CATCHUP_REQUEST__INIT;
    message.raft_group_id = g->id;
    message.from_index = index;
    message.to_index =
        min_u64(f->tally.refill_index, g->patching.end_index != 0 ? g->patching.end_index : UINT64_MAX);
    message.max_bytes = (uint32_t)pull_chunk_bytes(&g->consensus->peers);
    message.is_patch = true;

    if (index > message.to_index)
        truncate_at_hole(f);
    else if (pull_start(&g->consensus->peers, &f->pull, f->tally.refiller, &message, TIMEOUT_MS,
                        on_verified) != 0)
        patch_fetch_abort(g);
}

static void on_verified(struct peer_pull *pull, const Flotilla__CatchupResponse *response,
                        const struct slice *payload)
{
    struct patch_fetch *f = container_of(pull, struct patch_fetch, pull);
    const bool is_whole = response->source != NULL && response->source->is_whole;
    (void)payload;

    if (is_whole && response->error == 0)
        verify_refiller(f, response->last_index + 1);
    else if (is_whole && response->error == ERR_NOT_FOUND && response->first_index != 0)
        verify_refiller(f, response->first_index);
    else
        patch_fetch_abort(f->group);
}

/* ---- giving up ---- */

/* Returns the entries that no replica has, and sets `term` to that of the last. The run ends at the snapshot,
 * because the entries on its two sides are replaced differently. */
static struct lost_entries find_lost(const struct patch_fetch *f, const struct log_hole *needed,
                                     uint64_t *term)
{
    const struct snapshot_position snapshot = patch_snapshot_position(f->group);
    const struct tally *t = &f->tally;
    struct lost_entries lost = {
        .first_index = needed->first_index,
        .end_index = needed->end_index != LOG_HOLE_UNKNOWN ? needed->end_index : needed->least_end_index,
        .first_offset = needed->first_offset,
        .end_offset = needed->end_offset,
        .is_applied = snapshot.index >= needed->first_index && needed->segment_index != 0,
        .is_deleted = t->is_deleted};
    *term = needed->last_term;
    bool peer_ends_hole = is_tail(needed)
                              ? t->next_index != LOG_HOLE_UNKNOWN && t->next_index <= needed->end_index
                              : t->next_index < needed->end_index && t->next_offset <= needed->end_offset;
    if (peer_ends_hole) {
        lost.end_index = t->next_index;
        lost.end_offset = t->next_offset;
        *term = t->term_before_next;
    }
    /* A data batch after the hole is invalid unless the replacement ends in its term. */
    if (*term == 0 && t->next_index == lost.end_index)
        *term = t->term_before_next;
    /* The next segment begins with a hole too, which gets the offsets of both. */
    if (has_end(needed) && lost.end_offset < 0)
        lost.end_offset = lost.first_offset;
    if (lost.is_applied && (lost.end_index > snapshot.index + 1 || lost.end_offset < 0)) {
        lost.end_index = snapshot.index + 1;
        lost.end_offset = snapshot.next_offset;
        *term = snapshot.term;
    }
    if (*term == 0)
        *term = max_u64(needed->previous_term, BOOTSTRAP_TERM);
    return lost;
}

static bool owner_gives_up(struct raft_group *g, struct lost_entries *lost, struct bytes *markers)
{
    if (g->callbacks->gives_up == NULL)
        return lost->is_applied;
    struct lost_entries reported = *lost;
    if (env_sabotaged(raft_group_env(g), SABOTAGE_LOSS_EXCEEDED) && lost->end_offset > lost->first_offset)
        reported.end_offset--;
    bool gives_up = g->callbacks->gives_up(g->data, &reported, markers);
    if (gives_up && reported.end_index > lost->first_index)
        lost->end_index = reported.end_index;
    if (gives_up)
        lost->end_offset = max_i64(lost->end_offset, reported.end_offset);
    return gives_up;
}

/* The lost tail may have had offsets that nothing records any more. */
static void give_up_tail(struct patch_fetch *f)
{
    struct raft_group *g = f->group;
    struct journal *journal = g->consensus->options.journal;
    set_aside_keep(g);
    journal_put_must_skip(journal, g->id, true);
    journal_put_mark(journal, g->id, members_is_only_voter(g) ? JOURNAL_MARK_NONE : JOURNAL_MARK_RECOVER);
    truncate_at_hole(f);
}

/* Returns false if the entries stay in the hole for now. */
static bool give_up(struct patch_fetch *f, const struct log_hole *needed)
{
    struct raft_group *g = f->group;
    struct bytes markers = {0}, batches = {0};
    uint64_t term;
    struct lost_entries lost = find_lost(f, needed, &term);
    bool has_state = !lost.is_applied
                         ? !f->tally.is_applied && is_blocking(g, needed)
                         : !raft_group_is_running(g) || raft_group_secure_snapshot(g, lost.end_index - 1);
    bool is_given_up = has_state && owner_gives_up(g, &lost, &markers);
    if (is_given_up)
        LOG(g->consensus->options.logger, LOG_WARN, "giving up entries that no replica has",
            "group=%s index=%" PRIu64 " end_index=%" PRIu64 " offset=%" PRId64 " end_offset=%" PRId64,
            g->name, lost.first_index, lost.end_index, lost.first_offset, lost.end_offset);
    if (is_given_up && lost.end_offset < 0) {
        give_up_tail(f);
    } else if (is_given_up) {
        if (!has_end(needed) && g->callbacks->next_offset != NULL)
            journal_put_must_skip(g->consensus->options.journal, g->id, true);
        replacement_encode(g, needed, &lost, term, &markers, &batches);
        is_given_up = offer(f, &(struct log_patch_offer){batches.data, batches.size, log_cleaning(g->log),
                                                         .is_last = lost.end_offset >= needed->end_offset});
    }
    bytes_close(&markers);
    bytes_close(&batches);
    return is_given_up;
}

static void log_waiting(const struct patch_fetch *f, const struct log_hole *needed)
{
    struct raft_group *g = f->group;
    uint64_t now_ms = env_now_ms(raft_group_env(g));
    uint64_t *alarm_ms = f->tally.silent != 0 ? &g->patching.silence_alarm_ms : &g->patching.loss_alarm_ms;
    if (now_ms < *alarm_ms)
        return;
    *alarm_ms = now_ms + ALARM_MS;
    LOG(g->consensus->options.logger, LOG_ERROR,
        f->tally.silent != 0 ? "a corrupt entry waits for a replica that may have it: start that node"
                             : "no replica has a corrupt entry; see docs/how-to/repair-corruption.md",
        "group=%s index=%" PRIu64 " offset=%" PRId64 " peer=%" PRIu32, g->name, needed->first_index,
        needed->first_offset, f->tally.silent);
}

/* Patches of other sizes than the original batches may have filled a hole of unknown length. A placeholder
 * would then move the entries after it to other indexes. Returns true if the log agrees, and `f` may have
 * been freed. */
static bool end_without_loss(struct patch_fetch *f, const struct log_hole *needed)
{
    const struct tally *t = &f->tally;
    const bool peer_knows_more = t->next_index != LOG_HOLE_UNKNOWN && t->next_offset <= needed->end_offset;
    return needed->end_index == LOG_HOLE_UNKNOWN && !is_tail(needed) &&
           needed->first_offset == needed->end_offset && !peer_knows_more &&
           offer(f, &(struct log_patch_offer){.source = log_cleaning(f->group->log), .is_last = true});
}

/* Gives up the entries before the hole's island, if there is one. A peer that has a part of the island, or
 * what follows it, reveals its index. Returns like give_up. */
static bool give_up_first_run(struct patch_fetch *f, const struct log_hole *needed)
{
    const struct log_island *island = &needed->island;
    const struct log *log = f->group->log;
    struct log_hole run = log_hole_first_run(*needed);
    struct tally *t = &f->tally;
    if (island->position == 0)
        return end_without_loss(f, needed) || give_up(f, needed);

    uint64_t island_index = 0;
    if (t->next_index != LOG_HOLE_UNKNOWN && t->next_offset > island->offset &&
        t->next_offset <= island->end_offset)
        island_index = t->next_index - min_u64(t->next_index, log_patch_count_island(log, t->next_offset));

    /* The patches so far may have led to the island, with other sizes than the original batches. */
    const struct log_patch_offer nothing = {
        .source = log_cleaning(log), .is_last = true, .meets_island = island_index == run.first_index};
    if (run.first_offset == island->offset && offer(f, &nothing))
        return true;

    run.least_end_index = max_u64(run.least_end_index, island_index);
    return give_up(f, &run);
}

static void conclude(struct patch_fetch *f)
{
    const struct log_hole needed = log_patch_needs(f->group->log);
    bool truncates = should_truncate(f, &needed);
    if (!truncates && f->tally.silent == 0 && !f->tally.is_elsewhere) {
        if (give_up_first_run(f, &needed))
            return;
        /* The owner's old state needs deleted entries. Its first answer only begins the assessment. */
        truncates =
            f->tally.can_refill && is_blocking(f->group, &needed) && ++f->group->patching.refusals > 1;
    }
    if (truncates && is_disposable(f, &needed)) {
        truncate_at_hole(f);
    } else if (truncates) {
        verify_refiller(f, needed.first_index);
    } else {
        log_waiting(f, &needed);
        patch_fetch_abort(f->group);
    }
}

/* ---- adopting a snapshot ---- */

static void on_snapshot_stored(struct journal_wait *wait, int status)
{
    struct raft_group *g = container_of(wait, struct patch_fetch, wait)->group;
    (void)status; /* The node stops if its journal has failed. */
    patch_fetch_abort(g);
    reopen(g);
}

static void on_adopted(struct adoption *adoption, uint64_t sequence)
{
    struct patch_fetch *f = container_of(adoption, struct patch_fetch, adoption);
    if (sequence != 0)
        journal_wait(f->group->consensus->options.journal, &f->wait, sequence, on_snapshot_stored);
    else
        conclude(f);
}

/* Notes a peer that lacks the entry. One that has deleted or compacted it refills this log if it can, because
 * its snapshot may not fit the older records. */
static void note_snapshot(struct patch_fetch *f, const struct log_hole *needed,
                          const Flotilla__CatchupResponse *response, bool can_refill)
{
    const uint64_t index = response->source->snapshot_index;
    bool is_removed = response->error == ERR_NOT_FOUND || response->cleaned_offset > needed->first_offset;
    /* A peer's gap may begin before this replica's snapshot, and end after it. */
    const uint64_t last_needed =
        response->error == 0 ? min_u64(response->last_index, needed->end_index - 1) : 0;
    const uint64_t own_index = patch_snapshot_position(f->group).index;
    bool is_unapplied = own_index < min_u64(index, max_u64(needed->first_index, last_needed));
    if (index < needed->first_index || index <= f->tally.snapshot_index || (is_removed && can_refill) ||
        !is_unapplied || is_tail(needed) || !is_blocking(f->group, needed) ||
        !adoption_is_possible(f->group, index))
        return;

    f->tally.snapshot_peer = f->peer;
    f->tally.snapshot_index = index;
}

static void adopt_or_conclude(struct patch_fetch *f)
{
    const uint32_t peer = f->tally.snapshot_peer;
    f->tally.snapshot_peer = 0;
    if (peer == 0 || adoption_start(&f->adoption, f->group, peer, f->tally.snapshot_index, on_adopted) != 0)
        conclude(f);
}

/* ---- asking the other replicas ---- */

static void on_response(struct peer_pull *pull, const Flotilla__CatchupResponse *response,
                        const struct slice *payload);

static void note_silence(struct patch_fetch *f)
{
    const struct consensus_options *o = &f->group->consensus->options;
    const struct raft_group *g = f->group;
    /* The metadata log expects every host, although few of them vote. */
    bool may_have_joined = !raft_group_is_running(g) && !g->snapshot_replaces_log &&
                           node_set_has(&g->members.preferred, f->peer);
    if ((raft_group_has_voter(g, f->peer) || may_have_joined) &&
        (o->has_moved_away == NULL || !o->has_moved_away(o->data, f->group->id, f->peer)))
        f->tally.silent = f->peer;
}

/* A hole without an end cannot be patched, so the request only asks whether the peer has its first entry. */
static uint64_t wanted_bytes(const struct log_hole *needed)
{
    if (!has_end(needed))
        return 1;
    if (needed->end_index == LOG_HOLE_UNKNOWN)
        return needed->end_position - min_u64(needed->first_position, needed->end_position);
    return UINT64_MAX;
}

/* The entry after the hole is requested too, because it may be the only one of the proof term. A stopped
 * replica knows only the members from its options, which may be outdated. It also asks the expected ones and
 * the leader. */
static void ask_next_member(struct patch_fetch *f)
{
    struct raft_group *g = f->group;
    struct consensus *c = g->consensus;
    const struct log_hole needed = log_patch_needs(g->log);
    Flotilla__CatchupRequest message = FLOTILLA__CATCHUP_REQUEST__INIT;
    message.raft_group_id = g->id;
    message.from_index = needed.first_index;
    message.to_index = needed.end_index;
    message.max_bytes = (uint32_t)min_u64(pull_chunk_bytes(&c->peers), wanted_bytes(&needed));
    message.is_patch = true;
    const struct members *m = &g->members;
    const unsigned count = m->count + (raft_group_is_running(g) ? 0 : m->preferred.count);
    while (f->tally.asked <= count && !should_truncate(f, &needed)) {
        const unsigned i = f->tally.asked++;
        bool is_member = i < m->count;
        if (is_member)
            f->peer = m->ids[i];
        else if (i < count)
            f->peer = m->preferred.ids[i - m->count];
        else
            f->peer = consensus_leader_of(c, g->id, NULL);

        if (f->peer == 0 || f->peer == c->options.node_id ||
            (!is_member && raft_group_has_replica(g, f->peer)))
            continue;
        if (pull_start(&c->peers, &f->pull, f->peer, &message, TIMEOUT_MS, on_response) == 0)
            return;
        note_silence(f);
    }
    adopt_or_conclude(f);
}

/* Returns true if the hole may be filled with compacted entries up to `index`. A start cannot load such an
 * entry after the snapshot, and would take it and all later ones for the committed entries of a catch-up. A
 * running replica hastens its snapshot, so that a later attempt succeeds. */
static bool may_be_compacted(struct raft_group *g, const struct log_hole *needed, uint64_t index)
{
    if (is_fetched(g, needed) && !is_blocking(g, needed))
        return true;
    return raft_group_is_running(g) ? raft_group_secure_snapshot(g, index)
                                    : index <= patch_snapshot_position(g).index;
}

/* Returns the size of the leading batches that are certainly this log's: by the Log Matching Property, those
 * up to an entry of the proof term, or else the committed ones. A compacted entry that the log cannot take
 * ends them, and sets `is_compacted`. */
static size_t usable_size(struct raft_group *g, const struct log_hole *needed,
                          const Flotilla__CatchupResponse *response, const struct slice *payload,
                          bool *is_compacted)
{
    uint64_t index = response->first_index;
    struct batch_header header;
    struct batch_gap gap;
    size_t size = 0;
    for (size_t at = 0;
         batch_header_decode(payload->data + at, payload->size - at, payload->size - at, &header) == 0;) {
        bool is_gap = batch_gap_decode(payload->data + at, header.size, &gap);
        bool is_inside = index < needed->end_index;
        index = is_gap ? min_u64(gap.end_index, needed->end_index) : index + 1;
        *is_compacted = is_inside &&
                        (is_gap || (!batch_is_control(&header) && batch_is_rewritten(&header))) &&
                        !may_be_compacted(g, needed, index - 1);
        if (*is_compacted)
            break;
        at += header.size;
        bool leads_to_island = (uint64_t)header.leader_epoch == needed->island.term &&
                               header.base_offset <= needed->island.offset;
        if ((uint64_t)header.leader_epoch == needed->proof_term || leads_to_island ||
            index <= response->source->commit_index + 1)
            size = at;
    }
    return size;
}

/* Returns true if a replica with this log could have got the vote of the stopped one. */
static bool has_all_committed(const struct raft_group *g, const Flotilla__PatchSource *source)
{
    const struct patching *p = &g->patching;
    return source->is_whole &&
           ((source->is_leader && source->last_term >= p->end_term) ||
            (p->end_index != 0 && (source->last_term > p->end_term || (source->last_term == p->end_term &&
                                                                       source->last_index >= p->end_index))));
}

/* Returns true if the log has taken the batches. */
static bool take_batches(struct patch_fetch *f, const struct log_hole *needed,
                         const Flotilla__CatchupResponse *response, const struct slice *payload)
{
    struct raft_group *g = f->group;
    bool is_compacted = false;
    bool diverges = response->first_index == needed->first_index && response->first_term != 0 &&
                    needed->previous_term != 0 && response->first_term != needed->previous_term &&
                    needed->first_index > patch_snapshot_position(g).index + 1;
    size_t size = diverges || !has_end(needed) ? 0 : usable_size(g, needed, response, payload, &is_compacted);
    const struct log_cleaning source = {response->cleaned_offset, response->horizon_offset, 0};
    g->consensus->counts.catchup_bytes += payload->size;
    if (size > 0 && offer(f, &(struct log_patch_offer){payload->data, size, source, .is_last = false}))
        return true;
    f->tally.is_replaceable |= has_all_committed(g, response->source);
    /* An uncommitted entry of an earlier term is another entry, which the end of the peer's log confirms. */
    if (is_tail(needed) || is_compacted || size > 0 || response->source->last_term >= needed->proof_term)
        f->tally.is_elsewhere = true;
    return false;
}

static void note_next_entry(struct tally *t, uint64_t index, int64_t offset, uint64_t previous_term)
{
    if (index >= t->next_index)
        return;
    t->next_index = index;
    t->next_offset = offset;
    t->term_before_next = previous_term;
}

/* Returns false if the response does not show that the peer lacks the entry. */
static bool note_absence(struct patch_fetch *f, const struct log_hole *needed,
                         const Flotilla__CatchupResponse *response)
{
    const Flotilla__PatchSource *source = response->source;
    struct tally *t = &f->tally;
    t->is_applied |= source->snapshot_index >= needed->first_index;
    /* A peer with a shorter hole of unknown length gives the entries up first, and then supplies the rest. */
    if (source->hole_end_index == 0 && source->hole_end_offset > needed->first_offset &&
        source->hole_end_offset < log_hole_first_run(*needed).end_offset &&
        (source->snapshot_index >= needed->first_index ||
         patch_snapshot_position(f->group).index < needed->first_index))
        t->is_elsewhere = true;
    if (response->error == ERR_CORRUPT) {
        if (source->hole_end_index > needed->first_index && source->hole_end_offset >= needed->first_offset)
            note_next_entry(t, source->hole_end_index, source->hole_end_offset, source->hole_last_term);
        return true;
    }
    /* Only the offset shows whether the entry lies in a hole whose last index the peer does not know. */
    if (response->error == ERR_NOT_READY && source->hole_end_offset > 0)
        return source->hole_end_offset > needed->first_offset ||
               source->hole_end_offset == log_hole_first_run(*needed).end_offset;
    if (response->error != ERR_NOT_FOUND)
        return response->error == 0;
    if (response->first_index > needed->first_index && response->first_offset >= needed->first_offset) {
        t->is_deleted = t->is_applied = true;
        t->can_refill |= has_all_committed(f->group, source);
        note_next_entry(t, response->first_index, response->first_offset, response->first_term);
        /* A log that has applied the entry keeps what follows, if its owner does not need the record. */
        if (patch_snapshot_position(f->group).index >= needed->first_index)
            return true;
    } else {
        t->never_had += source->highest_index != 0 && source->highest_index < needed->first_index &&
                        raft_group_has_voter(f->group, f->peer);
    }
    t->is_replaceable |= has_all_committed(f->group, source);
    return true;
}

static void on_response(struct peer_pull *pull, const Flotilla__CatchupResponse *response,
                        const struct slice *payload)
{
    struct patch_fetch *f = container_of(pull, struct patch_fetch, pull);
    const struct log_hole needed = log_patch_needs(f->group->log);
    bool is_described = response->source != NULL;
    if (is_described && has_all_committed(f->group, response->source)) {
        f->tally.refiller = f->peer;
        f->tally.refill_index = response->source->commit_index;
    }
    if (is_described && response->error == 0 && response->first_index <= needed.first_index &&
        take_batches(f, &needed, response, payload))
        return;
    if (!is_described || !note_absence(f, &needed, response))
        note_silence(f);
    else
        note_snapshot(f, &needed, response, has_all_committed(f->group, response->source));
    ask_next_member(f);
}

/* ---- libraft's memory ---- */

/* Appends the entry's batch, and advances `offset` past it. Returns false if libraft does not have all of it.
 */
static bool copy_entry(const struct raft_group *g, uint64_t index, int64_t *offset, struct bytes *out)
{
    struct batch_header header;
    struct log_entry entry;
    if (!raft_group_is_running(g) || !libraft_entry_at(g->libraft, index, &entry))
        return false;
    if (entry.kind != LOG_DATA) {
        batch_control_encode(out,
                             &(struct batch_control){.type = entry.kind == LOG_BARRIER ? BATCH_CONTROL_BARRIER
                                                                                       : BATCH_CONTROL_CHANGE,
                                                     .index = index,
                                                     .term = entry.term,
                                                     .next_offset = *offset,
                                                     .payload = entry.bytes.data,
                                                     .payload_size = entry.bytes.size});
        return true;
    }
    if (batch_header_decode(entry.bytes.data, entry.bytes.size, entry.bytes.size, &header) != 0)
        return false;
    bytes_append(out, entry.bytes.data, entry.bytes.size);
    *offset = batch_next_offset(&header);
    return true;
}

static void on_next_entry(struct env_task *task)
{
    struct patch_fetch *f = container_of(task, struct patch_fetch, task);
    struct raft_group *g = f->group;
    const struct log_hole needed = log_patch_needs(g->log);
    struct bytes batches = {0};
    int64_t offset = needed.first_offset;
    uint64_t index = needed.first_index;
    if (env_sabotaged(raft_group_env(g), SABOTAGE_HOLE_CUTS_LOG) && is_blocking(g, &needed)) {
        truncate_at_hole(f);
        return;
    }
    while (index < needed.end_index && copy_entry(g, index, &offset, &batches))
        index++;
    /* The memory may also have a part of the hole that no other replica has. */
    for (uint64_t next = max_u64(index, libraft_compacted_index(g->libraft)) + 1;
         raft_group_is_running(g) && batches.size == 0 && next < needed.end_index &&
         f->tally.next_index == LOG_HOLE_UNKNOWN;
         next++) {
        struct batch_header header;
        struct log_entry entry;
        if (!libraft_entry_at(g->libraft, next, &entry))
            break;
        if (entry.kind == LOG_DATA &&
            batch_header_decode(entry.bytes.data, entry.bytes.size, entry.bytes.size, &header) == 0)
            note_next_entry(&f->tally, next, header.base_offset, entry.term);
    }
    if (batches.size == 0 ||
        !offer(f, &(struct log_patch_offer){.batches = batches.data, .size = batches.size}))
        ask_next_member(f);
    bytes_close(&batches);
}

bool patch_fetch_start(void *group)
{
    struct raft_group *g = group;
    if ((!raft_group_is_running(g) && !raft_group_awaits_patch(g)) || raft_group_has_failed(g) ||
        raft_group_is_closing(g))
        return false;
    struct patch_fetch *f = g->patching.fetch = memory_zalloc(sizeof *f);
    f->group = g;
    list_init(&f->wait.node);
    seek_next_entry(f);
    return true;
}
