/* Derives the routes from the definitions; see route_view.h. */
#include "node/service/route_view.h"
#include "node/base/id_map.h"
#include "node/cluster/cluster.h"
#include "node/cluster/metadata/queues/move_tasks.h"
#include "node/cluster/metadata/queues/topic_subjects.h"
#include "node/cluster/secrets.h"
#include "node/env/pace.h"
#include "node/queue/routing/held_copies.h"
#include "node/service/queue_access.h"
#include "node/service/visible_owner.h"
#include "node/session/scope_denials.h"
#include "proto/queue/policy.h"
#include <stdio.h>
#include <string.h>

enum {
    ROUTE_COST = 2500, /* As in env/pace.h. Most of it is the check of the author's rights. */
    SKIPPED_COST = 30, /* For a definition of another author. */
    TOPIC_ROUTES_MAX = 4000,
};

/* ---- names ---- */

const char *route_type_name(enum route_type type)
{
#define X(name, text) text,
    static const char *const names[] = {ROUTE_TYPE_TABLE(X)};
#undef X
    return names[type];
}

const char *route_end_kind_name(enum route_end_kind kind)
{
    static const char *const names[] = {"topic", "group", "queue", "exchange", "subject", "url"};
    return names[kind];
}

const char *route_state_name(enum route_state state)
{
    static const char *const names[] = {"running", "paused", "restricted", "stopped"};
    return names[state];
}

const char *route_view_name(const struct route_view *r, char name[ROUTE_NAME_SIZE])
{
    if (r->type == ROUTE_TYPE_WEBHOOK)
        snprintf(name, ROUTE_NAME_SIZE, "webhook of queue %.230s", r->from.name);
    else if (r->from.kind == END_SUBJECT) /* Alerts and logs show no subjects. */
        snprintf(name, ROUTE_NAME_SIZE, "route from subjects to topic %.220s", r->to.name);
    else if (r->to.kind == END_SUBJECT)
        snprintf(name, ROUTE_NAME_SIZE, "route from %.8s %.220s to subjects",
                 route_end_kind_name(r->from.kind), r->from.name);
    else
        snprintf(name, ROUTE_NAME_SIZE, "route from %.8s %.110s to %.8s %.110s",
                 route_end_kind_name(r->from.kind), r->from.name, route_end_kind_name(r->to.kind),
                 r->to.name);
    return name;
}

/* ---- the routes of one definition ---- */

struct visitor {
    struct service *service;
    route_visitor each;
    void *data;
    const Flotilla__Author *account; /* If set, only the routes that stop with its deletion are visited. */
};

#define END(kind, name)                                                                                      \
    {                                                                                                        \
        END_##kind, name                                                                                     \
    }

static const struct metadata *metadata_of(const struct visitor *v)
{
    return cluster_metadata(v->service->cluster);
}

static const char *user_of(const Flotilla__Author *author)
{
    return author != NULL ? author->user : NULL;
}

/* Returns true if the visitor wants an endpoint of this author. */
static bool wants(const struct visitor *v, const Flotilla__Author *author)
{
    return v->account == NULL || (author != NULL && author->created == v->account->created &&
                                  strcmp(author->user, v->account->user) == 0);
}

static void set_state(struct route_view *r, enum route_state state, const char *reason)
{
    r->state = state;
    r->reason = reason;
}

static void emit(const struct visitor *v, struct route_view *r, enum stop_cause cause)
{
    static const char *const reasons[] = {
        [STOP_AUTHOR_DELETED] = "its owner has been deleted",
        [STOP_AUTHOR_DENIED] = "its owner may not read the source",
        [STOP_TEAM_DENIED] = "a rule denies the source to its team",
        [STOP_POLICY] = "a Policy denies it the messages",
    };
    if (cause != STOP_NONE)
        set_state(r, ROUTE_STOPPED, reasons[cause]);
    v->each(v->data, r);
}

