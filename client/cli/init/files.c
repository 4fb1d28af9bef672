#include "client/cli/init/files.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <openssl/err.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

bool init_fail(struct error *error, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    (void)error_vset(error, ERR_INVALID_ARGUMENT, format, arguments);
    va_end(arguments);
    return false;
}

bool init_fail_openssl(struct error *error, const char *action)
{
    const char *reason = ERR_reason_error_string(ERR_get_error());
    ERR_clear_error();
    return init_fail(error, "cannot %s: %s", action, reason != NULL ? reason : "unknown error in OpenSSL");
}

const char *init_path(char out[INIT_PATH_SIZE], const char *directory, const char *name)
{
    /* A truncated path is longer than PATH_MAX, so its use fails. */
    snprintf(out, INIT_PATH_SIZE, "%.4200s/%.100s", directory, name);
    return out;
}

bool init_create_directory(const char *path, struct error *error)
{
    if (mkdir(path, 0700) == 0) {
        return true;
    }
    DIR *directory = errno == EEXIST ? opendir(path) : NULL;
    if (directory == NULL) {
        return init_fail(error, "cannot create %s: %s", path, strerror(errno));
    }
    bool is_empty = true;
    for (const struct dirent *entry; is_empty && (entry = readdir(directory)) != NULL;) {
        is_empty = strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0;
    }
    closedir(directory);
    return is_empty ||
           init_fail(error, "%s is not empty, and keys are never overwritten; choose another directory",
                     path);
}

static bool write_all(int fd, const char *data, size_t size)
{
    while (size > 0) {
        ssize_t written = write(fd, data, size);
        if (written < 0) {
            return false;
        }
        data += written;
        size -= (size_t)written;
    }
    return true;
}

bool init_create_file(const char *path, mode_t mode, const void *data, size_t size, struct error *error)
{
    int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode);
    if (fd < 0) {
        return init_fail(error, "cannot create %s: %s", path,
                         errno == EEXIST ? "the file exists, and this command never overwrites one"
                                         : strerror(errno));
    }
    bool ok = (write_all(fd, data, size) && fsync(fd) == 0) ||
              init_fail(error, "cannot write %s: %s", path, strerror(errno));
    close(fd);
    if (!ok) {
        unlink(path);
    }
    return ok;
}

bool init_replace_file(const char *path, mode_t mode, const void *data, size_t size, struct error *error)
{
    char temporary[INIT_PATH_SIZE];
    snprintf(temporary, sizeof(temporary), "%.4200s.new", path);
    if (!init_create_file(temporary, mode, data, size, error)) {
        return false;
    }
    if (rename(temporary, path) != 0) {
        init_fail(error, "cannot replace %s: %s", path, strerror(errno));
        unlink(temporary);
        return false;
    }
    return true;
}
