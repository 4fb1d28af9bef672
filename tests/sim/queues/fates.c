/* Checks each change of a message's fate against its record, its history and the actions of the workload. */
#include "node/queue/leader/ranks.h"
#include "proto/queue/death.h"
#include "proto/queue/edit.h"
#include "proto/util/backoff.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include "tests/sim/queues/policies.h"
#include "tests/sim/queues/replay.h"
#include "tests/sim/transactions/transactors.h"
#include <inttypes.h>
#include <string.h>

static void count(const struct queue_model *q, const char *name, bool happened)
{
    if (happened)
        verifier_count(q->log->verifier, name, 1);
}

static bool was_deleted_by_size(const struct queue_model *q, int64_t offset)
{
    return q->log->has_size_limit && offset < q->log->start_offset;
}

/* ---- leases ---- */

static void check_key(struct queue_model *q, int64_t offset)
{
    uint64_t key = replay_record(q->log, offset)->facts.key_hash;
    for (int64_t earlier = q->unsettled_from; key != 0 && earlier < offset;
         earlier = replay_next(q->log, earlier))
        if (replay_record(q->log, earlier)->facts.key_hash == key && replay_is_unsettled(q, earlier) &&
            !replay_copy(q, earlier)->has_freed_key)
            replay_fail(q, offset, "is leased ahead of offset %" PRId64 ", which has the same key", earlier);
    /* A redrive reopens a message behind the later ones of its key. */
    for (int64_t later = offset; key != 0 && (later = replay_next(q->log, later)) < replay_end(q->log);)
        if (replay_record(q->log, later)->facts.key_hash == key &&
            replay_copy(q, later)->fate == MESSAGE_LEASED)
            replay_fail(q, offset, "is leased together with offset %" PRId64 ", which has the same key",
                        later);
    if (key != 0 && q->definition->inbox_log_id == q->log->id)
        replay_fail(q, offset, "is leased from the inbox, which has no order with its key in the topic");
    count(q, "queue_leases_ordered_after_redrive", key != 0 && replay_copy(q, offset)->reopened_ms != 0);
}

static void check_single_consumer(const struct queue_model *q, int64_t offset, const struct holder_id *holder)
{
    const struct queue_state *s = queue_table_find(&q->log->table, q->definition->id);
    const struct range *other = range_set_first(&s->open, RANGES_BY_HOLDER);
    if (other == NULL || other->holder.node_id == 0 || holder_id_compare(&other->holder, holder) == 0)
        return;
    const bool only_among_consumers =
        q->definition->settings.amqp_type == AMQP_TYPE_CLASSIC && !q->definition->settings.ordered_by_key;
    if (!only_among_consumers || (holders_model_terms(&q->log->holders, holder).is_consumer &&
                                  holders_model_terms(&q->log->holders, &other->holder).is_consumer))
        replay_fail(q, offset, "is leased while another consumer holds offset %" PRId64, other->first);
}

uint32_t fates_level(const struct queue_model *q, int64_t offset)
{
    const struct queue_settings *s = &q->definition->settings;
    int16_t priority = replay_record(q->log, offset)->facts.priority;
    uint32_t level = priority == MESSAGE_NO_PRIORITY ? s->default_priority : (uint32_t)priority;
    return level < s->priorities ? level : s->priorities - 1;
}

static bool selects(struct worker_terms terms, const struct record_model *r)
{
    return terms.color < 0 || terms.color == (r->color >= 0 ? r->color : COLORS - 1);
}

/* Returns the holder's terms, with the affinity that is promised to it. */
static struct worker_terms terms_of(const struct queue_model *q, const struct holder_id *holder)
{
    struct worker_terms terms = holders_model_terms(&q->log->holders, holder);
    if (q->definition->settings.key_affinity != KEY_AFFINITY_NONE)
        terms.affinity = q->definition->settings.key_affinity;
    if (q->definition->has_changed_affinity)
        terms.affinity = KEY_AFFINITY_NONE;
    return terms;
}

static bool ignores_delays(const struct queue_model *q)
{
    const struct queue_state *s = queue_table_find(&q->log->table, q->definition->id);
    return s->owner.node_id != 0 && s->levels == 1 && !q->definition->settings.ordered_by_key &&
           terms_of(q, &s->owner).ignores_delays;
}

static void check_offset_order(struct queue_model *q, int64_t offset)
{
    for (int64_t earlier = q->unsettled_from; earlier < offset; earlier = replay_next(q->log, earlier)) {
        int fate = replay_copy(q, earlier)->fate;
        if (replay_is_unsettled(q, earlier) && fate != MESSAGE_LEASED && fate != MESSAGE_MOVING)
            replay_fail(q, offset, "overtakes offset %" PRId64 ", although its consumer ignores delays",
                        earlier);
    }
}

