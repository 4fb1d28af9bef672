/* Lists the clients of this node that read a queue. A leader knows a lease only by the id of its holder or
 * take (struct queue_hold in inspect.h), and the router that chose the id knows the client. Storing the
 * client in the lease would put addresses and user names into logs and backups. */
#ifndef SERVICE_QUEUES_CONSUME_CONSUMERS_H
#define SERVICE_QUEUES_CONSUME_CONSUMERS_H

#include "node/service/service.h"
#include "proto/queue/settings.h"

enum consumer_kind {
    CONSUMER_SUBSCRIBED,
    CONSUMER_POLLING, /* A receiver that is not a consumer, as for basic.get. */
    CONSUMER_REQUEST, /* One request for detached leases. */
    CONSUMER_WEBHOOK,
};

/* A client appears once for each holder and for each take, which may have no leases left. */
struct consumer_view {
    enum consumer_kind kind;
    uint64_t boot, number; /* As in struct queue_hold. Both are 0 for a request that waits. */
    int64_t take_age_ms;   /* Private. */
    /* Equal for the holders of one receiver. It is 0 for requests, and for the receivers of single
     * partitions, which count as one consumer for each connection. */
    uint64_t receiver_id;
    bool is_waiting;   /* True if it asks for further messages. */
    uint32_t prefetch; /* 0 if it has set no limit. */
    const char *protocol;
    enum key_affinity affinity; /* The one that it has asked for. */
    bool is_active, is_standby; /* Its role in this partition, if it has asked for failover. */

    /* True if the caller may not see the client. The remaining fields are then only for telling clients
     * apart, and must not be shown. */
    bool is_hidden;
    const char *user, *peer, *client_id;
    const char *name;       /* Such as an AMQP consumer tag. May be empty. */
    const char *selector;   /* May be NULL. */
    const char *connection; /* The id of service/admin/clients.h, or empty if there is no open connection. */

    struct receiver_holder *holder; /* Private. */
};

/* Needs the right to describe the queue. A client of another user is hidden unless the session may describe
 * the cluster, which is the right that lists connections. The view is valid during the call of `each`.
 * Returns 0 or ERR_UNKNOWN_QUEUE. */
int consumers_each(const struct session *session, uint64_t queue_id,
                   void (*each)(void *data, const struct consumer_view *view), void *data);
/* Does the same for only the holder and the takes that have this number, of any boot. */
int consumers_find(const struct session *session, uint64_t queue_id, uint64_t number,
                   void (*each)(void *data, const struct consumer_view *view), void *data);
/* Returns the time since the client got its oldest message, or -1 if it has none. It visits all of them. */
int64_t consumer_age_ms(const struct service *s, const struct consumer_view *view);
/* Returns the time since the client got this message, or -1 if it does not have it. Every offset counts as a
 * message of a take. */
int64_t consumer_message_age_ms(const struct service *s, const struct consumer_view *view, int64_t offset);

#endif
