/* Counts, times out and evicts the connections that have not logged in; see prelogin.h. */
#include "node/frontend/common/prelogin.h"
#include "node/base/assert.h"
#include "node/config/core_budget.h"
#include "node/env/limit_usage.h"
#include "node/frontend/common/admission.h"
#include "node/frontend/common/connection.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum {
    /* A connection may always hold this much. All of them together then hold at most a quarter of
     * clients_bytes, and those with larger frames another eighth. */
    SMALL_BYTES = 32 * 1024,
    CONNECTIONS_MIN = 4, /* Leaves each address one connection of each class. */
};

struct prelogin_host {
    char address[SESSION_PEER_SIZE];
    struct env *env;
    struct prelogin_set set;
    struct list waiting; /* The connections that have not started, oldest first. */
    unsigned waiting_count;
    struct env_timer start_timer;
    UT_hash_handle hh;
};

static const char *const end_labels[PRELOGIN_ENDS] = {"reason=\"timeout\"", "reason=\"evicted\"",
                                                      "reason=\"excess\""};

static void close_early(struct connection *c, enum prelogin_end end, const char *reason)
{
    if (connection_is_open(c)) {
        c->server->prelogin.ends[end]++;
        LOG_REJECTION(c, "closed a connection before its login", "peer=%s listener=%s reason=\"%s\"",
                      c->session.peer, c->session.listener, reason);
    }
    connection_close(c);
}

/* ---- the window of an address ---- */

static void stop_waiting(struct prelogin *p)
{
    p->host->waiting_count -= !list_empty(&p->waiting_node);
    list_remove(&p->waiting_node);
}

static void start_newest(struct prelogin_host *host)
{
    struct connection *c = LIST_ITEM(list_last(&host->waiting), struct connection, prelogin.waiting_node);
    stop_waiting(&c->prelogin);
    connection_start_reading(c);
}

static void on_start_timer(struct env_timer *timer);

static void fill_window(struct prelogin_host *host)
{
    while (host->waiting_count > 0 && host->set.count - host->waiting_count < PRELOGIN_WINDOW)
        start_newest(host);
    if (host->waiting_count == 0)
        env_timer_stop(host->env, &host->start_timer);
    else if (!env_timer_running(&host->start_timer))
        env_timer_start(host->env, &host->start_timer, PRELOGIN_START_INTERVAL_MS * NS_PER_MS,
                        on_start_timer);
}

static void on_start_timer(struct env_timer *timer)
{
    struct prelogin_host *host = container_of(timer, struct prelogin_host, start_timer);
    start_newest(host);
    fill_window(host);
}

/* ---- the number of connections ---- */

static unsigned total_limit(const struct node_config *config)
{
    uint64_t limit = PRELOGIN_CONNECTIONS_MAX;
    if (limit > config->max_connections / 2)
        limit = config->max_connections / 2;
    limit /= core_budget_parts(config);
    if (limit > config->clients_bytes / 4 / SMALL_BYTES)
        limit = config->clients_bytes / 4 / SMALL_BYTES;
    return limit > CONNECTIONS_MIN ? (unsigned)limit : CONNECTIONS_MIN;
}

static unsigned host_limit(const struct node_config *config)
{
    return total_limit(config) / 2;
}

static bool may_protect(const struct server *s, const struct prelogin_host *host)
{
    const struct prelogin_set *all = &s->prelogin.all;
    /* Protected connections must also leave half of the slots that logged-in clients do not use. */
    bool leaves_slots =
        admission_client_count(s) + 2 * all->protected_count < s->config->max_connections + all->count;
    return leaves_slots && all->protected_count < total_limit(s->config) / 2 &&
           host->set.protected_count < host_limit(s->config) / 2;
}

static void evict_oldest(struct server *s)
{
    close_early(LIST_ITEM(list_first(&s->prelogin.all.evictable), struct connection, prelogin.node),
                PRELOGIN_EVICTED, "too many connections have not logged in");
}

static struct prelogin_host *find_or_add_host(struct prelogin_table *table, const struct session *session)
{
    char address[SESSION_PEER_SIZE];
    struct prelogin_host *host;
    session_peer_host(session, address);
    HASH_FIND_STR(table->hosts, address, host);
    if (host != NULL)
        return host;
    host = memory_zalloc(sizeof(*host));
    strcpy(host->address, address);
    host->env = session->service->env;
    list_init(&host->set.evictable);
    list_init(&host->waiting);
    HASH_ADD_STR(table->hosts, address, host);
    return host;
}

