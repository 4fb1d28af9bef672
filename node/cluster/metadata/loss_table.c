/* Applies the commands for the table of losses; see recovery/known_losses.h. */
#include "node/cluster/metadata/loss_table.h"
#include "node/cluster/metadata/metadata_limits.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/record.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

/* ---- lookups ---- */

Flotilla__KnownLoss *const *known_losses(const struct metadata *m, size_t *count)
{
    *count = m->losses.count;
    return m->losses.items;
}

/* Returns the count if there is no such loss. */
static size_t position_of(const struct loss_table *t, uint64_t id)
{
    size_t i = 0;
    while (i < t->count && t->items[i]->id != id)
        i++;
    return i;
}

const Flotilla__KnownLoss *known_loss_by_id(const struct metadata *m, uint64_t id)
{
    size_t at = position_of(&m->losses, id);
    return at < m->losses.count ? m->losses.items[at] : NULL;
}

size_t known_losses_open(const struct metadata *m, const Flotilla__KnownLoss **oldest)
{
    size_t count = 0;
    for (size_t i = 0; i < m->losses.count; i++)
        if (m->losses.items[i]->state == LOSS_OPEN && count++ == 0 && oldest != NULL)
            *oldest = m->losses.items[i];
    return count;
}

static bool has_same_key(const Flotilla__KnownLoss *a, const Flotilla__KnownLoss *b)
{
    return a->raft_group_id == b->raft_group_id && a->kind == b->kind && a->first_index == b->first_index &&
           a->occurrence == b->occurrence;
}

const Flotilla__KnownLoss *known_loss_find(const struct metadata *m, const Flotilla__KnownLoss *report)
{
    for (size_t i = m->losses.count; i-- > 0;)
        if (has_same_key(m->losses.items[i], report))
            return m->losses.items[i];
    return NULL;
}

/* As an unsigned number, an unknown end offset is the highest. The end index is then only an estimate. */
bool known_loss_covers(const Flotilla__KnownLoss *loss, const Flotilla__KnownLoss *report)
{
    return (uint64_t)report->end_offset <= (uint64_t)loss->end_offset &&
           (loss->end_offset < 0 || report->end_index <= loss->end_index);
}

/* ---- storage ---- */

static bool stops_writes(const Flotilla__KnownLoss *loss)
{
    return loss->state == LOSS_OPEN && (loss->effects & LOSS_STOPS_WRITES) != 0;
}

bool known_losses_stop_writes(const struct metadata *m)
{
    return m->losses.stopping > 0;
}

static void replace_at(struct loss_table *t, size_t at, const Flotilla__KnownLoss *loss)
{
    t->stopping -= stops_writes(t->items[at]);
    t->stopping += stops_writes(loss);
    t->items[at] = definition_replace(t->items[at], &loss->base);
}

static void append(struct loss_table *t, const Flotilla__KnownLoss *loss)
{
    t->stopping += stops_writes(loss);
    t->items = memory_realloc(t->items, (t->count + 1) * sizeof *t->items);
    t->items[t->count++] = definition_copy(&loss->base);
}

static void remove_at(struct loss_table *t, size_t at)
{
    t->stopping -= stops_writes(t->items[at]);
    definition_free(t->items[at]);
    memmove(t->items + at, t->items + at + 1, (--t->count - at) * sizeof *t->items);
}

static bool has_log(const struct metadata *m, const Flotilla__KnownLoss *loss)
{
    return loss->raft_group_id == METADATA_GROUP_ID || tables_has_group(m, loss->raft_group_id);
}

static bool is_valid(const Flotilla__KnownLoss *loss)
{
    for (size_t i = 0; i < loss->n_transactions; i++)
        if (loss->transactions[i]->outcome >= LOSS_OUTCOMES)
            return false;

    struct node_set suspects;
    return loss->kind > 0 && loss->kind < LOSS_KINDS && loss->state < LOSS_STATES &&
           node_set_parse(&suspects, loss->suspects, loss->n_suspects);
}

void losses_drop_deleted(struct metadata *m)
{
    for (size_t i = m->losses.count; i-- > 0;)
        if (!has_log(m, m->losses.items[i]))
            remove_at(&m->losses, i);
}

void losses_drop_unfinished(struct loss_table *t)
{
    for (size_t i = t->count; i-- > 0;)
        if (!t->items[i]->is_final && t->items[i]->state != LOSS_DONE)
            remove_at(t, i);
}

void losses_close(struct loss_table *t)
{
    while (t->count > 0)
        remove_at(t, t->count - 1);
    free(t->items);
}

int losses_decode(struct metadata *m, const Flotilla__MetadataSnapshot *snapshot)
{
    for (size_t i = 0; i < snapshot->n_losses; i++) {
        if (i == metadata_limit(m, LIMIT_LOSSES) || !is_valid(snapshot->losses[i]))
            return ERR_CORRUPT;
        append(&m->losses, snapshot->losses[i]);
    }
    m->losses.last_id = snapshot->last_loss_id;
    losses_drop_deleted(m); /* A restore may have left out topics. */
    return 0;
}

