/* Computes the size and the rate of topics from results of flotilla_topic_measure. */
#ifndef CLI_UTIL_TOPIC_USAGE_H
#define CLI_UTIL_TOPIC_USAGE_H

#include "client/cli/util/connect.h"

/* The default time between the two measurements of a command that prints rates once. */
enum { TOPIC_USAGE_SAMPLE_MS = 500 };

struct topic_usage {
    const struct flotilla_topic_info *topic;
    size_t leaderless;
    /* Both are -1 if they are unknown for any partition. Records are counted as offsets, which includes
     * transaction markers and the gaps of compaction. The size is that of one replica. */
    int64_t records;
    int64_t size_bytes;
    /* Records per second in the partitions that both measurements have, or -1 if there are none. */
    double rate;
};

/* Returns the usage of now->topics[index]. The rate applies to the time since `before`, which may be NULL. */
struct topic_usage topic_usage_of(const struct flotilla_topics *before, const struct flotilla_topics *now,
                                  size_t index);
/* Adds three cells: the records, the size and the rate. */
void topic_usage_cells(struct cli_table *table, const struct topic_usage *usage);
/* Returns an object with the members "records", "size_bytes" and "records_per_second". */
json_t *topic_usage_json(const struct topic_usage *usage);

#endif
