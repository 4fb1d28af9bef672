/* Implements the lifecycle of a core consumer and its sets of topics and partitions. */
#include "client/core/consumer/consumer.h"
#include "client/core/consumer/member.h"
#include "proto/util/memory.h"

/* ---- partitions ---- */

struct core_consumer_partition *core_consumer_partition_find(struct core_consumer *consumer,
                                                             const struct core_topic *topic, uint32_t index)
{
    for (uint64_t i = 0; i < consumer->partition_count; i++)
        if (consumer->partitions[i]->topic == topic && consumer->partitions[i]->index == index)
            return consumer->partitions[i];
    return NULL;
}

struct core_consumer_partition *core_consumer_partition_get(struct core_consumer *consumer,
                                                            struct core_topic *topic, uint32_t index)
{
    struct core_consumer_partition *p = core_consumer_partition_find(consumer, topic, index);

    if (p != NULL || consumer->partition_count == CONSUMER_SLOTS)
        return p;
    p = core_consumer_partition_create(consumer, topic, index);
    p->slot = consumer->partition_count++;
    consumer->partitions = memory_realloc(consumer->partitions, consumer->partition_count *
                                                                    sizeof(struct core_consumer_partition *));
    consumer->partitions[p->slot] = p;
    return p;
}

struct core_consumer_topic *core_consumer_topic_get(struct core_consumer *consumer, struct core_topic *topic)
{
    struct core_consumer_topic *t = TAILQ_FIRST(&consumer->topics);

    while (t != NULL && t->topic != topic)
        t = TAILQ_NEXT(t, link);
    if (t == NULL) {
        t = memory_zalloc(sizeof(*t));
        t->topic = topic;
        TAILQ_INSERT_TAIL(&consumer->topics, t, link);
    }
    return t;
}

/* Starts reading the topic's partitions that are not started yet. A partition that was added after the
 * subscription contains only newer records, so it is read from its beginning, unless the subscription starts
 * at committed offsets. */
static void topic_begin_partitions(struct core_consumer *consumer, struct core_consumer_topic *t)
{
    bool use_requested_start = t->begun == 0 || t->start == FLOTILLA_START_COMMITTED;

    for (; t->begun < t->topic->partition_count; t->begun++) {
        struct core_consumer_partition *p = core_consumer_partition_get(consumer, t->topic, t->begun);
        if (p != NULL)
            core_consumer_partition_begin(p, use_requested_start ? t->start : FLOTILLA_START_BEGINNING,
                                          t->value);
    }
}

/* Requests the metadata of a topic that is not known. An access error is reported once, unless the topic's
 * partitions have started and report it themselves. */
static void topic_await_metadata(struct core *core, struct core_consumer *consumer,
                                 struct core_consumer_topic *t)
{
    const char *message;
    int status = core_access_error(core, t->topic, NULL, &message);

    if (status == 0) {
        core_metadata_need(core);
        return;
    }
    if (t->begun == 0 && t->access_error != status)
        core_consumer_push_topic_error(consumer, t->topic->name, status, message);
    t->access_error = status;
    core_wake_after_denial(core);
}

/* For a subscription to all partitions, starts the partitions that are now known, or reports that the topic
 * is missing. */
static void topic_check(struct core *core, struct core_consumer *consumer, struct core_consumer_topic *t)
{
    int missing = core_topic_missing(core, t->topic);

    if (!t->all)
        return;
    if (missing != 0 && t->begun == 0 && !core_awaits_primary(core, missing, t->topic->missing.message)) {
        t->all = false;
        core_consumer_push_topic_error(consumer, t->topic->name, missing,
                                       missing == ERR_UNKNOWN_TOPIC ? "no such topic" : error_text(missing));
    } else if (!t->topic->known) {
        topic_await_metadata(core, consumer, t);
    } else {
        topic_begin_partitions(consumer, t);
    }
}

void core_consumer_subscribe(struct core_consumer *consumer, const char *topic_name, int32_t partition,
                             enum flotilla_start start, int64_t value)
{
    struct core *core = consumer->core;
    struct core_topic *topic = core_topic_get(core, topic_name);
    struct core_consumer_topic *t = core_consumer_topic_get(consumer, topic);

