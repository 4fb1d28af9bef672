/* See set_aside_checks.h. */
#include "tests/sim/corruption/set_aside_checks.h"
#include "node/consensus/recovery_set_aside.h"
#include "tests/sim/corruption/stored_log.h"
#include "tests/sim/env/env_sim_disk.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

struct census {
    uint64_t bytes;
    char held[FORMAT_PATH_MAX]; /* A file that is not kept, or empty. */
};

static void count_directory(struct census *c, const struct sim_node *n, const char *directory)
{
    const struct sim_entries *entries = stored_directory(n, directory);
    for (size_t i = 0; entries != NULL && i < entries->count; i++) {
        const struct sim_entry *e = &entries->items[i];
        const char *suffix = strrchr(e->name, '.');
        if (suffix == NULL || strcmp(suffix, ".damaged") != 0 || e->inode->directory)
            continue;

        char companion[FORMAT_PATH_MAX];
        snprintf(companion, sizeof(companion), "%s.keep", e->name);
        if (sim_entries_find(entries, companion) == NULL)
            format_path(c->held, directory, e->name);
        c->bytes += e->inode->live.size;
    }
}

static void count_replica(void *data, struct sim_node *n, struct raft_group *g, struct partition *p)
{
    char directory[FORMAT_PATH_MAX];
    (void)p;
    data_dir_group_path(n->node->data_dir, raft_group_id(g), directory, sizeof(directory));
    count_directory(data, n, directory);
}

bool set_aside_checks_settled(struct sim_cluster *cluster, char *why, size_t why_size)
{
    CLUSTER_FOR_EACH_NODE (n, cluster) {
        if (!cluster_node_is_up(n))
            continue;
        struct census c = {0};
        cluster_each_group(n, count_replica, &c);
        if (n->node->wal != NULL)
            count_directory(&c, n, wal_directory(n->node->wal));

        const uint64_t reported = set_aside_bytes(n->node->consensus);
        if (c.held[0] != '\0') {
            snprintf(why, why_size, "node %u still has the set-aside file %.150s", n->id, c.held);
            return false;
        }
        if (reported != c.bytes) {
            snprintf(why, why_size, "node %u counts %" PRIu64 " bytes of set-aside files instead of %" PRIu64,
                     n->id, reported, c.bytes);
            return false;
        }
    }
    return true;
}
