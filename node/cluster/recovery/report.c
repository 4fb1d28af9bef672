/* Builds the report of a recovery. */
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/cluster/recovery/internal.h"
#include "proto/node_id.h"
#include <stdlib.h>
#include <string.h>

static void clear_log(struct recovered_log *log)
{
    free(log->topic);
    free(log->vhost);
    free(log->queue);
    free(log->survivors);
}

void recovery_report_clear(struct recovery_report *report)
{
    for (size_t i = 0; i < report->count; i++)
        clear_log(&report->logs[i]);
    free(report->logs);
    *report = (struct recovery_report){0};
}

/* Returns the uninitialized entry for the Raft group. The search starts at the end, because most ids arrive
 * in order. */
static struct recovered_log *make_entry(struct recovery_report *report, uint64_t raft_group_id)
{
    size_t at = report->count;
    while (at > 0 && report->logs[at - 1].raft_group_id > raft_group_id)
        at--;
    if (at > 0 && report->logs[at - 1].raft_group_id == raft_group_id) {
        clear_log(&report->logs[at - 1]);
        return &report->logs[at - 1];
    }
    report->logs = memory_realloc(report->logs, (report->count + 1) * sizeof *report->logs);
    memmove(&report->logs[at + 1], &report->logs[at], (report->count++ - at) * sizeof *report->logs);
    return &report->logs[at];
}

/* A host is listed once, with its longest replica. */
static void add_survivor(struct recovered_log *log, const struct surviving_replica *r)
{
    const struct recovered_replica replica = {host_of_node(r->node_id), r->position.is_intact,
                                              r->position.end_offset};
    unsigned at = 0;
    while (at < log->survivor_count && log->survivors[at].node_id != replica.node_id)
        at++;
    if (at == log->survivor_count)
        log->survivors[log->survivor_count++] = replica;
    else if (replica.end_offset > log->survivors[at].end_offset)
        log->survivors[at] = replica;
}

void recovery_report_put(struct recovery_report *report, const struct metadata *m, uint64_t raft_group_id,
                         const struct surviving_replicas *s, uint32_t chosen)
{
    const struct partition_meta *partition;
    const struct topic_meta *topic = metadata_topic_by_group(m, raft_group_id, &partition);
    const struct queue_meta *queue = topic != NULL ? metadata_queue_by_id(m, topic->queue_id) : NULL;
    struct recovered_log *log = make_entry(report, raft_group_id);
    *log = (struct recovered_log){
        .raft_group_id = raft_group_id,
        .topic = memory_strdup(topic != NULL && queue == NULL ? topic->name : ""),
        .vhost = memory_strdup(queue != NULL ? queue->vhost : ""),
        .queue = memory_strdup(queue != NULL ? queue->name : ""),
        .partition = topic != NULL ? partition->index : 0,
        .survivors = memory_alloc((s->count + 1) * sizeof *log->survivors),
        .chosen = host_of_node(chosen),
    };
    for (unsigned i = 0; i < s->count; i++) {
        const struct surviving_replica *r = &s->list[i];
        if (r->is_running ? r->position.last_index > 0 : r->has_state)
            add_survivor(log, r);
    }
}
