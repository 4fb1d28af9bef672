/* Runs a probe on this node or on a peer; see record_probe.h. */
#include "node/monitor/record_probe.h"
#include "node/cluster/cluster.h"
#include "node/rpc/rpc.h"
#include "node/service/groups/lag.h"
#include "node/service/service.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum { PROBE_TIMEOUT_MS = 1000, PROBE_BYTES_MAX = 64 };

struct probe {
    struct probe **handle; /* NULL if the result is no longer needed, or if a peer needs it. */
    void (*cb)(struct probe **handle, const probe_result *result);
    struct rpc_call *call; /* The peer's request, or NULL. */
    struct rpc_request request;
    struct session session;
    struct lag_call lag;
};

void probe_stop(struct probe **handle)
{
    if (*handle != NULL)
        (*handle)->handle = NULL;
    *handle = NULL;
}

static void finish(struct probe *p, const probe_result *result)
{
    if (p->call != NULL)
        rpc_respond(p->call, result != NULL ? 0 : ERR_LEADER_NOT_AVAILABLE,
                    result != NULL ? &(struct rpc_body){.header = &result->base} : NULL);
    if (p->handle != NULL) {
        *p->handle = NULL;
        p->cb(p->handle, result);
    }
    free(p);
}

static void on_measured(struct lag_call *lag, int status)
{
    probe_result result = FLOTILLA__MONITOR__PROBE_RESPONSE__INIT;
    result.has_record = lag->has_record;
    result.blocking_producer_id = lag->blocking_producer_id;
    /* A read from the log start offset proves nothing about the deleted offsets. */
    result.record_offset = lag->committed_offset >= lag->start_offset ? lag->record_offset : 0;
    bool is_known = status == 0 && (lag->has_record || lag->lag_ms == 0);
    finish(container_of(lag, struct probe, lag), is_known ? &result : NULL);
}

static void on_response(struct rpc_request *req, int status, const struct rpc_received *response)
{
    probe_result *result =
        status == 0 ? flotilla__monitor__probe_response__unpack(NULL, response->header_size, response->header)
                    : NULL;
    finish(container_of(req, struct probe, request), result);
    if (result != NULL)
        flotilla__monitor__probe_response__free_unpacked(result, NULL);
}

static struct probe *create(struct service *s)
{
    struct probe *p = memory_zalloc(sizeof(*p));
    session_init_internal(&p->session, &s->sessions);
    return p;
}

static void measure(struct probe *p, struct partition_id id, int64_t offset)
{
    p->lag = (struct lag_call){.committed_offset = offset, .may_read = true};
    partition_call_init(&p->lag.partition, id);
    p->lag.partition.may_wait = false;
    service_measure_lag(&p->session, &p->lag, on_measured);
}

void probe_serve(struct service *s, struct rpc_call *call, const struct rpc_received *request)
{
    const struct slice payload = request->payload;
    Flotilla__Monitor__ProbeRequest *m =
        payload.size <= PROBE_BYTES_MAX
            ? flotilla__monitor__probe_request__unpack(NULL, payload.size, payload.data)
            : NULL;
    if (m != NULL && m->topic_id.len == PARTITION_ID_TOPIC_SIZE) {
        struct probe *p = create(s);
        p->call = call;
        measure(p, partition_id_of(m->topic_id.data, m->partition), m->offset);
    } else {
        rpc_respond(call, ERR_PROTOCOL, NULL);
    }
    if (m != NULL)
        flotilla__monitor__probe_request__free_unpacked(m, NULL);
}

void probe_start(struct service *s, uint32_t leader_id, struct partition_id id, int64_t offset,
                 struct probe **handle, void (*cb)(struct probe **handle, const probe_result *result))
{
    struct probe *p = *handle = create(s);
    p->handle = handle;
    p->cb = cb;
    if (leader_id == cluster_self(s->cluster)) {
        measure(p, id, offset);
        return;
    }
    Flotilla__Monitor__ProbeRequest m = FLOTILLA__MONITOR__PROBE_REQUEST__INIT;
    unsigned char packed[PROBE_BYTES_MAX];
    m.topic_id = (ProtobufCBinaryData){PARTITION_ID_TOPIC_SIZE, id.topic};
    m.partition = id.index;
    m.offset = offset;
    struct slice payload = slice_copy(packed, flotilla__monitor__probe_request__pack(&m, packed));
    if (rpc_request_send(s->rpc, &p->request, leader_id, RPC_REQUEST_WATERMARKS,
                         &(struct rpc_body){.payload = &payload, .payload_count = 1}, PROBE_TIMEOUT_MS,
                         on_response) != 0)
        finish(p, NULL);
}
