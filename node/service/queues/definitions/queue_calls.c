/* Declares, finds, changes and deletes queues; see definitions.h. */
#include "node/cluster/metadata/queues/policies.h"
#include "node/cluster/secrets.h"
#include "node/config/config.h"
#include "node/config/webhook_hosts.h"
#include "node/selector/selector.h"
#include "node/service/queues/definitions/definition_op.h"
#include "node/service/removal/removal.h"
#include "proto/error.h"
#include "proto/queue/dependencies.h"
#include "proto/queue/virtual_topic.h"
#include <stdio.h>
#include <string.h>

/* ---- settings ---- */

static int fail_for_queue(struct definition_op *op, int error, const char *reason)
{
    return op_fail(op, error, "queue '%s' in vhost '%s': %s", op->name, op->vhost, reason);
}

/* Keeps the flags of `cause`, and adds the queue's name to its message. */
static int fail_with_cause(struct definition_op *op, struct error *cause)
{
    error_wrap(cause, "queue '%s' in vhost '%s'", op->name, op->vhost);
    async_explain_with(&op->req->async, cause);
    return cause->code;
}

/* Marks the error of `op`, which has the code `status`, as one that may quote a webhook's URL. */
static int mark_as_secret(struct definition_op *op, int status)
{
    struct error error;
    (void)error_copy(&error, op->req->error);
    error.may_quote_secret = true;
    async_explain_with(&op->req->async, &error);
    return status;
}

static int check_count(struct definition_op *op, size_t count)
{
    if (count <= QUEUE_SETTINGS_MAX)
        return 0;
    return op_fail(op, ERR_INVALID_CONFIG, "%zu settings for queue '%s', allowed: at most %d; name each once",
                   count, op->name, QUEUE_SETTINGS_MAX);
}

static int parse_settings(struct definition_op *op, const struct queue_setting *set, size_t count,
                          struct queue_settings *settings)
{
    struct error error;
    int rc = queue_settings_parse(settings, set, count, &error);
    if (rc != 0)
        return fail_with_cause(op, &error);
    if (settings->dead_letter_queue != NULL && strcmp(settings->dead_letter_queue, op->name) == 0)
        return fail_for_queue(op, ERR_INVALID_CONFIG, "dead-letter-queue must be another queue");
    return 0;
}

/* `q` is NULL for a new queue. Sets `rules` to those after the change. */
static int check_management(struct definition_op *op, const struct queue_meta *q,
                            const struct management *change, const struct queue_settings *settings,
                            uint32_t *rules)
{
    struct error error;
    struct merged_management merged;
    int rc = management_merge(&merged, q != NULL ? &q->management : NULL, change, RULES_OF_QUEUES, &error);
    *rules = merged.value.rules;
    const char *fault = rc != 0 ? error_describe(&error) : rules_conflict(*rules, settings);
    return fault != NULL ? fail_for_queue(op, ERR_INVALID_CONFIG, fault) : 0;
}

/* Checks a list of settings as a client has sent it. */
static int check_list(struct definition_op *op, const struct queue_setting *set, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (set[i].value != NULL && queue_setting_is_encrypted(set[i].name, set[i].value))
            return op_fail(op, ERR_INVALID_CONFIG,
                           "%s is invalid; send its clear value, which the node encrypts", set[i].name);
    int rc = check_count(op, count);
    return rc != 0 ? rc : op_require_deliver_subject(op, set, count);
}

static int check_effects(struct definition_op *op, const struct queue_settings *in_effect,
                         const struct queue_setting *set, size_t count, uint64_t chosen)
{
    for (size_t i = 0; i < count; i++) {
        const char *reason = queue_setting_idle_reason(in_effect, set[i].name, set[i].value);
        if (reason != NULL && (chosen & queue_setting_bit(set[i].name)) != 0)
            return op_fail(op, ERR_INVALID_CONFIG, "queue '%s' in vhost '%s': %s %s", op->name, op->vhost,
                           set[i].name, reason);
    }
    return 0;
}

/* The index of a topic removes each message at its age, and asks no queue. */
static int check_hold(struct definition_op *op, const struct queue_settings *settings,
                      const struct queue_setting *set, size_t count)
{
    if (settings->topic == NULL || !settings->hold || queue_setting_value(set, count, "hold") == NULL)
        return 0;
    const struct topic_meta *topic = metadata_topic(op_metadata(op), settings->topic);
    return topic != NULL && topic_config_is_indexed(&topic->config)
               ? fail_for_queue(
                     op, ERR_INVALID_CONFIG,
                     "hold has no effect on a topic with an index by subject; remove it, and raise the "
                     "topic's retention.ms instead")
               : 0;
}

static struct policy_subject declared_subject(const struct definition_op *op)
{
    const struct queue_declaration *d = &op->queue;
    struct policy_subject q = {op->name,
                               d->settings,
                               d->setting_count,
                               d->is_transient || d->is_exclusive,
                               d->declaration.data,
                               d->declaration.size,
                               .rules = d->management.rules,
                               .manager = d->management.manager,
                               .has_default_deadline = true};
    q.chosen = d->origin != SETTINGS_OF_PROTOCOL ? queue_settings_chosen_at_creation(&q) : 0;
    return q;
}