/* Delays, priorities, selectors and redrives may change the order of a key. */
static bool must_precede(struct queue_model *q, int64_t earlier, int64_t offset)
{
    const struct record_model *a = replay_record(q->log, earlier), *b = replay_record(q->log, offset);
    const struct queue_state *s = queue_table_find(&q->log->table, q->definition->id);
    const struct copy *c = replay_copy(q, earlier);
    bool waits = c->fate == FATE_BACKLOG || c->fate == MESSAGE_READY ||
                 (c->fate == MESSAGE_DELAYED && range_set_at(&s->open, earlier)->affinity_hash != 0);
    return waits && earlier < offset && replay_due_ms(q, earlier) == 0 && replay_due_ms(q, offset) == 0 &&
           a->color == b->color && fates_level(q, earlier) == fates_level(q, offset) &&
           c->move.target_id == 0 && replay_copy(q, offset)->move.target_id == 0 && !q->log->has_size_limit;
}

static void check_affinity(struct queue_model *q, int64_t offset, const struct holder_id *holder)
{
    uint64_t key = replay_record(q->log, offset)->facts.key_hash;
    for (int64_t other = q->unsettled_from; other < replay_end(q->log); other = replay_next(q->log, other)) {
        if (replay_record(q->log, other)->facts.key_hash != key || !replay_is_unsettled(q, other))
            continue;
        const struct copy *c = replay_copy(q, other);
        if (c->fate == MESSAGE_LEASED && !c->has_ended_key && holder_id_compare(&c->holder, holder) != 0)
            replay_fail(q, offset, "is leased while another consumer holds offset %" PRId64 " of its key",
                        other);
        if (must_precede(q, other, offset))
            replay_fail(q, offset, "overtakes offset %" PRId64 " despite key affinity", other);
    }
}

/* Follows the keys among the holders without a selector. */
static void check_stickiness(struct queue_model *q, int64_t offset, const struct holder_id *holder)
{
    struct key_owner {
        uint64_t key;
        struct holder_id holder;
        bool has_ended;
    } *owners = (struct key_owner *)q->key_owners.data,
      new = {replay_record(q->log, offset)->facts.key_hash, *holder,
             replay_record(q->log, offset)->facts.ends_key};
    for (size_t i = 0; i < q->key_owners.size / sizeof(new); i++) {
        struct key_owner *old = &owners[i];
        if (old->key != new.key)
            continue;
        if (!old->has_ended && holder_id_compare(&old->holder, holder) != 0 &&
            terms_of(q, &old->holder).affinity == KEY_AFFINITY_STICKY &&
            !holders_model_may_revoke(&q->log->holders, q->log->verifier, &old->holder))
            replay_fail(q, offset, "takes a sticky key from holder %" PRIu64, old->holder.number);
        *old = new;
        return;
    }
    bytes_append(&q->key_owners, &new, sizeof(new));
}

static void end_key(struct queue_model *q, uint64_t key)
{
    for (int64_t at = q->unsettled_from; at < replay_end(q->log); at = replay_next(q->log, at))
        replay_copy(q, at)->has_ended_key |= replay_record(q->log, at)->facts.key_hash == key;
    count(q, "queue_keys_ended", true);
}

static void check_terms(struct queue_model *q, int64_t offset, const struct holder_id *holder)
{
    const struct record_model *r = replay_record(q->log, offset);
    struct worker_terms terms = terms_of(q, holder);
    bool is_single = terms.is_failover || q->definition->settings.single_active_consumer;
    bool has_key = r->facts.key_hash != 0;
    if (!selects(terms, r))
        replay_fail(q, offset, "is leased to a consumer whose selector excludes it");
    if (has_key && terms.affinity != KEY_AFFINITY_NONE)
        check_affinity(q, offset, holder);
    if (has_key && terms.color < 0 && !is_single)
        check_stickiness(q, offset, holder);
    if (is_single)
        check_single_consumer(q, offset, holder);
    replay_copy(q, offset)->has_ended_key = false;
    if (has_key && r->facts.ends_key && terms.affinity != KEY_AFFINITY_BALANCED)
        end_key(q, r->facts.key_hash);
    q->had_selector |= terms.color >= 0;
    count(q, "queue_leases_selected", terms.color >= 0);
    count(q, "queue_leases_sticky", has_key && terms.affinity == KEY_AFFINITY_STICKY);
    count(q, "queue_leases_balanced", has_key && terms.affinity == KEY_AFFINITY_BALANCED);
    count(q, "queue_leases_failover", terms.is_failover);
}

