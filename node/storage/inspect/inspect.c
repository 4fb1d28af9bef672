/* Determines the kind of path to inspect, and traverses data and replica directories. */
#include "node/storage/inspect/inspect.h"
#include "node/storage/directory/core_dirs.h"
#include "node/storage/directory/identity.h"
#include "node/storage/inspect/inspect_internal.h"
#include "node/storage/wal/wal_file.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* ---- problems ---- */

void inspect_problem(struct inspect *in, enum inspect_severity severity, const char *path, uint64_t position,
                     const char *format, ...)
{
    char text[256];
    struct inspect_problem problem = {severity, path, position, text};
    va_list arguments;

    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    if (severity == INSPECT_CORRUPTION)
        in->summary->corruptions++;
    else
        in->summary->notes++;
    if (in->callbacks->problem != NULL)
        in->callbacks->problem(in->data, &problem);
}

int inspect_failed(struct inspect *in, int status, const char *path)
{
    return error_set(in->error, status, "cannot read %s: %s", path,
                     status == ERR_UNSUPPORTED_VERSION
                         ? "another version of Flotilla wrote it; run that version"
                         : error_text(status));
}

/* ---- directories ---- */

struct listing {
    uint64_t *segments; /* Base indexes, ascending because the directory is listed in name order. */
    size_t segment_count;
    uint64_t *groups;
    size_t group_count;
    bool has_identity;
    bool has_groups;
    bool has_wal_files;
    struct swap swap; /* A committed, unfinished swap; base_index is 0 if there is none. */
    unsigned corrupt; /* Number of *.damaged files left by earlier recoveries. */
};

static void list_number(uint64_t **numbers, size_t *count, uint64_t number)
{
    *numbers = memory_realloc(*numbers, (*count + 1) * sizeof(**numbers));
    (*numbers)[(*count)++] = number;
}

static bool group_name_parse(const char *name, uint64_t *raft_group_id)
{
    return strlen(name) == 16 && strspn(name, "0123456789abcdef") == 16 &&
           sscanf(name, "%16" SCNx64, raft_group_id) == 1;
}

static bool wal_name_parse(const char *name, uint64_t *number)
{
    return format_segment_name_parse(name, ".wal", number) ||
           format_segment_name_parse(name, WAL_POINTER_SUFFIX, number) ||
           format_segment_name_parse(name, ".wal.damaged", number);
}

static void list_entry(void *data, const char *name)
{
    struct listing *l = data;
    size_t size = strlen(name);
    uint64_t number;
    struct swap swap;

    if (swap_name_parse(name, &swap)) {
        /* The name sorts before the segment's own file, which may be missing. */
        l->swap = swap;
        list_number(&l->segments, &l->segment_count, swap.base_index);
    } else if (format_segment_name_parse(name, ".log", &number)) {
        if (number >= l->swap.end_index)
            list_number(&l->segments, &l->segment_count, number);
    } else if (group_name_parse(name, &number)) {
        list_number(&l->groups, &l->group_count, number);
    } else if (size > 8 && strcmp(name + size - 8, ".damaged") == 0) {
        l->corrupt++;
    }
    l->has_identity = l->has_identity || strcmp(name, "identity") == 0;
    l->has_groups = l->has_groups || strcmp(name, "groups") == 0;
    l->has_wal_files = l->has_wal_files || wal_name_parse(name, &number);
}

static void listing_close(struct listing *l)
{
    free(l->segments);
    free(l->groups);
}

static const char *base_name(const char *path)
{
    const char *slash = strrchr(path, '/');

    return slash == NULL ? path : slash + 1;
}

static void note_damaged_files(struct inspect *in, const char *directory, const struct listing *l)
{
    if (l->corrupt > 0)
        inspect_problem(in, INSPECT_NOTE, directory, 0, "an earlier recovery left %u *.damaged files",
                        l->corrupt);
}

