/* Sends the operator's requests. The checkers read their effects from the nodes' metadata (catalog.h). */
#include "tests/sim/queues/operator.h"
#include "node/service/metadata_view.h"
#include "node/service/queues/definitions/definitions.h"
#include "proto/error.h"
#include "proto/security/base64.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/sim/queues/policies.h"
#include "tests/sim/queues/replay.h"
#include "tests/sim/queues/sessions.h"
#include <stdio.h>
#include <string.h>

enum { CALL_MS = 1500, GAP_MAX_MS = 300, RETRY_MS = 50, BINDINGS_PER_QUEUE = 2, LISTED_MESSAGES = 20 };

#define TEXT(text) ((char *)(uintptr_t)(text))

static unsigned draw(const struct queue_operator *o, unsigned limit)
{
    return (unsigned)sim_random(o->plan->sim, limit);
}

/* ---- requests ---- */

static void complete(struct queue_operator *o, int status)
{
    o->is_busy = false;
    o->node = NULL;
    if (status == ERR_INVALID_CONFIG || status == ERR_INVALID_SELECTOR || status == ERR_INVALID_ARGUMENT)
        VERIFIER_FAIL(o->verifier, "a valid request for %s fails with %s", o->counter, error_name(status));
    /* A dead-letter queue that was created on demand has the name of a queue of the plan, but not its
     * settings. */
    if (status != 0 && status != ERR_TOPIC_EXISTS && status != ERR_DEFINITION_DIFFERS) {
        o->next_ns = verifier_now_ns(o->verifier) + RETRY_MS * NS_PER_MS;
        return;
    }
    verifier_count(o->verifier, o->counter, 1);
    if (o->on_success != NULL)
        o->on_success(o);
}

static void on_response(void *data, int status, const uint8_t *header, size_t size, bool maybe_applied)
{
    (void)header, (void)size, (void)maybe_applied;
    complete(data, status);
}

static void begin(struct queue_operator *o, const char *counter, const char *name,
                  void (*on_success)(struct queue_operator *o))
{
    o->is_busy = true;
    o->counter = counter;
    o->on_success = on_success;
    if (o->workload->verbose)
        fprintf(stderr, "[%7llu ms] operator: %s %s\n",
                (unsigned long long)(verifier_now_ns(o->verifier) / NS_PER_MS), counter, name);
}

static void run(struct queue_operator *o, const char *operation, json_t *arguments)
{
    client_call_operation(o->workload->admin, operation, arguments, CALL_MS, on_response, o);
}

static json_t *queue_arguments(struct queue_operator *o, const char *name,
                               const struct queue_setting *settings, size_t count)
{
    json_t *map = count > 0 ? json_object() : NULL;
    for (size_t i = 0; i < count; i++) {
        json_object_set_new(map, settings[i].name, json_string(settings[i].value));
        if (o->workload->verbose)
            fprintf(stderr, "    %s=%s\n", settings[i].name, settings[i].value);
    }
    return json_pack("{ss so*}", "queue", name, "settings", map);
}

static void change_queue(struct queue_operator *o, const char *operation, const char *name,
                         const struct queue_setting *settings, size_t count)
{
    run(o, operation, queue_arguments(o, name, settings, count));
}

static void change_binding(struct queue_operator *o, const char *operation, const struct destination *to)
{
    char key[SIM_QUEUE_NAME_SIZE];
    destination_routing_key(to, true, key);
    run(o, operation,
        json_pack("{ss ss ss s{ss*}}", "exchange", sim_exchange_name(to->exchange), "destination", to->queue,
                  "routing_key", key, "arguments", BINDING_SELECTOR, destination_selector(to)));
}

/* ---- creating the plan ---- */

static void on_setup_step(struct queue_operator *o)
{
    o->setup_steps++;
}

static void create_shared_topic(struct queue_operator *o)
{
    json_t *arguments = json_pack("{ss si si}", "name", SHARED_TOPIC, "partitions", 1 + (int)draw(o, 2),
                                  "replicas", o->workload->replicas);
    begin(o, "queue_topics_created", SHARED_TOPIC, on_setup_step);
    client_call_operation(o->workload->admin, "createTopic", arguments, CALL_MS, on_response, o);
}

