/* Placement decides what becomes of one published message: it checks the message and the publisher's rights,
 * builds the record to store, and selects the queue logs. It changes nothing, so a message that fails a check
 * reaches none of its queues. The exception is a check of a *subscriber*, which is a queue that the message
 * reaches through a named exchange: that queue declines the message alone (placement_subscribers.c), and
 * its copy becomes a dead letter (placement_letters.c). */
#ifndef SERVICE_QUEUES_PUBLISH_PLACEMENT_H
#define SERVICE_QUEUES_PUBLISH_PLACEMENT_H

#include "node/base/id_map.h"
#include "node/service/queue_router/appender.h"
#include "node/service/queues/publish/publisher.h"
#include "node/service/queues/queue_contract.h"
#include "node/session/authorize.h"

enum { WRITE_RIGHTS_CACHED = 8 };

/* The last decisions about one session's right to write. It starts out zeroed. */
struct write_rights {
    struct cached_right {
        enum acl_resource resource;
        char *name;
        struct access_decision decision;
    } entries[WRITE_RIGHTS_CACHED];
    unsigned next;
    bool has_sender;
    uint64_t sender; /* As in struct routing_input. */
};
void write_rights_close(struct write_rights *rights);

/* What the publisher has learned since an earlier placement of the message. Each pointer may be NULL. */
struct placement_history {
    /* Set if the record is the original of a claim, to its `recipients`. No other subscription gets a copy.
     */
    const struct bytes *claimed;
    const struct verdict *verdict;     /* See publish_check.h. */
    const struct id_map *inbox_errors; /* Why a queue cannot get an inbox or a keeper, by subscriber_owner. */
    bool is_transactional;
};

struct decline {
    uint64_t queue_id;
    bool is_kept; /* The copy becomes a dead letter. */

    size_t reason; /* The remaining fields are private. */
    int cause;     /* The error of a direct send, or 0 if the copy must not become a dead letter. */
    const struct subscription *wrapped_for;
};

/* The pointers are valid until the placer's next use. The record's key and value point into the publication.
 */
struct placement {
    struct record admitted; /* The publication's record, without the headers that its sender may not set. */
    struct record record;
    struct record_header bcc; /* The HEADER_BCC that the copies for queues get, or zeros. */
    size_t size;              /* The record's batch_record_size_bound, with `bcc`. */
    size_t envelope_bytes; /* What the envelopes of SNS and the headers of dead letters add to all copies. */
    uint64_t routing_cost; /* As in pace.h. It is set after an error too. */
    bool is_reply, is_fanned_out, is_for_subscribers, is_publish_subscribe;
    bool needs_dedup;              /* As in struct publication. */
    bool needs_queue;              /* The publish fails if all its queues decline the message. */
    bool is_mandatory;             /* The publisher copies it from the publication. */
    struct append_target *targets; /* Each log occurs once, except for subscriptions and letters. */
    size_t target_count;
    size_t letter_count;            /* So many of the targets get the dead letter of a declined copy. */
    const struct decline *declines; /* The caller has them counted (queue_router/declines.h). */
    size_t decline_count;
    const struct session *session;
    const struct contract_owner *contracts; /* Those of the targets. The caller checks them. */
    size_t contract_count;
    const struct queue_meta
        *lacks_inbox; /* If not NULL, that queue must get one before the message is stored. */
    const struct queue_meta *lacks_keeper;       /* Likewise; see declined_keeper. */
    const struct subscription *lacks_held_queue; /* Likewise; see fan_out_create_held_queue. */
    /* If true, the message has a deduplication id for a FIFO topic, which must claim it first (fifo_claim.h).
     */
    bool needs_claim;
    struct bytes recipients; /* The subscriptions and their queues, in a format of fan_out.c. Not owned. */
    const char *error;
};

/* Returns true if a leader's decline may be no error. See also declines_may_hide. */
static inline bool placement_allows_declines(const struct placement *p)
{
    return p->is_for_subscribers && !(p->needs_queue && p->target_count == 1);
}

/* A placer holds the memory that placement reuses. */
struct placer *placer_create(struct queue_router *r);
void placer_destroy(struct placer *p);

/* Returns 0, or an error of publish_result with an explanation in `placement->error`. A message that matches
 * no queue returns ERR_NO_ROUTE. */
int placer_place(struct placer *p, const struct session *session, struct write_rights *rights,
                 const char *vhost, const struct publication *publication,
                 const struct placement_history *history, struct placement *placement);
/* Reports that the message of the last placement is being stored. */
void placer_count(struct placer *p, const struct placement *placement);
/* Returns the record to store in one of the placement's targets, and sets `size` to its
 * batch_record_size_bound. The record is valid until the next call. */
const struct record *placer_copy_for(struct placer *p, const struct placement *placement,
                                     const struct append_target *target, size_t *size);

/* Returns a number for the queue's owner, which is 0 unless that is another user than the session's. */
uint64_t subscriber_owner(const struct session *session, const struct queue_meta *q);

#endif
