/* Computes the shares of the open file limit; see file_budget.h. */
#include "node/frontend/common/ports/file_budget.h"
#include "node/base/assert.h"
#include "node/config/cores.h"
#include "node/env/env.h"
#include "proto/util/minmax.h"

enum {
    /* Standard streams, the event loop, the default listeners, the lock, the journal, and the files that
     * worker threads open for the duration of a job, such as a read of a segment. */
    PROCESS_FILES = 48,
    WAL_FILES = 3,
    /* A log that has no slot in the cache of open segments holds a descriptor while its flush runs. The
     * flusher runs up to this many flushes, unless flush-threads is higher, and its background flushes. */
    FOREGROUND_FLUSHES = 12,
    BACKGROUND_FLUSHES = 5,
    /* Besides its socket, an HTTP listener has an epoll descriptor and an eventfd. */
    HTTP_LISTENER_EXTRA_FILES = 2,
    HTTP_LISTENER_CONNECTIONS_MIN = 2,
    ADMIN_LISTENER_CONNECTIONS_MIN = 32,
    SEGMENT_FILES_KEPT = 1536, /* HTTP gets no further connections while the segments have fewer. */
    FILES_PER_WEBHOOK = 3,     /* Two during the name lookup or the connect, and an idle connection. */
    BUCKET_FILES = 24,         /* The transfers of a backup, and their HTTP client. */
    DEFAULT_LISTENER_FILES = 3 + HTTP_LISTENER_EXTRA_FILES,
};

/* Returns `wanted`, capped at 1/32 of the file limit. */
static uint32_t small_share(uint64_t limit, uint32_t wanted)
{
    return (uint32_t)min_u64(wanted, limit / 32);
}

static uint64_t count_listeners(const struct node_config *config, const struct listener_list *list,
                                enum transport transport)
{
    uint64_t count = 0;
    for (unsigned i = 0; i < list->count; i++)
        count += config_protocol(config, list->items[i].advertised.protocol)->transport == transport;
    return count;
}

static uint64_t count_api_listeners(const struct node_config *config, const struct listener_list *list)
{
    return count_listeners(config, list, TRANSPORT_HTTP_API) +
           count_listeners(config, list, TRANSPORT_HTTP_ADMIN);
}

/* Returns the descriptors that the listeners and flushes need beyond those of the default settings. */
static uint64_t additional_files(const struct node_config *config)
{
    const struct listener_list *list = &config->listeners;
    uint64_t files =
        list->count + HTTP_LISTENER_EXTRA_FILES * (count_api_listeners(config, list) +
                                                   count_listeners(config, list, TRANSPORT_HTTP_MESSAGES));
    return max_u64(files, DEFAULT_LISTENER_FILES) - DEFAULT_LISTENER_FILES +
           max_u64(config->flush_threads, FOREGROUND_FLUSHES) - FOREGROUND_FLUSHES;
}

static uint32_t core_count(const struct node_config *config)
{
    return config->core_count > 1 ? config->core_count : 1;
}

uint64_t file_budget_minimum(const struct node_config *config)
{
    uint64_t peer_files = (uint64_t)FILES_PER_LINK * (config_founder_cores(config) - config->peer_count);
    /* The factor of 3 leaves descriptors for the connections of HTTP listeners, and for the budget items that
     * grow with the limit. */
    return core_count(config) * (FILE_LIMIT_MIN + 3 * (additional_files(config) + peer_files));
}

/* HTTP listeners need a connection for each request in progress, including long polls. They take them from
 * the segments, which work with any number of descriptors, so they never reject a client of another protocol.
 */
static void add_http_share(uint32_t max_connections, struct file_budget *b)
{
    uint64_t spare = b->segment_files > SEGMENT_FILES_KEPT ? b->segment_files - SEGMENT_FILES_KEPT : 0;
    uint32_t added = (uint32_t)min_u64(max_connections / 2, spare / 3);
    b->http_connections += added;
    b->segment_files -= added;
}

