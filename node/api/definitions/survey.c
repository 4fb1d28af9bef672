/* Reads the definitions of the cluster from this node's metadata. Each virtual host is read in one piece, so
 * that pruning sees a consistent state of it. */
#include "node/api/definitions/check.h"
#include "node/api/definitions/job.h"
#include "node/api/definitions/managed.h"
#include "node/api/definitions/policies.h"
#include "node/api/operations/access/access.h"
#include "node/api/operations/queues.h"
#include "node/api/permissions/permissions.h"
#include "node/api/values.h"
#include "node/config/config.h"
#include "node/security/scram_server.h"
#include "node/service/access/authority.h"
#include "node/service/access/imported_users.h"
#include "node/service/metadata_view.h"
#include "node/service/queue_access.h"
#include "node/service/queues/definitions/policies.h"
#include "node/service/queues/definitions/vhost_settings.h"
#include "node/service/schemas/registry.h"
#include "node/session/authorize.h"
#include "proto/kafka/migration.h"
#include "proto/queue/dependencies.h"
#include "proto/util/memory.h"
#include <openssl/crypto.h>
#include <string.h>

enum { READ_COST = 1500, PASSWORDS_IN_FLIGHT = 4 };

struct survey {
    struct apply_job *job;
    struct session node; /* Sees everything. What the user may not see goes to `hidden`. */
    const char *vhost;
    const struct exchange_meta *source;
};

static struct survey survey_of(struct apply_job *job)
{
    struct survey v = {.job = job};
    session_init_internal(&v.node, &job->call->service->sessions);
    return v;
}

static bool is_wanted(const struct apply_job *job, enum definition_kind kind, const char *vhost,
                      const char *name)
{
    return job->is_export || definitions_find_name(&job->wanted, kind, vhost, name) != NULL;
}

/* Returns the set for a definition, or NULL if the job has no use for it. */
static struct definitions *set_for(struct apply_job *job, bool is_visible)
{
    if (!apply_job_cover_memory(job))
        return NULL;
    return is_visible ? &job->current : job->prunes ? &job->hidden : NULL;
}

/* A user who may monitor the cluster expects all of it in an export. Any other expects what its ACLs show. */
static bool expects_everything(const struct apply_job *job)
{
    return authorize_permits(job->session, ACL_MONITOR, ACL_CLUSTER, ACL_CLUSTER_NAME);
}

/* Reports a definition that the user may not see. `vhost` is NULL for a topic or a schema. */
static void note_hidden(struct apply_job *job, enum acl_resource resource, const char *vhost,
                        const char *name)
{
    if (!job->is_export)
        return;
    char text[DEFINITION_TEXT_SIZE + 2 * QUEUE_NAME_MAX];
    if (vhost != NULL && denied_by_policy(job->session, ACL_DESCRIBE, resource, vhost, name))
        snprintf(text, sizeof text, "%s \"%s\" in vhost \"%s\" is omitted, because its Policy hides it",
                 acl_resource_name(resource), name, vhost);
    else if (expects_everything(job))
        snprintf(text, sizeof text, "at least one %s is omitted, because user %s may not describe it",
                 acl_resource_name(resource), job->session->user);
    else
        return;
    apply_job_omit(job, text);
}

static void add_text(struct definitions *set, struct definition *d, const char *name, const char *value)
{
    definitions_add_property(set, d, (struct property){.name = name, .value = value});
}

static void add_number(struct definitions *set, struct definition *d, const char *name, unsigned number)
{
    char text[24];
    snprintf(text, sizeof(text), "%u", number);
    add_text(set, d, name, text);
}

/* Moves can leave the partitions with different numbers of replicas. A plan must see any that is not the
 * document's; otherwise the highest counts, so that applying an export never removes a replica. */
