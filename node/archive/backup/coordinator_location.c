/* Keeps the Location of the remote objects current, and reports remote records that were lost. */
#include "node/archive/backup/adopter.h"
#include "node/archive/backup/coordinator.h"
#include "node/archive/remote/inventory.h"
#include "node/cluster/metadata/archive/clone_job.h"
#include <inttypes.h>
#include <stdio.h>

enum {
    PAUSE_PER_INVENTORY = 20, /* The next inventory waits this many times as long as the last one took. */
};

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
    bool extends = !location_is_writable(l, access) && location_is_readable(l, access, NULL, 0) &&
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
    bool is_readable = location_is_readable(l, &c->backup->access, c->round.failure, sizeof c->round.failure);
    location_free(l);
    return is_readable;
}

/* ---- the loss of the remote objects ---- */

bool coordinator_would_lose_records(const struct backup_coordinator *c)
{
    Flotilla__Remote__Location *l = location_unpack(metadata_archive(metadata(c))->remote);
    bool is_accepted = l->abandoned_ms != 0 && l->abandoned_ms == c->round.meta.restarted_ms &&
                       c->round.meta.location == 0 && !c->round.meta.ownership.is_taking_over;
    location_free(l);
    return !is_accepted && coordinator_has_own_location(c) && location_is_wanted(metadata(c));
}

void coordinator_stop_inventory(struct backup_coordinator *c, uint64_t next_ms)
{
    inventory_destroy(c->inventory);
    c->inventory = NULL;
    c->next_inventory_ms = next_ms;
}

static void on_inventory(void *data, int status, uint64_t raft_group_id, const char *name)
{
    struct backup_coordinator *c = data;
    const struct partition_meta *partition = NULL;
    const struct topic_meta *topic = metadata_topic_by_group(metadata(c), raft_group_id, &partition);
    uint64_t now_ms = env_now_ms(c->env);
    if (status == 0)
        c->remote_loss[0] = '\0';
    else if (status == ERR_NOT_FOUND && topic != NULL)
        snprintf(
            c->remote_loss, sizeof c->remote_loss,
            "remote records were lost with the earlier archive, such as the object %.80s of %.80s/%" PRIu32,
            name, topic->name, partition->index);
    coordinator_stop_inventory(c, status == 0 ? UINT64_MAX
                                              : now_ms + PAUSE_PER_INVENTORY * (now_ms - c->inventory_ms));
}

/* A loss is reported until the objects are back, or no remote log needs them. While archives are inherited,
 * the adopter reports what is missing. */
void coordinator_look_for_lost_records(struct backup_coordinator *c)
{
    if (c->inventory != NULL || env_now_ms(c->env) < c->next_inventory_ms)
        return;
    Flotilla__Remote__Location *l = location_unpack(metadata_archive(metadata(c))->remote);
    if (l->abandoned_ms == 0) {
        c->remote_loss[0] = '\0';
    } else if (l->n_inherited_urls == 0) {
        c->inventory_ms = env_now_ms(c->env);
        c->inventory = inventory_start(c->env, options(c)->bucket, &c->catalog, on_inventory, c);
    }
    location_free(l);
}
