/* Chooses the targets of a departure. The verdicts come from routing (node/queue/routing/route.h). This file
 * adds the rights of a source queue, the check for cycles, and the reaction to a rejection: the queue
 * declines its copy unless the message needs it (keep_last_copies), and otherwise the copy waits. A declined
 * copy goes to that queue's dead letters (keep_declined). */
#include "node/queue/move/mover_internal.h"

#include "node/base/feature_level.h"
#include "node/base/id_map.h"
#include "node/cluster/metadata/access/metadata_access.h"
#include "node/cluster/metadata/queues/policies.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/queue/routing/declined.h"
#include "node/queue/routing/held_copies.h"
#include "node/security/access_policy.h"
#include "node/security/user_tag.h"
#include "proto/error.h"
#include "proto/queue/dependencies.h"
#include "proto/queue/profile.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

enum {
    LEG_COST = 500,
    LEG_BYTES = 16, /* About the size of a leg in a state entry. */
    /* Messages without a key go to the same partition in runs of this length, which makes larger batches. */
    KEYLESS_RUN = 64,
};

struct choosing {
    struct mover *mover;
    const struct target_request *request;
    bool may_decline;
    bool may_vanish;               /* The queues of other users may decline the last copy too. */
    bool has_taker, has_own_taker; /* A queue accepts the message, and one of the source's owner does. */
    const struct queue_meta *held; /* The queue that holds the copies of the present subscription. */
};

/* `target` may be NULL. */
static void warn(struct mover *m, const struct target_request *r, enum queue_obstacle obstacle,
                 const char *target)
{
    char queue[2 * QUEUE_NAME_MAX], text[OBSTACLE_TEXT_SIZE], detail[2 * OBSTACLE_TEXT_SIZE];
    if (mover_may_warn(m))
        LOG(m->runtime->logger, LOG_WARN, "a dead letter waits", "queue=%s offset=%lld detail=%s",
            logger_quote(queue, sizeof(queue), r->source->name), (long long)r->departure->offset,
            logger_quote(detail, sizeof(detail), queue_obstacle_text(obstacle, target, text)));
}

/* ---- the rights of a source ---- */

/* The client that sent a dead letter is unknown, so only a denial for clients with TLS can apply. */
static bool denies(const struct policy_rules *rules, enum acl_operation operation)
{
    return (policy_rules_denied(rules, true) & 1u << operation) != 0;
}

static bool topic_denies(struct mover *m, const struct subscription *s)
{
    return denies(metadata_exchange(mover_metadata(m), s->vhost, s->topic)->access_rules, ACL_WRITE);
}

static bool allows_source(void *choosing, const struct queue_meta *q)
{
    const struct choosing *c = choosing;
    c->mover->unpaid_cost += policy_rules_cost(q->redrive_rules);
    return policy_rules_admit(q->redrive_rules, c->request->source->name);
}

/* A definition that names the queue is rejected, but its policies may be newer, and anybody who may write to
 * an exchange reaches its queues. The queue of an HTTP subscription sends as its topic. */
static bool permits(void *choosing, const struct queue_meta *q)
{
    struct mover *m = ((struct choosing *)choosing)->mover;
    const struct target_request *r = ((struct choosing *)choosing)->request;
    const char *topic = r->source->settings.subscription_of;
    bool is_from_topic =
        topic != NULL && r->envelope.size == 0 &&
        metadata_subscription(mover_metadata(m), r->source->vhost, topic, r->source->name) != NULL;
    m->unpaid_cost += topic != NULL ? policy_rules_cost(q->access_rules) : 0;
    return allows_source(choosing, q) && (is_from_topic || !denies(q->access_rules, ACL_WRITE)) &&
           (topic == NULL || policy_rules_admit(q->access_rules, topic));
}

/* Reports a letter that loses its subject. Returns true if the stream cannot take it, because such letters
 * share the stream's name, and the limit of that subject would delete the earlier ones. */
