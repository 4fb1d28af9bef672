/* Each schema is an Avro enum, which the checker represents as a bit mask of its symbols. A version is
 * backward compatible exactly if it has all symbols of its predecessor. Clients add a random symbol to the
 * latest known version, so two concurrent registrations are each valid, but usually exclude each other. */
#include "tests/sim/schemas/schema_workload.h"
#include "node/cluster/metadata/schemas/schemas.h"
#include "node/service/schemas/decoder.h"
#include "node/service/schemas/registry.h"
#include "proto/contract.h"
#include "proto/util/memory.h"
#include "tests/sim/queues/sessions.h"
#include "tests/sim/schemas/checked_topic.h"
#include "tests/sim/schemas/filtered_queue.h"
#include <stdio.h>
#include <string.h>

enum { SYMBOLS = 6, MASKS = 1 << SYMBOLS, SUBJECTS = 64, CLIENTS = 4, STEPS_PER_BURST = 100, NAME_SIZE = 16 };

struct subject {
    char name[NAME_SIZE];
    unsigned masks[1 + SYMBOLS]; /* By version; 0 if the version has not been seen. */
    int32_t latest;
};

struct client {
    struct schema_workload *workload;
    struct sim_node *node; /* NULL if the client has no call. */
    unsigned incarnation;
    enum registry_operation operation;
    struct subject *subject;
    unsigned mask; /* The schema that the call must return. */
    char text[128];
    struct session session;
    struct decoder_item item;
    unsigned char value[SCHEMA_PREFIX_SIZE + 1];
    struct registry_call registry;
    struct decoder_req decoding;
};

struct schema_workload {
    struct sim_cluster *cluster;
    struct history *history;
    struct client clients[CLIENTS];
    struct subject subjects[SUBJECTS];
    unsigned current;   /* The subject that receives new versions. */
    int32_t ids[MASKS]; /* 0 if the schema has not been seen. */
    struct checked_topic *topic;
    struct filtered_queue *queue; /* May be NULL. */
    bool has_ended;
};

static unsigned draw(struct schema_workload *w, unsigned limit)
{
    return (unsigned)sim_random(w->cluster->sim, limit);
}

/* The symbols are the only capital letters of a schema. */
static size_t print_schema(unsigned mask, char *text)
{
    char *at = stpcpy(text, "{\"type\":\"enum\",\"name\":\"e\",\"symbols\":[");
    for (int i = 0; i < SYMBOLS; i++)
        if ((mask >> i & 1) != 0)
            at += sprintf(at, "\"%c\",", 'A' + i);
    return (size_t)(stpcpy(at - 1, "]}") - text);
}

static unsigned mask_of(const char *text)
{
    unsigned mask = 0;
    for (int i = 0; i < SYMBOLS; i++)
        mask |= strchr(text, 'A' + i) != NULL ? 1u << i : 0;
    return mask;
}

/* ---- the checker ---- */

static void observe_id(struct schema_workload *w, int32_t id, unsigned mask)
{
    if (id <= 0 || (w->ids[mask] != 0 && w->ids[mask] != id))
        history_fail(w->history, "schema %#x had id %d, and now has id %d", mask, w->ids[mask], id);
    for (unsigned other = 0; other < MASKS; other++)
        if (other != mask && w->ids[other] == id)
            history_fail(w->history, "schemas %#x and %#x share id %d", other, mask, id);
    w->ids[mask] = id;
}

static bool extends(unsigned later, unsigned earlier)
{
    return later != earlier && (later & earlier) == earlier;
}

static void observe_version(struct schema_workload *w, struct subject *s, int32_t version, unsigned mask)
{
    if (version < 1 || version > SYMBOLS || (s->masks[version] != 0 && s->masks[version] != mask)) {
        history_fail(w->history, "version %d of %s is impossible or has changed its schema", version,
                     s->name);
        return;
    }
    for (int32_t v = 1; v <= SYMBOLS; v++)
        if (v != version && s->masks[v] != 0 &&
            !(v < version ? extends(mask, s->masks[v]) : extends(s->masks[v], mask)))
            history_fail(w->history, "versions %d and %d of %s are equal or incompatible", v, version,
                         s->name);
    s->masks[version] = mask;
    if (version > s->latest)
        s->latest = version;
}

/* Also checks the versions that were never acknowledged. Returns false if the node lacks a known version. */
static bool audit_subject(struct schema_workload *w, const struct metadata *m, struct subject *s)
{
    const struct schema_subject *stored = metadata_schema_subject(m, s->name);
    size_t count = stored != NULL ? stored->version_count : 0;
    for (size_t i = 0; i < count; i++) {
        const struct schema_version *v = &stored->versions[i];
        observe_id(w, v->schema->id, mask_of(v->schema->text));
        observe_version(w, s, v->version, mask_of(v->schema->text));
    }
    return count == (size_t)s->latest;
}

static void check_entry(struct client *c, const struct registry_entry *entry)
{
    struct schema_workload *w = c->workload;
    if (mask_of(entry->schema.text) != c->mask)
        history_fail(w->history, "node %u returned %s for schema %#x", c->node->id, entry->schema.text,
                     c->mask);
    observe_id(w, entry->id, c->mask);
    if (c->operation != REGISTRY_READ_ID)
        observe_version(w, c->subject, entry->version, c->mask);
    counters_add(w->cluster->counters,
                 c->operation == REGISTRY_REGISTER ? "schemas_registered" : "schemas_read", 1);
}

