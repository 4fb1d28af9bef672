#include "node/storage/small_file.h"
#include "proto/error.h"

int small_file_read(struct env *env, const char *path, size_t max, struct bytes *content)
{
    struct env_file *file;
    uint64_t size;
    int status = env_file_open(env, path, ENV_READ, &file);

    if (status != 0)
        return status;
    status = env_file_size(file, &size);
    if (status == 0 && size > max)
        status = ERR_TOO_LARGE;
    if (status == 0) {
        ssize_t n = env_file_read(file, bytes_extend(content, (size_t)size), (size_t)size, 0);
        status = n < 0 ? (int)n : 0;
        if (n >= 0)
            content->size = (size_t)n;
    }
    env_file_close(env, file);
    return status;
}

int small_file_replace(struct env *env, const char *path, const struct bytes *content, bool *sync_failed)
{
    struct env_iovec iov = {content->data, content->size};
    struct env_file *file;
    int status = env_file_open(env, path, ENV_WRITE | ENV_CREATE, &file);

    if (status != 0)
        return status;
    status = env_file_truncate(file, content->size);
    if (status == ERR_IO) /* Some file systems read the page in which the file then ends. */
        status = env_file_truncate(file, 0);
    if (status == 0)
        status = env_file_write(file, &iov, 1, 0);
    if (status == 0 && sync_failed != NULL) {
        status = env_file_sync(file);
        *sync_failed |= status != 0;
    }
    env_file_close(env, file);
    return status;
}

int small_file_write(struct env *env, const char *path, const struct bytes *content)
{
    bool sync_failed = false;

    return small_file_replace(env, path, content, &sync_failed);
}

int small_file_write_lazy(struct env *env, const char *path, const struct bytes *content)
{
    return small_file_replace(env, path, content, NULL);
}
