/* The rounds in which a node closes the connections of librdkafka; see refresh.h. */
#include "node/frontend/kafka/refresh.h"
#include "node/frontend/kafka/cluster_view.h"
#include "node/frontend/kafka/kafka_connection.h"
#include "node/frontend/kafka/kafka_frontend.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>

enum {
    POLL_MS = 200,
    /* librdkafka sends Metadata through a connection that is still open. If all hosts closed theirs together,
     * only that to the silent node would be left. Every second host therefore waits this long. */
    TURN_MS = 750,
    /* The wait for a Produce or Fetch request. After a lost Produce request, librdkafka repeats Metadata
     * until it gets a response. Otherwise it sends one, possibly to the silent node. */
    REQUEST_WAIT_MS = 1500,
    /* At most ROUND_BURST rounds follow each other directly, and then one in each interval. */
    ROUND_INTERVAL_MS = 60000,
    ROUND_BURST = 2,
};

static void on_timer(struct env_timer *timer);

static void enter(struct refresh *refresh, enum refresh_phase phase, uint64_t for_ms)
{
    refresh->phase = phase;
    env_timer_start(refresh->server->env, &refresh->timer, for_ms * NS_PER_MS, on_timer);
}

static struct refresh *refresh_of(const struct kafka_connection *c)
{
    return &kafka_frontend(c->base.server)->refresh;
}

static bool is_silent(const struct refresh *refresh, uint32_t node_id)
{
    return view_node_is_silent(refresh->server->service, node_id, KAFKA_SILENT_LISTED_MS * NS_PER_MS);
}

/* ---- connections ---- */

static void skip_if_silent(void *data, const Flotilla__NodeRecord *node)
{
    struct refresh *refresh = data;
    if (is_silent(refresh, node->id))
        id_set_add(&refresh->handled, node->id);
}

void refresh_add(struct kafka_connection *c)
{
    struct refresh *refresh = refresh_of(c);
    if (c->refresh.is_added)
        return;
    if (list_empty(&refresh->clients)) {
        /* A round for the nodes that are silent already would close new connections, again and again. */
        id_set_close(&refresh->handled);
        view_each_node(refresh->server->service, skip_if_silent, refresh);
        enter(refresh, REFRESH_IDLE, POLL_MS);
    }
    c->refresh.is_added = true;
    list_push(&refresh->clients, &c->refresh.node);
}

void refresh_remove(struct kafka_connection *c)
{
    if (!c->refresh.is_added)
        return;
    struct refresh *refresh = refresh_of(c);
    c->refresh.is_added = false;
    list_remove(&c->refresh.node);
    if (list_empty(&refresh->clients))
        env_timer_stop(refresh->server->env, &refresh->timer);
}

void refresh_note_listing(struct kafka_connection *c)
{
    if (c->refresh.need == REFRESH_STALE)
        c->refresh.need = REFRESH_CURRENT;
}

static void end_if_stale(struct kafka_connection *c)
{
    if (c->refresh.need != REFRESH_STALE)
        return;
    /* A producer with acks=0 would not repeat a dropped request, and a share session would release its
     * records. A client that is leaving repeats nothing either. */
    if (c->produces_without_acks || !list_empty(&c->share_sessions) || connection_is_leaving(&c->base) ||
        !connection_is_open(&c->base)) {
        c->refresh.need = REFRESH_CURRENT;
        return;
    }
    refresh_of(c)->closed++;
    c->refresh.need = REFRESH_ENDING;
    c->base.ends_when_idle = true;
    if (c->base.request_count == 0)
        connection_finish(&c->base);
}

bool refresh_admits(struct kafka_connection *c, int16_t api_key)
{
    if (c->refresh.need == REFRESH_STALE && refresh_of(c)->phase == REFRESH_CLOSING &&
        (api_key == KAFKA_API_PRODUCE || api_key == KAFKA_API_FETCH))
        end_if_stale(c);
    return c->refresh.need != REFRESH_ENDING;
}

