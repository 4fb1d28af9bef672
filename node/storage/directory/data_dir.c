/* Opens, locks and validates the data directory, and manages its replica directories. */
#include "node/storage/directory/data_dir.h"
#include "node/env/corruption.h"
#include "node/env/sabotage.h"
#include "node/env/thresholds.h"
#include "node/storage/directory/identity.h"
#include "node/storage/journal/journal_format.h"
#include "proto/directory_advice.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct data_dir {
    struct env *env;
    char *path;
    char journal_path[FORMAT_PATH_MAX];
    char groups_path[FORMAT_PATH_MAX];
    struct identity identity; /* The identity as stored on disk. */
    uint64_t owner;
    struct env_file *lock;
    bool has_restored_identity;
};

static int data_dir_error_not_directory(const struct data_dir *d, int status, struct error *error)
{
    return error_set(error, status, "%s or one of its parents is a file: choose a directory", d->path);
}

/* ---- opening ---- */

struct listing {
    unsigned foreign; /* Number of entries that an empty data directory would not have. */
    char example[64];
};

static void listing_entry(void *data, const char *name)
{
    struct listing *l = data;

    if (strcmp(name, "lost+found") == 0 || strcmp(name, "lock") == 0 || strcmp(name, "identity.new") == 0 ||
        strcmp(name, "identity.copy") == 0 || strncmp(name, "addresses", 9) == 0 ||
        strcmp(name, "groups") == 0 || strcmp(name, "reserve") == 0 || strcmp(name, "probe") == 0)
        return;
    l->foreign++;
    snprintf(l->example, sizeof(l->example), "%s", name);
}

static void count_entry(void *data, const char *name)
{
    (void)name;
    ++*(unsigned *)data;
}

/* Syncs the parent directory, because a power loss could otherwise delete a new data directory with all its
 * votes. A permission error is ignored: if the node cannot access the parent, the operator must have created
 * the data directory. */
static int data_dir_sync_parent(const struct data_dir *d)
{
    char parent[FORMAT_PATH_MAX];
    size_t size = strlen(d->path);

    while (size > 1 && d->path[size - 1] == '/')
        size--;
    while (size > 0 && d->path[size - 1] != '/')
        size--;
    snprintf(parent, sizeof(parent), "%.*s", (int)size, size > 0 ? d->path : "");
    int status = env_dir_sync(d->env, size > 0 ? parent : ".");
    return status == ERR_PERMISSION ? 0 : status;
}

static int data_dir_check_empty(const struct data_dir *d, struct error *error)
{
    struct listing listing = {0};
    int status = env_dir_list(d->env, d->path, listing_entry, &listing);

    if (status == ERR_NOT_FOUND)
        return 0;
    if (status != 0)
        return error_set(error, status, "cannot read %s: %s%s", d->path, error_text(status),
                         data_dir_advice(status));
    if (listing.foreign > 0)
        return error_set(
            error, ERR_EXISTS,
            "%s is not empty and is not a Flotilla data directory (it has \"%s\" but no \"identity\"): "
            "choose an empty directory",
            d->path, listing.example);
    return 0;
}

static int data_dir_remove_addresses(const struct data_dir *d)
{
    char path[FORMAT_PATH_MAX];

    format_path(path, d->path, "addresses");
    int status = env_remove(d->env, path);
    if (status == ERR_NOT_FOUND)
        return 0;
    return status == 0 ? env_dir_sync(d->env, d->path) : status;
}

static int data_dir_bind(struct data_dir *d, struct error *error)
{
    int status = data_dir_sync_parent(d);

    /* An interrupted join may have left the address book of another cluster. */
    if (status == 0 && d->identity.directory_id == 0)
        status = data_dir_remove_addresses(d);
    if (status == 0)
        status = identity_write(d->env, d->path, &d->identity);
    if (status != 0)
        return error_set(error, status, "cannot write the identity of %s: %s%s", d->path, error_text(status),
                         data_dir_advice(status));
    return 0;
}

/* Returns 0 if either journal copy exists, and ERR_NOT_FOUND otherwise. Sets `is_ours` if a header names this
 * node and cluster. Other problems are detected when the journal is opened. */
