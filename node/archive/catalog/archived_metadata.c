/* Replays the archived metadata log (reader.h). */
#include "node/archive/catalog/fetch.h"
#include "node/archive/catalog/reader.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/metadata/metadata_limits.h"
#include "node/cluster/recovery/restored_metadata.h"
#include "node/env/thresholds.h"
#include "proto/batch.h"
#include "proto/error.h"
#include "proto/schema/storage.pb-c.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>

struct archived_metadata {
    struct archived_metadata_req *req;
    const struct catalog *catalog;
    struct metadata *metadata;
    struct archive_reader *reader;
    void (*cb)(struct archived_metadata_req *req, int status);
};

void archived_metadata_stop(struct archived_metadata_req *req)
{
    struct archived_metadata *load = req->load;
    if (load == NULL)
        return;
    req->load = NULL;
    archive_reader_destroy(load->reader);
    metadata_destroy(load->metadata);
    free(load);
}

static void finish(struct archived_metadata *load, int status)
{
    struct archived_metadata_req *req = load->req;
    void (*cb)(struct archived_metadata_req * req, int status) = load->cb;
    archived_metadata_stop(req);
    cb(req, status);
}

static void reject(struct archived_metadata *load, int status, const Flotilla__Archive__Extent *extent)
{
    char name[BUCKET_NAME_SIZE];
    bool is_newer = status == ERR_UNSUPPORTED_VERSION;
    load->req->bad_cut = is_newer ? 0 : extent->object_cut;
    error_set(&load->req->error, is_newer ? status : ERR_CORRUPT, "the metadata in the object %s %s",
              archive_object_name(extent, name),
              is_newer ? "was written by a newer version of Flotilla; upgrade this cluster" : "is invalid");
    finish(load, load->req->error.code);
}

static void on_snapshot(const struct reader_source *source, struct slice packed)
{
    struct archived_metadata *load = source->data;
    Flotilla__SnapshotRecord *record =
        memory_checked(flotilla__snapshot_record__unpack(NULL, packed.size, packed.data));
    int status = metadata_restore(load->metadata, record->state.data, record->state.len);
    flotilla__snapshot_record__free_unpacked(record, NULL);
    if (status != 0)
        reject(load, status, &source->group->snapshot);
}

/* A command that is merely invalid has failed on the archived cluster too. */
static int apply_batch(struct metadata *m, struct slice bytes)
{
    struct batch_header header;
    struct batch_reader reader;
    struct record record;
    int status = batch_header_decode(bytes.data, bytes.size, bytes.size, &header);
    if (status != 0 || batch_is_control(&header))
        return status;
    status = batch_reader_init(&reader, bytes.data, bytes.size, BATCH_MAX_SIZE);
    if (status != 0)
        return status;
    while ((status = batch_reader_next(&reader, &record)) == 1) {
        status = metadata_apply(m, record.value, record.value_size);
        if (status == ERR_CORRUPT || status == ERR_UNSUPPORTED_VERSION)
            break;
    }
    batch_reader_close(&reader);
    return status;
}

static void on_entries(const struct reader_source *source, const Flotilla__Archive__Extent *extent,
                       const struct log_entry *entries, unsigned count)
{
    struct archived_metadata *load = source->data;
    int status = 0;
    for (unsigned i = 0; i < count && status == 0; i++)
        if (entries[i].kind == LOG_DATA && entries[i].index >= source->from_index)
            status = apply_batch(load->metadata, entries[i].bytes);
    if (status != 0)
        reject(load, status, extent);
}

static void limit_starts(void *data, const struct topic_meta *topic)
{
    struct archived_metadata *load = data;
    for (const struct partition_meta *p = topic->partitions; p < topic->partitions + topic->partition_count;
         p++) {
        const struct catalog_group *g = catalog_group(load->catalog, p->raft_group_id);
        restored_limit_start(load->metadata, p->raft_group_id, g != NULL ? g->end_offset : 0);
    }
}

static const struct catalog_group *metadata_group(const struct catalog *catalog)
{
    const struct catalog_group *g = catalog_group(catalog, METADATA_GROUP_ID);
    return g != NULL && catalog_group_is_whole(g) ? g : NULL;
}

static void on_done(void *data, const Flotilla__Archive__Extent *object, const struct error *error)
{
    struct archived_metadata *load = data;
    struct archived_metadata_req *req = load->req;
    char name[BUCKET_NAME_SIZE];
    if (error != NULL) {
        req->bad_cut = fetch_status_is_damage(error->code) ? object->object_cut : 0;
        error_copy(&req->error, error);
    } else if (metadata_group(load->catalog) == NULL) {
        req->bad_cut = catalog_number(load->catalog);
        error_set(&req->error, ERR_CORRUPT, "the object %s lacks the metadata",
                  archive_cut_name(req->bad_cut, name));
    } else {
        metadata_each_stored_topic(load->metadata, limit_starts, load);
        req->metadata = load->metadata;
        load->metadata = NULL;
    }
    finish(load, req->error.code);
}

void archived_metadata_load(struct archived_metadata_req *req, struct env *env, struct bucket *b,
                            const struct catalog *catalog,
                            void (*cb)(struct archived_metadata_req *req, int status))
{
    static const struct reader_callbacks callbacks = {on_snapshot, on_entries, on_done};
    const struct catalog_group *g = metadata_group(catalog);
    struct archived_metadata *load = memory_alloc(sizeof *load);
    *load =
        (struct archived_metadata){.req = req, .catalog = catalog, .metadata = metadata_create(), .cb = cb};
    metadata_set_env(load->metadata, env);
    *req = (struct archived_metadata_req){.data = req->data, .load = load};
    metadata_set_max_feature_level(load->metadata, env_max_feature_level(env));
    const struct reader_source source = {g, true, g != NULL ? g->snapshot.last_index + 1 : 0, load};
    load->reader = archive_reader_create(env, b, &source, g != NULL, &callbacks, load);
}
