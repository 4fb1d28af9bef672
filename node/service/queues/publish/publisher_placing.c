/* Places a publisher's messages (placement.h), and adds them to the appenders of their queue logs.
 *
 * A message is held, with the publisher's later messages, while it needs one of these: a routing lease
 * (routing_lease.h), a catch-up with the metadata log because its exchange or topic is unknown, the creation
 * of an inbox, a dead-letter queue or a held queue, a check of its contract (publish_check.h) and its
 * idempotency key (publisher_keys.c), a turn (pace.h), the claim of its id at a FIFO topic (fifo_claim.h), or
 * memory for its copies. A publisher has at most one such wait. All but the last two serve many messages. */
#include "node/base/assert.h"
#include "node/cluster/queue_changes.h"
#include "node/cluster/role/role.h"
#include "node/env/sabotage.h"
#include "node/queue/routing/declined.h"
#include "node/service/forwarding.h"
#include "node/service/queue_router/declines.h"
#include "node/service/queues/publish/fan_out.h"
#include "node/service/queues/publish/fifo_claim.h"
#include "node/service/queues/publish/publisher_internal.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum {
    /* One check takes held messages until their number plus that of their targets reaches this limit. */
    CHECK_WORK_MAX = 2048,
    DECLINE_BYTES = 32, /* The memory of a message that waits to be counted. */
    /* Costs as in pace.h. The time slices of the connections cover ordinary messages. */
    TARGET_COST = 1000,
    DECLINE_COST = 200,
    ORDINARY_COST = 4000,
    UNPAID_COST_MAX = 100 * 1000,
};

bool publisher_is_waiting(const struct publisher *p)
{
    return p->catch_up_sequence != 0 || p->inbox_sequence != 0 || routing_wait_is_pending(&p->lease_wait) ||
           !publish_check_is_empty(&p->check) || pace_is_waiting(&p->pace) || p->claim != NULL ||
           p->copies_wait.message != NULL || p->pending_locations > 0;
}

void publisher_stop_message_waits(struct publisher *p)
{
    if (p->claim != NULL)
        fifo_claim_destroy(p->claim, false);
    p->claim = NULL;
    if (p->copies_wait.message != NULL)
        publisher_stop_copies_wait(p);
}

static void clear_inbox_errors(struct publisher *p)
{
    if (p->inbox_errors.count == 0)
        return;
    size_t cursor = 0;
    for (char *text; (text = id_map_next(&p->inbox_errors, &cursor)) != NULL;)
        free(text);
    id_map_close(&p->inbox_errors);
    p->inbox_errors = (struct id_map){0};
}

void publisher_stop_waits(struct publisher *p)
{
    routing_wait_stop(&p->lease_wait);
    pace_stop(p->router->env, &p->pace);
    publisher_stop_message_waits(p);
    clear_inbox_errors(p);
}

/* ---- placing ---- */

static void count(struct publisher_message *m, const struct placement *placement)
{
    placer_count(m->router->placer, placement);
    for (size_t i = 0; i < placement->decline_count; i++)
        m->open_appends += declines_add(m->router, placement->declines[i].queue_id, 1,
                                        placement->declines[i].is_kept, &m->append);
}

static enum without_queue without_queue_of(const struct publication *pub)
{
    if (!pub->is_mandatory)
        return WITHOUT_QUEUE_DROP;
    return pub->keeps_copy ? WITHOUT_QUEUE_RETURN : WITHOUT_QUEUE_FAIL;
}

static void note_target(struct publisher_message *m, const struct publication *pub,
                        const struct placement *placement)
{
    m->target.is_topic = pub->topic.name != NULL;
    m->target.may_decline = placement_allows_declines(placement);
    m->target.needs_queue = placement->needs_queue;
    m->target.is_publish_subscribe = placement->is_publish_subscribe;
    m->target.is_one_log = placement->target_count == 1 && placement->decline_count == 0;
    if (m->target.is_one_log) {
        m->target.partition = placement->targets[0].partition;
        m->target.first_offset = placement->targets[0].first_offset;
    }
}