/* A client's settings in the form that the metadata stores. */
struct stored_settings {
    struct queue_setting items[QUEUE_SETTINGS_MAX];
    size_t count;
    char texts[3][SECRET_TEXT_SIZE]; /* For webhook-url, webhook-secret and callback-secret. */
};

/* The list must be valid. An overridden value has not been checked and may be a secret, so it is left out. */
static int encrypt_settings(struct definition_op *op, const struct queue_setting *set, size_t count,
                            struct stored_settings *stored)
{
    size_t texts = 0;
    stored->count = 0;
    for (size_t i = 0; i < count; i++) {
        struct queue_setting s = set[i];
        size_t later = i + 1;
        while (later < count && strcmp(set[later].name, s.name) != 0)
            later++;
        if (later < count)
            continue;
        if (s.value != NULL && queue_setting_needs_encryption(s.name, s.value) &&
            (s.value = cluster_encrypt_secret(op->service->cluster,
                                              (struct secret_owner){s.name, op->vhost, op->name}, s.value,
                                              stored->texts[texts++])) == NULL)
            return fail_for_queue(op, ERR_INVALID_CONFIG, SECRETS_NO_KEY_TEXT);
        stored->items[stored->count++] = s;
    }
    return 0;
}

/* A webhook reads the queue on behalf of the user who sets its URL. */
static int check_webhook(struct definition_op *op, const char *url, bool is_transient_queue)
{
    struct url_verdict verdict;
    struct error url_error;
    if (url == NULL)
        return 0;
    if (is_transient_queue)
        return fail_for_queue(op, ERR_INVALID_CONFIG, "a transient queue cannot have webhook-url");
    op->change.authored |= AUTHORED_WEBHOOK;
    int rc = op_require(op, ACL_READ, ACL_QUEUE, op->name);
    if (rc == 0 && !webhook_hosts_allow(op->service->config->webhook_hosts, url, &verdict, &url_error))
        return mark_as_secret(op, fail_for_queue(op, ERR_INVALID_CONFIG, error_describe(&url_error)));
    return rc;
}

/* ---- the rights for dead letters ---- */

static bool has_other_dead_letter_target(const struct queue_settings *a, const struct queue_settings *b)
{
    return a->dead_letter != b->dead_letter || !queue_settings_agree(a, b, "dead-letter-queue") ||
           !queue_settings_agree(a, b, "dead-letter-exchange") ||
           !queue_settings_agree(a, b, "dead-letter-routing-key");
}

/* The limits with which a queue turns messages into dead letters. Each may be QUEUE_NO_LIMIT. */
struct death_limits {
    int64_t ttl_ms, max_length, max_bytes;
};

static struct death_limits death_limits_of(const struct queue_settings *s)
{
    if (s->dead_letter_on != DEAD_LETTER_ON_ALL)
        return (struct death_limits){QUEUE_NO_LIMIT, QUEUE_NO_LIMIT, QUEUE_NO_LIMIT};
    if (s->overflow == OVERFLOW_REJECT_PUBLISH)
        return (struct death_limits){s->ttl_ms, QUEUE_NO_LIMIT, QUEUE_NO_LIMIT};
    return (struct death_limits){s->ttl_ms, s->max_length, s->max_bytes};
}

static bool is_lowered(int64_t before, int64_t after)
{
    return after != QUEUE_NO_LIMIT && (before == QUEUE_NO_LIMIT || after < before);
}

static bool slows_deliveries(const struct queue_settings *before, const struct queue_settings *after)
{
    return (before->paused == QUEUE_RUNNING && after->paused != QUEUE_RUNNING) ||
           is_lowered(before->rate, after->rate) || is_lowered(before->max_in_flight, after->max_in_flight);
}

/* Returns true if the change can make dead letters of messages that would have stayed in the queue. */
static bool causes_more_deaths(const struct queue_settings *before, const struct queue_settings *after)
{
    struct death_limits a = death_limits_of(before), b = death_limits_of(after);
    if (is_lowered(a.ttl_ms, b.ttl_ms) || is_lowered(a.max_length, b.max_length) ||
        is_lowered(a.max_bytes, b.max_bytes))
        return true;
    bool has_limit =
        b.ttl_ms != QUEUE_NO_LIMIT || b.max_length != QUEUE_NO_LIMIT || b.max_bytes != QUEUE_NO_LIMIT;
    if (has_limit && slows_deliveries(before, after))
        return true;
    return after->max_attempts != QUEUE_NO_LIMIT &&
           (is_lowered(before->max_attempts, after->max_attempts) ||
            is_lowered(before->lease_ms, after->lease_ms) ||
            (is_lowered(before->consumer_timeout_ms, after->consumer_timeout_ms) &&
             after->consumer_timeout_ms < AMQP_CONSUMER_TIMEOUT_MS));
}

static bool declines_more(const struct queue_settings *before, const struct queue_settings *after)
{
    return is_lowered(before->max_message_bytes, after->max_message_bytes) ||
           (after->schema_validation != CONTRACT_NONE &&
            (!queue_settings_agree(before, after, "schema-validation") ||
             !queue_settings_agree(before, after, "schema-subject")));
}