/* Emits a route into a queue that its readers' rights guard (queue_access.h). */
static void emit_to_readers(const struct visitor *v, struct route_view *r, const struct queue_meta *q,
                            const Flotilla__Author *author)
{
    struct service *s = v->service;
    struct session session;
    char scoped[ACL_SCOPED_NAME_SIZE];
    bool is_topic = r->from.kind == END_TOPIC;
    if (!is_topic)
        acl_scoped_name(q->vhost, r->from.name, scoped);
    const enum acl_resource resource = is_topic ? ACL_TOPIC : ACL_EXCHANGE;
    const char *source = is_topic ? r->from.name : scoped;
    if (q->settings.paused != QUEUE_RUNNING)
        set_state(r, ROUTE_PAUSED, "the queue is paused");
    if (author != NULL && !author_is_deleted(&s->sessions, author)) {
        session_init_author(&session, &s->sessions, author);
        if (!authorize_permits(&session, ACL_READ, resource, source))
            set_state(r, ROUTE_RESTRICTED, "its creator may not read the source, but other readers may");
    }
    bool is_denied =
        scope_is_denied(&s->sessions, restricted_scope_of_queue(&s->sessions, q), resource, source);
    emit(v, r, is_denied ? STOP_TEAM_DENIED : STOP_NONE);
}

static void visit_attachment(const struct visitor *v, const struct queue_meta *q)
{
    const char *filter = q->settings.filter != NULL ? q->settings.filter : q->settings.subjects;
    struct route_view r = {q->storage == QUEUE_STREAM ? ROUTE_TYPE_STREAM : ROUTE_TYPE_QUEUE,
                           END(TOPIC, metadata_topic_by_id(metadata_of(v), q->topic_id)->name),
                           END(QUEUE, q->name),
                           q->vhost,
                           filter,
                           q->management.manager,
                           .owner = q->user};
    emit_to_readers(v, &r, q, q->topic_author);
}

static void visit_webhook(const struct visitor *v, const struct queue_meta *q)
{
    char decrypted[SECRET_TEXT_SIZE], origin[SECRET_TEXT_SIZE] = QUEUE_SETTING_HIDDEN;
    const char *url = cluster_queue_setting(v->service->cluster, q, "webhook-url", decrypted);
    const char *host = url != NULL ? strstr(url, "://") : NULL;
    if (host != NULL) /* A URL with a user or a password is invalid. */
        snprintf(origin, sizeof origin, "%.*s", (int)(host + 3 - url) + (int)strcspn(host + 3, "/?"), url);
    struct route_view r = {ROUTE_TYPE_WEBHOOK, END(QUEUE, q->name), END(URL, origin), q->vhost,
                           .owner = user_of(q->webhook_author)};
    if (q->settings.paused != QUEUE_RUNNING)
        set_state(&r, ROUTE_PAUSED, "the queue is paused");
    emit(v, &r, webhook_stop_cause(v->service, q));
}

static void visit_dead_letters(const struct visitor *v, const struct queue_meta *q)
{
    const struct queue_settings *settings = &q->settings;
    char name[QUEUE_NAME_MAX + 1];
    struct route_view r = {ROUTE_TYPE_DEAD_LETTERS, END(QUEUE, q->name), END(QUEUE, name), q->vhost,
                           .owner = q->dead_letter_author != NULL ? q->dead_letter_author->user : q->user};
    if (!queue_dead_letter_target(q, name)) {
        if (settings->dead_letter != DEAD_LETTER_EXCHANGE)
            return;
        r.to = (struct route_end)END(EXCHANGE, settings->dead_letter_exchange);
        r.filter = settings->dead_letter_routing_key;
    }
    /* Behind an exchange, each target has its own verdict, which the alert move_blocked reports. */
    struct forwarding step = {q->dead_letter_author, q->vhost, .from_queue = q};
    if (r.to.kind == END_QUEUE && (step.to_queue = metadata_queue(metadata_of(v), q->vhost, name)) == NULL &&
        settings->dead_letter_queue == NULL)
        return; /* The queue has had no dead letter. */
    enum stop_cause cause = step_stop_cause(v->service, &step);
    if (cause == STOP_NONE && (step.author = policy_author(q->policy)) != NULL)
        cause = step_stop_cause(v->service, &step);
    emit(v, &r, cause);
}

