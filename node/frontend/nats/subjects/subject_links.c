/* The links to the other nodes; see subject_links.h. */
#include "node/base/assert.h"
#include "node/config/config.h"
#include "node/env/sabotage.h"
#include "node/frontend/nats/subjects/subject_links.h"
#include "node/frontend/nats/subjects/subjects_internal.h"
#include "node/service/peer_channel.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum {
    BATCH_BYTES = 64 << 10,
    /* Three limits on a peer's backlog. Interests are never dropped, so only they can reach the last. */
    BACKLOG_PAUSE_BYTES = 1 << 20,
    BACKLOG_DROP_BYTES = 64 << 20,
    BACKLOG_RESET_BYTES = BACKLOG_DROP_BYTES + INTEREST_BYTES_MAX,
    WAIT_MAX_MS = 500,
    LAG_REPORT_MS = 250, /* A report that is neither renewed nor withdrawn holds this long. */
};

enum wait_kind { WAIT_INTEREST, WAIT_SPACE, WAIT_KINDS };

struct subject_link {
    struct list node;
    struct subject_links *links;
    uint32_t node_id;
    struct interest_set interests;
    struct bytes batch; /* The items of this loop iteration. */
    struct env_task flush;
    uint64_t requested_version, synced_version; /* Of the last SYNC sent and the last SYNCED received. */
    bool is_stalled;
    struct list selection; /* Link in subject_links.selected. */
    struct bytes groups;   /* The selected queue groups. */
};

struct subject_links {
    struct service *service;
    const struct interest_set *local;
    subject_received_fn *received;
    void *data;
    struct peer_channel *channel;
    struct list all, selected;
    uint64_t version;              /* Rises with each announcement. */
    bool has_met_congestion;       /* A message has joined a long backlog since the last wait for space. */
    struct list waits[WAIT_KINDS]; /* Oldest first. */
    struct env_task check_waits;
    struct env_timer wait_timeout;
    uint64_t forwarded, dropped, stalls;
    struct metric metrics[4];
};

static struct subject_link *find_link(const struct subject_links *links, uint32_t node_id)
{
    LIST_FOR_EACH (node, &links->all)
        if (LIST_ITEM(node, struct subject_link, node)->node_id == node_id)
            return LIST_ITEM(node, struct subject_link, node);
    return NULL;
}

static size_t backlog_bytes(const struct subject_link *link)
{
    return peer_channel_backlog_bytes(link->links->channel, link->node_id);
}

/* ---- sending ---- */

static void flush(struct subject_link *link)
{
    struct slice items = slice_copy(link->batch.data, link->batch.size);
    env_task_stop(link->links->service->env, &link->flush);
    bytes_clear(&link->batch);
    if (items.size > 2 * BATCH_BYTES) {
        bytes_close(&link->batch);
        bytes_init(&link->batch);
    }
    peer_channel_send(link->links->channel, link->node_id, items);
}

static void on_flush(struct env_task *task)
{
    flush(container_of(task, struct subject_link, flush));
}

static void send_item(struct subject_link *link, const struct subject_item *item)
{
    subject_item_encode(&link->batch, item);
    if (link->batch.size >= BATCH_BYTES)
        flush(link);
    else
        env_defer(link->links->service->env, &link->flush, on_flush);
}

static void send_interest(struct subject_link *link, const struct interest *interest)
{
    bool is_full = interest->count > 0 && interest_is_full(interest);
    send_item(link, &(struct subject_item){is_full ? SUBJECT_ITEM_FULL_INTEREST : SUBJECT_ITEM_INTEREST,
                                           .interest = {interest->key, interest->count}});
}

static void request_sync(struct subject_link *link)
{
    if (link->requested_version == link->links->version)
        return;
    link->requested_version = link->links->version;
    send_item(link, &(struct subject_item){SUBJECT_ITEM_SYNC, .version = link->requested_version});
}

static void send_all_interests(struct subject_link *link)
{
    for (const struct interest *i = link->links->local->table; i != NULL; i = i->hh.next)
        send_interest(link, i);
    request_sync(link);
}

void subject_links_announce(struct subject_links *links, const struct interest *interest)
{
    links->version++;
    LIST_FOR_EACH (node, &links->all)
        send_interest(LIST_ITEM(node, struct subject_link, node), interest);
}

