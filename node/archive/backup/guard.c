/* Makes a node follow the Location: it keeps the copy in the data directory, and allows uploads only while
 * that copy is durable and the node's bucket is the cluster's archive. */
#include "node/archive/backup/internal.h"
#include "node/base/assert.h"
#include "node/cluster/cluster.h"
#include "node/remote/store.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>

enum { CHECK_MS = 100, WRITE_RETRY_MS = 1000 };

struct guard {
    struct backup *backup;
    struct env_timer timer;
    uint64_t revision;                    /* That of the struct archive_meta from which `location` comes. */
    Flotilla__Remote__Location *location; /* NULL until the metadata is loaded. Fixed during a write. */
    struct bytes packed;                  /* The same. */
    bool is_stored, is_writing;
    /* The node's settings do not fit the first Location that it has seen since its start. A later change
     * stops no node: one controller with a new key would otherwise stop all the others. */
    bool is_misconfigured;
    int write_status;
    uint64_t next_write_ms;
    struct env_work job;
    uint64_t topics_version;
    bool is_wanted; /* A topic needs to upload. */
    uint64_t anchor_cut;
    uint64_t anchored_ms; /* The last env_now_ms at which the node had an anchor, or needed none. */
    void (*stopped)(void *data);
    void *stopped_data;
};

static void check(struct env_timer *timer);

static void write_copy(struct env_work *job)
{
    struct guard *g = container_of(job, struct guard, job);
    g->write_status = location_file_write(g->backup->options.env, g->backup->options.data_dir, g->location);
}

/* This follows the write, so that the next start fails before the node can lead a partition. */
static void stop_node(struct guard *g)
{
    const struct backup_options *o = &g->backup->options;
    struct error error;
    location_is_readable(g->location, &g->backup->access, &error);
    location_add_remedy(o->data_dir, &error);
    o->fatal(o->data, &error);
}

static void on_copy_written(struct env_work *job)
{
    struct guard *g = container_of(job, struct guard, job);
    g->is_writing = false;
    g->is_stored = g->write_status == 0;
    g->next_write_ms = g->is_stored ? 0 : env_now_ms(g->backup->options.env) + WRITE_RETRY_MS;
    if (g->stopped != NULL)
        g->stopped(g->stopped_data);
    else if (g->is_misconfigured)
        stop_node(g);
    else
        check(&g->timer);
}

static void follow_location(struct guard *g, const struct archive_meta *meta)
{
    if (g->location != NULL && g->revision == meta->revision)
        return;
    g->revision = meta->revision;
    if (g->location != NULL && g->packed.size == meta->remote.len &&
        (g->packed.size == 0 || memcmp(g->packed.data, meta->remote.data, g->packed.size) == 0))
        return;
    g->packed.size = 0;
    if (meta->remote.len > 0)
        bytes_append(&g->packed, meta->remote.data, meta->remote.len);
    bool is_first = g->location == NULL;
    location_free(g->location);
    g->location = location_unpack(meta->remote);
    g->is_misconfigured = is_first && backup_has_wrong_settings(g->backup);
    g->is_stored = false;
    remote_store_set_inherited(g->backup->options.remote, (const char *const *)g->location->inherited_urls,
                               g->location->n_inherited_urls);
}

static void set_anchor(struct guard *g, const struct archive_meta *meta)
{
    const struct backup *b = g->backup;
    char name[BUCKET_NAME_SIZE];
    bool is_allowed =
        meta->role == ROLE_PRIMARY && g->is_stored && location_is_writable(g->location, &b->access);
    uint64_t cut = is_allowed ? b->status->anchor_cut : 0;
    if (cut != g->anchor_cut)
        remote_store_set_anchor(b->options.remote, cut != 0 ? archive_cut_name(cut, name) : NULL);
    g->anchor_cut = cut;
    if (cut != 0 || !g->is_wanted || meta->role != ROLE_PRIMARY)
        g->anchored_ms = env_now_ms(b->options.env);
}

static void note_topic(void *data, const struct topic_meta *topic)
{
    struct guard *g = data;
    g->is_wanted |= topic_config_is_tiered(&topic->config);
}

/* The timer rests during a write. */
static void check(struct env_timer *timer)
{
    struct guard *g = container_of(timer, struct guard, timer);
    const struct backup_options *o = &g->backup->options;
    if (cluster_metadata_loaded(o->cluster)) {
        const struct metadata *m = cluster_metadata(o->cluster);
        if (g->location == NULL || g->topics_version != metadata_version_without_queues(m)) {
            g->is_wanted = false;
            metadata_each_stored_topic(m, note_topic, g);
        }
        g->topics_version = metadata_version_without_queues(m);
        follow_location(g, metadata_archive(m));
        set_anchor(g, metadata_archive(m));
        if (g->is_wanted && g->location->url[0] == '\0' && g->backup->coordinator != NULL)
            coordinator_hurry(g->backup->coordinator);
        g->is_writing = !g->is_stored && env_now_ms(o->env) >= g->next_write_ms;
    }
    if (g->is_writing)
        env_work(o->env, &g->job, write_copy, on_copy_written);
    else
        env_timer_start(o->env, timer, CHECK_MS * NS_PER_MS, check);
}

static const char *missing_anchor_cause(const struct guard *g)
{
    const struct backup *b = g->backup;
    if (b->options.bucket == NULL)
        return "this node lacks the setting archive";
    if (g->location->url[0] != '\0' && !location_is_writable(g->location, &b->access))
        return "the controller does not use the first key of this node's archive-key-file";
    if (!g->is_stored && !g->is_writing)
        return "this node cannot write the file remote-location in its data directory";
    if (b->status->failure[0] != '\0')
        return b->status->failure;
    return "the controller is missing, or lacks the setting archive";
}

bool backup_find_remote_obstacle(const struct backup *b, struct error *error)
{
    const struct guard *g = b->guard;
    if (g->location == NULL)
        return false;
    if (!location_is_readable(g->location, &b->access, error))
        return true;
    if (env_now_ms(b->options.env) - g->anchored_ms <= backup_lag_limit_ms(b) || g->anchor_cut != 0)
        return false;
    error_set(error, ERR_REMOTE_UNAVAILABLE, "topics with remote storage cannot upload: %s",
              missing_anchor_cause(g));
    return true;
}

bool backup_has_wrong_settings(const struct backup *b)
{
    return b->guard->location != NULL && !location_is_readable(b->guard->location, &b->access, NULL);
}

struct guard *guard_create(struct backup *b)
{
    struct guard *g = memory_zalloc(sizeof *g);
    g->backup = b;
    g->anchored_ms = env_now_ms(b->options.env);
    bytes_init(&g->packed);
    env_timer_start(b->options.env, &g->timer, 0, check);
    return g;
}

void backup_drain(struct backup *b, void (*cb)(void *data), void *data)
{
    struct guard *g = b->guard;
    env_timer_stop(b->options.env, &g->timer);
    remote_store_set_anchor(b->options.remote, NULL);
    g->stopped = cb;
    g->stopped_data = data;
    if (!g->is_writing)
        cb(data);
}

void guard_destroy(struct guard *g)
{
    ASSERT(!g->is_writing);
    env_timer_stop(g->backup->options.env, &g->timer);
    location_free(g->location);
    bytes_close(&g->packed);
    free(g);
}
