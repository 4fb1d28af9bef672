/* Subscriptions, and the routing of a message. Routing selects all receivers before it calls the first,
 * because a receiver may end subscriptions. */
#include "node/frontend/nats/subjects/subjects.h"
#include "node/base/assert.h"
#include "node/env/env.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/frontend/nats/subjects/push_interests.h"
#include "node/frontend/nats/subjects/subjects_internal.h"
#include "node/frontend/nats/subjects/subscriber_access.h"
#include "node/session/authorize.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

static bool is_in_group(const struct interest *interest)
{
    return interest->key.group[0] != '\0';
}

static bool is_withdrawn(const struct subjects *subjects, const struct interest *interest)
{
    return interest->set == &subjects->withdrawn;
}

/* ---- subscriptions that are full ---- */

static void change_full_count(struct subjects *subjects, struct interest *interest, int change)
{
    bool was_full = interest_is_full(interest);
    interest->full_count += (uint32_t)change;
    if (was_full == interest_is_full(interest))
        return;
    subject_links_announce(subjects->links, interest);
    push_interests_note_interest(subjects, interest, false);
}

/* Only pushed messages ask, so the other subscriptions of a slow connection cause no announcements. */
static bool is_full(struct subject_subscription *subscription)
{
    struct subjects *subjects = subjects_of(subscription->session->service);
    if (list_empty(&subscription->full_node) && subscription->is_full != NULL &&
        !is_withdrawn(subjects, subscription->interest) && subscription->is_full(subscription->data)) {
        list_push(&subjects->full, &subscription->full_node);
        change_full_count(subjects, subscription->interest, 1);
    }
    return !list_empty(&subscription->full_node);
}

bool subjects_interest_is_full(struct interest *interest)
{
    if (interest->set->link != NULL)
        return interest_is_full(interest) || subject_link_is_congested(interest->set->link);
    LIST_FOR_EACH (node, &interest->subscriptions)
        if (!is_full(LIST_ITEM(node, struct subject_subscription, node)))
            return false;
    return true;
}

void subject_resume(const struct session *session)
{
    struct subjects *subjects = subjects_of(session->service);
    if (subjects == NULL)
        return;
    for (struct list *node = list_first(&subjects->full), *next; node != &subjects->full; node = next) {
        next = node->next;
        struct subject_subscription *subscription = LIST_ITEM(node, struct subject_subscription, full_node);
        if (subscription->session == session) {
            list_remove(node);
            change_full_count(subjects, subscription->interest, -1);
        }
    }
}

/* ---- subscriptions ---- */

int subject_subscribe(const struct session *session, const struct subject_subscription_options *options,
                      struct subject_subscription **subscription)
{
    struct subjects *subjects = subjects_of(session->service);
    char host[SESSION_PEER_SIZE] = "";
    struct interest_key key = {options->pattern, options->group != NULL ? options->group : "", "", "", host};
    if (authorize_is_enforced(session->sessions) && !session->is_internal) {
        key.user = session->user;
        key.roles = session->roles;
        session_peer_host(session, host);
    }
    if (!interest_key_is_valid(&key))
        return ERR_INVALID_ARGUMENT;
    int rv = subject_authorize_subscribe(session, &subjects->local, key.pattern);
    if (rv != 0)
        return rv;
    struct overlap_claim claim;
    if (!overlaps_add(&subjects->overlaps, &claim, session, key.pattern))
        return ERR_TOO_LARGE;
    bool fits = limit_admits(session->service->env, LIMIT_SUBJECT_SUBSCRIPTIONS, subjects->subscriptions + 1);
    struct interest *interest = fits ? interest_obtain(&subjects->local, &key) : NULL;
    if (interest == NULL) {
        if (fits)
            limit_reached(session->service->env, LIMIT_SUBSCRIPTION_BYTES);
        overlaps_remove(&subjects->overlaps, &claim);
        return ERR_OVERLOADED;
    }
    struct subject_subscription *added = memory_alloc(sizeof *added);
    *added = (struct subject_subscription){.interest = interest,
                                           .session = session,
                                           .claim = claim,
                                           .skips_own_session = options->skips_own_session,
                                           .data = options->data,
                                           .deliver = options->deliver,
                                           .is_full = options->is_full,
                                           .is_lagging = options->is_lagging,
                                           .consumer_deleted = options->consumer_deleted};
    /* With users, each subscription pays for its whole interest, which any one of them keeps alive. */
    size_t cost = key.user[0] != '\0' ? interest_cost(interest) : 0;
    bool is_over = interest->count == 0 &&
                   !limit_admits(session->service->env, LIMIT_SUBSCRIPTION_BYTES, subjects->local.bytes);
    if (is_over || !session_take(session, POOL_SUBSCRIPTION_BYTES, cost, &added->hold)) {
        if (interest->count == 0)
            interest_remove(interest);
        overlaps_remove(&subjects->overlaps, &added->claim);
        free(added);
        return ERR_OVERLOADED;
    }
    list_init(&added->selection);
    list_init(&added->full_node);
    list_push(&interest->subscriptions, &added->node);
    subjects->subscriptions++;
    if (interest->count++ == interest->full_count || is_in_group(interest))
        subject_links_announce(subjects->links, interest);
    push_interests_note_interest(subjects, interest, false);
    *subscription = added;
    return 0;
}

