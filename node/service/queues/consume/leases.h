/* Detached leases, for protocols that have no connection to which a lease could belong. Such a lease exists
 * only in the queue's replicated state. It ends by a settlement or at its deadline, and not when a node
 * stops. Any node settles it, for any session that may read the queue (docs/internals/queues.md).
 *
 * A waiting receive takes turns with the queue's consumers, and is counted among them. But it comes and goes
 * with each request, so it neither deletes an auto-delete queue nor becomes the single active consumer.
 *
 * lease_receive and lease_settle return 0, and then call back exactly once, never from inside a call to this
 * module. Otherwise they return one of these errors, and do not call back: ERR_INVALID_ARGUMENT,
 * ERR_UNKNOWN_QUEUE, ERR_QUEUE_DENIED, ERR_QUEUE_LOCKED, ERR_OVERLOADED, ERR_SHUTTING_DOWN, or a retriable
 * error while the node's metadata is stale. */
#ifndef SERVICE_QUEUES_CONSUME_LEASES_H
#define SERVICE_QUEUES_CONSUME_LEASES_H

#include "node/service/queues/consume/receiver.h"

enum {
    LEASE_RECEIVE_MAX = 1024, /* Messages for one request of a client. */
    /* For a caller that receives continuously, and waits for the leader each time. The leader reads this many
     * records in one step. */
    LEASE_BATCH_MAX = 4096,
    LEASE_MAX_MS =
        12 * 3600 * 1000, /* It does not limit the setting or an extension of a JetStream consumer. */
    LEASE_FROM_SETTINGS = -1,
    LEASE_RECEIPT_SIZE = 56,
};

/* May call any function of the service. */
typedef void (*lease_cb)(void *data, int status);
/* Returns an explanation of an error of this module, which lives as long as the service. A failed receive has
 * its own in `message`. */
const char *lease_error_text(const struct service *s, int status);

/* ---- receiving ---- */

/* The caller keeps this in place until `done` or lease_receive_stop. */
struct lease_receive {
    uint64_t queue_id;     /* From queue_find (definitions.h). */
    uint32_t max_messages; /* 1 to LEASE_BATCH_MAX. The result can have fewer although more are ready. */
    /* Positive. The result ends with the encoded record that reaches this size. Each partition contributes at
     * most about 1 MiB. */
    size_t max_bytes;
    uint64_t wait_ms; /* Limit on the wait for the first message. More than 49 days count as 49. */
    int64_t lease_ms; /* 0 to LEASE_MAX_MS, or LEASE_FROM_SETTINGS. */
    /* With order by key, the result may have consecutive messages of one key. No message of that key is
     * leased again until all of these leases have ended. */
    bool takes_key_runs;
    bool isolates_attempts; /* As in struct receiver_options. */
    /* Each message that `deliver` accepts is acknowledged. If the queue can have a reader (decision 47), the
     * receive then waits for no commit. */
    bool settles_on_delivery;
    /* The leases are visibility timeouts of SQS. Such a lease can be extended after its end, and does not
     * keep another such receive from the earlier messages of its key. */
    bool is_visibility;
    /* If not 0, a client's unique id for this request and its retries at any node. A partition renews and
     * delivers the attempt's unchanged leases again, if it has any. These leases never return uncounted,
     * because a retry may have delivered them. */
    uint64_t attempt;
    /* If not NULL, the client's name for itself. Among the user's receives with this name, at any node, a
     * last attempt is then alone with `isolates_attempts` (worker_gate.h). */
    const char *worker;
    /* The caller wants `max_messages` in all, and normally starts this request again from `done`. The receive
     * then keeps its turn, and its share of the messages that arrive while it waits for a commit. */
    bool repeats;
    const char *client_id; /* If not NULL, operators see it instead of the session's. */

    void *data;
    /* Runs for each message, immediately before a `done` without an error. If it returns false, this message
     * and the following ones return to the queue uncounted. It must not stop its own request. */
    bool (*deliver)(void *data, const struct delivery *delivery);
    /* Reports 0, also without messages; ERR_LEADER_NOT_AVAILABLE if there is no message and a partition has
     * not responded for 10 seconds; ERR_REMOTE_UNAVAILABLE if there is none and a partition has waited for
     * the bucket for 5, or ERR_CORRUPT if it waits for lost records; or one of the errors above, for example
     * after the queue's deletion. */
    lease_cb done;
    const char *message; /* Explains an error of lease_receive or `done`, and lives as long as the service. */

