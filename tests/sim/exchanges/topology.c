#include "tests/sim/exchanges/topology.h"
#include "node/base/assert.h"
#include "proto/queue/binding_filter.h"
#include <stdio.h>

const char *const topology_queue_names[TOPOLOGY_QUEUES] = {"x-expiring", "x-failing", "x-left",     "x-right",
                                                           "x-purged",   "x-full",    "x-declining"};
const char *const topology_keys[TOPOLOGY_KEYS] = {"a", "a.x", "a.x.y", "b.x"};
const char *const topology_colors[TOPOLOGY_COLORS] = {NULL, "red", "blue"};

/* ---- the kinds of bindings ---- */

/* A message has one bit of each group. */
enum {
    A = 1 << 0,
    A_X = 1 << 1,
    A_X_Y = 1 << 2,
    B_X = 1 << 3,
    PALE = 1 << TOPOLOGY_KEYS,
    RED = PALE << 1,
    BLUE = PALE << 2,
    ALIVE = PALE << TOPOLOGY_COLORS,
    REJECTED = ALIVE << DEATH_REJECTED,
    EXPIRED = ALIVE << DEATH_EXPIRED,
    EXHAUSTED = ALIVE << DEATH_DELIVERY_LIMIT,
};

/* It matches the messages that have all bits of `all`, and one of `any` unless that is 0. */
struct binding_kind {
    enum exchange_type type;
    const char *key;
    unsigned all, any;
    struct record_header arguments[3];
};

#define ARGUMENT(name, value)                                                                                \
    {                                                                                                        \
        name, sizeof name - 1, (const unsigned char *)value, sizeof value - 1                                \
    }
#define MATCH(mode)          ARGUMENT("x-match", mode)
#define COLOR(color)         ARGUMENT("color", color)
#define REASON(reason)       ARGUMENT("x-first-death-reason", reason)
#define COLOR_TERM(operator) ARGUMENT(BINDING_SELECTOR, "{'" operator"',{ident,<<\"color\">>},<<\"red\">>}.")
#define RAW                  ARGUMENT("RawMessageDelivery", "true")

static const struct binding_kind kinds[] = {
    {EXCHANGE_FANOUT, .key = ""},
    {EXCHANGE_FANOUT, .key = "ignored"},
    {EXCHANGE_FANOUT, "", RED, 0, {ARGUMENT(BINDING_FILTER, "color = 'red'")}},
    {EXCHANGE_DIRECT, "a", .all = A},
    {EXCHANGE_DIRECT, "a.x", .all = A_X},
    {EXCHANGE_DIRECT, "b.x", .all = B_X},
    {EXCHANGE_TOPIC, .key = "#"},
    {EXCHANGE_TOPIC, "a.#", .any = A | A_X | A_X_Y},
    {EXCHANGE_TOPIC, "*.x", .any = A_X | B_X},
    {EXCHANGE_TOPIC, "a.*.y", .all = A_X_Y},
    {EXCHANGE_HEADERS, "", BLUE, 0, {COLOR("blue")}},
    {EXCHANGE_HEADERS, "", RED, 0, {MATCH("all"), COLOR("red"), REASON("maxlen")}},
    {EXCHANGE_HEADERS, "", EXPIRED, 0, {MATCH("all-with-x"), REASON("expired")}},
    {EXCHANGE_HEADERS, "", REJECTED, 0, {MATCH("all-with-x"), REASON("rejected")}},
    {EXCHANGE_HEADERS, "", EXPIRED | RED, 0, {MATCH("all-with-x"), REASON("expired"), COLOR("red")}},
    {EXCHANGE_HEADERS,
     "",
     0,
     EXHAUSTED | BLUE,
     {MATCH("any-with-x"), REASON("delivery_limit"), COLOR("blue")}},
    {EXCHANGE_SELECTOR, "", RED, 0, {COLOR_TERM("=")}},
    {EXCHANGE_SELECTOR, "", BLUE, 0, {COLOR_TERM("<>")}},
    {EXCHANGE_CONSISTENT_HASH, .key = "1"},
    {EXCHANGE_CONSISTENT_HASH, .key = "2"},
    {EXCHANGE_NOTIFICATION, "", 0, 0, {RAW}},
    {EXCHANGE_NOTIFICATION, "", RED, 0, {RAW, ARGUMENT("FilterPolicy", "{\"color\":[\"red\"]}")}},
    {EXCHANGE_NOTIFICATION, "", 0, 0, {ARGUMENT("RawMessageDelivery", "false")}},
};

struct binding_meta topology_binding(const struct topology *t, unsigned index)
{
    const struct topology_binding *b = &t->bindings[index];
    struct binding_meta meta = {t->exchanges[b->source].name,
                                b->to_exchange ? t->exchanges[b->destination].name
                                               : topology_queue_names[b->destination],
                                b->to_exchange, b->kind->key, .arguments = b->kind->arguments};
    while (meta.argument_count < 3 && meta.arguments[meta.argument_count].key != NULL)
        meta.argument_count++;
    return meta;
}