static void store(struct publisher_message *m, const struct publication *pub,
                  const struct placement *placement)
{
    const struct publisher *owner = m->publisher;
    if (owner->divert != NULL) {
        if (!owner->is_destroyed)
            owner->divert(owner->options.data, m->sequence, placement);
        return;
    }
    if (placement->is_reply) {
        replies_send(m->router, owner->session->user, pub->routing_key, &placement->record);
        return;
    }

    note_target(m, pub, placement);
    m->letter_append.fingerprint = m->append.fingerprint;
    m->without_queue = without_queue_of(pub);
    m->open_appends = (uint32_t)placement->target_count;
    m->queues_left = (uint32_t)(placement->target_count - placement->letter_count);
    publisher_message_charge(m, placement->size * placement->target_count + placement->envelope_bytes +
                                    DECLINE_BYTES * placement->decline_count);
    if (!m->outcome.is_duplicate)
        count(m, placement);

    for (size_t i = 0; i < placement->target_count; i++) {
        if (m->claim_role == CLAIM_REPEATED && placement->targets[i].dedup_window_ms == 0) {
            m->publisher->has_omitted_copy = true;
            m->open_appends--;
            continue;
        }
        size_t size;
        const struct record *copy =
            placer_copy_for(m->router->placer, placement, &placement->targets[i], &size);
        appender_add(m->router, &placement->targets[i], copy, size,
                     placement->targets[i].letter.is_letter ? &m->letter_append : &m->append);
    }
}

static bool is_missing(int status)
{
    return status == ERR_UNKNOWN_EXCHANGE || status == ERR_UNKNOWN_VHOST || status == ERR_UNKNOWN_TOPIC ||
           status == ERR_UNKNOWN_PARTITION;
}

static void on_caught_up(struct cluster_op *op);
static void on_leased(struct routing_wait *wait);
static void on_inbox_created(struct cluster_op *op);

/* Returns true if the definitions are recent enough for the message. Otherwise starts to wait for that. */
static bool may_route(struct publisher *p, const struct publisher_message *m)
{
    struct cluster *cluster = p->router->service->cluster;
    if (m->sequence > p->leased_sequence && cluster_may_route(cluster))
        p->leased_sequence = p->sent;
    if (m->sequence <= p->leased_sequence)
        return true;
    if (!publisher_is_waiting(p)) {
        p->lease_sequence = p->sent;
        cluster_await_routing(cluster, &p->lease_wait, on_leased);
    }
    return false;
}

static void catch_up(struct publisher *p)
{
    if (publisher_is_waiting(p))
        return;
    p->catch_up_sequence = p->sent;
    p->catch_up = (struct cluster_op){0};
    cluster_catch_up(p->router->service->cluster, &p->catch_up, on_caught_up);
}

/* Creates one of the logs that the placement lacks. */
static void create_inbox(struct publisher *p, const struct publisher_message *m,
                         const struct placement *placement)
{
    if (publisher_is_waiting(p))
        return;
    struct cluster *cluster = p->router->service->cluster;
    const struct queue_meta *q =
        placement->lacks_inbox != NULL ? placement->lacks_inbox : placement->lacks_keeper;
    p->inbox_sequence = m->sequence;
    p->inbox_owner =
        q != NULL ? subscriber_owner(p->session, q) : fan_out_held_queue_key(placement->lacks_held_queue);
    p->inbox_creation = (struct cluster_op){0};
    if (placement->lacks_inbox != NULL)
        cluster_add_inbox(cluster, &p->inbox_creation, q, on_inbox_created);
    else if (q != NULL)
        cluster_add_dead_letter_queue(
            cluster, &p->inbox_creation, q,
            declined_keeper(cluster_metadata(cluster), forwarding_guard_of(p->router->service), q).name,
            on_inbox_created);
    else
        fan_out_create_held_queue(p->router->service, &p->inbox_creation, p->inbox_account,
                                  placement->lacks_held_queue, on_inbox_created);
}

static void on_claimed(void *data, const struct fifo_outcome *outcome);

/* It follows all checks, so that a rejected message does not use up its id. */
static void claim(struct publisher *p, const struct publication *pub, const struct placement *placement)
{
    if (publisher_is_waiting(p))
        return;
    struct fifo_message message = {placement->admitted, placement->recipients};
    message.record.timestamp_ms = placement->record.timestamp_ms;
    p->claim = fifo_claim_start(p->session, p->vhost, pub->exchange, &message, on_claimed, p);
}

static void on_turn(struct pace *pace);

/* A publisher pays for its messages before it places further ones. Many send only one, as a call of the API
 * does. The first therefore waits while the event loop is busy, and is charged immediately. */
static bool is_first(const struct publisher_message *m)
{
    return m->sequence == 1;
}

/* Returns true if the publisher may place the message. Otherwise starts to wait for that. */
static bool pay(struct publisher *p, const struct publisher_message *m)
{
    if (p->unpaid_cost <= UNPAID_COST_MAX && !is_first(m))
        return true;
    p->pace.owner = turn_owner_of(p->session->account);
    if (publisher_is_waiting(p) || !pace_spend(p->router->env, &p->pace, p->unpaid_cost, on_turn))
        return false;
    p->unpaid_cost = 0;
    return true;
}

