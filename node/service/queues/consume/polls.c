/* A poll is a pending lease_receive. It sends a take to one partition at a time, so that no more messages are
 * leased than the client has asked for. It prefers the partitions with the most urgent messages. A take that
 * finds none leaves the poll in that partition's line (waits.h), and another take claims the leader's offer.
 *
 * A poll keeps its messages until it ends, so an error or an abandonment can return all of them uncounted. */
#include "node/base/assert.h"
#include "node/base/state_machine.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/service/queues/consume/waits.h"
#include "node/service/queues/consume/worker_gate.h"
#include "node/session/pools.h"
#include "proto/queue/attempts.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum {
    GATHER_MS = 250,      /* A poll whose first leases are running waits this long for further partitions. */
    STALL_WAIT_MS = 5000, /* A poll without messages waits at least this long for a stalled partition. */
    WAITER_BYTES = 400,   /* A leader's memory for a poll in its line. */
};

struct taken_run {
    struct list node;
    struct lease_partition *partition;
    uint64_t take;
    struct record_run run;
    uint32_t delivery, failures;
    int64_t deadline_ms, first_timestamp_ms;
    uint64_t sequence; /* Of its first message if a position settles it, and otherwise 0. */
    struct slice bytes;
};

enum poll_state {
    POLL_CHOOSING, /* Its task will choose the next step. */
    POLL_DELAYED,  /* By the quota. */
    POLL_TAKING,
    POLL_WAITING, /* For an offer or a leader. */
    POLL_AT_GATE, /* For the verdict of its worker_gate. */
};

struct lease_poll {
    struct state_machine state;
    struct lease_client *client;
    struct lease_receive *req;
    struct session session;
    struct list node; /* In the client's polls. */
    struct waits *waits;
    struct env_task advance;
    struct env_timer timer;
    struct fair_hold slot, memory, read_ahead;
    uint64_t start_ns;           /* The end of the quota's delay. */
    uint64_t quota_deadline_ns;  /* The poll fails if the quota delays it beyond this. */
    uint64_t requested_until_ns; /* The end of `wait_ms`. */
    uint64_t wait_until_ns;      /* That, or later while a partition is unavailable. */
    uint64_t gather_until_ns;
    uint64_t lease_ms;
    size_t max_bytes;
    bool is_alone;        /* The poll's message is at its last attempt. */
    int status;           /* Not 0 once the poll must fail. */
    const char *overload; /* The limit or quota that has rejected its last step, or NULL. */

    struct lease_partition *taking_from; /* NULL unless a take is pending. */
    struct log_request request;
    uint64_t take;
    unsigned min_rank;
    bool lists_takes;

    struct worker_gate *gate; /* NULL unless the client names its worker. */
    struct list runs;
    uint32_t messages;
    size_t bytes;

    unsigned levels;          /* The queue's number of priorities. */
    uint32_t partition_count; /* An empty result does not wait for partitions that are added later. */
    bool has_visited[];
};

static void on_advance(struct env_task *task);

static struct env *env_of(const struct lease_poll *poll)
{
    return poll->client->router->env;
}

static void check_poll(const struct state_machine *m)
{
    const struct lease_poll *poll = container_of(m, struct lease_poll, state);
    ASSERT((poll->taking_from != NULL) == sm_is(m, POLL_TAKING));
    ASSERT(env_timer_running(&poll->timer) == !sm_is_any(m, SM_BIT(POLL_CHOOSING) | SM_BIT(POLL_AT_GATE)));
    ASSERT(poll->messages == 0 || !sm_is_any(m, SM_BIT(POLL_DELAYED) | SM_BIT(POLL_WAITING)));
}

static const struct sm_state poll_states[] = {
    [POLL_CHOOSING] = {"choosing", SM_BIT(POLL_CHOOSING) | SM_BIT(POLL_DELAYED) | SM_BIT(POLL_TAKING) |
                                       SM_BIT(POLL_WAITING) | SM_BIT(POLL_AT_GATE)},
    [POLL_DELAYED] = {"delayed", SM_BIT(POLL_CHOOSING)},
    [POLL_TAKING] = {"taking", SM_BIT(POLL_CHOOSING) | SM_BIT(POLL_AT_GATE)},
    [POLL_WAITING] = {"waiting", SM_BIT(POLL_CHOOSING)},
    [POLL_AT_GATE] = {"at its gate", SM_BIT(POLL_CHOOSING)},
};
static const struct sm_type poll_type = SM_TYPE("poll", poll_states, check_poll);

