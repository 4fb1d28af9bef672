#include "node/storage/inspect/vacancy.h"
#include "node/storage/directory/core_dirs.h"
#include "node/storage/inspect/inspect.h"
#include <string.h>

static void note_partition(void *data, const char *name)
{
    *(bool *)data |= name[strspn(name, "0")] != '\0';
}

static void note_discarded(void *data, const char *name)
{
    *(bool *)data |= strncmp(name, "discarded-", strlen("discarded-")) == 0;
}

bool directory_has_discarded(struct env *env, const char *path)
{
    bool has_discarded = false;
    return env_dir_list(env, path, note_discarded, &has_discarded) != 0 || has_discarded;
}

bool core_dir_is_vacant(struct env *env, const char *data_dir, uint32_t core)
{
    char path[FORMAT_PATH_MAX], groups[FORMAT_PATH_MAX];
    bool has_data = false;
    core_dir_path(data_dir, core, path);
    format_path(groups, path, "groups");
    int status = env_dir_list(env, groups, note_partition, &has_data);
    return (status == 0 || status == ERR_NOT_FOUND) && !has_data && !directory_has_discarded(env, path) &&
           !inspect_wal_is_needed(env, path);
}