static int find_placement(struct publisher *p, const struct publisher_message *m,
                          const struct publication *pub, struct placement *placement)
{
    const struct placement_history history = {m->claim_role != CLAIM_NONE ? &m->recipients : NULL, m->verdict,
                                              &p->inbox_errors, p->options.is_transactional};
    int status = placer_place(p->router->placer, p->session, &p->rights, p->vhost, pub, &history, placement);
    placement->is_mandatory = pub->is_mandatory;
    uint64_t cost = placement->routing_cost + placement->envelope_bytes / 2 +
                    placement->decline_count * DECLINE_COST +
                    placement->target_count * (TARGET_COST + placement->size / 2);
    const bool is_costly = cost > ORDINARY_COST + placement->size / 2;
    if (is_costly && is_first(m))
        pace_charge(p->router->env, cost);
    else if (is_costly)
        p->unpaid_cost += cost;
    return status;
}

/* Stores or fails the message. If it must wait first, it starts that wait and returns false. */
static bool place(struct publisher *p, struct publisher_message *m, const struct publication *pub)
{
    if (p->router->is_stopped) {
        publisher_message_set_error(m, ERR_SHUTTING_DOWN, error_text(ERR_SHUTTING_DOWN));
        return true;
    }
    const char *rejection = cluster_write_rejection(p->router->service->cluster);
    if (rejection != NULL && !p->has_failed) {
        publisher_message_set_error(m, ERR_NOT_PRIMARY, rejection);
        p->has_failed = p->options.stops_at_error;
        return true;
    }
    if (p->has_failed) {
        publisher_message_set_error(m, ERR_CANCELED, "discarded, because an earlier message has failed");
        return true;
    }

    if (!may_route(p, m) || !pay(p, m))
        return false;

    struct placement placement;
    int status = find_placement(p, m, pub, &placement);
    /* The node that has chosen the recipients may know newer definitions. */
    bool lacks_recipient = m->outcome.is_duplicate && placement.target_count - placement.letter_count <
                                                          fan_out_copy_count(&m->recipients);
    if ((is_missing(status) || lacks_recipient) && m->sequence > p->known_sequence) {
        catch_up(p);
        return false;
    }
    if (status == 0 && (placement.lacks_inbox != NULL || placement.lacks_keeper != NULL ||
                        placement.lacks_held_queue != NULL)) {
        create_inbox(p, m, &placement);
        return false;
    }
    if (status == 0 && placement.contract_count > 0)
        status = verdict_apply(m->verdict, p->router->service, &placement);
    if (status == 0)
        status = publisher_apply_locations(m, pub, &placement);
    if (status == VERDICT_UNKNOWN) {
        publisher_report_soon(p);
        return false;
    }
    if (status == 0 && placement.needs_claim) {
        claim(p, pub, &placement);
        return false;
    }
    if (status == 0 && !publisher_reserve_copies(p, m, &placement))
        return false;

    if (status == ERR_NO_ROUTE && m->outcome.exchange == NULL)
        m->outcome.exchange = memory_strdup(pub->exchange);
    if (status == 0)
        store(m, pub, &placement);
    else
        publisher_message_set_error(m, status, placement.error);
    if ((status == ERR_NO_ROUTE || m->without_queue == WITHOUT_QUEUE_RETURN) && pub->is_mandatory &&
        m->copy == NULL) {
        m->copy = publication_copy(pub);
        publisher_message_charge(m, publication_size(pub));
    }
    p->has_failed = p->options.stops_at_error && status != 0 && status != ERR_NO_ROUTE &&
                    error_class_of(status) == ERROR_BAD_ARGUMENT;
    return true;
}

/* ---- held messages ---- */

static bool must_hold(const struct publisher *p)
{
    return !list_empty(&p->held) &&
           !(p->catch_up_sequence == 0 && env_sabotaged(p->router->env, SABOTAGE_CHECK_OVERTAKEN));
}

void publisher_place(struct publisher *p, struct publisher_message *m, const struct publication *pub)
{
    if (!must_hold(p) && place(p, m, pub)) {
        publisher_message_end_placing(m);
        return;
    }

    m->copy = publication_copy(pub);
    publisher_message_charge(m, publication_size(pub));
    list_push(&p->held, &m->held_node);
    sm_move(&m->state, PUBLISH_HELD);
}

static void set_verdict(struct publisher_message *m, struct verdict *verdict)
{
    free(m->verdict);
    m->verdict = verdict;
}

void publisher_place_held(struct publisher *p)
{
    publisher_report_soon(p);
    while (!list_empty(&p->held)) {
        struct publisher_message *m = LIST_ITEM(list_first(&p->held), struct publisher_message, held_node);
        if (!place(p, m, m->copy))
            return;
        publisher_message_end_placing(m);
        set_verdict(m, NULL);
        if (publisher_message_is_done(m))
            publisher_message_note_done(m);
    }
}

static void on_turn(struct pace *pace)
{
    publisher_place_held(container_of(pace, struct publisher, pace));
}

