/* Fetches and orders the rows of `flotilla top`; see snapshot.h. */
#include "client/cli/top/snapshot.h"
#include "client/cli/util/operation.h"
#include "proto/util/memory.h"

#include <stdlib.h>
#include <string.h>

static void *rows_create(size_t count, size_t size)
{
    void *rows = memory_zalloc((count + 1) * size);
    return rows;
}

/* Orders rows by descending value, and rows with equal values by name. */
static int compare_rows(double x, const char *x_name, double y, const char *y_name)
{
    return x > y ? -1 : x < y ? 1 : strcmp(x_name, y_name);
}

static int compare_topics(const void *a, const void *b)
{
    const json_t *x = *(json_t *const *)a, *y = *(json_t *const *)b;
    return compare_rows(json_number_value(cli_member(x, "records_per_s")), cli_member_text(x, "name"),
                        json_number_value(cli_member(y, "records_per_s")), cli_member_text(y, "name"));
}

static int compare_groups(const void *a, const void *b)
{
    const json_t *x = *(json_t *const *)a, *y = *(json_t *const *)b;
    return compare_rows((double)cli_member_integer(x, "lag"), cli_member_text(x, "name"),
                        (double)cli_member_integer(y, "lag"), cli_member_text(y, "name"));
}

/* Returns a negative number if the counts are unknown. */
static double depth_of(const json_t *q)
{
    return (double)(cli_member_integer(q, "ready") + cli_member_integer(q, "in_flight") +
                    cli_member_integer(q, "delayed") + cli_member_integer(q, "moving"));
}

static int compare_queues(const void *a, const void *b)
{
    const json_t *x = *(json_t *const *)a, *y = *(json_t *const *)b;
    return compare_rows(depth_of(x), cli_member_text(x, "name"), depth_of(y), cli_member_text(y, "name"));
}

static void fetch_topics(struct top_snapshot *s, struct flotilla_client *client,
                         const struct topic_usage *before, int timeout_ms)
{
    struct error *f = &s->failures[TOP_TOPICS];
    (void)topic_usage_fetch(&s->usage, client, false, before, timeout_ms, f);
    const json_t *items = cli_member(s->usage.list, "items");
    s->counts[TOP_TOPICS] = json_array_size(items);
    s->topics = rows_create(s->counts[TOP_TOPICS], sizeof(*s->topics));
    for (size_t i = 0; i < s->counts[TOP_TOPICS]; i++) {
        s->topics[i] = json_array_get(items, i);
    }
    qsort(s->topics, s->counts[TOP_TOPICS], sizeof(*s->topics), compare_topics);
}

static void fetch_groups(struct top_snapshot *s, struct flotilla_client *client, int timeout_ms)
{
    struct error *f = &s->failures[TOP_GROUPS];
    (void)group_list_fetch(client, true, timeout_ms, &s->group_list, f);
    const json_t *items = cli_member(s->group_list, "items");
    s->counts[TOP_GROUPS] = json_array_size(items);
    s->groups = rows_create(json_array_size(items), sizeof(*s->groups));
    for (size_t i = 0; i < json_array_size(items); i++) {
        s->groups[i] = json_array_get(items, i);
    }
    qsort(s->groups, s->counts[TOP_GROUPS], sizeof(*s->groups), compare_groups);
}

static void fetch_queues(struct top_snapshot *s, struct flotilla_client *client, const char *vhost,
                         int timeout_ms)
{
    struct error *f = &s->failures[TOP_QUEUES];
    (void)cli_client_call(client, "listQueues", json_pack("{ss* sb}", "vhost", vhost, "figures", true), true,
                          timeout_ms, &s->queue_list, f);
    const json_t *items = cli_member(s->queue_list, "items");
    s->queues = rows_create(json_array_size(items), sizeof(*s->queues));
    for (size_t i = 0; i < json_array_size(items); i++) {
        s->queues[s->counts[TOP_QUEUES]++] = json_array_get(items, i);
    }
    qsort(s->queues, s->counts[TOP_QUEUES], sizeof(*s->queues), compare_queues);
}

static void fetch_nodes(struct top_snapshot *s, struct flotilla_client *client, int timeout_ms)
{
    struct error *f = &s->failures[TOP_NODES];
    (void)cli_cluster_status(client, timeout_ms, &s->cluster, f);
    s->counts[TOP_NODES] = json_array_size(cli_member(s->cluster, "nodes"));
}

void top_snapshot_init(struct top_snapshot *s, struct flotilla_client *client, const char *vhost,
                       const struct topic_usage *before, int timeout_ms)
{
    *s = (struct top_snapshot){.time_ms = cli_wall_ms()};
    fetch_topics(s, client, before, timeout_ms);
    if (s->usage.list != NULL) {
        fetch_groups(s, client, timeout_ms);
        fetch_queues(s, client, vhost, timeout_ms);
    } else { /* Both need the metadata too, so each would only wait for its timeout. */
        s->failures[TOP_GROUPS] = s->failures[TOP_QUEUES] = s->failures[TOP_TOPICS];
    }
    fetch_nodes(s, client, timeout_ms);
}

void top_snapshot_close(struct top_snapshot *s)
{
    free(s->topics);
    json_decref(s->usage.list);
    free(s->groups);
    free(s->queues);
    json_decref(s->cluster);
    json_decref(s->group_list);
    json_decref(s->queue_list);
}
