/* The graph of what flows from exchanges and topics to queues and groups. */
#include "node/api/operations/figures.h"
#include "node/api/operations/history.h"
#include "node/api/operations/queues.h"
#include "node/api/values.h"
#include "node/service/groups/positions.h"
#include "node/service/metadata_view.h"
#include "node/service/queues/definitions/policies.h"
#include <string.h>

enum { EDGES_MAX = 2000 };

struct graph {
    struct api_call *call;
    json_t *edges;
    bool is_truncated;
};

struct vertex {
    const char *kind, *name;
};
#define VERTEX(kind, name) ((struct vertex){kind, name})

static bool reserve_edge(struct graph *g)
{
    bool is_full = json_array_size(g->edges) == EDGES_MAX;
    g->is_truncated |= is_full;
    return !is_full;
}

/* `label` may be NULL. */
static void add_edge(struct graph *g, const char *kind, struct vertex from, struct vertex to,
                     const char *label)
{
    if (reserve_edge(g))
        json_array_append_new(g->edges, json_pack("{ss so ss so ss so}", "from_kind", from.kind, "from",
                                                  value_of_text(from.name), "to_kind", to.kind, "to",
                                                  value_of_text(to.name), "kind", kind, "label",
                                                  value_of_text(label != NULL ? label : "")));
}

static void respond(struct graph *g)
{
    api_respond(g->call, json_pack("{so sb}", "edges", g->edges, "truncated", g->is_truncated));
}

/* ---- on a coordinator ---- */

static void add_reader(void *g, const char *group, const struct topic_meta *topic)
{
    add_edge(g, "group", VERTEX("topic", topic->name), VERTEX("group", group), NULL);
}

static void list_readers(struct api_call *call)
{
    struct graph g = {call, json_array(), false};
    if (!group_list_readers(call->session, add_reader, &g))
        g.is_truncated = true;
    respond(&g);
}

/* ---- definitions. An edge needs the right to describe both of its ends. ---- */

static bool shows_exchange(const struct graph *g, const char *name)
{
    return name != NULL && view_exchange(g->call->session, api_vhost(g->call), name) != NULL;
}

static void add_binding(void *g, const struct binding_meta *b)
{
    add_edge(g, "binding", VERTEX("exchange", b->source),
             VERTEX(b->to_exchange ? "exchange" : "queue", b->destination), b->routing_key);
}

static void add_exchange(void *g, const struct exchange_meta *e)
{
    if (shows_exchange(g, view_alternate(e)))
        add_edge(g, "alternate", VERTEX("exchange", e->name), VERTEX("exchange", view_alternate(e)), NULL);
}

static void add_queue(void *data, const struct queue_meta *q)
{
    struct graph *g = data;
    const struct queue_settings *s = &q->settings;
    const struct vertex queue = {"queue", q->name};
    const struct queue_meta *dead;
    char name[QUEUE_NAME_MAX + 1];
    if (q->storage == QUEUE_ATTACHED && view_visible_topic_by_id(g->call->session, q->topic_id) != NULL)
        add_edge(g, "attached", VERTEX("topic", s->topic), queue, s->filter);
    if (queue_dead_letter_target(q, name) && view_queue_by_name(g->call->session, q->vhost, name, &dead) &&
        dead != NULL)
        add_edge(g, "dead_letter", queue, VERTEX("queue", name), NULL);
    else if (s->dead_letter == DEAD_LETTER_EXCHANGE && shows_exchange(g, s->dead_letter_exchange))
        add_edge(g, "dead_letter", queue, VERTEX("exchange", s->dead_letter_exchange),
                 s->dead_letter_routing_key);
}

static const char *text_of(const json_t *edge, const char *member)
{
    const char *text = json_string_value(json_object_get(edge, member));
    return text != NULL ? text : "";
}

static void add_samples(const struct api_call *call, json_t *edge)
{
    const char *from = text_of(edge, "from");
    json_t *samples = json_pack(
        "{so* so*}", "from_sample", history_newest_sample(call, text_of(edge, "from_kind"), from, ""),
        "to_sample", history_newest_sample(call, text_of(edge, "to_kind"), text_of(edge, "to"), from));
    json_object_update(edge, samples);
    json_decref(samples);
}

static void on_readers_listed(struct api_call *call, json_t *results)
{
    struct graph g = {call, json_array(), false};
    view_each_binding(call->session, api_vhost(call), NULL, NULL, add_binding, &g);
    view_each_exchange(call->session, api_vhost(call), add_exchange, &g);
    view_each_queue(call->session, api_vhost(call), add_queue, &g);
    for (size_t i = 0; i < json_array_size(results); i++) {
        const json_t *result = json_array_get(results, i), *edges = json_object_get(result, "edges");
        g.is_truncated |= !json_is_false(json_object_get(result, "truncated"));
        for (size_t k = 0; k < json_array_size(edges) && reserve_edge(&g); k++)
            json_array_append(g.edges, json_array_get(edges, k));
    }
    for (size_t i = 0; i < json_array_size(g.edges); i++)
        add_samples(call, json_array_get(g.edges, i));
    respond(&g);
}

static void on_vhost_found(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    if (!api_definition_failed(req, status))
        gather_from_live_nodes(call, call->operation, json_object(), on_readers_listed);
}

static void get_flows(struct api_call *call)
{
    if (call->is_relayed)
        list_readers(call);
    else
        vhost_find(call->session, api_definition_req(call), api_vhost(call), on_vhost_found);
}

static const struct field edge_fields[] = {
    STRING("from_kind", REQUIRED, "exchange, topic or queue."),
    STRING("from", REQUIRED, "The name of the source."),
    STRING("to_kind", REQUIRED, "exchange, queue or group."),
    STRING("to", REQUIRED, "The name of the destination."),
    STRING("kind", REQUIRED, "binding, alternate, attached, dead_letter or group."),
    STRING("label", REQUIRED, "The routing key or the filter; may be empty."),
    OBJECT("from_sample", OPTIONAL, object_sample_fields, "The newest sample in the source's history."),
    OBJECT("to_sample", OPTIONAL, object_sample_fields,
           "That of the destination; for a group, on this topic."),
    NAMED("FlowEdge"),
};

static const struct field graph_fields[] = {
    OBJECT("edges", REQUIRED | LIST, edge_fields, "Up to 2,000 edges."),
    BOOLEAN("truncated", REQUIRED, "True if a limit was reached, or a coordinator of groups is missing."),
    {0},
};

const struct api_operation flow_operations[] = {
    {"getFlows", "GET", "/v1/flows", "List the paths from exchanges and topics to queues and groups",
     "describe on both ends of each listed edge", .parameters = (const struct field[]){VHOST_PARAMETER, {0}},
     .result = graph_fields, .relay_timeout_ms = FIGURES_TIMEOUT_MS, .run = get_flows},
    {0},
};
