/* Builds a node's problem list from the readiness checks and the disk, clock, in-sync, listener and upgrade
 * checks. */
#include "node/cluster/clock/clock.h"
#include "node/cluster/cluster.h"
#include "node/cluster/nodes/cores.h"
#include "node/cluster/nodes/encrypted_disks.h"
#include "node/cluster/peers/peers.h"
#include "node/cluster/peers/slow_disk.h"
#include "node/cluster/readiness.h"
#include "node/cluster/recovery/loss_tracking.h"
#include "node/cluster/replicas/reconciler.h"
#include "node/cluster/role/role_state.h"
#include "node/cluster/secrets_state.h"
#include "node/cluster/upgrade/upgrade.h"
#include "node/rpc/founding.h"
#include "proto/error.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

enum {
    MIB = 1 << 20,
    /* A disk with less free space counts as full, so even an idle node reports it before a write fails. */
    DISK_FULL_BYTES = 1 * MIB,
    DISK_LOW_PERCENT = 5,
    INODES_LOW_PERCENT = 25, /* A new replica creates its files only later. */
    INODES_FULL = 8,         /* A replica needs several at once. */
};

static void check_free_space(const struct cluster *c, struct problem_list *list)
{
    struct env_disk_usage disk = disk_reserve_usage(cluster_options(c)->reserve);
    unsigned read_only = readiness_disk_full(c);
    if (read_only > 0) {
        problem_add(list, PROBLEM_DISK_FULL, "the disk is full: %u replica%s cannot write", read_only,
                    read_only == 1 ? "" : "s");
    } else if (cluster_options(c)->reserve != NULL &&
               disk_reserve_space(cluster_options(c)->reserve) != DISK_SPACE_OK) {
        problem_add(list, PROBLEM_DISK_FULL,
                    "the disk is full: only the reserve for acknowledgements and deletions is left");
    } else if (disk.size_bytes == 0) {
        return;
    } else if (disk.free_bytes < DISK_FULL_BYTES) {
        problem_add(list, PROBLEM_DISK_FULL, "the disk is full: %" PRIu64 " bytes are free", disk.free_bytes);
    } else if (disk.free_bytes < disk.size_bytes / 100 * DISK_LOW_PERCENT) {
        problem_add(list, PROBLEM_DISK_LOW, "only %" PRIu64 " of %" PRIu64 " MiB are free on the disk",
                    disk.free_bytes / MIB, disk.size_bytes / MIB);
    }
}

/* The size of the data does not matter here, so the message has its own advice. */
static void check_inodes(const struct cluster *c, struct problem_list *list)
{
    const struct env_inodes inodes = disk_reserve_inodes(cluster_options(c)->reserve);
    if (inodes.free >= inodes.total / 100 * INODES_LOW_PERCENT)
        return;

    problem_add(
        list, inodes.free < INODES_FULL ? PROBLEM_DISK_FULL : PROBLEM_DISK_LOW,
        "only %" PRIu64 " of %" PRIu64 " inodes are free on the disk, and each partition needs several: "
        "add inodes, or delete unused topics and queues (`flotilla topic list`, `flotilla queue list`)",
        inodes.free, inodes.total);
}

static void check_disk(const struct cluster *c, struct problem_list *list)
{
    check_inodes(c, list);

    struct problem *added = &list->items[list->count];
    check_free_space(c, list);
    if (added < &list->items[list->count] && cluster_options(c)->describe_space != NULL)
        cluster_options(c)->describe_space(cluster_options(c)->data, added->message, sizeof added->message);
}

static void check_links(const struct cluster *c, struct problem_list *list)
{
    enum { NAMED_MAX = 4 };
    char text[300] = "";
    size_t size = 0;
    unsigned count = 0;
    for (unsigned i = 0; i < cluster_peer_count(c); i++) {
        uint32_t relay = rpc_peer_relay(cluster_options(c)->rpc, peers_of(c)->entries[i].id);
        if (relay != 0 && count++ < NAMED_MAX)
            size += (size_t)snprintf(text + size, sizeof text - size,
                                     "%sto node %s goes through node %" PRIu32, size > 0 ? ", " : "",
                                     NODE_LABEL(peers_of(c)->entries[i].id), host_of_node(relay));
    }
    if (count > NAMED_MAX)
        snprintf(text + size, sizeof text - size, ", and so on");
    if (count > 0)
        problem_add_count(list, PROBLEM_LINK_RELAYED,
                          "%u direct link%s failed: traffic from node %" PRIu32 " %s", count,
                          count == 1 ? " has" : "s have", host_of_node(cluster_self(c)), text);
}

static void check_founding(const struct cluster *c, struct problem_list *list)
{
    char ids[NODE_SET_TEXT_SIZE];
    struct node_set foreign = {0};
    for (unsigned i = 0; i < peers_host_count(c) && foreign.count < NODE_SET_MAX; i++) {
        if (rpc_peer_is_foreign(cluster_options(c)->rpc, peers_of(c)->entries[i].id)) {
            node_set_add(&foreign, peers_of(c)->entries[i].id);
        }
    }

    if (foreign.count > 0) {
        problem_add(
            list, PROBLEM_OTHER_CLUSTER,
            "this node and node%s %s belong to two clusters with the same cluster id: one of them was "
            "founded when the nodes started on empty data directories",
            foreign.count > 1 ? "s" : "", node_set_format(&foreign, ids));
    }
}

