/* An entry leaves the list if its object can be read again, if the sweep has deleted all cuts that need it,
 * if it was replaced and a complete pass that could have met it has not, or if its records are given up. */
#include "node/archive/backup/scrubber.h"
#include "node/archive/backup/damage.h"
#include "node/archive/catalog/fetch.h"
#include "node/archive/remote/page_repair.h"
#include "node/archive/verify.h"
#include "node/cluster/metadata/archive/clone_job.h"
#include "node/env/sabotage.h"
#include "node/remote/walk.h"
#include "proto/util/backoff.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    POLL_MS = 250,
    DEFAULT_INTERVAL_MS = 24 * 3600 * 1000,
    /* The position is stored after this many archive-intervals. A shorter pass stores nothing, because each
     * change of the metadata costs an idle cluster a cut. */
    SAVE_INTERVALS = 6,
    RECHECK_INTERVALS = 6,
    PAUSE_PER_RECHECK = 10, /* Known damage takes at most this fraction of the rate in the long run. */
};

struct archive_scrubber {
    struct backup_coordinator *coordinator;
    struct backup *backup;

    uint64_t generation; /* This field and the next three are those of Integrity. */
    int64_t began_ms, verified_ms;
    Flotilla__Archive__Position position;
    bool is_in_pass, is_due;
    struct archive_verify *verify; /* NULL between passes, and after a failure of the bucket. */
    uint64_t next_save_ms, failed_clone_id;
    archive_integrity unmet; /* The entries from before the pass that it has not met. */
    bool extends_summary;    /* The pass has met an object that it has left to the summary. */
    size_t needed_count;     /* The damaged cuts and data objects that were needed when the round began. */

    struct env_timer timer;
    struct bucket_req request;
    archive_integrity queue; /* The entries to read again. The last one is being read. */
    unsigned rechecks;       /* Since the list last changed. */
    uint64_t next_recheck_ms;
    struct page_repair *page_repair;
    bool repairs_pages; /* The pause after failed repairs had ended when the queue was filled. */
    uint64_t next_page_repair_ms;
};

static int64_t time_ms(const struct archive_scrubber *s)
{
    return cluster_time_ms(s->backup->options.cluster);
}

/* Returns the position of the entry with the same name, or the number of entries. */
static size_t index_of(const archive_integrity *list, const archive_damage *d)
{
    size_t i = 0;
    while (i < list->n_damage && strcmp(list->damage[i]->name, d->name) != 0)
        i++;
    return i;
}

/* Returns the *summary*, which is the entry that stands for many objects, or NULL. */
static archive_damage *find_summary(const archive_integrity *list)
{
    size_t i = index_of(list, &(archive_damage)FLOTILLA__ARCHIVE__DAMAGE__INIT);
    return i < list->n_damage ? list->damage[i] : NULL;
}

static void remove_if_listed(archive_integrity *list, const archive_damage *d)
{
    if (d != NULL && index_of(list, d) < list->n_damage)
        damage_remove(list, index_of(list, d));
}

static void clear(archive_integrity *list)
{
    while (list->n_damage > 0)
        damage_remove(list, list->n_damage - 1);
    free(list->damage);
    list->damage = NULL;
}

/* ---- what a cut needs ---- */

/* Adds a data object to `objects`, and returns true if the entry includes a cut on which the catalog builds.
 */
static bool classify(const struct catalog *c, const archive_damage *d, struct damaged_objects *objects)
{
    uint64_t cut = d->witness_cut, id = 0;
    if ((d->name[0] != '\0' && !archive_parse_name(d->name, &cut, &id)) || c->header == NULL ||
        cut > c->header->number)
        return false;
    if (d->name[0] == '\0')
        objects->last_cut = cut;
    else if (id != 0 && id_map_find(&objects->ids, id) == NULL)
        id_map_add(&objects->ids, id, objects);
    return id == 0 ? cut >= c->header->full_cut : archive_is_section(c->header, cut, id);
}

