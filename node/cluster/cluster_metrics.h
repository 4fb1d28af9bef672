/* Exports the cluster's metrics. */
#ifndef CLUSTER_CLUSTER_METRICS_H
#define CLUSTER_CLUSTER_METRICS_H

struct cluster;

struct cluster_metrics *cluster_metrics_add(struct cluster *c);
/* Frees the result of cluster_metrics_add, if there is one. */
void cluster_metrics_remove(struct cluster *c);

#endif
