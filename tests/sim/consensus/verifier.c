/* The verifier's checks of votes, term changes, commits and entries. */
#include "tests/sim/consensus/verifier.h"
#include "node/storage/log/log.h"
#include "proto/util/memory.h"
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

void verifier_init(struct verifier *v)
{
    *v = (struct verifier){.entries = memory_zalloc(ORACLE_SIZE * sizeof(*v->entries))};
    for (unsigned i = 0; i < MAX_NODES; i++)
        v->votes[i] = memory_zalloc(ORACLE_SIZE);
}

void verifier_close(struct verifier *v)
{
    free(v->entries);
    for (unsigned i = 0; i < MAX_NODES; i++)
        free(v->votes[i]);
}

void verifier_reset_node(struct verifier *v, unsigned node)
{
    v->seen[node].is_valid = false;
}

void verifier_violate(struct test_cluster *c, const char *format, ...)
{
    va_list arguments;
    if (c->violation[0] != '\0')
        return;
    va_start(arguments, format);
    vsnprintf(c->violation, sizeof(c->violation), format, arguments);
    va_end(arguments);
}

static const struct raft_group *group_of(const struct test_cluster *c, unsigned i)
{
    const struct test_node *node = &c->nodes[i];
    return node->up && node->groups[0].open ? node->groups[0].group : NULL;
}

static bool inspect(const struct test_cluster *c, unsigned i, struct probed_libraft *core)
{
    const struct raft_group *g = group_of(c, i);
    return g != NULL && probe_libraft(g, core);
}

/* ---- votes ---- */

/* Returns true if node `i` voted for `leader` in `term`, or if the verifier cannot rule that out. */
static bool may_have_voted(const struct verifier *v, const struct test_cluster *c, unsigned i, uint64_t term,
                           uint32_t leader)
{
    struct probed_libraft now;
    if (v->votes[i][term] != 0)
        return v->votes[i][term] == leader;
    return !inspect(c, i, &now) || now.term > term;
}

/* A leader has the votes of a majority. If exactly a majority may have voted for it, each of those nodes
 * did. */
static void count_votes(struct verifier *v, const struct test_cluster *c, uint64_t term, uint32_t leader)
{
    bool possible[MAX_NODES];
    const struct raft_group *g = group_of(c, leader - 1);
    unsigned count = 0, voters;
    v->counted_term = term;
    if (g == NULL || v->members.changes != v->checked_changes)
        return; /* The voters may differ from those of the election. */
    raft_group_voters(g, &voters);
    for (unsigned i = 0; i < c->n; i++)
        count += possible[i] = raft_group_has_voter(g, i + 1) && may_have_voted(v, c, i, term, leader);
    for (unsigned i = 0; i < c->n && voters > 1 && count == voters / 2 + 1; i++) {
        if (!possible[i])
            continue;
        v->counted[i].term = term;
        v->counted[i].vote = leader;
    }
}

static void check_vote(const struct verifier *v, struct test_cluster *c, unsigned i,
                       const struct probed_libraft *now)
{
    if (now->corrupt || now->term > v->counted[i].term ||
        (now->term == v->counted[i].term && now->vote == v->counted[i].vote))
        return;
    verifier_violate(c, "node %u has lost its vote for node %u in term %llu", i + 1, v->counted[i].vote,
                     (unsigned long long)v->counted[i].term);
}

/* ---- term changes ---- */

/* Checks that the node has not entered a newer term while an earlier entry was still not durable. `before`
 * and `now` refer to the same entry if its index and term are equal. */
static void check_term_change(struct test_cluster *c, unsigned i, const struct probed_libraft *before,
                              const struct probed_libraft *now)
{
    if (now->term <= before->term || before->unstored_index == 0)
        return;
    if (now->unstored_index == 0 || now->unstored_index > before->unstored_index ||
        probe_term(group_of(c, i), before->unstored_index) != before->unstored_term)
        return;
    verifier_violate(c, "node %u entered term %llu while its entry %llu of term %llu was not on its disk",
                     i + 1, (unsigned long long)now->term, (unsigned long long)before->unstored_index,
                     (unsigned long long)before->unstored_term);
}

