/* The health of a host, which is that of all its cores. Any core can determine it, with the same result. */
#ifndef MONITOR_HOST_HEALTH_H
#define MONITOR_HOST_HEALTH_H

#include "node/monitor/node_health.h"

struct Flotilla__Monitor__SiblingRequest;
struct rpc_call;

enum health_detail {
    HEALTH_PROBLEMS,      /* Works like node_health_problems. */
    HEALTH_STATUS,        /* Works like node_health_measure. */
    HEALTH_POLLED_STATUS, /* Works like monitor_cluster_status. */
};

/* The responses of the other cores, which are valid during the callback. */
struct host_health;
typedef void (*host_health_cb)(void *data, const struct host_health *health);

/* Asks the other cores, without checking a right. `cb` runs exactly once, within two seconds. On a host with
 * one core, it runs before this function returns. */
void host_health_query(const struct monitoring *monitoring, enum health_detail detail, host_health_cb cb,
                       void *data);
/* Lists the problems of the host, each kind once. A core that has not responded is a problem too. */
void host_health_problems(const struct host_health *health, struct problem_list *list);
/* Turns this core's status into that of the host. Returns the utilization of the busiest core in thousandths,
 * or 0 if it is unknown. */
uint32_t host_health_complete(const struct host_health *health, struct cluster_status *status);
/* Responds to another core's query. */
void host_health_serve(const struct monitoring *monitoring, struct rpc_call *call,
                       const struct Flotilla__Monitor__SiblingRequest *request);

#endif
