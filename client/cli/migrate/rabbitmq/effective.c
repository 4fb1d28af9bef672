/* See effective.h. */
#include "client/cli/migrate/rabbitmq/effective.h"

#include "client/cli/migrate/report.h"
#include "proto/amqp/default_type.h"
#include "proto/amqp/policy.h"
#include "proto/error.h"
#include "proto/util/units.h"

static bool is(const char *a, const char *b)
{
    return strcmp(a, b) == 0;
}

/* ---- queues ---- */

struct selected_policy {
    json_t *body;
    struct queue_setting settings[POLICY_SETTINGS_MAX];
    struct policy policy;
};

/* Translates the queue's policy, which stays empty if it has none. Returns false if that fails. */
static bool select_policy(const struct rabbit_survey *s, const json_t *queue, bool is_operator,
                          struct selected_policy *p)
{
    const char *name = cli_member_text(queue, is_operator ? "operator_policy" : "policy");
    const json_t *original = rabbit_policy_of(s, queue, is_operator);
    json_t *value;
    p->policy = (struct policy){.name = name, .is_operator = is_operator, .settings = p->settings};
    if (original == NULL)
        return name[0] == 0;
    json_t *unscoped = json_pack("{ss so*}", "pattern", "", "definition",
                                 json_deep_copy(cli_member(original, "definition")));
    (void)rabbitmq_policy_limit_replicas(cli_member(unscoped, "definition"));
    p->body = rabbitmq_policy_import_known(unscoped, is_operator, NULL, NULL);
    json_decref(unscoped);
    json_object_foreach (cli_member(p->body, "settings"), name, value)
        p->settings[p->policy.setting_count++] = (struct queue_setting){name, json_string_value(value)};
    return p->body != NULL;
}

/* A value that is in conflict counts too, because it has an effect in RabbitMQ. */
static json_t *resolve(const struct policy_subject *q, const struct selected_policy policies[2])
{
    const struct queue_setting_key *key;
    struct policy_outcome outcome;
    json_t *settings = json_object();
    policy_resolve(q, &policies[0].policy, &policies[1].policy, &outcome);
    for (size_t i = 0; (key = queue_setting_key(i)) != NULL; i++) {
        const char *value = queue_setting_value(q->set, q->set_count, key->name);
        for (size_t j = 0; j < outcome.count; j++)
            value = is(outcome.items[j].name, key->name) ? outcome.items[j].value : value;
        if (queue_setting_fits(key->name, outcome.settings.is_stream))
            json_object_set_new(settings, key->name, json_string(value != NULL ? value : key->default_value));
    }
    if (outcome.settings.dead_letter == DEAD_LETTER_EXCHANGE)
        json_object_set_new(settings, "dead-letter", json_string("exchange"));
    return settings;
}

json_t *effective_settings(const struct rabbit_survey *s, const json_t *queue)
{
    struct selected_policy policies[2] = {0};
    struct amqp_queue_plan plan = {0};
    struct amqp_argument_error error;
    struct queue_settings parsed;
    json_t *settings = NULL, *typed = json_deep_copy(queue);
    json_object_set(cli_member(typed, "arguments"), "x-queue-type", cli_member(queue, "type"));
    if (amqp_plan_queue_json(&plan, typed, &error) &&
        queue_settings_parse(&parsed, plan.settings, plan.setting_count, NULL) == 0 &&
        select_policy(s, queue, false, &policies[0]) && select_policy(s, queue, true, &policies[1]))
        settings = resolve(&(struct policy_subject){cli_member_text(queue, "name"), plan.settings,
                                                    plan.setting_count, .declaration = plan.declaration.data,
                                                    .declaration_size = plan.declaration.size},
                           policies);
    json_decref(policies[0].body);
    json_decref(policies[1].body);
    json_decref(typed);
    amqp_queue_plan_close(&plan);
    return settings;
}

static bool values_agree(const char *a, const char *b)
{
    int64_t x, y;
    return is(a, b) || (units_parse_duration(a, &x) && units_parse_duration(b, &y) && x == y) ||
           (units_parse_size(a, &x) && units_parse_size(b, &y) && x == y);
}

/* Returns true for the settings that concern only storage and figures, and for those that a cutover has
 * changed on one side after comparing them. */
static bool may_differ(const json_t *queue, const char *name, const struct queue_progress *progress)
{
    if (is(name, "max-attempts") || strncmp(name, "dead-letter", strlen("dead-letter")) == 0)
        return strncmp(cli_member_text(queue, "policy"), OWN_PREFIX, strlen(OWN_PREFIX)) == 0;
    return is(name, "replicas") || is(name, "count-backlog") || is(name, "require-encryption") ||
           (is(name, "topic") && queue_has_type(queue, "stream")) ||
           (is(name, "overflow") && progress->overflow[0] != 0);
}

