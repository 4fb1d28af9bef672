/* A search has a lane for each priority level, with three sources of candidates:
 *
 * - offered: offsets to examine, which are ready ranges, records that have become due, and parked ones whose
 *   key has changed;
 * - parked: matching messages that are at the back, or whose key keeps them from the holders that have asked;
 * - position: the rest of the backlog.
 *
 * The first two are served in offset order, and before the third, but those at the back only in their turn. A
 * candidate is only a hint, which is checked against the queue's state, and dropped when its message has been
 * taken. */
#include "node/queue/leader/search.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/env/thresholds.h"
#include "node/queue/leader/affinity.h"
#include "node/queue/leader/correlations.h"
#include "node/queue/leader/filter.h"
#include "node/queue/leader/ranks.h"
#include "node/queue/leader/retention.h"
#include "node/queue/leader/timer.h"
#include "node/queue/leader/undecodable.h"
#include "node/selector/selector.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>

enum {
    /* Each search may park this many, whatever LIMIT_PARKED_MESSAGES is. */
    PARKED_ASSURED = 16,
    OFFERED_RUNS_MAX = 4096, /* For a level, divided among the searches. */
    OFFERED_RUNS_ASSURED = 16,
    STALL_MS = 60000, /* A slower consumer of the unwanted messages may free the state within this time. */
    DUE_ENTRIES_PER_PASS = 1024,
    READS_MIN = 64,
    INDEX_SKIP_INTERVAL = 32,
    FEW_RANGES = 64,
    STEP_COST = 200, /* As in pace.h, for work that reads no record. */
};

struct lane {
    int64_t position;
    /* The cursor should reach this offset. A cursor that stayed at an unwanted message would hold the log,
     * and leave a skipped range for each later message. */
    int64_t open_end;
    int64_t awaited_end; /* A match before this offset has had to wait for the cursor. */
    bool lacks_capacity; /* It has stopped at a match that the queue could not open. */
    struct offset_set offered;
    /* Ranges of one message, with its key hash. The first of a key is leased to the holder that it waits for.
     * It is ready if it waits for a lease or a back-off to end, as are the later ones. One at the back is
     * ready too, and has its rank. */
    struct range_set parked;
};

struct search {
    struct filter *filter; /* NULL without a selector. */
    uint64_t scope;
    uint32_t fingerprint; /* Of the correlation id that the selector requires, or 0. */
    uint32_t references;
    struct list node;    /* In `started`, if it has lanes. */
    struct lane **lanes; /* NULL before the start. A lane is NULL until it is needed. */
    uint64_t parked;
    struct due_position due; /* The delayed records up to here have been offered. */
    int64_t indexed_end;     /* `due` stays until the side index has reached this offset. */
    const struct lane *full; /* The lane whose offers keep `due` from advancing, or NULL. */
    struct {
        uint64_t since_ns; /* 0 unless the search is at a limit, and has leased nothing since. */
        int64_t cursor;    /* The one that it awaits, at that time. */
        bool is_final;
    } stall;

    uint64_t pass; /* The following fields apply to this pass. */
    unsigned reads_left;
    bool is_waiting, is_exhausted, must_return;

    enum selector_syntax syntax;
    char *text;
    char *user; /* Its name and roles if the selector reads content, so that rights apply. Otherwise "". */
};

struct searches {
    struct search plain;
    struct sorted_set selective; /* By their selectors. */
    size_t content_searches;     /* Those of them that read content. */
    struct list started;
    struct correlations correlations;
    uint64_t parked;
    uint64_t pass;
    unsigned reads;   /* What each selective search may read in this pass. */
    unsigned waiting; /* The number of those that have to wait. */
    bool has_moved_cursors, is_opening;
    bool has_refused_parking; /* In this pass. */
};

/* A call of search_find. */
struct quest {
    struct served_queue *q;
    struct search *s;
    struct holder *holder, *target;
    bool may_redirect;
    struct run *run;
    unsigned level;
    int64_t examined_end; /* The lane has no open candidate below this offset that it has not examined. */
    bool is_turn;         /* The message at the back that is being examined comes next. */
};

enum verdict {
    FOUND,
    PASSED, /* The message is not for this search, or is gone. */
    PARKED,
    STOPPED, /* The lane cannot get beyond this message now. */
};

/* ---- life cycle ---- */

struct searches *searches_create(void)
{
    struct searches *all = memory_zalloc(sizeof(*all));
    list_init(&all->started);
    list_init(&all->plain.node);
    return all;
}

static struct lane *lane_of(const struct served_queue *q, struct search *s, unsigned level)
{
    if (s->lanes[level] == NULL) {
        s->lanes[level] = memory_zalloc(sizeof(struct lane));
        s->lanes[level]->position = q->state->next[level];
    }
    return s->lanes[level];
}

/* Beyond this number, due records wait in the side index. At four times as many, the runs become one. */
static uint64_t offered_runs_limit(const struct served_queue *q)
{
    return max_u64(OFFERED_RUNS_MAX / max_u64(q->searches->selective.count, 1), OFFERED_RUNS_ASSURED);
}