static void on_dedup_topic_created(struct queue_operator *o)
{
    o->has_dedup_topic = true;
}

static void create_dedup_topic(struct queue_operator *o)
{
    json_t *arguments = json_pack("{ss si si s{ss ss}}", "name", DEDUP_TOPIC, "partitions", 1, "replicas",
                                  o->workload->replicas, "settings", TOPIC_CONFIG_DEDUP_WINDOW,
                                  "9000000000000", "retention.ms", "-1");
    begin(o, "queue_topics_created", DEDUP_TOPIC, on_dedup_topic_created);
    client_call_operation(o->workload->admin, "createTopic", arguments, CALL_MS, on_response, o);
}

static const char *type_of(enum sim_exchange exchange)
{
    if (exchange != BY_SELECTOR)
        return exchange == BY_DIRECT ? "direct" : exchange == BY_TOPIC ? "topic" : "fanout";
    return "x-jms-topic";
}

static void create_exchange(struct queue_operator *o, enum sim_exchange which)
{
    begin(o, "queue_exchanges_created", sim_exchange_name(which), on_setup_step);
    run(o, "putExchange", json_pack("{ss ss}", "exchange", sim_exchange_name(which), "type", type_of(which)));
}

static void on_queue_created(struct queue_operator *o)
{
    o->slot->is_created = true;
    o->bindings_due += BINDINGS_PER_QUEUE;
}

/* The native protocol cannot declare a transient queue, so the operator calls the service of a node. */
struct declaration_call {
    struct queue_operator *caller;
    struct session session;
    struct definition_req req;
    struct slot slot;
    struct queue_setting settings[SLOT_SETTINGS_MAX];
    struct queue_declaration declaration;
};

static void on_declared(struct definition_req *req, int status)
{
    complete(container_of(req, struct declaration_call, req)->caller, status);
}

static void list_settings(const struct slot *s, struct queue_setting *settings)
{
    for (unsigned i = 0; i < s->setting_count; i++)
        settings[i] = (struct queue_setting){s->settings[i].name, s->settings[i].value};
}

static void declare_transient(struct queue_operator *o)
{
    struct sim_node *n =
        cluster_draw_core(&o->verifier->cluster->nodes[draw(o, o->verifier->cluster->count)]);
    struct declaration_call *c = memory_zalloc(sizeof(*c));
    if (!sessions_open(n, &c->session)) {
        complete(o, ERR_UNREACHABLE);
        return;
    }
    o->node = n;
    o->incarnation = n->incarnation;
    c->caller = o;
    c->slot = *o->slot;
    list_settings(&c->slot, c->settings);
    c->declaration = (struct queue_declaration){.vhost = VHOST_DEFAULT,
                                                .name = c->slot.name,
                                                .settings = c->settings,
                                                .setting_count = c->slot.setting_count,
                                                .is_transient = true};
    queue_declare(&c->session, &c->req, &c->declaration, on_declared);
}

static void create_queue(struct queue_operator *o, struct slot *s)
{
    struct queue_setting settings[SLOT_SETTINGS_MAX];
    struct destination by_name = {.exchange = BY_NAME};
    memcpy(by_name.queue, s->name, sizeof(s->name));
    catalog_add_route(&o->verifier->catalog, &by_name);
    o->slot = s;
    begin(o, "queues_created", s->name, on_queue_created);
    list_settings(s, settings);
    if (s->kind == SLOT_TRANSIENT) {
        declare_transient(o);
        return;
    }
    char rules[RULES_TEXT_SIZE];
    json_t *arguments = queue_arguments(o, s->name, settings, s->setting_count);
    json_object_set_new(arguments, "literal", json_true()); /* A plan may draw settings without effect. */
    json_object_set_new(arguments, "rules", json_string(rules_format(s->rules, rules)));
    if (o->workload->verbose)
        fprintf(stderr, "    rules=%s\n", rules);
    run(o, "putQueue", arguments);
}

