/* One refresh of `flotilla top`: the state of the nodes, topics, consumer groups and queues. Each section is
 * fetched separately, so a missing right or a dead coordinator affects only that section. */
#ifndef CLI_TOP_SNAPSHOT_H
#define CLI_TOP_SNAPSHOT_H

#include "client/cli/topics/group_list.h"
#include "client/cli/topics/topic_usage.h"

enum top_section { TOP_NODES, TOP_TOPICS, TOP_GROUPS, TOP_QUEUES, TOP_SECTIONS };

struct top_snapshot {
    int64_t time_ms;
    struct error failures[TOP_SECTIONS]; /* A code other than 0 explains why the section is empty. */
    size_t counts[TOP_SECTIONS];         /* The number of rows in each section. */
    json_t *cluster;                     /* The result of cli_cluster_status; NULL after a failure. */
    json_t **topics;                     /* The highest rate first, without internal topics. */
    json_t **groups;                     /* The highest lag first. */
    json_t **queues;                     /* The deepest first. */

    /* The results that the rows point into. Each may be NULL. */
    struct topic_usage usage;
    json_t *group_list;
    json_t *queue_list;
};

/* Fills `s`. Rates apply to the time since `before`, which may be NULL. `timeout_ms` limits each call. */
void top_snapshot_init(struct top_snapshot *s, struct flotilla_client *client, const char *vhost,
                       const struct topic_usage *before, int timeout_ms);
void top_snapshot_close(struct top_snapshot *s);

/* Prints the tables. If `lines` is not 0, omits the last rows of long tables to fit that many lines. */
void top_print(const struct top_snapshot *s, size_t lines);
void top_print_json(const struct top_snapshot *s);

#endif