/* Returns true if a move is adding or removing this node's replica, which is then in no in-sync set. */
static bool is_in_transit(const struct cluster *c, uint64_t raft_group_id)
{
    const struct partition_meta *p = NULL;
    if (metadata_topic_by_group(cluster_metadata(c), raft_group_id, &p) == NULL) {
        return true;
    }
    struct node_set voters = partition_voters(p), target = partition_target(p);
    return !node_set_has(&voters, cluster_self(c)) || !node_set_has(&target, cluster_self(c));
}

/* Reports running replicas that their leaders consider out of sync. A replica cannot detect this itself. */
static void check_in_sync(const struct cluster *c, struct problem_list *list)
{
    unsigned count = 0;
    for (const struct replica *r = reconciler_of(c)->replicas; r != NULL; r = r->hh.next) {
        count += r->state == REPLICA_RUNNING && !replica_is_learner(c, r) &&
                 cluster_node_alive(c, cluster_leader(c, r->raft_group_id, NULL)) &&
                 !consensus_in_sync(cluster_options(c)->consensus, r->raft_group_id, cluster_self(c)) &&
                 !is_in_transit(c, r->raft_group_id);
    }
    if (count > 0) {
        problem_add_count(list, PROBLEM_OUT_OF_SYNC, "%u replica%s not in sync", count,
                          count == 1 ? " is" : "s are");
    }
}

static bool has_severity(const struct problem_list *list, enum problem_severity at_least)
{
    for (unsigned i = 0; i < list->count; i++) {
        if (list->items[i].severity >= at_least) {
            return true;
        }
    }
    return false;
}

/* Only the listeners whose clients can be redirected to another node are checked. */
static void check_listeners(const struct cluster *c, struct problem_list *list)
{
    const struct metadata *m = cluster_metadata(c);
    for (unsigned i = 0; i < cluster_self_node(c)->n_listeners; i++) {
        const Flotilla__ListenerRecord *e = cluster_self_node(c)->listeners[i];
        if (!e->redirects) {
            continue;
        }
        const char *protocol = e->protocol;
        for (unsigned k = 0; k < cluster_peer_count(c); k++) {
            const Flotilla__NodeRecord *other = metadata_node(m, peers_of(c)->entries[k].id);
            if (other != NULL && other->id != cluster_self(c) && node_advertises(other, e->host, e->port)) {
                char address[ADDRESS_TEXT_SIZE];
                problem_add(
                    list, PROBLEM_ADDRESS_CONFLICT,
                    "%s listener \"%s\" advertises %s, and so does node %s; clients reach only one of them",
                    protocol, e->name, address_format(e->host, (uint16_t)e->port, address),
                    NODE_LABEL(other->id));
            }
        }
    }
}

static void check_encryption(const struct cluster *c, struct problem_list *list)
{
    if (!cluster_self_node(c)->disks_encrypted && encrypted_disks_user(cluster_metadata(c)) != NULL) {
        problem_add(list, PROBLEM_DISKS_UNENCRYPTED,
                    "a queue has require-encryption, but this node lacks the setting disks-encrypted");
    }
}

static void find_problems(struct cluster *c, struct problem_list *list)
{
    list->count = 0;
    readiness_check(c, list);
    if (cluster_phase(c) != CLUSTER_RUNNING) {
        return;
    }
    check_disk(c, list);
    if (slow_disk_of(c)->check.is_slow && core_of_node(cluster_self(c)) == 0) {
        problem_add(list, PROBLEM_DISK_SLOW,
                    "the disk is far slower than the other nodes' (latest write: %" PRIu64
                    " ms); the node avoids leading until it has been fast for %" PRIu64 " s",
                    slow_disk_of(c)->latency_us / 1000,
                    disk_check_recovery_ms(&slow_disk_of(c)->check) / 1000);
    }
    /* Skip the in-sync check if a more serious problem already explains the lag. */
    if (!has_severity(list, SEVERITY_UNHEALTHY)) {
        check_in_sync(c, list);
    }
    check_founding(c, list);
    known_losses_check(c, list);
    clock_check(c, list);
    check_links(c, list);
    role_check(c, list);
    if (cluster_metadata_loaded(c)) {
        check_listeners(c, list);
        secrets_check(c, list);
        check_encryption(c, list);
        cores_check(c, list);
    }
    if (upgrade_is_incomplete(c)) {
        problem_add(list, PROBLEM_UPGRADE_INCOMPLETE,
                    "the upgrade to feature level %" PRIu32
                    " is incomplete, and rollback is no longer possible",
                    prepared_of(c)->wanted);
    }
}

/* The check visits every replica, so a node with thousands reuses its result for frequent probes. */
void cluster_problems(struct cluster *c, struct problem_list *list)
{
    enum { REPLICAS_PER_STEP = 2000, STEP_MS = 100 };
    uint64_t now_ms = env_now_ms(cluster_env(c));
    if (now_ms >= problem_cache_of(c)->until_ms || cluster_phase(c) != CLUSTER_RUNNING) {
        find_problems(c, &problem_cache_of(c)->list);
        problem_cache_of(c)->until_ms =
            now_ms + HASH_COUNT(reconciler_of(c)->replicas) / REPLICAS_PER_STEP * STEP_MS;
    }
    list->count = problem_cache_of(c)->list.count;
    memcpy(list->items, problem_cache_of(c)->list.items, list->count * sizeof *list->items);
}

bool cluster_ready(struct cluster *c, char *text, size_t size)
{
    struct problem_list list;
    list.count = 0;
    readiness_check(c, &list);
    if (list.count > 0) {
        (void)snprintf(text, size, "%s", list.items[0].message);
    }
    return list.count == 0;
}