static void add_replicas(const struct apply_job *job, struct definitions *set, struct definition *d,
                         const struct topic_meta *topic)
{
    const struct definition *wanted = definitions_find(&job->wanted, d);
    uint32_t given = wanted != NULL ? definition_number(wanted, "replicas") : 0, highest = 0;
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        uint32_t count = partition_target(&topic->partitions[i]).count;
        bool is_as_given = count == given || (given == 2 && count == 3); /* See decision 19. */
        if (!is_as_given && partition_declared_factor(&topic->partitions[i]) > highest)
            highest = partition_declared_factor(&topic->partitions[i]);
    }
    add_number(set, d, "replicas", highest != 0 ? highest : given);
}

static void on_caught_up(struct admin_req *req, int status)
{
    apply_task_end(req->data, status, req->error->message);
}

static void catch_up(struct apply_task *task)
{
    admin_catch_up(task->job->session, &task->admin, on_caught_up);
}

const struct apply_stage stage_catch_up = {.start = catch_up};

/* ---- topics, users and ACLs ---- */

static struct definition *add_topic(const struct apply_job *job, struct definitions *set,
                                    const struct topic_meta *topic)
{
    struct definition *d = definitions_add(set, KIND_TOPIC, DEFAULT_VHOST, topic->name, 0);
    add_number(set, d, "partitions", topic->partition_count);
    add_replicas(job, set, d, topic);
    managed_add_properties(set, d, &topic->management);
    /* A migration's state is no definition, so a document neither exports nor ends it. */
    for (size_t i = 0; i < topic->settings.count; i++) {
        const char *name = topic->settings.names[i];
        if (strncmp(name, MIGRATION_PREFIX, strlen(MIGRATION_PREFIX)) != 0)
            add_text(set, d, name, topic->settings.values[i]);
    }
    return d;
}

bool apply_has_topic(const struct apply_job *job, const struct definition *wanted)
{
    const struct topic_meta *topic = view_visible_topic(job->session, wanted->name, strlen(wanted->name));
    if (topic == NULL || !authorize_permits(job->session, ACL_DESCRIBE_CONFIGS, ACL_TOPIC, topic->name))
        return false;
    struct definitions set;
    definitions_init(&set);
    bool is_equal = apply_topics_agree(wanted, add_topic(job, &set, topic));
    definitions_close(&set);
    return is_equal;
}

static void read_topic(void *data, const struct topic_meta *topic)
{
    struct apply_job *job = data;
    bool is_visible = view_visible_topic_by_id(job->session, topic->id) != NULL;
    struct definitions *set = set_for(job, is_visible);
    const struct queue_meta *stream = view_stream_of_topic(job->session, topic);
    if (!is_visible && !topic->internal && !view_topic_is_implied(job->session, topic))
        note_hidden(job, ACL_TOPIC, NULL, topic->name);
    if (topic->internal || set == NULL || (job->is_export && view_topic_is_implied(job->session, topic)))
        return;
    if (is_visible && is_wanted(job, KIND_TOPIC, DEFAULT_VHOST, topic->name) &&
        !authorize_permits(job->session, ACL_DESCRIBE_CONFIGS, ACL_TOPIC, topic->name))
        apply_job_fail(job, ERR_TOPIC_DENIED,
                       "reading the settings of topic %s needs the right describe-configs", topic->name);
    struct definition *d = add_topic(job, set, topic);
    if (stream != NULL) {
        d->stream.vhost = definitions_copy(set, stream->vhost, strlen(stream->vhost));
        d->stream.name = definitions_copy(set, stream->name, strlen(stream->name));
    }
}

/* No rule affects a super user. */
static bool is_own_access(const struct apply_job *job, const char *user)
{
    return !authorize_is_super_user(&job->call->service->sessions, job->session->user) &&
           (strcmp(user, job->session->user) == 0 || strcmp(user, ACL_WILDCARD) == 0);
}

static void clear_if_equal(void *data, const char *role)
{
    const char **wanted = data;
    if (*wanted != NULL && strcmp(*wanted, role) == 0)
        *wanted = NULL;
}