static void visit_queue(const struct visitor *v, const struct queue_meta *q)
{
    const Flotilla__MoveTaskRecord *task = queue_active_move_task(q);
    if (q->settings.webhook_url != NULL && wants(v, q->webhook_author))
        visit_webhook(v, q);
    if (task != NULL && task->target[0] != '\0' && !queue_holds_copies(q) && wants(v, task->author))
        emit(v,
             &(struct route_view){ROUTE_TYPE_REDRIVE, END(QUEUE, q->name), END(QUEUE, task->target), q->vhost,
                                  .owner = user_of(task->author)},
             STOP_NONE);
    if (v->account != NULL || q->storage == QUEUE_STREAM)
        return;
    if (q->settings.deliver_subject != NULL)
        emit(v,
             &(struct route_view){ROUTE_TYPE_PUSH, END(QUEUE, q->name),
                                  END(SUBJECT, q->settings.deliver_subject), q->vhost,
                                  .protocol = q->management.manager, .owner = q->user},
             queue_is_denied_to_team(v->service, q) ? STOP_TEAM_DENIED : STOP_NONE);
    visit_dead_letters(v, q);
}

static void visit_subscription(const struct visitor *v, const struct subscription *s)
{
    struct route_view r = {ROUTE_TYPE_SUBSCRIPTION, END(EXCHANGE, s->topic), END(QUEUE, s->queue), s->vhost,
                           .owner = user_of(s->author)};
    if (s->is_pending)
        set_state(&r, ROUTE_PAUSED, "its endpoint has not confirmed it");
    enum stop_cause cause = subscription_stop_cause(v->service, s);
    emit(v, &r, cause);
    if (s->dead_letter_queue == NULL || v->account != NULL)
        return;
    r.type = ROUTE_TYPE_DEAD_LETTERS;
    r.to.name = s->dead_letter_queue;
    if (cause == STOP_POLICY) /* That is when it gets the messages. */
        set_state(&r, ROUTE_RUNNING, NULL);
    emit(v, &r, STOP_NONE);
}

static void visit_binding(const struct visitor *v, const struct walked_definition *d)
{
    const struct binding_meta *b = d->binding;
    const char *vhost = d->exchange->vhost;
    const struct queue_meta *q =
        b->to_exchange ? NULL : metadata_queue(metadata_of(v), vhost, b->destination);
    struct route_view r = {ROUTE_TYPE_BINDING,
                           END(EXCHANGE, b->source),
                           {b->to_exchange ? END_EXCHANGE : END_QUEUE, b->destination},
                           vhost,
                           b->routing_key,
                           .owner = user_of(d->author)};
    const struct forwarding step = {d->author, vhost, .from_exchange = b->source, .to_queue = q,
                                    .to_exchange = q == NULL ? b->destination : NULL};
    if (q != NULL && q->storage != QUEUE_STREAM)
        emit_to_readers(v, &r, q, d->author);
    else
        emit(v, &r, d->author != NULL ? step_stop_cause(v->service, &step) : STOP_NONE);
}

static void visit_alternate(const struct visitor *v, const struct walked_definition *d)
{
    const struct exchange_meta *e = d->exchange;
    const char *alternate =
        policy_alternate(e->policy, e->alternate, e->declaration.data, e->declaration.size);
    const struct forwarding step = {d->author, e->vhost, .from_exchange = e->name, .to_exchange = alternate};
    if (alternate != NULL)
        emit(v,
             &(struct route_view){ROUTE_TYPE_ALTERNATE, END(EXCHANGE, e->name), END(EXCHANGE, alternate),
                                  e->vhost, .owner = user_of(d->author)},
             d->author != NULL ? step_stop_cause(v->service, &step) : STOP_NONE);
}

static void visit_definition(const struct visitor *v, const struct walked_definition *d)
{
    const struct queue_meta *q = d->queue;
    if (q != NULL && v->account == NULL && (q->storage == QUEUE_ATTACHED || q->storage == QUEUE_STREAM))
        visit_attachment(v, q);
    if (q != NULL)
        visit_queue(v, q);
    else if (d->subscription != NULL && wants(v, d->author))
        visit_subscription(v, d->subscription);
    else if (v->account == NULL)
        (d->binding != NULL ? visit_binding : visit_alternate)(v, d);
}

