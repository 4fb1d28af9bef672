/* Sends the committed legs to their targets.
 *
 * Each target has at most one frame in flight, and every frame starts at the target's lowest unconfirmed leg.
 * All lower sequence numbers are therefore either stored or abandoned, and the target can accept a frame
 * that skips some. A message is abandoned when it is purged, its queue is dropped or its record is deleted.
 */
#include "node/queue/move/mover_internal.h"

#include "node/base/assert.h"
#include "proto/error.h"
#include "proto/util/backoff.h"
#include "proto/util/minmax.h"

enum {
    FRAME_BYTES = 512 * 1024, /* A frame ends with the record that reaches this size. */
    PLAN_FRAME_BYTES = 2 * 1024 * 1024,
    IN_FLIGHT_BYTES_MAX = 8 * 1024 * 1024,
    /* Both delays double with each attempt. */
    RESPONSE_TIMEOUT_MS = 500,
    ERROR_BACKOFF_MS = 25,
    BACKOFF_FACTOR_MAX = 16,
    /* As in pace.h. They include the work of the target, which may be on this node. */
    FRAME_COST = 30 * 1000,
    FRAME_BYTE_COST = 3,
};

static uint64_t retry_time(const struct mover *m, const struct target_progress *p, uint64_t delay_ms)
{
    unsigned doublings = p->attempts > 0 ? p->attempts - 1 : 0;
    return mover_now_ms(m) + backoff_delay(delay_ms, BACKOFF_FACTOR_MAX * delay_ms, doublings);
}

static struct leg *first_leg(const struct move_target *target)
{
    return list_empty(&target->unconfirmed) ? NULL
                                            : LIST_ITEM(list_first(&target->unconfirmed), struct leg, node);
}

/* Puts `m->letter` into the envelope of the leg's subscription, which may have been removed since. */
static int wrap(struct mover *m, const struct leg *leg)
{
    if (leg->is_advisory || leg_wrapping_queue(leg) == NULL)
        return 0;
    const char *vhost = metadata_queue_by_id(mover_metadata(m), leg->move->key.queue_id)->vhost;
    struct subscription removed = {
        .vhost = vhost, .topic = leg->subscription, .queue = leg_wrapping_queue(leg)};
    const struct subscription *s =
        metadata_subscription(mover_metadata(m), vhost, removed.topic, removed.queue);
    const struct record *wrapped = mover_notify(m, s != NULL ? s : &removed, NULL);
    if (wrapped == NULL)
        return RECORD_LOADING;
    m->letter.record = *wrapped;
    return 0;
}

/* Composes the leg's letter. Returns 0, RECORD_LOADING, or an error if the message no longer exists. */
static int compose(struct mover *m, const struct leg *leg)
{
    const struct move *move = leg->move;
    const struct queue_meta *source = metadata_queue_by_id(mover_metadata(m), move->key.queue_id);
    struct departure departure;
    if (!mover_find_departure(m, move->key, &departure))
        return ERR_NOT_FOUND;
    enum letter_target target = leg->reopens ? LETTER_TO_REOPEN : mover_target_of(m, leg->target->log_id);
    if (source == NULL || target == LETTER_TO_UNKNOWN)
        return RECORD_LOADING; /* The metadata is behind, or a deletion is about to end the leg. */
    if (leg->is_advisory)
        return move_advisory_compose(m, &departure, source);
    return mover_compose(m, (struct letter_input){.departure = &departure,
                                                  .queue = source->name,
                                                  .envelope = &move->envelope,
                                                  .target = target,
                                                  .delay = leg->delay});
}

static bool may_await_advisory(const struct mover *m, const struct move *move)
{
    for (const struct leg *leg = move->legs; leg != NULL; leg = leg->next)
        if (leg->is_advisory && !list_empty(&leg->node))
            return true;
    return move_table_next_wait(&m->ahead, move->key, NULL) != NULL;
}

/* Abandons the target's first legs while their messages no longer exist. */
static void abort_lost(struct mover *m, struct move_target *target)
{
    for (struct leg *leg;
         (leg = first_leg(target)) != NULL && mover_has_capacity(m) && compose(m, leg) < 0;) {
        if (!leg->is_advisory && may_await_advisory(m, leg->move)) {
            leg->move->has_lost_record = true;
            move_table_confirm(&m->ahead, target, leg->sequence);
        } else {
            mover_finish(m, leg->move->key, MOVE_DROPPED);
        }
    }
}