static int data_dir_find_journal(const struct data_dir *d, bool *is_ours)
{
    char path[FORMAT_PATH_MAX + 8];
    unsigned char bytes[JOURNAL_HEADER_SIZE];
    struct journal_header header;
    struct env_file *file;
    int found = ERR_NOT_FOUND;

    *is_ours = false;
    for (unsigned i = 0; i < JOURNAL_COPIES; i++) {
        snprintf(path, sizeof(path), "%s%s", d->journal_path, journal_copy_suffix[i]);
        int status = env_file_open(d->env, path, ENV_READ, &file);
        if (status != ERR_NOT_FOUND)
            found = 0;
        if (status != 0)
            continue;
        ssize_t n = env_file_read(file, bytes, sizeof(bytes), 0);
        env_file_close(d->env, file);
        *is_ours |=
            n > 0 && journal_header_decode(bytes, (size_t)n, &header) == 0 && header.owner == d->owner;
    }
    return found;
}

/* Returns true if there are segments or WAL files. A new replica may exist only in the latter. */
static bool data_dir_has_replicas(const struct data_dir *d)
{
    char wal[FORMAT_PATH_MAX + 8];
    unsigned entries = 0;

    snprintf(wal, sizeof(wal), "%s/wal", d->path);
    (void)env_dir_list(d->env, d->groups_path, count_entry, &entries);
    (void)env_dir_list(d->env, wal, count_entry, &entries);
    return entries > 0;
}

/* Rejects a directory that has replicas but no journal. The journal holds the votes, so the node could vote
 * twice in one term. */
static int data_dir_check_journal(const struct data_dir *d, struct error *error)
{
    bool is_ours;

    if (data_dir_find_journal(d, &is_ours) != ERR_NOT_FOUND || !data_dir_has_replicas(d))
        return 0;
    return error_set(error, ERR_CORRUPT,
                     "%s is missing although there are replicas in %s: restore it if you can. " REFILL_ADVICE,
                     d->journal_path, d->path);
}

static int data_dir_check_identity(const struct data_dir *d, const struct identity *found,
                                   const struct identity *wanted, struct error *error)
{
    if (strcmp(found->cluster_id, wanted->cluster_id) != 0)
        return error_set(
            error, ERR_CLUSTER_MISMATCH,
            "%s belongs to cluster \"%s\", not \"%s\": correct cluster-id, or choose another directory",
            d->path, found->cluster_id, wanted->cluster_id);
    if (found->node_id != wanted->node_id)
        return error_set(error, ERR_NODE_MISMATCH,
                         "%s belongs to node %" PRIu32 ", not %" PRIu32
                         ": use its own node id, or another directory",
                         d->path, found->node_id, wanted->node_id);
    return data_dir_check_journal(d, error);
}

static bool data_dir_is_ours(const struct data_dir *d)
{
    bool is_ours;

    return data_dir_find_journal(d, &is_ours) == 0 && is_ours;
}

static int data_dir_restore_identity(struct data_dir *d, struct error *error)
{
    int status = identity_write(d->env, d->path, &d->identity);

    if (status != 0)
        return error_set(error, status, "cannot write the identity of %s: %s%s", d->path, error_text(status),
                         data_dir_advice(status));
    corruption_note(d->env, CORRUPTION_REPAIRED, "the identity file", d->path);
    d->has_restored_identity = true;
    return 0;
}

static int data_dir_read_copy(const struct data_dir *d, struct identity *copy)
{
    char path[FORMAT_PATH_MAX];

    format_path(path, d->path, "identity.copy");
    return identity_read(d->env, path, copy);
}

/* The settings cannot supply a random cluster id or an id that the cluster chose, so a corrupt identity can
 * be restored only with the copy. A failed write does not stop the node, which must start on a full disk. */
static void data_dir_update_copy(const struct data_dir *d)
{
    struct identity copy;
    int status = data_dir_read_copy(d, &copy);

    if (status == ERR_CORRUPT)
        corruption_note(d->env, CORRUPTION_REPAIRED, "the copy of the identity file", d->path);
    if (status != 0 || identity_owner(&copy) != d->owner || copy.directory_id != d->identity.directory_id ||
        copy.feature_level != d->identity.feature_level)
        (void)identity_write_copy(d->env, d->path, &d->identity);
}

/* Rejects a directory of another version. Without the identity, only its copy shows the version, because the
 * journal's header is the same at every feature level. Changes nothing on disk. */
