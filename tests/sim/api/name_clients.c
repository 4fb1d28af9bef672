/* Each kind of object has one name, which one writer creates and deletes in turn. The object therefore exists
 * after an odd number of changes, and a request that overlaps no other change has only one right result. A
 * change with an unknown outcome may take effect at any later time, so the writer then takes a new name. */
#include "tests/sim/api/name_clients.h"
#include "proto/util/memory.h"
#include <string.h>

enum { NAMES_MAX = 6, CHANGE_PAUSE_MAX_MS = 600, READ_PAUSE_MAX_MS = 400, UNLEASED_ONE_IN = 16 };

static const struct kind {
    const char *noun, *create, *describe, *delete;
    const char *consume;    /* May be NULL. */
    const char *definition; /* The arguments of `create` in JSON, without the name. */
} kinds[NAME_KINDS] = {
    {"queue", "putQueue", "getQueue", "deleteQueue", "receiveMessages", "{}"},
    {"topic", "createTopic", "getTopic", "deleteTopic", NULL, "{\"partitions\": 1}"},
    {"exchange", "putExchange", "getExchange", "deleteExchange", NULL, "{\"type\": \"fanout\"}"},
    {"policy", "putPolicy", "getPolicy", "deletePolicy", NULL,
     "{\"pattern\": \"^unmatched$\", \"settings\": {\"max-length\": \"1\"}}"},
};

struct name_reader {
    struct object *object;
    const char *operation;
    unsigned name, completed; /* Those of the object when the request began. */
    bool may_be_stale;
};

struct object {
    const struct kind *kind;
    const struct workload *workload;
    struct caller *callers; /* The readers, and then the writer. */
    struct name_reader readers[NAME_READERS];
    unsigned name;
    unsigned started, completed; /* The changes under this name. */
};

struct name_clients {
    struct object objects[NAME_KINDS];
};

static bool exists(const struct object *o)
{
    return o->completed % 2 == 1;
}

static json_t *with_name(const struct object *o, const char *key, json_t *arguments)
{
    json_object_set_new(arguments, key, json_sprintf("cycled-%u", o->name));
    return arguments;
}

static void check(const struct object *o, const struct caller *c, const char *operation, bool was_found)
{
    counters_add(c->cluster->counters, "api_names_checked", 1);
    if (was_found != exists(o))
        history_fail(o->workload->history, "%s through node %u %s %s cycled-%u after its %s had completed",
                     operation, c->node->id, was_found ? "found" : "did not find", o->kind->noun, o->name,
                     was_found ? "deletion" : "creation");
}

/* ---- the writer ---- */

static void on_changed(struct caller *c, unsigned status, json_t *body)
{
    struct object *o = c->owner;
    c->due_ms += sim_random(c->cluster->sim, CHANGE_PAUSE_MAX_MS);
    if (exists(o) && (status < 300 || status == 404))
        check(o, c, o->kind->delete, status < 300);
    else if (!exists(o) && status < 300)
        check(o, c, o->kind->create, json_is_false(json_object_get(body, "created")));
    o->completed += status < 300;
    for (unsigned i = 0; i < NAME_READERS; i++)
        o->callers[i].due_ms = 0;
}

static void change(struct object *o, struct caller *c)
{
    if (o->started != o->completed) {
        o->name++;
        o->started = o->completed = 0;
        return;
    }
    /* The other nodes must make changes while one lags, so the writer rarely waits at that one. */
    if (!cluster_may_route(c->session.service->cluster) && sim_random(c->cluster->sim, UNLEASED_ONE_IN) != 0)
        return;
    o->started++;
    if (exists(o)) {
        caller_start(c, o->kind->delete, with_name(o, o->kind->noun, json_object()), on_changed);
        return;
    }
    json_t *definition = json_loads(o->kind->definition, 0, NULL);
    bool is_topic = strcmp(o->kind->noun, "topic") == 0;
    if (is_topic)
        json_object_set_new(definition, "replicas", json_integer(o->workload->replicas));
    caller_start(c, o->kind->create, with_name(o, is_topic ? "name" : o->kind->noun, definition), on_changed);
}

/* ---- the readers ---- */

static void on_used(struct caller *c, unsigned status, json_t *body)
{
    const struct name_reader *r = c->owner;
    const struct object *o = r->object;
    (void)body;
    c->due_ms += sim_random(c->cluster->sim, READ_PAUSE_MAX_MS);
    bool overlaps_change = r->name != o->name || r->completed != o->started;
    if (!overlaps_change && (status == 404 || (status < 300 && !r->may_be_stale)))
        check(o, c, r->operation, status < 300);
}

static bool has_reader_at(const struct object *o, const struct sim_node *n)
{
    for (unsigned i = 0; i < NAME_READERS; i++)
        if (caller_has_call(&o->callers[i]) && o->callers[i].node == n)
            return true;
    return false;
}

/* A node without a lease may still describe a deleted object, so that status works without a majority. */
static void use(struct object *o, struct caller *c)
{
    struct name_reader *r = c->owner;
    if (has_reader_at(o, c->node)) /* Or all readers would soon wait at a node that is cut off. */
        return;
    bool consumes = o->kind->consume != NULL && sim_random(c->cluster->sim, 2) == 0;
    *r = (struct name_reader){o, consumes ? o->kind->consume : o->kind->describe, o->name, o->completed,
                              .may_be_stale = !consumes && !names_are_current(c->session.service)};
    caller_start(c, r->operation, with_name(o, o->kind->noun, json_object()), on_used);
}

struct name_clients *name_clients_create(struct caller *callers, const struct workload *workload)
{
    struct name_clients *n = memory_alloc(sizeof *n);
    for (unsigned k = 0; k < NAME_KINDS; k++) {
        struct object *o = &n->objects[k];
        *o = (struct object){&kinds[k], workload, .callers = callers + k * (1 + NAME_READERS)};
        for (unsigned i = 0; i < NAME_READERS; i++)
            o->callers[i].owner = &o->readers[i];
        o->callers[NAME_READERS].owner = o;
    }
    return n;
}

void name_clients_step(struct name_clients *n)
{
    for (struct object *o = n->objects; o < n->objects + NAME_KINDS; o++) {
        for (unsigned i = 0; i <= NAME_READERS && o->name < NAMES_MAX; i++) {
            struct caller *c = &o->callers[i];
            if (!caller_has_call(c) && caller_connect_if_due(c))
                (i < NAME_READERS ? use : change)(o, c);
        }
    }
}