static void leave_interest(struct subjects *subjects, struct subject_subscription *subscription)
{
    struct interest *interest = subscription->interest;
    list_remove(&subscription->node);
    interest->full_count -= !list_empty(&subscription->full_node);
    list_remove(&subscription->full_node);
    interest->count--;
    if (!is_withdrawn(subjects, interest)) {
        if (interest->count == interest->full_count || is_in_group(interest))
            subject_links_announce(subjects->links, interest);
        push_interests_note_interest(subjects, interest, true);
    }
    if (interest->count == 0)
        interest_remove(interest);
}

bool subject_withdraw(struct subject_subscription *subscription)
{
    struct subjects *subjects = subjects_of(subscription->session->service);
    ASSERT(!is_withdrawn(subjects, subscription->interest));
    struct interest *withdrawn = interest_obtain(&subjects->withdrawn, &subscription->interest->key);
    if (withdrawn == NULL)
        return false;
    subject_links_outdate(subjects->links); /* Also if the interest stays, and the peers need no update. */
    leave_interest(subjects, subscription);
    subscription->interest = withdrawn;
    list_push(&withdrawn->subscriptions, &subscription->node);
    withdrawn->count++;
    return true;
}

void subject_unsubscribe(struct subject_subscription *subscription)
{
    struct subjects *subjects = subjects_of(subscription->session->service);
    leave_interest(subjects, subscription);
    list_remove(&subscription->selection);
    overlaps_remove(&subjects->overlaps, &subscription->claim);
    fair_hold_close(&subscription->hold);
    free(subscription);
    subjects->subscriptions--;
}

/* ---- routing ---- */

struct subject_route {
    struct subjects *subjects;
    struct subject_envelope envelope;
    const struct session *publisher; /* NULL unless it is a client of this node. */
    struct subject_link *from;       /* Not NULL for a message from a peer. */
    size_t candidate_count;
    struct list receivers;
};

static bool is_pushed(const struct subject_route *r)
{
    return r->envelope.queue != NULL;
}

/* Returns true if this is the publisher's node, which alone selects among the nodes. The message then cannot
 * overtake the interest in its reply. */
static bool is_at_origin(const struct subject_route *r)
{
    return r->from == NULL || r->envelope.hops % 2 == 1;
}

/* A returned message does not name its session, so it could be that of any subscription here. */
static bool accepts(const struct subject_route *r, const struct subject_subscription *subscription)
{
    return !subscription->skips_own_session ||
           (r->from == NULL ? subscription->session != r->publisher : !is_at_origin(r));
}

static void add_candidate(struct subject_route *r, struct interest *interest)
{
    struct subjects *subjects = r->subjects;
    if (r->candidate_count == subjects->candidates_capacity) {
        subjects->candidates_capacity = 2 * r->candidate_count + 8;
        subjects->candidates =
            memory_realloc(subjects->candidates, subjects->candidates_capacity * sizeof interest);
    }
    subjects->candidates[r->candidate_count++] = interest;
}

