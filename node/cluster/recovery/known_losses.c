/* Sends a replica's commands for the table of losses; see known_losses.h. */
#include "node/cluster/recovery/known_losses.h"
#include "node/cluster/internal.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/env/sabotage.h"

enum { TIMEOUT_MS = 1000 }; /* The callers' interval, so that their requests do not accumulate. */

static void ignore_response(void *data, int status, const Flotilla__ControllerResponse *response,
                            bool uncertain)
{
    (void)data;
    (void)status;
    (void)response;
    (void)uncertain;
}

static void send_command(struct cluster *c, Flotilla__MetadataCommand *command)
{
    const Flotilla__ControllerRequest request = request_for_command(command);
    if (c->phase < CLUSTER_CLOSING)
        request_send(c, &request, TIMEOUT_MS, ignore_response, NULL);
}

void known_loss_report(struct cluster *c, const Flotilla__KnownLoss *report)
{
    Flotilla__KnownLoss body = *report;
    body.node_id = c->self.id;
    body.time_ms = cluster_time_ms(c);
    if (losses_need_report(c->metadata_log.metadata, &body) &&
        !env_sabotaged(c->env, SABOTAGE_LOSS_FORGOTTEN))
        send_command(c, METADATA_COMMAND(REPORT_LOSS, .report_loss = &body));
}

void known_loss_end(struct cluster *c, uint64_t id)
{
    const Flotilla__KnownLoss *loss = known_loss_by_id(c->metadata_log.metadata, id);
    if (loss != NULL && !loss->is_final && loss->state != LOSS_DONE)
        send_command(c, METADATA_COMMAND(END_LOSS, .end_loss = id));
}
