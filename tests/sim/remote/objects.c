/* Decrypts and verifies each object once; see objects.h. */
#include "tests/sim/remote/objects.h"
#include "node/base/assert.h"
#include "node/remote/walk.h"
#include "proto/crc32c.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>
#include <uthash.h>

struct known_object {
    char name[BUCKET_NAME_SIZE];
    bool was_written;
    bool is_lost;          /* The simulator has removed it, and no visit has found it again. */
    uint32_t crc;          /* Of the first write's content. */
    struct slice verified; /* The stored bytes that `listing` stems from, or empty. */
    struct remote_listing listing;
    UT_hash_handle hh;
};

void remote_objects_init(struct remote_objects *o, struct history *history)
{
    struct archive_config *config = memory_zalloc(sizeof(*config));
    struct sim_host *host = sim_host_create(sim_create(1), "auditor");
    *o = (struct remote_objects){.history = history};
    sim_bucket_configure(config);
    sim_bucket_attach(NULL, host);
    secret_keys_read(&o->keys.keys, sim_host_env(host), config->key_file);
    ASSERT(o->keys.keys.failure == NULL);
}

static struct known_object *known_object(struct remote_objects *o, const char *name)
{
    struct known_object *k;
    HASH_FIND_STR(o->known, name, k);
    if (k == NULL) {
        k = memory_zalloc(sizeof(*k));
        snprintf(k->name, sizeof(k->name), "%s", name);
        HASH_ADD_STR(o->known, name, k);
    }
    return k;
}

/* Returns false if the bytes are not an intact object. The caller releases `content` in any case. */
static bool open_object(const struct remote_objects *o, const char *name, struct slice stored,
                        struct slice *content)
{
    struct envelope_result result;
    *content = slice_copy(stored.data, stored.size);
    if (envelope_open(&o->keys, name, 0, *content, &result) != 0 || !result.has_end)
        return false;
    content->size = result.size;
    return true;
}

void remote_objects_note_write(struct remote_objects *o, const char *name, struct slice stored)
{
    struct known_object *k = known_object(o, name);
    struct slice content;
    if (!open_object(o, name, stored, &content))
        history_fail(o->history, "a node writes %s with an invalid envelope", name);
    uint32_t crc = crc32c(0, content.data, content.size);
    if (k->was_written && k->crc != crc)
        history_fail(o->history, "%s is written with two different contents", name);
    counters_add(o->history->counters, k->was_written ? "remote_writes_repeated" : "remote_objects_written",
                 1);
    k->was_written = true;
    k->crc = crc;
    slice_unref(&content);
}

void remote_objects_note_loss(struct remote_objects *o, const char *name)
{
    known_object(o, name)->is_lost = true;
}

void remote_objects_garble(struct remote_objects *o, const char *name, struct slice stored)
{
    static const uint8_t salt[ENVELOPE_SALT_SIZE] = {1};
    const struct remote_listing *listing = &known_object(o, name)->listing;
    struct slice content;
    if (listing->count == 0 || listing->parts->level != REMOTE_BLOCK)
        return;
    if (open_object(o, name, stored, &content)) {
        for (const struct remote_part *b = listing->parts; b < listing->parts + listing->count; b++)
            if (b->end_byte > b->first_byte)
                content.data[b->position + b->size - 2] ^= 0x10; /* The last byte counts the headers. */
        envelope_seal(&o->keys, name, salt, content, stored.data);
        counters_add(o->history->counters, "remote_reads_garbled", 1);
    }
    slice_unref(&content);
}

/* ---- visits ---- */

static bool verify(struct remote_objects *o, struct known_object *k, const struct remote_part *part,
                   const struct slice *stored)
{
    struct slice content;
    if (stored == NULL || stored->data == k->verified.data)
        return stored != NULL;
    struct remote_listing listing;
    bool is_intact = open_object(o, k->name, *stored, &content) &&
                     remote_object_verify(part, content.data, content.size) == 0 &&
                     remote_listing_decode(part, content.data + part->position, part->size, &listing) == 0;
    if (is_intact) {
        k->verified = slice_ref(*stored);
        k->listing = listing;
        counters_add(o->history->counters,
                     part->level == REMOTE_CHUNK       ? "remote_chunks_verified"
                     : part->level == REMOTE_CHUNK + 1 ? "remote_pages_verified"
                                                       : "remote_pages_of_pages_verified",
                     1);
    }
    slice_unref(&content);
    return is_intact;
}

static const struct remote_listing *children_of(struct remote_objects *o, const struct remote_part *part,
                                                const struct remote_visit *v)
{
    char name[BUCKET_NAME_SIZE];
    struct known_object *k = known_object(o, remote_object_name(v->raft_group_id, part->object, name));
    const struct sim_bucket *origin = v->may_inherit ? sim_bucket_origin(v->bucket) : NULL;
    const struct slice *stored = sim_bucket_find(v->bucket, name);
    k->is_lost &= stored == NULL;
    if (k->is_lost || verify(o, k, part, stored) ||
        (origin != NULL && verify(o, k, part, sim_bucket_find(origin, name))))
        return &k->listing;
    history_fail(o->history, "%s needs %s for the offsets from %" PRId64 " to %" PRId64 ", but it is %s",
                 v->owner, name, part->first_offset, part->end_offset,
                 stored == NULL ? "not in the bucket" : "corrupt");
    return NULL;
}

static void visit_parts(struct remote_objects *o, const struct remote_listing *siblings, int64_t first_offset,
                        const struct remote_visit *v)
{
    for (size_t i = 0; siblings != NULL && i < siblings->count; i++) {
        const struct remote_part *part = &siblings->parts[i];
        if (i > 0 && part->first_offset != part[-1].end_offset)
            history_fail(o->history, "in %s, a part that ends at %" PRId64 " precedes one from %" PRId64,
                         v->owner, part[-1].end_offset, part->first_offset);
        if (part->end_offset <= first_offset ||
            (part->level != REMOTE_BLOCK && part->object.sequence <= v->known_sequence))
            continue;
        if (v->each != NULL)
            v->each(v->data, part);
        if (part->level != REMOTE_BLOCK)
            visit_parts(o, children_of(o, part, v), first_offset, v);
    }
}

void remote_objects_visit(struct remote_objects *o, const struct remote_log *log,
                          const struct remote_visit *v)
{
    visit_parts(o, &(struct remote_listing){.parts = log->parts, .count = log->count}, log->first_offset, v);
}