static bool lacks_subject_for(struct mover *m, const struct target_request *r, const struct route_target *t)
{
    char queue[2 * QUEUE_NAME_MAX], stream[2 * QUEUE_NAME_MAX];
    if (t->queue->storage != QUEUE_STREAM || message_header(&m->letter.record, HEADER_ROUTING_KEY) == NULL ||
        mover_target_of(m, t->log_id) != LETTER_TO_GUARDED_SUBJECTS)
        return false;
    if (metadata_topic_by_id(mover_metadata(m), t->queue->topic_id)->config.retention_subject_messages > 0)
        return true;
    if (mover_may_warn(m))
        LOG(m->runtime->logger, LOG_WARN, "a dead letter enters a stream without its subject",
            "queue=%s offset=%lld stream=%s", logger_quote(queue, sizeof(queue), r->source->name),
            (long long)r->departure->offset, logger_quote(stream, sizeof(stream), t->queue->name));
    return false;
}

static bool has_native_limit(const struct queue_meta *q)
{
    const struct policy_subject subject = queue_policy_subject(q);
    return queue_limit_is_native(&subject, q->policy, q->operator_policy);
}

/* Returns true unless a protocol or the user has chosen that the queue drops unroutable dead letters. */
static bool keeps_rejected(const struct metadata *m, const struct queue_meta *q)
{
    return q->settings.amqp_type == AMQP_TYPE_NONE && q->management.manager == NULL &&
           queue_setting_value(q->set, q->set_count, "dead-letter-strategy") == NULL &&
           metadata_feature_level(m) >= FEATURE_LEVEL_1_1;
}

/* Returns true if the letter waits when no queue takes it. */
static bool needs_route(const struct mover *m, const struct target_request *r)
{
    return queue_keeps_unroutable(&r->source->settings) ||
           (r->departure->reason == DEATH_DELIVERY_LIMIT && has_native_limit(r->source)) ||
           (r->departure->reason == DEATH_REJECTED && keeps_rejected(mover_metadata(m), r->source));
}

static bool readmits_exhausted(const void *choosing, const char *queue)
{
    const struct choosing *c = choosing;
    const struct queue_meta *q = metadata_queue(mover_metadata(c->mover), c->request->source->vhost, queue);
    return q == NULL || !queue_profile_of(&q->management, &q->settings).bars_exhausted || has_native_limit(q);
}

/* Returns true if the route of a dead letter does not count the queue as a target. The cluster trusts what is
 * in its own queues, and a right on all names does not cover them. */
static bool is_off_route(const struct choosing *c, const struct queue_meta *q)
{
    bool is_for_held_copies = c->held == q;
    return letter_completes_cycle(&c->mover->letter, q->name, readmits_exhausted, c) ||
           (queue_name_is_internal(q->name) && !queue_name_is_internal(c->request->source->name) &&
            !is_for_held_copies);
}

/* ---- reacting to the verdicts ---- */

static bool have_same_owner(const struct metadata *metadata, const struct queue_meta *a,
                            const struct queue_meta *b)
{
    const char *left = metadata_account(metadata, a->user), *right = metadata_account(metadata, b->user);
    return left == right || (left != NULL && right != NULL && strcmp(left, right) == 0);
}

static struct chosen_target *chosen_targets(const struct mover *m)
{
    return (struct chosen_target *)(void *)m->chosen.data;
}

static size_t chosen_count(const struct mover *m)
{
    return m->chosen.size / sizeof(struct chosen_target);
}

/* Returns true while the log's last rejection for its owner's storage quota holds. */
static bool is_over_quota(const struct mover *m, uint64_t log_id)
{
    const struct move_target *t = move_table_target(&m->ahead, log_id);
    return t != NULL && t->progress.error == ERR_STORAGE_QUOTA_EXCEEDED &&
           (t->unconfirmed_count > 0 || mover_now_ms(m) < t->progress.retry_ms);
}