/* Without faults every node is reachable, and must have the binding when it is confirmed. One that still
 * catches up after a restart of the set-up serves no clients. */
static void on_bound(struct queue_operator *o)
{
    struct catalog *c = &o->verifier->catalog;
    catalog_read_all(c);
    CLUSTER_FOR_EACH_NODE (n, o->verifier->cluster)
        if (cluster_node_is_up(n) && !cluster_metadata_current(n->node->cluster))
            return;
    if (!o->has_faults && catalog_stable_target(c, o->route, NULL, UINT64_MAX) == NULL)
        VERIFIER_FAIL(o->verifier, "a binding of queue %s is confirmed before all nodes have it",
                      o->route->to.queue);
}

static void add_binding(struct queue_operator *o)
{
    const struct slot *s = plan_any_target(o->plan);
    struct destination to = {.exchange =
                                 s->is_sink && draw(o, 3) != 0 ? BY_DEAD_LETTERS : BY_DIRECT + draw(o, 4)};
    to.key = to.exchange < BY_FANOUT ? draw(o, ROUTING_KEYS) : 0;
    memcpy(to.queue, s->name, sizeof(s->name));
    if ((o->route = catalog_add_route(&o->verifier->catalog, &to)) == NULL)
        return;
    begin(o, "queue_bindings_added", s->name, on_bound);
    change_binding(o, "bind", &to);
}

static bool is_ready(struct queue_operator *o)
{
    if (o->node != NULL && (o->node->node == NULL || o->node->incarnation != o->incarnation))
        complete(o, ERR_UNREACHABLE);
    return !o->is_busy && verifier_now_ns(o->verifier) >= o->next_ns;
}

static bool is_missing(struct queue_operator *o, struct slot *s)
{
    const struct definition *first = catalog_first_named(&o->verifier->catalog, s->name);
    if (first != NULL && first->is_deleted)
        plan_renew(o->plan, s);
    return !s->is_created;
}

static struct slot *missing_slot(struct queue_operator *o)
{
    for (struct slot *s = o->plan->slots; s < o->plan->slots + o->plan->count; s++)
        if (is_missing(o, s))
            return s;
    return NULL;
}

bool operator_set_up(struct queue_operator *o)
{
    struct slot *s;
    if (!is_ready(o))
        return false;
    if (o->setup_steps == 0) {
        create_shared_topic(o);
    } else if (o->setup_steps < SIM_EXCHANGES) {
        create_exchange(o, o->setup_steps);
    } else if (!o->has_dedup_topic) {
        create_dedup_topic(o);
    } else if ((s = missing_slot(o)) != NULL) {
        create_queue(o, s);
    } else if (o->bindings_due > 0) {
        o->bindings_due--;
        add_binding(o);
    } else {
        return true;
    }
    return false;
}

/* ---- changes ---- */

static void remove_binding(struct queue_operator *o)
{
    const struct catalog *c = &o->verifier->catalog;
    const struct destination *to = &c->routes[draw(o, c->route_count)].to;
    if (to->exchange == BY_NAME)
        return;
    begin(o, "queue_bindings_removed", to->queue, NULL);
    change_binding(o, "unbind", to);
}

