/* Finds and prints the newest records of several partitions, for `flotilla consume --last`.
 *
 * The newest N records of all partitions are among the last N of each. The search reads the last N offsets of
 * each partition. If compaction, transactions or a filter have left fewer records there, it reads a longer
 * range. It keeps the printed form of at most 2 N records. */
#ifndef CLIENT_CLI_TOPICS_LAST_RECORDS_H
#define CLIENT_CLI_TOPICS_LAST_RECORDS_H

#include "client/cli/base/cli.h"
#include "flotilla.h"
#include "proto/error.h"

struct last_records_query {
    struct flotilla_client *client;
    const struct flotilla_options *options; /* The consumer's options. They must set report.end. */
    char *const *topics;
    size_t topic_count;
    int64_t partition; /* The only partition to read, or FLOTILLA_PARTITION_ALL. */
    size_t count;      /* At least 1. */
    int timeout_ms;    /* The longest wait for a response or for the next batch. */
    bool (*is_selected)(void *data, const struct flotilla_record *record);
    void (*print)(void *data, FILE *out, const struct flotilla_record *record);
    void *data;
};

/* Prints the records to stdout, oldest first. The records of one partition stay in the order of their
 * offsets, and timestamps decide between partitions. Returns 0, or a library error without printing any
 * record. */
int last_records_print(const struct last_records_query *query, struct error *error);

#endif
