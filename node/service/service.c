#include "node/service/service.h"
#include "node/base/assert.h"

void service_init(struct service *s)
{
    ASSERT(s->env != NULL && s->config != NULL);
    s->draining = false;
}

void service_drain(struct service *s)
{
    s->draining = true;
}

void service_close(struct service *s)
{
    ASSERT(s->draining);
}
