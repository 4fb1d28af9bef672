#include "node/cluster/metadata/queues/consumer_rules.h"
#include "proto/error.h"
#include "proto/queue/subjects.h"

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
    if (other == c->self || (other->management.rules & RULE_CLAIMS_SUBJECTS) == 0)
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
                         const struct queue_settings *settings, uint32_t rules)
{
    bool is_new = q == NULL || (q->management.rules & RULE_CLAIMS_SUBJECTS) == 0;
    if ((rules & RULE_CLAIMS_SUBJECTS) == 0 ||
        (!is_new && queue_settings_agree(&q->settings, settings, "subjects")))
        return 0;
    struct comparison c = {.self = q,
                           .needs_own_subjects = topic->config.retention_policy == TOPIC_RETAIN_WORK_QUEUE};
    queue_subjects_parse(&c.subjects, settings->subjects);
    metadata_each_queue_of_topic(m, topic->id, compare, &c);
    int64_t limit = topic->config.max_consumers;
    if ((is_new && limit > 0 && c.consumers >= limit) || c.compared_bytes > COMPARED_BYTES_MAX)
        return ERR_TOO_LARGE;
    return c.overlaps ? ERR_IN_USE : 0;
}
