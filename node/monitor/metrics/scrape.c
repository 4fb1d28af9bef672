/* Collects the metrics of a host's cores; see scrape.h. */
#include "node/config/config.h"
#include "node/monitor/metrics/metric_merge.h"
#include "node/monitor/metrics/scrape.h"
#include "node/rpc/rpc.h"
#include "node/service/siblings.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum {
    CORE_TIMEOUT_MS = 3000,
    /* A scrape may wait for the end of one collection and then for its own. Prometheus waits for 10 s. */
    HOST_TIMEOUT_MS = 2 * CORE_TIMEOUT_MS + 2000,
    STEPS_PER_ITERATION = 10,
};

/* A request for a page. */
struct scrape {
    struct list node;
    scrape_cb cb;
    void *data;
};

/* The printing of this core's own page, over several loop iterations. */
struct printing {
    struct scrape scrape;
    struct env *env;
    struct env_timer timer;
    struct metrics_printer printer;
    struct bytes page;
};

struct scrapes {
    struct service *service;
    struct list printings;
    struct list waiting, served; /* The scrapes of the next and of the current collection. */
    bool is_collecting, has_collected;
    unsigned pending; /* Of this core's page and the responses of the others. */
    void (*stopped)(void *data);
    void *stopped_data;

    /* The worker owns the remaining fields while `is_merging`. The loop keeps the references. */
    bool is_merging;
    struct env_work job;
    struct metric_merge table;
    struct slice pages[HOST_CORES_MAX];
    uint64_t updated, members, previous_members; /* Each has one bit per core. */
    struct bytes result;
};

static void end_scrapes(struct list *scrapes, int status, const struct bytes *page)
{
    while (!list_empty(scrapes)) {
        struct scrape *scrape = LIST_ITEM(list_first(scrapes), struct scrape, node);
        list_remove(&scrape->node);
        scrape->cb(scrape->data, status, page->data, page->size);
        free(scrape);
    }
}

/* ---- this core's page ---- */

static void end_printing(struct printing *p, int status)
{
    env_timer_stop(p->env, &p->timer);
    metrics_print_stop(&p->printer);
    list_remove(&p->scrape.node);
    p->scrape.cb(p->scrape.data, status, p->page.data, p->page.size);
    bytes_close(&p->page);
    free(p);
}

static void continue_printing(struct env_timer *timer)
{
    struct printing *p = container_of(timer, struct printing, timer);
    for (unsigned step = 0; step < STEPS_PER_ITERATION; step++) {
        if (!metrics_print_some(&p->printer, &p->page)) {
            end_printing(p, 0);
            return;
        }
    }
    env_timer_start(p->env, timer, NS_PER_MS, continue_printing);
}

static void print_own_page(struct scrapes *h, scrape_cb cb, void *data)
{
    struct printing *p = memory_zalloc(sizeof(*p));
    p->scrape = (struct scrape){.cb = cb, .data = data};
    p->env = h->service->env;
    list_push(&h->printings, &p->scrape.node);
    metrics_print_start(h->service->metrics, &p->printer);
    continue_printing(&p->timer);
}

/* ---- the collection on core 0 ---- */

static void collect(struct scrapes *h);

static void release_pages(struct scrapes *h)
{
    for (unsigned core = 0; core < HOST_CORES_MAX; core++)
        slice_unref(&h->pages[core]);
}

static void finish_stop(struct scrapes *h)
{
    void (*stopped)(void *data) = h->stopped;
    void *data = h->stopped_data;
    release_pages(h);
    metric_merge_close(&h->table);
    free(h);
    stopped(data);
}

static void merge(struct env_work *job)
{
    struct scrapes *h = container_of(job, struct scrapes, job);
    uint64_t changed = h->updated | (h->previous_members & ~h->members);
    for (uint32_t core = 0; core < HOST_CORES_MAX; core++)
        if (changed >> core & 1)
            metric_merge_update(&h->table, core, (const char *)h->pages[core].data, h->pages[core].size);
    bytes_init(&h->result);
    metric_merge_print(&h->table, &h->result);
}

static void on_merged(struct env_work *job)
{
    struct scrapes *h = container_of(job, struct scrapes, job);
    h->is_merging = false;
    release_pages(h);
    end_scrapes(&h->served, 0, &h->result);
    bytes_close(&h->result);
    h->is_collecting = false;
    if (h->stopped != NULL)
        finish_stop(h);
    else
        collect(h);
}

