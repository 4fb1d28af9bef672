/* Implements this node's part of the first phase of an upgrade (see upgrade.h). */
#include "node/cluster/internal.h"
#include "node/env/sabotage.h"
#include "proto/error.h"
#include <inttypes.h>

static const uint64_t write_backoff_ns = 1000 * NS_PER_MS;

static void raise_target_level(struct cluster *c, uint32_t level)
{
    if (level <= c->prepared.wanted) {
        return;
    }
    c->prepared.wanted = level;
    if (env_sabotaged(c->env, SABOTAGE_OLD_PEER_ACCEPTED)) {
        level = FEATURE_LEVEL_MIN;
    }
    rpc_set_feature_levels(c->options.rpc, (struct feature_range){level, c->self.max_feature_level});
}

static void on_backoff_over(struct env_timer *timer)
{
    struct cluster *c = container_of(timer, struct cluster, prepared.backoff);
    c->prepared.is_backing_off = false;
    cluster_wake(c);
}

static void on_written(struct data_dir_level_req *req, int status)
{
    struct cluster *c = container_of(req, struct cluster, prepared.write);
    c->prepared.is_writing = false;
    c->prepared.error = status;
    if (status == 0) {
        LOG(c->logger, LOG_INFO, "feature level recorded in the data directory", "feature_level=%" PRIu32,
            req->level);
    } else if (c->phase == CLUSTER_RUNNING) {
        LOG(c->logger, LOG_WARN, "cannot record the feature level in the data directory, will try again",
            "feature_level=%" PRIu32 " error=%s", req->level, error_name(status));
        c->prepared.is_backing_off = true;
        env_timer_start(c->env, &c->prepared.backoff, write_backoff_ns, on_backoff_over);
    }
    cluster_wake(c);
}

void prepared_level_start(struct cluster *c)
{
    raise_target_level(c, data_dir_feature_level(c->options.data_dir));
}

void prepared_level_step(struct cluster *c)
{
    struct prepared_level *p = &c->prepared;
    raise_target_level(c, metadata_feature_level(c->metadata_log.metadata));
    if (p->is_writing || p->is_backing_off || data_dir_feature_level(c->options.data_dir) >= p->wanted) {
        return;
    }
    p->is_writing = true;
    p->write.level = p->wanted;
    data_dir_raise_feature_level(c->options.data_dir, &p->write, on_written);
}

void prepared_level_stop(struct cluster *c)
{
    env_timer_stop(c->env, &c->prepared.backoff);
}

int prepared_level_raise(struct cluster *c, uint32_t level)
{
    if (level > c->self.max_feature_level) {
        return ERR_UNSUPPORTED_VERSION;
    }
    if (data_dir_feature_level(c->options.data_dir) >= level ||
        env_sabotaged(c->env, SABOTAGE_LEVEL_UNRECORDED)) {
        return 0;
    }
    raise_target_level(c, level);
    cluster_wake(c);
    return c->prepared.error != 0 ? c->prepared.error : ERR_INTERRUPTED;
}