static void offer_ready_ranges(struct served_queue *q, struct search *s)
{
    const struct range_set *open = &q->state->open;
    uint64_t left = 4 * offered_runs_limit(q);
    const struct range *r = range_set_first(open, RANGES_READY);
    for (; r != NULL && left > 0; r = range_set_next(open, RANGES_READY, r), left--) {
        pace_charge(q->leader->log->env, STEP_COST);
        offset_set_add(&lane_of(q, s, r->level)->offered, r->first, r->end);
    }
    /* The remaining levels examine all open ranges. */
    for (; r != NULL;
         r = range_set_next(open, RANGES_READY,
                            &(struct range){.first = INT64_MAX, .level = r->level, .rank = INT64_MAX})) {
        struct lane *lane = lane_of(q, s, r->level);
        offset_set_add(&lane->offered, range_set_from(open, 0)->first,
                       range_set_previous(open, RANGES_BY_OFFSET, &(struct range){.first = INT64_MAX})->end);
    }
}

static void start(struct served_queue *q, struct search *s)
{
    const struct queue_state *state = q->state;
    s->lanes = memory_zalloc(state->levels * sizeof(*s->lanes));
    list_push(&q->searches->started, &s->node);
    s->due = state->span_count > 0 ? state->timer : (struct due_position){q->leader->now_ms, 0};
    s->indexed_end = state->span_count > 0 ? queue_state_highest_cursor(state) : 0;
    s->pass = 0;
    offer_ready_ranges(q, s);
}

static void stop(struct served_queue *q, struct search *s)
{
    for (unsigned level = 0; s->lanes != NULL && level < q->state->levels; level++) {
        if (s->lanes[level] == NULL)
            continue;
        offset_set_clear(&s->lanes[level]->offered);
        range_set_clear(&s->lanes[level]->parked);
        free(s->lanes[level]);
    }
    free(s->lanes);
    s->lanes = NULL;
    q->searches->parked -= s->parked;
    s->parked = s->stall.since_ns = 0;
    s->stall.is_final = false;
    list_remove(&s->node);
}

void searches_restart(struct served_queue *q)
{
    while (!list_empty(&q->searches->started))
        stop(q, LIST_ITEM(list_first(&q->searches->started), struct search, node));
}

static void destroy_search(void *item)
{
    struct search *s = item;
    filter_destroy(s->filter);
    free(s->text);
    free(s->user);
    free(s);
}

void searches_destroy(struct served_queue *q)
{
    searches_restart(q);
    sorted_set_clear(&q->searches->selective, destroy_search);
    correlations_release_below(&q->searches->correlations, INT64_MAX);
    free(q->searches);
}

static int compare_selector(const void *key, const void *item)
{
    const struct search *a = key, *b = item;
    if (a->syntax != b->syntax)
        return a->syntax < b->syntax ? -1 : 1;
    const int order = strcmp(a->text, b->text);
    return order != 0 ? order : strcmp(a->user, b->user);
}

int search_acquire(struct served_queue *q, const char *selector, enum selector_syntax syntax,
                   const Flotilla__FilterUser *user, struct search **search, struct error *error)
{
    static const Flotilla__FilterUser anonymous = FLOTILLA__FILTER_USER__INIT;
    struct searches *all = q->searches;
    char identity[1024] = "";
    struct search new = {.syntax = syntax, .text = (char *)selector, .user = identity};
    int status = filter_create(syntax, selector, &new.filter, error);
    if (status != 0)
        return status;
    user = user != NULL ? user : &anonymous;
    if (filter_reads_content(new.filter))
        snprintf(identity, sizeof identity, "%d %zu %s %s", user->is_internal, strlen(user->name), user->name,
                 user->roles);
    struct search *s =
        new.filter == NULL ? &all->plain : sorted_set_find(&all->selective, &new, compare_selector);
    if (s != NULL) {
        filter_destroy(new.filter);
    } else {
        filter_bind(new.filter, q->leader, q->id, user);
        filter_set_origin(new.filter, &(struct shown_position){q->id, q->leader->log->partition,
                                                               q->is_inbox ? INBOX_FIRST_OFFSET : 0});
        s = memory_dup(&new, sizeof(new));
        s->text = memory_strdup(selector);
        s->user = memory_strdup(identity);
        all->content_searches += filter_reads_content(s->filter);
        struct message_facts facts;
        message_facts_of(
            &(struct record){.key = (const unsigned char *)selector, .key_size = strlen(selector)}, &facts);
        s->scope = facts.key_hash << 2 | 2 | (syntax != SELECTOR_FILTER);
        size_t size;
        const unsigned char *id = selector_correlation_id(filter_selector(s->filter), &size);
        s->fingerprint = id != NULL ? correlation_fingerprint(id, size) : 0;
        list_init(&s->node);
        sorted_set_insert(&all->selective, s, compare_selector, s);
    }
    s->references++;
    *search = s;
    return 0;
}

