/* Paths and open files on a simulated disk. */
#include "node/base/assert.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "tests/sim/env/env_sim_disk.h"
#include <stdlib.h>
#include <string.h>

enum { NAME_SIZE = 256 };

/* The result of a path lookup: a directory entry, which may not exist. */
struct lookup {
    struct sim_inode *directory; /* NULL if the path is "/". */
    char name[NAME_SIZE];
    struct sim_inode *inode; /* NULL if the entry does not exist. */
};

/* Copies the next path component to `name`, skipping "." and empty components. Returns the rest of the path,
 * or NULL if no component is left. */
static const char *next_component(const char *path, char name[NAME_SIZE])
{
    for (;;) {
        path += strspn(path, "/");
        size_t size = strcspn(path, "/");
        ASSERT(size < NAME_SIZE);
        if (size == 0)
            return NULL;
        memcpy(name, path, size);
        name[size] = '\0';
        path += size;
        if (strcmp(name, ".") != 0)
            return path;
    }
}

static int locate(struct sim_disk *disk, const char *path, struct lookup *lookup)
{
    char name[NAME_SIZE];
    *lookup = (struct lookup){.inode = disk->root};
    while ((path = next_component(path, name)) != NULL) {
        if (lookup->inode == NULL)
            return ERR_NOT_FOUND;
        if (!lookup->inode->directory)
            return ERR_INVALID_ARGUMENT;
        lookup->directory = lookup->inode;
        memcpy(lookup->name, name, sizeof(name));
        lookup->inode = sim_entries_find(&lookup->directory->live_entries, name);
    }
    return 0;
}

static int locate_existing(struct env *env, const char *path, struct lookup *lookup)
{
    struct sim_process *p = sim_process_of(env);
    if (p->dead)
        return ERR_CLOSED;
    int rv = locate(p->host->disk, path, lookup);
    if (rv != 0)
        return rv;
    return lookup->inode == NULL ? ERR_NOT_FOUND : 0;
}

/* ---- open files ---- */

struct sim_file {
    struct env_file base;
    struct list node; /* Linked into process->files. */
    struct sim_process *process;
    struct sim_inode *inode; /* NULL once the process is dead. */
    bool writable;
    bool holds_lock;
    bool is_evicted; /* True once the file is evicted from the cache, which ends corrupt reads. */
};

unsigned sim_host_open_files(struct sim_host *host)
{
    unsigned count = 0;
    SIM_FOR_EACH_LOOP (p, host)
        LIST_FOR_EACH (node, &p->files)
            count++;
    return count;
}

static struct sim_file *file_of(struct env_file *file)
{
    return (struct sim_file *)file;
}

static struct sim_disk *disk_of(const struct sim_file *f)
{
    return f->process->host->disk;
}

static void file_release(struct sim_file *f)
{
    if (f->inode == NULL)
        return;
    if (f->holds_lock)
        f->inode->locked = false;
    sim_inode_unref(f->inode);
    f->inode = NULL;
}

static void file_close(struct env_file *file)
{
    struct sim_file *f = file_of(file);
    if (f->process->dead)
        return; /* The file is freed with the process. */
    file_release(f);
    list_remove(&f->node);
    free(f);
}

static ssize_t file_read(struct env_file *file, void *data, size_t size, uint64_t position)
{
    struct sim_file *f = file_of(file);
    if (f->inode == NULL)
        return ERR_CLOSED;
    if (sim_disk_fails(disk_of(f), disk_of(f)->failing_reads))
        return ERR_IO;
    f->process->job_cost_ns += disk_of(f)->read_ns + size / 4;
    size_t n = content_read(&f->inode->live, data, size, position);
    if (unreadable_pages_touch(&f->inode->unreadable, position, position + n)) {
        memset(data, 0xEE, n); /* A failed read leaves the buffer undefined. */
        return ERR_IO;
    }
    disk_of(f)->read_bytes += n;
    if (n > 0 && !f->is_evicted && sim_disk_fails(disk_of(f), disk_of(f)->corrupt_reads))
        ((unsigned char *)data)[sim_random(disk_of(f)->sim, n)] ^= 1;
    return (ssize_t)n;
}