/* A remote log that was deleted and has started again can repeat offsets, but not byte positions. */
static bool is_trimmed(const struct remote_log *log, const Flotilla__Remote__Part *part)
{
    return part->end_offset <= log->first_offset ||
           (part->first_byte < log->first_byte && part->end_byte <= log->first_byte);
}

static bool is_needed(const struct catalog *c, const archive_damage *d)
{
    if (d->part != NULL) {
        const struct catalog_group *g = catalog_group(c, damage_group(d));
        return g != NULL && !is_trimmed(&g->remote, d->part);
    }
    struct damaged_objects objects = {0};
    bool needs = classify(c, d, &objects);
    LIST_FOR_EACH (node, &c->groups)
        needs = needs || rewrite_has_damage(&objects, LIST_ITEM(node, struct catalog_group, node));
    id_map_close(&objects.ids);
    return needs;
}

/* Returns true if the newest cut is complete, and does not need the object. The catalog may be ahead of
 * the bucket or behind it during a round, which gives false. */
static bool is_only_in_history(const struct backup_coordinator *c, const archive_damage *d)
{
    const Flotilla__Archive__Header *h = c->catalog.header;
    return h != NULL && h->number == c->anchor_cut &&
           h->consistency != FLOTILLA__ARCHIVE__CONSISTENCY__INCOMPLETE && !is_needed(&c->catalog, d);
}

static void mark_replaced(archive_damage *d, const struct catalog *c)
{
    d->replaced_cut = c->header->number;
    d->replaced_ms = c->header->time_ms;
}

bool archive_scrubber_plan_repairs(struct archive_scrubber *s)
{
    struct backup_coordinator *c = s->coordinator;
    const archive_integrity *list = damage_list(s->backup);
    bool needs_full_cut = false;
    id_map_close(&c->policy.damaged.ids);
    c->policy.damaged = (struct damaged_objects){0};
    s->needed_count = 0;
    for (size_t i = 0; i < list->n_damage && !env_sabotaged(c->env, SABOTAGE_DAMAGE_UNREPAIRED); i++) {
        const archive_damage *d = list->damage[i];
        if (d->found_ms == 0 || d->replaced_cut != 0 || d->part != NULL)
            continue;
        needs_full_cut |= classify(&c->catalog, d, &c->policy.damaged);
        s->needed_count += is_needed(&c->catalog, d);
    }
    return needs_full_cut;
}

/* ---- reading the entries again ---- */

enum finding { FINDING_UNKNOWN, FINDING_DAMAGED, FINDING_HARMLESS };

static void read_next(struct env_timer *timer);

static const archive_damage *examined(const struct archive_scrubber *s)
{
    return s->queue.damage[s->queue.n_damage - 1];
}

static uint64_t cost_ms(const struct archive_scrubber *s, const archive_damage *d)
{
    return archive_verify_pause_ms(d->size, s->backup->options.config->verify_bytes_per_s);
}

static bool is_page(const archive_damage *d)
{
    return d->part != NULL && d->part->level > REMOTE_CHUNK;
}

enum { DAMAGE_TEXT_SIZE = 800 }; /* The limit on the description that the metadata stores for an object. */

/* The operator needs the partition and the offsets to restore the records, or to give them up. */
static void name_records(const struct archive_scrubber *s, archive_damage *d)
{
    char message[DAMAGE_TEXT_SIZE];
    const struct partition_meta *partition = NULL;
    const struct topic_meta *t =
        d->part != NULL ? metadata_topic_by_group(metadata(s->coordinator), damage_group(d), &partition)
                        : NULL;
    if (t == NULL)
        return;
    snprintf(message, sizeof message, "%.*s (%.255s/%" PRIu32 ", offsets %" PRId64 " to %" PRId64 ")",
             BUCKET_MESSAGE_MAX, d->message, t->name, partition->index, d->part->first_offset,
             d->part->end_offset - 1);
    if (d->message != protobuf_c_empty_string)
        free(d->message);
    d->message = memory_dup(message, strlen(message) + 1);
}

