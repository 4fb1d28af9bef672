/* The functions with which the cluster runs the balancer. */
#ifndef CLUSTER_BALANCER_LIFE_CYCLE_H
#define CLUSTER_BALANCER_LIFE_CYCLE_H

struct cluster;

/* Also makes the controller serve the requests for reports. */
struct balancer *balancer_start(struct cluster *c);
void balancer_step(struct cluster *c);
void balancer_close(struct cluster *c);

#endif
