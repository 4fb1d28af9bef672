/* Implements this node's part of the first phase of an upgrade (see upgrade.h). */
#include "node/cluster/upgrade/upgrade.h"
#include "node/env/sabotage.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>

static const uint64_t write_backoff_ns = 1000 * NS_PER_MS;

static void raise_target_level(struct cluster *c, uint32_t level)
{
    if (level <= prepared_of(c)->wanted) {
        return;
    }
    prepared_of(c)->wanted = level;
    if (env_sabotaged(cluster_env(c), SABOTAGE_OLD_PEER_ACCEPTED)) {
        level = FEATURE_LEVEL_MIN;
    }
    rpc_set_feature_levels(cluster_options(c)->rpc,
                           (struct feature_range){level, cluster_self_node(c)->max_feature_level});
}

static void on_backoff_over(struct env_timer *timer)
{
    struct cluster *c = container_of(timer, struct prepared_level, backoff)->cluster;
    prepared_of(c)->is_backing_off = false;
    cluster_wake(c);
}

static void on_written(struct data_dir_level_req *req, int status)
{
    struct cluster *c = container_of(req, struct prepared_level, write)->cluster;
    prepared_of(c)->is_writing = false;
    prepared_of(c)->error = status;
    if (status == 0) {
        LOG(cluster_logger(c), LOG_INFO, "feature level recorded in the data directory",
            "feature_level=%" PRIu32, req->level);
    } else if (cluster_phase(c) == CLUSTER_RUNNING) {
        LOG(cluster_logger(c), LOG_WARN,
            "cannot record the feature level in the data directory, will try again",
            "feature_level=%" PRIu32 " error=%s", req->level, error_name(status));
        prepared_of(c)->is_backing_off = true;
        env_timer_start(cluster_env(c), &prepared_of(c)->backoff, write_backoff_ns, on_backoff_over);
    }
    cluster_wake(c);
}

void prepared_level_start(struct cluster *c)
{
    raise_target_level(c, data_dir_feature_level(cluster_options(c)->data_dir));
}

void prepared_level_step(struct cluster *c)
{
    struct prepared_level *p = prepared_of(c);
    raise_target_level(c, metadata_feature_level(cluster_metadata(c)));
    if (p->is_writing || p->is_backing_off ||
        data_dir_feature_level(cluster_options(c)->data_dir) >= p->wanted) {
        return;
    }
    p->is_writing = true;
    p->write.level = p->wanted;
    data_dir_raise_feature_level(cluster_options(c)->data_dir, &p->write, on_written);
}

void prepared_level_stop(struct cluster *c)
{
    env_timer_stop(cluster_env(c), &prepared_of(c)->backoff);
}

int prepared_level_raise(struct cluster *c, uint32_t level)
{
    if (level > cluster_self_node(c)->max_feature_level) {
        return ERR_UNSUPPORTED_VERSION;
    }
    if (data_dir_feature_level(cluster_options(c)->data_dir) >= level ||
        env_sabotaged(cluster_env(c), SABOTAGE_LEVEL_UNRECORDED)) {
        return 0;
    }
    raise_target_level(c, level);
    cluster_wake(c);
    return prepared_of(c)->error != 0 ? prepared_of(c)->error : ERR_INTERRUPTED;
}
