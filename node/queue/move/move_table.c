/* An operation is a type byte followed by varints (docs/internals/queues.md). */
#include "node/queue/move/move_table.h"

#include "node/base/assert.h"
#include "node/queue/move/letter.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdlib.h>

/* The values are stored in state entries and snapshots, and must not change. */
enum move_operation {
    OP_ASSIGN = 1,        /* queue, offset, envelope, count, and for each leg: log, sequence, kind */
    OP_REMOVE = 2,        /* queue, offset */
    OP_NEEDS_ROUTE = 3,   /* queue, offset; only in snapshots */
    OP_TARGET = 4,        /* log, last sequence; only in snapshots */
    OP_REMOVE_TARGET = 5, /* log */
    OP_SOURCE = 6,        /* log, sequence */
    OP_REMOVE_SOURCE = 7, /* log */
    OP_REJECT = 8,        /* log, sequence */
    OP_WAIT = 9,          /* queue, offset, count, target queue, log */
    OP_END_WAIT = 10,     /* queue, offset, count, target queue, log */
    OP_DELIVERED = 11,    /* queue, offset, count, enum delivered */
    OP_FINISHED = 12,     /* queue, offset */
    OP_DECLINER = 13,     /* queue, 1 to add it or 0 to remove it */
};
enum leg_kind {
    LEG_COPY = 0,
    LEG_ADVISORY = 1,
    LEG_REOPENING = 2,
    LEG_DELAYED_BY_QUEUE = 3, /* The delay follows these two. */
    LEG_DELAYED_BY_EXCHANGE = 4,
    LEG_WRAPPED = 5, /* The topic and the queue of a subscription follow, and then another kind. */
};

static void check_move(const struct state_machine *state)
{
    const struct move *move = container_of(state, struct move, state);
    ASSERT(sm_is(state, MOVE_ENDED) == !list_empty(&move->node));
    ASSERT(sm_is(state, MOVE_NEEDS_ROUTE) || sm_is(state, MOVE_ENDED) == (move->unconfirmed == 0));
}

/* Stored operations cause the transitions, so each must be possible in every state. */
enum { ANY_MOVE_STATE = SM_BIT(MOVE_SENDING) | SM_BIT(MOVE_NEEDS_ROUTE) | SM_BIT(MOVE_ENDED) };
static const struct sm_state move_states[] = {
    [MOVE_SENDING] = {"sending", ANY_MOVE_STATE},
    [MOVE_NEEDS_ROUTE] = {"needs route", ANY_MOVE_STATE},
    [MOVE_ENDED] = {"ended", ANY_MOVE_STATE},
};
static const struct sm_type move_type = SM_TYPE("move", move_states, check_move);

static void check_wait_list(const struct state_machine *state)
{
    const struct wait_list *list = container_of(state, struct wait_list, state);
    ASSERT(list->offsets.offsets > 0);
    ASSERT(sm_is(state, WAIT_DRAINING) ||
           sm_is(state, WAIT_EXAMINED) == (offset_set_end(&list->offsets) <= list->cursor));
    ASSERT(!sm_is(state, WAIT_OBSTRUCTED) || list->obstacle != OBSTACLE_NONE);
}

static const struct sm_state wait_states[] = {
    [WAIT_DRAINING] = {"draining", SM_BIT(WAIT_FOR_ROOM) | SM_BIT(WAIT_OBSTRUCTED) | SM_BIT(WAIT_EXAMINED)},
    [WAIT_FOR_ROOM] = {"waiting for room", SM_BIT(WAIT_DRAINING)},
    [WAIT_OBSTRUCTED] = {"obstructed", SM_BIT(WAIT_DRAINING)},
    [WAIT_EXAMINED] = {"examined", SM_BIT(WAIT_DRAINING)},
};
static const struct sm_type wait_type = SM_TYPE("wait list", wait_states, check_wait_list);

/* ---- waiting messages ---- */

static struct waiting_queue *find_waiting(const struct move_table *t, uint64_t queue_id)
{
    struct waiting_queue *queue;
    HASH_FIND(hh, t->waiting, &queue_id, sizeof(queue_id), queue);
    return queue;
}

