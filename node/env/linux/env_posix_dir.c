/* Directory operations of the production environment. */
#include "node/env/linux/env_posix.h"
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

int posix_dir_create(struct env *env, const char *path)
{
    (void)env;
    /* The data directory holds the verifiers of passwords. */
    if (mkdir(path, 0700) == 0)
        return 0;
    int cause = errno;
    struct stat status;
    if (cause == EEXIST && stat(path, &status) == 0 && S_ISDIR(status.st_mode))
        return 0;
    return error_from_errno(cause);
}

int posix_dir_sync(struct env *env, const char *path)
{
    (void)env;
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return error_from_errno(errno);
    int rv = fsync(fd) == 0 ? 0 : error_from_errno(errno);
    close(fd);
    return rv;
}

static int not_dots(const struct dirent *entry)
{
    return strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0;
}

static int by_name(const struct dirent **a, const struct dirent **b)
{
    return strcmp((*a)->d_name, (*b)->d_name);
}

int posix_dir_list(struct env *env, const char *path, void (*each)(void *data, const char *name), void *data)
{
    (void)env;
    struct dirent **entries;
    int n = scandir(path, &entries, not_dots, by_name);
    if (n < 0)
        return error_from_errno(errno);
    for (int i = 0; i < n; i++) {
        each(data, entries[i]->d_name);
        free(entries[i]);
    }
    free(entries);
    return 0;
}

int posix_rename(struct env *env, const char *from, const char *to)
{
    (void)env;
    return rename(from, to) == 0 ? 0 : error_from_errno(errno);
}

int posix_rename_exclusive(struct env *env, const char *from, const char *to)
{
    (void)env;
    if (renameat2(AT_FDCWD, from, AT_FDCWD, to, RENAME_NOREPLACE) == 0)
        return 0;
    /* NFS rejects the flag, but its hard links are atomic. */
    if ((errno != EINVAL && errno != ENOSYS) || link(from, to) != 0)
        return error_from_errno(errno);
    unlink(from);
    return 0;
}

int posix_disk_usage(struct env *env, const char *path, struct env_disk_usage *usage)
{
    (void)env;
    struct statvfs status;
    if (statvfs(path, &status) != 0)
        return error_from_errno(errno);
    usage->free_bytes = (uint64_t)status.f_bavail * status.f_frsize;
    /* Like df's percentage, this omits the blocks that are reserved for root: they are neither used nor free.
     */
    usage->size_bytes = (uint64_t)(status.f_blocks - status.f_bfree) * status.f_frsize + usage->free_bytes;
    return 0;
}

struct env_inodes posix_inodes(struct env *env, const char *path)
{
    (void)env;
    struct statvfs status;
    if (statvfs(path, &status) != 0)
        return (struct env_inodes){0};
    return (struct env_inodes){status.f_favail, status.f_files};
}