/* Requires the rights to write the dead letters. The cluster creates a missing NAME.dead itself. */
static int require_dead_letter_target(struct definition_op *op, const struct queue_settings *settings)
{
    char standard[QUEUE_NAME_MAX + 1], name[QUEUE_NAME_MAX + 1];
    if (settings->dead_letter == DEAD_LETTER_EXCHANGE)
        return op_require_dead_letter_exchange(op, settings->dead_letter_exchange,
                                               settings->dead_letter_routing_key);
    queue_dead_letter_name(op->name, &(struct queue_settings){0}, standard);
    queue_dead_letter_name(op->name, settings, name);
    return strcmp(name, standard) == 0 && op_queue(op, name) == NULL ? 0 : op_require_queue_target(op, name);
}

/* Returns true if the change sends messages to a target that they would not have reached. */
static bool adds_dead_letters(const struct queue_settings *before, const struct queue_settings *after)
{
    if (after->dead_letter == DEAD_LETTER_DROP)
        return false;
    return has_other_dead_letter_target(before, after) || causes_more_deaths(before, after);
}

static int require_dead_letter_flow(struct definition_op *op, const struct queue_settings *settings)
{
    op->change.authored |= AUTHORED_DEAD_LETTERS;
    int rc = op_require(op, ACL_READ, ACL_QUEUE, op->name);
    return rc != 0 ? rc : require_dead_letter_target(op, settings);
}

/* The default settings need no right, unless the user could pass its own messages to an existing NAME.dead,
 * by rejecting them or by giving them a lifetime. */
static int require_default_dead_letters(struct definition_op *op, const struct queue_settings *settings)
{
    char name[QUEUE_NAME_MAX + 1];
    queue_dead_letter_name(op->name, settings, name);
    if (op_queue(op, name) == NULL)
        return 0;
    bool may_send =
        permits_in_vhost(op->session, ACL_WRITE, ACL_QUEUE, op->vhost, op->name) ||
        (settings->topic != NULL && authorize_permits(op->session, ACL_WRITE, ACL_TOPIC, settings->topic));
    bool may_kill = settings->dead_letter_on == DEAD_LETTER_ON_ALL ||
                    permits_in_vhost(op->session, ACL_READ, ACL_QUEUE, op->vhost, op->name);
    return may_send && may_kill ? op_require_queue_target(op, name) : 0;
}

static int require_dead_letters_of_new_queue(struct definition_op *op, const struct queue_settings *settings)
{
    struct queue_settings defaults;
    if (settings->dead_letter == DEAD_LETTER_DROP)
        return 0;
    int rc = parse_settings(op, NULL, 0, &defaults);
    if (rc != 0 || !adds_dead_letters(&defaults, settings))
        return rc != 0 ? rc : require_default_dead_letters(op, settings);
    /* The owner of such a queue has every right on it once it exists. */
    if (op->queue.is_exclusive && op->queue.name[0] == '\0')
        return require_dead_letter_target(op, settings);
    return require_dead_letter_flow(op, settings);
}

/* A policy's author has chosen its destination for every queue that it selects, so a new queue needs no right
 * on that. Its creator must still not take others' messages out through it, or reach an existing NAME.dead.
 */
static int require_inherited_dead_letters(struct definition_op *op)
{
    const struct queue_declaration *d = &op->queue;
    struct policy_subject q = declared_subject(op);
    struct policy_outcome chosen, plain;
    metadata_resolve_policies(op_metadata(op), op->vhost, &q, &chosen);
    if (chosen.count == 0 || chosen.settings.dead_letter == DEAD_LETTER_DROP)
        return 0;
    const struct queue_setting type = {"amqp-type", queue_setting_value(q.set, q.set_count, "amqp-type")};
    q.set = &type;
    q.set_count = 1;
    q.rules = 0;
    metadata_resolve_policies(op_metadata(op), op->vhost, &q, &plain);
    bool owns_queue = d->is_exclusive && d->name[0] == '\0';
    int rc = !owns_queue && causes_more_deaths(&plain.settings, &chosen.settings)
                 ? op_require(op, ACL_READ, ACL_QUEUE, op->name)
                 : 0;
    return rc == 0 && chosen.settings.dead_letter == DEAD_LETTER_QUEUE &&
                   chosen.settings.dead_letter_queue == NULL
               ? require_default_dead_letters(op, &chosen.settings)
               : rc;
}

/* ---- declaring ---- */

void op_describe_settings(const struct queue_setting *set, size_t count, char detail[AUDITED_DETAIL_SIZE])
{
    detail[0] = '\0';
    for (size_t i = 0, used = 0; i < count && used < AUDITED_DETAIL_SIZE; i++) {
        const char *value = set[i].value != NULL ? queue_setting_shown(set[i].name, set[i].value) : "default";
        used += (size_t)snprintf(detail + used, AUDITED_DETAIL_SIZE - used, "%s%s=%.*s", i > 0 ? " " : "",
                                 set[i].name, queue_setting_logged_length(set[i].name, value), value);
    }
}

static bool is_transient(const struct queue_declaration *d)
{
    return d->is_transient || d->is_exclusive;
}

/* A secret that cannot be decrypted differs from every value, so setting it again repairs it. */
static bool has_value(const struct definition_op *op, const struct queue_meta *q,
                      const struct queue_setting *setting)
{
    char decrypted[SECRET_TEXT_SIZE];
    if (setting->value == NULL)
        return queue_setting_value(q->set, q->set_count, setting->name) == NULL;
    const char *value = cluster_queue_setting(op->service->cluster, q, setting->name, decrypted);
    return value != NULL && strcmp(value, setting->value) == 0;
}