struct wait_list *move_table_wait_list(const struct move_table *t, uint64_t queue_id, struct wait_key key)
{
    const struct waiting_queue *queue = find_waiting(t, queue_id);
    struct wait_list *list = NULL;
    if (queue != NULL)
        HASH_FIND(hh, queue->lists, &key, sizeof(key), list);
    return list;
}

struct wait_list *move_table_next_wait(const struct move_table *t, struct move_key key,
                                       const struct wait_list *previous)
{
    const struct waiting_queue *queue = find_waiting(t, key.queue_id);
    struct wait_list *list = NULL;
    if (previous != NULL)
        list = previous->hh.next;
    else if (queue != NULL)
        list = queue->lists;
    while (list != NULL && !offset_set_has(&list->offsets, key.offset))
        list = list->hh.next;
    return list;
}

bool move_table_has_delivered(const struct move_table *t, struct move_key key, enum delivered kind)
{
    const struct waiting_queue *queue = find_waiting(t, key.queue_id);
    return queue != NULL && offset_set_has(&queue->delivered[kind], key.offset);
}

static struct waiting_queue *ensure_waiting(struct move_table *t, uint64_t queue_id)
{
    struct waiting_queue *queue = find_waiting(t, queue_id);
    if (queue == NULL) {
        queue = memory_zalloc(sizeof(*queue));
        queue->queue_id = queue_id;
        HASH_ADD(hh, t->waiting, queue_id, sizeof(queue_id), queue);
    }
    return queue;
}

static void add_waits(struct move_table *t, uint64_t queue_id, struct wait_key key, struct offset_run run)
{
    struct wait_list *list = move_table_wait_list(t, queue_id, key);
    if (list == NULL) {
        list = memory_zalloc(sizeof(*list));
        list->key = key;
        list->queue = ensure_waiting(t, queue_id);
        sm_init(&list->state, &wait_type);
        HASH_ADD(hh, list->queue->lists, key, sizeof(key), list);
        list_push(&t->wait_lists, &list->node);
        t->wait_list_count++;
    }
    t->waiting_runs -= list->offsets.runs;
    offset_set_add(&list->offsets, run.first, run.end);
    t->waiting_runs += list->offsets.runs;
}

static void remove_waits(struct move_table *t, struct wait_list *list, struct offset_run run)
{
    t->waiting_runs -= list->offsets.runs;
    offset_set_remove(&list->offsets, run.first, run.end);
    t->waiting_runs += list->offsets.runs;
    if (list->offsets.runs > 0)
        return;
    offset_set_clear(&list->offsets);
    list_remove(&list->node);
    t->wait_list_count--;
    HASH_DEL(list->queue->lists, list);
    free(list);
}

static void remove_if_empty(struct move_table *t, struct waiting_queue *queue)
{
    if (queue == NULL || queue->lists != NULL || queue->delivered[KEPT_BY_STRATEGY].runs > 0 ||
        queue->delivered[DELIVERED_COPY].runs + queue->delivered[DELIVERED_ADVISORY].runs > 0)
        return;
    for (enum delivered kind = 0; kind < DELIVERED_KINDS; kind++)
        offset_set_clear(&queue->delivered[kind]);
    HASH_DEL(t->waiting, queue);
    free(queue);
}

static void remove_waiting_messages(struct move_table *t, uint64_t queue_id, struct offset_run run)
{
    struct waiting_queue *queue = find_waiting(t, queue_id);
    if (queue == NULL)
        return;
    for (struct wait_list *list = queue->lists, *next; list != NULL; list = next) {
        next = list->hh.next;
        remove_waits(t, list, run);
    }
    for (enum delivered kind = 0; kind < DELIVERED_KINDS; kind++)
        offset_set_remove(&queue->delivered[kind], run.first, run.end);
    remove_if_empty(t, queue);
}

/* ---- the table ---- */

void move_table_init(struct move_table *t)
{
    *t = (struct move_table){0};
    list_init(&t->busy_targets);
    list_init(&t->ended);
    list_init(&t->wait_lists);
}

struct move *move_table_move(const struct move_table *t, struct move_key key)
{
    struct move *move;
    HASH_FIND(hh, t->moves, &key, sizeof(key), move);
    return move;
}