static void select_peer(const struct subject_route *r, const struct interest *interest)
{
    subject_link_select(interest->set->link, interest->key.group);
    r->subjects->has_met_lag |= env_now_ms(r->subjects->service->env) < interest->lagging_until_ms;
}

static void on_match(void *data, struct subject_trie_entry *entry)
{
    struct subject_route *r = data;
    struct interest *interest = container_of(entry, struct interest, entry);
    struct subject_link *link = interest->set->link;
    if ((link != NULL && !is_at_origin(r)) || (r->envelope.hops > 0 && !is_in_group(interest)) ||
        !subject_is_readable(r->subjects->service, &interest->key, r->envelope.address) ||
        (is_pushed(r) && !subject_queue_is_readable(r->subjects->service, &interest->key, r->envelope.queue)))
        return;
    if (is_in_group(interest)) {
        add_candidate(r, interest);
    } else if (link != NULL) {
        select_peer(r, interest);
    } else {
        LIST_FOR_EACH (node, &interest->subscriptions) {
            struct subject_subscription *subscription = LIST_ITEM(node, struct subject_subscription, node);
            if (accepts(r, subscription))
                list_push(&r->receivers, &subscription->selection);
        }
    }
}

static struct subject_subscription *next_member(const struct subject_route *r,
                                                const struct interest *interest)
{
    if (is_pushed(r))
        LIST_FOR_EACH (node, &interest->subscriptions)
            if (!is_full(LIST_ITEM(node, struct subject_subscription, node)))
                return LIST_ITEM(node, struct subject_subscription, node);
    LIST_FOR_EACH (node, &interest->subscriptions)
        if (accepts(r, LIST_ITEM(node, struct subject_subscription, node)))
            return LIST_ITEM(node, struct subject_subscription, node);
    return NULL;
}

enum rank { RANK_NONE, RANK_WITHDRAWN, RANK_STALLED_PEER, RANK_PEER, RANK_HOST };

/* A client cannot choose its core, so all cores of the host rank alike. One node sends all messages of a push
 * consumer, so it must not prefer its own members. */
static enum rank rank_of(const struct subject_route *r, struct interest *interest)
{
    if (interest->set->link == NULL && next_member(r, interest) == NULL)
        return RANK_NONE;
    if (is_withdrawn(r->subjects, interest))
        return RANK_WITHDRAWN;
    if (is_pushed(r))
        return subjects_interest_is_full(interest) ? RANK_STALLED_PEER : RANK_PEER;
    if (interest->set->link == NULL)
        return RANK_HOST;
    if (subject_link_is_stalled(interest->set->link))
        return RANK_STALLED_PEER;
    return subject_link_is_sibling(interest->set->link) ? RANK_HOST : RANK_PEER;
}

/* Selects one member of a queue group. The interests of the highest rank take turns in proportion to their
 * members (smooth weighted round robin), and so do the members of one interest. Returns false if there is
 * none. */
static bool select_member(struct subject_route *r, struct interest *const *candidates, size_t count)
{
    struct interest *chosen = NULL;
    enum rank best = RANK_WITHDRAWN;
    int64_t members = 0;
    for (size_t i = 0; i < count; i++) {
        enum rank rank = rank_of(r, candidates[i]);
        best = rank > best ? rank : best;
    }
    for (size_t i = 0; i < count; i++) {
        if (rank_of(r, candidates[i]) != best)
            continue;
        members += candidates[i]->count;
        candidates[i]->credit += candidates[i]->count;
        if (chosen == NULL || candidates[i]->credit > chosen->credit)
            chosen = candidates[i];
    }
    if (chosen == NULL)
        return false;
    chosen->credit -= members;
    if (chosen->set->link != NULL) {
        select_peer(r, chosen);
        return true;
    }
    struct subject_subscription *member = next_member(r, chosen);
    list_remove(&member->node);
    list_push(&chosen->subscriptions, &member->node);
    list_push(&r->receivers, &member->selection);
    return true;
}