/* Returns true if the queue has the value only as a default, and choosing it would imply something. */
static bool would_lift_more(const struct policy_subject *q, uint64_t lifted, const struct queue_setting *s)
{
    if (queue_setting_value(q->set, q->set_count, s->name) != NULL)
        return false;
    const struct policy choice = {.settings = s, .setting_count = 1, .implies = true};
    return queue_settings_lifted(q, &choice, NULL) != lifted;
}

/* Returns the name of the first of `count` declared settings in which the queue differs, or NULL. Only its
 * own settings count, so that a policy does not make a repeated declaration fail. */
static const char *find_difference(const struct definition_op *op, const struct queue_meta *q,
                                   const struct queue_declaration *d, const struct queue_settings *settings,
                                   size_t count)
{
    struct queue_settings own;
    (void)queue_settings_parse(&own, q->set, q->set_count, NULL);
    if (d->origin != SETTINGS_OF_PROTOCOL) {
        const struct policy_subject subject = queue_policy_subject(q);
        struct policy_outcome implied;
        policy_resolve(&subject, NULL, NULL, &implied);
        own = implied.settings;
        for (size_t i = 0; i < count && i < d->setting_count; i++)
            if (would_lift_more(&subject, implied.lifted, &d->settings[i]))
                return d->settings[i].name;
    }
    for (size_t i = 0; i < count && i < d->setting_count; i++)
        if (label_key(d->settings[i].name) != NULL ||
                    (d->settings[i].value != NULL &&
                     queue_setting_needs_encryption(d->settings[i].name, d->settings[i].value))
                ? !has_value(op, q, &d->settings[i])
                : !queue_settings_agree(&own, settings, d->settings[i].name))
            return d->settings[i].name;
    return NULL;
}

/* Returns the length of NAME if the queue is a NAME.dead that the cluster has created, or else 0. The
 * metadata has no flag for that, but such a queue has max-attempts=none without a declaration or a client's
 * choice. */
static int automatic_source_length(const struct queue_meta *q)
{
    const char *suffix = strrchr(q->name, '.'),
               *attempts = queue_setting_value(q->set, q->set_count, "max-attempts");
    const bool is_automatic = suffix != NULL && strcmp(suffix, ".dead") == 0 && q->declaration.size == 0 &&
                              attempts != NULL && strcmp(attempts, "none") == 0 &&
                              (q->chosen & queue_setting_bit("max-attempts")) == 0;
    return is_automatic ? (int)(suffix - q->name) : 0;
}

static int compare_existing(struct definition_op *op, const struct queue_meta *q,
                            const struct queue_settings *settings)
{
    const struct queue_declaration *d = &op->queue;
    if (d->must_be_new)
        return op_fail(op, ERR_EXISTS, "queue '%s' already exists in vhost '%s'", op->name, op->vhost);
    int rc = op_check_owner(op, q);
    if (rc != 0)
        return rc;
    if (d->is_exclusive != (q->owner.session_id != 0))
        return op_fail(op, ERR_QUEUE_LOCKED,
                       "cannot obtain exclusive access to locked queue '%s' in vhost '%s': it was declared "
                       "%s exclusive use",
                       op->name, op->vhost, d->is_exclusive ? "without" : "for");

    bool has_declarations = declarations_are_comparable(d->declaration, q->declaration);
    const char *name =
        find_difference(op, q, d, settings, has_declarations ? d->setting_count : d->compared_count);
    op->req->queue_id = q->id;
    const struct queue_setting *attribute =
        queue_settings_difference(q->management.attributes, q->management.attribute_count,
                                  d->management.attributes, d->compared_attribute_count);
    if (attribute != NULL)
        return op_fail(op, ERR_DEFINITION_DIFFERS,
                       "queue '%s' in vhost '%s' already exists with another value of the attribute '%s'; "
                       "use that value, or another name",
                       op->name, op->vhost, attribute->name);
    if (settings->is_stream != q->settings.is_stream)
        name = "stream";
    const int source_length = d->declaration.size > 0 ? automatic_source_length(q) : 0;
    if (source_length > 0 && (d->has_arguments || name != NULL))
        return op_fail(
            op, ERR_DEFINITION_DIFFERS,
            "the cluster has created queue '%s' for the dead letters of '%.*s', as a quorum queue without "
            "arguments; declare it so, use another name, or empty and delete it first",
            op->name, source_length, op->name);
    if (has_declarations ? declarations_equal(d->declaration, q->declaration) : name == NULL)
        return d->origin == SETTINGS_OF_API && d->declaration.size == 0
                   ? check_effects(op, &q->settings, d->settings, d->setting_count, UINT64_MAX)
                   : 0;
    if (name == NULL)
        return fail_for_queue(
            op, ERR_DEFINITION_DIFFERS,
            "it already exists with other flags or arguments; declare it as it is, or use another name");
    const char *value = queue_setting_shown(name, queue_setting_value(q->set, q->set_count, name));
    if (value == NULL)
        value = label_key(name) != NULL ? "" : queue_setting_find(name)->default_value;
    if (value[0] == '\0')
        return op_fail(op, ERR_DEFINITION_DIFFERS,
                       "queue '%s' in vhost '%s' already exists without the setting '%s'; omit that setting, "
                       "or use another name",
                       op->name, op->vhost, name);
    rc = op_fail(op, ERR_DEFINITION_DIFFERS,
                 "queue '%s' in vhost '%s' already exists with another '%s': its value is '%.*s'; use that "
                 "value, or another name",
                 op->name, op->vhost, name, queue_setting_logged_length(name, value), value);
    return strcmp(name, "webhook-url") == 0 ? mark_as_secret(op, rc) : rc;
}