static void merge_if_complete(struct scrapes *h)
{
    if (--h->pending > 0 || h->stopped != NULL)
        return;
    h->is_merging = true;
    env_work(h->service->env, &h->job, merge, on_merged);
}

static void on_own_page(void *data, int status, const void *page, size_t size)
{
    struct scrapes *h = data;
    if (status == 0 && size > 0) {
        h->pages[0] = slice_copy(page, size);
        h->updated |= 1;
    }
    merge_if_complete(h);
}

static void on_other_pages(void *data, const struct sibling_result *results, size_t count)
{
    struct scrapes *h = data;
    for (size_t i = 0; i < count; i++) {
        if (results[i].status != 0 || results[i].payload.size == 0)
            continue;
        h->pages[results[i].core] = slice_ref(results[i].payload);
        h->updated |= UINT64_C(1) << results[i].core;
    }
    merge_if_complete(h);
}

static void collect(struct scrapes *h)
{
    Flotilla__Monitor__SiblingRequest request = FLOTILLA__MONITOR__SIBLING_REQUEST__INIT;
    if (h->is_collecting || list_empty(&h->waiting))
        return;
    while (!list_empty(&h->waiting)) {
        struct list *node = list_first(&h->waiting);
        list_remove(node);
        list_push(&h->served, node);
    }
    h->is_collecting = h->has_collected = true;
    h->pending = 2;
    h->updated = 0;
    h->previous_members = h->members;
    h->members = siblings_cores(h->service);
    request.kind = FLOTILLA__MONITOR__SIBLING_REQUEST__KIND__CORE_METRICS;
    siblings_ask(h->service, h->members, &request, CORE_TIMEOUT_MS, on_other_pages, h);
    print_own_page(h, on_own_page, h);
}

/* ---- scrapes ---- */

/* After the other cores have left, the table still has what they counted. */
bool scrape_is_merged(const struct scrapes *h)
{
    return h != NULL && (core_of_node(h->service->config->node_id) != 0 || h->has_collected ||
                         siblings_cores(h->service) != 0);
}

static void on_host_page(void *data, const struct sibling_result *results, size_t count)
{
    struct scrape *scrape = data;
    (void)count;
    scrape->cb(scrape->data, results->status, results->payload.data, results->payload.size);
    free(scrape);
}

void scrape_host(struct scrapes *h, scrape_cb cb, void *data)
{
    Flotilla__Monitor__SiblingRequest request = FLOTILLA__MONITOR__SIBLING_REQUEST__INIT;
    if (!scrape_is_merged(h)) {
        print_own_page(h, cb, data);
        return;
    }
    struct scrape *scrape = memory_alloc(sizeof(*scrape));
    *scrape = (struct scrape){.cb = cb, .data = data};
    if (core_of_node(h->service->config->node_id) == 0) {
        list_push(&h->waiting, &scrape->node);
        collect(h);
    } else {
        request.kind = FLOTILLA__MONITOR__SIBLING_REQUEST__KIND__HOST_METRICS;
        siblings_ask(h->service, 1, &request, HOST_TIMEOUT_MS, on_host_page, scrape);
    }
}

static void respond_to_core(void *call, int status, const void *page, size_t size)
{
    struct slice payload = status == 0 && size > 0 ? slice_copy(page, size) : slice_none();
    rpc_respond(call, status, &(struct rpc_body){.payload = &payload, .payload_count = payload.size > 0});
}

void scrape_serve(struct scrapes *h, struct rpc_call *call, bool is_for_host)
{
    if (is_for_host)
        scrape_host(h, respond_to_core, call);
    else
        print_own_page(h, respond_to_core, call);
}

/* ---- life cycle ---- */

struct scrapes *scrapes_start(struct service *s)
{
    struct scrapes *h = memory_zalloc(sizeof(*h));
    h->service = s;
    list_init(&h->printings);
    list_init(&h->waiting);
    list_init(&h->served);
    return h;
}

void scrapes_stop(struct scrapes *h, void (*stopped)(void *data), void *data)
{
    h->stopped = stopped;
    h->stopped_data = data;
    while (!list_empty(&h->printings))
        end_printing(LIST_ITEM(list_first(&h->printings), struct printing, scrape.node), ERR_SHUTTING_DOWN);
    end_scrapes(&h->waiting, ERR_SHUTTING_DOWN, &(struct bytes){0});
    end_scrapes(&h->served, ERR_SHUTTING_DOWN, &(struct bytes){0});
    if (!h->is_merging)
        finish_stop(h);
}