/* Gives a queue that rejects the message TARGET_DECLINES, which keep_last_copies may take back. */
static void add_target(struct choosing *c, const struct route_target *routed, enum queue_obstacle obstacle,
                       const struct subscription *wrapped_for)
{
    struct mover *m = c->mover;
    const struct target_request *r = c->request;
    const struct queue_meta *q = routed->queue;
    const bool is_dead = r->departure->reason != 0, is_own = have_same_owner(mover_metadata(m), r->source, q);
    m->unpaid_cost += m->letter_cost / 4; /* The check for a cycle reads the history. */
    if (is_dead && is_off_route(c, q))
        return;
    struct chosen_target t = {q->id,
                              routed->log_id,
                              TARGET_WAITS,
                              obstacle,
                              {routed->delay_ms, routed->is_exchange_delay},
                              .wrapped_for = wrapped_for};
    if (is_dead && dead_letters_are_withheld(m->runtime->guard, r->source, q)) {
        t.obstacle = OBSTACLE_SOURCE_DENIES;
    } else if (routed->verdict == ROUTE_REJECT) {
        t.verdict = routed->rule == ROUTE_DECIDED && is_own ? TARGET_WAITS : TARGET_DECLINES;
    } else if (routed->verdict == ROUTE_WAIT) {
        m->runtime->create_inbox(m->runtime->data, q->id);
    } else if (lacks_subject_for(m, r, routed)) {
        t.verdict = TARGET_DECLINES;
        t.obstacle = OBSTACLE_TARGET_NEEDS_SUBJECT;
    } else if (!is_own && c->may_decline && is_over_quota(m, t.log_id)) {
        t.verdict = TARGET_DECLINES;
        t.obstacle = OBSTACLE_TARGET_OVER_QUOTA;
    } else {
        t.verdict = TARGET_ACCEPTS;
        c->has_taker = true;
        c->has_own_taker |= is_own;
    }
    bytes_append(&m->chosen, &t, sizeof(t));
}

/* A copy waits where a publisher would get an error. So does one for the source's owner, unless another queue
 * of that user takes the message. A last copy for a log over its quota keeps its leg, because only that finds
 * out when the quota has room. */
static void keep_last_copies(const struct choosing *c)
{
    struct mover *m = c->mover;
    for (struct chosen_target *t = chosen_targets(m); t < chosen_targets(m) + chosen_count(m); t++) {
        if (t->verdict == TARGET_ACCEPTS)
            continue;
        const struct queue_meta *q = metadata_queue_by_id(mover_metadata(m), t->queue_id);
        bool survives = have_same_owner(mover_metadata(m), c->request->source, q)
                            ? c->has_own_taker
                            : c->has_taker || c->may_vanish;
        if (!c->may_decline || !survives)
            t->verdict = t->obstacle == OBSTACLE_TARGET_OVER_QUOTA ? TARGET_ACCEPTS : TARGET_WAITS;
        if (t->verdict == TARGET_WAITS && t->obstacle != OBSTACLE_TARGET_MISSING)
            warn(m, c->request, t->obstacle, t->obstacle != OBSTACLE_SOURCE_DENIES ? q->name : NULL);
    }
}

/* ---- the limit on copies ---- */

/* The copies of a message and its advisory are recorded in one state entry, in which the names of a
 * subscription take the room of several legs. */
static uint64_t weight_of(const struct chosen_target *t)
{
    const struct subscription *s = t->wrapped_for;
    if (t->verdict == TARGET_DECLINES)
        return 0;
    return s != NULL ? 2 + (strlen(s->topic) + strlen(s->queue)) / LEG_BYTES : 1;
}

/* The weights of the copies for the queues of one account. */
struct copy_share {
    uint64_t wanted, room;
    bool owns_source;
};

/* The source's owner comes first. The others get equal parts of the rest, and leave what they do not want to
 * those who want more (max-min fairness). */
static void divide_room(struct copy_share **shares, size_t count, uint64_t room)
{
    for (size_t i = 0; i < count; i++) {
        shares[i]->room = min_u64(shares[i]->wanted, shares[i]->owns_source ? room : room / (count - i));
        room -= shares[i]->room;
    }
}

static int compare_shares(const void *left, const void *right)
{
    const struct copy_share *a = *(struct copy_share *const *)left, *b = *(struct copy_share *const *)right;
    if (a->owns_source != b->owns_source)
        return a->owns_source ? -1 : 1;
    return a->wanted != b->wanted ? (a->wanted > b->wanted) - (a->wanted < b->wanted) : (a > b) - (a < b);
}

static const char *account_of(const struct mover *m, const struct queue_meta *q)
{
    return q->user != NULL ? metadata_account(mover_metadata(m), q->user) : "";
}

