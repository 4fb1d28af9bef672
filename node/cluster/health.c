/* Builds a node's problem list from the readiness checks and the disk, clock, in-sync, listener and upgrade
 * checks. */
#include "node/cluster/internal.h"
#include "node/cluster/nodes/encrypted_disks.h"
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

static const struct {
    const char *code;
    enum problem_severity severity;
    const char *advice;
} kinds[PROBLEM_KINDS] = {
#define X(name, code, severity, advice) {code, SEVERITY_##severity, advice},
    PROBLEM_TABLE(X)
#undef X
};

void problem_add(struct problem_list *list, enum problem_kind kind, const char *format, ...)
{
    for (unsigned i = 0; i < list->count; i++) {
        if (list->items[i].code == kinds[kind].code) {
            return;
        }
    }
    struct problem *p = &list->items[list->count++];
    p->severity = kinds[kind].severity;
    p->code = kinds[kind].code;
    p->advice = kinds[kind].advice;
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(p->message, sizeof p->message, format, arguments);
    va_end(arguments);
}

static void check_free_space(const struct cluster *c, struct problem_list *list)
{
    struct env_disk_usage disk = disk_reserve_usage(c->options.reserve);
    unsigned read_only = readiness_disk_full(c);
    if (read_only > 0) {
        problem_add(list, PROBLEM_DISK_FULL, "the disk is full: %u replica%s cannot write", read_only,
                    read_only == 1 ? "" : "s");
    } else if (c->options.reserve != NULL && disk_reserve_space(c->options.reserve) != DISK_SPACE_OK) {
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
    const struct env_inodes inodes = disk_reserve_inodes(c->options.reserve);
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
    if (added < &list->items[list->count] && c->options.describe_space != NULL)
        c->options.describe_space(c->options.data, added->message, sizeof added->message);
}

static void check_links(const struct cluster *c, struct problem_list *list)
{
    enum { NAMED_MAX = 4 };
    char text[300] = "";
    size_t size = 0;
    unsigned count = 0;
    for (unsigned i = 0; i < c->peer_count; i++) {
        uint32_t relay = rpc_peer_relay(c->options.rpc, c->peers[i].id);
        if (relay != 0 && count++ < NAMED_MAX)
            size +=
                (size_t)snprintf(text + size, sizeof text - size, "%sto node %s goes through node %" PRIu32,
                                 size > 0 ? ", " : "", NODE_LABEL(c->peers[i].id), host_of_node(relay));
    }
    if (count > NAMED_MAX)
        snprintf(text + size, sizeof text - size, ", and so on");
    if (count > 0)
        problem_add(list, PROBLEM_LINK_RELAYED, "%u direct link%s failed: traffic from node %" PRIu32 " %s",
                    count, count == 1 ? " has" : "s have", host_of_node(c->self.id), text);
}

/* Returns true if a move is adding or removing this node's replica, which is then in no in-sync set. */
static bool is_in_transit(const struct cluster *c, uint64_t raft_group_id)
{
    const struct partition_meta *p = NULL;
    if (metadata_topic_by_group(c->metadata_log.metadata, raft_group_id, &p) == NULL) {
        return true;
    }
    struct node_set voters = partition_voters(p), target = partition_target(p);
    return !node_set_has(&voters, c->self.id) || !node_set_has(&target, c->self.id);
}

/* Reports running replicas that their leaders consider out of sync. A replica cannot detect this itself. */
static void check_in_sync(const struct cluster *c, struct problem_list *list)
{
    unsigned count = 0;
    for (const struct replica *r = c->reconciler.replicas; r != NULL; r = r->hh.next) {
        count += r->state == REPLICA_RUNNING && !replica_is_learner(c, r) &&
                 cluster_node_alive(c, cluster_leader(c, r->raft_group_id, NULL)) &&
                 !consensus_in_sync(c->options.consensus, r->raft_group_id, c->self.id) &&
                 !is_in_transit(c, r->raft_group_id);
    }
    if (count > 0) {
        problem_add(list, PROBLEM_OUT_OF_SYNC, "%u replica%s not in sync", count,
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
    const struct metadata *m = c->metadata_log.metadata;
    for (unsigned i = 0; i < c->self.n_listeners; i++) {
        const Flotilla__ListenerRecord *e = c->self.listeners[i];
        if (!e->redirects) {
            continue;
        }
        const char *protocol = e->protocol;
        for (unsigned k = 0; k < c->peer_count; k++) {
            const Flotilla__NodeRecord *other = metadata_node(m, c->peers[k].id);
            if (other != NULL && other->id != c->self.id && node_advertises(other, e->host, e->port)) {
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
    if (!c->self.disks_encrypted && encrypted_disks_user(c->metadata_log.metadata) != NULL) {
        problem_add(list, PROBLEM_DISKS_UNENCRYPTED,
                    "a queue has require-encryption, but this node lacks the setting disks-encrypted");
    }
}

static void find_problems(struct cluster *c, struct problem_list *list)
{
    list->count = 0;
    readiness_check(c, list);
    if (c->phase != CLUSTER_RUNNING) {
        return;
    }
    check_disk(c, list);
    if (c->disk.check.is_slow && core_of_node(c->self.id) == 0) {
        problem_add(list, PROBLEM_DISK_SLOW,
                    "the disk is far slower than the other nodes' (latest write: %" PRIu64
                    " ms); the node avoids leading until it has been fast for %" PRIu64 " s",
                    c->disk.latency_us / 1000, disk_check_recovery_ms(&c->disk.check) / 1000);
    }
    /* Skip the in-sync check if a more serious problem already explains the lag. */
    if (!has_severity(list, SEVERITY_UNHEALTHY)) {
        check_in_sync(c, list);
    }
    known_losses_check(c, list);
    clock_check(c, list);
    check_links(c, list);
    role_check(c, list);
    if (c->membership.is_loaded) {
        check_listeners(c, list);
        secrets_check(c, list);
        check_encryption(c, list);
        cores_check(c, list);
    }
    if (upgrade_is_incomplete(c)) {
        problem_add(list, PROBLEM_UPGRADE_INCOMPLETE,
                    "the upgrade to feature level %" PRIu32
                    " is incomplete, and rollback is no longer possible",
                    c->prepared.wanted);
    }
}

/* The check visits every replica, so a node with thousands reuses its result for frequent probes. */
void cluster_problems(struct cluster *c, struct problem_list *list)
{
    enum { REPLICAS_PER_STEP = 2000, STEP_MS = 100 };
    uint64_t now_ms = env_now_ms(c->env);
    if (now_ms >= c->problems_until_ms || c->phase != CLUSTER_RUNNING) {
        find_problems(c, &c->problems);
        c->problems_until_ms = now_ms + HASH_COUNT(c->reconciler.replicas) / REPLICAS_PER_STEP * STEP_MS;
    }
    list->count = c->problems.count;
    memcpy(list->items, c->problems.items, list->count * sizeof *list->items);
}

bool cluster_ready(struct cluster *c, char *reason, size_t reason_size)
{
    struct problem_list list;
    list.count = 0;
    readiness_check(c, &list);
    if (list.count > 0) {
        (void)snprintf(reason, reason_size, "%s", list.items[0].message);
    }
    return list.count == 0;
}