static void alter(struct queue_operator *o, const struct definition *d)
{
    static const char *const ttls[] = {"0ms", "300ms", "none"}, *const attempts[] = {"1", "4", "none"};
    static const char *const affinities[] = {"none", "sticky", "balanced"};
    const bool is_planned = plan_has(o->plan, d->name);
    char number[16];
    struct queue_setting change = {"paused", draw(o, 2) == 0 ? "true" : "false"};
    snprintf(number, sizeof(number), "%u", 5 + draw(o, 50));
    /* Only a queue that may have dead letters gets a length limit. */
    if (d->settings.max_length != QUEUE_NO_LIMIT && draw(o, 2) == 0)
        change = (struct queue_setting){"max-length", draw(o, 3) == 0 ? "none" : number};
    else if (d->settings.rate != QUEUE_NO_LIMIT && draw(o, 2) == 0)
        change = (struct queue_setting){"rate", number};
    else if (is_planned && !plan_is_sink(o->plan, d->name) && draw(o, 2) == 0)
        change = draw(o, 2) == 0 ? (struct queue_setting){"ttl", ttls[draw(o, 3)]}
                                 : (struct queue_setting){"max-attempts", attempts[draw(o, 3)]};
    else if (is_planned && d->storage != QUEUE_ATTACHED && draw(o, 3) == 0)
        change = (struct queue_setting){"key-affinity", affinities[draw(o, 3)]};
    if (strcmp(change.name, "ttl") == 0 && d->rules == 0 && draw(o, 2) == 0) {
        policies_set_ttl(o->verifier, o->workload->admin, d->name, change.value);
        return;
    }
    begin(o, strcmp(change.value, "true") == 0 ? "queues_paused" : "queues_altered", d->name, NULL);
    /* The checkers judge by the first settings, so a limit must not lift the defaults of a protocol. */
    struct queue_setting changes[4] = {change};
    size_t count = 1;
    if (strcmp(change.name, "max-attempts") == 0) {
        if (d->settings.dead_letter == DEAD_LETTER_DROP)
            changes[count++] = (struct queue_setting){"dead-letter", "drop"};
        else if (d->settings.dead_letter_on == DEAD_LETTER_ON_EXHAUSTED)
            changes[count++] = (struct queue_setting){"dead-letter-on", "exhausted"};
        if (d->settings.backoff_on == BACKOFF_ON_NONE)
            changes[count++] = (struct queue_setting){"backoff-on", "none"};
    }
    change_queue(o, "alterQueue", d->name, changes, count);
}

static json_t *select_messages(struct queue_operator *o, const struct definition *d)
{
    return json_pack("{ss ss*}", "queue", d->name, "filter", draw(o, 2) == 0 ? HEADER_COLOR " <> '1'" : NULL);
}

static void scan(struct queue_operator *o, const struct definition *d, bool discards)
{
    json_t *arguments = select_messages(o, d);
    json_object_set_new(arguments, "cursor", json_sprintf("%u-0-0-0", draw(o, d->partitions)));
    unsigned limit = 1 + draw(o, 40);
    json_object_set_new(arguments, "limit", json_integer(limit));
    if (discards)
        fates_allow_purge(o->verifier, d->name);
    else
        json_object_set_new(arguments, "order", json_string("partition"));
    begin(o, discards ? "queue_scans_discard" : "queue_scans_list", d->name, NULL);
    run(o, discards ? "discardMessages" : "browseQueue", arguments);
}

static void redrive(struct queue_operator *o, const struct definition *d)
{
    const char *target = plan_any_target(o->plan)->name;
    if (strcmp(target, d->name) == 0)
        return;
    json_t *arguments = select_messages(o, d), *messages = draw(o, 4) == 0 ? json_array() : NULL;
    for (int i = 0; messages != NULL && i < LISTED_MESSAGES; i++) {
        int partition = (int)draw(o, d->partitions), offset = (int)draw(o, 5 * LISTED_MESSAGES);
        json_array_append_new(messages, json_pack("{si si}", "partition", partition, "offset", offset));
    }
    json_object_update_new(arguments, json_pack("{so ss so*}", "id", json_sprintf("%x", ++o->redrives), "to",
                                                target, "messages", messages));
    if (draw(o, 2) == 0)
        json_object_set_new(arguments, "rate", json_integer(20 + draw(o, 400)));
    snprintf(o->redriven, sizeof(o->redriven), "%s", d->name);
    begin(o, "queue_redrives_started", d->name, NULL);
    run(o, "startRedrive", arguments);
}

/* Returns the dead letters of an attached queue to it. */
static void redrive_to_origin(struct queue_operator *o)
{
    const struct definition *d;
    struct message_ref ref;
    const struct record_model *letter = replay_any_dead_letter(o->verifier, &d, &ref);
    if (letter == NULL || letter->origin == NULL || letter->origin->storage != QUEUE_ATTACHED)
        return;
    snprintf(o->redriven, sizeof(o->redriven), "%s", d->name);
    begin(o, "queue_redrives_started", d->name, NULL);
    run(o, "startRedrive",
        json_pack("{ss so ss}", "queue", d->name, "id", json_sprintf("%x", ++o->redrives), "dead_from",
                  letter->origin->name));
}