    /* These results are set before the first `deliver`: the messages that it will be offered, and the ready
     * ones that remain according to the last response of each partition to this node. */
    uint32_t count;
    uint64_t remaining;
    uint64_t undelivered; /* Those of both that have never been delivered before. */
    uint64_t granted_lease_ms;
    int64_t max_attempts; /* The queue's setting. */
    /* In a queue of one partition, and without `attempt`: its total of deliveries, including these. */
    uint64_t delivered;

    struct lease_poll *poll; /* Private. */
};

/* Copies the session, waits out the delay of its fetch quota, and charges the delivered bytes. */
int lease_receive(const struct session *session, struct lease_receive *req);
/* Ends a pending request without a callback. Its messages return to the queue uncounted, unless their
 * leases have already expired. */
void lease_receive_stop(struct lease_receive *req);

/* ---- settling ---- */

struct lease_ref {
    uint64_t queue_id;
    struct message_ref message;
};

/* Converts a queue's id to the form that a client's receipt must have, or back. The form changes with each
 * restore, because delivery numbers go back, and an earlier receipt would end another holder's lease. */
uint64_t lease_scramble_queue_id(const struct service *s, uint64_t queue_id);
/* A receipt is a reference as text, of hexadecimal digits and hyphens. It is not a secret. */
void lease_receipt_format(struct lease_ref ref, char receipt[LEASE_RECEIPT_SIZE]);
/* Returns false if the text is not a receipt. */
bool lease_receipt_parse(const char *receipt, struct lease_ref *ref);

struct lease_settlement {
    struct lease_ref ref;
    enum message_outcome outcome; /* Not OUTCOME_UNSENT. */
    /* The back-off, or the new duration of the lease up to LEASE_MAX_MS. LEASE_FROM_SETTINGS selects the
     * queue's back-off, or the lease's last duration. */
    int64_t delay_ms;
    const char *error; /* May be NULL. */
    /* If true, OUTCOME_DONE and OUTCOME_EXTEND also apply after further deliveries, unless a consumer holds
     * the message or the queue is ordered by key. */
    bool covers_later_deliveries;
    /* If true, OUTCOME_RETRY and OUTCOME_DEAD do so too, and also apply after the lease's end. */
    bool covers_ended_leases;
    /* If true, OUTCOME_DONE and OUTCOME_DEAD also acknowledge all delivered messages with lower offsets,
     * except those that a consumer holds. */
    bool covers_earlier_messages;
    uint64_t sequence; /* For the advisory of OUTCOME_DEAD: the consumer sequence of the delivery, or 0. */
    /* Unless it is NULL, it is set before `done` reports 0: to the time since the message's lease or back-off
     * has last begun, or to -1 if the message was no longer awaiting a settlement. */
    int64_t *held_ms;
    /* The node itself settles a message that it has just delivered. No client could repeat that, so a full
     * pool does not reject it. The queue's limit on open messages bounds such settlements. */
    bool completes_delivery;
    /* If true, an ended lease is ERR_LEASE_LOST even if an attempt of this settlement may have ended it. */
    bool may_be_late;
    /* If not 0, the `deadline_ms` of the delivery. The settlement then succeeds only if it takes effect, or
     * if the lease has ended before that time, which sets `*is_repeated`. OUTCOME_EXTEND never shortens the
     * lease. */
    int64_t deadline_ms;
    bool *is_repeated;
};

/* Copies the settlement. A node's settlements for one partition take effect in the order of the calls, and
 * those of one loop iteration share a frame. `done` may be NULL. It cannot be canceled, and reports:
 *
 *   0                    The outcome is committed. OUTCOME_DONE also succeeds after the lease's end unless
 *                        the message was leased again, and without an effect if it has left the queue.
 *   ERR_LEASE_LOST       The settlement has no effect.
 *   ERR_UNKNOWN_QUEUE    The queue has been deleted.
 *   ERR_TIMED_OUT        No leader has responded for 10 seconds. The node keeps trying.
 *   ERR_OUTCOME_UNKNOWN  The node stops; or the lease has ended, perhaps by an attempt whose result was lost.
 */
int lease_settle(const struct session *session, const struct lease_settlement *settlement, lease_cb done,
                 void *data);
/* Releases the leases of the user's receives with this `worker`, in all partitions. It works like
 * lease_settle, and reports the first error of any partition. */
int lease_release_worker(const struct session *session, uint64_t queue_id, const char *worker, lease_cb done,
                         void *data);

#endif