void subject_links_outdate(struct subject_links *links)
{
    links->version++;
}

void subject_link_report_lag(struct subject_link *link, const struct interest *interest, bool lags)
{
    send_item(link, &(struct subject_item){SUBJECT_ITEM_LAGGING_INTEREST, .interest = {interest->key, lags}});
    flush(link); /* Otherwise acknowledgements would overtake it, and admit another window of messages. */
}

void subject_link_select(struct subject_link *link, const char *group)
{
    if (list_empty(&link->selection))
        list_push(&link->links->selected, &link->selection);
    if (group[0] != '\0')
        bytes_append(&link->groups, group, strlen(group) + 1);
}

static void forward(struct subject_link *link, const struct subject_envelope *e)
{
    struct subject_links *links = link->links;
    size_t backlog = backlog_bytes(link);
    links->has_met_congestion |= backlog >= BACKLOG_PAUSE_BYTES;
    if (backlog + e->message.size + link->groups.size > BACKLOG_DROP_BYTES) {
        links->dropped++;
        return;
    }
    links->forwarded++;
    const struct subject_envelope copy = {e->address,        e->message, (const char *)link->groups.data,
                                          link->groups.size, e->queue,   e->hops};
    enum subject_item_type type = e->queue != NULL ? SUBJECT_ITEM_PUSHED_MESSAGE : SUBJECT_ITEM_MESSAGE;
    send_item(link,
              &(struct subject_item){e->hops > 0 ? SUBJECT_ITEM_REROUTED_MESSAGE : type, .envelope = copy});
}

bool subject_links_forward(struct subject_links *links, const struct subject_envelope *e)
{
    if (list_empty(&links->selected))
        return false;
    while (!list_empty(&links->selected)) {
        struct subject_link *link = LIST_ITEM(list_first(&links->selected), struct subject_link, selection);
        forward(link, e);
        bytes_clear(&link->groups);
        list_remove(&link->selection);
    }
    return true;
}

/* ---- waiting ---- */

bool subject_link_is_stalled(const struct subject_link *link)
{
    return link->is_stalled;
}

bool subject_link_is_congested(const struct subject_link *link)
{
    return link->is_stalled || backlog_bytes(link) >= BACKLOG_PAUSE_BYTES;
}

uint32_t subject_link_node_id(const struct subject_link *link)
{
    return link->node_id;
}

bool subject_link_is_sibling(const struct subject_link *link)
{
    return nodes_share_host(link->node_id, link->links->service->config->node_id);
}

/* Returns a link that keeps the wait from ending, or NULL. */
static struct subject_link *find_blocker(const struct subject_links *links, enum wait_kind kind,
                                         const struct subject_wait *wait)
{
    LIST_FOR_EACH (node, &links->all) {
        struct subject_link *link = LIST_ITEM(node, struct subject_link, node);
        bool is_behind = kind == WAIT_INTEREST ? link->synced_version < wait->version
                                               : backlog_bytes(link) >= BACKLOG_PAUSE_BYTES;
        if (is_behind && !link->is_stalled)
            return link;
    }
    return NULL;
}

static void schedule_check(struct subject_links *links);

/* Ends the waits that are over. Returns the deadline of the next one, or UINT64_MAX. */
static uint64_t end_waits(struct subject_links *links, enum wait_kind kind)
{
    while (!list_empty(&links->waits[kind])) {
        struct subject_wait *wait = LIST_ITEM(list_first(&links->waits[kind]), struct subject_wait, node);
        struct subject_link *blocker = find_blocker(links, kind, wait);
        if (blocker == NULL) {
            list_remove(&wait->node);
            wait->cb(wait);
        } else if (env_now_ns(links->service->env) >= wait->deadline_ns) {
            blocker->is_stalled = true;
            links->stalls++;
            schedule_check(links); /* The link may have blocked waits of the other kind. */
        } else {
            return wait->deadline_ns;
        }
    }
    return UINT64_MAX;
}

static void on_wait_timeout(struct env_timer *timer)
{
    schedule_check(container_of(timer, struct subject_links, wait_timeout));
}