static int check_filter(struct definition_op *op, const char *filter)
{
    struct error error;
    int rc = selector_check(filter, "", &error);
    return rc != 0 ? fail_with_cause(op, &error) : 0;
}

static int check_attachment(struct definition_op *op, const struct queue_settings *settings)
{
    int rc = op_require(op, ACL_READ, ACL_TOPIC, settings->topic);
    if (rc == 0 && settings->filter != NULL)
        rc = check_filter(op, settings->filter);
    if (rc != 0)
        return rc;
    if (metadata_lacks_events_topic(op_metadata(op), settings->topic))
        return op_create_events_topic(op);
    const struct topic_meta *topic = metadata_topic(op_metadata(op), settings->topic);
    if (topic == NULL)
        return op_confirm(
            op, op_fail(op, ERR_UNKNOWN_TOPIC, "no topic '%s' for queue '%s'", settings->topic, op->name));
    if (op->queue.origin != SETTINGS_OF_PROTOCOL &&
        (rc = check_hold(op, settings, op->queue.settings, op->queue.setting_count)) != 0)
        return rc;
    if (settings->latest_before != QUEUE_NO_LIMIT && !topic_config_is_indexed(&topic->config))
        return fail_for_queue(op, ERR_INVALID_CONFIG, "latest-before needs a topic with an index by subject");
    return topic->internal && !topic_holds_events(topic)
               ? fail_for_queue(op, ERR_INVALID_CONFIG, "the topic is internal")
               : 0;
}

/* Sets op->binding if the new queue subscribes to a topic. The name of one of the cluster's own queues
 * implies no binding, because no user's right would cover it. */
static int prepare_binding(struct definition_op *op)
{
    const char *key = op->queue.topic_key;
    if (key == NULL && !op->session->is_internal)
        key = virtual_topic_of(op->name);
    if (key == NULL)
        return 0;
    op->binding = (struct binding_meta){TOPIC_EXCHANGE, op->name, .routing_key = key};
    int rc = op_require(op, ACL_READ, ACL_EXCHANGE, TOPIC_EXCHANGE);
    if (rc == 0)
        rc = op_require(op, ACL_WRITE, ACL_QUEUE, op->name);
    if (rc == 0 && !metadata_has_vhost(op_metadata(op), op->vhost))
        return op_missing(op, ERR_UNKNOWN_VHOST, op->vhost);
    return rc != 0 ? rc : op_check_new_binding(op);
}

static int check_new_queue(struct definition_op *op, const struct queue_settings *settings)
{
    if (is_transient(&op->queue) && !queue_settings_fit_transient(settings))
        return fail_for_queue(op, ERR_INVALID_CONFIG,
                              "a transient queue cannot have topic, partitions or replicas");
    if ((op->queue.management.rules & RULE_ENDS_WHEN_STALLED) != 0 && !op->queue.is_exclusive)
        return fail_for_queue(op, ERR_INVALID_CONFIG, "the rule ends-when-stalled needs an exclusive queue");
    uint32_t rules;
    int rc = op->queue.name[0] != '\0' ? op_check_new_name(op) : 0;
    if (rc == 0)
        rc = check_management(op, NULL, &op->queue.management, settings, &rules);
    if (rc == 0 && op->queue.origin == SETTINGS_OF_API) {
        const struct policy_subject q = declared_subject(op);
        struct policy_outcome outcome;
        metadata_resolve_policies(op_metadata(op), op->vhost, &q, &outcome);
        rc = check_effects(op, &outcome.settings, q.set, q.set_count, UINT64_MAX);
    }
    if (rc == 0)
        rc = prepare_binding(op);
    if (rc == 0)
        rc = require_dead_letters_of_new_queue(op, settings);
    if (rc == 0)
        rc = op_check_matching_time(op, settings->is_stream);
    if (rc == 0)
        rc = require_inherited_dead_letters(op);
    if (rc == 0)
        rc = op_check_protection(op, op->queue.settings, op->queue.setting_count, settings);
    if (rc == 0)
        rc = check_webhook(op, settings->webhook_url, is_transient(&op->queue));
    return rc == 0 && settings->topic != NULL ? check_attachment(op, settings) : rc;
}

/* A policy can give the queue dead letters later. A creator who may not read the queue has no right to lose.
 */
static uint32_t authored_parts(const struct definition_op *op, const struct queue_settings *settings)
{
    bool is_reader = (op->queue.is_exclusive && op->queue.name[0] == '\0') ||
                     permits_in_vhost(op->session, ACL_READ, ACL_QUEUE, op->vhost, op->name);
    return (settings->topic != NULL ? AUTHORED_TOPIC : 0u) |
           (settings->webhook_url != NULL ? AUTHORED_WEBHOOK : 0u) | (is_reader ? AUTHORED_DEAD_LETTERS : 0u);
}

/* Returns the parts that the settings repeat, whose authors have lost their rights, and for which the caller
 * has them. */