static bool is_own_rule(const struct apply_job *job, const struct acl *rule)
{
    const char *role = acl_role_of(rule->principal);
    if (role == NULL)
        return is_own_access(job, acl_user_of(rule->principal));
    authorize_each_role(job->session, clear_if_equal, &role);
    return role == NULL && is_own_access(job, job->session->user);
}

static void read_rule(void *data, const struct acl *rule)
{
    struct apply_job *job = data;
    if (!apply_job_cover_memory(job))
        return;
    struct definition *d = definitions_add_rule(&job->current, rule, 0);
    if (rule->permission == ACL_ALLOW && is_own_rule(job, rule))
        d->kept_because = "it is your own access";
}

static void mark_rules_of_permissions(struct apply_job *job)
{
    struct acl_table *derived = acl_table_create();
    const bool omits_permissions = job->is_export && !api_boolean(job->call, "users");
    (void)admin_collect_permission_rules(job->session, derived);
    for (size_t i = 0; i < job->current.count; i++) {
        struct definition *d = job->current.items[i];
        /* An export without one of the deny rules would let the user's other ACLs grant more. */
        d->is_derived = d->kind == KIND_ACL && acl_table_contains(derived, &d->rule) &&
                        !(omits_permissions && d->rule.permission == ACL_DENY);
    }
    if (omits_permissions && acl_table_count(derived) > 0)
        apply_job_warn(job, "the rights that tags and permissions grant are omitted; export the users too");
    acl_table_destroy(derived);
}

/* A permission that has lost a rule differs from every document's, so it is set again. */
static void read_permission(void *data, const Flotilla__PermissionRecord *record, bool is_modified)
{
    struct apply_job *job = data;
    struct definitions *set = &job->current;
    json_t *permission = permission_from_record(record);
    char name[PERMISSION_NAME_SIZE], *text = json_dumps(permission, JSON_COMPACT);
    add_text(set, set->items[set->count - 1], permission_name(permission, name),
             is_modified && !job->is_export ? "(some of its ACLs were deleted)" : text);
    if (is_modified && job->is_export)
        apply_job_warn(
            job,
            definitions_format(
                set, "user \"%s\": applying the export restores the deleted ACLs of its permission \"%s\"",
                record->user, name));
    free(text);
    json_decref(permission);
}

/* Adds a definition for pruning if the file has the user without this permission. */
static void read_omitted_permission(void *data, const Flotilla__PermissionRecord *record, bool is_modified)
{
    struct apply_job *job = data;
    struct definitions *set = &job->current;
    json_t *permission = permission_from_record(record);
    char name[PERMISSION_NAME_SIZE];
    (void)is_modified;
    permission_name(permission, name);
    json_decref(permission);
    if (definition_get(definitions_find_name(&job->wanted, KIND_USER, DEFAULT_VHOST, record->user), name) !=
        NULL)
        return;
    struct definition *d =
        definitions_add(set, KIND_PERMISSION, DEFAULT_VHOST,
                        definitions_format(set, PERMISSION_TITLE_FORMAT, record->user, name), 0);
    add_text(set, d, "user", record->user);
    if (record->kind != PERMISSION_TAGS)
        add_text(set, d, "vhost", record->vhost);
    if (record->kind == PERMISSION_TOPIC)
        add_text(set, d, "exchange", record->exchange);
    if (is_own_access(job, record->user))
        d->kept_because = "it is your own access";
}

static void read_user(void *data, const struct user_view *user)
{
    struct apply_job *job = data;
    if (!apply_job_cover_memory(job))
        return;
    struct definition *d = definitions_add(&job->current, KIND_USER, DEFAULT_VHOST, user->name, 0);
    d->iterations = user->iterations[0] > user->iterations[1] ? user->iterations[0] : user->iterations[1];
    if (is_wanted(job, KIND_USER, DEFAULT_VHOST, user->name))
        (void)admin_describe_permissions(job->session, user->name, read_permission, job);
    if (job->prunes && definitions_find(&job->wanted, d) != NULL)
        (void)admin_describe_permissions(job->session, user->name, read_omitted_permission, job);
    if (user->is_super_user)
        d->kept_because = "it is a super user";
    else if (is_own_access(job, user->name))
        d->kept_because = "it is your own access";
}