/* Advances the chain past the segments that a replay would create. */
static void skip_segments_without_files(struct inspect_chain *chain)
{
    for (uint64_t base_index = 0; chain->at.index > base_index;) {
        struct log_position at = {0};
        base_index = chain->at.index;
        while (inspect_skip_wal_range(chain->replica, base_index, &at))
            chain->at = at;
    }
}

static int inspect_group(struct inspect *in, const char *directory, const struct listing *l)
{
    struct inspect_chain chain = {0};
    int status = 0;

    if (!group_name_parse(base_name(directory), &chain.raft_group_id))
        chain.raft_group_id = 0;
    chain.replica = inspect_find_replica(in, chain.raft_group_id);
    chain.recorded_durable_index = chain.replica != NULL ? chain.replica->durable_index : 0;
    chain.at = (struct log_position){.index = 1};
    note_damaged_files(in, directory, l);
    chain.swap = l->swap;
    if (l->swap.base_index != 0)
        inspect_problem(in, INSPECT_NOTE, directory, 0,
                        "compaction was replacing entries %" PRIu64 " to %" PRIu64
                        "; the node will finish that",
                        l->swap.base_index, l->swap.end_index - 1);
    for (size_t i = 0; i < l->segment_count && status == 0; i++) {
        chain.last = i + 1 == l->segment_count;
        if (chain.known && chain.at.index != l->segments[i]) {
            inspect_problem(in, INSPECT_CORRUPTION, directory, 0,
                            "entries %" PRIu64 " to %" PRIu64
                            " are missing: the next segment begins at %" PRIu64,
                            chain.at.index, l->segments[i] - 1, l->segments[i]);
            chain.known = false;
        }
        status = inspect_segment(in, directory, l->segments[i], &chain);
    }
    skip_segments_without_files(&chain);
    if (status == 0 && chain.recorded_durable_index >= chain.at.index &&
        (chain.known || l->segment_count == 0))
        inspect_problem(in, INSPECT_CORRUPTION, directory, 0,
                        "entries %" PRIu64 " to %" PRIu64 " had been synced and are missing at the end",
                        chain.at.index, chain.recorded_durable_index);
    return status;
}

static int inspect_identity_file(struct inspect *in, const char *directory)
{
    char path[FORMAT_PATH_MAX];
    struct identity id;

    format_path(path, directory, "identity");
    int status = identity_read(in->env, path, &id);
    if (status == ERR_CORRUPT || status == ERR_NOT_FOUND) {
        inspect_problem(in, INSPECT_CORRUPTION, path, 0, "the identity is %s",
                        status == ERR_CORRUPT ? "corrupt: its checksum does not match" : "missing");
        return 0;
    }
    if (status != 0)
        return inspect_failed(in, status, path);
    struct inspect_identity shown = {path, id.node_id, id.cluster_id, id.feature_level};
    if (in->callbacks->identity != NULL)
        in->callbacks->identity(in->data, &shown);
    return 0;
}

static void group_path(char out[FORMAT_PATH_MAX], const char *groups, uint64_t raft_group_id)
{
    char name[32];

    snprintf(name, sizeof(name), "%016" PRIx64, raft_group_id);
    format_path(out, groups, name);
}

/* The WAL must have all entries of an open log that has no directory. A closed one may have been erased. The
 * journal is read again, because a running node may have deleted the replica since the first read. */
static int inspect_groups_without_files(struct inspect *in, const char *directory, const char *groups)
{
    const struct inspect_callbacks none = {0};
    struct inspect_summary ignored = {0};
    struct inspect now = {in->env, &none, NULL, &ignored, in->error, NULL, {0}};
    char path[FORMAT_PATH_MAX];
    int status = inspect_journals(&now, directory);

    for (const struct inspect_replica *replica = in->replicas; replica != NULL; replica = replica->hh.next) {
        const struct inspect_replica *current = inspect_find_replica(&now, replica->raft_group_id);
        if (replica->is_inspected || replica->wal_incarnation == 0 || current == NULL ||
            current->wal_incarnation != replica->wal_incarnation)
            continue;
        group_path(path, groups, replica->raft_group_id);
        (void)inspect_group(in, path, &(struct listing){0});
    }
    inspect_free_replicas(&now);
    return status;
}