/* A change of the list makes a pass due, because more objects may be damaged: one cause often affects
 * several, a long list omits some, and a damaged page hides its children. */
static void record_finding(struct archive_scrubber *s, archive_integrity *list, enum finding finding)
{
    char quoted[ERROR_MESSAGE_SIZE];
    size_t i = index_of(list, examined(s));
    if (i == list->n_damage || (finding == FINDING_DAMAGED && list->damage[i]->found_ms != 0))
        return;
    archive_damage *d = list->damage[i];
    s->next_recheck_ms = s->rechecks = 0;
    if (d->part != NULL && (finding == FINDING_DAMAGED || d->found_ms != 0))
        s->next_page_repair_ms = 0;
    if (finding == FINDING_HARMLESS) {
        s->is_due |= d->found_ms != 0 && (list->n_damage >= DAMAGE_LISTED_MAX || is_page(d));
        damage_remove(list, i);
        return;
    }
    name_records(s, d);
    LOG(s->backup->options.logger, LOG_ERROR, "an object of the archive is damaged", "object=%s reason=%s",
        d->name, logger_quote(quoted, sizeof quoted, d->message));
    d->found_ms = max_i64(time_ms(s), 1);
    if (is_only_in_history(s->coordinator, d))
        mark_replaced(d, &s->coordinator->catalog);
    s->is_due |= !s->is_in_pass || d->is_invalid;
}

/* Records the finding, and schedules the next read. Only confirmed damage is rate-limited, because it is read
 * repeatedly. A suspect that the cut in flight does not need is confirmed only after that cut, or it would
 * count against the newest restore point. */
static void conclude(struct archive_scrubber *s, enum finding finding)
{
    const struct backup_coordinator *c = s->coordinator;
    bool must_wait = examined(s)->found_ms == 0 && catalog_number(&c->catalog) > c->anchor_cut &&
                     !is_needed(&c->catalog, examined(s));
    archive_integrity *list = finding != FINDING_UNKNOWN && !must_wait ? damage_edit(s->backup) : NULL;
    uint64_t pause_ms = examined(s)->found_ms != 0 ? cost_ms(s, examined(s)) : POLL_MS / 10;
    if (list != NULL) {
        record_finding(s, list, finding);
        damage_commit(s->backup, list);
    }
    damage_remove(&s->queue, s->queue.n_damage - 1);
    env_timer_start(s->coordinator->env, &s->timer, (list != NULL ? pause_ms : POLL_MS) * NS_PER_MS,
                    read_next);
}

static void on_witness_read(struct bucket_req *req, int status)
{
    slice_unref(&req->content);
    if (status == ERR_NOT_FOUND)
        conclude(req->data, FINDING_HARMLESS);
    else
        conclude(req->data,
                 status == 0 || fetch_status_is_damage(status) ? FINDING_DAMAGED : FINDING_UNKNOWN);
}

static void on_page_repaired(void *data, bool is_repaired, uint64_t read_bytes)
{
    struct archive_scrubber *s = data;
    page_repair_destroy(s->page_repair);
    s->page_repair = NULL;
    if (!is_repaired)
        s->next_page_repair_ms =
            max_u64(s->next_page_repair_ms, env_now_ms(s->coordinator->env)) +
            PAUSE_PER_RECHECK *
                archive_verify_pause_ms(read_bytes, s->backup->options.config->verify_bytes_per_s);
    conclude(s, is_repaired ? FINDING_HARMLESS : FINDING_DAMAGED);
}

static void repair_page(struct archive_scrubber *s, const struct remote_part *page)
{
    const struct backup_options *o = &s->backup->options;
    s->page_repair = page_repair_start(&(struct page_repair_options){
        o->bucket, o->remote, damage_group(examined(s)), *page, on_page_repaired, s});
}

