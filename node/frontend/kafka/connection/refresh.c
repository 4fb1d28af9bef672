/* The rounds in which a node closes the connections of librdkafka; see refresh.h. */
#include "node/frontend/kafka/connection/refresh.h"
#include "node/base/assert.h"
#include "node/env/sabotage.h"
#include "node/frontend/kafka/connection/kafka_connection.h"
#include "node/frontend/kafka/connection/kafka_frontend.h"
#include "node/service/metadata_view.h"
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
    /* The default of socket.timeout.ms, after which the library has left the silent node by itself. */
    STALE_MS = 60000,
    /* At most ROUND_BURST rounds follow each other directly, and then one in each interval. */
    ROUND_INTERVAL_MS = 60000,
    ROUND_BURST = 2,
};

enum { ROUND_IDLE, ROUND_WAITING, ROUND_CLOSING };

static const struct sm_state round_states[] = {
    [ROUND_IDLE] = {"idle", SM_BIT(ROUND_IDLE) | SM_BIT(ROUND_WAITING)},
    [ROUND_WAITING] = {"waiting", SM_BIT(ROUND_IDLE) | SM_BIT(ROUND_CLOSING)},
    [ROUND_CLOSING] = {"closing", SM_BIT(ROUND_IDLE)},
};

static void check_round(const struct state_machine *m)
{
    const struct refresh *refresh = container_of(m, struct refresh, round);
    ASSERT(env_timer_running(&refresh->timer) == !list_empty(&refresh->clients));
    ASSERT(sm_is(m, ROUND_IDLE) || !list_empty(&refresh->clients));
}

static const struct sm_type round_type = SM_TYPE("refresh round", round_states, check_round);

/* A stale client may still have a silent node in its list of brokers. */
enum { CLIENT_ABSENT, CLIENT_CURRENT, CLIENT_STALE, CLIENT_ENDING };

static const struct sm_state client_states[] = {
    [CLIENT_ABSENT] = {"absent", SM_BIT(CLIENT_CURRENT)},
    [CLIENT_CURRENT] = {"current", SM_BIT(CLIENT_ABSENT) | SM_BIT(CLIENT_STALE)},
    [CLIENT_STALE] = {"stale", SM_BIT(CLIENT_ABSENT) | SM_BIT(CLIENT_CURRENT) | SM_BIT(CLIENT_ENDING)},
    [CLIENT_ENDING] = {"ending", SM_BIT(CLIENT_ABSENT)},
};

static void check_client(const struct state_machine *m)
{
    const struct kafka_connection *c = container_of(m, struct kafka_connection, refresh.life);
    ASSERT(sm_is(m, CLIENT_ABSENT) == list_empty(&c->refresh.node));
    ASSERT(!sm_is(m, CLIENT_ENDING) || (c->base.ends_when_idle && !c->produces_without_acks));
}

static const struct sm_type client_type = SM_TYPE("refresh client", client_states, check_client);

static void on_timer(struct env_timer *timer);

static void enter(struct refresh *refresh, unsigned state, uint64_t for_ms)
{
    env_timer_start(refresh->server->env, &refresh->timer, for_ms * NS_PER_MS, on_timer);
    sm_move(&refresh->round, state);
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
    if (!sm_is(&c->refresh.life, CLIENT_ABSENT))
        return;
    bool is_first = list_empty(&refresh->clients);
    list_push(&refresh->clients, &c->refresh.node);
    sm_init(&c->refresh.life, &client_type);
    sm_move(&c->refresh.life, CLIENT_CURRENT);
    if (is_first) {
        /* A round for the nodes that are silent already would close new connections, again and again. */
        id_set_close(&refresh->handled);
        view_each_node(refresh->server->service, skip_if_silent, refresh);
        enter(refresh, ROUND_IDLE, POLL_MS);
    }
}

void refresh_remove(struct kafka_connection *c)
{
    if (sm_is(&c->refresh.life, CLIENT_ABSENT))
        return;
    struct refresh *refresh = refresh_of(c);
    list_remove(&c->refresh.node);
    sm_move(&c->refresh.life, CLIENT_ABSENT);
    if (list_empty(&refresh->clients)) {
        env_timer_stop(refresh->server->env, &refresh->timer);
        sm_move(&refresh->round, ROUND_IDLE);
    }
}

void refresh_note_listing(struct kafka_connection *c)
{
    if (sm_is(&c->refresh.life, CLIENT_STALE))
        sm_move(&c->refresh.life, CLIENT_CURRENT);
}