/* Under affinity, a message waits behind an earlier one of its key that has yielded its priority. */
static bool follows_yielding_key(struct queue_model *q, int64_t offset)
{
    const struct queue_state *s = queue_table_find(&q->log->table, q->definition->id);
    const uint64_t key = replay_record(q->log, offset)->facts.key_hash;
    if (key == 0 || !replay_may_have_affinity(q))
        return false;
    for (int64_t earlier = q->unsettled_from; earlier < offset; earlier = replay_next(q->log, earlier)) {
        const struct range *r = range_set_at(&s->open, earlier);
        if (r != NULL && r->state == MESSAGE_READY && rank_is_back(r) &&
            r->deliveries >= DELIVERIES_TO_YIELD_PRIORITY && r->level == fates_level(q, offset) &&
            replay_record(q->log, earlier)->facts.key_hash == key)
            return true;
    }
    return false;
}

/* A message must not leave the backlog before an earlier one of a higher priority. */
static void check_priority(struct queue_model *q, int64_t offset, const struct range *lease)
{
    if (lease->level != fates_level(q, offset))
        replay_fail(q, offset, "is leased at level %u instead of %u", lease->level, fates_level(q, offset));
    if (replay_copy(q, offset)->fate != FATE_BACKLOG || q->log->has_size_limit || q->had_affinity)
        return;
    struct worker_terms terms = terms_of(q, &lease->holder);
    for (int64_t earlier = q->unsettled_from; earlier < offset; earlier = replay_next(q->log, earlier)) {
        const struct record_model *r = replay_record(q->log, earlier);
        if (replay_copy(q, earlier)->fate == FATE_BACKLOG && replay_is_unsettled(q, earlier) &&
            !r->is_relocated && replay_due_ms(q, earlier) == 0 && fates_level(q, earlier) > lease->level &&
            selects(terms, r) && !follows_yielding_key(q, earlier) &&
            (r->facts.key_hash == 0 ||
             queue_table_find(&q->log->table, q->definition->id)->assignments.count == 0))
            replay_fail(q, offset, "is leased before offset %" PRId64 ", which has a higher priority",
                        earlier);
    }
}

/* A key can hold a message back. A consumer with a selector searches by offset, and all consumers do if one
 * has an affinity. */
static void check_turn(struct queue_model *q, int64_t offset, const struct range *lease)
{
    const struct worker_terms terms = terms_of(q, &lease->holder);
    const uint64_t turn = replay_copy(q, offset)->turn;
    if (turn == 0 || terms.color >= 0 || q->definition->settings.ordered_by_key ||
        replay_may_have_affinity(q))
        return;
    for (int64_t other = q->unsettled_from; other < replay_end(q->log); other = replay_next(q->log, other)) {
        const struct copy *c = replay_copy(q, other);
        if (c->fate != MESSAGE_READY || c->turn == 0 || fates_level(q, other) != lease->level)
            continue;
        /* A message at the back may pass a later return that stands behind a new message. */
        if (c->turn < turn && c->turn % RANK_BACK < turn % RANK_BACK)
            replay_fail(q, offset, "is redelivered before offset %" PRId64 ", which has returned earlier",
                        other);
        count(q, "queue_redeliveries_in_turn", other < offset);
    }
}

/* The leader has planned a lease between its last rest and now. A cursor passes delayed records, so the queue
 * may have caught up before it leases one. */
static void check_pace(struct queue_model *q, int64_t offset)
{
    enum { GAP_IGNORED_MS = 1, DRIFT_PERCENT = 10 };
    struct pace_model *p = &q->pace;
    if (p->term != q->log->term || offset >= p->end) {
        p->end = 0;
        return;
    }
    const int64_t timestamp_ms = replay_record(q->log, offset)->facts.timestamp_ms;
    if (p->timestamp_ms > 0 && timestamp_ms > p->timestamp_ms + GAP_IGNORED_MS &&
        replay_due_ms(q, offset) == 0) {
        p->leased_ns +=
            (uint64_t)(timestamp_ms - p->timestamp_ms) * (NS_PER_MS * (100 - DRIFT_PERCENT) / 100);
        count(q, "queue_leases_paced", true);
    }
    if (p->leased_ns > verifier_now_ns(q->log->verifier))
        replay_fail(q, offset, "is leased ahead of its original pace");
    p->leased_ns = max_u64(p->leased_ns, q->log->rest_ns);
    p->timestamp_ms = timestamp_ms;
}

