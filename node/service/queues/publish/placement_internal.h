/* What the files of placement (placement.h) share. A function that returns an int returns 0, or an error
 * that it has stored in the placer. */
#ifndef SERVICE_QUEUES_PUBLISH_PLACEMENT_INTERNAL_H
#define SERVICE_QUEUES_PUBLISH_PLACEMENT_INTERNAL_H

#include "node/queue/move/letter.h"
#include "node/queue/routing/route.h"
#include "node/service/data/due_times.h"
#include "node/service/queues/publish/placement.h"
#include <string.h>

struct placer {
    struct queue_router *router;
    struct route_result route;
    struct fan_out *fan_out;
    struct bytes headers;           /* An array of struct record_header. */
    struct bytes admitted;          /* An array of struct record_header. */
    struct bytes bcc;               /* The value of HEADER_BCC. */
    struct bytes keys;              /* An array of pointers to the routing keys. */
    struct bytes cc_text;           /* The values of HEADER_CC, each with a terminating zero. */
    struct bytes targets;           /* An array of struct append_target. */
    struct bytes contracts;         /* An array of struct contract_owner. */
    struct bytes declines, reasons; /* An array of struct decline, and the texts of that. */
    struct letter letter;           /* Of a declined copy, with `envelope` and `letter_route`. */
    unsigned char envelope[ENVELOPE_MAX];
    struct route_result letter_route;
    struct due_times converted;
    char due[24], ttl[24], delayed_until[24];
    struct record copy; /* The result of placer_copy_for, with `copy_headers`. */
    struct bytes copy_headers;
    struct error error; /* Of the last rejection or decline. */

    uint32_t sticky;
    size_t sticky_bytes;
    uint64_t sticky_ns;
};

/* The arguments and the progress of one placer_place. */
struct placement_attempt {
    struct placer *placer;
    const struct metadata *metadata;
    const struct session *session;
    struct write_rights *rights;
    const struct publication *publication;
    const struct bytes *claimed;
    const struct placement_history *history;
    struct route_request request;
    struct placement *placement;
    bool is_imported;          /* See HEADER_IMPORT. */
    int64_t exchange_delay_ms; /* Of the subscription that is being added. */
    int first_decline;         /* The error code that belongs to the placer's first reason. */
};

static inline bool is_named(const struct record_header *header, const char *name)
{
    return header->key_size == strlen(name) && memcmp(header->key, name, header->key_size) == 0;
}

/* Writes the placer's error, and returns `status`. */
__attribute__((format(printf, 3, 4))) int attempt_reject(struct placement_attempt *a, int status,
                                                         const char *format, ...);

/* ---- placement_checks.c ---- */

/* Checks the sizes and the headers, and sets `is_imported` and the placement's `admitted`. */
int attempt_check_message(struct placement_attempt *a);
/* Requires the right to write to the exchange or, for the default one, to the queues. */
int attempt_authorize_source(struct placement_attempt *a);
int attempt_authorize_topic(struct placement_attempt *a, const char *name);

/* ---- placement_targets.c, which needs the placement's record ---- */

/* The `spread` of struct route_request. */
uint32_t attempt_spread(void *attempt);
/* Works like route_explain. */
int attempt_explain(struct placement_attempt *a, const struct route_target *routed,
                    const struct topic_meta *topic);
/* Checks what a topic demands of the session, and completes the target. */
int attempt_fit_to_topic(struct placement_attempt *a, const struct topic_meta *topic,
                         struct append_target *target);
/* Adds the contract even if it returns that a check has found a violation. */
int attempt_add_contract(struct placement_attempt *a, const struct contract_owner *owner);
/* Adds the queue's target and contract, unless the verdict is a rejection. */
int attempt_add_target(struct placement_attempt *a, const struct route_target *routed);
/* Works like attempt_add_target for a queue that routing has not found. The caller has checked its policies.
 */
int attempt_add_queue(struct placement_attempt *a, const struct queue_meta *q);

/* ---- placement_subscribers.c ---- */

/* Adds a target or a decline for each queue and subscription of the placer's routing. */
int attempt_add_subscribers(struct placement_attempt *a);
/* Records that the queue declines the message, for the reason in the placer's error. */
void attempt_decline(struct placement_attempt *a, const struct queue_meta *q);
/* Writes that reason for an undecided binding, and returns an error. */
int attempt_reject_undecided(struct placement_attempt *a);
/* Returns true if the queue is the publisher's, as all are without access control. `q` may be NULL. */
bool attempt_owns(const struct placement_attempt *a, const struct queue_meta *q);
/* Applies the limit on the size of all copies. */
int attempt_limit_copies(struct placement_attempt *a);

/* ---- placement_letters.c ---- */

/* Reports that the queue of the last decline was selected, and has rejected its copy with `status`.
 * `wrapped_for` is the subscription whose envelope the copy has, or NULL. */
void attempt_owe_letter(struct placement_attempt *a, int status, const struct subscription *wrapped_for);
/* Adds the targets for those copies. Returns the error of one of the publisher's own queues if its copy would
 * be lost against the user's choice, or if the message would then be nowhere. */
int attempt_keep_declined(struct placement_attempt *a);
/* Returns the dead letter that `record` becomes in such a target. It is valid until the next call. */
const struct record *placer_letter_for(struct placer *p, const struct placement *placement,
                                       const struct append_target *target, const struct record *record);

#endif