static int may_write(const struct sim_file *f)
{
    if (f->inode == NULL)
        return ERR_CLOSED;
    if (!f->writable)
        return ERR_PERMISSION;
    return sim_disk_fails(disk_of(f), disk_of(f)->failing_writes) ? ERR_IO : 0;
}

static int file_write(struct env_file *file, const struct env_iovec *iov, unsigned n, uint64_t position)
{
    struct sim_file *f = file_of(file);
    int rv = may_write(f);
    uint64_t begin = position, end = position;
    f->process->host->calls.file_writes++;
    for (unsigned i = 0; i < n; i++)
        end += iov[i].size;
    if (rv == 0 && unreadable_pages_fail_write(&f->inode->unreadable, begin, end, f->inode->live.size))
        return ERR_IO;
    if (rv == 0 && (begin % UNREADABLE_PAGE_BYTES != 0 ||
                    (end % UNREADABLE_PAGE_BYTES != 0 && end < f->inode->live.size)))
        f->inode->partial_writes++;
    for (unsigned i = 0; i < n && rv == 0; i++) {
        if (iov[i].size == 0)
            continue;
        rv = sim_inode_write(f->inode, iov[i].data, iov[i].size, position);
        position += iov[i].size;
        f->process->job_cost_ns += 1000 + iov[i].size / 4;
    }
    if (rv == 0)
        unreadable_pages_remove(&f->inode->unreadable, begin, end);
    return rv;
}

/* Adds the latency of a sync to the current job. Returns 0, or ERR_IO if the sync must fail. */
static int sync_begin(struct sim_process *p)
{
    struct sim_disk *disk = p->host->disk;
    uint64_t now_ns = disk->sim->now_ns;
    if (disk->is_serial && disk->busy_until_ns > now_ns + p->job_cost_ns)
        p->job_cost_ns = disk->busy_until_ns - now_ns;
    p->job_cost_ns += sim_random_between(disk->sim, disk->sync_min_ns, disk->sync_max_ns);
    if (p->job_syncs != NULL)
        disk->busy_until_ns = now_ns + p->job_cost_ns;
    else
        p->host->calls.loop_syncs++;
    disk->sync_count++;
    return p->losing_power || sim_disk_fails(disk, disk->failing_syncs) ? ERR_IO : 0;
}

/* ---- syncs ---- */

void sim_syncs_init(struct sim_syncs *syncs, struct sim_disk *disk)
{
    *syncs = (struct sim_syncs){.disk = disk};
    list_init(&syncs->node);
}

void sim_syncs_end(struct sim_syncs *syncs)
{
    syncs->last_change = syncs->disk->last_change;
}

static void sync_until(struct sim_inode *inode, uint64_t change)
{
    if (inode->directory)
        sim_dir_make_durable(inode, change);
    else
        sim_inode_sync(inode, change);
}

static bool includes(const struct sim_syncs *syncs, const struct sim_inode *inode)
{
    for (unsigned i = 0; i < syncs->count; i++)
        if (syncs->all[i].inode == inode)
            return true;
    return false;
}

/* A job makes all its changes at its start. If another job's sync makes its directory entries durable, the
 * syncs that preceded those entries must have completed too. */
static void complete_earlier_jobs(struct list *running, const struct sim_syncs *by,
                                  const struct sim_sync *sync)
{
    LIST_FOR_EACH (node, running) {
        struct sim_syncs *other = LIST_ITEM(node, struct sim_syncs, node);
        if (other != by && other->last_change <= sync->change && includes(other, sync->inode))
            other->must_complete = true;
    }
}

void sim_syncs_close(struct sim_syncs *syncs, unsigned n, struct list *running)
{
    if (syncs->must_complete)
        n = syncs->count;
    for (unsigned i = 0; i < syncs->count; i++) {
        if (i < n && syncs->all[i].inode->directory)
            complete_earlier_jobs(running, syncs, &syncs->all[i]);
        if (i < n)
            sync_until(syncs->all[i].inode, syncs->all[i].change);
        sim_inode_unref(syncs->all[i].inode);
    }
    if (n < syncs->count)
        sim_disk_undo(syncs->disk, syncs->all[n].change, syncs->last_change);
    free(syncs->all);
    list_remove(&syncs->node);
    sim_syncs_init(syncs, syncs->disk);
}