static int data_dir_check_version(const struct data_dir *d, struct error *error)
{
    char path[FORMAT_PATH_MAX];
    struct identity found;
    int status = identity_check_version(d->env, d->path, error);

    if (status != 0)
        return status;
    format_path(path, d->path, "identity");
    status = identity_read(d->env, path, &found);
    if ((status != ERR_NOT_FOUND && status != ERR_CORRUPT) || data_dir_read_copy(d, &found) == 0 ||
        !data_dir_is_ours(d))
        return 0;
    return error_set(error, ERR_UNSUPPORTED_VERSION,
                     "%s and its copy are missing or corrupt, so the directory's feature level is unknown: "
                     "restore the file from a backup if you can; nothing was changed. " REFILL_ADVICE,
                     path);
}

enum data_dir_owned { OWNED_BY_US, NOT_OWNED, OWNED_WITHOUT_IDENTITY };

/* Finds the owner and the feature level. Changes nothing on disk. */
static int data_dir_read_owner(struct data_dir *d, const struct identity *wanted, enum data_dir_owned *owned,
                               struct error *error)
{
    char path[FORMAT_PATH_MAX];
    struct identity found;

    *owned = OWNED_BY_US;
    if (data_dir_read_copy(d, &found) == 0 && identity_owner(&found) == d->owner)
        d->identity = found;
    format_path(path, d->path, "identity");
    int status = identity_read(d->env, path, &found);
    if ((status == ERR_NOT_FOUND || status == ERR_CORRUPT) && data_dir_is_ours(d)) {
        *owned = OWNED_WITHOUT_IDENTITY;
        return 0;
    }
    if (status == ERR_NOT_FOUND) {
        *owned = NOT_OWNED;
        return data_dir_check_empty(d, error);
    }
    if (status == ERR_CORRUPT)
        return error_set(error, status,
                         "%s is corrupt (its checksum does not match): restore it from a backup", path);
    if (status == ERR_INVALID_ARGUMENT)
        return data_dir_error_not_directory(d, status, error);
    if (status != 0)
        return error_set(error, status, "cannot read %s: %s%s", path, error_text(status),
                         data_dir_advice(status));
    d->identity.feature_level = found.feature_level;
    d->identity.directory_id = found.directory_id;
    return env_sabotaged(d->env, SABOTAGE_IDENTITY_IGNORED)
               ? 0
               : data_dir_check_identity(d, &found, wanted, error);
}

static int data_dir_identify(struct data_dir *d, const struct identity *wanted, struct error *error)
{
    enum data_dir_owned owned;
    int status = data_dir_read_owner(d, wanted, &owned, error);

    if (status != 0)
        return status;
    if (owned != OWNED_BY_US)
        return owned == NOT_OWNED ? data_dir_bind(d, error) : data_dir_restore_identity(d, error);
    return 0;
}

static int data_dir_lock(struct data_dir *d, struct error *error)
{
    char path[FORMAT_PATH_MAX];

    format_path(path, d->path, "lock");
    int status = env_file_open(d->env, path, ENV_WRITE | ENV_CREATE, &d->lock);
    if (status != 0) {
        d->lock = NULL;
        return error_set(error, status, "cannot open %s: %s%s", path, error_text(status),
                         data_dir_advice(status));
    }
    status = env_file_lock(d->lock);
    if (status == ERR_LOCKED)
        return error_set(error, status,
                         "%s is in use by another process: stop it first, or choose another directory",
                         d->path);
    if (status != 0)
        return error_set(error, status, "cannot lock %s: %s", path, error_text(status));
    return 0;
}

static int data_dir_acquire(struct data_dir *d, struct error *error)
{
    int status = env_dir_create(d->env, d->path);

    if (status == ERR_EXISTS || status == ERR_INVALID_ARGUMENT)
        return data_dir_error_not_directory(d, status, error);
    if (status != 0)
        return error_set(error, status, "cannot create data directory %s: %s%s", d->path, error_text(status),
                         data_dir_advice(status));
    return data_dir_lock(d, error);
}

static int data_dir_prepare(struct data_dir *d, const struct identity *wanted, struct error *error)
{
    /* Locking may create a file, and a directory of another version must stay untouched. */
    int status = data_dir_check_version(d, error);

    if (status == 0)
        status = data_dir_acquire(d, error);
    if (status == 0)
        status = data_dir_identify(d, wanted, error);
    if (status != 0)
        return status;
    data_dir_update_copy(d);
    status = env_dir_create(d->env, d->groups_path);
    if (status == 0)
        status = env_dir_sync(d->env, d->path);
    if (status == 0)
        /* The previous process may have been killed before it synced new directories. */
        status = env_dir_sync(d->env, d->groups_path);
    if (status != 0)
        return error_set(error, status, "cannot create %s: %s%s", d->groups_path, error_text(status),
                         data_dir_advice(status));
    return 0;
}