void effective_compare_queue(const struct rabbit_survey *s, const json_t *queue, const json_t *actual,
                             const struct queue_progress *progress)
{
    char title[QUEUE_KEY_SIZE];
    json_t *wanted = effective_settings(s, queue), *value;
    const char *name;
    queue_title(queue, title);
    if (wanted == NULL)
        migrate_risk(s->m, "queue", title, "settings",
                     "its type, arguments or policies have no translation, so they cannot be compared");
    json_object_foreach (wanted, name, value)
        if (!values_agree(json_string_value(value), cli_member_text(actual, name)) &&
            !may_differ(queue, name, progress))
            migrate_risk(s->m, "queue", title, name,
                         "%s is '%s' in Flotilla and '%s' in RabbitMQ; `flotilla queue describe` shows where "
                         "the value comes from",
                         name, cli_member_text(actual, name), json_string_value(value));
    json_decref(wanted);
}

/* ---- exchanges and policies ---- */

static void compare_exchange(const struct rabbit_survey *s, const json_t *translated, const json_t *copy)
{
    char key[QUEUE_KEY_SIZE], title[QUEUE_KEY_SIZE];
    const json_t *original = json_object_get(s->exchanges_by_key, queue_key_of(copy, key));
    const json_t *entry = json_object_get(cli_member(translated, "exchanges"), cli_member_text(copy, "name"));
    const json_t *alternate = cli_member(original, "arguments.alternate-exchange");
    if (original == NULL || cli_member_text(copy, "name")[0] == 0)
        return;
    if (alternate == NULL)
        alternate = cli_member(rabbit_policy_of(s, original, false), "definition.alternate-exchange");
    if (!is(cli_member_text(alternate, ""), cli_member_text(copy, "effective_alternate")))
        migrate_risk(s->m, "exchange", queue_title(copy, title), "alternate",
                     "its alternate exchange is '%s' in Flotilla and '%s' in RabbitMQ",
                     cli_member_text(copy, "effective_alternate"), cli_member_text(alternate, ""));
    if (cli_member_integer(copy, "binding_count") > (int64_t)json_array_size(cli_member(entry, "bindings")))
        migrate_risk(s->m, "exchange", queue_title(copy, title), "bindings",
                     "it has bindings that RabbitMQ lacks; `flotilla exchange describe` lists them");
}

static void compare_policy(const struct rabbit_survey *s, const json_t *translated, const json_t *copy)
{
    char title[QUEUE_KEY_SIZE];
    const bool is_operator = cli_member_is_true(copy, "operator");
    if (json_object_get(cli_member(translated, is_operator ? "operator-policies" : "policies"),
                        cli_member_text(copy, "name")) == NULL)
        migrate_risk(s->m, is_operator ? "operator-policy" : "policy", queue_title(copy, title), "extra",
                     "only Flotilla has it; delete it if it was copied before RabbitMQ deleted it");
}

/* Passes each item of the target's list to `compare`, with the translation of its virtual host. */
static int compare_list(const struct rabbit_survey *s, const char *vhost, const char *operation,
                        void (*compare)(const struct rabbit_survey *s, const json_t *translated,
                                        const json_t *copy))
{
    json_t *list, *item;
    int rc = target_call(&s->m->target, operation, json_pack("{ss}", "vhost", vhost), true, &list);
    for (size_t i = 0; (item = json_array_get(cli_member(list, "items"), i)) != NULL; i++) {
        json_object_set_new(item, "vhost", json_string(vhost));
        compare(s,
                is(vhost, "/") ? s->translated : json_object_get(cli_member(s->translated, "vhosts"), vhost),
                item);
    }
    json_decref(list);
    return rc == ERR_UNKNOWN_VHOST ? 0 : rc;
}

int effective_compare(const struct rabbit_survey *s, const struct cutover_journal *journal)
{
    const json_t *item;
    int rc = 0;
    for (size_t i = 0; rc == 0 && (item = json_array_get(s->queues, i)) != NULL; i++) {
        char key[QUEUE_KEY_SIZE];
        json_t *copy;
        if (!queue_moves(item))
            continue;
        const struct queue_progress progress = cutover_journal_get(journal, queue_key_of(item, key));
        rc = target_call(
            &s->m->target, "getQueue",
            json_pack("{sO sO}", "vhost", cli_member(item, "vhost"), "queue", cli_member(item, "name")),
            false, &copy);
        if (rc == 0)
            effective_compare_queue(s, item, cli_member(copy, "effective_settings"), &progress);
        else if (rc == ERR_UNKNOWN_QUEUE || rc == ERR_UNKNOWN_VHOST)
            rc = 0;
        json_decref(copy);
    }
    for (size_t i = 0; rc == 0 && (item = json_array_get(cli_member(s->definitions, "vhosts"), i)) != NULL;
         i++) {
        rc = compare_list(s, cli_member_text(item, "name"), "listExchanges", compare_exchange);
        if (rc == 0)
            rc = compare_list(s, cli_member_text(item, "name"), "listPolicies", compare_policy);
    }
    return rc;
}