/* Ends the poll's wait, and lets it choose its next step later in this loop iteration. */
static void wake(struct lease_poll *poll)
{
    env_timer_stop(env_of(poll), &poll->timer);
    env_defer(env_of(poll), &poll->advance, on_advance);
    sm_move(&poll->state, POLL_CHOOSING);
}

/* ---- ending ---- */

/* The leader may have executed a take whose result has not arrived. */
static void withdraw_take(struct lease_poll *poll)
{
    if (poll->taking_from == NULL)
        return;
    log_request_stop(&poll->taking_from->log, &poll->request);
    settlements_return(poll->taking_from, poll->take, NULL);
    poll->taking_from = NULL;
}

static void destroy_run(struct taken_run *run)
{
    run->partition->client->router->buffered_bytes -= run->bytes.size;
    list_remove(&run->node);
    slice_unref(&run->bytes);
    free(run);
}

static void return_messages(struct lease_poll *poll)
{
    for (uint64_t returned = 0; !list_empty(&poll->runs);) {
        struct taken_run *run = LIST_ITEM(list_first(&poll->runs), struct taken_run, node);
        if (run->take != returned)
            settlements_return(run->partition, run->take, NULL);
        returned = run->take;
        destroy_run(run);
    }
    poll->messages = 0;
    poll->bytes = 0;
    fair_hold_set(&poll->read_ahead, 0);
    poll->is_alone = false;
}

static void destroy_poll(struct lease_poll *poll)
{
    withdraw_take(poll);
    return_messages(poll);
    worker_gate_destroy(poll->gate);
    fair_hold_close(&poll->slot);
    fair_hold_close(&poll->memory);
    fair_hold_close(&poll->read_ahead);
    env_task_stop(env_of(poll), &poll->advance);
    env_timer_stop(env_of(poll), &poll->timer);
    waits_destroy(poll->waits);
    list_remove(&poll->node);
    poll->client->router->poll_count--;
    poll->req->poll = NULL;
    async_watch_end(env_of(poll), poll);
    free(poll);
}

/* If the acknowledgement fails, the message is delivered again after its lease. */
static void settle_delivered(struct lease_poll *poll, const struct taken_run *run, struct message_ref message)
{
    struct lease_partition *p = run->partition;
    if (run->sequence == 0) {
        const struct lease_settlement settlement = {{p->client->queue_id, message},
                                                    OUTCOME_DONE,
                                                    .delay_ms = LEASE_FROM_SETTINGS,
                                                    .completes_delivery = true};
        lease_settle(&poll->session, &settlement, NULL, NULL);
        return;
    }
    p->position.end = message.offset + 1 - p->ref.first_offset;
    p->position.sequence = run->sequence + (uint64_t)(message.offset - run->run.first_offset);
    if (!p->must_report)
        lease_client_wake(p->client);
    p->must_report = true;
}

/* Offers the messages while `is_wanted`, and returns the size of the accepted ones. A message that cannot be
 * decoded stays leased, so that it fails at its deadline and ends as a dead letter. */
static size_t deliver_run(struct lease_poll *poll, const struct taken_run *run, bool *is_wanted)
{
    struct run_reader reader = {0};
    struct delivery d = {.failures = run->failures,
                         .owner = run->bytes.owner,
                         .deadline_ms = run->deadline_ms,
                         .first_timestamp_ms = run->first_timestamp_ms};
    size_t bytes = 0;
    run_reader_start(&reader, &run->run, run->bytes.data, run->bytes.size);
    while (run_reader_next(&reader, &d.record) > 0) {
        d.ref = (struct message_ref){run->partition->ref.partition, run->delivery, d.record.offset};
        *is_wanted = *is_wanted && poll->req->deliver(poll->req->data, &d);
        if (!*is_wanted) {
            settlements_return(run->partition, run->take, &d.ref);
            continue;
        }
        if (poll->req->settles_on_delivery)
            settle_delivered(poll, run, d.ref);
        poll->client->router->counters.delivered++;
        bytes += batch_record_size_bound(d.record.key_size, d.record.value_size, d.record.headers,
                                         d.record.header_count);
    }
    run_reader_close(&reader);
    return bytes;
}