bool searches_take_changes(struct served_queue *q)
{
    const struct searches *all = q->searches;
    bool has_changed = false;
    for (size_t i = 0; all->content_searches > 0 && i < all->selective.count; i++)
        has_changed |= filter_take_change(((struct search *)all->selective.items[i])->filter);
    return has_changed;
}

void search_release(struct served_queue *q, struct holder *h)
{
    struct search *s = h->search;
    h->search = NULL;
    if (s == NULL || --s->references > 0)
        return;
    stop(q, s);
    q->searches->content_searches -= filter_reads_content(s->filter);
    if (s->filter != NULL)
        destroy_search(sorted_set_remove(&q->searches->selective, s, compare_selector));
}

uint64_t search_scope(const struct search *s)
{
    return s->scope;
}

bool search_is_at_head(const struct search *s)
{
    return s->filter == NULL && s->lanes == NULL;
}

bool searches_are_alike(const struct served_queue *q)
{
    return q->searches->selective.count == 0 && search_is_at_head(&q->searches->plain);
}

bool search_is_waiting(const struct served_queue *q, const struct search *s)
{
    return s->lanes != NULL && s->pass == q->searches->pass && (s->is_waiting || s->must_return);
}

bool searches_are_waiting(const struct served_queue *q)
{
    LIST_FOR_EACH (node, &q->searches->started)
        if (search_is_waiting(q, LIST_ITEM(node, struct search, node)))
            return true;
    return false;
}

/* ---- candidates ---- */

static void return_soon(struct served_queue *q, struct search *s)
{
    s->must_return = true;
    leader_wake_in(q->leader, 0);
}

static void offer(struct served_queue *q, struct search *s, unsigned level, int64_t first, int64_t end)
{
    if (first >= end)
        return;
    struct offset_set *offered = &lane_of(q, s, level)->offered;
    offset_set_add(offered, first, end);
    if (offered->runs > 4 * offered_runs_limit(q)) /* Its holders may not ask for a long time. */
        offset_set_add(offered, offset_set_from(offered, 0).first, offset_set_end(offered));
    if (s->is_exhausted) /* A holder may have missed it in this pass. */
        return_soon(q, s);
    s->is_exhausted = false;
}

static const struct range *first_of_key(const struct range_set *set, uint64_t key)
{
    const struct range *r = range_set_seek(set, RANGES_BY_KEY, &(struct range){.key_hash = key});
    return r != NULL && r->key_hash == key ? r : NULL;
}

static void offer_key(struct served_queue *q, struct search *s, unsigned level, uint64_t key)
{
    const struct range *first = s->lanes[level] != NULL ? first_of_key(&s->lanes[level]->parked, key) : NULL;
    if (first != NULL)
        offer(q, s, level, first->first, first->end);
}

/* Drops the candidates between two offsets. */
static void drop(struct served_queue *q, struct search *s, unsigned level, int64_t first, int64_t end)
{
    struct lane *lane = s->lanes[level];
    offset_set_remove(&lane->offered, first, end);
    for (const struct range *r; (r = range_set_from(&lane->parked, first)) != NULL && r->first < end;) {
        const uint64_t key = r->key_hash;
        const int64_t from = max_i64(r->first, first), to = min_i64(r->end, end);
        range_set_remove(&lane->parked, from, to);
        s->parked -= (uint64_t)(to - from);
        q->searches->parked -= (uint64_t)(to - from);
        offer_key(q, s, level, key);
    }
}

/* Makes the first parked message of a key stop waiting for its holder, if it follows `offset`. It would hide
 * that message from first_at_back, and a search that stops at the limit on parked messages never examines it
 * again. */
static void demote_later(struct range_set *parked, uint64_t key, int64_t offset)
{
    const struct range *first = first_of_key(parked, key);
    if (key != 0 && first != NULL && first->first > offset && first->state == MESSAGE_LEASED)
        range_set_put(parked, &(struct range){first->first, first->end, MESSAGE_READY, .key_hash = key});
}

/* `target` may be NULL, and so may `back`, which is the message's open range. */
static enum verdict park(struct quest *u, uint64_t key, int64_t offset, const struct holder *target,
                         const struct range *back)
{
    struct searches *all = u->q->searches;
    struct range_set *parked = &lane_of(u->q, u->s, u->level)->parked;
    if (range_set_at(parked, offset) == NULL) {
        struct env *env = u->q->leader->log->env;
        const bool is_reduced = env_threshold(env, THRESHOLD_OPEN_MESSAGES, false, true);
        if (u->s->parked >= PARKED_ASSURED &&
            (is_reduced || !limit_admits(env, LIMIT_PARKED_MESSAGES, all->parked + 1))) {
            all->has_refused_parking = true;
            return STOPPED;
        }
        u->s->parked++;
        all->parked++;
    }
    struct range range = {offset, offset + 1, target != NULL ? MESSAGE_LEASED : MESSAGE_READY,
                          .key_hash = key};
    if (target != NULL)
        range.holder = target->id;
    if (back != NULL) {
        range.rank = back->rank;
        range.sequence_base = back->sequence_base;
        range.deliveries = back->deliveries;
        demote_later(parked, key, offset);
    }
    range_set_put(parked, &range);
    return PARKED;
}