static uint32_t abandoned_parts(struct definition_op *op, const struct queue_meta *q,
                                const struct queue_setting *set, size_t count)
{
    uint32_t parts = 0;
    for (size_t i = 0; i < count; i++) {
        if (strcmp(set[i].name, "webhook-url") == 0 && webhook_is_revoked(op->service, q) &&
            has_value(op, q, &set[i]))
            parts |= AUTHORED_WEBHOOK;
        if (strncmp(set[i].name, "dead-letter", strlen("dead-letter")) == 0 &&
            author_is_administrator(op->session) &&
            author_lost_queue(op->service, q->dead_letter_author, ACL_READ, q))
            parts |= AUTHORED_DEAD_LETTERS;
    }
    return parts != 0 && permits_in_vhost(op->session, ACL_READ, ACL_QUEUE, op->vhost, op->name) ? parts : 0;
}

/* Completes a declaration that equals the queue. */
static int keep_queue(struct definition_op *op, const struct queue_meta *q)
{
    op->change.authored =
        abandoned_parts(op, q, op->queue.settings, op->queue.setting_count) & AUTHORED_WEBHOOK;
    if (op->change.authored == 0 ||
        !permits_in_vhost(op->session, ACL_CREATE, ACL_QUEUE, op->vhost, op->name))
        return op_unchanged(op);
    op_begin_change(op, "alter-queue", "resumes the webhook");
    cluster_alter_queue(op->service->cluster, &op->change, q->id, NULL, 0, op_on_changed);
    return OP_PENDING;
}

static int create_queue(struct definition_op *op, const struct queue_settings *settings)
{
    const struct topic_meta *topic = NULL;
    int rc = 0;
    if (settings->topic != NULL || is_transient(&op->queue))
        rc = op_require_share_of_memory(op, settings->topic);
    if (rc == 0)
        rc = op_require_share_of_topic(op, settings->topic);
    if (rc == 0 && settings->is_stream)
        rc = op_prepare_stream_topic(op, settings, &topic);
    if (rc != 0)
        return rc;
    const struct queue_declaration *d = &op->queue;
    struct service *s = op->service;
    char detail[AUDITED_DETAIL_SIZE];
    struct stored_settings stored;
    rc = check_count(op, d->setting_count);
    if (rc != 0 || (rc = encrypt_settings(op, d->settings, d->setting_count, &stored)) != 0)
        return rc;
    struct queue_spec spec = {op->vhost,
                              op->name,
                              stored.items,
                              stored.count,
                              .declaration = d->declaration,
                              .management = d->management,
                              .unsubscribed_partitions = d->unsubscribed_partitions,
                              .binding = op->binding.source != NULL ? &op->binding : NULL,
                              .user = session_owner(op->session),
                              .topic_id = topic != NULL ? topic->id : NULL,
                              .chosen = declared_subject(op).chosen};
    if (is_transient(d))
        spec.owner = (struct queue_owner){cluster_self(s->cluster), rpc_session(s->rpc),
                                          d->is_exclusive ? op->session->id : 0};
    if (d->is_exclusive)
        exclusive_queues_note_owner(op->session);
    op_describe_settings(d->settings, d->setting_count, detail);
    management_describe(&d->management, detail, sizeof(detail));
    if (spec.binding != NULL)
        snprintf(detail + strlen(detail), sizeof(detail) - strlen(detail), "%ssource=%s routing_key=%s",
                 detail[0] != '\0' ? " " : "", spec.binding->source, spec.binding->routing_key);
    op_begin_creation(op, "create-queue", detail);
    op->change.authored = authored_parts(op, settings);
    cluster_create_queue(s->cluster, &op->change, &spec, op_on_changed);
    return OP_PENDING;
}

int op_create_queue(struct definition_op *op)
{
    struct queue_settings settings;
    int rc = parse_settings(op, op->queue.settings, op->queue.setting_count, &settings);
    if (rc == 0)
        rc = check_new_queue(op, &settings);
    return rc != 0 ? rc : create_queue(op, &settings);
}

static int evaluate_declare(struct definition_op *op)
{
    const struct queue_meta *q = op_queue(op, op->name);
    struct queue_settings settings;
    int rc = op_require_declare(op, ACL_QUEUE, q != NULL);
    if (rc != 0 || (rc = check_list(op, op->queue.settings, op->queue.setting_count)) != 0 ||
        (rc = parse_settings(op, op->queue.settings, op->queue.setting_count, &settings)) != 0)
        return rc;
    if (q != NULL) {
        int conflict = compare_existing(op, q, &settings);
        if ((rc = op_check_queue_lasts(op, q, conflict == 0)) != 0)
            return rc;
        /* The queue that is in the way may have been deleted through another node. */
        return conflict == 0 ? keep_queue(op, q) : op_confirm(op, conflict);
    }
    rc = check_new_queue(op, &settings);
    return rc != 0 ? rc : create_queue(op, &settings);
}

/* The name has 132 random bits, so it is unique and cannot be guessed. */
static void generate_name(struct env *env, char name[QUEUE_NAME_MAX + 1])
{
    static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    unsigned char random[22];
    env_random_bytes(env, random, sizeof(random));
    char *end = stpcpy(name, GENERATED_QUEUE_PREFIX);
    for (size_t i = 0; i < sizeof(random); i++)
        *end++ = digits[random[i] % 64];
    *end = '\0';
}

