/* The advisories of RULE_ADVISES_DEATHS. A stream that captures one is a further target of the move, and its
 * letter is the advisory instead of the message. It needs no record, which the source may have removed. */
#include "node/queue/move/mover_internal.h"

#include "node/cluster/metadata/queues/topic_subjects.h"
#include "proto/error.h"
#include <stdlib.h>

enum { TOPIC_COST = 100, CAPTURING_TOPIC_COST = 2000 }; /* As in pace.h. */

static struct advisory advisory_of(const struct departure *d, const struct queue_meta *q)
{
    return (struct advisory){.kind =
                                 d->reason == DEATH_REJECTED ? ADVISORY_TERMINATED : ADVISORY_MAX_DELIVERIES,
                             .stream = q->settings.topic,
                             .queue = q->name,
                             .queue_id = q->id,
                             .time_ms = d->time_ms,
                             .stream_sequence = (uint64_t)d->offset + 1,
                             .consumer_sequence = d->sequence,
                             .deliveries = d->deliveries,
                             .reason = d->error};
}

bool departure_advisory(const struct departure *d, const struct queue_meta *q, struct advisory *advisory,
                        char subject[ADVISORY_SUBJECT_SIZE])
{
    *advisory = advisory_of(d, q);
    return queue_advises_dead(q->management.rules, d->reason) && strcmp(q->vhost, VHOST_DEFAULT) == 0 &&
           advisory_subject(advisory, subject);
}

static void search_topic(void *data, const struct topic_meta *topic)
{
    struct mover *m = data;
    m->unpaid_cost += TOPIC_COST;
    if (!topic_captures(topic) || topic->config.is_sealed)
        return;
    struct subject_list list;
    m->unpaid_cost += CAPTURING_TOPIC_COST;
    subject_list_parse(&list, topic_setting(topic, TOPIC_SUBJECTS));
    if (!subject_list_overlaps(&list, m->advised.subject))
        return;
    m->advised.log_id = topic->partitions[0].raft_group_id;
    m->advised.max_bytes = topic->config.max_captured_bytes;
}

static bool fits_stream(struct mover *m, const struct advisory *advisory)
{
    if (m->advised.max_bytes <= 0)
        return true;
    struct bytes text = {0};
    advisory_encode(advisory, &text);
    size_t size = text.size;
    bytes_close(&text);
    if (size <= (uint64_t)m->advised.max_bytes)
        return true;
    char subject[2 * ADVISORY_SUBJECT_SIZE];
    if (mover_may_warn(m))
        LOG(m->runtime->logger, LOG_WARN, "a stream does not store an advisory that exceeds its max_msg_size",
            "subject=%s bytes=%zu", logger_quote(subject, sizeof subject, m->advised.subject), size);
    return false;
}

uint64_t move_advisory_target(struct mover *m, const struct departure *d, const struct queue_meta *q)
{
    struct advisory advisory;
    char subject[ADVISORY_SUBJECT_SIZE];
    /* The messages of an inbox have no sequence in the stream. */
    if (m->log->is_private || !departure_advisory(d, q, &advisory, subject))
        return 0;
    if (m->advised.version != metadata_version(mover_metadata(m)) ||
        strcmp(m->advised.subject, subject) != 0) {
        m->advised.version = metadata_version(mover_metadata(m));
        m->advised.log_id = 0;
        strcpy(m->advised.subject, subject);
        metadata_each_topic(mover_metadata(m), search_topic, m);
    }
    return m->advised.log_id != 0 && fits_stream(m, &advisory) ? m->advised.log_id : 0;
}

int move_advisory_compose(struct mover *m, const struct departure *d, const struct queue_meta *q)
{
    struct advisory advisory = advisory_of(d, q);
    char subject[ADVISORY_SUBJECT_SIZE];
    if (q->settings.topic == NULL || !advisory_subject(&advisory, subject))
        return ERR_NOT_FOUND;
    struct bytes *text = &m->advised.text;
    size_t subject_size = strlen(subject);
    bytes_clear(text);
    bytes_append(text, subject, subject_size);
    advisory.time_ms = m->log->ops->timestamp_of(m->log, d->time_ms);
    advisory_encode(&advisory, text);
    m->advised.header =
        (struct record_header){HEADER_ROUTING_KEY, strlen(HEADER_ROUTING_KEY), text->data, subject_size};
    m->letter.record = (struct record){.timestamp_ms = advisory.time_ms,
                                       .value = text->data + subject_size,
                                       .value_size = text->size - subject_size,
                                       .headers = &m->advised.header,
                                       .header_count = 1};
    return 0;
}