static void visit_republish(const struct visitor *v, const struct topic_meta *topic)
{
    char pattern[SUBJECT_MAX + 1];
    const char *setting = topic_setting(topic, TOPIC_REPUBLISH);
    if (setting != NULL && setting[0] != '\0' && republish_pattern(setting, pattern))
        emit(v,
             &(struct route_view){ROUTE_TYPE_REPUBLISH, END(TOPIC, topic->name), END(SUBJECT, pattern),
                                  .owner = user_of(topic->republish_author)},
             republish_stop_cause(v->service, topic, pattern));
}

static void visit_subjects(void *visitor, const struct topic_meta *topic)
{
    const struct visitor *v = visitor;
    struct subject_list list;
    if (!topic_has_subjects(topic))
        return;
    pace_charge(v->service->env, ROUTE_COST);
    visit_republish(v, topic);
    if (!topic_captures(topic) || !subject_list_parse(&list, topic_setting(topic, TOPIC_SUBJECTS)))
        return;
    for (size_t i = 0; i < list.count; i++)
        emit(v,
             &(struct route_view){ROUTE_TYPE_CAPTURE, END(SUBJECT, list.patterns[i]), END(TOPIC, topic->name),
                                  .owner = user_of(topic->subjects_author)},
             capture_stop_cause(v->service, topic, list.patterns[i]));
}

/* ---- all routes ---- */

bool route_scan_step(struct service *s, struct route_scan *scan, route_visitor each, void *data)
{
    struct visitor v = {s, each, data, NULL};
    struct walked_definition d;
    for (unsigned i = 0; i < ROUTE_SCAN_STEP_COST / ROUTE_COST; i++) {
        if (!metadata_next_definition(metadata_of(&v), &scan->cursor, &d)) {
            metadata_each_topic(metadata_of(&v), visit_subjects, &v);
            return false;
        }
        visit_definition(&v, &d);
    }
    return true;
}

void route_view_each_of_account(struct service *s, const char *user, uint64_t created, route_visitor each,
                                void *data)
{
    const struct visitor v = {s, each, data, &(Flotilla__Author){.user = (char *)user, .created = created}};
    struct definition_cursor cursor = {0};
    uint64_t count = 0;
    if (!authorize_is_enforced(&s->sessions))
        return;
    for (struct walked_definition d; metadata_next_definition(metadata_of(&v), &cursor, &d); count++)
        visit_definition(&v, &d);
    pace_charge(s->env, count * SKIPPED_COST);
}

void route_view_each_of_user(struct service *s, const char *user, route_visitor each, void *data)
{
    const Flotilla__UserRecord *record = metadata_user(cluster_metadata(s->cluster), user);
    if (record != NULL)
        route_view_each_of_account(s, user, record->created, each, data);
}

/* ---- the routes from a topic, by a breadth-first search ---- */

struct vertex {
    enum route_end_kind kind;
    const void *object;
};

struct search {
    struct visitor caller;
    struct bytes vertices; /* An array of struct vertex, in the order of their discovery. */
    struct id_map known;   /* The objects of `vertices`, by address. */
    size_t route_count;
};

static void discover(struct search *s, enum route_end_kind kind, const void *object)
{
    if (object == NULL || id_map_find(&s->known, (uintptr_t)object) != NULL)
        return;
    id_map_add(&s->known, (uintptr_t)object, s);
    bytes_append(&s->vertices, &(struct vertex){kind, object}, sizeof(struct vertex));
}

static void follow(void *data, const struct route_view *r)
{
    struct search *s = data;
    const struct metadata *m = metadata_of(&s->caller);
    s->route_count++;
    s->caller.each(s->caller.data, r);
    if (r->to.kind == END_EXCHANGE)
        discover(s, END_EXCHANGE, metadata_exchange(m, r->vhost, r->to.name));
    const struct queue_meta *q = r->to.kind == END_QUEUE ? metadata_queue(m, r->vhost, r->to.name) : NULL;
    if (q != NULL && q->storage == QUEUE_STREAM) /* What it receives is stored in its topic. */
        discover(s, END_TOPIC, metadata_topic_by_id(m, q->topic_id));
    else
        discover(s, END_QUEUE, q);
}