static int data_dir_allocate(struct env *env, const char *path, struct data_dir **dir, struct error *error)
{
    if (path[0] == '\0' || strlen(path) > FORMAT_DIRECTORY_MAX - 64)
        return error_set(error, ERR_INVALID_ARGUMENT,
                         "the data directory's path is empty or longer than %d bytes",
                         FORMAT_DIRECTORY_MAX - 64);

    struct data_dir *d = memory_zalloc(sizeof(*d));
    d->env = env;
    d->path = memory_strdup(path);
    format_path(d->journal_path, path, "journal");
    format_path(d->groups_path, path, "groups");
    *dir = d;
    return 0;
}

static int data_dir_create(struct env *env, const char *path, uint32_t node_id, const char *cluster_id,
                           struct identity *wanted, struct data_dir **dir, struct error *error)
{
    if (cluster_id[0] == '\0' || strlen(cluster_id) > IDENTITY_CLUSTER_MAX ||
        strchr(cluster_id, '\n') != NULL)
        return error_set(error, ERR_INVALID_ARGUMENT, "the cluster id must be 1 to %d characters on one line",
                         IDENTITY_CLUSTER_MAX);
    *wanted = (struct identity){.feature_level = FEATURE_LEVEL_MIN, .node_id = node_id};
    snprintf(wanted->cluster_id, sizeof(wanted->cluster_id), "%s", cluster_id);

    int status = data_dir_allocate(env, path, dir, error);
    if (status == 0) {
        (*dir)->identity = *wanted;
        (*dir)->owner = identity_owner(wanted);
    }
    return status;
}

int data_dir_open(struct env *env, const char *path, uint32_t node_id, const char *cluster_id,
                  struct data_dir **dir, struct error *error)
{
    struct identity wanted;
    struct data_dir *d;
    int status = data_dir_create(env, path, node_id, cluster_id, &wanted, &d, error);

    if (status != 0)
        return status;
    status = data_dir_prepare(d, &wanted, error);
    if (status != 0)
        data_dir_close(d);
    else
        *dir = d;
    return status;
}

int data_dir_check(struct env *env, const char *path, uint32_t node_id, const char *cluster_id,
                   struct error *error)
{
    struct identity wanted;
    struct data_dir *d;
    enum data_dir_owned owned;
    int status = data_dir_create(env, path, node_id, cluster_id, &wanted, &d, error);

    if (status != 0)
        return status;
    status = data_dir_check_version(d, error);
    if (status == 0)
        status = data_dir_read_owner(d, &wanted, &owned, error);
    data_dir_close(d);
    return status;
}

void data_dir_close(struct data_dir *dir)
{
    if (dir->lock != NULL)
        env_file_close(dir->env, dir->lock);
    free(dir->path);
    free(dir);
}

void data_dir_group_path(const struct data_dir *dir, uint64_t raft_group_id, char *out, size_t out_size)
{
    snprintf(out, out_size, "%s/%016" PRIx64, dir->groups_path, raft_group_id);
}

const char *data_dir_path(const struct data_dir *dir)
{
    return dir->path;
}

const char *data_dir_journal_path(const struct data_dir *dir)
{
    return dir->journal_path;
}

bool data_dir_has_restored_identity(const struct data_dir *dir)
{
    return dir->has_restored_identity;
}

uint64_t data_dir_owner(const struct data_dir *dir)
{
    return dir->owner;
}

/* ---- the identity of a node that has joined ---- */

static int data_dir_find_identity(const struct data_dir *d, struct identity *identity)
{
    char path[FORMAT_PATH_MAX];
    bool is_ours;

    format_path(path, d->path, "identity");
    int status = identity_read(d->env, path, identity);
    if (status != ERR_NOT_FOUND && status != ERR_CORRUPT)
        return status;
    int copy_status = data_dir_read_copy(d, identity);
    if (copy_status == ERR_UNSUPPORTED_VERSION || (copy_status == 0 && identity->node_id != 0))
        return copy_status;
    return data_dir_find_journal(d, &is_ours) == 0 ? ERR_CORRUPT : status;
}

int data_dir_read_identity(struct env *env, const char *path, struct identity *identity)
{
    struct data_dir *d;
    int status = data_dir_allocate(env, path, &d, NULL);

    if (status != 0)
        return status;
    status = data_dir_find_identity(d, identity);
    data_dir_close(d);
    return status;
}