static void sync_inode(struct sim_process *p, struct sim_inode *inode)
{
    struct sim_syncs *syncs = p->job_syncs;
    if (syncs == NULL) {
        sync_until(inode, UINT64_MAX);
        return;
    }
    syncs->all = memory_realloc(syncs->all, (syncs->count + 1) * sizeof(*syncs->all));
    syncs->all[syncs->count++] = (struct sim_sync){sim_inode_ref(inode), inode->disk->last_change};
}

/* Applies the faults that wait for this file's next sync, and returns the sync's new result. */
static int apply_file_faults(const struct sim_file *f, int rv)
{
    struct sim_disk *disk = disk_of(f);
    if (disk->stalling_file == f->inode) {
        disk->stalling_file = NULL;
        f->process->job_cost_ns += disk->stall_ns;
    }
    if (disk->failing_file != f->inode)
        return rv;
    disk->failing_file = NULL;
    return ERR_IO;
}

static int file_sync(struct env_file *file)
{
    struct sim_file *f = file_of(file);
    if (f->inode == NULL)
        return ERR_CLOSED;
    int rv = apply_file_faults(f, sync_begin(f->process));
    if (rv == 0 && disk_of(f)->is_thin && disk_of(f)->used > disk_of(f)->capacity &&
        !list_empty(&f->inode->dirty))
        rv = sim_disk_reject(disk_of(f));
    if (rv == 0) {
        sync_inode(f->process, f->inode);
        f->inode->promised_change = disk_of(f)->last_change;
    } else if (!f->process->losing_power) { /* A power loss is about to tear all dirty data anyway. */
        /* The sync of another job has returned success, so it must end before this one fails. */
        sim_inode_sync(f->inode, f->inode->promised_change);
        sim_inode_sync_torn(f->inode);
    }
    return rv;
}

static int file_allocate(struct env_file *file, uint64_t position, uint64_t size)
{
    struct sim_file *f = file_of(file);
    int rv = may_write(f);
    return rv != 0 ? rv : sim_inode_allocate(f->inode, position + size);
}

/* The range keeps its space, as on a file system without holes. */
static void file_discard(struct env_file *file, uint64_t position, uint64_t size)
{
    struct sim_file *f = file_of(file);
    if (may_write(f) != 0 || position >= f->inode->live.size)
        return;
    size = min_u64(size, f->inode->live.size - position);
    void *zeros = calloc(1, size);
    (void)sim_inode_write(f->inode, zeros, size, position);
    free(zeros);
}

static int file_truncate(struct env_file *file, uint64_t size)
{
    struct sim_file *f = file_of(file);
    int rv = may_write(f);
    return rv != 0 ? rv : sim_inode_truncate(f->inode, size);
}

static int file_size(struct env_file *file, uint64_t *size)
{
    struct sim_file *f = file_of(file);
    if (f->inode == NULL)
        return ERR_CLOSED;
    *size = f->inode->live.size;
    return 0;
}

static int file_lock(struct env_file *file)
{
    struct sim_file *f = file_of(file);
    if (f->inode == NULL)
        return ERR_CLOSED;
    if (f->inode->locked && !f->holds_lock)
        return ERR_LOCKED;
    f->inode->locked = true;
    f->holds_lock = true;
    return 0;
}

/* The simulator has no page cache, so the result is an arbitrary function of the position. This exercises
 * both the cached and the uncached path. */
static bool file_is_cached(struct env_file *file, uint64_t position, size_t size)
{
    (void)file;
    (void)size;
    return position % 3 == 1;
}

