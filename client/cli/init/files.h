/* Creates files with keys, certificates and passwords. A file has its final mode from the start, so a
 * secret is never readable by other users, and it is synced, because a lost key cannot be recreated. */
#ifndef CLI_INIT_FILES_H
#define CLI_INIT_FILES_H

#include "proto/error.h"
#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

enum { INIT_PATH_SIZE = 4352, MODE_PUBLIC = 0644, MODE_SECRET = 0600 };

/* A function of client/cli/init that returns false or NULL has set its error. This one formats such an error.
 * Always returns false. */
bool init_fail(struct error *error, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Describes OpenSSL's last error as the reason why `action` failed. Always returns false. */
bool init_fail_openssl(struct error *error, const char *action);

/* Writes DIRECTORY/NAME to `out` and returns `out`. */
const char *init_path(char out[INIT_PATH_SIZE], const char *directory, const char *name);
/* Creates a directory that only its owner can use. An existing directory is accepted if it is empty. */
bool init_create_directory(const char *path, struct error *error);
/* Creates a file. Fails if the path exists, even as a symbolic link. */
bool init_create_file(const char *path, mode_t mode, const void *data, size_t size, struct error *error);
/* Creates or replaces a file atomically, because a running node may read it at any time. */
bool init_replace_file(const char *path, mode_t mode, const void *data, size_t size, struct error *error);

#endif