static int data_dir_begin_join(struct data_dir *d, struct error *error)
{
    int status = data_dir_acquire(d, error);

    if (status == 0)
        status = data_dir_check_empty(d, error);
    if (status != 0)
        return status;
    if (data_dir_read_copy(d, &d->identity) != 0)
        d->identity = (struct identity){.feature_level = FEATURE_LEVEL_MIN};
    while (d->identity.directory_id == 0)
        env_random_bytes(d->env, &d->identity.directory_id, sizeof(d->identity.directory_id));
    /* An existing id is written again, because the previous process may have been killed before its sync. */
    status = data_dir_sync_parent(d);
    if (status == 0)
        status = identity_write_copy(d->env, d->path, &d->identity);
    if (status != 0)
        return error_set(error, status, "cannot write the identity of %s: %s%s", d->path, error_text(status),
                         data_dir_advice(status));
    return 0;
}

int data_dir_open_to_join(struct env *env, const char *path, struct data_dir **dir, struct error *error)
{
    struct data_dir *d;
    int status = data_dir_allocate(env, path, &d, error);

    if (status != 0)
        return status;
    status = data_dir_begin_join(d, error);
    if (status != 0)
        data_dir_close(d);
    else
        *dir = d;
    return status;
}

int data_dir_complete_join(struct data_dir *dir, const struct identity *identity)
{
    uint64_t directory_id = dir->identity.directory_id;

    dir->identity = *identity;
    dir->identity.directory_id = directory_id;
    return identity_write(dir->env, dir->path, &dir->identity);
}

uint64_t data_dir_directory_id(const struct data_dir *dir)
{
    return dir->identity.directory_id;
}

/* ---- feature level ---- */

uint32_t data_dir_feature_level(const struct data_dir *dir)
{
    return dir->identity.feature_level;
}

static void raise_level_work(struct env_work *job)
{
    struct data_dir_level_req *req = container_of(job, struct data_dir_level_req, job);
    struct identity identity = req->dir->identity;

    identity.feature_level = req->level;
    /* The copy comes first: with a lower level, it would admit an older version once the identity is corrupt.
     */
    req->status = identity_write_copy(req->dir->env, req->dir->path, &identity);
    if (req->status == 0)
        req->status = identity_write(req->dir->env, req->dir->path, &identity);
}

static void raise_level_done(struct env_work *job)
{
    struct data_dir_level_req *req = container_of(job, struct data_dir_level_req, job);

    if (req->status == 0)
        req->dir->identity.feature_level = req->level;
    req->cb(req, req->status);
}

void data_dir_raise_feature_level(struct data_dir *dir, struct data_dir_level_req *req,
                                  void (*cb)(struct data_dir_level_req *req, int status))
{
    req->dir = dir;
    req->cb = cb;
    env_work(dir->env, &req->job, raise_level_work, raise_level_done);
}

/* ---- address book ---- */

static void save_addresses_work(struct env_work *job)
{
    struct data_dir_addresses_req *req = container_of(job, struct data_dir_addresses_req, job);

    req->status = address_book_write(req->dir->env, req->dir->path, &req->book);
}

static void save_addresses_done(struct env_work *job)
{
    struct data_dir_addresses_req *req = container_of(job, struct data_dir_addresses_req, job);

    req->cb(req, req->status);
}

void data_dir_save_addresses(struct data_dir *dir, struct data_dir_addresses_req *req,
                             void (*cb)(struct data_dir_addresses_req *req, int status))
{
    req->dir = dir;
    req->cb = cb;
    env_work(dir->env, &req->job, save_addresses_work, save_addresses_done);
}

/* ---- replica directories ---- */

struct group_listing {
    uint64_t *ids;
    size_t n;
};

static void group_entry(void *data, const char *name)
{
    struct group_listing *l = data;
    uint64_t id;
    char tail;

    if (strlen(name) != 16 || strspn(name, "0123456789abcdef") != 16 ||
        sscanf(name, "%16" SCNx64 "%c", &id, &tail) != 1)
        return;
    l->ids = memory_realloc(l->ids, (l->n + 1) * sizeof(*l->ids));
    l->ids[l->n++] = id;
}

int data_dir_each_group(struct data_dir *dir, void (*each)(void *data, uint64_t raft_group_id), void *data)
{
    struct group_listing l = {0};
    int status = env_dir_list(dir->env, dir->groups_path, group_entry, &l);

    /* The directory is listed first, so `each` may remove entries. */
    for (size_t i = 0; i < l.n && status == 0; i++)
        each(data, l.ids[i]);
    free(l.ids);
    return status;
}