void queue_declare(const struct session *session, struct definition_req *req,
                   const struct queue_declaration *d, definition_cb cb)
{
    char generated[QUEUE_NAME_MAX + 1];
    struct definition_op call = {evaluate_declare, "queue", d->vhost, d->name, .queue = *d};
    if (d->name[0] == '\0') {
        generate_name(session->service->env, generated);
        call.name = generated;
        call.queue.name = ""; /* The caller's empty string may be req->name. */
    }
    definition_op_start(session, req, &call, cb);
}

/* ---- existing queues ---- */

static int find_queue(struct definition_op *op, enum acl_operation operation, const struct queue_meta **q)
{
    int rc = op_require(op, operation, ACL_QUEUE, op->name);
    *q = op_queue(op, op->name);
    if (rc != 0)
        return rc;
    if (*q == NULL)
        return op_missing(op, ERR_UNKNOWN_QUEUE, op->name);
    if (!queue_policy_permits(op->session, *q, operation))
        return op_fail(op, ERR_QUEUE_DENIED, "the Policy of queue '%s' denies the right to write", op->name);
    op->req->queue_id = (*q)->id;
    return op_check_owner(op, *q);
}

static int evaluate_find(struct definition_op *op)
{
    const struct queue_meta *q;
    return find_queue(op, op->operation, &q);
}

void queue_find(const struct session *session, struct definition_req *req, const char *vhost,
                const char *name, enum acl_operation operation, definition_cb cb)
{
    const struct definition_op call = {evaluate_find, "queue", vhost, name, .operation = operation};
    definition_op_start(session, req, &call, cb);
}

void queue_find_ungated(const struct session *session, struct definition_req *req, const char *vhost,
                        const char *name, enum acl_operation operation, definition_cb cb)
{
    const struct definition_op call = {evaluate_find,          "queue",           vhost, name,
                                       .operation = operation, .skips_gate = true};
    definition_op_start(session, req, &call, cb);
}

static int check_changes(struct definition_op *op, const struct queue_meta *q)
{
    struct queue_setting all[2 * QUEUE_SETTINGS_MAX];
    struct queue_settings settings;
    int rc = check_list(op, op->alter.changes, op->alter.count);
    if (rc != 0)
        return rc;
    uint64_t chosen = q->chosen;
    memcpy(all, q->set, q->set_count * sizeof(all[0]));
    for (size_t i = 0; i < op->alter.count; i++) {
        const struct queue_setting_key *key = queue_setting_find(op->alter.changes[i].name);
        if (key != NULL && key->is_fixed)
            return op_fail(op, ERR_INVALID_CONFIG,
                           "the setting %s of queue '%s' is fixed; create a new queue instead", key->name,
                           op->name);
        all[q->set_count + i] = op->alter.changes[i];
        chosen &= ~queue_setting_bit(op->alter.changes[i].name);
    }
    rc = parse_settings(op, all, q->set_count + op->alter.count, &settings);
    if (rc == 0 && settings.topic != NULL && !queue_settings_agree(&q->settings, &settings, "subjects"))
        rc = op_require(op, ACL_READ, ACL_TOPIC, settings.topic);
    if (rc == 0 && q->inbox != NULL && q->settings.key_affinity == KEY_AFFINITY_NONE &&
        settings.key_affinity != KEY_AFFINITY_NONE)
        rc = op_fail(op, ERR_INVALID_CONFIG,
                     "queue '%s' has an inbox, whose keys have no order with those of its topic; create a "
                     "new queue with key-affinity",
                     op->name);
    if (rc == 0 && q->storage == QUEUE_STREAM)
        rc = op_check_stream_retention(op, metadata_topic_by_id(op_metadata(op), q->topic_id), &settings);
    if (rc == 0 && !queue_settings_agree(&q->settings, &settings, "webhook-url") &&
        !has_value(op, q, &(struct queue_setting){"webhook-url", settings.webhook_url}))
        rc = check_webhook(op, settings.webhook_url, q->storage == QUEUE_TRANSIENT);
    if (rc != 0 || (rc = op_check_protection(op, op->alter.changes, op->alter.count, &settings)) != 0)
        return rc;
    struct policy_subject changed = queue_policy_subject(q);
    if ((rc = check_management(op, q, &op->alter.management, &settings, &changed.rules)) != 0)
        return rc;
    struct policy_outcome after;
    enum policy_target target = policy_target_of(&changed);
    changed.set = all;
    changed.set_count = q->set_count + op->alter.count;
    changed.chosen = chosen | op->alter.chosen;
    /* Another type could take the queue out of its operator policy. */
    if (q->operator_policy != NULL && policy_target_of(&changed) != target &&
        (rc = op_require(op, ACL_ALTER, ACL_CLUSTER, ACL_CLUSTER_NAME)) != 0)
        return rc;
    metadata_resolve_policies(op_metadata(op), q->vhost, &changed, &after);
    if (op->alter.origin == SETTINGS_OF_API &&
        (rc = check_effects(op, &after.settings, op->alter.changes, op->alter.count, op->alter.chosen)) != 0)
        return rc;
    if (op->alter.origin != SETTINGS_OF_PROTOCOL &&
        (rc = check_hold(op, &after.settings, op->alter.changes, op->alter.count)) != 0)
        return rc;
    /* A declined copy becomes a dead letter, which the user may be able to read. */
    if (declines_more(&q->settings, &after.settings) &&
        (rc = op_require(op, ACL_READ, ACL_QUEUE, op->name)) != 0)
        return rc;
    if (adds_dead_letters(&q->settings, &after.settings) &&
        (rc = require_dead_letter_flow(op, &after.settings)) != 0)
        return rc;
    /* A value that a policy hides now takes effect when that policy is deleted. */
    struct queue_settings before;
    (void)queue_settings_parse(&before, q->set, q->set_count, NULL);
    return after.count > 0 && adds_dead_letters(&before, &settings) ? require_dead_letter_flow(op, &settings)
                                                                    : 0;
}