/* Handles a peer's message for a queue group that has no member for it. The peer gets this node's withdrawal
 * first, so it selects another node. */
static void return_to_origin(struct subject_route *r, const char *group)
{
    if (is_at_origin(r) || r->envelope.hops == SUBJECT_HOPS_MAX ||
        env_sabotaged(r->subjects->service->env, SABOTAGE_GROUP_MESSAGE_DROPPED)) {
        r->subjects->abandoned++;
        return;
    }
    r->subjects->returned++;
    subject_link_select(r->from, group);
}

static int compare_groups(const void *a, const void *b)
{
    const struct interest *const *x = a, *const *y = b;
    return strcmp((*x)->key.group, (*y)->key.group);
}

/* Returns the position after the candidates of `group`, which begin at `first` if there are any. */
static size_t find_group_end(const struct subject_route *r, size_t first, const char *group)
{
    while (first < r->candidate_count && strcmp(r->subjects->candidates[first]->key.group, group) == 0)
        first++;
    return first;
}

/* Serves the groups that a peer's message names. */
static void select_named_members(struct subject_route *r)
{
    struct interest **candidates = r->subjects->candidates;
    size_t first = 0;
    for (size_t at = 0; at < r->envelope.groups_size; at += strlen(r->envelope.groups + at) + 1) {
        const char *group = r->envelope.groups + at;
        while (first < r->candidate_count && strcmp(candidates[first]->key.group, group) < 0)
            first++;
        size_t end = find_group_end(r, first, group);
        if (end == first || !select_member(r, candidates + first, end - first))
            return_to_origin(r, group);
        first = end;
    }
}

/* As in NATS, the name alone identifies a queue group, whatever the patterns of its members. */
static void select_members(struct subject_route *r)
{
    struct interest **candidates = r->subjects->candidates;
    if (r->candidate_count > 1)
        qsort(candidates, r->candidate_count, sizeof candidates[0], compare_groups);
    if (r->from != NULL && !env_sabotaged(r->subjects->service->env, SABOTAGE_GROUP_SERVED_TWICE)) {
        select_named_members(r);
        return;
    }
    for (size_t first = 0, end = 0; first < r->candidate_count; first = end) {
        end = find_group_end(r, first, candidates[first]->key.group);
        select_member(r, candidates + first, end - first);
    }
}

/* Charges the receiver's fetch quota. A message cannot wait, so a receiver may run ahead of its quota by the
 * longest wait, and misses messages beyond that. Responses are exempt, because reading their records has been
 * charged. A peer's response shows only in that its subject is not its address. */
static bool admit_delivery(const struct subject_route *r, const struct session *receiver)
{
    const struct subject_message *m = &r->envelope.message;
    if (is_pushed(r))
        return true;
    if (r->from != NULL ? strcmp(m->subject, r->envelope.address) != 0 : r->publisher == NULL)
        return true;
    if (session_fetch_limit(receiver) == SIZE_MAX)
        return true;
    if (session_charge(receiver, QUOTA_FETCH, 0) == QUOTA_WAIT_MAX_MS)
        return false;
    session_charge(receiver, QUOTA_FETCH, strlen(m->subject) + m->size);
    return true;
}

static void check_lag(const struct subject_route *r, struct subject_subscription *receiver)
{
    bool lags = receiver->is_lagging != NULL && receiver->is_lagging(receiver->data);
    if (r->from == NULL) {
        r->subjects->has_met_lag |= lags;
    } else if ((lags || receiver->has_reported_lag) && subject_link_is_sibling(r->from)) {
        subject_link_report_lag(r->from, receiver->interest, lags);
        receiver->has_reported_lag = lags;
    }
}

bool subject_take_lag(struct service *s)
{
    bool has_met_lag = subjects_of(s)->has_met_lag;
    subjects_of(s)->has_met_lag = false;
    return has_met_lag;
}