struct move_target *move_table_target(const struct move_table *t, uint64_t log_id)
{
    struct move_target *target;
    HASH_FIND(hh, t->targets, &log_id, sizeof(log_id), target);
    return target;
}

struct move_source *move_table_source(const struct move_table *t, uint64_t log_id)
{
    struct move_source *source;
    HASH_FIND(hh, t->sources, &log_id, sizeof(log_id), source);
    return source;
}

uint64_t move_table_source_sequence(const struct move_table *t, uint64_t log_id)
{
    const struct move_source *source = move_table_source(t, log_id);
    return source != NULL ? source->sequence : 0;
}

static struct move *ensure_move(struct move_table *t, struct move_key key, struct slice envelope)
{
    struct move *move = move_table_move(t, key);
    if (move == NULL) {
        move = memory_zalloc(sizeof(*move));
        sm_init(&move->state, &move_type);
        move->key = key;
        move->envelope = slice_ref(envelope);
        list_init(&move->node);
        HASH_ADD(hh, t->moves, key, sizeof(key), move);
    }
    return move;
}

static struct move_target *ensure_target(struct move_table *t, uint64_t log_id)
{
    struct move_target *target = move_table_target(t, log_id);
    if (target == NULL) {
        target = memory_zalloc(sizeof(*target));
        target->log_id = log_id;
        list_init(&target->unconfirmed);
        list_init(&target->node);
        HASH_ADD(hh, t->targets, log_id, sizeof(log_id), target);
    }
    return target;
}

static struct move_source *ensure_source(struct move_table *t, uint64_t log_id)
{
    struct move_source *source = move_table_source(t, log_id);
    if (source == NULL) {
        source = memory_zalloc(sizeof(*source));
        source->log_id = log_id;
        list_init(&source->node);
        HASH_ADD(hh, t->sources, log_id, sizeof(log_id), source);
    }
    return source;
}

static void update_state(struct move_table *t, struct move *move, bool needs_route)
{
    enum move_state state = MOVE_ENDED;
    if (needs_route)
        state = MOVE_NEEDS_ROUTE;
    else if (move->unconfirmed > 0)
        state = MOVE_SENDING;
    list_remove(&move->node);
    if (state == MOVE_ENDED)
        list_push(&t->ended, &move->node);
    sm_move(&move->state, state);
}

static void add_leg(struct move_table *t, struct move *move, const struct leg_assignment *assignment)
{
    struct move_target *target = ensure_target(t, assignment->log_id);
    const char *topic = assignment->wrapping_topic, *queue = assignment->wrapping_queue;
    struct leg *leg = memory_alloc(sizeof(*leg) + (topic != NULL ? strlen(topic) + strlen(queue) + 2 : 1));
    *leg = (struct leg){.move = move,
                        .target = target,
                        .sequence = assignment->sequence,
                        .is_advisory = assignment->is_advisory,
                        .reopens = assignment->reopens,
                        .delay = assignment->delay,
                        .next = move->legs};
    leg->subscription[0] = '\0';
    if (topic != NULL)
        strcpy(stpcpy(leg->subscription, topic) + 1, queue);
    move->legs = leg;
    move->unconfirmed++;

    /* Only a snapshot with moves that were routed again has legs out of order. */
    struct list *before = list_last(&target->unconfirmed);
    while (before != &target->unconfirmed && LIST_ITEM(before, struct leg, node)->sequence > leg->sequence)
        before = before->prev;
    list_push_front(before, &leg->node);
    if (target->unconfirmed_count++ == 0)
        list_push(&t->busy_targets, &target->node);
    if (leg->sequence > target->last_sequence)
        target->last_sequence = leg->sequence;
    target->leg_count++;
    t->leg_count++;
}

static void unlink_leg(struct leg *leg)
{
    list_remove(&leg->node);
    leg->move->unconfirmed--;
    if (--leg->target->unconfirmed_count == 0)
        list_remove(&leg->target->node);
}