/* The newest queues of each account that exceeds its share decline. */
static void share_copies(const struct choosing *c, uint64_t room)
{
    const struct mover *m = c->mover;
    struct chosen_target *targets = chosen_targets(m);
    struct copy_share *shares = memory_zalloc(chosen_count(m) * sizeof *shares);
    struct copy_share **order = memory_alloc(chosen_count(m) * sizeof *order);
    struct id_map by_account = {0};
    size_t count = 0;
    for (size_t i = 0; i < chosen_count(m); i++) {
        const struct queue_meta *q = metadata_queue_by_id(mover_metadata(m), targets[i].queue_id);
        const uint64_t tag = user_tag(account_of(m, q));
        struct copy_share *share = id_map_find(&by_account, tag);
        if (share == NULL) {
            share = order[count] = &shares[count];
            share->owns_source = have_same_owner(mover_metadata(m), c->request->source, q);
            id_map_add(&by_account, tag, share);
            count++;
        }
        share->wanted += weight_of(&targets[i]);
    }
    qsort(order, count, sizeof *order, compare_shares);
    divide_room(order, count, room);
    for (struct chosen_target *t = targets; t < targets + chosen_count(m); t++) {
        const char *account = account_of(m, metadata_queue_by_id(mover_metadata(m), t->queue_id));
        struct copy_share *share = id_map_find(&by_account, user_tag(account));
        if (weight_of(t) <= share->room) {
            share->room -= weight_of(t);
            continue;
        }
        t->verdict = TARGET_DECLINES;
        t->obstacle = OBSTACLE_ROUTE_TOO_COSTLY;
        if (limit_has_shares(m->log->env) && account[0] != '\0')
            limit_share_reached(m->log->env, LIMIT_MESSAGE_COPIES, account);
    }
    id_map_close(&by_account);
    free(order);
    free(shares);
}

static void limit_copies(const struct choosing *c)
{
    enum { ADVISORY_WEIGHT = 1 };
    const struct mover *m = c->mover;
    uint64_t weight = ADVISORY_WEIGHT;
    for (size_t i = 0; i < chosen_count(m); i++)
        weight += weight_of(&chosen_targets(m)[i]);
    if (!limit_admits(m->log->env, LIMIT_MESSAGE_COPIES, weight))
        share_copies(c, limit_value(m->log->env, LIMIT_MESSAGE_COPIES) - ADVISORY_WEIGHT);
}

/* ---- choosing ---- */

static bool is_chosen(const struct mover *m, uint64_t queue_id)
{
    for (size_t i = 0; i < chosen_count(m); i++)
        if (chosen_targets(m)[i].queue_id == queue_id)
            return true;
    return false;
}

/* Returns the verdict of a queue, which may be missing, on the walk's subscription with this index. A
 * rejection by the subscription or its topic has no rule. */
static struct route_target route_subscription(struct mover *m, struct route_request request, size_t index,
                                              const char *queue)
{
    const struct routing *walk = &m->route.walk;
    const struct subscription *s = walk->subscriptions[index];
    const struct queue_meta *q = queue != NULL ? metadata_queue(request.metadata, s->vhost, queue) : NULL;
    if (q == NULL)
        return (struct route_target){.verdict = ROUTE_REJECT};
    const bool is_undecided = index >= walk->subscription_count - walk->undecided_subscriptions;
    const struct record *copy = is_undecided || topic_denies(m, s) ? NULL : mover_notify(m, s, q);
    m->unpaid_cost += LEG_COST + chosen_count(m) + policy_rules_cost(q->access_rules);
    request.permits = allows_source; /* The queue's Policy sees the topic as the sender. */
    if (copy != NULL) {
        request.record = copy;
        request.size =
            batch_record_size_bound(copy->key_size, copy->value_size, copy->headers, copy->header_count);
    }
    struct route_target t = route_to_queue(&request, q, routing_subscription_delay_ms(walk, index));
    if (copy == NULL) {
        t.verdict = ROUTE_REJECT;
        t.rule = is_undecided ? ROUTE_DECIDED : ROUTE_NO_RULE;
    }
    return t;
}

