/* Handles RECOVER. */
#include "node/frontend/native/admin/handlers.h"
#include "node/service/admin/admin.h"
#include "proto/schema/client_recovery.pb-c.h"
#include "proto/util/memory.h"
#include <stdlib.h>

struct recover_state {
    struct admin_req req;
    struct recovery_report report;
};

static Flotilla__Recovery__Log *encode_log(const struct recovered_log *log)
{
    Flotilla__Recovery__Log *m = memory_alloc(sizeof(*m));
    flotilla__recovery__log__init(m);
    m->topic = log->topic;
    m->vhost = log->vhost;
    m->queue = log->queue;
    m->partition = log->partition;
    m->chosen = log->chosen;
    m->n_survivors = log->survivor_count;
    m->survivors = memory_alloc((m->n_survivors + 1) * sizeof(*m->survivors));
    for (size_t i = 0; i < m->n_survivors; i++) {
        Flotilla__Recovery__Survivor *survivor = m->survivors[i] = memory_alloc(sizeof(*survivor));
        flotilla__recovery__survivor__init(survivor);
        survivor->node_id = log->survivors[i].node_id;
        survivor->end_offset = log->survivors[i].end_offset;
        survivor->intact = log->survivors[i].is_intact;
    }
    return m;
}

static void free_log(Flotilla__Recovery__Log *m)
{
    for (size_t i = 0; i < m->n_survivors; i++)
        free(m->survivors[i]);
    free(m->survivors);
    free(m);
}

static void on_recovered(struct admin_req *req, int error)
{
    /* The response frees the request's state. */
    struct recovery_report report = container_of(req, struct recover_state, req)->report;
    Flotilla__Status status = status_make(error, req->error->message);
    Flotilla__Recovery__Response response = FLOTILLA__RECOVERY__RESPONSE__INIT;
    response.status = &status;
    response.offset_jump = report.offset_jump;
    response.n_logs = error == 0 ? report.count : 0;
    response.logs = memory_alloc((response.n_logs + 1) * sizeof(*response.logs));
    for (size_t i = 0; i < response.n_logs; i++)
        response.logs[i] = encode_log(&report.logs[i]);
    request_respond(req->data, &response.base);
    for (size_t i = 0; i < response.n_logs; i++)
        free_log(response.logs[i]);
    free(response.logs);
    recovery_report_clear(&report);
}

void native_recover(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__Recovery__Request *m = (const Flotilla__Recovery__Request *)message;
    struct recover_state *state = request_state(r, sizeof(*state));
    state->req.data = r;
    state->req.timeout_ms = m->timeout_ms;
    state->req.validate_only = !m->accept_data_loss;
    admin_recover_cluster(request_session(r), &state->req, m->lost, m->n_lost, &state->report, on_recovered);
}
