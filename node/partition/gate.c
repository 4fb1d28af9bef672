/* Holds the responses that a gate delays. The batches that it delays are in produce_queue.c. */
#include "node/partition/internal.h"

#include "proto/util/memory.h"
#include <stdlib.h>

struct held_response {
    struct list node;
    struct produce_req *req;
    int64_t end_offset;
};

void gate_acknowledge(struct partition *p, struct produce_req *req, int64_t end_offset)
{
    if (p->gate == NULL ||
        (list_empty(&p->held_responses) && p->gate->may_acknowledge(p->gate, end_offset))) {
        produce_complete(p->broker, req, 0);
        return;
    }
    struct held_response *held = memory_alloc(sizeof *held);
    *held = (struct held_response){.req = req, .end_offset = end_offset};
    list_push(&p->held_responses, &held->node);
    partition_release_responses(p); /* The term may be over. */
}

void partition_release_responses(struct partition *p)
{
    while (!list_empty(&p->held_responses)) {
        struct held_response *held = LIST_ITEM(list_first(&p->held_responses), struct held_response, node);
        bool leads = held->req->term == partition_leader_term(p);
        if (leads && !p->gate->may_acknowledge(p->gate, held->end_offset))
            return;
        produce_complete(p->broker, held->req, leads ? 0 : ERR_OUTCOME_UNKNOWN);
        list_remove(&held->node);
        free(held);
    }
}

struct consensus *partition_consensus(const struct partition *p)
{
    return p->broker->options.consensus;
}

void partition_set_gate(struct partition *p, struct partition_gate *gate)
{
    p->gate = gate;
}

struct partition_gate *partition_gate_of(const struct partition *p)
{
    return p->gate;
}

const struct topic_config *partition_config(const struct partition *p)
{
    return &p->config;
}

struct cluster *partition_cluster(const struct partition *p)
{
    return p->broker->cluster;
}