/* A delegate sees some users and rules that it cannot delete. */
static void keep_unmanaged(struct apply_job *job)
{
    struct delegate *delegate = authority_delegate(job->session, ACL_ALTER);
    for (size_t i = 0; delegate != NULL && i < job->current.count; i++) {
        struct definition *d = job->current.items[i];
        if ((d->kind == KIND_ACL && !delegate_manages_rule(delegate, &d->rule)) ||
            (d->kind == KIND_USER && !delegate_manages_user(delegate, d->name)) ||
            (d->kind == KIND_PERMISSION && !delegate_manages_user(delegate, definition_get(d, "user"))))
            d->kept_because = "only an administrator can delete it";
    }
    delegate_destroy(delegate);
}

static int read_access(struct apply_job *job)
{
    static const struct acl all = {.resource = ACL_RESOURCE_ANY,
                                   .pattern = ACL_PATTERN_ANY,
                                   .operation = ACL_OPERATION_ANY,
                                   .permission = ACL_PERMISSION_ANY};
    if (api_boolean(job->call, "rabbitmq")) {
        int rc = api_string(job->call, "vhost", NULL) == NULL
                     ? admin_describe_users(job->session, NULL, read_user, job)
                     : 0;
        return rc != ERR_SECURITY_DISABLED ? rc : 0;
    }
    bool has_rules = job->is_export || definitions_cover(&job->wanted, KIND_ACL, job->prunes);
    bool has_users =
        api_boolean(job->call, "users") || definitions_cover(&job->wanted, KIND_USER, job->prunes);
    int rc = has_rules ? admin_describe_acls(job->session, &all, read_rule, job) : 0;
    if (has_rules && rc == 0 && !job->is_export)
        rc = admin_copy_permissions(job->session, &job->permissions);
    if (has_rules && rc == 0)
        mark_rules_of_permissions(job);
    if (job->is_export && rc == ERR_CLUSTER_DENIED)
        (expects_everything(job) ? apply_job_omit : apply_job_warn)(
            job, "the ACLs are omitted, because they need the right to describe the cluster");
    if (job->is_export && (rc == ERR_CLUSTER_DENIED || rc == ERR_SECURITY_DISABLED))
        rc = 0;
    if (rc == 0 && has_users)
        rc = admin_describe_users(job->session, NULL, read_user, job);
    if (rc == 0 && job->prunes)
        keep_unmanaged(job);
    if (rc != ERR_SECURITY_DISABLED || !api_boolean(job->call, "optional_access"))
        return rc;
    apply_job_warn(job, "the users and ACLs are skipped, because access control is off");
    definitions_remove_section(&job->wanted, KIND_USER);
    definitions_remove_section(&job->wanted, KIND_ACL);
    return 0;
}

/* An export reads only what it will write, so that no other definition can make it fail. */
static bool covers_topics_and_schemas(const struct apply_job *job)
{
    return !job->is_export || !api_boolean(job->call, "rabbitmq");
}

static void note_vhost(void *data, const char *vhost)
{
    struct apply_job *job = data;
    if (!job->is_export || strcmp(api_string(job->call, "vhost", vhost), vhost) == 0)
        json_array_append_new(job->vhosts, json_string_nocheck(vhost));
}

static void read_cluster(struct apply_task *task)
{
    struct apply_job *job = task->job;
    struct survey v = survey_of(job);
    if (!view_is_loaded(job->call->service)) {
        apply_task_end(task, ERR_LEADER_NOT_AVAILABLE, "the node has not loaded the cluster metadata yet");
        return;
    }
    if (covers_topics_and_schemas(job))
        view_each_topic(&v.node, read_topic, job);
    view_each_vhost(&v.node, note_vhost, job);
    if (job->is_export && !expects_everything(job))
        apply_job_warn(job, "the export has only the definitions that you may describe");
    else if (job->is_export && covers_topics_and_schemas(job) && !registry_shows_all_subjects(job->session))
        note_hidden(job, ACL_SCHEMA, NULL, "");
    int rc = read_access(job);
    pace_charge(job->env, READ_COST * (job->current.count + job->hidden.count));
    apply_task_end(task, rc, NULL);
}

