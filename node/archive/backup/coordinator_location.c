/* Keeps the Location of the remote objects current. */
#include "node/archive/backup/adopter.h"
#include "node/archive/backup/coordinator.h"
#include "node/cluster/metadata/archive/clone_job.h"

/* ---- the Location of the remote objects ---- */

static bool needs_location(const struct backup_coordinator *c)
{
    LIST_FOR_EACH (node, &c->catalog.groups)
        if (!remote_log_is_empty(&LIST_ITEM(node, struct catalog_group, node)->remote))
            return true;
    return location_is_wanted(metadata(c));
}

bool coordinator_extend_location(struct backup_coordinator *c)
{
    Flotilla__Remote__Location *l = location_unpack(metadata_archive(metadata(c))->remote);
    const struct location_access *access = &c->backup->access;
    bool extends = !location_is_writable(l, access) && location_is_readable(l, access, NULL) &&
                   (l->url[0] != '\0' || needs_location(c));
    if (extends) {
        struct slice packed = location_extend(l, access, c->round.meta.restarted_ms);
        coordinator_store_meta_with(c, (ProtobufCBinaryData){packed.size, (uint8_t *)(uintptr_t)packed.data});
        slice_unref(&packed);
    }
    location_free(l);
    return extends;
}

bool coordinator_remove_location(struct backup_coordinator *c)
{
    if (metadata_archive(metadata(c))->remote.len == 0 || metadata_running_clone_job(metadata(c)) != NULL ||
        needs_location(c))
        return false;
    coordinator_store_meta_with(c, (ProtobufCBinaryData){0});
    return true;
}

/* A running copy of a topic may have written objects with an earlier key, which no catalog has yet. */
static enum key_agreement compare_keys(const struct backup_coordinator *c)
{
    enum key_agreement keys = c->round.copy_id == 0 ? KEYS_AGREE : KEYS_UNKNOWN;
    for (unsigned i = 0; i < c->round.count; i++) {
        const Flotilla__Archive__Response *response = c->round.participants[i].report;
        if (response == NULL || response->report == NULL)
            keys = KEYS_UNKNOWN;
        else if (response->report->key_id != c->backup->access.keys.items[0])
            return KEYS_DIFFER;
    }
    return keys;
}

bool coordinator_reduce_location(struct backup_coordinator *c)
{
    struct bytes packed = {0};
    bool reduces = metadata_archive(metadata(c))->revision == c->round.meta.revision &&
                   adopter_review(c->backup->adopter, &c->catalog, compare_keys(c), &packed);
    if (reduces)
        coordinator_store_meta_with(c, (ProtobufCBinaryData){packed.size, packed.data});
    bytes_close(&packed);
    return reduces;
}

/* A restored cluster has none before its first cut. */
bool coordinator_has_own_location(const struct backup_coordinator *c)
{
    Flotilla__Remote__Location *l = location_unpack(metadata_archive(metadata(c))->remote);
    bool has_url = l->url[0] != '\0';
    location_free(l);
    return has_url;
}

/* A controller with the wrong settings would begin a second archive, which lacks the remote objects. */
bool coordinator_can_read_location(struct backup_coordinator *c)
{
    Flotilla__Remote__Location *l = location_unpack(metadata_archive(metadata(c))->remote);
    bool is_readable = location_is_readable(l, &c->backup->access, &c->round.failure);
    location_free(l);
    return is_readable;
}

/* ---- the loss of the remote objects ---- */

bool coordinator_would_lose_records(const struct backup_coordinator *c)
{
    Flotilla__Remote__Location *l = location_unpack(metadata_archive(metadata(c))->remote);
    bool is_accepted =
        l->abandoned_ms != 0 && l->abandoned_ms == c->round.meta.restarted_ms && c->round.meta.location == 0;
    location_free(l);
    return !is_accepted && coordinator_has_own_location(c) && location_is_wanted(metadata(c));
}
