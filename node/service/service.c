/* The life cycle and metrics of the service layer. */
#include "node/base/assert.h"
#include "node/config/config.h"
#include "node/partition/partition.h"
#include "node/queue/host.h"
#include "node/service/name_gate.h"
#include "node/service/queues/definitions/definitions.h"
#include "node/service/relay.h"
#include "node/service/schemas/compiler.h"
#include "node/service/schemas/contract.h"
#include "node/service/schemas/decoder.h"
#include "node/service/schemas/registry.h"
#include "node/service/service.h"
#include "node/session/authorize.h"
#include "node/session/creators.h"
#include "node/session/login/login.h"
#include "node/session/policy_access.h"
#include "node/session/pools.h"
#include "node/storage/disk_reserve.h"

static void init_quota(struct service *s, enum quota_kind kind, uint64_t bytes_per_s, const char *labels)
{
    struct service_quota *q = &s->quotas[kind];
    q->default_bytes_per_s = bytes_per_s;
    quota_init(&q->clients);
    quota_init(&q->users);
    metrics_add_histogram(s->metrics, &q->metric, "flotilla_quota_delay_seconds",
                          "Delays imposed on clients that exceeded their quota.", labels, &q->delays_ns);
}

void service_init(struct service *s)
{
    ASSERT(s->env != NULL && s->config != NULL);
    s->draining = false;
    s->started_ns = env_now_ns(s->env);
    list_init(&s->access_observers);
    list_init(&s->clients);
    list_init(&s->relayed);
    pools_open(s);
    s->name_gate = name_gate_create(s);
    s->authorizer = authorizer_create(s);
    s->policy_cache = policy_cache_create();
    logins_open(s);
    s->queue_definitions = queue_definitions_create();
    s->schema_compiler = schema_compiler_create(s->metrics, s->config->schema_cache_bytes);
    s->contracts = contracts_create(s);
    s->decoder = decoder_create(s);
    s->registry = registry_create(s);
    wait_queues_init(&s->waits, s->env);
    metrics_add_counter(s->metrics, &s->waits_metric, "flotilla_requests_delayed_total",
                        "Times that a request was queued to wait for a leader or for capacity.", "",
                        &s->waits.waits);
    metrics_add_counter(s->metrics, &s->fetch_waits_metric, "flotilla_fetch_waits_total",
                        "Fetches that had to wait for records.", "", &s->fetch_waits);
    metrics_add_counter(s->metrics, &s->fetch_redirects_metric, "flotilla_fetch_redirects_total",
                        "Times that a leader redirected a consumer to a follower in its rack.", "",
                        &s->fetch_redirects);
    init_quota(s, QUOTA_PRODUCE, s->config->quota_produce_bytes_per_s, "operation=\"produce\"");
    init_quota(s, QUOTA_FETCH, s->config->quota_fetch_bytes_per_s, "operation=\"fetch\"");
}

void service_leader_changed(struct service *s, uint64_t raft_group_id)
{
    s->liveness_changes++;
    wait_queue_wake(&s->waits, raft_group_id);
}

void service_peer_changed(struct service *s)
{
    s->liveness_changes++;
}

size_t service_read_bytes(const struct service *s)
{
    return s->fetched_bytes + (s->broker != NULL ? broker_reading_bytes(s->broker) : 0);
}

void service_drain(struct service *s)
{
    s->draining = true;
    name_gate_drain(s->name_gate);
    if (s->queue_host != NULL)
        queue_host_drain(s->queue_host);
}

void service_stop(struct service *s)
{
    s->is_stopped = true;
    relay_abort_all(s);
    wait_queues_retry_all(&s->waits);
}

void service_close(struct service *s)
{
    ASSERT(s->fetched_bytes == 0);
    authorizer_destroy(s->authorizer);
    policy_cache_destroy(s->policy_cache);
    logins_close(s);
    queue_definitions_destroy(s->queue_definitions);
    contracts_destroy(s->contracts);
    registry_destroy(s->registry);
    decoder_destroy(s->decoder);
    schema_compiler_destroy(s->schema_compiler);
    wait_queues_close(&s->waits);
    name_gate_destroy(s->name_gate);
    pools_close(s);
    creators_close(s);
    metrics_remove(&s->waits_metric);
    metrics_remove(&s->fetch_waits_metric);
    metrics_remove(&s->fetch_redirects_metric);
    for (unsigned kind = 0; kind < QUOTA_KINDS; kind++) {
        metrics_remove(&s->quotas[kind].metric);
        quota_close(&s->quotas[kind].clients);
        quota_close(&s->quotas[kind].users);
    }
}

struct env_disk_usage service_disk_usage(const struct service *s)
{
    return disk_reserve_usage(s->reserve);
}