static void deliver(struct lease_poll *poll)
{
    const struct lease_client *c = poll->client;
    const struct queue_meta *q = metadata_queue_by_id(router_metadata(c->router), c->queue_id);
    poll->req->max_attempts = q != NULL ? q->settings.max_attempts : QUEUE_NO_LIMIT;
    poll->req->count = poll->messages;
    LIST_FOR_EACH (node, &poll->runs) {
        const struct taken_run *run = LIST_ITEM(node, struct taken_run, node);
        poll->req->undelivered += run->delivery == 1 ? run->run.count : 0;
    }
    size_t bytes = 0;
    for (bool is_wanted = true; !list_empty(&poll->runs);) {
        struct taken_run *run = LIST_ITEM(list_first(&poll->runs), struct taken_run, node);
        bytes += deliver_run(poll, run, &is_wanted);
        destroy_run(run);
    }
    if (bytes > 0)
        worker_gate_note_delivery(poll->gate);
    c->router->counters.delivered_bytes += bytes;
    session_charge(&poll->session, QUOTA_FETCH, bytes);
}

static void complete(struct lease_poll *poll, int status)
{
    struct lease_receive *req = poll->req;
    if (poll->messages > 0 && !session_is_connected(&poll->session))
        return_messages(poll);
    if (status == 0 && !session_may_output(&poll->session, poll->bytes)) {
        status = ERR_OVERLOADED;
        poll->overload = limit_message(env_of(poll), LIMIT_OUTPUT_BYTES);
    }
    if (status == 0)
        deliver(poll);
    else
        req->message =
            status == ERR_OVERLOADED ? poll->overload : lease_error_text(poll->session.service, status);
    struct lease_client *c = poll->client;
    if (status == 0 && req->repeats && poll->taking_from == NULL) {
        c->repeated = poll->waits;
        poll->waits = NULL;
    }
    destroy_poll(poll);
    req->done(req->data, status);
    waits_destroy(c->repeated);
    c->repeated = NULL;
}

static void on_gate(void *data, enum gate_verdict verdict)
{
    struct lease_poll *poll = data;
    if (verdict != GATE_DELIVER)
        return_messages(poll);
    if (verdict == GATE_RESTART) {
        memset(poll->has_visited, 0, poll->partition_count * sizeof poll->has_visited[0]);
        wake(poll);
    } else if (verdict != GATE_RETURN) {
        complete(poll, poll->status);
    }
}

static void finish(struct lease_poll *poll, int status)
{
    if (status != 0 || poll->messages == 0 || poll->gate == NULL) {
        complete(poll, status);
        return;
    }
    withdraw_take(poll);
    waits_withdraw(poll->waits);
    sm_move(&poll->state, POLL_AT_GATE);
    const struct taken_run *run = LIST_ITEM(list_first(&poll->runs), struct taken_run, node);
    const struct message_ref first = {run->partition->ref.partition, run->delivery, run->run.first_offset};
    worker_gate_check(poll->gate, run->partition, first, poll->messages, poll->is_alone);
}

static void fail_soon(struct lease_poll *poll, int status)
{
    poll->status = status;
    withdraw_take(poll);
    wake(poll);
}

/* ---- takes ---- */

static bool is_alone(const struct lease_poll *poll, const Flotilla__RecordRun *run)
{
    const struct queue_meta *q =
        run->failures > 0
            ? metadata_queue_by_id(router_metadata(poll->client->router), poll->client->queue_id)
            : NULL;
    return q != NULL && attempt_is_alone(q->settings.max_attempts, run->failures, run->is_failure_reported) &&
           !env_sabotaged(env_of(poll), SABOTAGE_LAST_ATTEMPT_SHARED);
}

