/* Finds the replicas that stay stopped after a loss in the WAL, and the files that recovery has set aside. It
 * reads the data directory, so the node need not run. */
#include "client/cli/doctor/doctor.h"

#include "client/cli/cli.h"
#include "node/storage/core_dirs.h"
#include "node/storage/damaged_files.h"
#include "node/storage/inspect/inspect.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

struct stopped_replicas {
    uint64_t *ids;
    size_t count;
};

static void remove_replica(struct stopped_replicas *s, uint64_t raft_group_id)
{
    for (size_t i = 0; i < s->count; i++) {
        if (s->ids[i] == raft_group_id) {
            s->ids[i] = s->ids[--s->count];
            return;
        }
    }
}

static void apply_record(void *data, const struct inspect_journal_record *record)
{
    struct stopped_replicas *s = data;
    if (record->type == INSPECT_JOURNAL_MARK || record->type == INSPECT_JOURNAL_DELETE) {
        remove_replica(s, record->raft_group_id);
    }
    if (record->type == INSPECT_JOURNAL_MARK && strcmp(record->mark, "wal_loss") == 0) {
        s->ids = memory_realloc(s->ids, (s->count + 1) * sizeof(s->ids[0]));
        s->ids[s->count++] = record->raft_group_id;
    }
}

static void check_core(struct doctor_report *r, struct env *env, const char *data_dir, uint32_t core)
{
    static const struct inspect_callbacks callbacks = {.journal_record = apply_record};
    struct stopped_replicas stopped = {NULL, 0};
    struct inspect_summary summary;
    char directory[FORMAT_PATH_MAX], path[FORMAT_PATH_MAX + 16], prefix[24] = "", message[256];
    core_dir_path(data_dir, core, directory);
    if (core > 0) {
        snprintf(prefix, sizeof(prefix), "cores/%" PRIu32 "/", core);
    }
    snprintf(path, sizeof(path), "%s/journal", directory);
    /* A new node has no journal, and doctor_disk reports a directory that is not accessible. */
    (void)inspect_path(env, path, &callbacks, &stopped, &summary, message, sizeof(message));
    if (stopped.count > 0) {
        doctor_advise(
            doctor_add(r, DOCTOR_CHANGE, "replicas",
                       "%zu partitions, such as %sgroups/%016" PRIx64
                       ", are stopped: their only replica lost records in the write-ahead log",
                       stopped.count, prefix, stopped.ids[0]),
            "stop the node, copy its data directory, and accept the loss with flotillad --force-recover; see "
            "docs/how-to/repair-corruption.md");
    }
    free(stopped.ids);
}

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
            check_core(r, env, config->data_dir, core);
            count_core(&set_aside, config->data_dir, core);
        }
    }
    report_set_aside(r, &set_aside);
    env_destroy(env);
}