static void begin_lease(struct queue_model *q, int64_t offset, const struct range *lease)
{
    const struct message_facts *facts = &replay_record(q->log, offset)->facts;
    const struct definition *d = q->definition;
    struct copy *c = replay_copy(q, offset);
    if (c->fate == MESSAGE_LEASED || c->fate == MESSAGE_MOVING)
        replay_fail(q, offset, "is leased while it is leased or moving");
    if (lease->deliveries != c->deliveries + 1)
        replay_fail(q, offset, "gets delivery %u after delivery %u", lease->deliveries, c->deliveries);
    if (ignores_delays(q) && lease->holder.node_id != 0 && !q->log->has_size_limit && !q->had_affinity &&
        !d->has_changed_affinity)
        check_offset_order(q, offset);
    if (replay_due_ms(q, offset) > q->log->latest_ms && !ignores_delays(q))
        replay_fail(q, offset, "is leased %" PRId64 " ms before it is due",
                    replay_due_ms(q, offset) - q->log->latest_ms);
    if (c->fate == MESSAGE_DELAYED)
        replay_fail(q, offset, "is leased while it waits");
    if (d->settings.ordered_by_key)
        check_key(q, offset);
    if (d->settings.priorities > 1)
        check_priority(q, offset, lease);
    if ((d->rules & RULE_REDELIVERS_IN_ORDER) != 0 && c->fate == MESSAGE_READY && !ignores_delays(q))
        check_turn(q, offset, lease);
    if ((d->rules & RULE_KEEPS_ORIGINAL_PACE) != 0 && c->fate == FATE_BACKLOG)
        check_pace(q, offset);
    check_terms(q, offset, &lease->holder);
    c->leases++;
    c->client_id = NULL;
    c->has_settlement = false;
    count(q, "queue_leases", true);
    count(q, "queue_leases_under_rules", d->rules != 0);
    count(q, "queue_delays_ignored", replay_due_ms(q, offset) > q->log->latest_ms);
    count(q, "queue_leases_repeated", lease->deliveries > 1);
    count(q, "queue_leases_delayed", facts->due_ms > 0);
    count(q, "queue_leases_prioritized", lease->level > 0);
    count(q, "queue_leases_above_priority_31", lease->level > 31);
    count(q, "queue_leases_ordered", lease->key_hash != 0);
    count(q, "queue_leases_single_active", d->settings.single_active_consumer);
    count(q, "queue_leases_attached", d->storage == QUEUE_ATTACHED);
    count(q, "queue_leases_from_inbox", d->inbox_log_id == q->log->id);
    count(q, "queue_leases_filtered", d->color >= 0 && !q->log->is_private);
    count(q, "queue_leases_transient", d->storage == QUEUE_TRANSIENT);
    count(q, "queue_leases_partitioned", q->log->is_private && q->log->partition > 0);
}

static void check_lease_may_end(struct queue_model *q, int64_t offset)
{
    const struct copy *c = replay_copy(q, offset);
    if (c->has_settlement)
        return;
    if (c->time_ms != 0 && c->time_ms <= q->log->latest_ms)
        count(q, "queue_leases_expired", true);
    else if (holders_model_may_revoke(&q->log->holders, q->log->verifier, &c->holder))
        count(q, "queue_leases_revoked", true);
    else
        replay_fail(q, offset, "loses its lease, although holder %" PRIu64 " of node %u is alive",
                    c->holder.number, c->holder.node_id);
}

static void end_lease(struct queue_model *q, int64_t offset, bool is_rejection)
{
    struct copy *c = replay_copy(q, offset);
    if (c->transaction != NULL && c->is_rejected_by_transaction && is_rejection) {
        transactors_note_effect(q->log->verifier, c->transaction);
        count(q, "queue_transaction_rejections", true);
    } else {
        check_lease_may_end(q, offset);
        if (c->transaction != NULL)
            transactors_note_lost_lease(q->log->verifier, c->transaction, q->definition);
    }
    c->transaction = NULL;
}

/* A prepared lease loses its holder wherever another one would end. */
static void prepare(struct queue_model *q, int64_t offset, const struct range *range)
{
    struct copy *c = replay_copy(q, offset);
    if (c->fate != MESSAGE_LEASED || c->deliveries != range->deliveries || c->transaction == NULL)
        replay_fail(q, offset, "is prepared, but no transaction acknowledges that lease");
    if (holder_id_compare(&range->holder, &c->holder) != 0) {
        check_lease_may_end(q, offset);
        c->has_settlement = true;
    }
    count(q, range->holder.node_id != 0 ? "queue_leases_prepared" : "queue_prepared_leases_disowned", true);
}

