/* What the filters of the engines need from their node: current metadata, rights, and a report. */
#include "node/cluster/queue_changes.h"
#include "node/queue/runtime_internal.h"
#include <inttypes.h>

static void on_caught_up(struct cluster_op *op)
{
    struct runtime_filters *f = container_of(op, struct runtime_filters, catch_up);
    f->is_catching_up = false;
    if (op->status == 0)
        f->completed = f->started;
}

bool runtime_has_caught_up(void *data, uint64_t *ticket)
{
    struct queue_runtime *runtime = data;
    struct runtime_filters *f = &runtime->filters;
    if (*ticket == 0)
        *ticket = f->started + 1;
    if (f->completed < *ticket && !f->is_catching_up && runtime->cluster != NULL) {
        f->started++;
        f->is_catching_up = true;
        f->catch_up = (struct cluster_op){0};
        cluster_catch_up(runtime->cluster, &f->catch_up, on_caught_up);
    }
    return f->completed >= *ticket && runtime->cluster != NULL;
}

bool runtime_may_read_schema(void *data, const Flotilla__Author *author, int32_t id)
{
    const struct queue_runtime_options *o = &((struct queue_runtime *)data)->options;
    return o->may_read_schema(o->admit_data, author, id);
}

void runtime_report_undecodable(void *data, const struct queue_log *log, uint64_t queue_id, int64_t offset,
                                const char *cause)
{
    struct queue_runtime *runtime = data;
    const struct queue_meta *q = metadata_queue_by_id(runtime_metadata(runtime), queue_id);
    const char *name = q != NULL ? q->name : "";
    char quoted[2][2 * QUEUE_NAME_MAX];
    runtime->filters.undecodable++;
    LOG_LIMITED(&runtime->filters.log, env_now_ms(runtime->options.env), name, runtime->options.logger,
                LOG_WARN, "a filter cannot decode a message",
                "queue=%s partition=%s offset=%" PRId64 " detail=%s",
                logger_quote(quoted[0], sizeof quoted[0], name), log->name, offset,
                logger_quote(quoted[1], sizeof quoted[1], cause));
}
