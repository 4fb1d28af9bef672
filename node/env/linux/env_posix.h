/* File and process operations of the production environment. They are blocking POSIX calls and may be used
 * from any thread. */
#ifndef ENV_LINUX_ENV_POSIX_H
#define ENV_LINUX_ENV_POSIX_H

#include "node/env/env.h"
#include "node/env/inodes.h"

int posix_file_open(struct env *env, const char *path, int flags, struct env_file **file);
int posix_dir_create(struct env *env, const char *path);
int posix_dir_sync(struct env *env, const char *path);
int posix_dir_list(struct env *env, const char *path, void (*each)(void *data, const char *name), void *data);
int posix_rename(struct env *env, const char *from, const char *to);
int posix_rename_exclusive(struct env *env, const char *from, const char *to);
/* Asks the scheduler for short time slices, which lowers wake-up latency without raising the CPU share.
 * Threads started afterwards inherit it. Has no effect before Linux 6.12. */
void posix_shorten_time_slice(void);
/* Returns the CPUs that the process may use, by its affinity and the quotas of its control groups. */
uint32_t posix_usable_cpus(void);

uint64_t posix_clock_ns(void); /* Reads CLOCK_MONOTONIC. */
int posix_disk_usage(struct env *env, const char *path, struct env_disk_usage *usage);
struct env_inodes posix_inodes(struct env *env, const char *path);
void posix_process_usage(struct env *env, struct env_process_usage *usage);
int posix_send_datagrams(struct env *env, const char *path, const struct env_iovec *messages, size_t count,
                         size_t *sent);

#endif