/* ---- dead letters ---- */

static bool may_die(struct queue_model *q, int64_t offset, enum death_reason reason, uint32_t failures)
{
    const struct message_facts *f = &replay_record(q->log, offset)->facts;
    const struct queue_settings *s = &q->definition->settings;
    const int64_t time_ms = replay_time_ms(q->log, offset);
    int64_t age_ms = q->log->latest_ms - max_i64(f->due_ms, time_ms);
    const int64_t reopened_ms = replay_copy(q, offset)->reopened_ms;
    if (reopened_ms != 0)
        age_ms = min_i64(age_ms, q->log->latest_ms - reopened_ms);
    bool is_leased = replay_copy(q, offset)->fate == MESSAGE_LEASED;
    switch (reason) {
    case DEATH_REJECTED:
        return is_leased && replay_copy(q, offset)->is_rejected;
    case DEATH_DELIVERY_LIMIT:
        /* Once a breaker is removed, this rule ends the ready messages that the breaker had spared. */
        return (is_leased || (q->definition->rules & RULE_RECHECKS_ATTEMPTS) != 0) &&
               s->max_attempts != QUEUE_NO_LIMIT && failures >= s->max_attempts;
    case DEATH_EXPIRED:
        return !is_leased &&
               ((s->ttl_ms != QUEUE_NO_LIMIT && age_ms >= s->ttl_ms) ||
                (f->ttl_ms != MESSAGE_NO_TTL && reopened_ms == 0 && age_ms >= f->ttl_ms) ||
                policies_let_expire(q, offset, reopened_ms != 0 || f->due_ms > time_ms, age_ms));
    case DEATH_UNDECODABLE: /* These filters read only headers. */
        return false;
    case DEATH_MAXLEN:
        return !is_leased && (s->max_length != QUEUE_NO_LIMIT || s->max_bytes != QUEUE_NO_LIMIT);
    }
    return false;
}

static bool is_dropped_for(const struct queue_model *q, enum death_reason reason)
{
    const struct queue_settings *s = &q->definition->settings;
    return s->dead_letter == DEAD_LETTER_DROP ||
           (s->dead_letter_on == DEAD_LETTER_ON_EXHAUSTED && reason != DEATH_DELIVERY_LIMIT) ||
           (s->dead_letter_on == DEAD_LETTER_ON_FAILED &&
            (reason == DEATH_EXPIRED || reason == DEATH_MAXLEN));
}

static uint64_t version_of(struct queue_model *q, int64_t offset)
{
    const uint64_t edited = replay_copy(q, offset)->reopened_version;
    return edited != 0 ? edited : replay_record(q->log, offset)->version;
}

void fates_edit(struct queue_model *q, const struct range *edit)
{
    struct run_reader reader = {0};
    struct record edited = {0};
    if (replay_is_unsettled(q, edit->first) ||
        !edited_decode(&reader, edit->detail, edit->detail_size, &edited))
        replay_fail(q, edit->first, "is edited without a redrive");
    else
        replay_copy(q, edit->first)->reopened_version = message_version(&edited);
    count(q, "queue_edits_reopened", true);
    events_note_edit(q, edit->first, &edited);
    run_reader_close(&reader);
}

static uint64_t departing_version(struct queue_model *q, int64_t offset, const struct range *range)
{
    struct run_reader reader = {0};
    struct record edited;
    uint64_t version = version_of(q, offset);
    if (range->reason == 0 && range->detail_size > 0 &&
        edited_decode(&reader, range->detail, range->detail_size, &edited)) {
        if (!replay_record(q->log, offset)->is_dead_letter ||
            message_version(&edited) >> 32 != (version >> 32) + 1)
            replay_fail(q, offset, "is edited, but is no dead letter or gets another history");
        version = message_version(&edited);
        replay_copy(q, offset)->edited_sizes |= 1u << edited.value_size % 32;
    }
    run_reader_close(&reader);
    return version;
}

static void depart(struct queue_model *q, int64_t offset, const struct range *range)
{
    static const char *const counters[] = {"queue_redrives", "queue_deaths_rejected", "queue_deaths_expired",
                                           "queue_deaths_maxlen", "queue_deaths_delivery_limit"};
    struct copy *c = replay_copy(q, offset);
    if (c->fate == MESSAGE_MOVING || (range->reason == 0 && c->fate == MESSAGE_LEASED))
        replay_fail(q, offset, "departs while it is leased or moving");
    else if (range->reason != 0 && !may_die(q, offset, range->reason, range->failures))
        replay_fail(q, offset, "is dead-lettered as '%s' without that cause",
                    death_reason_name(range->reason));
    c->move = (struct move_facts){q->definition, range->target_queue_id, q->log->rest_ns,
                                  .is_dropped = range->reason != 0 && is_dropped_for(q, range->reason),
                                  .version = departing_version(q, offset, range)};
    messages_departed(q->log->verifier, replay_record(q->log, offset)->message, &c->move);
    count(q, counters[range->reason], true);
}