int op_check_changes_of(const struct definition_op *op, const struct queue_meta *q,
                        const struct queue_setting *changes, size_t count)
{
    struct definition_op alter = {.kind = "queue",
                                  q->vhost,
                                  q->name,
                                  .alter = {.changes = changes, .count = count},
                                  .service = op->service,
                                  .session = op->session,
                                  .req = op->req};
    return check_changes(&alter, q);
}

static bool changes_anything(const struct definition_op *op, const struct queue_meta *q)
{
    for (size_t i = 0; i < op->alter.count; i++)
        if (!has_value(op, q, &op->alter.changes[i]))
            return true;
    for (size_t i = 0; op->alter.origin != SETTINGS_OF_PROTOCOL && i < op->alter.count; i++)
        if (((q->chosen ^ op->alter.chosen) & queue_setting_bit(op->alter.changes[i].name)) != 0)
            return true;
    return management_differs(&q->management, &op->alter.management);
}

static int alter_queue(struct definition_op *op, const struct queue_meta *q)
{
    char detail[AUDITED_DETAIL_SIZE];
    int rc = check_changes(op, q);
    if (rc != 0)
        return rc;
    uint32_t abandoned = abandoned_parts(op, q, op->alter.changes, op->alter.count);
    op->change.authored |= abandoned;
    if (abandoned == 0 && !changes_anything(op, q))
        return op_unchanged(op);
    struct stored_settings stored;
    if ((rc = encrypt_settings(op, op->alter.changes, op->alter.count, &stored)) != 0)
        return rc;
    op_describe_settings(op->alter.changes, op->alter.count, detail);
    management_describe(&op->alter.management, detail, sizeof(detail));
    op_begin_change(op, "alter-queue", detail);
    op->change.management = op->alter.management;
    op->change.chosen = op->alter.chosen;
    cluster_alter_queue(op->service->cluster, &op->change, q->id, stored.items, stored.count, op_on_changed);
    return OP_PENDING;
}

static int evaluate_alter(struct definition_op *op)
{
    const struct queue_meta *q;
    const struct queue_setting *given = op->alter.changes;
    const size_t count = op->alter.count;
    int rc = find_queue(op, ACL_ALTER, &q);
    if (rc != 0 || (rc = check_count(op, count)) != 0)
        return rc;
    if (op->alter.origin == SETTINGS_OF_PROTOCOL)
        return alter_queue(op, q);
    const struct policy_subject subject = queue_policy_subject(q);
    struct merged_settings merged;
    queue_settings_merge(&merged, &subject, given, count, op->alter.origin == SETTINGS_OF_DOCUMENT);
    op->alter.changes = merged.changes;
    op->alter.count = merged.count;
    op->alter.chosen = merged.chosen;
    rc = alter_queue(op, q);
    op->alter.changes = given; /* The call may be evaluated again. */
    op->alter.count = count;
    return rc;
}

void queue_alter_from(const struct session *session, struct definition_req *req, const char *vhost,
                      const char *name, const struct queue_setting *changes, size_t count,
                      enum settings_origin origin, definition_cb cb)
{
    const struct definition_op call = {evaluate_alter, "queue", vhost, name,
                                       .alter = {changes, count, .origin = origin}};
    definition_op_start(session, req, &call, cb);
}

void queue_alter(const struct session *session, struct definition_req *req, const char *vhost,
                 const char *name, const struct queue_setting *changes, size_t count, definition_cb cb)
{
    queue_alter_managed(session, req, vhost, name, changes, count, &(struct management){0}, cb);
}

void queue_alter_managed(const struct session *session, struct definition_req *req, const char *vhost,
                         const char *name, const struct queue_setting *changes, size_t count,
                         const struct management *management, definition_cb cb)
{
    const struct definition_op call = {evaluate_alter, "queue", vhost, name,
                                       .alter = {changes, count, .management = *management}};
    definition_op_start(session, req, &call, cb);
}

static int evaluate_delete(struct definition_op *op)
{
    const struct queue_meta *q;
    int rc = find_queue(op, ACL_DELETE, &q);
    if (rc != 0)
        return rc;
    op_begin_change(op, "delete-queue", "");
    removal_start(op->service, &op->change,
                  &(struct removal_spec){REMOVE_QUEUE, q->id, .session = op->session}, op_on_changed);
    return OP_PENDING;
}

void queue_delete(const struct session *session, struct definition_req *req, const char *vhost,
                  const char *name, definition_cb cb)
{
    const struct definition_op call = {evaluate_delete, "queue", vhost, .name = name};
    definition_op_start(session, req, &call, cb);
}