static void on_object_read(struct bucket_req *req, int status)
{
    struct archive_scrubber *s = req->data;
    const struct catalog *catalog = &s->coordinator->catalog;
    const archive_damage *d = examined(s);
    char name[BUCKET_NAME_SIZE];
    struct remote_part page;
    bool has_page = is_page(d) && remote_part_from_message(d->part, &page);
    if (status == 0 && has_page)
        status = remote_object_verify(&page, req->content.data, req->content.size);
    slice_unref(&req->content);
    if (status == 0)
        conclude(s, d->is_invalid && !has_page ? FINDING_DAMAGED : FINDING_HARMLESS);
    else if (!fetch_status_is_damage(status) || catalog->header == NULL)
        conclude(s, FINDING_UNKNOWN);
    else if (has_page && d->found_ms != 0 && d->replaced_cut == 0 && s->repairs_pages)
        repair_page(s, &page);
    else if (status != ERR_NOT_FOUND || d->found_ms != 0 || is_needed(catalog, d))
        conclude(s, FINDING_DAMAGED);
    else
        bucket_get(s->backup->options.bucket, req, archive_cut_name(d->witness_cut, name), 0, 1,
                   on_witness_read);
}

static void queue_rechecks(struct archive_scrubber *s, const archive_integrity *list)
{
    uint64_t limit_ms = RECHECK_INTERVALS * s->backup->options.config->interval_ms;
    for (size_t i = 0; i < list->n_damage; i++) {
        const archive_damage *d = list->damage[i];
        if (d->found_ms == 0 || d->name[0] == '\0' || (d->is_invalid && !is_page(d)))
            continue;
        damage_add(&s->queue, d);
        limit_ms += PAUSE_PER_RECHECK * cost_ms(s, d);
    }
    s->repairs_pages = env_now_ms(s->coordinator->env) >= s->next_page_repair_ms;
    if (s->queue.n_damage > 0)
        s->next_recheck_ms =
            env_now_ms(s->coordinator->env) + backoff_delay(POLL_MS, limit_ms, s->rechecks++);
}

/* Without an anchor, the bucket may not be this cluster's archive, and a read proves nothing. */
static void read_next(struct env_timer *timer)
{
    struct archive_scrubber *s = container_of(timer, struct archive_scrubber, timer);
    struct backup_coordinator *c = s->coordinator;
    const archive_integrity *list = damage_list(s->backup);
    if (s->queue.n_damage == 0 && env_now_ms(c->env) >= s->next_recheck_ms)
        queue_rechecks(s, list);
    for (size_t i = 0; i < list->n_damage; i++)
        if (list->damage[i]->found_ms == 0 && index_of(&s->queue, list->damage[i]) == s->queue.n_damage)
            damage_add(&s->queue, list->damage[i]);
    if (s->queue.n_damage > 0 && c->anchor_cut != 0)
        bucket_get(options(c)->bucket, &s->request, examined(s)->name, 0, BUCKET_WHOLE, on_object_read);
    else
        env_timer_start(c->env, timer, POLL_MS * NS_PER_MS, read_next);
}

/* ---- passes ---- */

/* Returns true if the object belongs to a cut before the oldest one in the bucket. Such a suspect would be
 * added and dismissed in each pass, and each change of the metadata causes a cut. */
static bool looks_swept(const struct archive_scrubber *s, const archive_damage *d)
{
    return d->witness_cut + 1 <
           max_u64(s->coordinator->sweeper.kept_from, archive_verify_report(s->verify)->oldest_cut);
}

/* Ignores the objects that the sweep has deleted ahead of a slow pass. If one is listed already, its entry
 * stays, because later cuts may need it. Objects that only earlier restore
 * points need go into the summary, if there is one, which leaves space for those of the newest. */