/* Returns 0, or ERR_CORRUPT if the runs do not fit the payload or the request. */
static int keep_runs(struct lease_poll *poll, const Flotilla__QueueResult *result,
                     const struct slice *payload)
{
    size_t at = 0;
    uint64_t sequence = result->delivered + 1;
    for (size_t i = 0; i < result->n_runs; i++)
        sequence -= result->runs[i]->count;
    for (size_t i = 0; i < result->n_runs; i++) {
        const Flotilla__RecordRun *wire = result->runs[i];
        if (wire->size > payload->size - at || wire->count > poll->req->max_messages - poll->messages ||
            wire->first < 0 || wire->first >= INBOX_FIRST_OFFSET)
            return ERR_CORRUPT;
        struct taken_run *run = memory_alloc(sizeof *run);
        *run = (struct taken_run){.partition = poll->taking_from,
                                  .take = poll->take,
                                  .run = {poll->taking_from->ref.first_offset + wire->first, wire->count,
                                          wire->base_timestamp_ms, wire->is_log_append_time,
                                          (uint8_t)wire->time_fraction},
                                  .delivery = wire->deliveries,
                                  .failures = wire->failures,
                                  .deadline_ms = wire->deadline_ms,
                                  .first_timestamp_ms = wire->first_timestamp_ms,
                                  .sequence = result->settles_by_position ? sequence : 0,
                                  .bytes = slice_sub(*payload, at, wire->size)};
        list_push(&poll->runs, &run->node);
        at += wire->size;
        sequence += wire->count;
        poll->messages += wire->count;
        poll->bytes += wire->size;
        fair_hold_set(&poll->read_ahead, poll->bytes);
        poll->is_alone = poll->req->isolates_attempts && poll->messages == 1 && is_alone(poll, wire);
        poll->client->router->buffered_bytes += wire->size;
    }
    return 0;
}

static struct taker taker_of(const struct lease_poll *poll)
{
    const struct session *s = &poll->session;
    return (struct taker){.session_id = s->id,
                          .protocol = s->frontend,
                          .user = s->user,
                          .peer = s->peer,
                          .client_id = poll->req->client_id != NULL ? poll->req->client_id : s->client_id};
}

static void remember_taker(const struct lease_poll *poll, const Flotilla__QueueResult *result)
{
    const struct queue_router *r = poll->client->router;
    uint64_t queue_id = poll->client->queue_id, log_id = poll->taking_from->ref.id;
    if (result->n_runs > 0) {
        struct taker taker = taker_of(poll);
        taker.boot = poll->req->attempt != 0 ? 0 : queue_link_self(r->link).boot;
        taker.number = poll->req->attempt != 0 ? poll->req->attempt : poll->take;
        taker.time_ms = env_now_ms(r->env);
        takers_add(r->takers, queue_id, log_id, &taker);
    }
    if (poll->lists_takes)
        takers_keep_listed(r->takers, queue_id, log_id, result);
}

static void end_take(struct lease_poll *poll, const Flotilla__QueueResult *result)
{
    struct lease_partition *p = poll->taking_from;
    waits_note_result(poll->waits, p, result);
    if (p->index < poll->partition_count)
        poll->has_visited[p->index] = !log_head_is_outranked(&p->head, poll->min_rank);
    poll->taking_from = NULL;
    wake(poll);
}