/* Removes the move's legs to `target`, or all of them for NULL. Returns true if there were any. */
static bool remove_legs(struct move_table *t, struct move *move, const struct move_target *target)
{
    size_t count_before = t->leg_count;
    for (struct leg **link = &move->legs, *leg; (leg = *link) != NULL;) {
        if (target != NULL && leg->target != target) {
            link = &leg->next;
            continue;
        }
        *link = leg->next;
        if (!list_empty(&leg->node))
            unlink_leg(leg);
        leg->target->leg_count--;
        t->leg_count--;
        free(leg);
    }
    return t->leg_count < count_before;
}

static void remove_move(struct move_table *t, struct move *move)
{
    remove_legs(t, move, NULL);
    list_remove(&move->node);
    HASH_DEL(t->moves, move);
    slice_unref(&move->envelope);
    free(move);
}

static void remove_target(struct move_table *t, struct move_target *target)
{
    for (struct move *move = t->moves, *next; target->leg_count > 0; move = next) {
        next = move->hh.next;
        if (!remove_legs(t, move, target))
            continue;
        update_state(t, move, true);
        if (move->legs == NULL)
            remove_move(t, move);
    }
    HASH_DEL(t->targets, target);
    free(target);
}

static void remove_source(struct move_table *t, struct move_source *source)
{
    list_remove(&source->node);
    HASH_DEL(t->sources, source);
    free(source);
}

void move_table_clear(struct move_table *t)
{
    while (t->moves != NULL)
        remove_move(t, t->moves);
    while (t->targets != NULL)
        remove_target(t, t->targets);
    while (t->sources != NULL)
        remove_source(t, t->sources);
    while (t->waiting != NULL)
        move_table_drop_queue(t, t->waiting->queue_id);
    offset_set_clear(&t->decliners);
}

void move_table_drop_queue(struct move_table *t, uint64_t queue_id)
{
    for (struct move *move = t->moves, *next; move != NULL; move = next) {
        next = move->hh.next;
        if (move->key.queue_id == queue_id)
            remove_move(t, move);
    }
    remove_waiting_messages(t, queue_id, (struct offset_run){0, INT64_MAX});
}

void move_table_confirm(struct move_table *t, struct move_target *target, uint64_t sequence)
{
    while (!list_empty(&target->unconfirmed)) {
        struct leg *leg = LIST_ITEM(list_first(&target->unconfirmed), struct leg, node);
        if (leg->sequence > sequence)
            break;
        unlink_leg(leg);
        update_state(t, leg->move, sm_is(&leg->move->state, MOVE_NEEDS_ROUTE));
    }
}

/* ---- encoding ---- */

static void put_number(struct bytes *out, uint64_t number)
{
    unsigned char encoded[VARINT_MAX_SIZE];
    bytes_append(out, encoded, (size_t)(varint_store(encoded, (int64_t)number) - encoded));
}

/* Rotates QUEUE_LOG_TRANSIENT into the lowest bit, which keeps the varint short. */
static void put_log(struct bytes *out, uint64_t log_id)
{
    put_number(out, log_id << 1 | log_id >> 63);
}

static void put_move_operation(struct bytes *out, enum move_operation type, struct move_key key)
{
    bytes_put_u8(out, (uint8_t)type);
    put_number(out, key.queue_id);
    put_number(out, (uint64_t)key.offset);
}

static void put_log_operation(struct bytes *out, enum move_operation type, uint64_t log_id)
{
    bytes_put_u8(out, (uint8_t)type);
    put_log(out, log_id);
}

/* An envelope is its size and bytes. In a snapshot, the size -1 repeats that of the previous move. */
static void put_envelope(struct bytes *out, const struct slice *envelope)
{
    put_number(out, envelope != NULL ? envelope->size : UINT64_MAX);
    if (envelope != NULL)
        bytes_append(out, envelope->data, envelope->size);
}

static void put_name(struct bytes *out, const char *name)
{
    put_number(out, strlen(name) + 1);
    bytes_append(out, name, strlen(name) + 1);
}