/* Returns false if the message has no receiver. */
static bool route_message(struct subject_route *r)
{
    struct subjects *subjects = r->subjects;
    ASSERT(!subjects->is_delivering);
    list_init(&r->receivers);
    subject_trie_match(&subjects->trie, r->envelope.address, on_match, r);
    if (r->from != NULL && subjects->withdrawn.table != NULL)
        subject_trie_match(&subjects->withdrawn_trie, r->envelope.address, on_match, r);
    select_members(r);
    if (r->from != NULL)
        r->envelope.hops++; /* It now describes the copies. */
    bool is_routed = subject_links_forward(subjects->links, &r->envelope) || !list_empty(&r->receivers);
    subjects->unrouted += !is_routed;
    subjects->is_delivering = true;
    while (!list_empty(&r->receivers)) {
        struct subject_subscription *receiver =
            LIST_ITEM(list_first(&r->receivers), struct subject_subscription, selection);
        list_remove(&receiver->selection);
        if (!admit_delivery(r, receiver->session)) {
            subjects->over_quota++;
            continue;
        }
        if (is_pushed(r))
            is_full(receiver); /* Reports it to the node that delivers. */
        else
            check_lag(r, receiver);
        subjects->delivered++;
        receiver->deliver(receiver->data, &r->envelope.message);
    }
    subjects->is_delivering = false;
    return is_routed;
}

static void on_received(void *data, struct subject_link *from, const struct subject_envelope *e)
{
    route_message(&(struct subject_route){.subjects = data, .envelope = *e, .from = from});
}

int subject_publish(const struct session *session, const struct subject_message *message)
{
    struct subject_route r = {.subjects = subjects_of(session->service),
                              .envelope = {.address = message->subject, .message = *message},
                              .publisher = session};
    if (!subject_envelope_is_valid(&r.envelope) || message->size > SUBJECT_MESSAGE_MAX_BYTES)
        return ERR_INVALID_ARGUMENT;
    int rv = subject_authorize_publish(session, message->subject, message->reply);
    if (rv != 0)
        return rv;
    session_charge(session, QUOTA_PRODUCE, strlen(message->subject) + message->size);
    traffic_add(&r.subjects->published, 1, message->size);
    return route_message(&r) ? 0 : ERR_NO_ROUTE;
}

bool subjects_route(struct subjects *subjects, const struct subject_envelope *e)
{
    return subject_envelope_is_valid(e) &&
           route_message(&(struct subject_route){.subjects = subjects, .envelope = *e});
}

bool subject_respond(struct service *s, const char *inbox, const struct subject_message *message)
{
    return subjects_of(s) != NULL &&
           subjects_route(subjects_of(s), &(struct subject_envelope){.address = inbox, .message = *message});
}

void subject_show(const struct session *session, const char *address, const struct subject_message *request)
{
    struct subject_route r = {.subjects = subjects_of(session->service),
                              .envelope = {.address = address, .message = *request},
                              .publisher = session};
    if (!subject_has_subscribers(session->service, address) || !subject_envelope_is_valid(&r.envelope))
        return;
    session_charge(session, QUOTA_PRODUCE, strlen(address) + request->size);
    route_message(&r);
}

struct reader_search {
    const struct service *service;
    const char *subject;
    bool is_found;
};

static void on_possible_reader(void *data, struct subject_trie_entry *entry)
{
    struct reader_search *search = data;
    const struct interest *interest = container_of(entry, struct interest, entry);
    search->is_found =
        search->is_found || subject_is_readable(search->service, &interest->key, search->subject);
}

bool subject_has_subscribers(const struct service *s, const char *subject)
{
    struct reader_search search = {.service = s, .subject = subject};
    if (subjects_of(s) != NULL)
        subject_trie_match(&subjects_of(s)->trie, subject, on_possible_reader, &search);
    return search.is_found;
}

/* ---- waiting ---- */

bool subject_wait_for_interest(struct service *s, struct subject_wait *wait)
{
    return subject_links_wait_for_interest(subjects_of(s)->links, wait);
}

bool subject_wait_for_space(struct service *s, struct subject_wait *wait)
{
    return subject_links_wait_for_space(subjects_of(s)->links, wait);
}

