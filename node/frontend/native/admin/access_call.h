/* Helpers of the handlers for users, ACLs and quotas: calls that change them, and responses that list them.
 *
 * A list can exceed the limit on a frame's header, so a response holds one page of it. The node keeps no
 * state between pages: it walks the list again and skips the entries that the client has. */
#ifndef FRONTEND_NATIVE_ADMIN_ACCESS_CALL_H
#define FRONTEND_NATIVE_ADMIN_ACCESS_CALL_H

#include "node/frontend/native/request.h"
#include "node/service/access/access_admin.h"

/* An entry has at most about 600 bytes, so a full page stays far below FRAME_MAX_HEADER_SIZE. */
enum { PAGE_MAX_ENTRIES = 1000 };

struct page {
    struct request *request;
    uint32_t skip;           /* Number of entries that precede this page. */
    Flotilla__ListPage info; /* Counts all entries, including those outside this page. */
    void **entries;          /* Protobuf messages in the request's arena. */
    size_t count;
    bool out_of_memory;
};

void page_init(struct page *page, struct request *r, uint32_t skip);
/* Counts the list's next entry. Returns an initialized message of `type` for the caller to fill, or NULL if
 * the entry lies outside the page. */
void *page_add(struct page *page, const ProtobufCMessageDescriptor *type);
/* Returns a copy of `text` that lives as long as the request. NULL is copied as an empty string. */
char *page_copy(struct page *page, const char *text);
/* Ends the request with `response`, which must refer to the page's `info` and `entries`, or with `error` if
 * that is not 0. */
void page_respond(struct page *page, int error, const ProtobufCMessage *response);

/* Returns a call that lives as long as the request. Its `data` is the request. */
struct admin_req *access_call_create(struct request *r, uint32_t timeout_ms);
/* Completes such a call with an AccessChangeResponse. */
void access_call_respond(struct admin_req *req, int error);

#endif