static void on_result(struct registry_call *req, const struct registry_result *result)
{
    struct client *c = req->data;
    struct schema_workload *w = c->workload;
    switch (result->status) {
    case 0:
        check_entry(c, &result->entries[0]);
        break;
    case ERR_INCOMPATIBLE_SCHEMA:
        counters_add(w->cluster->counters, "schemas_incompatible", 1);
        break;
    case ERR_UNKNOWN_SCHEMA_SUBJECT:
    case ERR_UNKNOWN_SCHEMA_VERSION:
    case ERR_UNKNOWN_SCHEMA:
    case ERR_INVALID_SCHEMA:
    case ERR_INVALID_ARGUMENT:
        history_fail(w->history, "node %u rejects or has lost schema %#x of %s: %s", c->node->id, c->mask,
                     c->subject->name, result->message);
        break;
    default:
        break;
    }
    c->node = NULL;
}

static void on_decoded(struct decoder_req *req, int status)
{
    (void)status;
    struct client *c = container_of(req, struct client, decoding);
    const char *json = c->item.json, *error = c->item.error;
    if (json != NULL ? mask_of(json) != (c->mask & -c->mask) : strstr(error, "the registry has no") != NULL)
        history_fail(c->workload->history, "node %u decodes the first symbol of schema %#x as: %s",
                     c->node->id, c->mask, json != NULL ? json : error);
    counters_add(c->workload->cluster->counters, "schemas_decoded", json != NULL);
    c->node = NULL;
}

/* ---- the clients ---- */

static void decode_first_symbol(struct client *c, int32_t id)
{
    store_be32(c->value + 1, (uint32_t)id);
    c->item = (struct decoder_item){c->value, sizeof(c->value), .preferred_subject = c->subject->name};
    if (!decoder_start(&c->session, &c->decoding, &c->item, 1, on_decoded))
        on_decoded(&c->decoding, 0);
}

static bool has_call(const struct client *c)
{
    return c->node != NULL && c->node->node != NULL && c->node->incarnation == c->incarnation;
}

static struct registry_request choose_request(struct schema_workload *w, struct client *c)
{
    struct subject *s = c->subject = &w->subjects[draw(w, 8) == 0 ? draw(w, w->current + 1) : w->current];
    c->mask = s->masks[s->latest];
    if (c->mask == 0 || draw(w, 2) == 0) {
        c->mask |= 1u << draw(w, SYMBOLS);
        return (struct registry_request){REGISTRY_REGISTER, s->name,
                                         .schema = {.text = c->text, .size = print_schema(c->mask, c->text)}};
    }
    if (draw(w, 2) == 0)
        return (struct registry_request){REGISTRY_READ_ID, .id = w->ids[c->mask]};
    return (struct registry_request){REGISTRY_READ_VERSION, s->name, .version = s->latest};
}

void schema_workload_step(struct schema_workload *w)
{
    if (w == NULL)
        return;
    checked_topic_step(w->topic, w->has_ended);
    if (w->queue != NULL)
        filtered_queue_step(w->queue, w->has_ended);
    if (w->has_ended || draw(w, STEPS_PER_BURST) != 0)
        return;
    if (w->subjects[w->current].latest >= SYMBOLS - 2 && w->current + 1 < SUBJECTS)
        w->current++;
    for (struct client *c = w->clients; c < w->clients + CLIENTS; c++) {
        struct sim_node *n = cluster_draw_core(&w->cluster->nodes[draw(w, w->cluster->count)]);
        struct session session;
        if (has_call(c) || !sessions_open(n, &session))
            continue;
        *c = (struct client){.workload = w, .node = n, .incarnation = n->incarnation, .session = session};
        const struct registry_request request = choose_request(w, c);
        c->operation = request.operation;
        c->registry.data = c;
        if (request.operation == REGISTRY_READ_ID && draw(w, 2) == 0)
            decode_first_symbol(c, request.id);
        else
            registry_submit(&session, &c->registry, &request, on_result);
    }
}

void schema_workload_end(struct schema_workload *w)
{
    if (w != NULL)
        w->has_ended = true;
}

bool schema_workload_is_settled(struct schema_workload *w, char *why, size_t why_size)
{
    if (w == NULL)
        return true;
    if (w->queue != NULL && !filtered_queue_is_settled(w->queue, why, why_size))
        return false;
    if (!checked_topic_is_settled(w->topic)) {
        snprintf(why, why_size, "the topic with a contract has pending calls or unread records");
        return false;
    }
    for (const struct client *c = w->clients; c < w->clients + CLIENTS; c++) {
        if (has_call(c)) {
            snprintf(why, why_size, "node %u has not completed a call of the schema registry", c->node->id);
            return false;
        }
    }
    CLUSTER_FOR_EACH_NODE (n, w->cluster) {
        for (unsigned i = 0; cluster_node_is_up(n) && n->node->cluster != NULL && i <= w->current; i++) {
            if (!audit_subject(w, cluster_metadata(n->node->cluster), &w->subjects[i])) {
                snprintf(why, why_size, "node %u lacks a version of %s", n->id, w->subjects[i].name);
                return false;
            }
        }
    }
    return true;
}

struct schema_workload *schema_workload_create(struct sim_cluster *cluster, struct history *history,
                                               bool has_queue)
{
    struct schema_workload *w = memory_zalloc(sizeof *w);
    w->cluster = cluster;
    w->history = history;
    w->topic = checked_topic_create(cluster, history);
    w->queue = has_queue ? filtered_queue_create(cluster, history) : NULL;
    for (unsigned i = 0; i < SUBJECTS; i++)
        snprintf(w->subjects[i].name, NAME_SIZE, "subject-%u", i);
    return w;
}
