#include "node/frontend/common/ports/listener_metric.h"
#include "node/config/listener.h"
#include <stdio.h>

void listener_metric_add(struct metrics *m, struct metric *metric, const struct endpoint *listener,
                         double (*read)(void *data), void *data)
{
    char labels[LISTENER_NAME_SIZE + 64];
    snprintf(labels, sizeof(labels), "listener=\"%s\",protocol=\"%s\"", listener->name, listener->protocol);
    metrics_add_gauge(m, metric, "flotilla_listener_connections", "Open client connections, by listener.",
                      labels, read, data);
}
