#include "node/queue/log/queue_log.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>

/* Recovery takes an existing directory to be durable. */
int queue_log_create_directory(struct env *env, const char *directory)
{
    char parent[PATH_MAX];
    int status = env_dir_create(env, directory);
    snprintf(parent, sizeof parent, "%s", directory);
    *strrchr(parent, '/') = '\0';
    return status == 0 ? env_dir_sync(env, parent) : status;
}