/* As for a publish, a subscription's dead-letter queue takes what its own queue does not. A queue gets one
 * copy, in the form of the first way that leads to it. Returns false if the letter must wait. */
static bool add_subscriptions(struct choosing *c, const struct route_request *request)
{
    struct mover *m = c->mover;
    char queue[2 * QUEUE_NAME_MAX];
    for (size_t i = 0; i < m->route.walk.subscription_count; i++) {
        const struct subscription *s = m->route.walk.subscriptions[i];
        const char *name = s->queue;
        if (m->runtime->guard.stops != NULL && subscription_holds_copies(request->metadata, s)) {
            c->held = metadata_held_queue(request->metadata, s);
            if (c->held == NULL) {
                (void)route_subscription(m, *request, i, s->queue); /* The service then creates the queue. */
                return false;
            }
            name = c->held->name;
        }
        struct route_target t = route_subscription(m, *request, i, name);
        if (t.verdict == ROUTE_REJECT) {
            const struct route_target rescue = route_subscription(m, *request, i, s->dead_letter_queue);
            t = rescue.verdict != ROUTE_REJECT || t.queue == NULL ? rescue : t;
        }
        if (t.queue == NULL && mover_may_warn(m))
            LOG(m->runtime->logger, LOG_WARN,
                "dropped a subscription's message, because its queue is missing", "topic=%s queue=%s",
                s->topic, logger_quote(queue, sizeof(queue), s->queue));
        const bool has_rule = t.verdict != ROUTE_REJECT || t.rule != ROUTE_NO_RULE;
        if (t.queue != NULL && !is_chosen(m, t.queue->id))
            add_target(c, &t, has_rule ? route_rules[t.rule].obstacle : OBSTACLE_ROUTE_TO_SUBSCRIPTION,
                       s->is_raw ? NULL : s);
    }
    return true;
}

static bool is_about_form(enum queue_obstacle obstacle)
{
    return obstacle == OBSTACLE_TARGET_TOO_SMALL || obstacle == OBSTACLE_TARGET_NEEDS_KEY ||
           obstacle == OBSTACLE_TARGET_ORDERS_KEYS || obstacle == OBSTACLE_TARGET_TAKES_NO_DELAY;
}

static bool has_target_in(const struct mover *m, uint64_t log_id)
{
    for (size_t i = 0; i < chosen_count(m); i++)
        if (chosen_targets(m)[i].log_id == log_id)
            return true;
    return false;
}

/* Gives a declining target the log of its keeper. It keeps its own id, by which a wait list finds it again.
 */
static void keep_declined(const struct choosing *c, struct route_request request, struct chosen_target *t)
{
    struct mover *m = c->mover;
    const struct queue_meta *q = metadata_queue_by_id(request.metadata, t->queue_id);
    if (!declined_are_kept(q))
        return;
    m->unpaid_cost += LEG_COST + chosen_count(m);
    const struct keeper keeper = declined_keeper(request.metadata, m->runtime->guard, q);
    if (keeper.is_missing) {
        m->runtime->create_keeper(m->runtime->data, q->id);
        *t = (struct chosen_target){q->id, 0, TARGET_WAITS, .obstacle = OBSTACLE_TARGET_MISSING};
        return;
    }
    if (keeper.queue == NULL || is_chosen(m, keeper.queue->id) || is_off_route(c, keeper.queue) ||
        dead_letters_are_withheld(m->runtime->guard, c->request->source, keeper.queue))
        return;

    request.origin = FROM_DEAD_LETTER;
    request.permits = NULL;
    const struct route_target routed = route_to_queue(&request, keeper.queue, 0);
    if (routed.verdict == ROUTE_ACCEPT && !has_target_in(m, routed.log_id) &&
        !is_over_quota(m, routed.log_id))
        *t = (struct chosen_target){q->id, routed.log_id, TARGET_ACCEPTS, .wrapped_for = t->wrapped_for,
                                    .is_kept = true};
}

static uint32_t spread(void *choosing)
{
    const struct mover *m = ((struct choosing *)choosing)->mover;
    return (uint32_t)((uint64_t)m->letter.record.offset / KEYLESS_RUN + m->log->partition);
}

