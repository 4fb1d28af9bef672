/* Writes the markers that a coordinator on another node has sent, and responds once each has a result. */
#include "node/transaction/markers.h"

#include "node/partition/transactions.h"
#include "proto/schema/transaction.pb-c.h"
#include "proto/util/memory.h"
#include <stdlib.h>

struct received_markers {
    struct rpc_call *call;
    size_t count;
    size_t references; /* One for each write in progress, and one while the writes are being started. */
    int32_t *errors;
    struct marker_req writes[];
};

static void release(struct received_markers *r)
{
    if (--r->references > 0)
        return;
    Flotilla__MarkersResponse response = FLOTILLA__MARKERS_RESPONSE__INIT;
    response.errors = r->errors;
    response.n_errors = r->count;
    rpc_respond(r->call, 0, &(struct rpc_body){.header = &response.base});
    free(r->errors);
    free(r);
}

static void on_written(struct marker_req *req, int status)
{
    struct received_markers *r = req->data;
    r->errors[req - r->writes] = status;
    release(r);
}

/* Returns 0 if the write has started, or the marker's error. */
static int start_write(struct broker *b, const Flotilla__MarkerWrite *m, struct marker_req *req)
{
    if (m->producer_id < 0 || m->producer_epoch < 0 || m->producer_epoch > INT16_MAX || m->decision < 0)
        return ERR_PROTOCOL;
    struct partition *p = broker_partition(b, m->raft_group_id);
    if (p == NULL)
        return ERR_NOT_LEADER;
    const struct marker marker = {.producer_id = m->producer_id,
                                  .producer_epoch = (int16_t)m->producer_epoch,
                                  .commits = m->commits,
                                  .coordinator_epoch = m->coordinator_epoch,
                                  .decision = m->decision};
    req->creator = m->creator;
    partition_write_marker(p, req, &marker, on_written);
    return 0;
}

static void write_all(struct broker *b, struct rpc_call *call, const Flotilla__MarkersRequest *m)
{
    struct received_markers *r = memory_zalloc(sizeof(*r) + m->n_markers * sizeof(r->writes[0]));
    r->call = call;
    r->count = m->n_markers;
    r->references = 1;
    r->errors = memory_zalloc(r->count * sizeof(r->errors[0]));
    for (size_t i = 0; i < r->count; i++) {
        r->writes[i].data = r;
        r->errors[i] = start_write(b, m->markers[i], &r->writes[i]);
        r->references += r->errors[i] == 0;
    }
    release(r);
}

void markers_receive(void *data, struct rpc_call *call, const struct rpc_received *request)
{
    enum { MARKER_BYTES_MAX = 64 };
    Flotilla__MarkersRequest *m =
        request->header_size <= MARKERS_PER_REQUEST * MARKER_BYTES_MAX
            ? flotilla__markers_request__unpack(NULL, request->header_size, request->header)
            : NULL;
    if (m != NULL && m->n_markers > 0 && m->n_markers <= MARKERS_PER_REQUEST)
        write_all(data, call, m);
    else
        rpc_respond(call, ERR_PROTOCOL, NULL);
    if (m != NULL)
        flotilla__markers_request__free_unpacked(m, NULL);
}
