/* Lists topics with their sizes, and computes their rates from two such lists. */
#ifndef CLIENT_CLI_TOPICS_TOPIC_USAGE_H
#define CLIENT_CLI_TOPICS_TOPIC_USAGE_H

#include "client/cli/util/operation.h"

/* The default time between the two measurements of a command that prints rates once. */
enum { TOPIC_USAGE_SAMPLE_MS = 500 };

struct topic_usage {
    json_t *list; /* The result of listTopics with figures, which the caller releases. NULL after an error. */
    uint64_t measured_ns;
};

/* Fills `usage`, with internal topics if `all` is true. A topic whose end offsets are also known in `before`,
 * which may be NULL, gains the member "records_per_s". Returns 0 or a library error. */
int topic_usage_fetch(struct topic_usage *usage, struct flotilla_client *client, bool all,
                      const struct topic_usage *before, int timeout_ms, struct error *error);

void topic_usage_rate_cell(struct cli_table *table, const json_t *topic);
#define TOPIC_USAGE_COLUMNS                                                                                  \
    {"RECORDS", "records", .format = COLUMN_COUNT}, {"SIZE", "size_bytes", .format = COLUMN_BYTES},          \
    {                                                                                                        \
        "RECORDS/S", .format = COLUMN_NUMBER, .cell = topic_usage_rate_cell                                  \
    }

#endif