static void end_if_stale(struct kafka_connection *c)
{
    if (!sm_is(&c->refresh.life, CLIENT_STALE))
        return;
    /* A producer with acks=0 would not repeat a dropped request, and a share session would release its
     * records. A client that is leaving repeats nothing either. */
    if (c->produces_without_acks || !list_empty(&c->share_sessions) || connection_is_leaving(&c->base) ||
        !connection_is_open(&c->base) || env_now_ms(c->base.server->env) >= refresh_of(c)->stale_until_ms) {
        sm_move(&c->refresh.life, CLIENT_CURRENT);
        return;
    }
    refresh_of(c)->closed++;
    c->base.ends_when_idle = true;
    sm_move(&c->refresh.life, CLIENT_ENDING);
    if (c->base.request_count == 0)
        connection_finish(&c->base);
}

/* librdkafka sends Metadata through the connection on which it has last sent, and does not reopen an idle
 * one. For a producer, that may be the connection to the silent node. Closing is the only chance of one that
 * is blocked, but the hosts with the second turn keep their connections for its next Produce request. A
 * producer whose last request was Metadata asks here again. */
static void end_if_idle(struct kafka_connection *c)
{
    if (!c->refresh.has_produced ||
        (refresh_of(c)->has_first_turn && c->refresh.last_api_key != KAFKA_API_METADATA))
        end_if_stale(c);
}

bool refresh_admits(struct kafka_connection *c, int16_t api_key)
{
    c->refresh.last_api_key = api_key;
    c->refresh.has_produced |= api_key == KAFKA_API_PRODUCE;
    if ((api_key == KAFKA_API_PRODUCE || api_key == KAFKA_API_FETCH) &&
        !sm_is(&refresh_of(c)->round, ROUND_WAITING))
        end_if_stale(c);
    return !sm_is(&c->refresh.life, CLIENT_ENDING);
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

static void move_clients(struct refresh *refresh, unsigned from, unsigned to)
{
    LIST_FOR_EACH (node, &refresh->clients) {
        struct refresh_client *client = LIST_ITEM(node, struct refresh_client, node);
        if (sm_is(&client->life, from))
            sm_move(&client->life, to);
    }
}

/* Returns false if the limit on rounds forbids one now. */
static bool begin_round(struct refresh *refresh, const struct survey *survey)
{
    struct env *env = refresh->server->env;
    uint64_t now_ms = env_now_ms(env);
    if (refresh->debt_until_ms > now_ms + (ROUND_BURST - 1) * ROUND_INTERVAL_MS &&
        !env_sabotaged(env, SABOTAGE_REFRESH_UNLIMITED))
        return false;
    refresh->debt_until_ms = max_u64(refresh->debt_until_ms, now_ms) + ROUND_INTERVAL_MS;
    LOG(refresh->server->logger, LOG_INFO, "closing the connections of librdkafka because a peer is silent",
        "peer=%" PRIu32, survey->unhandled_id);
    if (!env_sabotaged(env, SABOTAGE_REFRESH_OMITTED))
        move_clients(refresh, CLIENT_CURRENT, CLIENT_STALE);
    refresh->stale_until_ms = now_ms + STALE_MS;
    refresh->has_first_turn = survey->earlier_hosts.count % 2 == 0;
    enter(refresh, ROUND_WAITING, refresh->has_first_turn ? 0 : TURN_MS);
    return true;
}

/* Returns true if a round covers the silent nodes. That includes those that follow during a round, such as
 * the other cores of a host. */
static bool advance(struct refresh *refresh, const struct survey *survey)
{
    if (survey->silent.count == 0) {
        if (refresh->handled.count > 0)
            move_clients(refresh, CLIENT_STALE, CLIENT_CURRENT);
        enter(refresh, ROUND_IDLE, POLL_MS);
        return true;
    }
    switch (refresh->round.state) {
    case ROUND_IDLE:
        enter(refresh, ROUND_IDLE, POLL_MS);
        return survey->unhandled_id == 0 || begin_round(refresh, survey);
    case ROUND_WAITING:
        enter(refresh, ROUND_CLOSING, REQUEST_WAIT_MS);
        break;
    case ROUND_CLOSING:
        enter(refresh, ROUND_IDLE, POLL_MS);
        LIST_FOR_EACH (node, &refresh->clients)
            end_if_idle(LIST_ITEM(node, struct kafka_connection, refresh.node));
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
    sm_init(&refresh->round, &round_type);
}

void refresh_close(struct refresh *refresh)
{
    id_set_close(&refresh->handled);
}