/* Returns the reason of the dead letters that this total counts if they are dropped, or 0. */
static enum death_reason reason_of(enum queue_total cause)
{
    static const enum death_reason reasons[QUEUE_TOTALS] = {
        [TOTAL_REMOVED + QUEUE_RULE_TTL] = DEATH_EXPIRED,
        [TOTAL_REMOVED + QUEUE_RULE_MAX_LENGTH] = DEATH_MAXLEN,
        [TOTAL_REMOVED + QUEUE_RULE_MAX_ATTEMPTS] = DEATH_DELIVERY_LIMIT,
        [TOTAL_REMOVED + QUEUE_RULE_REJECTED] = DEATH_REJECTED};
    return reasons[cause];
}

static bool may_drop(struct queue_model *q, int64_t offset, enum death_reason reason)
{
    return may_die(q, offset, reason, replay_copy(q, offset)->failures + 1) && is_dropped_for(q, reason);
}

/* ---- changes ---- */

/* Uses the settings instead of the due time, so that a wrong due time cannot extend the time to drain. The
 * exponential back-off is also an upper bound of the linear one. */
static void note_backoff(const struct queue_model *q, const struct range *range)
{
    const struct queue_settings *s = &q->definition->settings;
    struct queue_verifier *v = q->log->verifier;
    uint32_t attempt = s->backoff_on == BACKOFF_ON_FAILED ? range->failures : range->deliveries;
    uint64_t delay_ms =
        backoff_delay((uint64_t)s->backoff_min_ms, (uint64_t)s->backoff_max_ms, max_u64(attempt, 1) - 1);
    v->longest_backoff_ms = max_u64(v->longest_backoff_ms, delay_ms + delay_ms * s->jitter_percent / 100);
    count(q, "queue_backoffs", true);
}

static void put_back(struct queue_model *q, int64_t offset, const struct range *range)
{
    struct copy *c = replay_copy(q, offset);
    const struct definition *target = catalog_find(&q->log->verifier->catalog, c->move.target_id);
    /* The mover spares a message that it was to drop, if `max-attempts` has been raised meanwhile. */
    const bool may_be_spared = c->move.is_dropped && q->definition->has_changed_attempts;
    if (c->fate == MESSAGE_MOVING && range->target_queue_id != 0)
        messages_redrive_rejected(q->log->verifier, replay_record(q->log, offset)->message, &c->move);
    else if (c->fate == MESSAGE_MOVING && !may_be_spared && (target == NULL || !target->is_deleted))
        replay_fail(q, offset, "returns from a move whose target exists");
    if (c->fate == MESSAGE_DELAYED && range->state == MESSAGE_READY && c->time_ms > q->log->latest_ms &&
        !ignores_delays(q))
        replay_fail(q, offset, "becomes ready %" PRId64 " ms early", c->time_ms - q->log->latest_ms);
    /* Only a delivery that no application has seen may be taken back. */
    bool is_unsent = c->fate == MESSAGE_LEASED && range->deliveries + 1 == c->deliveries;
    if (is_unsent ? c->deliveries < 64 && (c->received >> c->deliveries & 1)
                  : range->deliveries != c->deliveries)
        replay_fail(q, offset, "goes from %u to %u deliveries", c->deliveries, range->deliveries);
    if (c->fate != MESSAGE_READY)
        c->turn = range->deliveries > 0 && !is_unsent && c->fate != MESSAGE_MOVING
                      ? ++q->returns + (rank_is_back(range) ? (uint64_t)RANK_BACK : 0)
                      : 0;
    count(q, "queue_leases_unsent", is_unsent);
    if (c->fate == MESSAGE_LEASED && range->state == MESSAGE_DELAYED)
        note_backoff(q, range);
    count(q, "queue_redrives_returned", c->fate == MESSAGE_MOVING);
}

/* Only the tied entry shows that a relocated message of the backlog keeps its offset. */
static void keep_offset(struct queue_model *q, int64_t offset)
{
    struct copy *c = replay_copy(q, offset);
    c->fate = MESSAGE_DELAYED;
    c->time_ms = replay_record(q->log, offset)->facts.due_ms;
    c->rank = 0;
    c->is_being_relocated = true;
    replay_copy(q, offset + c->relocated_by)->fate = FATE_SETTLED;
    count(q, "queue_delayed_offsets_kept", true);
}