/* ---- rounds ---- */

struct survey {
    const struct refresh *refresh;
    struct id_set silent;        /* The nodes that are unlisted because they are silent. */
    uint32_t unhandled_id;       /* One of them that no round has covered, or 0. */
    struct id_set earlier_hosts; /* The working hosts with a lower id than this one. */
};

static void survey_node(void *data, const Flotilla__NodeRecord *node)
{
    struct survey *survey = data;
    const struct server *s = survey->refresh->server;
    if (is_silent(survey->refresh, node->id)) {
        id_set_add(&survey->silent, node->id);
        if (!id_set_has(&survey->refresh->handled, node->id))
            survey->unhandled_id = node->id;
    } else if (host_of_node(node->id) < host_of_node(s->config->node_id) &&
               view_node_is_alive(s->service, node->id)) {
        id_set_add(&survey->earlier_hosts, host_of_node(node->id));
    }
}

static void mark_all(struct refresh *refresh, enum refresh_need need)
{
    LIST_FOR_EACH (node, &refresh->clients) {
        struct refresh_client *client = LIST_ITEM(node, struct refresh_client, node);
        if (client->need != REFRESH_ENDING)
            client->need = need;
    }
}

/* Returns false if the limit on rounds forbids one now. */
static bool begin_round(struct refresh *refresh, const struct survey *survey)
{
    uint64_t now_ms = env_now_ms(refresh->server->env);
    if (refresh->debt_until_ms > now_ms + (ROUND_BURST - 1) * ROUND_INTERVAL_MS)
        return false;
    refresh->debt_until_ms = max_u64(refresh->debt_until_ms, now_ms) + ROUND_INTERVAL_MS;
    LOG(refresh->server->logger, LOG_INFO, "closing the connections of librdkafka because a peer is silent",
        "peer=%" PRIu32, survey->unhandled_id);
    mark_all(refresh, REFRESH_STALE);
    enter(refresh, REFRESH_WAITING, survey->earlier_hosts.count % 2 * TURN_MS);
    return true;
}

/* Returns true if a round covers the silent nodes. That includes those that follow during a round, such as
 * the other cores of a host. */
static bool advance(struct refresh *refresh, const struct survey *survey)
{
    if (survey->silent.count == 0) {
        if (refresh->phase != REFRESH_IDLE)
            mark_all(refresh, REFRESH_CURRENT);
        enter(refresh, REFRESH_IDLE, POLL_MS);
        return true;
    }
    switch (refresh->phase) {
    case REFRESH_IDLE:
        enter(refresh, REFRESH_IDLE, POLL_MS);
        return survey->unhandled_id == 0 || begin_round(refresh, survey);
    case REFRESH_WAITING:
        enter(refresh, REFRESH_CLOSING, REQUEST_WAIT_MS);
        break;
    case REFRESH_CLOSING:
        enter(refresh, REFRESH_IDLE, POLL_MS);
        LIST_FOR_EACH (node, &refresh->clients)
            end_if_stale(LIST_ITEM(node, struct kafka_connection, refresh.node));
        break;
    }
    return true;
}

static void on_timer(struct env_timer *timer)
{
    struct refresh *refresh = container_of(timer, struct refresh, timer);
    struct survey survey = {.refresh = refresh};
    view_each_node(refresh->server->service, survey_node, &survey);
    if (advance(refresh, &survey)) {
        id_set_close(&refresh->handled);
        refresh->handled = survey.silent;
    } else {
        id_set_close(&survey.silent);
    }
    id_set_close(&survey.earlier_hosts);
}

void refresh_init(struct refresh *refresh, struct server *server)
{
    *refresh = (struct refresh){.server = server};
    list_init(&refresh->clients);
}

void refresh_close(struct refresh *refresh)
{
    id_set_close(&refresh->handled);
}
