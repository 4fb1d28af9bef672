/* Keeps the file that names a log's oldest segment. */
#include "node/storage/segment/oldest.h"
#include "node/storage/small_file.h"

static const char name[] = "oldest";

int oldest_write(struct env *env, const char *directory, const struct segment_header *header)
{
    char path[FORMAT_PATH_MAX];
    struct bytes content = {0};
    struct segment_header stored;
    struct env_file *file;

    if (oldest_read(env, directory, &stored) && stored.base_index == header->base_index)
        return 0;

    int status = segment_open_batches(env, directory, header->base_index, false, path, &file);
    if (status != 0)
        return status;
    env_file_close(env, file);

    format_index_header_encode(&content, header);
    format_path(path, directory, name);
    status = small_file_write_lazy(env, path, &content);
    bytes_close(&content);
    return status;
}

bool oldest_read(struct env *env, const char *directory, struct segment_header *header)
{
    char path[FORMAT_PATH_MAX];
    struct bytes content = {0};

    format_path(path, directory, name);
    bool is_valid = small_file_read(env, path, FORMAT_INDEX_HEADER_SIZE, &content) == 0 &&
                    format_index_header_decode(content.data, content.size, header) == 0;
    bytes_close(&content);
    return is_valid;
}

int oldest_remove(struct env *env, const char *directory, bool *sync_failed)
{
    char path[FORMAT_PATH_MAX];

    format_path(path, directory, name);
    int status = env_remove(env, path);
    if (status != 0)
        return status == ERR_NOT_FOUND || status == ERR_NOT_A_FILE ? 0 : status;

    status = env_dir_sync(env, directory);
    *sync_failed |= status != 0 && status != ERR_TOO_MANY_FILES;
    return status;
}
