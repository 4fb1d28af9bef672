/* A search lists the cuts, reads the newest, bisects by time, and applies the chain of the cut that it finds.
 */
#include "node/archive/catalog/history.h"
#include "node/archive/catalog/timeline.h"
#include "node/base/assert.h"
#include "node/bucket/envelope.h"
#include "node/env/thresholds.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum { PARALLEL_READS = 8, LISTED_MAX = 1 << 24 };

struct chain_read {
    struct bucket_req req;
    uint64_t number;
    Flotilla__Archive__Cut *cut; /* NULL until it has arrived. */
};

struct history_search {
    struct history_req *req;
    struct bucket *bucket;
    struct history_query query;
    struct catalog *catalog;
    void (*cb)(struct history_req *req, int status);

    struct bucket_req request;
    uint64_t requested; /* The cut that `request` reads. */
    bool lists_all;
    uint64_t *numbers; /* The listed cuts, in order. */
    size_t count;
    size_t low, high; /* The cuts before `low` are early enough, and those from `high` on are too late. */
    uint64_t restore_point; /* That of the cut before `low`. */

    Flotilla__Archive__Cut *target;
    struct chain_read reads[PARALLEL_READS]; /* Cut n uses the slot n % PARALLEL_READS. */
    uint64_t next_read, next_applied;
    bool reuses_catalog;
    struct catalog sections; /* Those of the full cut that have been read. */
    uint32_t next_section;
    bool is_reading_section;
};

static void stop_reads(struct history_search *s)
{
    for (unsigned i = 0; i < PARALLEL_READS; i++) {
        bucket_req_stop(&s->reads[i].req);
        flotilla__archive__cut__free_unpacked(s->reads[i].cut, NULL);
        s->reads[i].cut = NULL;
    }
}

static void destroy(struct history_search *s)
{
    s->req->search = NULL;
    bucket_req_stop(&s->request);
    stop_reads(s);
    flotilla__archive__cut__free_unpacked(s->target, NULL);
    catalog_clear(&s->sections);
    s->req->cuts = s->numbers;
    s->req->cut_count = s->count;
    free(s);
}

static void finish(struct history_search *s, int status)
{
    struct history_req *req = s->req;
    void (*cb)(struct history_req * req, int status) = s->cb;
    if (status == 0)
        error_clear(&req->error); /* The bisection may have passed an unreadable cut. */

    ASSERT(req->error.code == status);
    /* Callers take the catalog for that of the cut that was found. */
    ASSERT(status != 0 || req->found != NULL);
    ASSERT(status != 0 || s->catalog == NULL || s->catalog->header->id == req->found->id);

    destroy(s);
    cb(req, status);
}

static void fail(struct history_search *s, int status, const char *message)
{
    finish(s, error_set(&s->req->error, status, "%s", message));
}

static int note_bad_cut(struct history_search *s, uint64_t number, const char *reason)
{
    char name[BUCKET_NAME_SIZE];
    s->req->bad_cut = number;
    return error_set(&s->req->error, ERR_CORRUPT, "the object %s %s", archive_cut_name(number, name), reason);
}

static int check_version(struct history_search *s, uint64_t number, const Flotilla__Archive__Header *h)
{
    char name[BUCKET_NAME_SIZE];
    uint32_t max_level = env_max_feature_level(bucket_env(s->bucket));
    if (h->format == ARCHIVE_FORMAT && h->feature_level <= max_level)
        return 0;

    s->req->bad_cut = number;
    archive_cut_name(number, name);
    if (h->format != ARCHIVE_FORMAT)
        return error_set(&s->req->error, ERR_UNSUPPORTED_VERSION, "the object %s " ENVELOPE_OTHER_FORMAT,
                         name);

    s->req->unsupported = archive_header_copy(h);
    return error_set(&s->req->error, ERR_UNSUPPORTED_VERSION,
                     "the object %s has feature level %" PRIu32
                     ", but this flotillad supports only up to %" PRIu32 "; upgrade this cluster",
                     name, h->feature_level, max_level);
}

static bool is_valid_header(const Flotilla__Archive__Header *h, uint64_t number)
{
    return h != NULL && h->number == number && h->full_cut != 0 && h->full_cut <= number &&
           h->restore_point <= number && h->stale_restore_point <= number;
}