const struct apply_stage stage_read_cluster = {.start = read_cluster};

/* ---- queues ---- */

static bool is_default(const struct definition *d, const char *name, const char *value)
{
    const struct queue_setting_key *key = queue_setting_find(name);
    if (check_presence_matters(d, name, value))
        return false;
    /* An empty value is never a default: as dead-letter-exchange, it selects the default exchange.
     * The default of dead-letter depends on that setting. */
    return key != NULL && value[0] != 0 && strcmp(name, "dead-letter") != 0 &&
           strcmp(value, key->default_value) == 0;
}

/* A secret is added only if it equals the wanted one. That does not help to guess its 24 random bytes. */
static void read_setting(struct survey *v, struct definitions *set, struct definition *d,
                         const struct queue_meta *q, const struct queue_setting *s)
{
    char decrypted[SECRET_TEXT_SIZE];
    const char *value = view_queue_setting(v->job->session, q, s->name, decrypted);
    if (queue_setting_is_secret(s->name)) {
        const struct definition *wanted = definitions_find(&v->job->wanted, d);
        const char *given = wanted != NULL ? definition_get(wanted, s->name) : NULL;
        if (given != NULL && value != NULL && strlen(given) == strlen(value) &&
            CRYPTO_memcmp(given, value, strlen(value)) == 0)
            add_text(set, d, s->name, given);
    } else if (strcmp(s->name, "replicas") == 0) {
        d->has_default_replicas = is_default(d, s->name, s->value);
    } else if (strcmp(s->name, "paused") != 0 && !is_default(d, s->name, s->value)) {
        add_text(set, d, s->name, value != NULL ? value : QUEUE_SETTING_HIDDEN);
    }
}

static void read_queue(void *data, const struct queue_meta *q)
{
    struct survey *v = data;
    const bool is_visible = view_queue(v->job->session, q->id) != NULL;
    const bool is_temporary = q->storage == QUEUE_TRANSIENT || definition_name_is_reserved(q->name);
    struct definitions *set = set_for(v->job, is_visible);
    if (!is_visible && !is_temporary)
        note_hidden(v->job, ACL_QUEUE, q->vhost, q->name);
    if (set == NULL)
        return;
    struct definition *d = definitions_add(set, KIND_QUEUE, q->vhost, q->name, 0);
    d->queue_id = q->id;
    d->amqp.declaration = definitions_copy_bytes(set, q->declaration.data, q->declaration.size);
    d->is_temporary = is_temporary;
    d->has_default_replicas = true;
    managed_add_properties(set, d, &q->management);
    /* A document could not create a queue with a setting that has lost its effect, and needs none that is
     * lifted. */
    const struct policy_subject subject = view_subject(q);
    const uint64_t lifted = queue_settings_lifted(&subject, NULL, NULL);
    const bool hides_idle = definitions_find(&v->job->wanted, d) == NULL;
    for (const struct queue_setting *s = q->set; s < q->set + q->set_count; s++) {
        const uint64_t bit = q->chosen != 0 ? queue_setting_bit(s->name) : 0;
        if ((lifted & bit) == 0 && !(hides_idle && (q->chosen & bit) != 0 &&
                                     queue_setting_idle_reason(&q->settings, s->name, s->value) != NULL))
            read_setting(v, set, d, q, s);
    }
    if (hides_idle)
        managed_add_origins(set, d, queue_settings_of_protocol(&subject));
    /* The setting holds only the initial number of replicas. */
    const struct topic_meta *topic;
    const char *reason;
    if ((q->storage == QUEUE_OWN_TOPIC || (q->storage == QUEUE_STREAM && q->settings.topic == NULL)) &&
        admin_find_storage(&v->node, ACL_DESCRIBE, "", q->vhost, q->name, &topic, &reason) == 0)
        add_replicas(v->job, set, d, topic);
}

