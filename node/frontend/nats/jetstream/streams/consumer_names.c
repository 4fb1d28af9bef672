#include "node/frontend/nats/jetstream/streams/consumer_names.h"
#include "proto/subject.h"
#include <stdio.h>
#include <string.h>

static bool is_consumer_name(const char *name)
{
    return strpbrk(name, ".*>/\\") == NULL && subject_is_valid(name);
}

bool js_consumer_queue_name(const char *stream, const char *consumer, char name[QUEUE_NAME_MAX + 1])
{
    return strchr(stream, ':') == NULL && is_consumer_name(consumer) &&
           snprintf(name, QUEUE_NAME_MAX + 1, "%s:%s", stream, consumer) <= QUEUE_NAME_MAX;
}

const char *js_consumer_name(const struct queue_meta *q)
{
    if (q->storage != QUEUE_ATTACHED || strcmp(q->vhost, VHOST_DEFAULT) != 0)
        return NULL;
    size_t size = strlen(q->settings.topic);
    bool has_prefix = strncmp(q->name, q->settings.topic, size) == 0 && q->name[size] == ':';
    return has_prefix && is_consumer_name(q->name + size + 1) ? q->name + size + 1 : NULL;
}