/* The pages that a failed sync has left as clean give way to those on the disk. */
static void reload_diverged(struct sim_inode *inode, uint64_t position)
{
    if (!inode->diverged || !list_empty(&inode->dirty) || position >= inode->live.size)
        return;

    unsigned char *data = memory_alloc(inode->live.size - position);
    size_t size = content_read(&inode->durable, data, inode->live.size - position, position);
    if (size > 0)
        content_write(&inode->live, data, size, position);
    free(data);
}

static void file_evict(struct env_file *file, uint64_t position, uint64_t size)
{
    struct sim_file *f = file_of(file);
    if (f->inode == NULL)
        return;
    disk_of(f)->evicted_bytes += size;
    if (size == ENV_TO_THE_END)
        reload_diverged(f->inode, position);
    if (position == 0 && size == ENV_TO_THE_END)
        f->is_evicted = true;
}

static const struct env_file_ops file_ops = {
    .close = file_close,
    .read = file_read,
    .is_cached = file_is_cached,
    .drop_cache = file_evict,
    .write = file_write,
    .sync = file_sync,
    .allocate = file_allocate,
    .discard = file_discard,
    .truncate = file_truncate,
    .size = file_size,
    .lock = file_lock,
};

/* Checks the open flags against the lookup result, and creates or truncates the file if they request it.
 * Returns 0 or an error. */
static int file_prepare(struct sim_host *host, struct lookup *lookup, int flags)
{
    if (lookup->inode == NULL) {
        if ((flags & ENV_CREATE) == 0)
            return ERR_NOT_FOUND;
        host->calls.creations++;
        lookup->inode = sim_inode_create(host->disk, false);
        sim_dir_set(lookup->directory, lookup->name, lookup->inode);
        sim_inode_unref(lookup->inode); /* The directory entry now holds the reference. */
        return 0;
    }
    if ((flags & ENV_EXCLUSIVE) != 0)
        return ERR_EXISTS;
    if (lookup->inode->directory)
        return ERR_INVALID_ARGUMENT;
    return (flags & ENV_TRUNCATE) != 0 ? sim_inode_truncate(lookup->inode, 0) : 0;
}

int sim_file_open(struct env *env, const char *path, int flags, struct env_file **file)
{
    struct sim_process *p = sim_process_of(env);
    struct lookup lookup;
    int rv = p->dead ? ERR_CLOSED : locate(p->host->disk, path, &lookup);
    if (rv == 0)
        rv = file_prepare(p->host, &lookup, flags);
    if (rv != 0)
        return rv;
    struct sim_file *f = memory_zalloc(sizeof(*f));
    f->base.ops = &file_ops;
    f->process = p;
    f->inode = sim_inode_ref(lookup.inode);
    f->writable = (flags & ENV_WRITE) != 0;
    list_push(&p->files, &f->node);
    *file = &f->base;
    return 0;
}

void sim_files_release(struct sim_process *process)
{
    LIST_FOR_EACH (node, &process->files)
        file_release(LIST_ITEM(node, struct sim_file, node));
}

void sim_files_free(struct sim_process *process)
{
    while (!list_empty(&process->files)) {
        struct sim_file *f = LIST_ITEM(list_first(&process->files), struct sim_file, node);
        list_remove(&f->node);
        free(f);
    }
}

/* ---- directories ---- */

int sim_dir_create(struct env *env, const char *path)
{
    struct lookup lookup;
    int rv = locate_existing(env, path, &lookup);
    if (rv == 0)
        return lookup.inode->directory ? 0 : ERR_EXISTS;
    if (rv != ERR_NOT_FOUND)
        return rv;
    rv = locate(sim_process_of(env)->host->disk, path, &lookup);
    if (rv != 0)
        return rv; /* The parent directory is missing. */
    sim_host_of(env)->calls.creations++;
    struct sim_inode *directory = sim_inode_create(lookup.directory->disk, true);
    sim_dir_set(lookup.directory, lookup.name, directory);
    sim_inode_unref(directory);
    return 0;
}

int sim_dir_sync(struct env *env, const char *path)
{
    struct lookup lookup;
    int rv = locate_existing(env, path, &lookup);
    if (rv == 0 && !lookup.inode->directory)
        rv = ERR_INVALID_ARGUMENT;
    if (rv == 0)
        rv = sync_begin(sim_process_of(env));
    if (rv == 0)
        sync_inode(sim_process_of(env), lookup.inode);
    return rv;
}