/* Converts the result of a read. Returns 0 and the cut, or the error that it has put into the request. */
static int decode(struct history_search *s, struct bucket_req *read, int status, uint64_t number,
                  Flotilla__Archive__Cut **cut)
{
    *cut = NULL;
    if (status == ERR_NOT_FOUND)
        return note_bad_cut(s, number, "is missing");
    if (status != 0) {
        s->req->bad_cut = number;
        return error_copy(&s->req->error, &read->error);
    }
    *cut = flotilla__archive__cut__unpack(NULL, read->content.size, read->content.data);
    s->req->read_bytes += read->content.size;
    slice_unref(&read->content);
    const Flotilla__Archive__Header *h = *cut != NULL ? (*cut)->header : NULL;
    status = h != NULL ? check_version(s, number, h) : 0;
    if (status == 0 && !is_valid_header(h, number)) {
        s->req->is_invalid = true;
        status = note_bad_cut(s, number, "is not a valid cut");
    }
    if (status != 0) {
        flotilla__archive__cut__free_unpacked(*cut, NULL);
        *cut = NULL;
    }
    return status;
}

static void read_cut(struct history_search *s, uint64_t number, bucket_cb cb)
{
    char name[BUCKET_NAME_SIZE];
    s->requested = number;
    bucket_get(s->bucket, &s->request, archive_cut_name(number, name), 0, BUCKET_WHOLE, cb);
}

/* Replaces `target` with the cut that read_cut has requested. */
static int take_cut(struct history_search *s, int status)
{
    flotilla__archive__cut__free_unpacked(s->target, NULL);
    return decode(s, &s->request, status, s->requested, &s->target);
}

/* ---- the chain from the full cut to the target ---- */

static void on_chain_read(struct bucket_req *req, int status);

static void begin_chain(struct history_search *s)
{
    const Flotilla__Archive__Header *h = s->target->header;
    uint64_t loaded = catalog_number(s->catalog);
    s->reuses_catalog = loaded >= h->full_cut && loaded < h->number;
    s->next_read = s->next_applied = s->reuses_catalog ? loaded + 1 : h->full_cut;
}

/* Returns the next cut to apply, or NULL if it has not arrived. */
static Flotilla__Archive__Cut **next_cut(struct history_search *s)
{
    bool is_target = s->next_applied == s->req->found->number;
    Flotilla__Archive__Cut **cut = is_target ? &s->target : &s->reads[s->next_applied % PARALLEL_READS].cut;
    return *cut != NULL ? cut : NULL;
}

static void advance_chain(struct history_search *s);

static void on_section_read(struct bucket_req *req, int status)
{
    struct history_search *s = req->data;
    if (status == 0) {
        Flotilla__Archive__Cut *section =
            flotilla__archive__cut__unpack(NULL, req->content.size, req->content.data);
        s->req->read_bytes += req->content.size;
        slice_unref(&req->content);
        s->req->is_invalid = section == NULL || !catalog_add_section(&s->sections, section);
        flotilla__archive__cut__free_unpacked(section, NULL);
    }
    if (status == 0 && !s->req->is_invalid) {
        s->is_reading_section = false;
        s->next_section++;
        advance_chain(s);
        return;
    }
    s->req->bad_cut = s->next_applied;
    archive_section_name((*next_cut(s))->header, s->next_section, s->req->bad_section);
    if (status == 0)
        error_set(&req->error, ERR_CORRUPT, "the object %s is not a valid section", s->req->bad_section);
    fail(s, status == 0 || status == ERR_NOT_FOUND ? ERR_CORRUPT : status, req->error.message);
}

/* Returns true, and reads the next section, if the cut has to wait for one. */
static bool awaits_section(struct history_search *s, const Flotilla__Archive__Header *h)
{
    char name[BUCKET_NAME_SIZE];
    if (h->full_cut != h->number || s->next_section == h->sections) {
        s->next_section = 0;
        return false;
    }
    if (!s->is_reading_section)
        bucket_get(s->bucket, &s->request, archive_section_name(h, s->next_section, name), 0, BUCKET_WHOLE,
                   on_section_read);
    s->is_reading_section = true;
    return true;
}