static void on_check_waits(struct env_task *task)
{
    struct subject_links *links = container_of(task, struct subject_links, check_waits);
    struct env *env = links->service->env;
    uint64_t now_ns = env_now_ns(env);
    uint64_t interest_ns = end_waits(links, WAIT_INTEREST), space_ns = end_waits(links, WAIT_SPACE);
    uint64_t deadline_ns = interest_ns < space_ns ? interest_ns : space_ns;
    if (deadline_ns != UINT64_MAX)
        env_timer_start(env, &links->wait_timeout, deadline_ns - now_ns, on_wait_timeout);
}

static bool has_waits(const struct subject_links *links)
{
    return !list_empty(&links->waits[WAIT_INTEREST]) || !list_empty(&links->waits[WAIT_SPACE]);
}

static void schedule_check(struct subject_links *links)
{
    if (has_waits(links))
        env_defer(links->service->env, &links->check_waits, on_check_waits);
}

static bool start_wait(struct subject_links *links, enum wait_kind kind, struct subject_wait *wait)
{
    wait->version = links->version;
    if (find_blocker(links, kind, wait) == NULL)
        return false;
    wait->deadline_ns = env_now_ns(links->service->env) + WAIT_MAX_MS * NS_PER_MS;
    list_push(&links->waits[kind], &wait->node);
    schedule_check(links);
    return true;
}

bool subject_links_wait_for_interest(struct subject_links *links, struct subject_wait *wait)
{
    LIST_FOR_EACH (node, &links->all)
        request_sync(LIST_ITEM(node, struct subject_link, node));
    return start_wait(links, WAIT_INTEREST, wait);
}

bool subject_links_wait_for_space(struct subject_links *links, struct subject_wait *wait)
{
    if (!links->has_met_congestion)
        return false;
    links->has_met_congestion = false;
    return start_wait(links, WAIT_SPACE, wait);
}

/* ---- receiving ---- */

static void note_progress(struct subject_link *link)
{
    link->is_stalled = false;
    schedule_check(link->links);
}

static void on_acknowledged(void *data, uint32_t node_id)
{
    struct subject_link *link = find_link(data, node_id);
    if (link != NULL)
        note_progress(link);
}

static void set_interest(struct subject_link *link, const struct interest_key *key, uint32_t count,
                         bool is_full)
{
    struct interest *interest = interest_obtain(&link->interests, key);
    if (interest == NULL)
        return; /* A correct peer applies the same limit to itself. */
    push_interests_note_interest(subjects_of(link->links->service), interest, count < interest->count);
    interest->count = count;
    interest->full_count = is_full ? count : 0;
    if (count == 0)
        interest_remove(interest);
}

static void note_lag(struct subject_link *link, const struct interest_key *key, bool lags)
{
    struct interest *interest = interest_obtain(&link->interests, key);
    if (interest != NULL && interest->count == 0)
        interest_remove(interest);
    else if (interest != NULL)
        interest->lagging_until_ms = lags ? env_now_ms(link->links->service->env) + LAG_REPORT_MS : 0;
}

static void on_item(struct subject_link *link, const struct subject_item *item)
{
    switch (item->type) {
    case SUBJECT_ITEM_INTEREST:
    case SUBJECT_ITEM_FULL_INTEREST:
        set_interest(link, &item->interest.key, item->interest.count,
                     item->type == SUBJECT_ITEM_FULL_INTEREST);
        break;
    case SUBJECT_ITEM_LAGGING_INTEREST:
        note_lag(link, &item->interest.key, item->interest.count > 0);
        break;
    case SUBJECT_ITEM_MESSAGE:
    case SUBJECT_ITEM_PUSHED_MESSAGE:
    case SUBJECT_ITEM_REROUTED_MESSAGE:
        link->links->received(link->links->data, link, &item->envelope);
        break;
    case SUBJECT_ITEM_SYNC:
        send_item(link, &(struct subject_item){SUBJECT_ITEM_SYNCED, .version = item->version});
        break;
    case SUBJECT_ITEM_SYNCED:
        link->synced_version = item->version;
        note_progress(link);
        break;
    }
}

