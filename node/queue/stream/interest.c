/* With the retention policy `interest`, the queue engine removes a new message that no queue matches. Until
 * then it would count against the limits, and displace messages that a queue needs. So the leader's index
 * removes it instead of adding it. The index knows only the queues' subjects, and leaves the rest to the
 * engine. */
#include "node/queue/stream/index_internal.h"

#include "node/cluster/metadata/queues/metadata_queues.h"
#include "proto/queue/subjects.h"

enum { QUEUE_COST = 20, PATTERN_BYTE_COST = 8 }; /* As in pace.h. */

struct match {
    const char *subject;
    uint64_t byte_cost, cost;
    bool is_found;
};

static void match_queue(void *data, const struct queue_meta *q)
{
    struct match *m = data;
    struct queue_subjects subjects;
    m->cost += QUEUE_COST;
    if (m->is_found)
        return;
    m->is_found = q->settings.subjects == NULL || !queue_subjects_parse(&subjects, q->settings.subjects);
    if (m->is_found)
        return;
    m->cost += subjects.size * m->byte_cost;
    m->is_found = queue_subjects_match(&subjects, m->subject);
}

bool index_finds_no_queue(struct stream_index *x, const char *subject)
{
    if (x->term == 0 || x->config->retention_policy != TOPIC_RETAIN_INTEREST)
        return false;
    const struct metadata *metadata = cluster_metadata(partition_cluster(x->partition));
    const struct partition_meta *partition;
    const struct topic_meta *topic = metadata_topic_by_group(metadata, x->log->id, &partition);
    if (topic == NULL || topic->config.retention_policy != TOPIC_RETAIN_INTEREST)
        return false;
    struct match m = {subject, .byte_cost = PATTERN_BYTE_COST + strlen(subject) / 32};
    metadata_each_queue_of_topic(metadata, topic->id, match_queue, &m);
    x->matching_cost += m.cost;
    return !m.is_found;
}

bool index_lacks_interest(struct stream_index *x, const char *subject)
{
    return x->config->retention_policy == TOPIC_RETAIN_INTEREST && enforcement_displaces(x) &&
           index_finds_no_queue(x, subject);
}

enum step index_remove_unless_wanted(struct stream_index *x, int64_t offset, const char *subject)
{
    if (offset < x->new_offset || !index_lacks_interest(x, subject) ||
        !partition_may_remove(x->partition, offset, offset + 1))
        return STEP_IDLE;
    enum step step = enforcement_check_permission(x);
    if (step == STEP_TAKEN)
        index_remove_from_log(x, offset, offset + 1);
    return step;
}