static int inspect_groups(struct inspect *in, const char *directory)
{
    char groups[FORMAT_PATH_MAX];
    char path[FORMAT_PATH_MAX];
    struct listing l = {0};

    format_path(groups, directory, "groups");
    int status = env_dir_list(in->env, groups, list_entry, &l);
    if (status == ERR_NOT_FOUND)
        status = 0;
    else if (status != 0)
        inspect_failed(in, status, groups);
    for (size_t i = 0; i < l.group_count && status == 0; i++) {
        struct inspect_replica *replica = inspect_find_replica(in, l.groups[i]);
        struct listing files = {0};
        group_path(path, groups, l.groups[i]);
        int error = env_dir_list(in->env, path, list_entry, &files);
        if (error == 0)
            status = inspect_group(in, path, &files);
        else if (error != ERR_NOT_FOUND) /* A running node may have deleted the replica meanwhile. */
            status = inspect_failed(in, error, path);
        if (replica != NULL)
            replica->is_inspected = error == 0;
        listing_close(&files);
    }
    if (status == 0)
        status = inspect_groups_without_files(in, directory, groups);
    listing_close(&l);
    return status;
}

/* ---- the WAL's directory ---- */

struct wal_listing {
    struct inspect *in;
    const char *directory;
    int status;
};

static void inspect_wal_entry(void *data, const char *name)
{
    struct wal_listing *l = data;
    char path[FORMAT_PATH_MAX];
    uint64_t number;

    if (l->status != 0 || !wal_name_parse(name, &number))
        return;
    format_path(path, l->directory, name);
    l->status = inspect_wal_file(l->in, path, number);
    if (l->status == ERR_NOT_FOUND) { /* A running node has recycled the file. */
        l->status = 0;
        error_clear(l->in->error);
    }
}

static int inspect_wal_directory(struct inspect *in, const char *directory)
{
    struct wal_listing l = {in, directory, 0};
    int status = env_dir_list(in->env, directory, inspect_wal_entry, &l);

    return status != 0 ? status : l.status;
}

static void note_damaged_wal_files(struct inspect *in, const char *data_directory)
{
    char directory[FORMAT_PATH_MAX];
    struct listing l = {0};

    format_path(directory, data_directory, "wal");
    if (env_dir_list(in->env, directory, list_entry, &l) == 0)
        note_damaged_files(in, directory, &l);
    listing_close(&l);
}

/* ---- any directory ---- */

/* The order of the files matters. The journal records how far each log was synced, and which WAL records are
 * valid. A running node frees a WAL file only after the segments have its records. */
static int inspect_data_directory(struct inspect *in, const char *directory)
{
    int status = inspect_identity_file(in, directory);

    if (status == 0)
        status = inspect_journals(in, directory);
    if (status == 0)
        status = inspect_wal(in, directory);
    note_damaged_wal_files(in, directory);
    return status == 0 ? inspect_groups(in, directory) : status;
}

/* Each core has a journal and a WAL of its own, which describe only its replicas. */
static int inspect_host_directory(struct inspect *in, const char *directory)
{
    uint64_t cores = core_dirs_list(in->env, directory);
    int status = inspect_data_directory(in, directory);

    for (uint32_t core = 1; status == 0 && core < HOST_CORES_MAX; core++) {
        struct inspect other = {.env = in->env,
                                .callbacks = in->callbacks,
                                .data = in->data,
                                .summary = in->summary,
                                .error = in->error};
        char path[FORMAT_PATH_MAX];
        struct listing l = {0};

        core_dir_path(directory, core, path);
        if (cores & UINT64_C(1) << core && (status = env_dir_list(in->env, path, list_entry, &l)) != 0)
            inspect_failed(in, status, path);
        else if (l.has_identity || l.has_groups)
            status = inspect_data_directory(&other, path);
        listing_close(&l);
        inspect_free_replicas(&other);
    }
    return status;
}