/* Returns the first message that is parked for the holder, or NULL. */
static const struct range *parked_for(const struct lane *lane, const struct holder *h, int64_t offset)
{
    const struct range *r =
        range_set_seek(&lane->parked, RANGES_BY_HOLDER, &(struct range){.holder = h->id, .first = offset});
    return r != NULL && holder_id_compare(&r->holder, &h->id) == 0 ? r : NULL;
}

void searches_reassign(struct served_queue *q, const struct holder *h)
{
    if (q->searches->parked == 0)
        return;
    LIST_FOR_EACH (node, &q->searches->started) {
        struct search *s = LIST_ITEM(node, struct search, node);
        for (unsigned level = 0; s->parked > 0 && level < q->state->levels; level++) {
            const struct lane *lane = s->lanes[level];
            const struct range *r;
            for (int64_t offset = 0;
                 lane != NULL && (r = h != NULL ? parked_for(lane, h, offset)
                                                : range_set_from(&lane->parked, offset)) != NULL;
                 offset = r->end)
                offer(q, s, level, r->first, r->end);
        }
    }
}

/* Offers the messages of a key for which the range `r` may have been the obstacle. */
static void note_change(struct served_queue *q, struct search *s, const struct range *r)
{
    const struct range_set *open = &q->state->open;
    for (unsigned level = 0; r->affinity_hash != 0 && s->parked > 0 && level < q->state->levels; level++)
        offer_key(q, s, level, r->affinity_hash);
    if (r->key_hash == 0)
        return;
    const struct range *first = first_of_key(open, r->key_hash);
    const struct range *next = first != r ? first : range_set_next(open, RANGES_BY_KEY, r);
    if (next != NULL && next->key_hash == r->key_hash)
        offer(q, s, next->level, next->first, next->end);
}

/* Returns the offset from which the search has not examined the backlog of this level. */
static int64_t unexamined_from(const struct search *s, unsigned level, int64_t first)
{
    return s->lanes[level] != NULL ? max_i64(first, s->lanes[level]->position) : first;
}

static void offer_to_all(struct served_queue *q, unsigned level, int64_t first, int64_t end)
{
    LIST_FOR_EACH (node, &q->searches->started)
        offer(q, LIST_ITEM(node, struct search, node), level, first, end);
}

void searches_note_operation(struct served_queue *q, const struct operation *op)
{
    const struct searches *all = q->searches;
    if (op->type == OPERATION_PURGE || op->type == OPERATION_SEEK || op->type == OPERATION_REWIND)
        searches_restart(q);
    if (op->type == OPERATION_UNSKIP && q->settings.ordered_by_key) /* A range may have awaited the cursor. */
        offer_to_all(q, 0, op->unskip.first, min_i64(op->unskip.end, served_queue_end(q)));
    bool is_put = op->type == OPERATION_PUT;
    if (list_empty(&all->started) || (!is_put && op->type != OPERATION_SETTLE))
        return;
    bool is_ready = is_put && op->range.state == MESSAGE_READY;
    bool may_unblock = all->parked > 0 || q->settings.ordered_by_key;
    if (!is_ready && !may_unblock)
        return;
    int64_t first = is_put ? op->range.first : op->settle.first,
            end = is_put ? op->range.end : op->settle.end;
    LIST_FOR_EACH (node, &all->started) {
        struct search *s = LIST_ITEM(node, struct search, node);
        pace_charge(q->leader->log->env, STEP_COST);
        if (is_ready) {
            bool is_known = all->is_opening && op->range.key_hash == 0;
            offer(q, s, op->range.level, is_known ? unexamined_from(s, op->range.level, first) : first, end);
        }
        const struct range *r;
        for (int64_t offset = first; may_unblock && offset < end &&
                                     (r = range_set_from(&q->state->open, offset)) != NULL && r->first < end;
             offset = r->end)
            note_change(q, s, r);
    }
}

void searches_note_deferred(struct served_queue *q, unsigned level, int64_t first, int64_t end)
{
    for (struct list *started = &q->searches->started, *node = list_first(started);
         first < end && node != started; node = node->next) {
        struct search *s = LIST_ITEM(node, struct search, node);
        offer(q, s, level, unexamined_from(s, level, first), end);
    }
}

/* Offers the delayed records that have become due. The timer would stop at too many unwanted ones, and does
 * not look beyond the cursors. */
