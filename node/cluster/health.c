/* Builds a node's problem list from the readiness checks and the disk, clock and in-sync checks. */
#include "node/cluster/internal.h"
#include "proto/error.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    MIB = 1 << 20,
    /* A disk with less free space counts as full, so even an idle node reports it before a write fails. */
    DISK_FULL_BYTES = 1 * MIB,
    DISK_LOW_PERCENT = 5,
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

static void check_disk(const struct cluster *c, struct problem_list *list)
{
    struct env_disk_usage disk;
    unsigned read_only = readiness_disk_full(c);
    if (read_only > 0) {
        problem_add(list, PROBLEM_DISK_FULL, "the disk is full: %u replica%s cannot write", read_only,
                    read_only == 1 ? "" : "s");
    } else if (env_disk_usage(c->env, data_dir_journal_path(c->options.data_dir), &disk) != 0) {
        return;
    } else if (disk.free_bytes < DISK_FULL_BYTES) {
        problem_add(list, PROBLEM_DISK_FULL, "the disk is full: %" PRIu64 " bytes are free", disk.free_bytes);
    } else if (disk.free_bytes < disk.size_bytes / 100 * DISK_LOW_PERCENT) {
        problem_add(list, PROBLEM_DISK_LOW, "only %" PRIu64 " of %" PRIu64 " MiB are free on the disk",
                    disk.free_bytes / MIB, disk.size_bytes / MIB);
    }
}

static void check_clock(const struct cluster *c, struct problem_list *list)
{
    int64_t offset_ms = cluster_clock_offset_ms(c);
    if (cluster_clock_skewed(c)) {
        problem_add(list, PROBLEM_CLOCK_SKEWED, "the clock is %lld s %s the cluster's time",
                    llabs(offset_ms / 1000), offset_ms < 0 ? "behind" : "ahead of");
    }
}

/* Reports running replicas that their leaders consider out of sync. A replica cannot detect this itself. */
static void check_in_sync(const struct cluster *c, struct problem_list *list)
{
    unsigned count = 0;
    for (const struct replica *r = c->reconciler.replicas; r != NULL; r = r->hh.next) {
        count += r->state == REPLICA_RUNNING &&
                 cluster_node_alive(c, cluster_leader(c, r->raft_group_id, NULL)) &&
                 !consensus_in_sync(c->options.consensus, r->raft_group_id, c->self.id);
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

void cluster_problems(struct cluster *c, struct problem_list *list)
{
    list->count = 0;
    readiness_check(c, list);
    if (c->phase != CLUSTER_RUNNING) {
        return;
    }
    check_disk(c, list);
    /* Skip the in-sync check if a more serious problem already explains the lag. */
    if (!has_severity(list, SEVERITY_UNHEALTHY)) {
        check_in_sync(c, list);
    }
    check_clock(c, list);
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