/* ---- exchanges and bindings ---- */

static void read_exchange(void *data, const struct exchange_meta *e)
{
    struct survey *v = data;
    const bool is_visible = view_exchange(v->job->session, v->vhost, e->name) != NULL;
    struct definitions *set = set_for(v->job, is_visible);
    if (!is_visible && !definition_name_is_reserved(e->name))
        note_hidden(v->job, ACL_EXCHANGE, v->vhost, e->name);
    if (set == NULL)
        return;
    struct definition *d = definitions_add(set, KIND_EXCHANGE, v->vhost, e->name, 0);
    d->amqp.declaration = definitions_copy_bytes(set, e->declaration.data, e->declaration.size);
    if (!definition_is_predefined(d) && e->type != EXCHANGE_DIRECT)
        add_text(set, d, "type", exchange_type_name(e->type));
    if (e->alternate != NULL)
        add_text(set, d, "alternate", e->alternate);
    if (e->hash_header != NULL)
        add_text(set, d, "hash-header", e->hash_header);
    if (e->hash_property != NULL)
        add_text(set, d, "hash-property", e->hash_property);
    for (size_t i = 0; i < e->set_count; i++)
        add_text(set, d, e->set[i].name, e->set[i].value);
    managed_add_properties(set, d, &e->management);
    if (e->is_delayed)
        add_text(set, d, "delayed", "true");
    if (e->is_internal)
        add_text(set, d, "internal", "true");
    if (e->auto_delete)
        add_text(set, d, "auto-delete", "true");
}

/* AMQP allows binary and repeated arguments, which a document cannot hold. */
static void read_condition(struct definitions *set, struct definition *d, const struct record_header *a)
{
    const char *name = a->key_size > 0 ? definitions_copy(set, a->key, a->key_size) : "";
    const char *value =
        a->value != NULL ? definitions_copy(set, (const char *)a->value, a->value_size) : NULL;
    d->is_inexact |= strlen(name) != a->key_size || (value != NULL && strlen(value) != a->value_size);
    for (size_t i = 0; i < d->property_count; i++)
        d->is_inexact |= strcmp(d->properties[i].name, name) == 0;
    add_text(set, d, name, value);
}

static void read_binding(void *data, const struct binding_meta *b)
{
    struct survey *v = data;
    const struct session *session = v->job->session;
    const struct queue_meta *q = NULL;
    if (!v->job->prunes && !is_wanted(v->job, KIND_EXCHANGE, v->vhost, b->source))
        return;
    bool is_visible = view_exchange(session, v->vhost, b->source) != NULL &&
                      (b->to_exchange ? view_exchange(session, v->vhost, b->destination) != NULL
                                      : view_queue_by_name(session, v->vhost, b->destination, &q));
    struct definitions *set = set_for(v->job, is_visible);
    if (set == NULL)
        return;
    struct definition *d = definitions_add(set, KIND_BINDING, v->vhost, b->source, 0);
    d->destination.kind = b->to_exchange ? KIND_EXCHANGE : KIND_QUEUE;
    d->destination.name = definitions_copy(set, b->destination, strlen(b->destination));
    d->destination.routing_key = definitions_copy(set, b->routing_key, strlen(b->routing_key));
    d->is_temporary = q != NULL && (q->storage == QUEUE_TRANSIENT || definition_name_is_reserved(q->name));
    for (size_t i = 0; i < b->argument_count; i++)
        read_condition(set, d, &b->arguments[i]);
}

/* ---- policies ---- */

static void read_policy(void *data, const struct policy *p)
{
    struct survey *v = data;
    struct definitions *set = set_for(v->job, view_shows_policies(v->job->session, v->vhost));
    if (set != NULL)
        policy_definition_add(set, p);
}

/* ---- virtual hosts ---- */

static size_t count_vhosts(const struct apply_job *job)
{
    return json_array_size(job->vhosts);
}

