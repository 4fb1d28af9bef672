/* Saves the commit index across restarts, and compares a leader's entries with the committed ones. */
#include "node/consensus/recovery_contradiction.h"
#include "node/consensus/raft_group_internal.h"
#include "node/env/sabotage.h"

/* ---- the commit index, across restarts ---- */

static uint64_t known_commit(const struct raft_group *g)
{
    return g->contradiction.saved_commit > libraft_commit_index(g->libraft)
               ? g->contradiction.saved_commit
               : libraft_commit_index(g->libraft);
}

void contradiction_load_commit(struct raft_group *g)
{
    struct journal_group state;
    journal_get(g->consensus->options.journal, g->id, &state);
    bool is_in_log =
        state.commit_index != 0 && libraft_term_at(g->libraft, state.commit_index) == state.commit_term;
    g->contradiction.saved_commit = is_in_log ? state.commit_index : 0;
    g->contradiction.loaded_commit = known_commit(g);
}

void contradiction_save_commit(struct raft_group *g)
{
    if (!raft_group_is_running(g) || g->members.count == 1 ||
        env_sabotaged(raft_group_env(g), SABOTAGE_COMMIT_INDEX_FORGOTTEN))
        return;
    uint64_t durable = log_durable_index(g->log);
    uint64_t index = libraft_commit_index(g->libraft) < durable ? libraft_commit_index(g->libraft) : durable;
    uint64_t term = libraft_term_at(g->libraft, index);
    if (index <= g->contradiction.saved_commit || index <= FIRST_INDEX || term == 0)
        return;
    g->contradiction.saved_commit = index;
    g->contradiction.saved_commit_ms = env_now_ms(raft_group_env(g));
    journal_put_commit_lazy(g->consensus->options.journal, g->id, index, term);
}

/* Saves the commit index at a limited rate, except that the metadata log saves every commit. The journal is
 * written in order, so the commit that created a topic is durable before any term of the topic's
 * partitions. */
void contradiction_advance(struct raft_group *g)
{
    enum { SAVE_INTERVAL_MS = 250 };
    if (libraft_commit_index(g->libraft) > g->contradiction.saved_commit &&
        (g->detects_wiped_disk ||
         env_now_ms(raft_group_env(g)) - g->contradiction.saved_commit_ms >= SAVE_INTERVAL_MS))
        contradiction_save_commit(g);
}

/* ---- comparing ---- */

static uint64_t batch_digest(struct slice bytes)
{
    struct batch_header header;
    int rv = batch_header_decode(bytes.data, bytes.size, SIZE_MAX, &header);
    ASSERT(rv == 0); /* The batch was checked when it was proposed, received or loaded. */
    return UINT64_C(1) << 32 | header.crc;
}

uint64_t contradiction_digest(const struct log_entry *entry)
{
    return entry->kind == LOG_DATA ? batch_digest(entry->bytes) : (uint64_t)entry->kind;
}

/* Returns true if an entry with this index, term and digest conflicts with this replica's log. A digest of 0
 * is not compared. */
static bool entry_contradicts(const struct raft_group *g, uint64_t index, uint64_t term, uint64_t digest)
{
    uint64_t commit = known_commit(g), own_term = libraft_term_at(g->libraft, index);
    if (index == 0 || term == 0)
        return false;
    if (term == own_term) {
        struct log_entry own;
        return digest != 0 && libraft_entry_at(g->libraft, index, &own) &&
               contradiction_digest(&own) != digest;
    }
    /* Terms never decrease along a log, so entries that are not in memory can be checked too. */
    if (index > commit)
        return term < libraft_term_at(g->libraft, commit);
    return own_term != 0 || term > libraft_snapshot_term(g->libraft);
}

/* Returns the first index at which the message contradicts this replica, or 0. */
static uint64_t find_in_append(const struct raft_group *g, const struct message *message)
{
    const struct append_entries *a = &message->append_entries;
    if (entry_contradicts(g, a->prev_log_index, a->prev_log_term, message->prev_digest))
        return a->prev_log_index;
    for (unsigned i = 0; i < a->n_entries; i++) {
        uint64_t index = a->prev_log_index + 1 + i;
        bool is_known = libraft_term_at(g->libraft, index) == a->entries[i].term;
        if (entry_contradicts(g, index, a->entries[i].term,
                              is_known ? contradiction_digest(&a->entries[i]) : 0))
            return index;
        if (!is_known && index > known_commit(g))
            break;
    }
    /* A leader sends its commit index only after committing an entry of its own term, so a lower one than
     * ours is a conflict. */
    return message->commit != 0 && message->commit < known_commit(g) ? message->commit + 1 : 0;
}

/* ---- stopping ---- */

/* Counts a contradiction, and stops the replica if it persists. A single forged message must not stop a
 * replica. */
static void note_contradiction(struct raft_group *g, uint64_t leader, uint64_t index)
{
    if (!streak_is_confirmed(g, &g->contradiction.streak))
        return;

    g->consensus->has_forked_since_start |= known_commit(g) > g->contradiction.loaded_commit;
    g->survey.mark = JOURNAL_MARK_CONTRADICTED;
    journal_put_mark(g->consensus->options.journal, g->id, g->survey.mark);
    raft_group_fail(g, RAFT_GROUP_CONTRADICTED,
                    "the log of leader %llu differs from this replica's at index %llu (committed here: %llu)",
                    (unsigned long long)leader, (unsigned long long)index,
                    (unsigned long long)known_commit(g));
}

static bool is_enabled(const struct raft_group *g)
{
    return !env_sabotaged(raft_group_env(g), SABOTAGE_CONTRADICTION_IGNORED);
}

bool contradiction_rejects(struct raft_group *g, const struct message *message)
{
    const struct install_snapshot *s = &message->install_snapshot;
    uint64_t index = 0;
    if (message->term < libraft_term(g->libraft) || !is_enabled(g))
        return false;
    if (message->type == MESSAGE_APPEND_ENTRIES)
        index = find_in_append(g, message);
    else if (message->type == MESSAGE_INSTALL_SNAPSHOT &&
             entry_contradicts(g, s->last_index, s->last_term, 0))
        index = s->last_index;
    if (index != 0)
        note_contradiction(g, message->peer, index);
    return index != 0;
}

bool contradiction_rejects_fetched(struct raft_group *g, uint32_t leader, const struct log_entry *entry)
{
    uint64_t digest = log_entry_is_rewritten(entry) ? 0 : contradiction_digest(entry);
    if (!is_enabled(g) || !entry_contradicts(g, entry->index, entry->term, digest))
        return false;
    note_contradiction(g, leader, entry->index);
    return true;
}
