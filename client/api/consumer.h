/* Defines struct flotilla_consumer, which connects the shared inbox to the core consumer. This header is
 * private to client/api. */
#ifndef CLIENT_API_CONSUMER_H
#define CLIENT_API_CONSUMER_H

#include "client/api/client.h"
#include "client/core/consumer/inbox.h"

struct flotilla_consumer {
    struct flotilla_client *client;
    struct client_settings settings;
    struct inbox *inbox;
    struct core_consumer *core; /* Used only on the background thread. */
    struct driver_source source;
    atomic_bool is_member;
    flotilla_rebalance_cb rebalance_cb;
    void *rebalance_data;
};

int consumer_check_group(const struct flotilla_consumer *consumer, char *error, size_t error_size);
/* Commits a batch that the application has not received yet, and waits for the result. */
int consumer_commit_batch(struct flotilla_consumer *consumer, const struct flotilla_batch *batch,
                          int timeout_ms, char *error, size_t error_size);
/* Runs the rebalance callback for all pending events, waiting up to timeout_ms for the first. Returns true if
 * there was an event. */
bool consumer_run_rebalances(struct flotilla_consumer *consumer, int timeout_ms);
int consumer_leave(struct flotilla_consumer *consumer, bool keeps_assignment, int timeout_ms, char *error,
                   size_t error_size);

#endif