static void on_suspected(void *data, const archive_damage *d)
{
    struct archive_scrubber *s = data;
    const struct backup_coordinator *c = s->coordinator;
    const archive_integrity *list = damage_list(s->backup);
    remove_if_listed(&s->unmet, damage_find_cover(&s->unmet, d));
    if (looks_swept(s, d) && !is_needed(&c->catalog, d))
        return;
    if (d->part == NULL && find_summary(list) != NULL && damage_find_cover(list, d) == NULL &&
        is_only_in_history(c, d)) {
        remove_if_listed(&s->unmet, find_summary(list));
        s->extends_summary = true;
    } else {
        damage_suspect(s->backup, d);
    }
}

static void on_verified(void *data)
{
    struct archive_scrubber *s = data;
    if (archive_verify_report(s->verify)->error.code == 0) {
        s->is_in_pass = false;
        s->verified_ms = time_ms(s);
    } else {
        clear(&s->unmet); /* A resumed pass can miss the objects of cuts that were swept meanwhile. */
    }
    archive_verify_destroy(s->verify);
    s->verify = NULL;
}

void archive_scrubber_restart(struct archive_scrubber *s)
{
    archive_verify_destroy(s->verify);
    s->verify = NULL;
    s->is_in_pass = false;
    s->is_due = true;
    clear(&s->unmet);
}

static void save_later(struct archive_scrubber *s)
{
    s->next_save_ms =
        env_now_ms(s->coordinator->env) + SAVE_INTERVALS * s->backup->options.config->interval_ms;
}

static void save_pass(struct archive_scrubber *s, archive_integrity *list)
{
    if (s->is_in_pass ? env_now_ms(s->coordinator->env) < s->next_save_ms : list->position == NULL)
        return;
    save_later(s);
    flotilla__archive__position__free_unpacked(list->position, NULL);
    list->position = s->is_in_pass ? memory_dup(&s->position, sizeof s->position) : NULL;
    list->generation = s->generation;
    list->began_ms = s->began_ms;
    list->verified_ms = s->verified_ms;
}

/* A promotion, a restart or another URL invalidates the results of earlier passes. The restore of a topic may
 * have failed because of damage. */
static void note_events(struct archive_scrubber *s)
{
    const struct archive_meta *meta = metadata_archive(metadata(s->coordinator));
    const Flotilla__CloneJob *clone = metadata_clone_job(metadata(s->coordinator));
    uint64_t generation = meta->owner ^ meta->location ^ (uint64_t)meta->restarted_ms;
    if (generation != s->generation)
        archive_scrubber_restart(s);
    s->generation = generation;
    if (clone != NULL && clone->state == CLONE_FAILED && clone->id != s->failed_clone_id) {
        s->failed_clone_id = clone->id;
        s->is_due = true;
    }
}

static bool is_pass_due(const struct archive_scrubber *s)
{
    const struct archive_config *config = s->backup->options.config;
    uint64_t window_ms = metadata_archive(cluster_metadata(s->backup->options.cluster))->history.window_ms;
    uint64_t interval_ms = config->verify_interval_ms != 0 ? config->verify_interval_ms
                                                           : min_u64(DEFAULT_INTERVAL_MS, window_ms / 2);
    return s->is_due || time_ms(s) - s->began_ms >= (int64_t)interval_ms ||
           s->began_ms > time_ms(s) + FUTURE_MAX_MS;
}

static void run_pass(struct archive_scrubber *s, const archive_integrity *list)
{
    const struct backup_options *o = &s->backup->options;
    if (!s->is_in_pass && is_pass_due(s)) {
        s->is_in_pass = true;
        s->is_due = false;
        s->began_ms = time_ms(s);
        flotilla__archive__position__init(&s->position);
        save_later(s);
        for (size_t i = 0; i < list->n_damage; i++)
            damage_add(&s->unmet, list->damage[i]);
    }
    if (!s->is_in_pass || s->verify != NULL)
        return;
    s->verify = archive_verify_start(o->env, o->bucket, on_verified, s);
    archive_verify_watch(s->verify, on_suspected);
    archive_verify_pace(s->verify, o->config->verify_bytes_per_s, &s->position);
}