static int inspect_directory(struct inspect *in, const char *path, const struct listing *l)
{
    uint64_t raft_group_id;

    if (l->has_identity || l->has_groups)
        return inspect_host_directory(in, path);
    if (l->segment_count > 0 || group_name_parse(base_name(path), &raft_group_id))
        return inspect_group(in, path, l);
    if (l->has_wal_files || strcmp(base_name(path), "wal") == 0)
        return inspect_wal_directory(in, path);
    return error_set(in->error, ERR_INVALID_ARGUMENT,
                     "%s is neither a data directory nor the directory of a replica or a WAL", path);
}

/* ---- files ---- */

static int inspect_segment_file(struct inspect *in, const char *path, uint64_t base_index)
{
    char directory[FORMAT_PATH_MAX];
    struct inspect_chain chain = {.last = true};

    snprintf(directory, sizeof(directory), "%s", path);
    char *slash = strrchr(directory, '/');
    if (slash != NULL)
        *slash = '\0';
    else
        snprintf(directory, sizeof(directory), ".");
    if (!group_name_parse(base_name(directory), &chain.raft_group_id))
        chain.raft_group_id = 0;
    return inspect_segment(in, directory, base_index, &chain);
}

static int inspect_file(struct inspect *in, const char *path)
{
    const char *name = base_name(path);
    uint64_t base_index;

    if (format_segment_name_parse(name, ".log", &base_index))
        return inspect_segment_file(in, path, base_index);
    if (format_segment_name_parse(name, ".idx", &base_index))
        return inspect_index(in, path);
    if (wal_name_parse(name, &base_index))
        return inspect_wal_file(in, path, base_index);
    if (strncmp(name, "journal", 7) == 0)
        return inspect_journal(in, path);
    return error_set(
        in->error, ERR_INVALID_ARGUMENT,
        "%s is not a data directory, a replica's directory, a segment (<20 digits>.log), an index (<20 "
        "digits>.idx), a WAL file (<20 digits>.wal) or a journal",
        path);
}

/* Copies the path without trailing slashes, which shell completion adds. Returns false if it is empty or too
 * long. */
static bool copy_path(char out[FORMAT_PATH_MAX], const char *path)
{
    size_t size = strlen(path);

    while (size > 1 && path[size - 1] == '/')
        size--;
    if (size == 0 || size > FORMAT_DIRECTORY_MAX)
        return false;
    memcpy(out, path, size);
    out[size] = '\0';
    return true;
}

/* The files of another version would look corrupt. Only the identity shows the version of a segment, which
 * lies three levels below it. */
static int check_version(struct inspect *in, const char *path)
{
    char parents[3][FORMAT_PATH_MAX];
    int status = core_dirs_check_version(in->env, path, in->error);

    for (size_t i = 0; status == 0 && i < sizeof(parents) / sizeof(parents[0]); i++) {
        format_parent_path(parents[i], path);
        path = parents[i];
        status = identity_check_version(in->env, path, in->error);
    }
    return status;
}

int inspect_path(struct env *env, const char *path, const struct inspect_callbacks *callbacks, void *data,
                 struct inspect_summary *summary, struct error *error)
{
    struct error failure = {0};
    struct inspect in = {env, callbacks, data, summary, &failure, NULL, {0}};
    char clean[FORMAT_PATH_MAX];
    struct listing l = {0};
    struct env_file *file;

    *summary = (struct inspect_summary){0};

    if (!copy_path(clean, path))
        return error_set(error, ERR_INVALID_ARGUMENT, "the path is empty or too long");

    int status = check_version(&in, clean);
    if (status != 0)
        return error_copy(error, &failure);

    if (env_dir_list(env, clean, list_entry, &l) == 0) {
        status = inspect_directory(&in, clean, &l);
    } else if ((status = env_file_open(env, clean, ENV_READ, &file)) == 0) {
        env_file_close(env, file);
        status = inspect_file(&in, clean);
    }
    listing_close(&l);
    inspect_free_replicas(&in);

    if (status == 0)
        return 0;
    if (failure.code != status)
        inspect_failed(&in, status, clean);
    return error_copy(error, &failure);
}