int sim_dir_list(struct env *env, const char *path, void (*each)(void *data, const char *name), void *data)
{
    struct lookup lookup;
    int rv = locate_existing(env, path, &lookup);
    if (rv == 0 && !lookup.inode->directory)
        rv = ERR_INVALID_ARGUMENT;
    if (rv != 0)
        return rv;
    size_t n = lookup.inode->live_entries.count;
    /* The names are copied because `each` may change the directory. */
    char **names = memory_alloc(n * sizeof(*names));
    for (size_t i = 0; i < n; i++)
        names[i] = memory_strdup(lookup.inode->live_entries.items[i].name);
    for (size_t i = 0; i < n; i++) {
        each(data, names[i]);
        free(names[i]);
    }
    free(names);
    return 0;
}

int sim_rename(struct env *env, const char *from, const char *to)
{
    struct lookup source;
    struct lookup target;
    int rv = locate_existing(env, from, &source);
    if (rv == 0)
        rv = locate(sim_process_of(env)->host->disk, to, &target);
    if (rv != 0)
        return rv;
    if (source.directory == NULL || target.directory == NULL)
        return ERR_INVALID_ARGUMENT;
    if (source.inode == target.inode)
        return 0;
    if (target.inode != NULL && target.inode->directory)
        return ERR_EXISTS;
    sim_dir_move(source.directory, source.name, target.directory, target.name);
    return 0;
}

int sim_rename_exclusive(struct env *env, const char *from, const char *to)
{
    struct lookup target;
    return locate_existing(env, to, &target) == 0 ? ERR_EXISTS : sim_rename(env, from, to);
}

int sim_remove(struct env *env, const char *path)
{
    struct lookup lookup;
    int rv = locate_existing(env, path, &lookup);
    if (rv != 0)
        return rv;
    if (lookup.inode->directory)
        return ERR_INVALID_ARGUMENT;
    sim_dir_set(lookup.directory, lookup.name, NULL);
    return 0;
}

static void remove_below(struct sim_inode *directory)
{
    while (directory->live_entries.count > 0) {
        const struct sim_entry *last = &directory->live_entries.items[directory->live_entries.count - 1];
        if (last->inode->directory)
            remove_below(last->inode);
        char name[NAME_SIZE];
        strcpy(name, last->name);
        sim_dir_set(directory, name, NULL);
    }
}

int sim_dir_remove(struct env *env, const char *path)
{
    struct lookup lookup;
    int rv = locate_existing(env, path, &lookup);
    if (rv != 0)
        return rv;
    if (lookup.directory == NULL)
        return ERR_INVALID_ARGUMENT;
    if (lookup.inode->directory)
        remove_below(lookup.inode);
    sim_dir_set(lookup.directory, lookup.name, NULL);
    return 0;
}

int sim_disk_usage(struct env *env, const char *path, struct env_disk_usage *usage)
{
    struct lookup lookup;
    int rv = locate_existing(env, path, &lookup);
    if (rv != 0)
        return rv;
    const struct sim_disk *disk = sim_process_of(env)->host->disk;
    usage->free_bytes = disk->used < disk->capacity ? disk->capacity - disk->used : 0;
    usage->size_bytes = disk->capacity;
    return 0;
}

/* ---- corruption ---- */

enum { SECTOR = 512, SECTORS_MAX = 8 };

static void flip_bit(struct sim_inode *inode, uint64_t position)
{
    unsigned char byte;
    content_read(&inode->live, &byte, 1, position);
    byte = (unsigned char)(byte ^ (1u << sim_random(inode->disk->sim, 8)));
    sim_inode_corrupt(inode, &byte, 1, position);
}

/* Replaces a few sectors, starting with the one at `position`, with zeros or with other sectors of the
 * file. */