/* ---- reports ---- */

Flotilla__KnownLoss known_loss_of_cluster(enum loss_kind kind, uint64_t occurrence)
{
    Flotilla__KnownLoss loss = FLOTILLA__KNOWN_LOSS__INIT;
    loss.kind = kind;
    loss.raft_group_id = METADATA_GROUP_ID;
    loss.occurrence = occurrence;
    loss.end_offset = -1;
    if (kind == LOSS_ARCHIVE)
        return loss; /* The disks have all state, and the offsets do not move. */

    loss.is_final = kind != LOSS_ROLLBACK;
    loss.effects = LOSS_REPEATS_JOB | LOSS_REVIVES_KEY | LOSS_DROPS_OFFSETS |
                   (kind == LOSS_ROLLBACK ? LOSS_STOPS_WRITES : 0);
    return loss;
}

static bool is_commanded(const Flotilla__KnownLoss *loss)
{
    return loss->kind == LOSS_RECOVERY || loss->kind == LOSS_RESTORE;
}

/* The last loss may exceed the limit of bytes. Whether a report fits then does not depend on its size, so
 * every node knows from the table alone that reports may be waiting. */
static struct loss_usage measure(const struct metadata *m, uint64_t omitted_id, bool counts_history)
{
    struct loss_usage usage = {0};
    for (size_t i = 0; i < m->losses.count; i++) {
        const Flotilla__KnownLoss *loss = m->losses.items[i];
        if (loss->id != omitted_id && (counts_history || loss->state != LOSS_DONE)) {
            usage.count++;
            usage.bytes += definition_size(&loss->base);
        }
    }
    usage.is_full =
        usage.count >= metadata_limit(m, LIMIT_LOSSES) || usage.bytes >= metadata_limit(m, LIMIT_LOSS_BYTES);
    return usage;
}

struct loss_usage known_losses_usage(const struct metadata *m)
{
    return measure(m, 0, false);
}

/* Returns true if the table can hold `loss` as well, or in place of its former revision. */
static bool has_space(const struct metadata *m, const Flotilla__KnownLoss *loss, bool counts_history)
{
    return !measure(m, loss->id, counts_history).is_full;
}

/* The reports of different nodes are ordered, so that they cannot keep changing a loss in turn. */
static bool supersedes(const Flotilla__KnownLoss *report, const Flotilla__KnownLoss *loss)
{
    if (report->node_id == loss->node_id)
        return true;
    if (!known_loss_covers(loss, report))
        return known_loss_covers(report, loss) || report->end_index > loss->end_index;
    return known_loss_covers(report, loss) && report->n_transactions > loss->n_transactions;
}

/* Stores the loss as the report leaves it in `next`, a shallow copy. Returns false if nothing changes. */
static bool merge(const struct metadata *m, const Flotilla__KnownLoss *report, Flotilla__KnownLoss *next)
{
    const Flotilla__KnownLoss *loss = known_loss_find(m, report);
    bool is_open = loss != NULL && loss->state == LOSS_OPEN;
    if (loss != NULL && !is_open && known_loss_covers(loss, report))
        return false;
    *next = is_open && !supersedes(report, loss) ? *loss : *report;
    next->id = is_open ? loss->id : m->losses.last_id + 1;
    next->revision = is_open ? loss->revision : 0;
    next->state = is_commanded(report) ? LOSS_DONE : LOSS_OPEN;
    next->accepted_by = (char *)protobuf_c_empty_string;
    next->accepted_ms = is_commanded(report) ? report->time_ms : 0;
    if (is_open) {
        next->time_ms = loss->time_ms;
        next->effects = loss->effects | report->effects;
        if (definition_equals(&next->base, &loss->base))
            return false;
    }
    next->revision++;
    return true;
}

int command_check_report_loss(const struct command_check *c, const Flotilla__MetadataCommand *command)
{
    Flotilla__KnownLoss next;
    if (!is_valid(command->report_loss))
        return command_reject(c, ERR_INVALID_ARGUMENT, "the report of a loss is invalid");
    if (!has_log(c->m, command->report_loss))
        return command_reject(c, ERR_UNKNOWN_PARTITION, "the partition was deleted");
    if (!merge(c->m, command->report_loss, &next) || has_space(c->m, &next, false))
        return 0;
    const bool has_too_many = known_losses_usage(c->m).count >= metadata_limit(c->m, LIMIT_LOSSES);
    return command_reject_at_limit(c, has_too_many ? LIMIT_LOSSES : LIMIT_LOSS_BYTES);
}