/* Returns the queue that reopens the leg's record, or 0. */
static uint64_t reopening_queue_id(const struct mover *m, const struct leg *leg)
{
    struct departure departure;
    return leg->reopens && mover_find_departure(m, leg->move->key, &departure) ? departure.target_queue_id
                                                                               : 0;
}

/* The target reports only whether it has rejected its last letters, so a new leader of this log must not have
 * to ask about earlier ones. */
static bool awaits_result(const struct move_target *committed, const struct leg *first)
{
    LIST_FOR_EACH (node, &committed->unconfirmed) {
        const struct leg *leg = LIST_ITEM(node, struct leg, node);
        if (leg->sequence >= first->sequence || leg->reopens)
            return leg->sequence < first->sequence;
    }
    return false;
}

/* A frame must not skip a leg whose purge is not committed. A successor of this leader would send that leg
 * again, and the target would confirm it without having stored it. */
static bool awaits_purge(const struct mover *m, const struct move_target *committed, const struct leg *first)
{
    const uint64_t last = min_u64(first->target->progress.purged_sequence, first->sequence);
    LIST_FOR_EACH (node, &committed->unconfirmed) {
        const struct leg *leg = LIST_ITEM(node, struct leg, node);
        if (leg->sequence > last)
            return false;
        if (move_table_move(&m->ahead, leg->move->key) == NULL)
            return true;
    }
    return false;
}

/* Adds the letters of the target's first legs, as long as they are committed, consecutive and available. */
static void build_batch(struct mover *m, const struct move_target *target, struct batch_builder *builder)
{
    const struct move_target *committed = move_table_target(&m->committed, target->log_id);
    const struct leg *first = first_leg(target);
    if (committed == NULL || first == NULL || awaits_result(committed, first) ||
        awaits_purge(m, committed, first))
        return;
    const uint64_t queue_id = reopening_queue_id(m, first);
    /* A target that has failed twice is probed with one record. */
    size_t limit_bytes = target->progress.attempts >= 2 ? 0 : FRAME_BYTES;
    LIST_FOR_EACH (node, &target->unconfirmed) {
        const struct leg *leg = LIST_ITEM(node, struct leg, node);
        if (leg->sequence > committed->last_sequence ||
            leg->sequence != first->sequence + (uint64_t)builder->count ||
            reopening_queue_id(m, leg) != queue_id || compose(m, leg) != 0 || wrap(m, leg) != 0)
            return;
        const struct record *r = &m->letter.record;
        batch_builder_add(builder, r->timestamp_ms, r->key, r->key_size, r->value, r->value_size, r->headers,
                          r->header_count);
        if (batch_builder_size(builder) >= limit_bytes)
            return;
    }
}

static void send_batch(struct mover *m, struct move_target *target, struct queue_log_leader leader,
                       struct batch_builder *builder)
{
    Flotilla__QueueMove move = FLOTILLA__QUEUE_MOVE__INIT;
    move.source_log_id = m->log->id;
    move.first_sequence = first_leg(target)->sequence;
    Flotilla__QueueFrame frame = FLOTILLA__QUEUE_FRAME__INIT;
    frame.log_id = target->log_id;
    frame.term = leader.term;
    frame.queue_id = reopening_queue_id(m, first_leg(target));
    frame.body_case = FLOTILLA__QUEUE_FRAME__BODY_MOVE;
    frame.move = &move;

    struct target_progress *p = &target->progress;
    p->sent_to = leader;
    p->sent_sequence = move.first_sequence + (uint64_t)builder->count - 1;
    /* A successor could give the number of an uncommitted leg to another message. */
    ASSERT(p->sent_sequence <= move_table_target(&m->committed, target->log_id)->last_sequence);
    p->exposed_sequence = max_u64(p->exposed_sequence, p->sent_sequence);
    p->attempts++;
    p->retry_ms = retry_time(m, p, RESPONSE_TIMEOUT_MS);