/* ---- drawing ---- */

static unsigned draw(struct sim *sim, unsigned limit)
{
    return (unsigned)sim_random(sim, limit);
}

static const struct binding_kind *draw_kind(struct sim *sim, enum exchange_type type)
{
    const struct binding_kind *chosen = NULL;
    for (unsigned i = 0, seen = 0; i < sizeof kinds / sizeof kinds[0]; i++)
        if (kinds[i].type == type && draw(sim, ++seen) == 0)
            chosen = &kinds[i];
    ASSERT(chosen != NULL); /* A new type of exchange needs rows in `kinds`. */
    return chosen;
}

static void add_binding(struct topology *t, struct sim *sim, unsigned source, unsigned destination,
                        bool to_exchange)
{
    ASSERT(t->binding_count < TOPOLOGY_BINDINGS_MAX);
    t->bindings[t->binding_count++] = (struct topology_binding){source, destination, to_exchange,
                                                                draw_kind(sim, t->exchanges[source].type)};
}

static void add_exchange(struct topology *t, const char *name, enum exchange_type type, bool is_delayed)
{
    ASSERT(t->exchange_count < TOPOLOGY_EXCHANGES_MAX);
    struct topology_exchange *e = &t->exchanges[t->exchange_count++];
    *e = (struct topology_exchange){.type = type, is_delayed, TOPOLOGY_NONE};
    snprintf(e->name, sizeof e->name, "to-%s", name);
}

static unsigned draw_other(const struct topology *t, struct sim *sim, unsigned exchange)
{
    return (exchange + 1 + draw(sim, t->router_count - 1)) % t->router_count;
}

/* The bindings between exchanges may form cycles. */
static void draw_bindings(struct topology *t, struct sim *sim, unsigned index)
{
    struct topology_exchange *e = &t->exchanges[index];
    const bool is_hash = e->type == EXCHANGE_CONSISTENT_HASH, is_topic = e->type == EXCHANGE_NOTIFICATION;
    for (unsigned q = TOPOLOGY_SOURCES; q < TOPOLOGY_QUEUES; q++) {
        const bool is_certain = e->is_delayed                ? q == TARGET_PURGED
                                : e->type == EXCHANGE_FANOUT ? q == TARGET_FULL
                                                             : false;
        if (is_hash ? q <= TARGET_RIGHT : is_certain || draw(sim, 5) < 2)
            add_binding(t, sim, index, q, false);
    }
    if (is_hash || is_topic)
        return;
    for (unsigned left = draw(sim, 3); left > 0; left--)
        add_binding(t, sim, index, draw_other(t, sim, index), true);
    if (!e->is_delayed && draw(sim, 2) == 0)
        e->alternate = (int)draw_other(t, sim, index);
}

void topology_draw(struct topology *t, struct sim *sim)
{
    *t = (struct topology){.decline_rule = (enum decline_rule)draw(sim, DECLINE_RULES)};
    for (enum exchange_type type = EXCHANGE_DIRECT; exchange_type_name(type) != NULL; type++)
        add_exchange(t, exchange_type_name(type), type, false);
    /* The checkers learn the choices of only one hash exchange. */
    const enum exchange_type delayed = t->exchanges[draw(sim, t->exchange_count)].type;
    add_exchange(t, "later", delayed == EXCHANGE_CONSISTENT_HASH ? EXCHANGE_FANOUT : delayed, true);
    t->router_count = t->exchange_count;
    for (unsigned i = 0; i < t->router_count; i++)
        draw_bindings(t, sim, i);
    for (unsigned s = 0; s < TOPOLOGY_SOURCES; s++) {
        struct topology_source *source = &t->sources[s];
        source->exchange =
            draw(sim, 4) == 0 ? EXCHANGE_HEADERS - EXCHANGE_DIRECT : draw(sim, t->router_count);
        source->key = draw(sim, 4) == 0 ? (int)draw(sim, TOPOLOGY_KEYS) : TOPOLOGY_NONE;
        source->reason = s == SOURCE_EXPIRING ? DEATH_EXPIRED
                         : draw(sim, 2) == 0  ? DEATH_REJECTED
                                              : DEATH_DELIVERY_LIMIT;
        t->bindings[t->binding_count++] = (struct topology_binding){t->exchange_count, s, false, &kinds[0]};
        add_exchange(t, topology_queue_names[s], EXCHANGE_FANOUT, false);
    }
    t->sources[SOURCE_EXPIRING].drops_unroutable = true;
    t->sources[SOURCE_FAILING].drops_unroutable = draw(sim, 4) == 0;
    t->rescue_exchange = t->exchange_count;
    add_exchange(t, "rescue", EXCHANGE_FANOUT, false);
}

