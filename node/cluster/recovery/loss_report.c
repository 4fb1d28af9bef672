/* Reports the loss that a repair command has flagged on this core's metadata replica. The flag stays until
 * the metadata has the loss. Until then, the core starts no replica, accepts no write and issues no producer
 * id. */
#include "node/cluster/internal.h"
#include "node/cluster/recovery/loss.h"
#include "proto/util/minmax.h"

enum { REPORT_TIMEOUT_MS = 10000, RETRY_MS = 200 };

Flotilla__Loss loss_describe(const struct cluster *c, int64_t known_ms, int64_t end_offset)
{
    Flotilla__Loss loss = FLOTILLA__LOSS__INIT;
    loss.time_ms = max_i64(cluster_time_ms(c), known_ms);
    loss.end_offset = end_offset;
    loss_check_clock(c->metadata_log.metadata, &loss, c->logger);
    return loss;
}

static void on_reported(void *data, int status, const Flotilla__ControllerResponse *response, bool uncertain)
{
    struct cluster *c = data;
    (void)uncertain; /* A repetition only skips once more. */
    c->loss_report.retry_ms = env_now_ms(c->env) + RETRY_MS;
    if (status == 0 && response->error == 0)
        c->loss_report.version = response->version;
    cluster_wake(c);
}

static void send_report(struct cluster *c)
{
    Flotilla__Loss loss = loss_describe(c, 0, 0);
    const Flotilla__ControllerRequest request =
        request_for_command(METADATA_COMMAND(RECORD_LOSS, .record_loss = &loss));
    c->loss_report.retry_ms = UINT64_MAX;
    request_send(c, &request, REPORT_TIMEOUT_MS, on_reported, c);
}

void loss_report_start(struct cluster *c)
{
    struct journal_group state;
    journal_get(c->options.journal, METADATA_GROUP_ID, &state);
    c->loss_report.is_due = state.must_skip;
}

void loss_report_step(struct cluster *c)
{
    struct loss_report *r = &c->loss_report;
    if (!r->is_due)
        return;
    if (r->version == 0) {
        if (cluster_metadata_current(c) && cluster_clock_trusted(c) && env_now_ms(c->env) >= r->retry_ms)
            send_report(c);
    } else if (metadata_version(c->metadata_log.metadata) >= r->version) {
        journal_put_must_skip(c->options.journal, METADATA_GROUP_ID, false);
        r->is_due = false;
    }
}