static void offer_due(struct served_queue *q, struct search *s)
{
    struct side_index *index = served_queue_index(q);
    int64_t now_ms = q->leader->now_ms;
    if (s->due.due_ms > now_ms)
        s->due = (struct due_position){now_ms, 0};
    s->full = NULL;
    if (index != NULL)
        side_index_demand(index, s->indexed_end);
    if (index == NULL || side_index_end(index) < s->indexed_end) {
        s->must_return = s->indexed_end > 0; /* The index wakes the leader. */
        return;
    }
    for (unsigned count = 0; count < DUE_ENTRIES_PER_PASS; count++) {
        struct due_entry entry;
        int status = side_index_next_due(index, s->due, &entry);
        s->must_return = status == SIDE_INDEX_LOADING;
        if (status != 0)
            return;
        if (entry.position.due_ms > now_ms) {
            leader_wake_at(q->leader, entry.position.due_ms);
            return;
        }
        pace_charge(q->leader->log->env, STEP_COST);
        unsigned level = served_queue_level(q, entry.priority);
        struct lane *lane = lane_of(q, s, level);
        if (lane->offered.runs >= offered_runs_limit(q)) {
            s->full = lane;
            return;
        }
        if (entry.position.offset < max_i64(lane->position, q->state->next[level]))
            offset_set_add(&lane->offered, entry.position.offset, entry.position.offset + 1);
        s->due = entry.position;
    }
    return_soon(q, s);
}

/* ---- examining a message ---- */

/* Returns the start of the first open range after an offset that is not open, or INT64_MAX. */
static int64_t next_open(const struct served_queue *q, int64_t offset)
{
    const struct range *r = range_set_from(&q->state->open, offset);
    return r != NULL ? r->first : INT64_MAX;
}

static bool accepts(const struct quest *u, const struct holder *target)
{
    return target == u->holder || (target != NULL && u->may_redirect && target->search == u->s &&
                                   waiter_is_ready(u->q, &target->waiter));
}

/* A consumer of batches takes a later message for the end of a batch, so another holder's search must not
 * pass it one before those that are parked for it. Nor may it pass a message at the back. */
static bool overtakes_parked(const struct quest *u, const struct lane *lane, int64_t offset)
{
    if (u->target == u->holder || !(u->is_turn || served_queue_has(u->q, RULE_KEEPS_BATCHES)))
        return false;
    const struct range *parked = parked_for(lane, u->target, 0);
    return parked != NULL && (u->is_turn || parked->first < offset);
}

/* Order by key can lease only the open messages. Other queues leave capacity for the matches. */
static uint64_t unwanted_limit(const struct served_queue *q)
{
    const struct env *env = q->leader->log->env;
    const uint64_t limit = min_u64(open_messages_limit(env) / 4, limit_value(env, LIMIT_BLOCKED_MESSAGES));
    if (q->settings.ordered_by_key)
        return limit;
    return served_queue_pool_is_half_full(q) ? min_u64(limit / 8, assured_messages(env) / 2) : limit / 8;
}

static void open_passed(struct served_queue *q, struct lane *lane, unsigned level)
{
    q->searches->is_opening = true;
    backlog_open_until(q, level, lane->open_end, unwanted_limit(q));
    q->searches->is_opening = false;
}

/* Returns true if a message that this search cannot decode becomes a dead letter. One consumer's filter must
 * neither delete a message nor take it from a consumer that could have it. */
static bool buries(const struct served_queue *q, const struct content_problem *problem)
{
    const struct searches *all = q->searches;
    return problem->fault != CONTENT_DENIED && undecodable_is_kept(q) && all->plain.references == 0 &&
           all->content_searches == all->selective.count;
}

/* Decides about a ready message that matches, or must be buried for `problem`. `open` is its range, or NULL.
 */
static enum verdict claim(struct quest *u, int64_t offset, const struct range *open,
                          const struct content_problem *problem)
{
    struct served_queue *q = u->q;
    struct lane *lane = lane_of(q, u->s, u->level);
    const struct cached_record *record = &u->run->record;
    if (open == NULL && q->settings.ordered_by_key && record->facts.key_hash != 0) {
        lane->open_end =
            max_i64(lane->open_end, offset + 1); /* The cursor offers it, with those that block it. */
        lane->awaited_end = max_i64(lane->awaited_end, offset + 1);
        return PASSED;
    }
    uint64_t key = affinity_key(q, record);
    const bool is_undecodable = problem->fault != CONTENT_READABLE;
    bool is_stale = is_undecodable || backlog_is_stale(q, record);
    const struct range *earlier = key != 0 ? first_of_key(&lane->parked, key) : NULL;
    if (!is_stale && earlier != NULL && earlier->first < offset)
        return park(u, key, offset, NULL, NULL);
    /* Beyond the limit on parked messages, it is served in its place by offset. */
    if (!is_stale && open != NULL && rank_is_back(open) && !u->is_turn &&
        park(u, key, offset, NULL, open) == PARKED)
        return PARKED;
    u->target = affinity_target(q, u->holder, record, offset);
    if (!is_stale && (!accepts(u, u->target) || overtakes_parked(u, lane, offset)))
        return park(u, key, offset, u->target, NULL);
    /* Parked messages may have all the capacity, and wait for this one or a later one. It may therefore
     * exceed the limit by one. */
    bool unblocks = u->s->parked > 0 && q->state->open.messages_in[MESSAGE_LEASED] == 0 &&
                    backlog_may_skip(q) &&
                    q->state->open.messages <= open_messages_limit(q->leader->log->env);
    if (open == NULL && !unblocks && !backlog_may_open(q, u->level, offset)) {
        lane->open_end = max_i64(lane->open_end, offset);
        lane->lacks_capacity = served_queue_capacity(q) == 0;
        lane->awaited_end = backlog_may_skip(q) ? lane->awaited_end : max_i64(lane->awaited_end, offset);
        return STOPPED;
    }
    backlog_start_run(q, open, u->run);
    if (!is_stale)
        return u->run->range.deliveries > 0 || retention_may_deliver(q, offset) ? FOUND : STOPPED;
    if (is_undecodable)
        backlog_bury_run(q, u->run, problem);
    else
        backlog_expire_run(q, u->run);
    plan_checkpoint(&q->leader->plan);
    return PASSED;
}