void move_put_assign(struct bytes *out, struct move_key key, const struct slice *envelope,
                     const struct leg_assignment *legs, size_t count)
{
    put_move_operation(out, OP_ASSIGN, key);
    put_envelope(out, envelope);
    put_number(out, count);
    for (size_t i = 0; i < count; i++) {
        put_log(out, legs[i].log_id);
        put_number(out, legs[i].sequence);
        if (legs[i].wrapping_topic != NULL) {
            put_number(out, LEG_WRAPPED);
            put_name(out, legs[i].wrapping_topic);
            put_name(out, legs[i].wrapping_queue);
        }
        if (legs[i].delay.duration_ms == 0 && legs[i].is_advisory) {
            put_number(out, LEG_ADVISORY);
        } else if (legs[i].delay.duration_ms == 0) {
            put_number(out, legs[i].reopens ? LEG_REOPENING : LEG_COPY);
        } else {
            put_number(out, legs[i].delay.is_of_exchange ? LEG_DELAYED_BY_EXCHANGE : LEG_DELAYED_BY_QUEUE);
            put_number(out, (uint64_t)legs[i].delay.duration_ms);
        }
    }
}

void move_put_decliner(struct bytes *out, uint64_t queue_id, bool adds)
{
    bytes_put_u8(out, OP_DECLINER);
    put_number(out, queue_id);
    put_number(out, adds);
}

void move_put_remove(struct bytes *out, struct move_key key)
{
    put_move_operation(out, OP_REMOVE, key);
}

void move_put_remove_target(struct bytes *out, uint64_t log_id)
{
    put_log_operation(out, OP_REMOVE_TARGET, log_id);
}

void move_put_source(struct bytes *out, uint64_t log_id, uint64_t sequence, bool is_rejected)
{
    put_log_operation(out, is_rejected ? OP_REJECT : OP_SOURCE, log_id);
    put_number(out, sequence);
}

void move_put_remove_source(struct bytes *out, uint64_t log_id)
{
    put_log_operation(out, OP_REMOVE_SOURCE, log_id);
}

static void put_waits(struct bytes *out, enum move_operation type, struct move_key first, int64_t count,
                      struct wait_key wait)
{
    put_move_operation(out, type, first);
    put_number(out, (uint64_t)count);
    put_number(out, wait.target_queue_id);
    put_log(out, wait.log_id);
}

void move_put_wait(struct bytes *out, struct move_key key, struct wait_key wait)
{
    put_waits(out, OP_WAIT, key, 1, wait);
}

void move_put_end_wait(struct bytes *out, struct move_key key, struct wait_key wait)
{
    put_waits(out, OP_END_WAIT, key, 1, wait);
}

void move_put_reroute(struct bytes *out, const struct wait_list *list, struct offset_run run)
{
    const struct move_key first = {list->queue->queue_id, run.first};
    put_waits(out, OP_WAIT, first, run.end - run.first, (struct wait_key){0});
    put_waits(out, OP_END_WAIT, first, run.end - run.first, list->key);
}

static void put_delivered(struct bytes *out, struct move_key first, int64_t count, enum delivered kind)
{
    put_move_operation(out, OP_DELIVERED, first);
    put_number(out, (uint64_t)count);
    put_number(out, kind);
}

void move_put_delivered(struct bytes *out, struct move_key key, enum delivered kind)
{
    put_delivered(out, key, 1, kind);
}

void move_put_finished(struct bytes *out, struct move_key key)
{
    put_move_operation(out, OP_FINISHED, key);
}

static void snapshot_waiting(const struct waiting_queue *queue, struct bytes *out)
{
    for (const struct wait_list *list = queue->lists; list != NULL; list = list->hh.next)
        OFFSET_SET_FOR_EACH (run, &list->offsets, 0, INT64_MAX)
            put_waits(out, OP_WAIT, (struct move_key){queue->queue_id, run.first}, run.end - run.first,
                      list->key);
    for (enum delivered kind = 0; kind < DELIVERED_KINDS; kind++)
        OFFSET_SET_FOR_EACH (run, &queue->delivered[kind], 0, INT64_MAX)
            put_delivered(out, (struct move_key){queue->queue_id, run.first}, run.end - run.first, kind);
}