static void match_vhost(void *data, const char *vhost)
{
    const char **sought = data;
    if (*sought != NULL && strcmp(*sought, vhost) == 0)
        *sought = NULL;
}

/* The default virtual host is a definition only if the cluster or the file gives it a setting. */
static void add_vhost(struct apply_job *job, const char *vhost)
{
    const struct vhost_settings s = vhost_settings(job->session, vhost);
    const bool has_type = strcmp(s.default_queue_type, "classic") != 0;
    if (!has_type && s.description[0] == '\0' && s.tags[0] == '\0' && strcmp(vhost, DEFAULT_VHOST) == 0 &&
        definitions_find_name(&job->wanted, KIND_VHOST, vhost, vhost) == NULL)
        return;
    struct definition *d = definitions_add(&job->current, KIND_VHOST, vhost, vhost, 0);
    if (has_type)
        add_text(&job->current, d, "default-queue-type", s.default_queue_type);
    if (s.description[0] != '\0')
        add_text(&job->current, d, "description", s.description);
    if (s.tags[0] != '\0')
        add_text(&job->current, d, "tags", s.tags);
}

static void read_vhost(struct apply_task *task)
{
    struct apply_job *job = task->job;
    struct survey v = survey_of(job);
    const char *vhost = v.vhost = json_string_value(json_array_get(job->vhosts, task->index));
    bool is_default_vhost = strcmp(vhost, DEFAULT_VHOST) == 0;
    size_t before = job->current.count, hidden_before = job->hidden.count;
    if (job->prunes || is_default_vhost || is_wanted(job, KIND_VHOST, vhost, vhost)) {
        const char *unlisted = vhost;
        view_each_queue(&v.node, vhost, read_queue, &v);
        view_each_exchange(&v.node, vhost, read_exchange, &v);
        view_each_binding(&v.node, vhost, NULL, NULL, read_binding, &v);
        view_each_policy(&v.node, vhost, read_policy, &v);
        view_each_vhost(job->session, match_vhost, &unlisted);
        if (is_default_vhost || unlisted == NULL || job->current.count > before)
            add_vhost(job, vhost);
        pace_charge(job->env, READ_COST * (job->current.count - before + job->hidden.count - hidden_before +
                                           count_vhosts(job)));
    }
    apply_task_end(task, 0, NULL);
}

const struct apply_stage stage_read_vhosts = {.count = count_vhosts, .start = read_vhost};

static void on_nodes(struct apply_task *task, int error, json_t *list)
{
    task->job->node_count = error == 0 ? json_array_size(json_object_get(list, "items")) : 0;
    apply_task_end(task, 0, NULL);
}

static void count_nodes(struct apply_task *task)
{
    apply_task_call(task, "listNodes", json_object(), on_nodes);
}

const struct apply_stage stage_count_nodes = {.start = count_nodes};

/* ---- passwords ---- */

struct comparison {
    struct costly_job work;
    struct apply_task *task;
    const char *user, *password;
    apply_password_cb cb;
    struct password_verdict verdict;
    struct credential_change credentials[SCRAM_MECHANISMS];
    size_t count;
    uint8_t salted[SCRAM_MECHANISMS][SCRAM_KEY_MAX];
    struct imported_password imported;
};

static size_t count_current(const struct apply_job *job)
{
    return job->current.count;
}

static const char *password_key(const struct definition *user)
{
    return definition_get(user, "password-hash") != NULL ? "password-hash" : "password";
}

static size_t password_window(const struct apply_job *job, size_t index)
{
    const struct definition *d = job->current.items[index];
    const struct definition *wanted = d->kind == KIND_USER ? definitions_find(&job->wanted, d) : NULL;
    return wanted != NULL && definition_get(wanted, password_key(wanted)) != NULL ? PASSWORDS_IN_FLIGHT : 0;
}

