/* The waits for metadata, partition leaders and coordinators; see discovery.h. */
#include "node/service/discovery/discovery.h"
#include "node/service/groups/group_op.h"
#include "node/service/metadata_view.h"
#include "node/service/transactions/transaction_op.h"
#include "node/transaction/runtime.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <string.h>

enum {
    /* Longer than an election takes after all nodes restart. Giving up earlier would close the connection,
     * and each closed connection doubles the client's reconnect backoff. */
    METADATA_WAIT_MS = 3000,
    METADATA_POLL_MS = 20,
};

static void begin(const struct session *session, struct discovery *d, discovery_cb cb)
{
    *d = (struct discovery){.data = d->data, .service = session->service, .session = session, .cb = cb};
}

/* ---- metadata ---- */

static void on_poll(struct env_timer *timer)
{
    struct discovery *d = container_of(timer, struct discovery, timer);
    const struct service *s = d->service;
    if (view_is_loaded(s) || s->draining || env_now_ns(s->env) >= d->deadline_ns)
        d->cb(d);
    else
        env_timer_start(s->env, timer, METADATA_POLL_MS * NS_PER_MS, on_poll);
}

void discovery_await_metadata(const struct session *session, struct discovery *d, discovery_cb cb)
{
    begin(session, d, cb);
    d->deadline_ns = env_now_ns(d->service->env) + METADATA_WAIT_MS * NS_PER_MS;
    env_timer_start(d->service->env, &d->timer, METADATA_POLL_MS * NS_PER_MS, on_poll);
}

/* ---- leaders ---- */

static void on_settled(struct leader_wait *wait)
{
    struct discovery *d = container_of(wait, struct discovery, wait);
    d->cb(d);
}

static void start_wait(struct discovery *d, size_t count,
                       bool (*settled)(struct leader_wait *wait, uint64_t *raft_group_id))
{
    d->count = count <= DISCOVERY_NAMES_MAX ? count : 0;
    d->awaits_leaders = true;
    leader_wait_start(d->service, &d->wait, settled, on_settled);
}

/* Ignores the topics that the client may not describe, because a delay would reveal that they exist. */
static const struct topic_meta *find_topic(const struct session *session, const struct topic_ref *ref)
{
    if (ref->id != NULL)
        return view_visible_topic_by_id(session, ref->id);
    return ref->name != NULL ? view_visible_topic(session, ref->name, strlen(ref->name)) : NULL;
}

static bool topics_have_leaders(struct leader_wait *wait, uint64_t *raft_group_id)
{
    const struct discovery *d = container_of(wait, struct discovery, wait);
    uint32_t budget = TOPIC_PARTITIONS_MAX; /* Limits the CPU time of one check. */
    for (size_t i = 0; i < d->count; i++) {
        const struct topic_meta *topic = find_topic(d->session, &d->topics[i]);
        for (uint32_t k = 0; topic != NULL && k < topic->partition_count && budget > 0; k++, budget--) {
            if (view_live_leader(d->service, &topic->partitions[k]) == 0) {
                *raft_group_id = topic->partitions[k].raft_group_id;
                return false;
            }
        }
    }
    return !auto_create_awaits_metadata(d->creation);
}

void discovery_await_leaders(const struct session *session, struct discovery *d,
                             const struct topic_ref *topics, size_t count,
                             const struct auto_create_req *creation, discovery_cb cb)
{
    begin(session, d, cb);
    d->topics = topics;
    d->creation = creation;
    start_wait(d, count, topics_have_leaders);
}

static bool groups_have_coordinators(struct leader_wait *wait, uint64_t *raft_group_id)
{
    const struct discovery *d = container_of(wait, struct discovery, wait);
    for (size_t i = 0; i < d->count; i++) {
        const struct partition_meta *partition =
            d->names[i] != NULL ? group_partition(d->service, d->names[i]) : NULL;
        if (partition != NULL && view_live_leader(d->service, partition) == 0) {
            *raft_group_id = partition->raft_group_id;
            return false;
        }
    }
    return true;
}

void discovery_await_coordinators(const struct session *session, struct discovery *d,
                                  const char *const *groups, size_t count, discovery_cb cb)
{
    begin(session, d, cb);
    d->names = groups;
    start_wait(d, count, groups_have_coordinators);
}

/* Ignores the ids that the client may not describe, so the client cannot make the cluster create a topic. */
static bool may_find(const struct discovery *d, const char *transactional_id)
{
    return transactional_id_is_valid(transactional_id) &&
           authorize_permits(d->session, ACL_DESCRIBE, ACL_TRANSACTIONAL_ID, transactional_id);
}

static bool transactions_have_coordinators(struct leader_wait *wait, uint64_t *raft_group_id)
{
    const struct discovery *d = container_of(wait, struct discovery, wait);
    for (size_t i = 0; i < d->count; i++) {
        const struct partition_meta *partition =
            may_find(d, d->names[i])
                ? transaction_runtime_partition(d->service->transaction_runtime, d->names[i])
                : NULL;
        if (partition != NULL && view_live_leader(d->service, partition) == 0) {
            *raft_group_id = partition->raft_group_id;
            return false;
        }
    }
    return true;
}

static void on_transactions_topic_poll(struct env_timer *timer)
{
    struct discovery *d = container_of(timer, struct discovery, timer);
    const struct service *s = d->service;
    bool is_needed = false;
    for (size_t i = 0; i < d->count && !is_needed; i++)
        is_needed = may_find(d, d->names[i]);
    if (is_needed && !s->draining && env_now_ns(s->env) < d->deadline_ns &&
        transaction_runtime_require_topic(s->transaction_runtime) == ERR_LEADER_NOT_AVAILABLE)
        env_timer_start(s->env, timer, TRANSACTIONS_TOPIC_POLL_MS * NS_PER_MS, on_transactions_topic_poll);
    else
        start_wait(d, d->count, transactions_have_coordinators);
}

void discovery_await_transaction_coordinators(const struct session *session, struct discovery *d,
                                              const char *const *transactional_ids, size_t count,
                                              discovery_cb cb)
{
    begin(session, d, cb);
    d->names = transactional_ids;
    d->count = count;
    d->deadline_ns = env_now_ns(d->service->env) + TRANSACTIONS_TOPIC_WAIT_MS * NS_PER_MS;
    on_transactions_topic_poll(&d->timer);
}

void discovery_stop(struct discovery *d)
{
    if (d->awaits_leaders)
        leader_wait_stop(&d->wait);
    else
        env_timer_stop(d->service->env, &d->timer);
}