/* offer_due finds a record that is not due, but only if the side index has it in time. */
static enum verdict await_due(struct served_queue *q, const struct cached_record *record)
{
    struct side_index *index = served_queue_index(q);
    leader_wake_at(q->leader, timer_due_ms(q, &record->facts));
    if (served_queue_has(q,
                         RULE_REAPPLIES_DELAY)) /* The index lacks this time, and later records follow it. */
        return STOPPED;
    served_queue_set_flag(q, QUEUE_UNINDEXED, false);
    if (index != NULL)
        side_index_demand(index, record->run.first_offset + 1);
    if (index != NULL && record->run.first_offset < side_index_end(index))
        return PASSED;
    q->is_waiting = true;
    return STOPPED;
}

/* Examines the message at `offset`. Unless it has found it or stopped, `end` is the next offset to examine.
 */
static enum verdict examine(struct quest *u, int64_t offset, int64_t *end)
{
    struct served_queue *q = u->q;
    struct search *s = u->s;
    struct cached_record *record = &u->run->record;
    const struct range *open = range_set_at(&q->state->open, offset);
    struct lane *lane = s->lanes[u->level];
    if (open != NULL && open->state == MESSAGE_READY && open->key_hash != 0) /* It may await the cursor. */
        lane->open_end = max_i64(lane->open_end, open->end);
    const struct range *taken = open != NULL ? open : range_set_at(&q->state->skipped, offset);
    if (taken != NULL && (open == NULL || open->state != MESSAGE_READY || open->level != u->level ||
                          backlog_is_blocked(q, open)))
        *end = open != NULL ? open->end : min_i64(taken->end, next_open(q, offset));
    else if ((*end = queue_state_next_unsettled(q->state, offset)) == offset && s->fingerprint != 0)
        *end = correlations_skip(&q->searches->correlations, offset, s->fingerprint);
    if (*end > offset) {
        pace_charge(q->leader->log->env, STEP_COST);
        return served_queue_spend(q) ? PASSED : STOPPED;
    }
    enum read_result result = served_queue_examine(q, offset, s->filter, record);
    *end = result == READ_HOLE && open == NULL ? min_i64(record->hole_end, next_open(q, offset)) : offset + 1;
    if (result != READ_DONE)
        return result == READ_LATER ? STOPPED : PASSED;
    if (s->fingerprint != 0) {
        struct record decoded;
        record_cache_decode(q->leader->records, record, &decoded);
        correlations_add(&q->searches->correlations, offset, &decoded);
    }
    if (open == NULL &&
        (served_queue_level(q, record->facts.priority) != u->level || !backlog_contains(q, record)))
        return PASSED;
    /* The cursor or the timer buries what the queue's own filter cannot decode. */
    if (open == NULL && filter_reads_content(q->filter) &&
        !filter_verdict(q->filter, q->leader, record).matches)
        return PASSED;
    const struct selector_verdict verdict = filter_verdict(s->filter, q->leader, record);
    if (verdict.problem.fault != CONTENT_READABLE && !buries(q, &verdict.problem)) {
        undecodable_report(q, offset, &verdict.problem);
        return PASSED;
    }
    if (!verdict.matches && verdict.problem.fault == CONTENT_READABLE &&
        !env_sabotaged(q->leader->log->env, SABOTAGE_CONSUMER_SELECTOR_IGNORED))
        return PASSED;
    return open == NULL && timer_due_ms(q, &record->facts) > q->leader->now_ms
               ? await_due(q, record)
               : claim(u, offset, open, &verdict.problem);
}

/* ---- finding ---- */

/* Returns FOUND, STOPPED, or PASSED if the backlog comes next. */
static enum verdict find_among_candidates(struct quest *u, struct lane *lane)
{
    bool has_stopped = false;
    for (int64_t from = 0, end;;) {
        const struct range *parked = parked_for(lane, u->holder, from);
        int64_t offset = max_i64(offset_set_from(&lane->offered, from).first, from);
        offset = parked != NULL ? min_i64(offset, parked->first) : offset;
        u->examined_end = offset;
        if (offset == INT64_MAX)
            return has_stopped ? STOPPED : PASSED;
        enum verdict verdict = examine(u, offset, &end);
        if (verdict == FOUND)
            return FOUND;
        if (verdict == PASSED) {
            drop(u->q, u->s, u->level, offset, end);
        } else if (verdict == PARKED) {
            offset_set_remove(&lane->offered, offset, end);
        } else if (u->q->is_waiting || range_set_at(&u->q->state->open, offset) != NULL ||
                   backlog_may_open(u->q, u->level, offset)) {
            return STOPPED;
        } else { /* Only the open messages can free the capacity that this one needs. */
            has_stopped = true;
            from = next_open(u->q, offset);
        }
    }
}