    if (!topic->known && topic->missing_since_ns != 0)
        /* The topic may have just been created, so the grace period restarts. */
        topic->missing_since_ns = core->now;
    if (partition >= 0) {
        struct core_consumer_partition *p = core_consumer_partition_get(consumer, topic, (uint32_t)partition);
        if (p != NULL)
            core_consumer_partition_begin(p, start, value);
    } else {
        t->all = true;
        t->start = start;
        t->value = value;
        t->begun = 0;
        t->access_error = 0;
        topic_check(core, consumer, t);
    }
    core_run(core);
}

void core_consumer_unsubscribe(struct core_consumer *consumer, const char *topic_name, int32_t partition)
{
    struct core_topic *topic = core_topic_get(consumer->core, topic_name);

    if (partition < 0)
        core_consumer_topic_get(consumer, topic)->all = false;
    for (uint64_t i = 0; i < consumer->partition_count; i++) {
        struct core_consumer_partition *p = consumer->partitions[i];
        if (p->topic == topic && (partition < 0 || p->index == (uint32_t)partition))
            core_consumer_partition_end(p);
    }
    core_run(consumer->core);
}

/* ---- consumer lifecycle ---- */

struct core_consumer *core_consumer_create(struct core *core, const struct client_settings *settings,
                                           struct inbox *inbox)
{
    struct core_consumer *consumer = memory_zalloc(sizeof(*consumer));

    consumer->core = core;
    consumer->settings = *settings;
    consumer->inbox = inbox;
    core_consumer_commits_init(consumer);
    TAILQ_INIT(&consumer->topics);
    TAILQ_INSERT_TAIL(&core->consumers, consumer, link);
    return consumer;
}

void core_consumer_destroy(struct core_consumer *consumer)
{
    struct core *core = consumer->core;
    struct core_consumer_topic *t;

    if (consumer->on_destroy != NULL)
        consumer->on_destroy(core, consumer);
    core_consumer_commits_cancel(consumer);
    core_member_destroy(consumer->member);
    for (uint64_t i = 0; i < consumer->partition_count; i++)
        core_consumer_partition_destroy(consumer->partitions[i]);
    while ((t = TAILQ_FIRST(&consumer->topics)) != NULL) {
        TAILQ_REMOVE(&consumer->topics, t, link);
        if (t->fetch != NULL)
            t->fetch->consumer = NULL;
        free(t);
    }
    TAILQ_REMOVE(&core->consumers, consumer, link);
    free(consumer->partitions);
    free(consumer);
    core_run(core);
}

static void wake_released(void *data, void *owner)
{
    struct core_consumer_partition *p = owner;

    core_work_queue(data, &p->work);
}

void core_consumer_wake(struct core_consumer *consumer)
{
    inbox_collect(consumer->inbox, wake_released, consumer->core);
    core_member_wake(consumer->member);
    core_run(consumer->core);
}

static void wake_all(struct core *core)
{
    for (struct core_consumer *c = TAILQ_FIRST(&core->consumers); c != NULL; c = TAILQ_NEXT(c, link)) {
        for (struct core_consumer_topic *t = TAILQ_FIRST(&c->topics); t != NULL; t = TAILQ_NEXT(t, link))
            topic_check(core, c, t);
        for (uint64_t i = 0; i < c->partition_count; i++)
            core_work_queue(core, &c->partitions[i]->work);
        core_member_wake(c->member);
    }
}

static bool on_frame(struct core_endpoint *e, const struct core_frame *frame)
{
    switch (frame->head.type) {
    case FRAME_PUSH:
        core_consumer_on_push(e, frame);
        return true;
    case FRAME_GROUP_ASSIGNMENT:
        core_member_on_assignment(e, frame);
        return true;
    default:
        return false;
    }
}

const struct core_feature core_consumers_feature = {
    .wake = wake_all,
    .on_frame = on_frame,
    .wants_topic = core_members_want_topic,
};