static void on_taken(struct log_request *request, const Flotilla__QueueResult *result,
                     const struct slice *payload)
{
    struct lease_poll *poll = container_of(request, struct lease_poll, request);
    struct lease_partition *p = poll->taking_from;
    const bool is_stalled = result->error == ERR_REMOTE_UNAVAILABLE || result->error == ERR_CORRUPT;
    p->stall_error = is_stalled ? result->error : 0;
    if (is_stalled) {
        end_take(poll, result);
        return;
    }
    /* A leader sends a text with this error, unlike a congested link. */
    poll->overload = result->error == ERR_OVERLOADED && result->message[0] != '\0'
                         ? limit_message(env_of(poll), LIMIT_QUEUE_RECEIVES)
                         : NULL;
    if (retry_can_help(result->error)) {
        log_client_retry(&p->log);
        return;
    }
    if (poll->messages == 0)
        poll->gather_until_ns = env_now_ns(env_of(poll)) + GATHER_MS * NS_PER_MS;
    int status = result->error != 0 ? result->error : keep_runs(poll, result, payload);
    if (status != 0) {
        fail_soon(poll, status);
        return;
    }
    remember_taker(poll, result);
    p->ready = result->count;
    p->undelivered = result->undelivered;
    if (result->delivered > p->delivered)
        p->delivered = result->delivered;
    poll->req->delivered = result->delivered;
    /* The results of other polls can change these counts before this one delivers. */
    poll->req->remaining = poll->req->undelivered = 0;
    for (uint32_t i = 0; i < p->client->logs.count; i++) {
        const struct lease_partition *other = p->client->partitions[i];
        poll->req->remaining += other->ready;
        poll->req->undelivered += other->undelivered;
        poll->req->delivered += other != p || result->n_runs == 0 ? other->delivered : 0;
    }
    end_take(poll, result);
}

static void on_take_timeout(struct env_timer *timer)
{
    struct lease_poll *poll = container_of(timer, struct lease_poll, timer);
    finish(poll, poll->messages > 0 ? 0 : poll->overload != NULL ? ERR_OVERLOADED : ERR_LEADER_NOT_AVAILABLE);
}

static Flotilla__QueueTake__Wait wait_mode(const struct lease_poll *poll)
{
    if (env_now_ns(env_of(poll)) >= poll->wait_until_ns)
        return FLOTILLA__QUEUE_TAKE__WAIT__NEVER;
    if (poll->req->repeats)
        return FLOTILLA__QUEUE_TAKE__WAIT__UNTIL_FULL;
    return poll->messages == 0 ? FLOTILLA__QUEUE_TAKE__WAIT__IF_EMPTY : FLOTILLA__QUEUE_TAKE__WAIT__NEVER;
}

static void send_take(struct lease_poll *poll, struct lease_partition *p, uint64_t timeout_ns)
{
    if (poll->req->attempt != 0 && !session_is_connected(&poll->session)) { /* Its leases could not return. */
        fail_soon(poll, ERR_CANCELED);
        return;
    }
    Flotilla__QueueTake take = FLOTILLA__QUEUE_TAKE__INIT;
    take.messages = poll->req->max_messages - poll->messages;
    take.bytes = poll->max_bytes - poll->bytes;
    take.is_immediate = poll->req->wait_ms == 0 && poll->messages == 0;
    take.lease_ms = poll->lease_ms;
    take.takes_key_runs = poll->req->takes_key_runs;
    take.is_visibility = poll->req->is_visibility;
    take.attempt = poll->req->attempt;
    take.isolates_attempts = poll->req->isolates_attempts;
    take.worker = worker_id_of(&poll->session, poll->req->worker);
    take.client_user = poll->session.user;
    take.client_name = (char *)(uintptr_t)taker_of(poll).client_id;
    take.client_address = poll->session.peer;
    take.has_others = poll->messages > 0;
    /* With several logs, a poll could keep a result through an election, and deliver it after the report. */
    if (poll->req->settles_on_delivery && p->client->logs.count == 1 && p->client->router->saving == NULL) {
        take.position = &p->position;
        if (p->position.reader == 0)
            p->position.reader = ++p->client->router->last_id;
    }
    poll->lists_takes = takers_claim_list(p->client->router->takers, p->client->queue_id, p->ref.id,
                                          env_now_ms(env_of(poll)));
    take.lists_takes = poll->lists_takes;
    Flotilla__QueueFrame frame = FLOTILLA__QUEUE_FRAME__INIT;
    frame.queue_id = p->client->queue_id;
    frame.body_case = FLOTILLA__QUEUE_FRAME__BODY_TAKE;
    frame.take = &take;
    frame.holder = poll->waits->id;
    take.min_rank = poll->min_rank;
    take.wait = wait_mode(poll);
    waits_note_take(poll->waits, p, take.wait != FLOTILLA__QUEUE_TAKE__WAIT__NEVER);
    settlements_send(p);
    log_client_request(&p->log, &poll->request, &frame, NULL, on_taken);
    poll->take = frame.request_id;
    poll->taking_from = p;
    poll->client->next_partition = p->index + 1;
    env_timer_start(env_of(poll), &poll->timer, timeout_ns, on_take_timeout);
    sm_move(&poll->state, POLL_TAKING);
}