static enum verdict find_in_backlog(struct quest *u, struct lane *lane)
{
    struct served_queue *q = u->q;
    int64_t open_end = lane->open_end, end;
    lane->position = max_i64(lane->position, q->state->next[u->level]);
    for (unsigned visited = 0; lane->position < served_queue_end(q) && lane->open_end == open_end;
         visited++) {
        if (visited % INDEX_SKIP_INTERVAL == 0 &&
            (lane->position = backlog_skip_other_levels(q, u->level, lane->position)) >= served_queue_end(q))
            break;
        enum verdict verdict = examine(u, lane->position, &end);
        if (verdict == FOUND || verdict == STOPPED)
            return verdict;
        lane->position = min_i64(end, served_queue_end(q));
    }
    return PASSED;
}

static enum verdict find_in_lane(struct quest *u)
{
    struct served_queue *q = u->q;
    if (u->s->lanes[u->level] == NULL && q->state->next[u->level] >= served_queue_end(q))
        return PASSED;
    struct lane *lane = lane_of(q, u->s, u->level);
    enum verdict verdict;
    int64_t open_end;
    do {
        open_end = lane->open_end;
        open_passed(q, lane, u->level);
        verdict = find_among_candidates(u, lane);
        if (verdict == PASSED)
            verdict = find_in_backlog(u, lane);
    } while (verdict != FOUND && !q->is_waiting && lane->open_end != open_end);
    lane->lacks_capacity &= verdict == STOPPED;
    return verdict;
}

/* Returns the first parked message at the back that cannot overtake an earlier one of its key, or NULL. */
static const struct range *first_at_back(const struct quest *u, const struct lane *lane)
{
    const struct range *r = lane != NULL ? ranks_first_at_back(&lane->parked, 0) : NULL;
    while (r != NULL && r->key_hash != 0 && r->first > u->examined_end)
        r = range_set_next(&lane->parked, RANGES_READY, r);
    return r;
}

/* Sets `has_new` if the level has a message that was never delivered, possibly behind the one that it finds.
 */
static bool find_in_level(struct quest *u, unsigned level, bool *has_new)
{
    struct served_queue *q = u->q;
    for (u->level = level;;) {
        const bool is_found = find_in_lane(u) == FOUND;
        *has_new = is_found && u->run->range.deliveries == 0;
        const struct range *back = first_at_back(u, u->s->lanes[level]);
        if (back == NULL || q->is_waiting || (is_found && !ranks_precedes(q, back, &u->run->range)))
            return is_found;
        int64_t offset = back->first, end;
        u->is_turn = true;
        const enum verdict verdict = examine(u, offset, &end);
        u->is_turn = false;
        if (verdict == FOUND || verdict == STOPPED)
            return verdict == FOUND;
        if (verdict == PASSED)
            drop(q, u->s, level, offset, end);
    }
}

static struct holder *find_behind_head(struct quest *u)
{
    struct served_queue *q = u->q;
    struct search *s = u->s;
    /* The cursors find the levels without messages together, which each lane would do on its own. */
    if (!q->searches->has_moved_cursors && q->state->levels > 1)
        backlog_move_cursors(q);
    q->searches->has_moved_cursors = true;
    struct range held = {0};
    enum rank_verdict verdict = RANK_UNDECIDED;
    bool has_new = false; /* As in backlog.c, a message does not yield its priority ahead of new ones. */
    for (unsigned level = q->state->levels;
         level-- > 0 && !q->is_waiting && verdict == RANK_UNDECIDED && !has_new;)
        if (find_in_level(u, level, &has_new))
            verdict = ranks_judge(q, &u->run->range, &held);
        else
            has_new = false;
    if (verdict == RANK_HEAD_WINS ||
        (held.deliveries > 0 && !q->is_waiting && find_in_level(u, held.level, &has_new)))
        return u->target;
    s->is_exhausted = true;
    if (s->full != NULL && s->full->offered.runs < offered_runs_limit(q))
        return_soon(q, s);
    return NULL;
}

/* Each search has its own limit on reads, so that a long one delays neither the others nor their polls. */
static void swap_step(struct served_queue *q, struct search *s)
{
    unsigned reads_left = q->reads_left;
    bool is_waiting = q->is_waiting;
    q->reads_left = s->reads_left;
    q->is_waiting = s->is_waiting;
    s->reads_left = reads_left;
    s->is_waiting = is_waiting;
}