static void on_caught_up(struct cluster_op *op)
{
    struct publisher *p = container_of(op, struct publisher, catch_up);
    if (op->status == 0)
        p->known_sequence = p->catch_up_sequence;
    p->catch_up_sequence = 0;
    publisher_place_held(p);
}

static void on_leased(struct routing_wait *wait)
{
    struct publisher *p = container_of(wait, struct publisher, lease_wait);
    if (p->lease_sequence > p->leased_sequence)
        p->leased_sequence = p->lease_sequence;
    publisher_place_held(p);
}

static void on_inbox_created(struct cluster_op *op)
{
    struct publisher *p = container_of(op, struct publisher, inbox_creation);
    struct publisher_message *m =
        list_empty(&p->held) ? NULL : LIST_ITEM(list_first(&p->held), struct publisher_message, held_node);
    bool is_rejected = log_creation_is_rejected(op->status) && m != NULL && m->sequence == p->inbox_sequence;
    if (is_rejected && m->copy->exchange[0] != '\0') {
        id_map_add(&p->inbox_errors, p->inbox_owner, memory_strdup(op->error->message));
    } else if (is_rejected) {
        publisher_message_set_error(m, op->status, op->error->message);
        publisher_message_end_placing(m);
    }
    p->inbox_sequence = 0;
    publisher_place_held(p);
}

static void replace_with_original(struct publisher_message *m, const struct fifo_message *original)
{
    struct publication *sent = m->copy, replaced = *sent;
    replaced.record = original->record;
    m->copy = publication_copy(&replaced);
    m->claim_role = CLAIM_OWN;
    bytes_append(&m->recipients, original->recipients.data, original->recipients.size);
    publisher_message_charge(m, m->recipients.size +
                                    (m->outcome.is_duplicate ? publication_size(&replaced) : 0));
    if (m->outcome.is_duplicate)
        set_verdict(m, NULL);
    free(sent);
}

static void on_claimed(void *data, const struct fifo_outcome *outcome)
{
    struct publisher *p = data;
    struct publisher_message *m = LIST_ITEM(list_first(&p->held), struct publisher_message, held_node);
    ASSERT(sm_is(&m->state, PUBLISH_HELD) && m->claim_role == CLAIM_NONE);

    m->outcome.is_duplicate = outcome->is_duplicate;
    if (outcome->status == 0)
        replace_with_original(m, &outcome->original);
    else if (outcome->status != ERR_NOT_READY)
        publisher_message_set_error(m, outcome->status, outcome->error);

    struct placement placement; /* Neither a helper nor a retry counts the message. */
    if (m->outcome.status != 0 && outcome->is_left && find_placement(p, m, m->copy, &placement) == 0)
        count(m, &placement);
    if (m->outcome.status != 0 || outcome->is_delivered)
        publisher_message_end_placing(m);

    if (outcome->status == 0 && !outcome->is_delivered)
        m->claim = p->claim;
    else
        fifo_claim_destroy(p->claim, false);
    p->claim = NULL;
    publisher_place_held(p);
}

static void on_decided(void *message, struct verdict *verdict)
{
    struct publisher_message *m = message;
    set_verdict(m, verdict);

    if (sm_is(&m->state, PUBLISH_ABANDONED))
        publisher_message_free(m);
    else
        sm_move(&m->state, sm_is(&m->state, PUBLISH_CHECKING) ? PUBLISH_HELD : PUBLISH_DONE);
}

static void on_check_ended(struct publish_check *check)
{
    publisher_place_held(container_of(check, struct publisher, check));
}

void publisher_check_held(struct publisher *p)
{
    size_t work = 0;
    LIST_FOR_EACH (node, &p->held) {
        struct publisher_message *m = LIST_ITEM(node, struct publisher_message, held_node);
        struct placement placement;
        int status = find_placement(p, m, m->copy, &placement);
        if (status == 0 && placement.contract_count > 0) {
            publish_check_add(&p->check, m, &placement);
            sm_move(&m->state, PUBLISH_CHECKING);
        }
        if (status == 0)
            publisher_locate_key(m, &placement);
        work += 1 + placement.target_count;
        if (work >= CHECK_WORK_MAX || p->unpaid_cost > PACE_ITERATION_COST)
            break;
    }

    if (publish_check_is_empty(&p->check)) /* The message has timed out, or the definitions have changed. */
        publisher_place_held(p);
    else
        publish_check_start(&p->check, p->session);
}

void publisher_init_placing(struct publisher *p)
{
    p->check = (struct publish_check){.decided = on_decided, .ended = on_check_ended};
    list_init(&p->copies_wait.node);
    if (!p->router->is_stopped) /* An idle node requests its lease before the first message. */
        cluster_may_route(p->router->service->cluster);
}
