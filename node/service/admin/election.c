/* Polls partitions until their preferred replicas lead; see election.h. */
#include "node/service/admin/admin.h"
#include "node/service/admin/election.h"
#include "node/service/metadata_view.h"
#include "node/session/authorize.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"

enum { POLL_INTERVAL_MS = 100 };

static const struct partition_meta *find_partition(const struct service *s,
                                                   const struct partition_election *e)
{
    const struct topic_meta *topic = metadata_topic(view_metadata(s), e->topic);
    bool exists = topic != NULL && e->partition >= 0 && (uint32_t)e->partition < topic->partition_count;
    return exists ? &topic->partitions[e->partition] : NULL;
}

static enum election_outcome first_outcome(const struct election_req *req, const struct partition_election *e)
{
    const struct partition_meta *partition = find_partition(req->service, e);
    if (partition == NULL)
        return ELECTION_UNKNOWN_PARTITION;
    uint32_t leader_id = view_leader(req->service, partition, NULL);
    if (req->unclean)
        return leader_id != 0 ? ELECTION_NOT_NEEDED : ELECTION_NO_MAJORITY;
    return leader_id == partition->replicas[0] ? ELECTION_NOT_NEEDED : ELECTION_PREFERRED_NOT_IN_SYNC;
}

/* Updates the outcome. Returns true if it may still change. */
static bool is_pending(const struct service *s, struct partition_election *e)
{
    if (e->outcome != ELECTION_PREFERRED_NOT_IN_SYNC)
        return false;
    const struct partition_meta *partition = find_partition(s, e);
    if (partition == NULL)
        e->outcome = ELECTION_TOPIC_DELETED;
    else if (view_leader(s, partition, NULL) == partition->replicas[0])
        e->outcome = ELECTION_DONE;
    return e->outcome == ELECTION_PREFERRED_NOT_IN_SYNC;
}

static void on_poll(struct env_timer *timer)
{
    struct election_req *req = container_of(timer, struct election_req, timer);
    struct env *env = req->service->env;
    bool any_pending = false;
    for (size_t i = 0; i < req->count; i++)
        any_pending |= is_pending(req->service, &req->partitions[i]);
    if (any_pending && env_now_ns(env) < req->deadline_ns)
        env_timer_start(env, timer, POLL_INTERVAL_MS * NS_PER_MS, on_poll);
    else
        async_complete(&req->async, 0);
}

static void deliver(struct async *a)
{
    struct election_req *req = container_of(a, struct election_req, async);
    req->cb(req);
}

static void cancel(struct async *a)
{
    struct election_req *req = container_of(a, struct election_req, async);
    env_timer_stop(req->service->env, &req->timer);
    async_complete_later(a, 0);
}

static const struct async_type election_type = {.deliver = deliver, .cancel = cancel, .has_timeout = true};

int admin_elect_leaders(const struct session *session, struct election_req *req,
                        void (*cb)(struct election_req *req))
{
    struct service *s = session->service;
    int denial = authorize(session, ACL_OPERATE, ACL_CLUSTER, ACL_CLUSTER_NAME);
    if (denial != 0)
        return denial;
    req->service = s;
    req->cb = cb;
    async_begin(&req->async, &election_type, s->env);
    req->deadline_ns = env_now_ns(s->env) + admin_timeout_ms(req->timeout_ms) * NS_PER_MS;
    for (size_t i = 0; i < req->count; i++)
        req->partitions[i].outcome = first_outcome(req, &req->partitions[i]);
    env_timer_start(s->env, &req->timer, 0, on_poll);
    async_submitted(&req->async);
    return 0;
}
