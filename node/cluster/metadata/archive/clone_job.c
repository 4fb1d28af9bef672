/* Applies the ChangeClone command; see clone_job.h. */
#include "node/cluster/metadata/archive/clone_job.h"
#include "node/cluster/metadata/archive/archive_tables.h"
#include "node/cluster/metadata/metadata_limits.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/queue_tables.h"
#include "node/cluster/metadata/recovery/loss.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

static int check_queue(const struct metadata *m, const Flotilla__QueueRecord *queue)
{
    const struct queue_tables *t = m->queues;
    struct queue_settings settings;
    bool fits = t->queues.count < metadata_limit(m, LIMIT_QUEUES) &&
                t->bytes + definition_size(&queue->base) <= metadata_limit(m, LIMIT_STORED_DEFINITION_BYTES);
    return fits ? tables_check_queue(t, queue, &settings) : ERR_TOO_LARGE;
}

int clone_job_check(const struct metadata *m, const Flotilla__CloneJob *job, struct error *error)
{
    if (metadata_topic(m, job->topic->name) != NULL)
        return error_set(error, ERR_TOPIC_EXISTS, "topic %s already exists; choose another name",
                         job->topic->name);
    int rc = job->queue != NULL ? check_queue(m, job->queue) : 0;
    if (rc != 0)
        return error_set(error, rc, "cannot create queue '%s' in vhost '%s': %s", job->queue->name,
                         job->queue->vhost,
                         rc == ERR_EXISTS ? "it already exists; choose another name" : error_text(rc));
    return 0;
}

/* ---- ending ---- */

static int add_topic(struct metadata *m, const Flotilla__TopicRecord *planned)
{
    char name[TOPIC_NAME_MAX + 1];
    Flotilla__TopicRecord topic = *planned;
    if (topic.name[0] == '\0' && m->clone->queue != NULL) {
        topic.queue_id = m->clone->queue->id;
        snprintf(name, sizeof name, PRIVATE_TOPIC_PREFIX "%" PRIu64, topic.queue_id);
        topic.name = name;
    } else {
        topic.inherited_producer_ids = tables_inherited_producer_ids(m, topic.name);
    }
    topic.offset_floor = loss_floor_of_new_log(m, planned->offset_floor);
    topic.offset_jump = planned->offset_floor == 0 ? m->recovery.offset_jump : 0;
    return tables_add_topic(m, &topic);
}

static void remove_topic(struct metadata *m, const Flotilla__TopicRecord *planned)
{
    tables_remove_topic(m, tables_topic_by_id(m, planned->id.data, planned->id.len));
}

static int add_queue(struct metadata *m, const Flotilla__CloneJob *job)
{
    int rc = job->inbox != NULL ? add_topic(m, job->inbox) : 0;
    if (rc != 0)
        return rc;
    Flotilla__QueueRecord queue = *job->queue;
    queue.topic_id = job->topic->id;
    if (job->inbox != NULL)
        queue.inbox_topic_id = job->inbox->id;
    /* Queues with higher ids may exist by now. Their order matters only within one log. */
    uint64_t last_queue_id = m->queues->last_queue_id;
    m->queues->last_queue_id = queue.id - 1;
    rc = tables_add_queue(m, &queue);
    m->queues->last_queue_id = last_queue_id;
    if (rc != 0 && job->inbox != NULL)
        remove_topic(m, job->inbox);
    return rc;
}

static void complete(struct metadata *m)
{
    int rc = add_topic(m, m->clone->topic);
    if (rc == 0 && m->clone->queue != NULL && (rc = add_queue(m, m->clone)) != 0)
        remove_topic(m, m->clone->topic);
    if (rc == 0) {
        m->clone->state = CLONE_DONE;
        return;
    }
    clone_fail(m, "cannot create %s: %s", clone_job_name(m->clone), error_text(rc));
}

/* ---- the command ---- */

static int start(struct metadata *m, uint64_t id, const Flotilla__CloneJob *job)
{
    if (m->clone != NULL && m->clone->id == id)
        return 0; /* This is a retry. */
    if (metadata_running_clone_job(m) != NULL)
        return ERR_IN_USE;
    if (!clone_job_is_valid(job) || job->n_nodes == 0 || job->failure[0] != '\0')
        return ERR_INVALID_ARGUMENT;
    for (size_t i = 0; i < job->n_source_groups; i++)
        if (clone_job_partition(job, i)->raft_group_id != m->next_group_id + i)
            return ERR_INVALID_ARGUMENT;
    for (size_t i = 0; i < job->n_nodes; i++)
        if (tables_node(m, job->nodes[i]->node_id) == NULL)
            return ERR_INVALID_REPLICATION;
    flotilla__clone_job__free_unpacked(m->clone, NULL);
    m->clone = definition_copy(&job->base);
    m->clone->id = id;
    m->clone->state = CLONE_RUNNING;
    m->next_group_id += job->n_source_groups;
    if (job->queue != NULL)
        m->clone->queue->id = ++m->queues->last_queue_id;
    return 0;
}

static void note_report(struct metadata *m, const Flotilla__CloneNode *report)
{
    struct error error;
    bool is_done = true;
    for (size_t i = 0; i < m->clone->n_nodes; i++) {
        Flotilla__CloneNode **node = &m->clone->nodes[i];
        if ((*node)->node_id == report->node_id && !(*node)->is_done) {
            flotilla__clone_node__free_unpacked(*node, NULL);
            *node = definition_copy(&report->base);
        }
        is_done &= (*node)->is_done;
    }

    if (clone_job_check(m, m->clone, &error) != 0)
        clone_fail(m, "%s", error_describe(&error));
    else if (is_done)
        complete(m);
}

int command_change_clone(struct metadata *m, const Flotilla__MetadataCommand *message)
{
    const Flotilla__ChangeClone *command = message->change_clone;
    if (command->change_case == FLOTILLA__CHANGE_CLONE__CHANGE_START)
        return start(m, command->id, command->start);
    if (command->change_case == FLOTILLA__CHANGE_CLONE__CHANGE__NOT_SET)
        return ERR_UNSUPPORTED_VERSION;
    bool cancels = command->change_case == FLOTILLA__CHANGE_CLONE__CHANGE_CANCEL;
    if (m->clone == NULL || m->clone->id != command->id)
        return ERR_NOT_FOUND;
    if (m->clone->state != CLONE_RUNNING)
        return cancels && m->clone->state == CLONE_DONE ? ERR_CONFLICT : 0;
    if (cancels)
        m->clone->state = CLONE_CANCELED;
    else if (command->change_case == FLOTILLA__CHANGE_CLONE__CHANGE_FAIL)
        clone_fail(m, "%s", command->fail);
    else
        note_report(m, command->report);
    return 0;
}
