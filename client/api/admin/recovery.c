/* Implements the administration call that continues after a majority is lost. */
#include "client/api/client.h"
#include "proto/schema/client_recovery.pb-c.h"

static const struct flotilla_recovered_log *unpack_log(void *result, const Flotilla__Recovery__Log *m)
{
    struct flotilla_recovered_log *log = client_result_alloc(result, sizeof(*log));
    const struct flotilla_surviving_replica **survivors =
        client_result_alloc(result, (m->n_survivors + 1) * sizeof(*survivors));

    for (size_t i = 0; i < m->n_survivors; i++) {
        struct flotilla_surviving_replica *survivor = client_result_alloc(result, sizeof(*survivor));
        survivor->node_id = m->survivors[i]->node_id;
        survivor->end_offset = m->survivors[i]->end_offset;
        survivor->intact = m->survivors[i]->intact;
        survivors[i] = survivor;
    }
    *log = (struct flotilla_recovered_log){.topic = m->topic,
                                           .vhost = m->vhost,
                                           .queue = m->queue,
                                           .partition = m->partition,
                                           .survivors = survivors,
                                           .survivor_count = m->n_survivors,
                                           .chosen = m->chosen};
    return log;
}

int flotilla_cluster_recover(struct flotilla_client *client, const uint32_t *lost, size_t lost_count,
                             int accept_data_loss, int timeout_ms, const struct flotilla_recovery **out,
                             char *error, size_t error_size)
{
    Flotilla__Recovery__Request m = FLOTILLA__RECOVERY__REQUEST__INIT;
    Flotilla__Recovery__Response *response = NULL;
    struct client_request request = {
        .call = {.type = FRAME_RECOVER,
                 .timeout_ns = client_timeout_ns(timeout_ms),
                 .prefers_bootstrap = true},
        .message = &m.base,
    };
    struct flotilla_recovery *recovery = client_result_create(sizeof(*recovery));

    *out = NULL;
    if (recovery == NULL)
        return client_error(error, error_size, ERR_OUT_OF_MEMORY, "out of memory");
    m.lost = (uint32_t *)(uintptr_t)lost;
    m.n_lost = lost_count;
    m.accept_data_loss = accept_data_loss != 0;
    m.timeout_ms = client_node_timeout_ms(timeout_ms);
    int rc =
        client_request_run(client, &request, client_result_arena(recovery),
                           &flotilla__recovery__response__descriptor, &response, NULL, error, error_size);
    if (rc != 0) {
        flotilla_result_free(recovery);
        return rc;
    }
    const struct flotilla_recovered_log **logs =
        client_result_alloc(recovery, (response->n_logs + 1) * sizeof(*logs));
    for (size_t i = 0; i < response->n_logs; i++)
        logs[i] = unpack_log(recovery, response->logs[i]);
    recovery->logs = logs;
    recovery->count = response->n_logs;
    recovery->offset_jump = response->offset_jump;
    *out = recovery;
    return 0;
}