bool losses_need_report(const struct metadata *m, const Flotilla__KnownLoss *report)
{
    Flotilla__KnownLoss next;
    return has_log(m, report) && merge(m, report, &next) && has_space(m, &next, false);
}

void losses_add(struct metadata *m, const Flotilla__KnownLoss *report)
{
    struct loss_table *t = &m->losses;
    Flotilla__KnownLoss next;
    if (!merge(m, report, &next) || !has_space(m, &next, false))
        return;
    for (size_t i = 0; !has_space(m, &next, true);) {
        while (t->items[i]->state != LOSS_DONE)
            i++;
        remove_at(t, i);
    }
    size_t at = position_of(t, next.id);
    if (at < t->count) {
        replace_at(t, at, &next);
    } else {
        append(t, &next);
        t->last_id = next.id;
    }
}

/* ---- accepting and ending ---- */

static size_t count_id(const int64_t *ids, size_t count, int64_t id)
{
    size_t found = 0;
    for (size_t i = 0; i < count; i++)
        found += ids[i] == id;
    return found;
}

static bool needs_choice(const Flotilla__LostTransaction *t)
{
    return t->outcome == LOSS_UNDECIDED || t->is_chosen;
}

static int check_choices(const struct command_check *c, const Flotilla__KnownLoss *loss, const int64_t *ids,
                         size_t count)
{
    for (size_t i = 0; i < count; i++) {
        bool is_awaited = false;
        for (size_t j = 0; j < loss->n_transactions; j++)
            is_awaited |= loss->transactions[j]->producer_id == ids[i] && needs_choice(loss->transactions[j]);
        if (!is_awaited)
            return command_reject(c, ERR_INVALID_ARGUMENT,
                                  "loss %" PRIu64 " has no undecided transaction of producer %" PRId64,
                                  loss->id, ids[i]);
    }
    return 0;
}

/* The repetition of an acceptance passes. */
int command_check_accept_loss(const struct command_check *c, const Flotilla__MetadataCommand *command)
{
    const Flotilla__AcceptLoss *a = command->accept_loss;
    const Flotilla__KnownLoss *loss = known_loss_by_id(c->m, a->id);
    if (loss == NULL)
        return command_reject(c, ERR_NOT_FOUND, "there is no loss %" PRIu64 "; it may have been repaired",
                              a->id);
    if (loss->revision != a->revision)
        return command_reject(c, ERR_CONFLICT,
                              "loss %" PRIu64 " is now at revision %" PRIu32 "; check its cost again", a->id,
                              loss->revision);
    for (size_t i = 0; i < loss->n_transactions; i++) {
        const Flotilla__LostTransaction *t = loss->transactions[i];
        bool commits = count_id(a->commits, a->n_commits, t->producer_id) > 0;
        bool aborts = count_id(a->aborts, a->n_aborts, t->producer_id) > 0;
        if (needs_choice(t) && commits == aborts)
            return command_reject(c, ERR_INVALID_ARGUMENT,
                                  "choose either commit or abort for the transaction of producer %" PRId64,
                                  t->producer_id);
        if (t->is_chosen && commits != (t->outcome == LOSS_COMMIT))
            return command_reject(
                c, ERR_CONFLICT, "loss %" PRIu64 " was accepted with the other outcome for producer %" PRId64,
                a->id, t->producer_id);
    }
    int rc = check_choices(c, loss, a->commits, a->n_commits);
    return rc != 0 ? rc : check_choices(c, loss, a->aborts, a->n_aborts);
}

int command_accept_loss(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    const Flotilla__AcceptLoss *a = command->accept_loss;
    const size_t at = position_of(&m->losses, a->id);
    Flotilla__KnownLoss next = *m->losses.items[at];
    if (next.state != LOSS_OPEN)
        return 0;
    for (size_t i = 0; i < next.n_transactions; i++) {
        Flotilla__LostTransaction *t = next.transactions[i];
        if (needs_choice(t)) {
            t->outcome = count_id(a->commits, a->n_commits, t->producer_id) > 0 ? LOSS_COMMIT : LOSS_ABORT;
            t->is_chosen = true;
        }
    }
    next.state = next.is_final || stops_writes(&next) ? LOSS_DONE : LOSS_ACCEPTED;
    next.accepted_by = a->user;
    next.accepted_ms = a->time_ms;
    replace_at(&m->losses, at, &next);
    return 0;
}

int command_end_loss(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    struct loss_table *t = &m->losses;
    size_t at = position_of(t, command->end_loss);
    if (at == t->count || t->items[at]->is_final)
        return 0;
    /* The earlier losses at this place are part of this one. */
    for (size_t i = 0; i <= at; i++)
        if (t->items[i]->state == LOSS_ACCEPTED && has_same_key(t->items[i], t->items[at]))
            t->items[i]->state = LOSS_DONE;
    if (t->items[at]->state == LOSS_OPEN)
        remove_at(t, at);
    return 0;
}