static void set_add(struct prelogin_set *set, struct list *node, bool is_protected)
{
    set->count++;
    set->protected_count += is_protected;
    list_init(node);
    if (!is_protected)
        list_push(&set->evictable, node);
}

static void set_remove(struct prelogin_set *set, struct list *node, bool is_protected)
{
    set->count--;
    set->protected_count -= is_protected;
    list_remove(node);
}

static void on_deadline(struct env_timer *timer)
{
    close_early(container_of(timer, struct connection, prelogin.deadline), PRELOGIN_TIMEOUT,
                "the client did not log in within 10 s");
}

void prelogin_add(struct connection *c)
{
    struct server *s = c->server;
    struct prelogin *p = &c->prelogin;
    struct prelogin_host *host = p->host = find_or_add_host(&s->prelogin, &c->session);
    p->is_protected = may_protect(s, host);
    set_add(&s->prelogin.all, &p->node, p->is_protected);
    set_add(&host->set, &p->host_node, p->is_protected);
    env_timer_start(s->env, &p->deadline, PRELOGIN_TIMEOUT_MS * NS_PER_MS, on_deadline);
    list_push(&host->waiting, &p->waiting_node);
    host->waiting_count++;
    fill_window(host);
    /* A set over its limit has at least two evictable connections, so the oldest is not `c`. */
    if (host->set.count > host_limit(s->config))
        close_early(LIST_ITEM(list_first(&host->set.evictable), struct connection, prelogin.host_node),
                    PRELOGIN_EVICTED, "too many connections from this address have not logged in");
    else if (!limit_admits_up_to(s->env, LIMIT_PRELOGIN_CONNECTIONS, total_limit(s->config),
                                 s->prelogin.all.count))
        evict_oldest(s);
}

void prelogin_remove(struct connection *c)
{
    struct prelogin_table *table = &c->server->prelogin;
    struct prelogin *p = &c->prelogin;
    if (!prelogin_applies(p))
        return;
    env_timer_stop(c->server->env, &p->deadline);
    table->held_bytes -= p->held_bytes;
    set_remove(&table->all, &p->node, p->is_protected);
    set_remove(&p->host->set, &p->host_node, p->is_protected);
    stop_waiting(p);
    fill_window(p->host);
    if (p->host->set.count == 0) {
        HASH_DEL(table->hosts, p->host);
        free(p->host);
    }
    p->host = NULL;
}

void prelogin_free_slot(struct server *s)
{
    const struct prelogin_set *all = &s->prelogin.all;
    if (all->count - all->protected_count > s->overflow_max)
        evict_oldest(s);
}

/* ---- frames and memory ---- */

void prelogin_count_frame(struct connection *c)
{
    if (++c->prelogin.frames > PRELOGIN_FRAMES_MAX)
        close_early(c, PRELOGIN_EXCESS, "too many requests");
}

void prelogin_set_held_bytes(struct connection *c, size_t bytes)
{
    struct prelogin_table *table = &c->server->prelogin;
    size_t large_bytes = bytes > SMALL_BYTES ? bytes : 0;
    table->held_bytes = table->held_bytes - c->prelogin.held_bytes + large_bytes;
    c->prelogin.held_bytes = large_bytes;
    if (large_bytes > 0 && table->held_bytes > c->server->config->clients_bytes / 8)
        close_early(c, PRELOGIN_EXCESS, "the memory for large login messages is used up");
}

/* ---- the table ---- */

static double read_count(void *data)
{
    const struct prelogin_table *table = data;
    return table->all.count;
}

void prelogin_table_init(struct server *s)
{
    struct prelogin_table *table = &s->prelogin;
    list_init(&table->all.evictable);
    metrics_add_gauge(s->metrics, &table->count_metric, "flotilla_prelogin_connections",
                      "Open client connections that must still log in.", "", read_count, table);
    for (unsigned end = 0; end < PRELOGIN_ENDS; end++)
        metrics_add_counter(s->metrics, &table->end_metrics[end], "flotilla_prelogin_closed_total",
                            "Connections closed because of a limit that applies before the login.",
                            end_labels[end], &table->ends[end]);
}

void prelogin_table_close(struct server *s)
{
    ASSERT(s->prelogin.hosts == NULL && s->prelogin.held_bytes == 0);
    metrics_remove(&s->prelogin.count_metric);
    for (unsigned end = 0; end < PRELOGIN_ENDS; end++)
        metrics_remove(&s->prelogin.end_metrics[end]);
}
