#include "node/app/adoption.h"
#include "node/app/module.h"
#include "proto/error.h"
#include <stdio.h>
#include <string.h>

static void find_partition(void *data, uint64_t raft_group_id)
{
    *(bool *)data |= raft_group_id != METADATA_GROUP_ID;
}

/* The first election raises the term above that of the initial configuration. */
bool node_is_empty_founder(const struct node *n)
{
    if (!node_is_first_core(n) || n->config.peer_count <= 1 || n->has_addresses)
        return false;

    struct journal_group metadata;
    bool has_partition = false;
    journal_get(n->journal, METADATA_GROUP_ID, &metadata);
    journal_each(n->journal, find_partition, &has_partition);
    return metadata.term <= 1 && !has_partition;
}

bool adoption_begin(struct node *n, const char *cluster_id)
{
    if (!node_is_empty_founder(n) || strlen(cluster_id) >= sizeof n->adopted_cluster_id ||
        strchr(cluster_id, '\n') != NULL)
        return false;

    snprintf(n->adopted_cluster_id, sizeof n->adopted_cluster_id, "%s", cluster_id);
    node_begin_stop(n, false);
    return true;
}

/* The journal and the logs name their owner, and hold only the initial configuration. */
static int remove_logs(struct env *env, const char *directory)
{
    static const struct {
        const char *name;
        int (*remove)(struct env *env, const char *path);
    } entries[] = {{"groups", env_dir_remove},
                   {"wal", env_dir_remove},
                   {"journal", env_remove},
                   {"journal.copy", env_remove}};

    for (size_t i = 0; i < sizeof entries / sizeof entries[0]; i++) {
        char path[FORMAT_PATH_MAX];
        format_path(path, directory, entries[i].name);
        int status = entries[i].remove(env, path);
        if (status != 0 && status != ERR_NOT_FOUND)
            return status;
    }
    return env_dir_sync(env, directory);
}

int adoption_complete(struct node *n)
{
    struct identity identity = {.feature_level = data_dir_feature_level(n->data_dir),
                                .node_id = n->config.node_id};
    snprintf(identity.cluster_id, sizeof identity.cluster_id, "%s", n->adopted_cluster_id);
    n->adopted_cluster_id[0] = '\0';

    int status = remove_logs(n->env, n->config.data_dir);
    if (status == 0)
        status = identity_write(n->env, n->config.data_dir, &identity);
    if (status == 0)
        snprintf(n->config.cluster_id, sizeof n->config.cluster_id, "%.63s", identity.cluster_id);
    return status;
}
