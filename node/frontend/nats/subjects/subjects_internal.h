/* The state that subjects.c shares with push_interests.c and the links. Internal to
 * node/frontend/nats/subjects/.
 */
#ifndef FRONTEND_NATS_SUBJECTS_SUBJECTS_INTERNAL_H
#define FRONTEND_NATS_SUBJECTS_SUBJECTS_INTERNAL_H

#include "node/frontend/nats/subjects/overlaps.h"
#include "node/frontend/nats/subjects/subject_links.h"
#include "node/session/pools.h"
#include "proto/util/memory.h"

struct subject_subscription {
    struct list node;      /* Link in interest.subscriptions. */
    struct list selection; /* Link in route.receivers. */
    struct list full_node; /* Link in subjects.full. */
    struct interest *interest;
    struct fair_hold hold;
    const struct session *session;
    struct overlap_claim claim;
    bool skips_own_session;
    bool has_reported_lag;
    void *data;
    void (*deliver)(void *data, const struct subject_message *message);
    bool (*is_full)(void *data);
    bool (*is_lagging)(void *data);
    void (*consumer_deleted)(void *data);
};

struct subjects {
    struct subject_bus bus;
    struct service *service;
    struct subject_trie trie; /* The interests of all nodes. */
    struct interest_set local;
    struct subject_trie withdrawn_trie;
    struct interest_set withdrawn; /* See subject_withdraw. The peers do not know these. */
    struct subject_links *links;
    struct push_interests *push_interests; /* NULL without an observer. */
    struct list full;            /* The subscriptions that wait for subject_resume. */
    unsigned subscriptions;
    struct overlaps overlaps;
    bool is_delivering;
    bool has_met_lag;             /* See subject_take_lag. */
    struct interest **candidates; /* The interests in queue groups that match the current message. */
    size_t candidates_capacity;
    struct traffic published;
    uint64_t delivered, unrouted, over_quota, returned, abandoned;
    struct metric metrics[8];
};

/* Returns NULL unless the module is open. */
static inline struct subjects *subjects_of(const struct service *s)
{
    return s->extensions.subjects != NULL ? container_of(s->extensions.subjects, struct subjects, bus) : NULL;
}

/* Sends the node's own message. Returns false if it is invalid or has no receiver. */
bool subjects_route(struct subjects *subjects, const struct subject_envelope *e);
/* Returns true if none of the interest's subscriptions can take a pushed message now. */
bool subjects_interest_is_full(struct interest *interest);
/* Reports a change of the interest's subscriptions or of their capacity, before the interest is removed. */
void push_interests_note_interest(struct subjects *subjects, const struct interest *interest,
                                  bool has_shrunk);
/* Reports that the definitions of queues have changed. */
void push_interests_review(struct service *s);

#endif
