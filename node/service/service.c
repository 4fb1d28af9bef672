#include "node/service/service.h"
#include "node/base/assert.h"

void service_init(struct service *s)
{
    ASSERT(s->env != NULL && s->config != NULL);
    s->draining = false;
    wait_queues_init(&s->waits, s->env);
}

void service_leader_changed(struct service *s, uint64_t raft_group_id)
{
    wait_queue_wake(&s->waits, raft_group_id);
}

void service_drain(struct service *s)
{
    s->draining = true;
}

void service_close(struct service *s)
{
    wait_queues_close(&s->waits);
}