struct edit {
    struct queue_model *queue;
    int64_t offset; /* In the queue's log. */
    size_t body_size;
};

static void on_edited(void *data, int status, const uint8_t *header, size_t size, bool maybe_applied)
{
    const struct edit *e = data;
    struct queue_model *q = e->queue;
    const struct copy *c = replay_copy(q, e->offset);
    bool has_departed = (c->edited_sizes >> e->body_size & 1) != 0;
    bool is_rejected = (status == ERR_CONFLICT || status == ERR_NOT_FOUND) && !maybe_applied;
    (void)header, (void)size;
    if (q->log->verifier->is_stopped || !catalog_is_only_one_named(&q->log->verifier->catalog, q->definition))
        return;
    if (status == 0 && !has_departed)
        replay_fail(q, e->offset, "has not departed with an edit that was confirmed");
    if (is_rejected && has_departed && c->edit_rounds == 1) /* Each round has the same sizes. */
        replay_fail(q, e->offset, "has departed with an edit that was rejected");
    verifier_count(q->log->verifier, "queue_edits_confirmed", status == 0);
    verifier_count(q->log->verifier, "queue_edits_rejected", is_rejected);
}

/* Two editors give a dead letter bodies of different sizes at the same time. */
static void edit_dead_letter(struct queue_operator *o)
{
    const struct definition *d;
    struct message_ref ref;
    const struct record_model *letter = replay_any_dead_letter(o->verifier, &d, &ref);
    const char *target = letter != NULL && letter->origin != NULL &&
                                 letter->origin->storage == QUEUE_ATTACHED && draw(o, 2) == 0
                             ? letter->origin->name
                             : plan_any_target(o->plan)->name;
    if (letter == NULL || strcmp(target, d->name) == 0 ||
        !catalog_has_unique_positions(&o->verifier->catalog, d->name))
        return;
    struct edit edit = {replay_queue_at(o->verifier, d, ref.partition, ref.offset),
                        ref.offset % INBOX_FIRST_OFFSET, 0};
    replay_copy(edit.queue, edit.offset)->edit_rounds++;
    verifier_count(o->verifier, "queue_edits", 1);
    for (size_t editor = 0; editor < 2; editor++) {
        unsigned char body[32];
        char text[BASE64_TEXT_SIZE(sizeof(body))];
        size_t size = edit.body_size = 8 + 8 * editor + (letter->facts.body_size + 1) % 8;
        message_write_body(letter->message, body, size);
        base64_encode(body, size, text);
        client_call_operation(o->workload->admin, "editDeadLetter",
                              json_pack("{ss si sI ss ss}", "queue", d->name, "partition", (int)ref.partition,
                                        "offset", (json_int_t)ref.offset, "to", target, "value_base64", text),
                              CALL_MS, on_edited, memory_dup(&edit, sizeof(edit)));
    }
}

static void cancel_last_redrive(struct queue_operator *o)
{
    begin(o, "queue_redrives_canceled", o->redriven, NULL);
    run(o, "cancelRedrive",
        json_pack("{ss so}", "queue", o->redriven, "id", json_sprintf("%x", o->redrives)));
}

static void describe(struct queue_operator *o, const struct definition *d)
{
    begin(o, "queues_described", d->name, NULL);
    run(o, "getQueue", json_pack("{ss}", "queue", d->name));
}

/* Retention could race with a seek in the producers' topics, so only the shared topic has seeks. */
static bool may_seek(const struct queue_operator *o, const struct definition *d)
{
    for (const struct slot *s = o->plan->slots; s < o->plan->slots + o->plan->count; s++)
        if (strcmp(s->name, d->name) == 0)
            return s->kind == SLOT_SHARED && d->storage == QUEUE_ATTACHED;
    return false;
}