/* ---- commits ---- */

/* Returns true if the node may have the entry on disk. That includes a node that is down, and one that has
 * compacted the entry into a snapshot. */
static bool may_have(const struct test_cluster *c, unsigned i, uint64_t index, uint64_t term)
{
    struct probed_libraft core;
    if (!inspect(c, i, &core))
        return true;
    uint64_t own = probe_term(group_of(c, i), index);
    return log_durable_index(raft_group_log(group_of(c, i))) >= index && (own == term || own == 0);
}

static void check_commit(const struct verifier *v, struct test_cluster *c, unsigned i,
                         const struct probed_libraft *before, const struct probed_libraft *now)
{
    uint64_t term = probe_term(group_of(c, i), now->commit);
    unsigned have = 0, voters;
    if (now->commit <= before->commit || term == 0)
        return;
    const uint32_t *ids = raft_group_voters(group_of(c, i), &voters);
    for (unsigned k = 0; k < voters; k++)
        have += may_have(c, ids[k] - 1, now->commit, term);
    /* Only a leader whose voters have not changed since the last step shows which ones made the commit. */
    bool knows_voters =
        v->members.changes == 0 || (before->leads && now->leads && v->members.changes == v->checked_changes);
    if (knows_voters && have < voters / 2 + 1)
        verifier_violate(c, "node %u committed entry %llu of term %llu, which is on only %u of %u disks",
                         i + 1, (unsigned long long)now->commit, (unsigned long long)term, have, voters);
    if (before->leads && now->leads && before->term == now->term && term != now->term)
        verifier_violate(
            c, "node %u, leader of term %llu, commits entry %llu of term %llu by counting replicas", i + 1,
            (unsigned long long)now->term, (unsigned long long)now->commit, (unsigned long long)term);
}

/* ---- entries ---- */

static void check_entries(struct verifier *v, struct test_cluster *c, unsigned i)
{
    const struct raft_group *g = group_of(c, i);
    uint64_t last = log_last_index(raft_group_log(g));
    for (uint64_t index = log_durable_index(raft_group_log(g)); index <= last && index < ORACLE_SIZE;
         index++) {
        struct observed_entry now, *before = &v->entries[index];
        if (!probe_entry(g, index, &now.term, &now.crc))
            continue;
        if (before->term == now.term && before->crc != now.crc)
            verifier_violate(
                c, "node %u has an entry %llu of term %llu that differs from the one observed earlier", i + 1,
                (unsigned long long)index, (unsigned long long)now.term);
        *before = now;
    }
}

/* Checks that the log has not lost records. A snapshot holds only metadata, so it cannot replace them. */
static void check_log_start(const struct verifier *v, struct test_cluster *c, unsigned i)
{
    int64_t start = log_start_offset(raft_group_log(group_of(c, i)));
    if (start > v->dropped_before)
        verifier_violate(
            c, "the log of node %u begins at offset %lld, but retention only deleted offsets before %lld",
            i + 1, (long long)start, (long long)v->dropped_before);
}

void verifier_step(struct verifier *v, struct test_cluster *c)
{
    for (unsigned i = 0; i < c->n; i++) {
        struct probed_libraft now;
        if (!inspect(c, i, &now))
            continue;
        if (now.vote != 0 && now.term < ORACLE_SIZE)
            v->votes[i][now.term] = (uint8_t)now.vote;
        check_vote(v, c, i, &now);
        check_entries(v, c, i);
        check_log_start(v, c, i);
        if (v->seen[i].is_valid) {
            check_term_change(c, i, &v->seen[i].core, &now);
            check_commit(v, c, i, &v->seen[i].core, &now);
        }
        v->seen[i].is_valid = true;
        v->seen[i].core = now;
    }
    for (unsigned i = 0; i < c->n; i++) {
        const struct probed_libraft *now = &v->seen[i].core;
        if (v->seen[i].is_valid && now->leads && now->term > v->counted_term && now->term < ORACLE_SIZE)
            count_votes(v, c, now->term, i + 1);
    }
    members_verifier_step(&v->members, c);
    v->checked_changes = v->members.changes;
}