/* A redrive begins a new life of the message. Applications may still receive the deliveries of the last. */
static void reopen(struct queue_model *q, int64_t offset, const struct range *range)
{
    const struct record_model *r = replay_record(q->log, offset);
    struct copy *c = replay_copy(q, offset);
    if (q->log->is_private || offset < q->log->start_offset)
        replay_fail(q, offset, "is reopened, but is not in the topic");
    messages_reopened(q->log->verifier, r->message, q->definition, version_of(q, offset));
    c->deliveries_before_seek = (uint32_t)max_u64(c->deliveries_before_seek, c->deliveries);
    c->fate = FATE_BACKLOG;
    c->deliveries = c->failures = 0;
    c->received = 0;
    c->transaction = NULL;
    c->reopened_ms = range->reopened_ms;
    /* A seek has skipped the records below `unsettled_from` without settling them. */
    for (int64_t at = replay_next(q->log, offset); at < q->unsettled_from; at = replay_next(q->log, at))
        replay_copy(q, at)->fate = FATE_SETTLED;
    q->unsettled_from = min_i64(q->unsettled_from, offset);
    q->reopened++;
}

void fates_open(struct queue_model *q, int64_t offset, const struct range *range)
{
    struct copy *c = replay_copy(q, offset);
    if (c->fate == FATE_SETTLED && c->relocated_at == q->log->index)
        keep_offset(q, offset);
    if (!replay_is_unsettled(q, offset) && range->reopened_ms != 0)
        reopen(q, offset, range);
    if (range->reopened_ms != c->reopened_ms)
        replay_fail(q, offset, "changes the time of its redrive");
    bool was_leased = c->fate == MESSAGE_LEASED;
    if (!replay_is_unsettled(q, offset))
        replay_fail(q, offset, "is opened, but is settled or is not a message of the queue");
    if (offset >= replay_stable_end(q->log))
        replay_fail(q, offset, "is opened, but is in an open transaction or behind one");
    if (range->relocated_by != c->relocated_by)
        replay_fail(q, offset, "refers to the record of another message");
    if (c->is_being_relocated) {
        if ((int)range->state != c->fate || range->deliveries != c->deliveries ||
            range->failures != c->failures || range->time_ms != c->time_ms || range->rank != c->rank)
            replay_fail(q, offset, "changes its state in a relocation");
        c->is_being_relocated = false;
        return;
    }
    const bool is_reset = (q->definition->rules & RULE_RESETS_FAILURES) != 0 && range->failures == 0 &&
                          !was_leased && (int)range->state == c->fate;
    if ((range->failures < c->failures && !is_reset) || range->failures > c->failures + was_leased)
        replay_fail(q, offset, "goes from %u to %u failures", c->failures, range->failures);
    if (was_leased && range->state != MESSAGE_LEASED)
        end_lease(q, offset, range->reason == DEATH_REJECTED);

    if (range->is_waiting && c->fate != MESSAGE_MOVING)
        replay_fail(q, offset, "waits for a target, but has not departed");
    c->has_freed_key = range->is_waiting && range->reason != 0;

    if (range->is_waiting)
        count(q, "queue_moves_waiting", true);
    else if (range->state == MESSAGE_MOVING)
        depart(q, offset, range);
    else if (range->state != MESSAGE_LEASED)
        put_back(q, offset, range);
    else if (range->prepared_by != 0)
        prepare(q, offset, range);
    else if (!was_leased || range->deliveries != c->deliveries ||
             holder_id_compare(&range->holder, &c->holder) != 0)
        begin_lease(q, offset, range);
    else
        count(q, "queue_leases_extended", true);
    c->fate = (int)range->state;
    c->deliveries = range->deliveries;
    c->failures = range->failures;
    c->holder = range->holder;
    c->time_ms = range->time_ms;
    c->rank = range->rank;
    /* A lease from before the affinity gets its hash later, and holds its key from then on. */
    q->had_affinity |= range->affinity_hash != 0;
}

void fates_relocation(struct queue_model *q, int64_t offset)
{
    int64_t from = replay_oldest_record(q);
    if (from >= offset || replay_record(q->log, from)->message != replay_record(q->log, offset)->message) {
        replay_fail(q, offset, "is a relocated copy, but not of the oldest waiting message");
        return;
    }
    struct copy *original = replay_copy(q, from);
    count(q, "queue_messages_relocated", true);
    count(q, "queue_leases_relocated", original->fate == MESSAGE_LEASED);
    original->relocated_by = offset - from;
    if (original->fate == FATE_BACKLOG) {
        original->fate = FATE_SETTLED;
        original->relocated_at = q->log->index;
    } else {
        original->is_being_relocated = true;
        replay_copy(q, offset)->fate = FATE_SETTLED;
    }
}