    struct slice payload = move_batch_finish(builder);
    p->in_flight_bytes = payload.size;
    m->unpaid_cost += FRAME_COST + FRAME_BYTE_COST * payload.size;
    m->runtime->send(m->runtime->data, (struct queue_peer){.node_id = leader.node_id}, &frame, &payload, 1);
    slice_unref(&payload);
}

/* Sends the target's next frame if it is due. Returns the frame's size. */
static size_t serve(struct mover *m, struct move_target *target)
{
    struct target_progress *p = &target->progress;
    struct queue_log_leader leader = m->runtime->leader(m->runtime->data, target->log_id);
    bool is_new_leader = leader.node_id != p->sent_to.node_id || leader.term != p->sent_to.term;
    if (leader.node_id == 0 || (!is_new_leader && mover_now_ms(m) < p->retry_ms))
        return 0;
    if (is_new_leader)
        p->attempts = 0;

    abort_lost(m, target);
    struct batch_builder builder;
    batch_builder_init(&builder);
    build_batch(m, target, &builder);
    bool has_records = builder.count > 0;
    if (has_records)
        send_batch(m, target, leader, &builder);
    batch_builder_close(&builder);
    return has_records ? p->in_flight_bytes : 0;
}

void move_send_plan(struct mover *m)
{
    struct list *busy = &m->ahead.busy_targets;
    size_t count = 0, in_flight_bytes = 0, sent_bytes = 0;
    /* A letter's form depends on its target and on the access rules, which a new leader may not know yet. */
    if (list_empty(busy) || !mover_check_lease(m))
        return;
    LIST_FOR_EACH (node, busy) {
        const struct target_progress *p = &LIST_ITEM(node, struct move_target, node)->progress;
        in_flight_bytes += mover_now_ms(m) < p->retry_ms ? p->in_flight_bytes : 0;
        count++;
    }
    /* The list rotates, so the next plan continues where this one has reached a limit. */
    for (; count > 0 && !list_empty(busy) && in_flight_bytes + sent_bytes < IN_FLIGHT_BYTES_MAX; count--) {
        if (sent_bytes >= PLAN_FRAME_BYTES) {
            mover_wake(m);
            return;
        }
        if (!mover_pay(m))
            return;
        struct move_target *target = LIST_ITEM(list_first(busy), struct move_target, node);
        list_remove(&target->node);
        list_push(busy, &target->node);
        sent_bytes += serve(m, target);
    }
}

void move_send_handle_response(struct mover *m, const Flotilla__QueueMoved *moved)
{
    struct move_target *target = move_table_target(&m->ahead, moved->target_log_id);
    if (target == NULL)
        return;
    struct target_progress *p = &target->progress;
    for (struct list *node = list_first(&target->unconfirmed);
         moved->is_rejected && node != &target->unconfirmed; node = node->next) {
        const struct leg *leg = LIST_ITEM(node, struct leg, node);
        leg->move->is_rejected |= leg->reopens && leg->sequence <= moved->committed_sequence;
    }
    move_table_confirm(&m->ahead, target, moved->committed_sequence);
    p->error = moved->error;
    move_waits_note_response(m, moved);
    if (moved->committed_sequence >= p->sent_sequence && p->attempts > 0) {
        p->progress_ms = mover_now_ms(m);
        p->attempts = 0;
        p->in_flight_bytes = 0;
        p->retry_ms = 0;
    } else if (moved->error != 0) {
        p->in_flight_bytes = 0;
        p->retry_ms = retry_time(m, p, ERROR_BACKOFF_MS);
    }
    mover_wake(m);
}

void mover_link_reset(struct mover *m, uint32_t node_id)
{
    LIST_FOR_EACH (node, &m->ahead.busy_targets) {
        struct target_progress *p = &LIST_ITEM(node, struct move_target, node)->progress;
        if (p->sent_to.node_id == node_id) {
            p->retry_ms = 0;
            mover_wake(m);
        }
    }
}

struct slice move_batch_finish(struct batch_builder *builder)
{
    struct batch_options options = {.producer_id = -1, .producer_epoch = -1, .base_sequence = -1};
    struct bytes out;
    bytes_init(&out);
    int status = batch_builder_finish_into(builder, &options, &out);
    ASSERT(status == 0); /* Only compression and sizes above 2 GiB can fail. */
    struct slice batch = slice_copy(out.data, out.size);
    bytes_close(&out);
    return batch;
}
