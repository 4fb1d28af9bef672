/* A lease client is a node's connection to the partitions of one queue, which all requests of leases.h share.
 * It holds only pending requests, and closes when it has had none for a while.
 *
 * Takes and settlements use the same log client, so a returned message is back before the node's next take.
 */
#ifndef SERVICE_QUEUES_CONSUME_LEASE_CLIENT_H
#define SERVICE_QUEUES_CONSUME_LEASE_CLIENT_H

#include "node/base/id_map.h"
#include "node/service/queue_router/log_client.h"
#include "node/service/queue_router/queue_logs.h"
#include "node/service/queues/consume/leases.h"
#include "node/service/queues/consume/log_head.h"
#include "node/service/queues/consume/takers.h"

enum { LEASE_LEADER_TIMEOUT_MS = 10000 };

struct lease_partition {
    struct lease_client *client;
    uint32_t index; /* In the client's `partitions`. */
    struct queue_log_ref ref;
    struct log_client log;
    struct log_head head;
    bool has_lost_waits;     /* Private to waits.c. */
    int stall_error;         /* ERR_REMOTE_UNAVAILABLE or ERR_CORRUPT if the last take has failed so, or 0. */
    uint64_t ready, undelivered, delivered; /* According to the last response. */
    struct list batches;                    /* Of uncommitted settlements, oldest first. */
    Flotilla__ReaderPosition position;      /* Its `reader` is 0 until a take has carried it. */
    struct log_request final_report;
    bool must_report;                       /* The leader may not know it. */
};

struct lease_client {
    struct queue_router *router;
    uint64_t queue_id;
    UT_hash_handle hh;
    struct queue_logs logs;
    struct lease_partition **partitions; /* One for each log. */
    uint32_t next_partition;             /* The partitions take turns in being asked. */
    struct list polls;
    struct id_map waits;    /* Of struct waits. */
    struct waits *repeated; /* Those of the receive whose `done` is running, if it may repeat. */
    struct env_task flush;
    struct env_timer idle_check;
};

/* Returns 0 if the session may read the queue now, or an error that leases.h lists. */
int lease_check_access(const struct session *session, uint64_t queue_id);
/* Finds or creates the client of a queue that has passed that check. */
struct lease_client *lease_client_of(struct queue_router *r, uint64_t queue_id);
/* Sends the settlements that are due, later in this loop iteration. */
void lease_client_wake(struct lease_client *c);

/* ---- polls.c ---- */

void polls_connected(struct lease_partition *p);
void polls_disconnected(struct lease_partition *p);
void polls_offered(struct lease_poll *poll);
void polls_check_access(struct lease_client *c);
void polls_fail(struct lease_client *c, int status);
/* Reports the client of each pending poll, with the take number 0. */
void polls_each(struct queue_router *r, uint64_t queue_id,
                void (*each)(void *data, const struct taker *taker), void *data);

/* ---- settlements.c ---- */

/* Returns a message of a take uncounted, or all of them if `message` is NULL. */
void settlements_return(struct lease_partition *p, uint64_t take, const struct message_ref *message);
/* Sends the batches that are not pending. The partition must be connected. */
void settlements_send(struct lease_partition *p);
/* Sends the position if `must_report` is set. The partition must be connected. */
void settlements_report(struct lease_partition *p);
void settlements_fail(struct lease_partition *p, int status);

#endif