static struct holder *continue_search(struct quest *u)
{
    struct served_queue *q = u->q;
    struct searches *all = q->searches;
    struct search *s = u->s;
    if (s->lanes == NULL)
        start(q, s);
    if (s->pass != all->pass) {
        s->pass = all->pass;
        s->reads_left = all->reads;
        s->is_waiting = s->is_exhausted = s->must_return = false;
        offer_due(q, s);
    }
    pace_charge(q->leader->log->env, STEP_COST);
    if (s->is_waiting || (s->is_exhausted && s->parked == 0))
        return NULL;
    swap_step(q, s);
    struct holder *target = find_behind_head(u);
    swap_step(q, s);
    all->waiting += s->is_waiting;
    return target;
}

struct holder *search_find(struct served_queue *q, struct holder *h, bool may_redirect, struct run *run)
{
    struct quest quest = {q, h->search, h, .may_redirect = may_redirect, .run = run};
    if (search_is_at_head(h->search)) {
        if (!backlog_find(q, NULL, run))
            return NULL;
        struct holder *target = affinity_target(q, h, &run->record, run->range.first);
        if (accepts(&quest, target) && !affinity_may_overtake(q, run))
            return target;
    }
    return continue_search(&quest);
}

bool search_find_for_take(struct served_queue *q, struct run *run)
{
    struct search *s = &q->searches->plain;
    struct holder nobody = {.search = s}; /* It has neither keys nor leases. */
    bool is_found = continue_search(&(struct quest){q, s, &nobody, .run = run}) != NULL;
    q->is_waiting |= !is_found && s->is_waiting;
    return is_found;
}

void search_note_lease(struct served_queue *q, struct search *s, const struct range *lease)
{
    s = s != NULL ? s : &q->searches->plain;
    if (s->lanes == NULL)
        return;
    s->stall.since_ns = 0;
    struct lane *lane = lane_of(q, s, lease->level);
    lane->open_end = max_i64(lane->open_end, lease->end);
    drop(q, s, lease->level, lease->first, lease->end);
    if (s->filter == NULL)
        return;
    /* The holder may leave after this message, so the cursor cannot wait for its next call. */
    swap_step(q, s);
    open_passed(q, lane, lease->level);
    swap_step(q, s);
}

void searches_begin_pass(struct served_queue *q)
{
    struct searches *all = q->searches;
    struct search *plain = &all->plain;
    /* A start visits every ready range. */
    if (plain->lanes != NULL && plain->parked == 0 &&
        (q->state->open.messages_in[MESSAGE_READY] < FEW_RANGES || q->holders->affinity == KEY_AFFINITY_NONE))
        stop(q, plain);
    all->pass++;
    all->reads = (unsigned)max_i64(q->reads_left / max_i64(all->waiting, 1), READS_MIN);
    all->waiting = 0;
    all->has_moved_cursors = all->has_refused_parking = false;
    if (all->correlations.pages.count > 0)
        correlations_release_below(&all->correlations, queue_state_next_unsettled(q->state, 0));
}

/* ---- limits ---- */

/* Returns the cursor that a match awaits while only other consumers can move it, or -1. */
static int64_t awaited_cursor(const struct served_queue *q, const struct search *s)
{
    const struct queue_state *state = q->state;
    bool is_at_limit = (state->open.messages_in[MESSAGE_READY] >= unwanted_limit(q) ||
                        served_queue_is_at_blocked_limit(q)) &&
                       (q->settings.ordered_by_key || !backlog_may_skip(q));
    /* With fewer ready messages, the end of the leases and delays frees capacity. */
    bool is_full = state->open.messages_in[MESSAGE_READY] >= assured_messages(q->leader->log->env) &&
                   served_queue_capacity(q) == 0;
    for (unsigned level = 0; (is_at_limit || is_full) && level < state->levels; level++) {
        const struct lane *lane = s->lanes[level];
        if (lane != NULL &&
            ((is_at_limit && lane->awaited_end > state->next[level]) || (is_full && lane->lacks_capacity)))
            return state->next[level];
    }
    return -1;
}

bool searches_are_at_limit(const struct served_queue *q)
{
    LIST_FOR_EACH (node, &q->searches->started)
        if (awaited_cursor(q, LIST_ITEM(node, struct search, node)) >= 0)
            return true;
    return q->searches->has_refused_parking;
}

bool searches_find_stalled(struct served_queue *q, bool may_lease)
{
    uint64_t now_ns = env_now_ns(q->leader->log->env);
    bool is_found = false;
    LIST_FOR_EACH (node, &q->searches->started) {
        struct search *s = LIST_ITEM(node, struct search, node);
        int64_t cursor = may_lease && s->filter != NULL ? awaited_cursor(q, s) : -1;
        if (s->stall.since_ns == 0 || cursor != s->stall.cursor)
            s->stall.since_ns = cursor >= 0 ? now_ns : 0;
        s->stall.cursor = cursor;
        uint64_t deadline_ns = s->stall.since_ns + STALL_MS * NS_PER_MS;
        s->stall.is_final = cursor >= 0 && now_ns >= deadline_ns && !search_is_waiting(q, s);
        is_found |= s->stall.is_final;
        if (cursor >= 0 && now_ns < deadline_ns)
            leader_wake_in(q->leader, deadline_ns - now_ns);
    }
    return is_found;
}

bool search_is_stalled(const struct search *s)
{
    return s->stall.is_final;
}