static void on_received(void *data, uint32_t node_id, const void *frame, size_t size)
{
    struct subject_link *link = find_link(data, node_id);
    struct subject_item item;
    struct reader r;
    if (link == NULL)
        return; /* The channel is reset when the peer becomes reachable. */
    reader_init(&r, frame, size);
    while (subject_item_decode(&r, &item))
        on_item(link, &item);
}

/* ---- life cycle ---- */

static void open_link(struct subject_links *links, uint32_t node_id)
{
    struct subject_link *link = memory_zalloc(sizeof *link);
    link->links = links;
    link->node_id = node_id;
    link->interests = (struct interest_set){
        .trie = links->local->trie, .reservations = links->local->reservations, .link = link};
    bytes_init(&link->batch);
    bytes_init(&link->groups);
    list_init(&link->selection);
    list_push(&links->all, &link->node);
    if (links->local->table != NULL && !env_sabotaged(links->service->env, SABOTAGE_INTEREST_NOT_RESENT))
        send_all_interests(link);
    else
        link->requested_version = link->synced_version = links->version;
}

static void close_link(struct subject_link *link)
{
    env_task_stop(link->links->service->env, &link->flush);
    for (const struct interest *i = link->interests.table; i != NULL; i = i->hh.next)
        push_interests_note_interest(subjects_of(link->links->service), i, true);
    interest_set_clear(&link->interests);
    bytes_close(&link->batch);
    bytes_close(&link->groups);
    list_remove(&link->node);
    free(link);
}

static void on_reset(void *data, uint32_t node_id, bool is_up)
{
    struct subject_links *links = data;
    struct subject_link *link = find_link(links, node_id);
    if (link != NULL)
        close_link(link);
    if (is_up)
        open_link(links, node_id);
    schedule_check(links);
}

static double read_peer_interests(void *data)
{
    const struct subject_links *links = data;
    double count = 0;
    LIST_FOR_EACH (node, &links->all)
        count += HASH_COUNT(LIST_ITEM(node, struct subject_link, node)->interests.table);
    return count;
}

static void add_metrics(struct subject_links *links, struct metrics *m)
{
    metrics_add_counter(m, &links->metrics[0], "flotilla_subject_forwarded_total",
                        "Copies of subject messages sent to other nodes.", "", &links->forwarded);
    metrics_add_counter(m, &links->metrics[1], "flotilla_subject_dropped_total",
                        "Copies of subject messages dropped because the buffer for a node was full.", "",
                        &links->dropped);
    metrics_add_counter(m, &links->metrics[2], "flotilla_subject_peer_stalls_total",
                        "Times that clients of subjects stopped waiting for a slow node.", "",
                        &links->stalls);
    metrics_add_gauge(m, &links->metrics[3], "flotilla_subject_peer_interests",
                      "Distinct subscriptions that the other nodes have announced.", "", read_peer_interests,
                      links);
}

struct subject_links *subject_links_create(struct service *s, const struct interest_set *local,
                                           subject_received_fn *received, void *data)
{
    struct subject_links *links = memory_alloc(sizeof *links);
    *links = (struct subject_links){.service = s, .local = local, .received = received, .data = data};
    list_init(&links->all);
    list_init(&links->selected);
    for (unsigned kind = 0; kind < WAIT_KINDS; kind++)
        list_init(&links->waits[kind]);
    const struct peer_channel_options options = {.type = FRAME_PEER_SUBJECTS,
                                                 .backlog_bytes_max = BACKLOG_RESET_BYTES,
                                                 .data = links,
                                                 .received = on_received,
                                                 .reset = on_reset,
                                                 .acknowledged = on_acknowledged};
    links->channel = peer_channel_create(s, &options);
    add_metrics(links, s->metrics);
    return links;
}

void subject_links_destroy(struct subject_links *links)
{
    struct env *env = links->service->env;
    ASSERT(!has_waits(links));
    peer_channel_destroy(links->channel);
    while (!list_empty(&links->all))
        close_link(LIST_ITEM(list_first(&links->all), struct subject_link, node));
    env_timer_stop(env, &links->wait_timeout);
    env_task_stop(env, &links->check_waits);
    for (size_t i = 0; i < sizeof links->metrics / sizeof links->metrics[0]; i++)
        metrics_remove(&links->metrics[i]);
    free(links);
}
