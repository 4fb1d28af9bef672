/* The children have lower sequence numbers than their page, so the repair reads the group's objects from the
 * page backwards. Abandoned uploads can cover the same offsets, and the page's checksum tells them apart. */
#include "node/archive/remote/page_repair.h"
#include "node/archive/catalog/fetch.h"
#include "node/remote/chunk.h"
#include "proto/crc32c.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum {
    SEARCH_STEPS_MAX = 4096, /* Each abandoned upload can double the number of combinations. */
    PAGE_FIRST_BYTE = 0x0a,  /* The tag of Listing.parts. A chunk begins with a checksum. */
};

struct page_repair {
    struct page_repair_options options;
    struct bucket_req request;
    struct remote_put put;
    struct bytes unread; /* Of struct remote_object, by ascending sequence number. */
    struct remote_object current;
    struct remote_part *candidates;
    size_t candidate_count;
    uint64_t read_bytes;
    struct remote_part children[REMOTE_PAGE_PARTS]; /* The search fills it from its end. */
    unsigned search_steps;
};

static void finish(struct page_repair *r, bool is_repaired)
{
    r->options.done(r->options.data, is_repaired, r->read_bytes);
}

/* Extends the last `count` children, which begin at `offset`, to the page's start. Returns true if `content`
 * is then the original page. */
static bool search(struct page_repair *r, size_t count, int64_t offset, struct bytes *content)
{
    const struct remote_part *page = &r->options.page;
    struct remote_part *first = r->children + REMOTE_PAGE_PARTS - count;
    if (offset == page->first_offset) {
        bytes_clear(content);
        remote_listing_encode(&(struct remote_listing){.parts = first, .count = count}, content);
        return content->size == page->size && crc32c(0, content->data, content->size) == page->listing_crc;
    }
    for (size_t i = 0; i < r->candidate_count && count < REMOTE_PAGE_PARTS; i++) {
        if (r->candidates[i].end_offset != offset || ++r->search_steps > SEARCH_STEPS_MAX)
            continue;
        first[-1] = r->candidates[i];
        if (search(r, count + 1, first[-1].first_offset, content))
            return true;
    }
    return false;
}

static void on_stored(struct remote_put *req, int status)
{
    finish(req->data, status == 0);
}

static void store_page(struct page_repair *r)
{
    const struct page_repair_options *o = &r->options;
    struct bytes content = {0};
    if (search(r, 0, o->page.end_offset, &content))
        remote_put(o->store, &r->put, o->raft_group_id, o->page.object,
                   slice_copy(content.data, content.size), on_stored);
    else
        finish(r, false);
    bytes_close(&content);
}

/* ---- finding the candidates ---- */

static void read_next(struct page_repair *r);

static void read_current(struct page_repair *r, uint64_t size, bucket_cb cb)
{
    char name[BUCKET_NAME_SIZE];
    bucket_get(r->options.bucket, &r->request, remote_object_name(r->options.raft_group_id, r->current, name),
               0, size, cb);
}

static void on_object(struct bucket_req *req, int status)
{
    struct page_repair *r = req->data;
    const struct remote_part *page = &r->options.page;
    struct remote_part part;
    bool has_level = status == 0 &&
                     remote_part_from_content(r->current, req->content.data, req->content.size, &part) &&
                     part.level + 1 == page->level;
    r->read_bytes += req->content.size;
    slice_unref(&req->content);
    if (has_level && part.end_offset <= page->first_offset) {
        bytes_clear(&r->unread);
    } else if (has_level) {
        r->candidates = memory_realloc(r->candidates, (r->candidate_count + 1) * sizeof part);
        r->candidates[r->candidate_count++] = part;
    }
    if (status == 0 || fetch_status_is_damage(status))
        read_next(r);
    else
        finish(r, false);
}

static void on_first_byte(struct bucket_req *req, int status)
{
    bool is_chunk = status == 0 && req->content.data[0] != PAGE_FIRST_BYTE;
    slice_unref(&req->content);
    if (is_chunk)
        read_next(req->data);
    else
        read_current(req->data, BUCKET_WHOLE, on_object);
}

/* A page of pages spans many GiB of chunks, which the repair must not download. */
static void read_next(struct page_repair *r)
{
    if (r->unread.size == 0) {
        store_page(r);
        return;
    }
    r->unread.size -= sizeof r->current;
    memcpy(&r->current, r->unread.data + r->unread.size, sizeof r->current);
    if (r->options.page.level > REMOTE_CHUNK + 1)
        read_current(r, 1, on_first_byte);
    else
        read_current(r, BUCKET_WHOLE, on_object);
}

static void on_listed(struct bucket_req *req, int status)
{
    struct page_repair *r = req->data;
    char after[BUCKET_NAME_SIZE];
    bool has_more = req->has_more;
    if (status != 0) {
        finish(r, false);
        return;
    }
    for (size_t i = 0; i < req->name_count; i++) {
        uint64_t raft_group_id;
        struct remote_object object;
        if (!remote_parse_name(req->names[i], &raft_group_id, &object))
            continue;
        if (raft_group_id == r->options.raft_group_id && object.sequence < r->options.page.object.sequence)
            bytes_append(&r->unread, &object, sizeof object);
        else
            has_more = false;
    }
    if (has_more)
        bucket_list(r->options.bucket, req, REMOTE_FOLDER, strcpy(after, req->names[req->name_count - 1]),
                    on_listed);
    else
        read_next(r);
}

/* ---- life cycle ---- */

struct page_repair *page_repair_start(const struct page_repair_options *options)
{
    char after[BUCKET_NAME_SIZE];
    struct page_repair *r = memory_alloc(sizeof *r);
    *r = (struct page_repair){.options = *options, .request.data = r, .put.data = r};
    remote_object_name(options->raft_group_id, (struct remote_object){0}, after);
    bucket_list(options->bucket, &r->request, REMOTE_FOLDER, after, on_listed);
    return r;
}

void page_repair_destroy(struct page_repair *r)
{
    if (r == NULL)
        return;
    bucket_req_stop(&r->request);
    remote_put_stop(&r->put);
    bytes_close(&r->unread);
    free(r->candidates);
    free(r);
}