/* ---- reviewing the list ---- */

/* A pass begins at the oldest cut in the bucket, so only the sweeper notices the loss of earlier ones. */
static void suspect_lost_cut(struct archive_scrubber *s)
{
    struct sweeper *sweeper = &s->coordinator->sweeper;
    char name[BUCKET_NAME_SIZE], message[DAMAGE_TEXT_SIZE];
    archive_damage d = FLOTILLA__ARCHIVE__DAMAGE__INIT;
    if (sweeper->lost_cut == 0)
        return;
    snprintf(d.message = message, sizeof message, "the object %s and all earlier cuts are missing",
             archive_cut_name(sweeper->lost_cut, d.name = name));
    d.witness_cut = catalog_number(&s->coordinator->catalog);
    damage_suspect(s->backup, &d);
    sweeper->lost_cut = 0;
}

/* Returns true for an unreadable cut that the sweep has not passed. No pass meets it if it was the oldest. */
static bool is_unswept_cut(const struct backup_coordinator *c, const archive_damage *d)
{
    uint64_t cut, id = 0;
    return !d->is_invalid && archive_parse_name(d->name, &cut, &id) && id == 0 &&
           cut >= c->sweeper.swept_boundary;
}

/* Returns true if the entry can be removed. One that was replaced after the newest cut belongs to an earlier
 * archive. */
static bool has_ended(const struct archive_scrubber *s, const archive_damage *d)
{
    const struct backup_coordinator *c = s->coordinator;
    bool is_unmet = !s->is_in_pass && index_of(&s->unmet, d) < s->unmet.n_damage;
    if (d->replaced_cut == 0)
        return is_unmet && d->is_invalid;
    return (is_unmet && !is_unswept_cut(c, d)) || d->replaced_cut <= c->sweeper.kept_from ||
           d->replaced_cut > catalog_number(&c->catalog) || env_sabotaged(c->env, SABOTAGE_DAMAGE_FORGOTTEN);
}

static size_t count_confirmed(const archive_integrity *list, bool is_remote)
{
    size_t count = 0;
    for (size_t i = 0; i < list->n_damage; i++)
        count += list->damage[i]->found_ms != 0 && (list->damage[i]->part != NULL) == is_remote;
    return count;
}

/* Moves cuts and data objects into the summary if there are too many. With `only_replaced`, the summary then
 * covers no more than before, and so hides no object that the newest cut needs. Otherwise it covers all
 * objects up to that cut, which makes the backup upload everything again. */
static void merge_entries(struct archive_scrubber *s, archive_integrity *list, bool only_replaced)
{
    char message[DAMAGE_TEXT_SIZE] = "";
    archive_damage all = FLOTILLA__ARCHIVE__DAMAGE__INIT;
    if (count_confirmed(list, false) <= DAMAGE_LISTED_MAX)
        return;
    for (size_t i = list->n_damage; i-- > 0;) {
        const archive_damage *d = list->damage[i];
        if (d->part != NULL || (only_replaced && d->replaced_cut == 0))
            continue;
        if (d->name[0] == '\0')
            all.witness_cut = d->witness_cut;
        else
            snprintf(message, sizeof message, "more than %d objects are damaged, such as %.80s",
                     DAMAGE_LISTED_MAX, d->name);
        all.replaced_cut = max_u64(all.replaced_cut, d->replaced_cut);
        all.replaced_ms = max_i64(all.replaced_ms, d->replaced_ms);
        damage_remove(list, i);
    }
    all.message = message;
    all.found_ms = max_i64(time_ms(s), 1);
    if (!only_replaced) {
        all.witness_cut = catalog_number(&s->coordinator->catalog);
        all.replaced_cut = 0;
        all.replaced_ms = 0;
    }
    if (find_summary(list) == NULL)
        damage_add(list, &all);
    remove_if_listed(&s->unmet, &all);
}