/* Takes the descriptors of the listeners that port settings have added, which additional_files omits, and
 * returns the number of all listeners of the transport. */
static uint64_t add_optional_listeners(const struct node_config *config, enum transport transport,
                                       struct file_budget *b)
{
    struct listener_list list;
    config_listeners(config, &list);
    uint64_t count = count_listeners(config, &list, transport);
    if (config->listeners.count == 0)
        b->segment_files -= (uint32_t)count * (1 + HTTP_LISTENER_EXTRA_FILES);
    return count;
}

static void add_message_share(const struct node_config *config, uint32_t max_connections,
                              struct file_budget *b)
{
    uint64_t listeners = add_optional_listeners(config, TRANSPORT_HTTP_MESSAGES, b);
    if (listeners == 0)
        return;
    b->message_connections = (uint32_t)max_u64(min_u64(max_connections, b->segment_files * 2 / 5),
                                               HTTP_LISTENER_CONNECTIONS_MIN * listeners);
    ASSERT(b->message_connections < b->segment_files);
    b->segment_files -= b->message_connections;
}

struct file_budget file_budget_divide(const struct node_config *config)
{
    uint64_t limit = config->file_limit == 0 ? UINT32_MAX : min_u64(config->file_limit, UINT32_MAX);
    const uint32_t cores = core_count(config),
                   max_connections = (config->max_connections + cores - 1) / cores;
    ASSERT(limit >= file_budget_minimum(config));
    limit /= cores;
    uint64_t http_min = HTTP_LISTENER_CONNECTIONS_MIN * count_api_listeners(config, &config->listeners);
    struct file_budget b = {
        .http_connections = (uint32_t)max_u64(small_share(limit, 128), http_min),
        .peer_handshakes = small_share(limit, 64),
        .overflow_connections = small_share(limit, 64),
        .admin_connections = small_share(limit, 16),
        .webhook_requests = config->webhook_hosts[0] != '\0' ? small_share(limit / 2, 128) : 0,
    };
    uint64_t peers = config_reserved_links(config);
    uint64_t reserved = PROCESS_FILES + WAL_FILES + FOREGROUND_FLUSHES + BACKGROUND_FLUSHES +
                        additional_files(config) + FILES_PER_LINK * peers + limit / ENV_REMOVAL_FILES_PART +
                        b.http_connections + b.peer_handshakes + b.overflow_connections +
                        b.admin_connections + FILES_PER_WEBHOOK * b.webhook_requests;
    ASSERT(reserved < limit);
    /* The segments get a large share, because a segment that cannot stay open costs a sync per write. */
    uint64_t shared = limit - reserved;
    b.client_connections = (uint32_t)min_u64(max_connections, shared * 3 / 5);
    b.segment_files = (uint32_t)(shared - b.client_connections);
    if (config->archive.url[0] != '\0')
        b.segment_files -= small_share(limit, BUCKET_FILES);
    add_optional_listeners(config, TRANSPORT_HTTP_ADMIN, &b);
    add_http_share(max_connections, &b);
    add_message_share(config, max_connections, &b);
    b.client_connections = (uint32_t)min_u64(config->max_connections, (uint64_t)b.client_connections * cores);
    return b;
}

/* Each HTTP listener counts its own connections on its own thread, so they divide the limit. */
unsigned file_budget_per_listener(const struct file_budget *b, const struct node_config *config,
                                  enum transport transport)
{
    struct listener_list list;
    config_listeners(config, &list);
    uint64_t count = count_listeners(config, &list, transport), all = count_api_listeners(config, &list);
    if (count == 0)
        return 0;
    if (transport == TRANSPORT_HTTP_MESSAGES)
        return (unsigned)(b->message_connections / count);
    uint64_t equal = b->http_connections / all;
    uint64_t small = max_u64(equal / 8, min_u64(equal, ADMIN_LISTENER_CONNECTIONS_MIN));
    if (transport == TRANSPORT_HTTP_ADMIN)
        return (unsigned)(count == all ? equal : small);
    return (unsigned)((b->http_connections - (all - count) * small) / count);
}