static void advance_chain(struct history_search *s)
{
    char name[BUCKET_NAME_SIZE];
    for (Flotilla__Archive__Cut **cut; (cut = next_cut(s)) != NULL && !awaits_section(s, (*cut)->header);) {
        if (catalog_apply_with(s->catalog, &s->sections, *cut) != 0) {
            if (!s->reuses_catalog) {
                s->req->is_invalid = true;
                finish(s, note_bad_cut(s, s->next_applied, "does not continue the cuts before it"));
                return;
            }
            stop_reads(s); /* The catalog was that of an archive that has been replaced. */
            begin_chain(s);
            continue;
        }
        if (cut == &s->target) {
            finish(s, 0);
            return;
        }
        flotilla__archive__cut__free_unpacked(*cut, NULL);
        *cut = NULL;
        s->next_applied++;
    }
    while (s->next_read < s->req->found->number && s->next_read < s->next_applied + PARALLEL_READS) {
        struct chain_read *read = &s->reads[s->next_read % PARALLEL_READS];
        read->req.data = s;
        read->number = s->next_read++;
        bucket_get(s->bucket, &read->req, archive_cut_name(read->number, name), 0, BUCKET_WHOLE,
                   on_chain_read);
    }
}

static void on_chain_read(struct bucket_req *req, int status)
{
    struct history_search *s = req->data;
    struct chain_read *read = container_of(req, struct chain_read, req);
    status = decode(s, req, status, read->number, &read->cut);
    if (status != 0)
        finish(s, status);
    else
        advance_chain(s);
}

static void load_target(struct history_search *s)
{
    s->req->found = archive_header_copy(s->target->header);
    if (s->catalog == NULL || (s->catalog->header != NULL && s->catalog->header->id == s->req->found->id)) {
        finish(s, 0);
        return;
    }
    begin_chain(s);
    advance_chain(s);
}

static void on_target_read(struct bucket_req *req, int status)
{
    struct history_search *s = req->data;
    status = take_cut(s, status);
    if (status != 0)
        finish(s, status);
    else
        load_target(s);
}

/* ---- choosing the cut ---- */

static const char *explain_no_restore_point(const struct history_search *s)
{
    if (s->query.at_ms != INT64_MAX)
        return "the archive has no restore point at or before that time";
    if (s->req->newest->stale != NULL && !s->query.allows_stale)
        return "the archive has no restore point, but only a state in which some partitions are older "
               "than the rest; take it with --allow-stale";
    return "the archive has no restore point yet";
}

static void choose(struct history_search *s, uint64_t number)
{
    if (number == 0 || number < s->req->oldest_cut) {
        fail(s, ERR_NOT_FOUND, explain_no_restore_point(s));
    } else if (s->target != NULL && s->target->header->number == number) {
        load_target(s);
    } else if (s->catalog != NULL && catalog_number(s->catalog) == number && !s->lists_all) {
        s->req->found = archive_header_copy(s->catalog->header);
        finish(s, 0);
    } else {
        read_cut(s, number, on_target_read);
    }
}

static uint64_t restore_point_of(const struct history_search *s, const Flotilla__Archive__Header *h)
{
    return s->query.allows_stale ? h->stale_restore_point : h->restore_point;
}

static void on_probe_read(struct bucket_req *req, int status);

static void bisect(struct history_search *s)
{
    if (s->low < s->high)
        read_cut(s, s->numbers[(s->low + s->high) / 2], on_probe_read);
    else if (s->low > 0 && s->numbers[s->low] != s->numbers[s->low - 1] + 1)
        finish(s, note_bad_cut(s, s->numbers[s->low - 1] + 1, "is missing or unreadable"));
    else
        choose(s, s->restore_point);
}

/* An unreadable cut matters only if the search ends next to it. */
static void on_probe_read(struct bucket_req *req, int status)
{
    struct history_search *s = req->data;
    size_t at = (s->low + s->high) / 2;
    status = take_cut(s, status);
    if (status == ERR_CORRUPT || status == ERR_WRONG_KEY) {
        memmove(&s->numbers[at], &s->numbers[at + 1], (--s->count - at) * sizeof *s->numbers);
        s->high--;
    } else if (status != 0) {
        finish(s, status);
        return;
    } else if (s->target->header->time_ms <= s->query.at_ms) {
        s->low = at + 1;
        s->restore_point = restore_point_of(s, s->target->header);
    } else {
        s->high = at;
    }
    bisect(s);
}