/* Writes the legs oldest first, so a restored table produces the same snapshot. */
static void snapshot_move(const struct move *move, struct bytes *out)
{
    size_t count = 0;
    for (const struct leg *leg = move->legs; leg != NULL; leg = leg->next)
        count++;
    struct leg_assignment *legs = memory_alloc(count * sizeof(*legs)), *at = legs + count;
    for (const struct leg *leg = move->legs; leg != NULL; leg = leg->next)
        *--at = (struct leg_assignment){
            leg->target->log_id,    leg->sequence, leg->is_advisory,
            leg->reopens,           leg->delay,    leg->subscription[0] != '\0' ? leg->subscription : NULL,
            leg_wrapping_queue(leg)};
    const struct move *previous = move->hh.prev;
    bool is_repeated = previous != NULL && envelope_equals(&previous->envelope, &move->envelope);
    move_put_assign(out, move->key, is_repeated ? NULL : &move->envelope, legs, count);
    free(legs);
    if (sm_is(&move->state, MOVE_NEEDS_ROUTE))
        put_move_operation(out, OP_NEEDS_ROUTE, move->key);
}

void move_table_snapshot(const struct move_table *t, struct bytes *out)
{
    for (const struct move_source *source = t->sources; source != NULL; source = source->hh.next)
        move_put_source(out, source->log_id, source->sequence, source->is_rejected);
    for (const struct move_target *target = t->targets; target != NULL; target = target->hh.next) {
        put_log_operation(out, OP_TARGET, target->log_id);
        put_number(out, target->last_sequence);
    }
    for (const struct move *move = t->moves; move != NULL; move = move->hh.next)
        snapshot_move(move, out);
    for (const struct waiting_queue *queue = t->waiting; queue != NULL; queue = queue->hh.next)
        snapshot_waiting(queue, out);
    OFFSET_SET_FOR_EACH (run, &t->decliners, 0, INT64_MAX)
        for (int64_t id = run.first; id < run.end; id++)
            move_put_decliner(out, (uint64_t)id, true);
}

/* ---- applying ---- */

static uint64_t read_number(struct reader *r)
{
    return (uint64_t)reader_varint(r);
}

static uint64_t read_log(struct reader *r)
{
    uint64_t rotated = read_number(r);
    return rotated >> 1 | rotated << 63;
}

static struct move_key read_key(struct reader *r)
{
    uint64_t queue_id = read_number(r);
    return (struct move_key){queue_id, reader_varint(r)};
}

/* Replaces `envelope`, which is that of the previous operation. */
static bool read_envelope(struct reader *r, struct slice *envelope)
{
    uint64_t size = read_number(r);
    if (size == UINT64_MAX)
        return true;
    const unsigned char *data = reader_bytes(r, size);
    if (r->failed || !envelope_is_valid(data, size))
        return false;
    slice_unref(envelope);
    if (size > 0)
        *envelope = slice_copy(data, size);
    return true;
}

/* Returns NULL if the name is invalid. */
static const char *read_name(struct reader *r)
{
    const uint64_t size = read_number(r);
    const char *name = size >= 2 && size <= QUEUE_NAME_MAX + 1 ? (const char *)reader_bytes(r, size) : NULL;
    return name != NULL && !r->failed && strnlen(name, size) == size - 1 ? name : NULL;
}

static bool apply_assign(struct move_table *t, struct reader *r, struct slice *envelope)
{
    struct move_key key = read_key(r);
    if (!read_envelope(r, envelope))
        return false;
    struct move *move = ensure_move(t, key, *envelope);
    for (uint64_t count = read_number(r); count > 0 && !r->failed; count--) {
        struct leg_assignment leg = {0};
        leg.log_id = read_log(r);
        leg.sequence = read_number(r);
        uint64_t kind = read_number(r);
        if (kind == LEG_WRAPPED) {
            leg.wrapping_topic = read_name(r);
            leg.wrapping_queue = read_name(r);
            kind = read_number(r);
            r->failed |= leg.wrapping_topic == NULL || leg.wrapping_queue == NULL;
            leg.wrapping_topic = r->failed ? NULL : leg.wrapping_topic;
        }
        leg.is_advisory = kind == LEG_ADVISORY;
        leg.reopens = kind == LEG_REOPENING;
        leg.delay.is_of_exchange = kind == LEG_DELAYED_BY_EXCHANGE;
        leg.delay.duration_ms =
            leg.delay.is_of_exchange || kind == LEG_DELAYED_BY_QUEUE ? reader_varint(r) : 0;
        add_leg(t, move, &leg);
    }
    update_state(t, move, false);
    return move->legs != NULL;
}