void fates_seek(struct queue_model *q, int64_t offset)
{
    if (offset >= q->definition->seek_limit)
        replay_fail(q, offset, "is the target of a seek, but is above all requested offsets");
    for (int64_t at = 0; at < replay_end(q->log); at = replay_next(q->log, at)) {
        struct copy *c = replay_copy(q, at);
        if (at < offset && replay_is_unsettled(q, at)) {
            events_note_end(q, at, TOTAL_REMOVED + QUEUE_RULE_SEEK);
            q->settled[TOTAL_REMOVED + QUEUE_RULE_SEEK]++;
        }
        if (c->deliveries > c->deliveries_before_seek)
            c->deliveries_before_seek = c->deliveries;
        c->fate = FATE_BACKLOG;
        c->deliveries = c->failures = 0;
        c->received = 0;
        c->transaction = NULL;
        c->reopened_ms = 0;
        c->reopened_version = 0;
    }
    count(q, "queue_seeks_backward", offset < q->unsettled_from);
    q->pace = (struct pace_model){0};
    q->unsettled_from = offset;
}

void fates_allow_purge(struct queue_verifier *v, const char *queue)
{
    bytes_append(&v->purged, queue, strlen(queue) + 1);
}

static bool may_purge(const struct queue_model *q)
{
    const struct bytes *names = &q->log->verifier->purged;
    for (size_t at = 0; at < names->size; at += strlen((const char *)names->data + at) + 1)
        if (strcmp((const char *)names->data + at, q->definition->name) == 0)
            return true;
    return false;
}

static bool has_cause(struct queue_model *q, int64_t offset, enum queue_total cause)
{
    const struct copy *c = replay_copy(q, offset);
    switch ((unsigned)cause) {
    case TOTAL_ACKNOWLEDGED:
        count(q, "queue_acks_late", c->fate != MESSAGE_LEASED);
        if (c->transaction != NULL && !c->is_acknowledged)
            transactors_note_effect(q->log->verifier, c->transaction);
        return c->is_acknowledged || (c->transaction != NULL && !c->is_rejected_by_transaction);
    case TOTAL_REMOVED + QUEUE_RULE_PURGE:
        count(q, "queue_messages_purged", true);
        return c->fate != MESSAGE_LEASED && may_purge(q);
    case TOTAL_REMOVED + QUEUE_RULE_RETENTION:
        return was_deleted_by_size(q, offset);
    default:
        if (c->fate == MESSAGE_LEASED)
            end_lease(q, offset, reason_of(cause) == DEATH_REJECTED);
        count(q, "queue_messages_dropped", true);
        return may_drop(q, offset, reason_of(cause));
    }
}

static bool may_end_move(struct queue_model *q, int64_t offset, enum queue_total cause)
{
    const struct queue_state *s = queue_table_find(&q->log->table, q->definition->id);
    const enum death_reason reason = range_set_at(&s->open, offset)->reason;
    if (cause == TOTAL_REMOVED + QUEUE_RULE_RETENTION)
        return was_deleted_by_size(q, offset);
    if (cause == TOTAL_REMOVED + QUEUE_RULE_NO_ROUTE) /* messages_move_ended checks the routes. */
        return true;
    return reason == 0 ? cause == TOTAL_REMOVED + QUEUE_RULE_REDRIVE
                       : cause == TOTAL_DEAD_LETTERED || reason_of(cause) == reason;
}

void fates_settle(struct queue_model *q, int64_t offset, enum queue_total cause)
{
    struct copy *c = replay_copy(q, offset);
    if (!replay_is_unsettled(q, offset))
        replay_fail(q, offset, "is settled twice, or is not a message of the queue");
    else if (!(c->fate == MESSAGE_MOVING ? may_end_move : has_cause)(q, offset, cause))
        replay_fail(q, offset, "is settled without a cause, for total %d in state %d", cause, c->fate);
    else if (c->fate == MESSAGE_MOVING && !was_deleted_by_size(q, offset))
        messages_move_ended(q->log->verifier, replay_record(q->log, offset)->message, &c->move,
                            cause == TOTAL_DEAD_LETTERED || cause == TOTAL_REMOVED + QUEUE_RULE_REDRIVE);
    events_note_end(q, offset, cause);
    q->settled[cause]++;
    c->reopened_version = 0;
    c->fate = FATE_SETTLED;
}
