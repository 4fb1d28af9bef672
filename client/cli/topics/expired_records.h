/* Rejects a record whose timestamp is older than its topic's retention. A node accepts such a record, as
 * Kafka does, and then deletes it at its next check, so an import would succeed and leave nothing. */
#ifndef CLI_TOPICS_EXPIRED_RECORDS_H
#define CLI_TOPICS_EXPIRED_RECORDS_H

#include "flotilla.h"
#include "proto/error.h"
#include <stdbool.h>

struct expiry_check {
    /* Set by the caller, which zeroes the rest. */
    struct flotilla_client *client;
    const char *topic;
    int timeout_ms;
    bool may_create; /* True if the client creates a missing topic. */

    bool is_loaded;
    int64_t retention_ms; /* Negative if no record expires by its own timestamp. */
};

/* Returns 0, or an error that names the retention. The first record with a timestamp loads the topic's
 * settings. A user who may not read them gets a warning instead of the check. */
int expiry_check_record(struct expiry_check *c, int64_t timestamp_ms, struct error *error);

#endif