/* ---- routing ---- */

struct walk {
    const struct topology *topology;
    const struct shape *shape;
    unsigned key, properties;
    struct modeled_route *route;
    unsigned entered[2], reached[2]; /* Exchanges and queues, before and after a delay. */
    unsigned bound, subscribed, wrapped;
    unsigned repeated; /* These queues could get a second copy, because each subscription has its own. */
};

static void reach(struct walk *w, const struct topology_binding *b, bool is_delayed)
{
    const unsigned bit = 1u << b->destination;
    w->reached[is_delayed] |= bit;
    w->repeated |= bit & (b->kind->type == EXCHANGE_NOTIFICATION ? w->subscribed | w->bound : w->subscribed);
    *(b->kind->type == EXCHANGE_NOTIFICATION ? &w->subscribed : &w->bound) |= bit;
    if (b->kind->type == EXCHANGE_NOTIFICATION && b->kind->arguments[0].value[0] == 'f')
        w->wrapped |= bit;
    if (b->kind->type == EXCHANGE_CONSISTENT_HASH)
        w->route->hashed_key = (int)w->key;
    else
        w->route->targets |= bit;
}

static void enter(struct walk *w, unsigned exchange, bool is_delayed)
{
    const struct topology *t = w->topology;
    is_delayed |= t->exchanges[exchange].is_delayed && w->shape->delay_ms > 0;
    if ((w->entered[is_delayed] >> exchange & 1) != 0)
        return;
    w->entered[is_delayed] |= 1u << exchange;
    bool has_match = false;
    for (const struct topology_binding *b = t->bindings; b < t->bindings + t->binding_count; b++) {
        const struct binding_kind *k = b->kind;
        if (b->source != exchange || (w->properties & k->all) != k->all ||
            (k->any != 0 && (w->properties & k->any) == 0))
            continue;
        has_match = true;
        w->route->matched |= 1u << exchange;
        w->route->uses_reason |= (w->properties & (k->all | k->any)) >= ALIVE;
        if (b->to_exchange)
            enter(w, b->destination, is_delayed);
        else
            reach(w, b, is_delayed);
    }
    if (!has_match && t->exchanges[exchange].alternate != TOPOLOGY_NONE) {
        w->route->uses_alternate = true;
        enter(w, (unsigned)t->exchanges[exchange].alternate, is_delayed);
    }
}

/* Returns false for a message that topology_draw_message avoids. */
static bool find_route(const struct topology *t, int source, const struct shape *shape,
                       struct modeled_route *route)
{
    const struct topology_source *s = source != TOPOLOGY_NONE ? &t->sources[source] : NULL;
    struct walk w = {t, shape, s != NULL && s->key != TOPOLOGY_NONE ? (unsigned)s->key : shape->key,
                     .route = route};
    w.properties =
        1u << w.key | (unsigned)PALE << shape->color | (unsigned)ALIVE << (s != NULL ? s->reason : 0);
    *route = (struct modeled_route){source, .hashed_key = TOPOLOGY_NONE};
    enter(&w, s != NULL ? s->exchange : shape->exchange, false);
    route->delayed = w.reached[true] & ~w.reached[false];

    const unsigned declining = 1u << TARGET_DECLINING, reached = w.reached[false] | w.reached[true];
    const bool is_large = shape->is_large || (w.wrapped & declining) != 0; /* An envelope is large. */
    if (t->decline_rule == DECLINES_LARGE ? is_large : t->decline_rule == DECLINES_ALL || s != NULL)
        route->declined = reached & declining;
    route->is_unroutable = s != NULL && reached == 0;
    route->is_held = s != NULL && reached != 0 && reached == route->declined;
    if (route->is_held)
        route->declined = 0;
    route->targets &= ~route->declined;
    return w.repeated == 0 &&
           (route->hashed_key == TOPOLOGY_NONE || (w.reached[false] & w.reached[true]) == 0);
}

bool topology_draw_message(const struct topology *t, struct sim *sim, int source, struct shape *shape,
                           struct modeled_route *route)
{
    enum { ATTEMPTS = 8, DELAY_MIN_MS = 500, DELAY_SPREAD_MS = 1500 };
    for (unsigned i = 0; i < ATTEMPTS; i++) {
        shape->exchange =
            source != TOPOLOGY_NONE ? t->router_count + (unsigned)source : draw(sim, t->router_count);
        shape->key = draw(sim, TOPOLOGY_KEYS);
        shape->color = draw(sim, TOPOLOGY_COLORS);
        shape->is_large = draw(sim, 3) == 0;
        shape->delay_ms = draw(sim, 2) == 0 ? DELAY_MIN_MS + draw(sim, DELAY_SPREAD_MS) : 0;
        if (find_route(t, source, shape, route))
            return true;
    }
    return false;
}