static void drop_remote_entries(archive_integrity *list, bool only_needless)
{
    for (size_t i = list->n_damage; i-- > 0 && count_confirmed(list, true) > DAMAGE_LISTED_MAX;) {
        const archive_damage *d = list->damage[i];
        if (d->part != NULL && d->found_ms != 0 &&
            (!only_needless || d->replaced_cut != 0 || damage_find_cover(list, d) != NULL))
            damage_remove(list, i);
    }
}

void archive_scrubber_review(struct archive_scrubber *s)
{
    const struct catalog *catalog = &s->coordinator->catalog;
    archive_integrity *list = catalog->header->consistency != FLOTILLA__ARCHIVE__CONSISTENCY__INCOMPLETE
                                  ? damage_edit(s->backup)
                                  : NULL;
    if (list == NULL)
        return;
    note_events(s);
    suspect_lost_cut(s);
    for (size_t i = list->n_damage; i-- > 0;) {
        archive_damage *d = list->damage[i];
        if (damage_is_given_up(s->backup, d)) {
            s->is_due |= list->n_damage >= DAMAGE_LISTED_MAX;
            damage_remove(list, i);
            continue;
        }
        if (d->found_ms != 0 && d->replaced_cut == 0 && !is_needed(catalog, d)) {
            mark_replaced(d, catalog);
            s->is_due |= list->n_damage >= DAMAGE_LISTED_MAX;
        } else if (d->name[0] == '\0' && d->replaced_cut != 0 && s->extends_summary &&
                   is_only_in_history(s->coordinator, d)) {
            mark_replaced(d, catalog);
            s->extends_summary = false;
        }
        if (has_ended(s, d))
            damage_remove(list, i);
    }
    if (!s->is_in_pass)
        clear(&s->unmet);
    /* If the newest cut needs more damaged objects than the list holds, the pass has probably not found all
     * of them, so everything is uploaded again. */
    merge_entries(s, list, s->needed_count <= DAMAGE_LISTED_MAX);
    merge_entries(s, list, false);
    drop_remote_entries(list, true);
    drop_remote_entries(list, false);
    save_pass(s, list);
    run_pass(s, list);
    damage_commit(s->backup, list);
}

/* ---- life cycle ---- */

int64_t archive_scrubber_verified_ms(const struct archive_scrubber *s)
{
    return s->verified_ms;
}

bool archive_scrubber_has_verified_since(const struct archive_scrubber *s, int64_t since_ms)
{
    return s->began_ms >= since_ms && !s->is_in_pass && !s->is_due;
}

struct archive_scrubber *archive_scrubber_create(struct backup_coordinator *c)
{
    const archive_integrity *stored = damage_list(c->backup);
    struct archive_scrubber *s = memory_alloc(sizeof *s);
    *s = (struct archive_scrubber){.coordinator = c,
                                   .backup = c->backup,
                                   .generation = stored->generation,
                                   .began_ms = stored->began_ms,
                                   .verified_ms =
                                       max_i64(stored->verified_ms, backup_status(c->backup)->verified_ms),
                                   .is_in_pass = stored->position != NULL,
                                   .request.data = s};
    if (s->is_in_pass)
        s->position = *stored->position;
    s->position.base = (ProtobufCMessage)PROTOBUF_C_MESSAGE_INIT(&flotilla__archive__position__descriptor);
    env_timer_start(c->env, &s->timer, POLL_MS * NS_PER_MS, read_next);
    return s;
}

void archive_scrubber_destroy(struct archive_scrubber *s)
{
    archive_scrubber_restart(s);
    env_timer_stop(s->coordinator->env, &s->timer);
    bucket_req_stop(&s->request);
    page_repair_destroy(s->page_repair);
    clear(&s->queue);
    id_map_close(&s->coordinator->policy.damaged.ids);
    free(s);
}