void subject_wait_stop(struct subject_wait *wait)
{
    if (wait->node.next != NULL)
        list_remove(&wait->node);
}

/* ---- life cycle ---- */

static uint64_t read_usage(const void *data, enum limit_id id)
{
    const struct subjects *subjects = data;
    if (id == LIMIT_SUBJECT_OVERLAPS)
        return overlaps_most(&subjects->overlaps);
    if (id == LIMIT_SUBJECT_SUBSCRIPTIONS)
        return subjects->subscriptions;
    /* The pool counts only the subscriptions of users. */
    return max_u64(subjects->local.bytes,
                   sessions_pool(&subjects->service->sessions, POOL_SUBSCRIPTION_BYTES)->used);
}

static double read_subscriptions(void *data)
{
    const struct subjects *subjects = data;
    return subjects->subscriptions;
}

static void advise(struct service *s, const char *subject, const unsigned char *body, size_t size)
{
    subject_respond(s, subject, &(struct subject_message){subject, .data = body, .size = size});
}

void subjects_open(struct service *s)
{
    struct subjects *subjects = memory_zalloc(sizeof *subjects);
    struct metric *m = subjects->metrics;
    subjects->service = s;
    subjects->bus = (struct subject_bus){.advise = advise, .queues_changed = push_interests_review};
    s->extensions.subjects = &subjects->bus;
    list_init(&subjects->full);
    subjects->local.trie = &subjects->trie;
    subjects->withdrawn.trie = &subjects->withdrawn_trie;
    subjects->local.reservations = inbox_reservations_create(&s->sessions);
    subjects->links = subject_links_create(s, &subjects->local, on_received, subjects);
    limit_watch(s->env, LIMIT_SUBJECT_OVERLAPS, read_usage, subjects);
    limit_watch(s->env, LIMIT_SUBJECT_SUBSCRIPTIONS, read_usage, subjects);
    limit_watch(s->env, LIMIT_SUBSCRIPTION_BYTES, read_usage, subjects);
    metrics_add_gauge(s->metrics, &m[0], "flotilla_subject_subscriptions",
                      "Subscriptions to subjects on this node.", "", read_subscriptions, subjects);
    metrics_add_counter(s->metrics, &m[1], "flotilla_subject_published_total",
                        "Messages that clients published to subjects.", "", &subjects->published.records);
    metrics_add_counter(s->metrics, &m[2], "flotilla_subject_published_bytes_total",
                        "Bytes that clients published to subjects.", "", &subjects->published.bytes);
    metrics_add_counter(s->metrics, &m[3], "flotilla_subject_delivered_total",
                        "Subject messages passed to this node's subscriptions.", "", &subjects->delivered);
    metrics_add_counter(s->metrics, &m[4], "flotilla_subject_unrouted_total",
                        "Subject messages that found no subscription.", "", &subjects->unrouted);
    metrics_add_counter(s->metrics, &m[5], "flotilla_subject_over_quota_total",
                        "Subject messages that a subscription missed because of its fetch quota.", "",
                        &subjects->over_quota);
    metrics_add_counter(s->metrics, &m[6], "flotilla_subject_group_returned_total",
                        "Messages for a queue group that were returned to select another member.", "",
                        &subjects->returned);
    metrics_add_counter(s->metrics, &m[7], "flotilla_subject_group_abandoned_total",
                        "Messages for a queue group that were lost because its members had left.", "",
                        &subjects->abandoned);
}

void subjects_close(struct service *s)
{
    struct subjects *subjects = subjects_of(s);
    if (subjects == NULL)
        return;
    push_interests_observe(s, NULL, NULL);
    ASSERT(subjects->subscriptions == 0);
    subject_links_destroy(subjects->links);
    inbox_reservations_destroy(subjects->local.reservations);
    for (size_t i = 0; i < sizeof subjects->metrics / sizeof subjects->metrics[0]; i++)
        metrics_remove(&subjects->metrics[i]);
    limit_unwatch(s->env, subjects);
    overlaps_close(&subjects->overlaps);
    free(subjects->candidates);
    free(subjects);
    s->extensions.subjects = NULL;
}
