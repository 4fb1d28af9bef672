/* Runs the requests for users, ACLs and quotas. */
#include "client/api/admin/access.h"
#include "proto/util/units.h"
#include <time.h>

enum {
    NODE_WAIT_MS = 2000,
    POLL_INTERVAL_MS = 2,
    /* Limits the memory that a list takes, because client_result_alloc aborts if the arena is full. */
    LIST_MAX_ENTRIES = 1000000,
    LIST_MAX_BYTES = 160 * 1024 * 1024,
};

static int remaining_ms(uint64_t deadline_ns)
{
    uint64_t now = client_now_ns();
    return deadline_ns > now ? (int)((deadline_ns - now) / NS_PER_MS) : 0;
}

int access_call_run(struct access_call *call, void *result, const ProtobufCMessageDescriptor *type,
                    void *response)
{
    /* Each node has its own super-users setting, so the caller must be able to choose the node. */
    const struct client_request request = {
        .call = {.type = call->type,
                 .prefers_bootstrap = true,
                 .timeout_ns = client_timeout_ns(call->timeout_ms)},
        .message = call->request,
    };

    if (result == NULL)
        return client_error(call->error, call->error_size, ERR_OUT_OF_MEMORY, "out of memory");
    return client_request_run(call->client, &request, client_result_arena(result), type, response,
                              &call->maybe_applied, call->error, call->error_size);
}

/* ---- changes ---- */

/* Requests the metadata without topics. Node 0 selects any node. */
static int request_metadata(struct flotilla_client *client, uint32_t node_id, uint64_t deadline_ns,
                            struct arena *arena, Flotilla__MetadataResponse **response)
{
    Flotilla__MetadataRequest m = FLOTILLA__METADATA_REQUEST__INIT;
    const struct client_request request = {
        .call = {.target = node_id != 0 ? CORE_NODE : CORE_ANY,
                 .node_id = node_id,
                 .type = FRAME_METADATA,
                 .timeout_ns = client_timeout_ns(remaining_ms(deadline_ns))},
        .message = &m.base,
    };

    return client_request_run(client, &request, arena, &flotilla__metadata_response__descriptor, response,
                              NULL, NULL, 0);
}

/* Polls the node. Returns true once it has applied this version of the metadata. */
static bool node_reaches_version(struct flotilla_client *client, uint32_t node_id, uint64_t version)
{
    uint64_t deadline_ns = client_now_ns() + NODE_WAIT_MS * NS_PER_MS;
    Flotilla__MetadataResponse *m;
    struct arena arena;
    bool reached = false;

    arena_init(&arena, 1024 * 1024);
    while (!reached && request_metadata(client, node_id, deadline_ns, &arena, &m) == 0) {
        reached = m->version >= version;
        arena_reset(&arena);
        if (!reached)
            nanosleep(&(struct timespec){.tv_nsec = POLL_INTERVAL_MS * NS_PER_MS}, NULL);
    }
    arena_close(&arena);
    return reached;
}

void access_call_await_nodes(struct access_call *call, uint64_t metadata_version)
{
    Flotilla__MetadataResponse *m;
    struct arena arena;
    char late[128] = "";
    size_t used = 0;

    arena_init(&arena, 1024 * 1024);
    if (request_metadata(call->client, 0, client_now_ns() + NODE_WAIT_MS * NS_PER_MS, &arena, &m) != 0)
        used = (size_t)snprintf(late, sizeof(late), "the other nodes");
    else
        for (size_t i = 0; i < m->n_nodes && used < sizeof(late); i++)
            if (m->nodes[i]->alive && !node_reaches_version(call->client, m->nodes[i]->id, metadata_version))
                used += (size_t)snprintf(late + used, sizeof(late) - used, "%snode %u", used > 0 ? ", " : "",
                                         m->nodes[i]->id);
    arena_close(&arena);
    if (used > 0)
        client_error(call->error, call->error_size, 0,
                     "the change is stored, but may not be in effect yet on %s", late);
}

void access_call_connect_nodes(const struct access_call *call)
{
    access_call_await_nodes(&(struct access_call){.client = call->client}, 0);
}

int access_call_conclude(const struct access_call *call, int rc)
{
    if (rc == 0 || !call->maybe_applied || error_class_of(rc) == ERROR_OUTCOME_UNKNOWN)
        return rc;
    return client_error(call->error, call->error_size, ERR_OUTCOME_UNKNOWN,
                        "a response was lost, so the change may have taken effect; its retry failed: %s",
                        error_text(rc));
}

int access_call_change(struct access_call *call)
{
    Flotilla__AccessChangeResponse *response;
    void *result = client_result_create(0);
    int rc = access_call_run(call, result, &flotilla__access_change_response__descriptor, &response);

    if (rc == 0)
        access_call_await_nodes(call, response->metadata_version);
    flotilla_result_free(result);
    return rc;
}

/* ---- lists ---- */

/* Returns true if `page` can be the next part of `list`, and brings it closer to its end. */
static bool page_fits(const struct access_page *list, const struct access_page *page)
{
    size_t missing = list->info->total - list->count;
    return page->count <= missing && (page->count > 0 || missing == 0);
}

int access_call_list(struct access_call *call, uint32_t *skip, void *result,
                     const ProtobufCMessageDescriptor *type,
                     struct access_page (*page_of)(const void *response), struct access_page *list)
{
    uint64_t deadline_ns = client_now_ns() + client_timeout_ns(call->timeout_ms);

    *list = (struct access_page){0};
    while (list->info == NULL || list->count < list->info->total) {
        void *response;
        *skip = (uint32_t)list->count;
        call->timeout_ms = remaining_ms(deadline_ns);
        int rc = access_call_run(call, result, type, &response);
        if (rc != 0)
            return rc;

        const struct access_page page = page_of(response);
        if (page.info == NULL)
            return client_error(call->error, call->error_size, ERR_PROTOCOL, "the response has no page");
        if (page.info->total > LIST_MAX_ENTRIES ||
            client_result_arena(result)->allocated_bytes > LIST_MAX_BYTES)
            return client_error(call->error, call->error_size, ERR_TOO_LARGE, "the list is too long");
        if (list->info == NULL) {
            list->info = page.info;
            list->entries = client_result_alloc(result, page.info->total * sizeof(list->entries[0]));
        }
        if (page.info->metadata_version != list->info->metadata_version) {
            *list = (struct access_page){0};
            arena_reset(client_result_arena(result));
            continue;
        }
        if (!page_fits(list, &page))
            return client_error(call->error, call->error_size, ERR_PROTOCOL,
                                "the page does not fit its list");
        for (size_t i = 0; i < page.count; i++)
            list->entries[list->count++] = page.entries[i];
    }
    return 0;
}
