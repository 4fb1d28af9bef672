#include "node/cluster/metadata/queues/consumer_rules.h"
#include "proto/error.h"
#include "proto/queue/subjects.h"
#include <stdlib.h>

enum { COMPARED_BYTES_MAX = 16 << 20 };

struct comparison {
    const struct queue_meta *self;
    bool needs_own_subjects, overlaps;
    struct queue_subjects subjects;
    int64_t consumers;
    size_t compared_bytes;
};

static void compare(void *data, const struct queue_meta *other)
{
    struct comparison *c = data;
    if (other == c->self || !other->settings.is_jetstream)
        return;
    c->consumers++;
    if (!c->needs_own_subjects || c->overlaps || c->compared_bytes > COMPARED_BYTES_MAX)
        return;
    struct queue_subjects taken;
    queue_subjects_parse(&taken, other->settings.subjects);
    c->compared_bytes += c->subjects.count * taken.size + taken.count * c->subjects.size;
    c->overlaps = queue_subjects_overlap(&c->subjects, &taken);
}

int consumer_rules_check(const struct metadata *m, const struct topic_meta *topic, const struct queue_meta *q,
                         const struct queue_settings *settings)
{
    bool is_new = q == NULL || !q->settings.is_jetstream;
    if (!settings->is_jetstream || (!is_new && queue_settings_agree(&q->settings, settings, "subjects")))
        return 0;
    struct comparison c = {.self = q,
                           .needs_own_subjects = topic->config.retention_policy == TOPIC_RETAIN_WORK_QUEUE};
    queue_subjects_parse(&c.subjects, settings->subjects);
    metadata_each_queue_of_topic(m, topic->id, compare, &c);
    const char *label = topic_setting(topic, LABEL_PREFIX "nats.max_consumers");
    int64_t limit = label != NULL ? strtoll(label, NULL, 10) : 0;
    if ((is_new && limit > 0 && c.consumers >= limit) || c.compared_bytes > COMPARED_BYTES_MAX)
        return ERR_TOO_LARGE;
    return c.overlaps ? ERR_IN_USE : 0;
}