static void choose_from(struct history_search *s, const Flotilla__Archive__Header *newest)
{
    s->req->newest = archive_header_copy(newest);
    s->high = s->count - 1;
    if (s->query.is_timestamp)
        s->query.at_ms = timeline_time(newest->timeline, s->query.at_ms);

    if (s->query.target == HISTORY_NEWEST_CUT)
        choose(s, newest->number);
    else if (newest->time_ms <= s->query.at_ms)
        choose(s, restore_point_of(s, newest));
    else
        bisect(s);
}

static void on_newest_read(struct bucket_req *req, int status)
{
    struct history_search *s = req->data;
    status = take_cut(s, status);
    if (status != 0)
        finish(s, status);
    else
        choose_from(s, s->target->header);
}

/* ---- listing ---- */

static void on_listed(struct bucket_req *req, int status);

static void end_listing(struct history_search *s)
{
    if (!s->lists_all && (s->count == 0 || s->numbers[0] != catalog_number(s->catalog))) {
        s->lists_all = true; /* The catalog's own cut is gone. */
        s->count = 0;
        bucket_list(s->bucket, &s->request, ARCHIVE_CUTS, "", on_listed);
        return;
    }
    if (s->count == 0) {
        fail(s, ERR_NOT_FOUND, "there is no archive at this URL");
        return;
    }
    s->req->oldest_cut = s->lists_all ? s->numbers[0] : 0;
    s->req->newest_cut = s->numbers[s->count - 1];
    if (!s->lists_all && s->count == 1)
        choose_from(s, s->catalog->header);
    else
        read_cut(s, s->req->newest_cut, on_newest_read);
}

static void on_listed(struct bucket_req *req, int status)
{
    struct history_search *s = req->data;
    if (status != 0 || s->count > LISTED_MAX) {
        fail(s, status != 0 ? status : ERR_TOO_LARGE,
             status != 0 ? req->error.message : "the archive has too many cuts");
        return;
    }
    s->numbers = memory_realloc(s->numbers, (s->count + req->name_count + 1) * sizeof *s->numbers);
    for (size_t i = 0; i < req->name_count; i++) {
        uint64_t number, id;
        s->req->is_claimed |= strcmp(req->names[i], ARCHIVE_CLAIM) == 0;
        s->req->has_former_claim |= strcmp(req->names[i], ARCHIVE_FORMER_CLAIM) == 0;
        if (archive_parse_name(req->names[i], &number, &id) &&
            (s->query.number == 0 || number < s->query.number))
            s->numbers[s->count++] = number;
    }
    if (!req->has_more) {
        end_listing(s);
        return;
    }
    char after[BUCKET_NAME_SIZE];
    memcpy(after, req->names[req->name_count - 1], sizeof after);
    bucket_list(s->bucket, req, ARCHIVE_CUTS, after, on_listed);
}

void history_load(struct history_req *req, struct bucket *b, struct history_query query,
                  struct catalog *catalog, void (*cb)(struct history_req *req, int status))
{
    char after[BUCKET_NAME_SIZE] = "";
    history_close(req);
    struct history_search *s = req->search = memory_alloc(sizeof *s);
    *s = (struct history_search){
        .req = req, .bucket = b, .query = query, .catalog = catalog, .cb = cb, .request.data = s};
    catalog_init(&s->sections);
    if (query.target == HISTORY_NEWEST_CUT)
        s->query.at_ms = INT64_MAX;
    if (query.target == HISTORY_CUT) {
        read_cut(s, query.number, on_target_read);
        return;
    }
    s->lists_all = catalog == NULL || catalog->header == NULL || s->query.at_ms != INT64_MAX;
    if (!s->lists_all)
        archive_cut_name(catalog_number(catalog) - 1, after);
    bucket_list(b, &s->request, ARCHIVE_CUTS, after, on_listed);
}

bool history_is_contested(const struct history_req *req)
{
    return req->newest != NULL && (req->is_claimed || req->found->branch != req->newest->branch);
}

bool history_has_cuts(const struct history_req *req, uint64_t first, uint64_t last)
{
    uint64_t count = 0;
    for (size_t i = 0; i < req->cut_count; i++)
        count += req->cuts[i] >= first && req->cuts[i] <= last;
    return first + count > last;
}

void history_close(struct history_req *req)
{
    if (req->search != NULL)
        destroy(req->search);
    free(req->cuts);
    archive_header_free(req->found);
    archive_header_free(req->newest);
    archive_header_free(req->unsupported);
    *req = (struct history_req){.data = req->data};
}
