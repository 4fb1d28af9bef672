#include "node/service/holds.h"
#include "node/cluster/cluster.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/service/storage_quota.h"
#include "node/session/access.h"
#include "node/session/author.h"
#include "node/session/authorize.h"
#include <string.h>

/* Any other user could fill the quota, or write the erased data again. */
static bool is_mere_reader(struct service *s, const Flotilla__Author *author, const struct topic_meta *topic)
{
    struct session session;
    session_init_author(&session, &s->sessions, author);
    return (topic->owner == NULL || strcmp(sessions_account(&s->sessions, topic->owner),
                                           sessions_account(&s->sessions, author->user)) != 0) &&
           !authorize_permits(&session, ACL_WRITE, ACL_TOPIC, topic->name) &&
           !authorize_permits(&session, ACL_ALTER_CONFIGS, ACL_TOPIC, topic->name);
}

bool hold_yields(void *service, uint64_t log_id, uint64_t queue_id, bool delays_erasure)
{
    struct service *s = service;
    /* Metadata that is behind may lack a higher quota or a new right. */
    if (s->storage_quotas == NULL || !cluster_metadata_current(s->cluster) || !access_is_ready(&s->sessions))
        return false;
    const struct metadata *m = cluster_metadata(s->cluster);
    const struct queue_meta *q = metadata_queue_by_id(m, queue_id);
    return q != NULL && q->topic_author != NULL && (delays_erasure || storage_quota_is_near(s, log_id)) &&
           is_mere_reader(s, q->topic_author, metadata_topic_by_id(m, q->topic_id));
}
