/* The state that all traces of one node share. Internal to this folder. */
#ifndef MONITOR_TRACE_TRACER_H
#define MONITOR_TRACE_TRACER_H

#include "node/service/relay.h"

struct tracer {
    struct trace_indexer *indexer;
    struct relay_server relay;
    struct list traces;   /* Those of this node's clients. */
    struct list searches; /* This node's shares of any node's traces. */
    unsigned search_count;

    uint64_t incomplete, read_bytes;
    struct histogram durations_ns;
    struct metric incomplete_metric, read_metric, durations_metric;
};

#endif
