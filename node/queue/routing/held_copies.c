/* Names and finds the held queues; see held_copies.h. */
#include "node/queue/routing/held_copies.h"
#include "node/cluster/metadata/access/metadata_access.h"
#include <stdio.h>
#include <string.h>

static bool is_deleted(const struct metadata *m, const Flotilla__Author *author)
{
    if (author == NULL || author->created == 0)
        return false;
    const Flotilla__UserRecord *user = metadata_user(m, author->user);
    return user == NULL || user->created != author->created;
}

bool subscription_holds_copies(const struct metadata *m, const struct subscription *s)
{
    const struct queue_meta *q = is_deleted(m, s->author) ? metadata_queue(m, s->vhost, s->queue) : NULL;
    return q != NULL && !(q->settings.subscription_of != NULL && q->settings.webhook_url != NULL &&
                          is_deleted(m, q->webhook_author));
}

void held_queue_name(const struct subscription *s, char name[QUEUE_NAME_MAX + 1])
{
    snprintf(name, QUEUE_NAME_MAX + 1, HELD_QUEUE_PREFIX "%s", s->id);
}

bool queue_holds_copies(const struct queue_meta *q)
{
    return strncmp(q->name, HELD_QUEUE_PREFIX, strlen(HELD_QUEUE_PREFIX)) == 0;
}

const struct queue_meta *metadata_held_queue(const struct metadata *m, const struct subscription *s)
{
    char name[QUEUE_NAME_MAX + 1];
    held_queue_name(s, name);
    return metadata_queue(m, s->vhost, name);
}

const struct subscription *metadata_subscription_of_held(const struct metadata *m, const struct queue_meta *q)
{
    const char *topic = management_attribute(&q->management, HELD_TOPIC_ATTRIBUTE),
               *queue = management_attribute(&q->management, HELD_QUEUE_ATTRIBUTE);
    return topic != NULL && queue != NULL ? metadata_subscription(m, q->vhost, topic, queue) : NULL;
}