static void expand(struct search *s, struct vertex from)
{
    const struct visitor v = {s->caller.service, follow, s, NULL};
    const struct queue_meta *q;
    struct walked_definition d;
    if (from.kind == END_QUEUE) {
        visit_queue(&v, from.object);
    } else if (from.kind == END_EXCHANGE) {
        for (size_t i = 0; s->route_count <= TOPIC_ROUTES_MAX && exchange_part(from.object, i, &d); i++)
            visit_definition(&v, &d);
    } else {
        for (size_t i = 0; s->route_count <= TOPIC_ROUTES_MAX && (q = topic_queue_at(from.object, i)) != NULL;
             i++)
            visit_attachment(&v, q);
        visit_republish(&v, from.object);
    }
}

bool route_view_each_from_topic(struct service *service, const struct topic_meta *topic, route_visitor each,
                                void *data)
{
    struct search s = {.caller = {service, each, data, NULL}};
    discover(&s, END_TOPIC, topic);
    for (size_t i = 0; s.route_count <= TOPIC_ROUTES_MAX && i < s.vertices.size / sizeof(struct vertex); i++)
        expand(&s, ((const struct vertex *)s.vertices.data)[i]);
    pace_charge(service->env, s.route_count * ROUTE_COST);
    bytes_close(&s.vertices);
    id_map_close(&s.known);
    return s.route_count <= TOPIC_ROUTES_MAX;
}

/* A group stores neither the address nor the token of its creator, so only a deny rule is conclusive. */
struct route_view route_view_of_group(struct service *s, const char *topic, const char *group,
                                      const char *owner)
{
    struct route_view r = {ROUTE_TYPE_GROUP, END(TOPIC, topic), END(GROUP, group), .owner = owner};
    const struct access_request request = {owner, "", ACL_READ, ACL_TOPIC, topic, NULL};
    if (scope_is_denied(&s->sessions, restricted_scope_of(&s->sessions, ACL_GROUP, group), ACL_TOPIC, topic))
        set_state(&r, ROUTE_STOPPED, "a rule denies the source to its team");
    else if (owner != NULL && authorize_is_denied_by_rule(&s->sessions, &request))
        set_state(&r, ROUTE_RESTRICTED, "its creator may not read the source, but other readers may");
    return r;
}

/* ---- rights ---- */

static bool may_describe(const struct session *session, const struct route_view *r, struct route_end end)
{
    switch (end.kind) {
    case END_TOPIC:
        return authorize_permits(session, ACL_DESCRIBE, ACL_TOPIC, end.name);
    case END_GROUP:
        return authorize_permits(session, ACL_DESCRIBE, ACL_GROUP, end.name);
    case END_QUEUE:
        return permits_in_vhost(session, ACL_DESCRIBE, ACL_QUEUE, r->vhost, end.name);
    case END_EXCHANGE: /* The default exchange has no rules. */
        return end.name[0] == '\0' ||
               permits_in_vhost(session, ACL_DESCRIBE, ACL_EXCHANGE, r->vhost, end.name);
    case END_SUBJECT: /* It is a setting of the other end, like a URL. */
        return r->type == ROUTE_TYPE_PUSH ||
               authorize_permits(session, ACL_DESCRIBE_CONFIGS, ACL_TOPIC,
                                 r->from.kind == END_TOPIC ? r->from.name : r->to.name);
    case END_URL:
        break;
    }
    return true;
}

/* The owner is shown to the same users as that of the receiving object. */
static const char *visible_owner(const struct session *session, const struct route_view *r)
{
    static const enum acl_resource resources[] = {[END_TOPIC] = ACL_TOPIC,
                                                  [END_GROUP] = ACL_GROUP,
                                                  [END_QUEUE] = ACL_QUEUE,
                                                  [END_EXCHANGE] = ACL_EXCHANGE};
    char scoped[ACL_SCOPED_NAME_SIZE];
    const struct route_end end = r->to.kind == END_URL || r->to.kind == END_SUBJECT ? r->from : r->to;
    bool is_scoped = acl_resource_is_scoped(resources[end.kind]);
    if (is_scoped)
        acl_scoped_name(r->vhost, end.name, scoped);
    return view_visible_owner(session, resources[end.kind], is_scoped ? scoped : end.name, r->owner);
}

bool route_view_show(const struct session *session, const struct route_view *route, struct route_view *shown)
{
    if (!may_describe(session, route, route->from) || !may_describe(session, route, route->to))
        return false;
    *shown = *route;
    shown->owner = visible_owner(session, route);
    return true;
}