static void salt_password(struct costly_job *work)
{
    struct comparison *c = container_of(work, struct comparison, work);
    for (const struct scram_verifier *v = c->verdict.salts; v < c->verdict.salts + SCRAM_MECHANISMS; v++) {
        if (v->mechanism == 0)
            continue;
        uint8_t *salted = c->salted[c->count];
        scram_salt_password(v->mechanism, c->password, strlen(c->password), v->salt, v->salt_size,
                            v->iterations, salted);
        c->credentials[c->count++] = (struct credential_change){
            v->mechanism, .salted_password = salted, .salted_password_size = scram_key_size(v->mechanism)};
    }
}

static void on_salted(struct costly_job *work)
{
    struct comparison *c = container_of(work, struct comparison, work);
    struct apply_job *job = c->task->job;
    int rc = job->call->service->is_stopped
                 ? ERR_SHUTTING_DOWN
                 : admin_check_password(job->session, c->user, c->credentials, c->count, &c->verdict);
    explicit_bzero(c->salted, sizeof(c->salted));
    c->cb(c->task, rc, rc == 0 && c->verdict.matches);
}

/* The comparison is with the last import, so a password that was changed since then stays. */
static void compare_hash(struct costly_job *work)
{
    struct comparison *c = container_of(work, struct comparison, work);
    struct password_hash hash;
    c->verdict.matches =
        !password_hash_parse(c->password, &hash) || /* PASSWORD_HASH_UNKNOWN */
        (hash.algorithm == c->imported.algorithm &&
         (hash.algorithm == PASSWORD_NONE ||
          scram_password_matches(&c->imported.verifier, hash.digest, password_digest_size(hash.algorithm))));
}

static void on_hash_compared(struct costly_job *work)
{
    struct comparison *c = container_of(work, struct comparison, work);
    c->cb(c->task, 0, c->verdict.matches);
}

void apply_compare_password(struct apply_task *task, const struct definition *wanted, apply_password_cb cb)
{
    struct apply_job *job = task->job;
    struct comparison *c = apply_task_alloc(task, sizeof(*c));
    *c = (struct comparison){.task = task,
                             .user = wanted->name,
                             .password = definition_get(wanted, password_key(wanted)),
                             .cb = cb};
    bool is_hash = definition_get(wanted, "password-hash") != NULL;
    int rc = is_hash ? admin_read_imported(job->session, c->user, &c->imported)
                     : admin_check_password(job->session, c->user, NULL, 0, &c->verdict);
    uint64_t iterations = is_hash ? SCRAM_ITERATIONS_MIN : 0;
    for (size_t i = 0; i < SCRAM_MECHANISMS; i++)
        iterations += c->verdict.salts[i].iterations;
    if (rc != 0)
        cb(task, rc, false);
    else
        costly_job_start(job->env, &c->work, turn_owner_of(job->session->account),
                         iterations * SCRAM_ITERATION_COST, is_hash ? compare_hash : salt_password,
                         is_hash ? on_hash_compared : on_salted);
}

/* A user of RabbitMQ who happens to have a super user's name must not take over that account. */
static void on_password_compared(struct apply_task *task, int error, bool matches)
{
    struct apply_job *job = task->job;
    struct definition *d = job->current.items[task->index];
    const struct definition *wanted = definitions_find(&job->wanted, d);
    const char *key = password_key(wanted);
    bool is_protected = error == 0 && job->wanted.findings != NULL &&
                        authorize_is_super_user(&job->call->service->sessions, d->name);
    if (is_protected && !matches)
        apply_job_warn(
            job, definitions_format(&job->current,
                                    "differs: user \"%s\": it is a super user here, and keeps its password",
                                    d->name));
    if (is_protected || matches)
        definitions_add_property(&job->current, d,
                                 (struct property){key, definition_get(wanted, key), .is_secret = true});
    apply_task_end(task, error, NULL);
}

static void compare_password(struct apply_task *task)
{
    const struct apply_job *job = task->job;
    apply_compare_password(task, definitions_find(&job->wanted, job->current.items[task->index]),
                           on_password_compared);
}

const struct apply_stage stage_compare_passwords = {
    .count = count_current, .window = password_window, .start = compare_password};
