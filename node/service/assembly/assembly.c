/* The life cycle and metrics of the service layer. */
#include "node/service/assembly/assembly.h"
#include "node/base/assert.h"
#include "node/cluster/schemas/compiler.h"
#include "node/config/config.h"
#include "node/queue/runtime.h"
#include "node/service/access/imported_users.h"
#include "node/service/data/fetch_origins.h"
#include "node/service/name_gate.h"
#include "node/service/queues/definitions/definitions.h"
#include "node/service/relay.h"
#include "node/service/schemas/contract.h"
#include "node/service/schemas/decoder.h"
#include "node/service/schemas/registry.h"
#include "node/service/service.h"

void service_init(struct service *s)
{
    ASSERT(s->env != NULL && s->config != NULL);
    s->sessions.convert_password = admin_convert_imported;
    s->started_ns = env_now_ns(s->env);
    list_init(&s->clients);
    list_init(&s->relayed);
    s->name_gate = name_gate_create(s);
    s->fetch_origins = fetch_origins_create();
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
    metrics_add_counter(
        s->metrics, &s->withheld.metric, "flotilla_access_withheld_total",
        "Times that a definition did not pass a message on, because its author has lost the right to it.", "",
        &s->withheld.count);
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

void service_drain(struct service *s)
{
    s->draining = s->sessions.waives_quotas = true;
    name_gate_drain(s->name_gate);
    if (s->queue_runtime != NULL)
        queue_runtime_drain(s->queue_runtime);
}

void service_stop(struct service *s)
{
    s->is_stopped = true;
    s->sessions.convert_password = NULL;
    relay_abort_all(s);
    wait_queues_retry_all(&s->waits);
}

void service_close(struct service *s)
{
    ASSERT(s->fetched_bytes == 0);
    fetch_origins_destroy(s->fetch_origins);
    queue_definitions_destroy(s->queue_definitions);
    contracts_destroy(s->contracts);
    registry_destroy(s->registry);
    decoder_destroy(s->decoder);
    schema_compiler_destroy(s->schema_compiler);
    wait_queues_close(&s->waits);
    name_gate_destroy(s->name_gate);
    metrics_remove(&s->waits_metric);
    metrics_remove(&s->fetch_waits_metric);
    metrics_remove(&s->fetch_redirects_metric);
    metrics_remove(&s->withheld.metric);
}