static void seek(struct queue_operator *o, struct definition *d)
{
    int partition = (int)draw(o, d->partitions), offset = (int)draw(o, 40);
    d->seek_limit = offset >= d->seek_limit ? offset + 1 : d->seek_limit;
    begin(o, "queue_seeks", d->name, NULL);
    run(o, "seekQueue", json_pack("{ss si si}", "queue", d->name, "partition", partition, "offset", offset));
}

static void change_at_random(struct queue_operator *o, const struct definition *d)
{
    unsigned choice = draw(o, 24);
    if (may_seek(o, d) && draw(o, 3) == 0) {
        seek(o, catalog_find(&o->verifier->catalog, d->id));
    } else if (choice < 3) {
        add_binding(o);
    } else if (choice < 6) {
        remove_binding(o);
    } else if (choice < 10) {
        alter(o, d);
    } else if (choice == 10 && o->redrives > 0) {
        cancel_last_redrive(o);
    } else if (choice < 17) {
        redrive(o, d);
    } else if (choice < 20) {
        scan(o, d, choice < 19);
    } else if (choice < 22) {
        describe(o, d);
    } else if (choice == 22) {
        fates_allow_purge(o->verifier, d->name);
        begin(o, "queues_purged", d->name, NULL);
        change_queue(o, "purgeQueue", d->name, NULL, 0);
    } else {
        operator_delete(o, d->name);
    }
}

void operator_step(struct queue_operator *o)
{
    if (verifier_now_ns(o->verifier) >= o->next_edit_ns) {
        o->next_edit_ns = verifier_now_ns(o->verifier) + draw(o, GAP_MAX_MS) * NS_PER_MS;
        edit_dead_letter(o);
    }
    if (verifier_now_ns(o->verifier) >= o->next_policy_ns) {
        o->next_policy_ns = verifier_now_ns(o->verifier) + draw(o, 4 * GAP_MAX_MS) * NS_PER_MS;
        policies_change(o->verifier, o->workload->admin);
    }
    if (!operator_set_up(o))
        return;
    const struct definition *d = catalog_any_queue(&o->verifier->catalog);
    if (draw(o, 2) == 0)
        redrive_to_origin(o);
    if (d != NULL && !o->is_busy)
        change_at_random(o, d);
    o->next_ns = verifier_now_ns(o->verifier) + draw(o, GAP_MAX_MS) * NS_PER_MS;
}

void operator_delete(struct queue_operator *o, const char *queue)
{
    if (!is_ready(o))
        return;
    begin(o, "queues_deleted", queue, NULL);
    change_queue(o, "deleteQueue", queue, NULL, 0);
}

void operator_release(struct queue_operator *o, const char *queue)
{
    static const struct queue_setting changes[] = {
        {"paused", "false"}, {"rate", "none"}, {"breaker", "none"}};
    if (!is_ready(o))
        return;
    begin(o, "queues_altered", queue, NULL);
    change_queue(o, "alterQueue", queue, changes, sizeof(changes) / sizeof(changes[0]));
}

static void count_binding(void *count, const struct binding_meta *binding)
{
    (void)binding;
    ++*(unsigned *)count;
}

void operator_route_dead_letters(struct queue_operator *o, const struct metadata *m)
{
    const struct exchange_meta *e = metadata_exchange(m, VHOST_DEFAULT, sim_exchange_name(BY_DEAD_LETTERS));
    struct slot *sink = &o->plan->slots[0];
    unsigned bindings = 0;
    if (e != NULL)
        metadata_each_binding(m, e, count_binding, &bindings);
    if (e == NULL || bindings > 0 || !is_ready(o))
        return;
    if (is_missing(o, sink)) {
        create_queue(o, sink);
        return;
    }
    struct destination to = {.exchange = BY_DEAD_LETTERS};
    memcpy(to.queue, sink->name, sizeof(sink->name));
    catalog_add_route(&o->verifier->catalog, &to);
    begin(o, "queue_bindings_added", sink->name, NULL);
    change_binding(o, "bind", &to);
}
