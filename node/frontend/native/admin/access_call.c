/* Builds the pages of lists, and the responses to changes of users, ACLs and quotas. */
#include "node/frontend/native/admin/access_call.h"
#include "node/service/metadata_view.h"
#include "proto/error.h"
#include <string.h>

static uint64_t applied_version(const struct request *r)
{
    return view_metadata_version(r->server->service);
}

void page_init(struct page *page, struct request *r, uint32_t skip)
{
    *page = (struct page){.request = r, .skip = skip, .info = FLOTILLA__LIST_PAGE__INIT};
    page->entries = request_array(r, PAGE_MAX_ENTRIES, sizeof(page->entries[0]));
    page->out_of_memory = page->entries == NULL;
}

void *page_add(struct page *page, const ProtobufCMessageDescriptor *type)
{
    if (page->info.total++ < page->skip || page->count == PAGE_MAX_ENTRIES || page->out_of_memory)
        return NULL;
    void *entry = request_array(page->request, 1, type->sizeof_message);
    if (entry == NULL) {
        page->out_of_memory = true;
        return NULL;
    }
    protobuf_c_message_init(type, entry);
    return page->entries[page->count++] = entry;
}

char *page_copy(struct page *page, const char *text)
{
    if (text == NULL)
        text = "";
    char *copy = arena_strndup(&page->request->arena, text, strlen(text));
    page->out_of_memory |= copy == NULL;
    return copy;
}

void page_respond(struct page *page, int error, const ProtobufCMessage *response)
{
    if (error == 0 && page->out_of_memory)
        error = ERR_TOO_LARGE;
    page->info.metadata_version = applied_version(page->request);
    if (error != 0)
        request_fail(page->request, error, NULL);
    else
        request_respond(page->request, response);
}

struct admin_req *access_call_create(struct request *r, uint32_t timeout_ms)
{
    struct admin_req *req = request_state(r, sizeof(*req));
    req->data = r;
    req->timeout_ms = timeout_ms;
    return req;
}

void access_call_respond(struct admin_req *req, int error)
{
    struct request *r = req->data;
    if (error != 0) {
        request_fail(r, error, req->message);
        return;
    }
    Flotilla__Status status = status_make(0, NULL);
    Flotilla__AccessChangeResponse response = FLOTILLA__ACCESS_CHANGE_RESPONSE__INIT;
    response.status = &status;
    response.metadata_version = applied_version(r);
    request_respond(r, &response.base);
}