/* ---- the next step ---- */

/* A poll that has messages asks no partition again, because a steady flow would delay their delivery. */
static bool is_candidate(const struct lease_poll *poll, const struct lease_partition *p, uint64_t now_ns)
{
    if (!log_client_is_connected(&p->log))
        return false;
    if (p->index < poll->partition_count && !poll->has_visited[p->index])
        return true;
    return poll->messages == 0 && now_ns < poll->wait_until_ns && waits_state(poll->waits, p) != WAIT_IN_LINE;
}

/* Returns the partition to ask next, and sets `min_rank` for it. Returns NULL if there is none. */
static struct lease_partition *next_partition(struct lease_poll *poll, uint64_t now_ns)
{
    const struct lease_client *c = poll->client;
    struct lease_partition *best = NULL;
    struct top_ranks top = {0};
    for (uint64_t i = 0; i < c->logs.count; i++) {
        struct lease_partition *p = c->partitions[(c->next_partition + i) % c->logs.count];
        if (!is_candidate(poll, p, now_ns))
            continue;
        unsigned rank = log_head_rank(&p->head, poll->levels, poll->start_ns);
        if (rank > 1 && env_sabotaged(env_of(poll), SABOTAGE_OFFER_PRIORITY_IGNORED))
            rank = 1;
        if (best == NULL || rank > top.best)
            best = p;
        top_ranks_add(&top, rank);
    }
    poll->min_rank = top.second;
    return best;
}

static bool can_gather_more(const struct lease_poll *poll, uint64_t now_ns)
{
    return !poll->is_alone && poll->messages < poll->req->max_messages && poll->bytes < poll->max_bytes &&
           now_ns < poll->gather_until_ns && fair_hold_admits(&poll->read_ahead, 0);
}

static void on_wait_over(struct env_timer *timer)
{
    wake(container_of(timer, struct lease_poll, timer));
}

static void sleep_until(struct lease_poll *poll, uint64_t until_ns, enum poll_state state)
{
    env_timer_start(env_of(poll), &poll->timer, until_ns - env_now_ns(env_of(poll)), on_wait_over);
    sm_move(&poll->state, state);
}

/* An empty result means that every partition was empty, so it waits for those without a leader, and for
 * those whose records are delayed in the bucket or unreadable. */
static void wait_or_finish(struct lease_poll *poll, uint64_t now_ns)
{
    bool has_visited_all = true;
    int stall_error = 0;
    for (uint32_t i = 0; i < poll->partition_count; i++) {
        has_visited_all &= poll->has_visited[i];
        if (stall_error == 0)
            stall_error = poll->client->partitions[i]->stall_error;
    }
    uint64_t until_ns = poll->requested_until_ns;
    if (!has_visited_all)
        until_ns = max_u64(until_ns, poll->start_ns + LEASE_LEADER_TIMEOUT_MS * NS_PER_MS);
    else if (stall_error != 0)
        until_ns = max_u64(until_ns, poll->start_ns + STALL_WAIT_MS * NS_PER_MS);
    const bool is_extended = until_ns > poll->wait_until_ns;
    poll->wait_until_ns = until_ns;
    if (now_ns >= until_ns)
        finish(poll, has_visited_all ? stall_error : ERR_LEADER_NOT_AVAILABLE);
    else if (is_extended) /* Its takes may not have left it in the lines. */
        wake(poll);
    else
        sleep_until(poll, until_ns, POLL_WAITING);
}

