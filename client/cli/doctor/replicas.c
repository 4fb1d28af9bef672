/* Finds the files that recovery has set aside. It reads the data directory, so the node need not run. */
#include "client/cli/doctor/doctor.h"
#include "node/env/linux/production.h"

#include "client/cli/base/cli.h"
#include "node/storage/damaged_files.h"
#include "node/storage/directory/core_dirs.h"
#include "proto/node_id.h"
#include <stdio.h>
#include <string.h>

struct set_aside_total {
    struct env *env;
    char groups[FORMAT_PATH_MAX + 16];
    uint64_t bytes;
    unsigned held, kept;
};

static void count_directory(struct set_aside_total *t, const char *parent, const char *name)
{
    char path[2 * FORMAT_PATH_MAX];
    struct damaged_files found;
    snprintf(path, sizeof(path), "%s/%s", parent, name);
    (void)damaged_files_visit(t->env, path, DAMAGED_COUNT,
                              &found); /* doctor_disk reports a lack of access. */
    t->bytes += found.bytes;
    t->held += found.held;
    t->kept += found.kept;
}

static void count_group(void *data, const char *name)
{
    struct set_aside_total *t = data;
    count_directory(t, t->groups, name);
}

static void count_core(struct set_aside_total *t, const char *data_dir, uint32_t core)
{
    char directory[FORMAT_PATH_MAX];
    core_dir_path(data_dir, core, directory);
    count_directory(t, directory, "wal");
    snprintf(t->groups, sizeof(t->groups), "%s/groups", directory);
    (void)env_dir_list(t->env, t->groups, count_group, t);
}

static void report_set_aside(struct doctor_report *r, const struct set_aside_total *t)
{
    char size[32];
    if (t->held + t->kept == 0) {
        return;
    }
    doctor_advise(
        doctor_add(r, DOCTOR_CONSIDER, "replicas",
                   "%u *.damaged files take %s, and %u of them may be the last copy of their records",
                   t->held + t->kept, cli_bytes(size, sizeof(size), t->bytes), t->kept),
        "the node deletes the others once their replicas are whole; see "
        "docs/how-to/repair-corruption.md#files-that-are-set-aside");
}

void doctor_replicas(struct doctor_report *r, const struct node_config *config)
{
    struct env *env = env_uv_create(0);
    struct set_aside_total set_aside = {.env = env};
    bool is_valid = strlen(config->data_dir) <= FORMAT_DIRECTORY_MAX; /* doctor_disk reports it otherwise. */
    uint64_t cores = is_valid ? core_dirs_list(env, config->data_dir) | 1 : 0;
    for (uint32_t core = 0; core < HOST_CORES_MAX; core++) {
        if (cores & UINT64_C(1) << core) {
            count_core(&set_aside, config->data_dir, core);
        }
    }
    report_set_aside(r, &set_aside);
    env_destroy(env);
}
