/* Probes this host's disk, passes the latencies of all hosts to disk_check.h, and publishes the verdict. Core
 * 0 does this for its host, and the other cores adopt the result. */
#include "node/cluster/peers/slow_disk.h"
#include "node/cluster/peers/peers.h"
#include "node/env/sabotage.h"
#include "node/storage/disk_probe.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>

/* While all disks are fast, only one check in this many starts a probe. */
enum { CHECKS_PER_IDLE_PROBE = 8 };

bool cluster_node_disk_is_slow(const struct cluster *c, uint32_t node_id)
{
    return consensus_disk_is_slow(cluster_options(c)->consensus, node_id);
}

bool slow_disk_is_suspected(const struct cluster *c, uint32_t node_id)
{
    return disk_check_is_far_slower(rpc_peer_status(cluster_options(c)->rpc, node_id).disk_latency_us,
                                    slow_disk_of(c)->latency_us);
}

static void log_verdict(const struct cluster *c)
{
    const struct slow_disk *d = slow_disk_of(c);
    if (d->check.is_slow)
        LOG(cluster_logger(c), LOG_WARN, "the disk is far slower than the peers': giving up leaderships",
            "latency_ms=%" PRIu64 " recovery_ms=%" PRIu64, d->latency_us / 1000,
            disk_check_recovery_ms(&d->check));
    else
        LOG(cluster_logger(c), LOG_INFO, "the disk is no longer slow: leaderships return",
            "latency_ms=%" PRIu64, d->latency_us / 1000);
}

static void on_timer(struct env_timer *timer)
{
    struct cluster *c = container_of(timer, struct slow_disk, timer)->cluster;
    struct slow_disk *d = slow_disk_of(c);
    uint64_t peers_us[CLUSTER_HOSTS_MAX];
    unsigned count = 0, hosts = peers_host_count(c);
    d->latency_us = disk_probe_latency_us(cluster_options(c)->disk_probe);
    /* A peer in doubt compares itself with this node, and needs a recent figure. */
    bool is_in_doubt = d->check.is_slow || d->latency_us >= DISK_CHECK_FAST_US;
    for (unsigned i = 0; i < hosts && count < CLUSTER_HOSTS_MAX; i++) {
        if (rpc_peer_is_up(cluster_options(c)->rpc, peers_of(c)->entries[i].id)) {
            peers_us[count] =
                rpc_peer_status(cluster_options(c)->rpc, peers_of(c)->entries[i].id).disk_latency_us;
            is_in_doubt |= peers_us[count++] >= DISK_CHECK_FAST_US;
        }
    }
    if (!env_sabotaged(cluster_env(c), SABOTAGE_SLOW_DISK_LEADS) &&
        disk_check_update(&d->check, d->latency_us, peers_us, count)) {
        log_verdict(c);
        slow_disk_of(c)->changed(c);
    }
    consensus_set_disk_latency(cluster_options(c)->consensus, d->latency_us, d->check.is_slow);
    if (hosts > 1 && (d->checks++ % CHECKS_PER_IDLE_PROBE == 0 || is_in_doubt))
        disk_probe_start(cluster_options(c)->disk_probe);
    env_timer_start(cluster_env(c), timer, DISK_CHECK_INTERVAL_MS * NS_PER_MS, on_timer);
}

static void follow_first_core(struct env_timer *timer)
{
    struct cluster *c = container_of(timer, struct slow_disk, timer)->cluster;
    struct rpc_node_status first = rpc_peer_status(cluster_options(c)->rpc, host_of_node(cluster_self(c)));
    if (first.disk_is_slow != slow_disk_of(c)->check.is_slow) {
        slow_disk_of(c)->changed(c);
    }
    slow_disk_of(c)->check.is_slow = first.disk_is_slow;
    slow_disk_of(c)->latency_us = first.disk_latency_us;
    consensus_set_disk_latency(cluster_options(c)->consensus, first.disk_latency_us, first.disk_is_slow);
    env_timer_start(cluster_env(c), timer, DISK_CHECK_INTERVAL_MS * NS_PER_MS, follow_first_core);
}

void slow_disk_start(struct cluster *c, void (*changed)(struct cluster *c))
{
    slow_disk_of(c)->changed = changed;
    if (core_of_node(cluster_self(c)) != 0)
        follow_first_core(&slow_disk_of(c)->timer);
    else if (cluster_options(c)->disk_probe != NULL)
        on_timer(&slow_disk_of(c)->timer);
}

void slow_disk_stop(struct cluster *c)
{
    env_timer_stop(cluster_env(c), &slow_disk_of(c)->timer);
}