/* Makes the poll start again when the quota allows it. Returns false if that would be too late. */
static bool await_quota(struct lease_poll *poll, uint64_t now_ns)
{
    uint64_t delay_ns = session_turn_ms(&poll->session, QUOTA_FETCH) * NS_PER_MS;
    if (delay_ns == 0)
        return true;
    return_messages(poll);
    waits_withdraw(poll->waits);
    memset(poll->has_visited, 0, poll->partition_count * sizeof poll->has_visited[0]);
    poll->start_ns = min_u64(now_ns + delay_ns, poll->quota_deadline_ns);
    return now_ns < poll->quota_deadline_ns;
}

static void on_advance(struct env_task *task)
{
    struct lease_poll *poll = container_of(task, struct lease_poll, advance);
    uint64_t now_ns = env_now_ns(env_of(poll));
    bool needs_turn = poll->messages > 0 ? session_is_overdrawn(&poll->session)
                                         : now_ns >= poll->start_ns && next_partition(poll, now_ns) != NULL;
    if (poll->status == 0 && needs_turn && !await_quota(poll, now_ns)) {
        poll->status = ERR_OVERLOADED;
        poll->overload = "the client has exceeded its fetch quota; receive less, or raise the quota";
    }
    struct lease_partition *p = next_partition(poll, now_ns);
    if (poll->status != 0 || (poll->messages > 0 && (p == NULL || !can_gather_more(poll, now_ns))))
        finish(poll, poll->status);
    else if (now_ns < poll->start_ns)
        sleep_until(poll, poll->start_ns, POLL_DELAYED);
    else if (p != NULL)
        send_take(poll, p,
                  poll->messages > 0 ? poll->gather_until_ns - now_ns : LEASE_LEADER_TIMEOUT_MS * NS_PER_MS);
    else
        wait_or_finish(poll, now_ns);
}

/* ---- events ---- */

void polls_offered(struct lease_poll *poll)
{
    if (sm_is(&poll->state, POLL_WAITING))
        wake(poll);
}

void polls_connected(struct lease_partition *p)
{
    LIST_FOR_EACH (node, &p->client->polls)
        polls_offered(LIST_ITEM(node, struct lease_poll, node));
}

void polls_disconnected(struct lease_partition *p)
{
    LIST_FOR_EACH (node, &p->client->polls) {
        struct lease_poll *poll = LIST_ITEM(node, struct lease_poll, node);
        if (poll->taking_from == p) {
            withdraw_take(poll);
            wake(poll);
        }
    }
}

void polls_check_access(struct lease_client *c)
{
    LIST_FOR_EACH (node, &c->polls) {
        struct lease_poll *poll = LIST_ITEM(node, struct lease_poll, node);
        int status = lease_check_access(&poll->session, c->queue_id);
        if (status != 0)
            fail_soon(poll, status);
    }
}

void polls_fail(struct lease_client *c, int status)
{
    while (!list_empty(&c->polls))
        finish(LIST_ITEM(list_first(&c->polls), struct lease_poll, node), status);
}

void polls_each(struct queue_router *r, uint64_t queue_id,
                void (*each)(void *data, const struct taker *taker), void *data)
{
    struct lease_client *c;
    HASH_FIND(hh, r->lease_clients, &queue_id, sizeof queue_id, c);
    if (c == NULL)
        return;
    LIST_FOR_EACH (node, &c->polls) {
        const struct taker taker = taker_of(LIST_ITEM(node, struct lease_poll, node));
        each(data, &taker);
    }
}

/* ---- the interface ---- */

/* Only its deadline ends a lease whose client has disappeared, so every lease has one. */
static uint64_t lease_ms_of(const struct queue_router *r, const struct lease_receive *req)
{
    if (req->lease_ms != LEASE_FROM_SETTINGS)
        return (uint64_t)req->lease_ms;
    const struct queue_meta *q = metadata_queue_by_id(router_metadata(r), req->queue_id);
    bool is_allowed =
        q->settings.lease_ms < LEASE_MAX_MS || (q->management.rules & RULE_ALLOWS_LONG_LEASES) != 0;
    return q->settings.lease_ms > 0 && is_allowed ? (uint64_t)q->settings.lease_ms : LEASE_MAX_MS;
}

