/* A source pushes messages to one client. It is a receiver, a stream reader or a browser. Each kind has its
 * own options and callbacks, and all are controlled through this interface.
 *
 * Each call takes effect immediately. Callbacks never run from inside one, and may call any function of the
 * service, including source_close.
 *
 * A source charges its user for its own and its frontend's state, for its unsettled deliveries, and for the
 * messages that it keeps beyond the loop iteration in which they arrive. Above the user's share, it drops
 * those messages, and reads them again when it can deliver them (decision 26). */
#ifndef SERVICE_QUEUES_CONSUME_SOURCE_H
#define SERVICE_QUEUES_CONSUME_SOURCE_H

#include "node/env/async.h"
#include "node/security/fair_pool.h"
#include "node/service/service.h"
#include "proto/queue/settings.h"

/* The fields are read-only for the owner. */
struct message_source {
    const struct source_type *type;
    struct env *env;
    void *data;      /* For the callbacks. */
    bool has_credit; /* From the options: the owner limits the deliveries with source_set_credit. */
    bool is_paused;
    uint32_t credit;             /* During `deliver`, that message has used its credit. */
    void (*drained)(void *data); /* NULL without a drain. */

    /* Open after source_admit. `memory` counts the state, and `read_ahead` the kept messages. */
    struct fair_hold slot, memory, read_ahead, unsettled;
    struct env_timer memory_check;
};

/* A request for source_close or for an operation of receiver.h. It completes even if the source is closed
 * meanwhile, and only that ends it early. */
struct source_req {
    ASYNC_HEADER;

    /* Results of receiver_poll: the messages delivered, and the ready ones that remain. */
    uint32_t delivered;
    uint64_t remaining;

    void (*cb)(struct source_req *req, int status); /* This field and the following ones are private. */
    struct list node;
    int kind;
    uint64_t position;
};
typedef void (*source_cb)(struct source_req *req, int status);

/* Sets the number of further messages that a source with `has_credit` may deliver, however many are settled.
 * It starts at 0. Messages that were leased beyond it return to the queue. */
void source_set_credit(struct message_source *s, uint32_t messages);
/* Stops or resumes the deliveries, for example while the socket is full. The credit stays. */
void source_pause(struct message_source *s, bool paused);
/* Makes a source with `has_credit` deliver the messages that are ready now, within the credit, then set the
 * credit to 0 and call `drained`. It waits for partitions without a leader, and for a pause that holds
 * messages back, but not for settlements. A further call continues the pending drain. NULL stops it, as do an
 * error and source_close. */
void source_drain(struct message_source *s, void (*drained)(void *data));
/* Reports the outcome of a delivery, which frees its part of the prefetch. Only a receiver applies the
 * outcome to the message, and can return an error of receiver_settle. */
int source_settle(struct message_source *s, struct message_ref ref, enum message_outcome outcome);
/* Ends the source's callbacks, frees it, and calls back when its settlements are committed (receiver_close).
 * `req` and `cb` may be NULL. */
void source_close(struct message_source *s, struct source_req *req, source_cb cb);

/* ---- for the module that implements a source ---- */

struct source_type {
    void (*wake)(struct message_source *s); /* Schedules the work that a change of the fields has made due. */
    void (*begin_drain)(struct message_source *s); /* May be NULL. */
    int (*settle)(struct message_source *s, struct message_ref ref,
                  enum message_outcome outcome); /* May be NULL. */
    /* Returns true if it will call `cb`, and false if the source has nothing to commit. */
    bool (*close)(struct message_source *s, struct source_req *req, source_cb cb);
};

extern const struct async_type source_req_type;

/* Charges a new source with `state_bytes` of its own. Returns NULL, or the text for ERR_OVERLOADED, which
 * lives as long as the service. source_release must follow in both cases. */
const char *source_admit(struct message_source *s, const struct session *session, size_t state_bytes);
void source_release(struct message_source *s);
/* Charges the frontend's entries for `count` unsettled deliveries. Returns how many the source may add. After
 * 0, it is woken later to ask again. It may always have one. */
size_t source_count_unsettled(struct message_source *s, size_t count);

static inline bool source_may_deliver(const struct message_source *s)
{
    return !s->is_paused && (!s->has_credit || s->credit > 0);
}

/* Completes a pending drain if the credit is used up or the source `is_exhausted`. That may close the source.
 */
void source_advance_drain(struct message_source *s, bool is_exhausted);

#endif