static void replace_sectors(struct sim_inode *inode, uint64_t position, bool misdirected)
{
    unsigned char sectors[SECTOR * SECTORS_MAX] = {0};
    size_t size = SECTOR * (1 + sim_random(inode->disk->sim, SECTORS_MAX));
    position -= position % SECTOR;
    if (size > inode->live.size - position)
        size = (size_t)(inode->live.size - position);
    if (misdirected)
        content_read(&inode->live, sectors, size,
                     sim_random(inode->disk->sim, inode->live.size - size + 1) / SECTOR * SECTOR);
    sim_inode_corrupt(inode, sectors, size, position);
}

int sim_disk_corrupt(struct sim_host *host, const char *path, uint64_t position,
                     enum sim_corruption corruption)
{
    struct lookup lookup;
    int rv = locate(host->disk, path, &lookup);
    if (rv != 0 || lookup.inode == NULL)
        return ERR_NOT_FOUND;
    if (position >= lookup.inode->live.size)
        return ERR_INVALID_ARGUMENT;
    if (corruption == SIM_FLIPPED_BIT) {
        flip_bit(lookup.inode, position);
    } else if (corruption == SIM_TRUNCATED_FILE) {
        rv = sim_inode_truncate(lookup.inode, position);
        sim_inode_sync(lookup.inode, UINT64_MAX);
    } else {
        replace_sectors(lookup.inode, position, corruption == SIM_MISDIRECTED_WRITE);
    }
    return rv;
}

static struct sim_inode *find_inode(const struct sim_host *host, const char *path)
{
    struct lookup lookup;
    return path != NULL && locate(host->disk, path, &lookup) == 0 ? lookup.inode : NULL;
}

int sim_disk_overwrite(struct sim_host *host, const char *path, uint64_t position, size_t size,
                       const char *from, uint64_t from_position)
{
    struct sim_inode *inode = find_inode(host, path), *source = find_inode(host, from);
    if (inode == NULL)
        return ERR_NOT_FOUND;
    if (position + size > inode->live.size)
        return ERR_INVALID_ARGUMENT;
    unsigned char *bytes = memory_zalloc(size);
    if (source != NULL)
        content_read(&source->live, bytes, size, from_position);
    sim_inode_corrupt(inode, bytes, size, position);
    free(bytes);
    return 0;
}

int sim_disk_make_unreadable(struct sim_host *host, const char *path, uint64_t position)
{
    struct sim_inode *inode = find_inode(host, path);
    if (inode == NULL)
        return ERR_NOT_FOUND;
    if (position >= inode->live.size || !unreadable_pages_add(&inode->unreadable, position))
        return ERR_INVALID_ARGUMENT;

    /* Otherwise the old bytes would return if a power loss undid the write that replaces the page. */
    unsigned char garbage[UNREADABLE_PAGE_BYTES];
    const uint64_t begin = position - position % sizeof(garbage);
    memset(garbage, 0xbd, sizeof(garbage));
    sim_inode_corrupt(inode, garbage, min_u64(sizeof(garbage), inode->live.size - begin), begin);
    return 0;
}

bool sim_disk_is_unreadable(const struct sim_host *host, const char *path, uint64_t position, uint64_t size)
{
    const struct sim_inode *inode = find_inode(host, path);
    return inode != NULL && unreadable_pages_touch(&inode->unreadable, position, position + size);
}

uint64_t sim_disk_partial_writes(const struct sim_host *host, const char *path)
{
    return find_inode(host, path)->partial_writes;
}

int sim_disk_lose_file(struct sim_host *host, const char *path)
{
    struct lookup lookup;
    if (locate(host->disk, path, &lookup) != 0 || lookup.inode == NULL)
        return ERR_NOT_FOUND;
    sim_dir_set(lookup.directory, lookup.name, NULL);
    sim_dir_make_durable(lookup.directory, UINT64_MAX);
    return 0;
}

void sim_disk_fail_next_sync(struct sim_host *host, const char *path)
{
    host->disk->failing_file = find_inode(host, path);
}

void sim_disk_stall_next_sync(struct sim_host *host, const char *path, uint64_t ns)
{
    host->disk->stalling_file = find_inode(host, path);
    host->disk->stall_ns = ns;
}