static size_t max_bytes_of(const struct session *session, const struct lease_receive *req)
{
    size_t quota = session_fetch_limit(session);
    if (quota == 0)
        return 1;
    return quota < req->max_bytes ? quota : req->max_bytes;
}

static int start_poll(const struct session *session, struct lease_receive *req)
{
    struct queue_router *r = session->service->queue_router;
    if (req->max_messages == 0 || req->max_messages > LEASE_BATCH_MAX || req->max_bytes == 0 ||
        req->lease_ms < LEASE_FROM_SETTINGS || req->lease_ms > LEASE_MAX_MS)
        return ERR_INVALID_ARGUMENT;
    int status = lease_check_access(session, req->queue_id);
    if (status != 0)
        return status;
    /* The leader rejects a take too, but a poll of an empty queue may send none. */
    const struct queue_meta *q = metadata_queue_by_id(router_metadata(r), req->queue_id);
    if (q != NULL && q->settings.key_affinity != KEY_AFFINITY_NONE)
        return ERR_UNSUPPORTED;
    struct fair_hold slot = {0};
    if (!session_take(session, POOL_RECEIVES, 1, &slot)) {
        req->message = session_pool_message(session, POOL_RECEIVES);
        return ERR_OVERLOADED;
    }
    struct lease_client *c = lease_client_of(r, req->queue_id);
    struct fair_hold memory = {0}; /* The slot covers the first partition. */
    if (req->wait_ms > 0 && c->logs.count > 1 &&
        !session_take(session, POOL_CLIENT_STATE_BYTES, (uint64_t)(c->logs.count - 1) * WAITER_BYTES,
                      &memory)) {
        fair_hold_close(&slot);
        req->message = session_pool_message(session, POOL_CLIENT_STATE_BYTES);
        return ERR_OVERLOADED;
    }

    struct lease_poll *poll = memory_zalloc(sizeof *poll + c->logs.count * sizeof poll->has_visited[0]);
    uint64_t now_ns = env_now_ns(r->env);
    poll->client = c;
    poll->req = req;
    poll->session = *session;
    poll->slot = slot;
    poll->memory = memory;
    fair_hold_open(&poll->read_ahead, sessions_pool(session->sessions, POOL_DELIVERY_BYTES),
                   session_pool_user(session));
    poll->start_ns = now_ns + session_charge(session, QUOTA_FETCH, 0) * NS_PER_MS;
    poll->wait_until_ns = now_ns + (req->wait_ms < UINT32_MAX ? req->wait_ms : UINT32_MAX) * NS_PER_MS;
    poll->requested_until_ns = poll->wait_until_ns;
    poll->quota_deadline_ns = max_u64(poll->wait_until_ns, now_ns + QUOTA_WAIT_MAX_MS * NS_PER_MS);
    poll->lease_ms = lease_ms_of(r, req);
    poll->max_bytes = max_bytes_of(session, req);
    poll->gate =
        worker_gate_create(c, &poll->session, req, poll->lease_ms, poll->wait_until_ns, on_gate, poll);
    poll->levels = q != NULL && q->settings.priorities > 1 ? (unsigned)q->settings.priorities : 1;
    poll->waits = req->repeats && c->repeated != NULL ? c->repeated : waits_create(c);
    if (poll->waits == c->repeated)
        c->repeated = NULL;
    poll->waits->poll = poll;
    if (poll->start_ns > now_ns)
        waits_withdraw(poll->waits);
    sm_init(&poll->state, &poll_type);
    poll->partition_count = c->logs.count;
    list_init(&poll->runs);
    list_push(&c->polls, &poll->node);
    r->poll_count++;
    req->poll = poll;
    async_watch_begin(r->env, poll);
    req->count = 0;
    req->granted_lease_ms = poll->lease_ms;
    req->remaining = req->undelivered = 0;
    wake(poll);
    return 0;
}

int lease_receive(const struct session *session, struct lease_receive *req)
{
    int status = start_poll(session, req);
    if (status != 0 && status != ERR_OVERLOADED)
        req->message = lease_error_text(session->service, status);
    return status;
}

void lease_receive_stop(struct lease_receive *req)
{
    destroy_poll(req->poll);
}