static enum route_origin origin_of(const struct mover *m, const struct target_request *r)
{
    if (r->departure->reason == 0)
        return FROM_REDRIVE;
    return r->target == NULL && m->letter.exchange[0] != '\0' ? FROM_DEAD_LETTER_EXCHANGE : FROM_DEAD_LETTER;
}

/* Fills `m->chosen`. Returns the obstacle that keeps the message from all targets, or OBSTACLE_NONE. */
static enum queue_obstacle choose(struct mover *m, const struct target_request *r)
{
    const struct record *letter = &m->letter.record;
    const struct queue_meta *source = r->source;
    /* The settings that take the message out may be older than the Policy, or even than the queue. */
    if (r->departure->reason != 0 && denies(source->access_rules, ACL_READ))
        return OBSTACLE_SOURCE_DENIES;
    if (r->target == NULL && r->envelope.size == 0)
        return OBSTACLE_NONE;
    struct choosing c = {.mover = m, .request = r};
    const struct route_request request = {
        .env = m->log->env,
        .metadata = mover_metadata(m),
        .origin = origin_of(m, r),
        .permits = r->departure->reason != 0 ? permits : NULL, /* A redrive has had its user's checked. */
        .spread = spread,
        .data = &c,
        .queue = r->target,
        .input = {source->vhost, m->letter.exchange, m->letter.routing_keys, m->letter.routing_key_count,
                  .record = letter},
        .record = letter,
        .size = batch_record_size_bound(letter->key_size, letter->value_size, letter->headers,
                                        letter->header_count)};
    c.may_decline = request.origin == FROM_DEAD_LETTER_EXCHANGE &&
                    !env_sabotaged(m->log->env, SABOTAGE_DECLINE_BLOCKS_MOVE);
    const struct exchange_meta *exchange =
        c.may_decline ? metadata_exchange(request.metadata, source->vhost, m->letter.exchange) : NULL;
    c.may_vanish = exchange != NULL && route_is_publish_subscribe(exchange->type) && !needs_route(m, r);
    m->route.walk.guard = m->runtime->guard;
    int status = route_message(&m->route, &request);
    m->unpaid_cost += m->route.walk.cost + m->route.count * LEG_COST;
    if (status == ERR_TOO_LARGE)
        return OBSTACLE_ROUTE_TOO_COSTLY;
    for (size_t i = 0; i < m->route.count; i++)
        add_target(&c, &m->route.targets[i], route_rules[m->route.targets[i].rule].obstacle, NULL);
    if (!add_subscriptions(&c, &request))
        return OBSTACLE_ROUTE_TO_SUBSCRIPTION;
    keep_last_copies(&c);
    for (struct chosen_target *t = chosen_targets(m); t < chosen_targets(m) + chosen_count(m); t++)
        if (t->verdict == TARGET_DECLINES && is_about_form(t->obstacle))
            keep_declined(&c, request, t);
    limit_copies(&c);
    if (m->chosen.size > 0 || r->has_copies || r->target != NULL)
        return OBSTACLE_NONE;
    return needs_route(m, r) ? OBSTACLE_ROUTE_MISSING : OBSTACLE_NONE;
}

/* ---- the interface ---- */

struct target_choice move_targets_choose(struct mover *m, const struct target_request *r)
{
    bytes_clear(&m->chosen);
    int status = mover_compose(
        m,
        (struct letter_input){.departure = r->departure, .queue = r->source->name, .envelope = &r->envelope});
    if (status != 0)
        return (struct target_choice){.result =
                                          status == RECORD_LOADING ? CHOICE_LOADING : CHOICE_RECORD_GONE};
    enum queue_obstacle obstacle = choose(m, r);
    if (obstacle == OBSTACLE_NONE)
        return (struct target_choice){
            .result = CHOICE_MADE, .targets = chosen_targets(m), .count = chosen_count(m)};
    warn(m, r, obstacle, NULL);
    return (struct target_choice){.result = CHOICE_WAITS, .obstacle = obstacle};
}

void move_targets_stop(struct mover *m)
{
    route_close(&m->route);
    bytes_close(&m->chosen);
}
