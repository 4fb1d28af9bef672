/* Implements the states of the alerts; see alert_table.h. */
#include "node/monitor/alert_table.h"
#include "node/env/limit_usage.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>

static void write_subject(const struct alert_condition *c, char subject[ALERT_SUBJECT_SIZE])
{
    enum alert_scope scope = alert_rule_find(c->code)->scope;
    const char *kind = scope == ALERT_ON_QUEUE ? "queue " : ""; /* A route's name includes its kind. */
    if (scope == ALERT_ON_CLUSTER)
        snprintf(subject, ALERT_SUBJECT_SIZE, "cluster");
    else if (scope == ALERT_ON_NODE)
        snprintf(subject, ALERT_SUBJECT_SIZE, "node %" PRIu32, host_of_node(c->node_id));
    else if (scope == ALERT_ON_LIMIT)
        snprintf(subject, ALERT_SUBJECT_SIZE, "limit %s", c->name);
    else if (scope == ALERT_ON_GROUP)
        snprintf(subject, ALERT_SUBJECT_SIZE, "group %s", c->name);
    else if (strcmp(c->vhost, "/") == 0)
        snprintf(subject, ALERT_SUBJECT_SIZE, "%s%s", kind, c->name);
    else
        snprintf(subject, ALERT_SUBJECT_SIZE, "%s%s in vhost %s", kind, c->name, c->vhost);
}

void alert_table_key(const struct alert_condition *condition, char key[ALERT_KEY_SIZE])
{
    char subject[ALERT_SUBJECT_SIZE];
    write_subject(condition, subject);
    snprintf(key, ALERT_KEY_SIZE, "%.30s/%s", condition->code, subject);
}

const struct alert_entry *alert_table_find(const struct alert_table *t, const char *key)
{
    struct alert_entry *e;
    HASH_FIND_STR(t->entries, key, e);
    return e;
}

static bool is_on_object(const struct alert_rule *rule)
{
    return rule->scope == ALERT_ON_QUEUE || rule->scope == ALERT_ON_GROUP || rule->scope == ALERT_ON_ROUTE;
}

static struct alert_entry *add(struct alert_table *t, const struct alert_rule *rule,
                               const struct alert_condition *c)
{
    bool has_name = is_on_object(rule);
    if (HASH_COUNT(t->entries) >= ALERTS_MAX ||
        (has_name && !limit_admits(t->env, LIMIT_OBJECT_ALERTS, t->object_alerts + 1)))
        return NULL;
    struct fair_hold share = {0};
    if (has_name && !fair_table_take_by_tag(&share, t->env, LIMIT_OBJECT_ALERTS, c->owner, 1))
        return NULL;
    t->object_alerts += has_name;
    limit_report(t->env, LIMIT_OBJECT_ALERTS, t, t->object_alerts);
    struct alert_entry *e = memory_zalloc(sizeof(*e));
    e->alert.rule = rule;
    e->share = share;
    e->alert.node_id = host_of_node(c->node_id);
    snprintf(e->alert.vhost, ALERT_NAME_SIZE, "%s", rule->scope == ALERT_ON_QUEUE ? c->vhost : "");
    snprintf(e->alert.name, ALERT_NAME_SIZE, "%s", has_name ? c->name : "");
    write_subject(c, e->alert.subject);
    alert_table_key(c, e->key);
    HASH_ADD_STR(t->entries, key, e);
    return e;
}

void alert_table_observe(struct alert_table *t, const struct alert_condition *condition)
{
    char key[ALERT_KEY_SIZE];
    struct alert_entry *e;
    const struct alert_rule *rule = alert_rule_find(condition->code);
    if (rule == NULL)
        return;
    alert_table_key(condition, key);
    HASH_FIND_STR(t->entries, key, e);
    if (e == NULL && (e = add(t, rule, condition)) == NULL)
        return;
    bool is_on_node = rule->scope == ALERT_ON_NODE;
    if (is_on_node && e->holds)
        return;
    e->holds = true;
    if (is_on_node && core_of_node(condition->node_id) != 0)
        snprintf(e->alert.message, sizeof(e->alert.message), "core %" PRIu32 ": %s",
                 core_of_node(condition->node_id), condition->message);
    else
        snprintf(e->alert.message, sizeof(e->alert.message), "%s", condition->message);
}

static enum alert_state next_state(const struct alert_entry *e, uint64_t now_ms)
{
    const struct alert_rule *rule = e->alert.rule;
    uint64_t elapsed_ms = now_ms - e->state_ms;
    bool is_damped = e->firings >= ALERT_FLAP_FIRINGS && elapsed_ms < ALERT_FLAP_MS;
    switch (e->state) {
    case ALERT_INACTIVE:
        return e->holds ? ALERT_PENDING : ALERT_INACTIVE;
    case ALERT_PENDING:
        return !e->holds ? ALERT_INACTIVE : elapsed_ms < rule->for_ms ? ALERT_PENDING : ALERT_FIRING;
    case ALERT_FIRING:
        return e->holds ? ALERT_FIRING : ALERT_RECOVERING;
    default:
        if (e->holds)
            return ALERT_FIRING;
        return elapsed_ms < rule->keep_ms || is_damped ? ALERT_RECOVERING : ALERT_INACTIVE;
    }
}

static void evaluate(struct alert_table *t, struct alert_entry *e, uint64_t now_ms, int64_t time_ms)
{
    bool was_shown = alert_is_shown(e);
    if (e->state == ALERT_INACTIVE)
        e->alert.since_ms = time_ms;
    for (enum alert_state next; (next = next_state(e, now_ms)) != e->state;) {
        e->state = next;
        e->state_ms = now_ms;
    }
    e->holds = false;
    if (alert_is_shown(e) != was_shown) {
        e->firings += !was_shown;
        t->changed(t->data, &e->alert, !was_shown);
    }
}

static int compare_entries(const struct alert_entry *x, const struct alert_entry *y)
{
    const struct alert *a = &x->alert, *b = &y->alert;
    if (a->rule->is_error != b->rule->is_error)
        return a->rule->is_error ? -1 : 1;
    return (a->since_ms > b->since_ms) - (a->since_ms < b->since_ms);
}

void alert_table_evaluate(struct alert_table *t, uint64_t now_ms, int64_t time_ms)
{
    struct alert_entry *e, *next;
    HASH_ITER (hh, t->entries, e, next) {
        evaluate(t, e, now_ms, time_ms);
        if (e->state == ALERT_INACTIVE && now_ms - e->state_ms >= ALERT_FLAP_MS) {
            HASH_DEL(t->entries, e);
            t->object_alerts -= is_on_object(e->alert.rule);
            limit_report(t->env, LIMIT_OBJECT_ALERTS, t, t->object_alerts);
            fair_hold_close(&e->share);
            free(e);
        }
    }
    HASH_SORT(t->entries, compare_entries);
}

void alert_table_close(struct alert_table *t)
{
    struct alert_entry *e, *next;
    HASH_ITER (hh, t->entries, e, next) {
        HASH_DEL(t->entries, e);
        t->object_alerts -= is_on_object(e->alert.rule);
        limit_report(t->env, LIMIT_OBJECT_ALERTS, t, t->object_alerts);
        fair_hold_close(&e->share);
        free(e);
    }
}
