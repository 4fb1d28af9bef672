/* Finds the monitoring layer of a complete node, for tests that hold only a session or a service. */
#ifndef TESTS_UNIT_MONITORING_OF_H
#define TESTS_UNIT_MONITORING_OF_H

#include "node/app/node_internal.h"
#include "proto/util/memory.h"

static inline struct monitoring *monitoring_of(struct service *s)
{
    return &container_of(s, struct node, service)->monitoring;
}

#endif