static void apply_move_operation(struct move_table *t, enum move_operation type, struct reader *r)
{
    struct move *move = move_table_move(t, read_key(r));
    if (move == NULL)
        return; /* Its queue was dropped. */
    if (type == OP_REMOVE) {
        remove_move(t, move);
    } else {
        update_state(t, move, true);
    }
}

static bool apply_wait_operation(struct move_table *t, enum move_operation type, struct reader *r)
{
    const struct move_key key = read_key(r);
    const int64_t count = type == OP_FINISHED ? 1 : reader_varint(r);
    const uint64_t kind = type == OP_DELIVERED ? read_number(r) : 0;
    struct wait_key wait = {0};
    if (type == OP_WAIT || type == OP_END_WAIT) {
        wait.target_queue_id = read_number(r);
        wait.log_id = read_log(r);
    }
    if (r->failed || key.offset < 0 || count <= 0 || count >= INT64_MAX - key.offset ||
        kind >= DELIVERED_KINDS)
        return false;
    const struct offset_run run = {key.offset, key.offset + count};
    struct wait_list *list;
    if (type == OP_WAIT)
        add_waits(t, key.queue_id, wait, run);
    else if (type == OP_DELIVERED)
        offset_set_add(&ensure_waiting(t, key.queue_id)->delivered[kind], run.first, run.end);
    else if (type == OP_FINISHED)
        remove_waiting_messages(t, key.queue_id, run);
    else if ((list = move_table_wait_list(t, key.queue_id, wait)) != NULL)
        remove_waits(t, list, run);
    if (type == OP_END_WAIT)
        remove_if_empty(t, find_waiting(t, key.queue_id));
    return true;
}

static void set_source(struct move_source *source, uint64_t sequence, bool is_rejected)
{
    source->sequence = sequence;
    source->is_rejected = is_rejected;
}

static void apply_log_operation(struct move_table *t, enum move_operation type, struct reader *r)
{
    uint64_t log_id = read_log(r);
    if (type == OP_TARGET)
        ensure_target(t, log_id)->last_sequence = read_number(r);
    else if (type == OP_SOURCE || type == OP_REJECT)
        set_source(ensure_source(t, log_id), read_number(r), type == OP_REJECT);
    else if (type == OP_REMOVE_TARGET)
        remove_target(t, ensure_target(t, log_id));
    else
        remove_source(t, ensure_source(t, log_id));
}

static bool apply_decliner(struct move_table *t, struct reader *r)
{
    const int64_t id = reader_varint(r), adds = reader_varint(r);
    if (r->failed || id < 0 || id >= INT64_MAX - 1)
        return false;
    (adds != 0 ? offset_set_add : offset_set_remove)(&t->decliners, id, id + 1);
    return true;
}

static int apply_operation(struct move_table *t, struct reader *r, struct slice *envelope)
{
    enum move_operation type = reader_u8(r);
    switch (type) {
    case OP_ASSIGN:
        return apply_assign(t, r, envelope) ? 0 : ERR_CORRUPT;
    case OP_REMOVE:
    case OP_NEEDS_ROUTE:
        apply_move_operation(t, type, r);
        return 0;
    case OP_TARGET:
    case OP_REMOVE_TARGET:
    case OP_SOURCE:
    case OP_REJECT:
    case OP_REMOVE_SOURCE:
        apply_log_operation(t, type, r);
        return 0;
    case OP_WAIT:
    case OP_END_WAIT:
    case OP_DELIVERED:
    case OP_FINISHED:
        return apply_wait_operation(t, type, r) ? 0 : ERR_CORRUPT;
    case OP_DECLINER:
        return apply_decliner(t, r) ? 0 : ERR_CORRUPT;
    }
    return ERR_UNSUPPORTED_VERSION;
}

int move_table_apply(struct move_table *t, const void *operations, size_t size)
{
    struct reader r;
    reader_init(&r, operations, size);
    struct slice envelope = slice_none();
    int status = 0;
    while (status == 0 && !r.failed && reader_left(&r) > 0)
        status = apply_operation(t, &r, &envelope);
    slice_unref(&envelope);
    return r.failed ? ERR_CORRUPT : status;
}
