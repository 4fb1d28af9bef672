/* Authorizes and validates changes of users, ACLs and quotas, submits them to the controller, and writes
 * their outcome to the audit log. The checks that depend on the metadata are in access_apply.c. */
#include "node/service/access/access_admin.h"
#include "node/cluster/cluster.h"
#include "node/cluster/metadata/access/access_records.h"
#include "node/cluster/metadata/access/metadata_access.h"
#include "node/cluster/metadata/record.h"
#include "node/cluster/secrets.h"
#include "node/security/scope_rules.h"
#include "node/security/user_tag.h"
#include "node/service/access/authority.h"
#include "node/service/access/imported_users.h"
#include "node/service/metadata_view.h"
#include "node/service/route_view.h"
#include "node/session/access.h"
#include "node/session/authorize.h"
#include "proto/error.h"
#include "proto/node_id.h"
#include "proto/security/password_length.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { TEXT_SIZE = 1024 };

__attribute__((format(printf, 2, 3))) static void append(char text[TEXT_SIZE], const char *format, ...)
{
    va_list arguments;
    size_t used = strlen(text);
    va_start(arguments, format);
    vsnprintf(text + used, TEXT_SIZE - used, format, arguments);
    va_end(arguments);
}

/* ---- the life cycle of a change ---- */

struct change {
    struct admin_req *req;
    struct session session; /* A copy, because the change may outlive the connection. */
    bool is_delegated;
    /* The content of the audit event. A change of ACLs has one event for each of its rules instead.
     * `operation` is NULL after a denial, which the authorizer records itself. */
    const char *operation, *resource;
    char name[TEXT_SIZE], detail[TEXT_SIZE];
    uint64_t user_created; /* That of the user in `name` before its change, or 0. */
    struct acl_table *rules;
    void (*deleted)(struct admin_req *req, const struct acl *rule);
};

static void audit_change(const struct change *c, const char *resource, const char *name, const char *content)
{
    const struct cluster_op *op = &c->req->op;
    char detail[TEXT_SIZE] = "";
    append(detail, "%s", content);
    if (c->is_delegated)
        append(detail, "%sas a delegate", content[0] != '\0' ? "; " : "");
    if (op->status != 0)
        append(detail, "%s%s: %s", detail[0] != '\0' ? "; " : "", error_name(op->status), op->error->message);
    access_audit(&c->session, (struct audit_event){.kind = AUDIT_CHANGE,
                                                   .operation = c->operation,
                                                   .resource = resource,
                                                   .name = name,
                                                   .allowed = op->status == 0,
                                                   .detail = detail});
}

static void audit_rule(void *data, const struct acl *rule)
{
    char content[TEXT_SIZE] = "";
    append(content, "%s %s pattern=%s host=%s principal=%s", acl_permission_name(rule->permission),
           acl_operation_name(rule->operation), acl_pattern_name(rule->pattern), rule->host, rule->principal);
    audit_change(data, acl_resource_name(rule->resource), rule->name, content);
}

static void report_deleted(void *data, const struct acl *rule)
{
    struct change *c = data;
    c->deleted(c->req, rule);
}

struct stopped_routes {
    size_t count;
    char names[TEXT_SIZE];
};

static void name_route(void *data, const struct route_view *route)
{
    struct stopped_routes *stopped = data;
    char name[ROUTE_NAME_SIZE];
    append(stopped->names, "%s%s", stopped->count++ > 0 ? ", " : "", route_view_name(route, name));
}

/* Kafka's and RabbitMQ's responses cannot list the routes that a deletion stops, so both logs do. */
static void report_stopped_routes(struct change *c)
{
    struct service *s = c->session.service;
    struct stopped_routes stopped = {0};
    char user[2 * USER_NAME_MAX], names[2 * TEXT_SIZE];
    const Flotilla__UserRecord *present = metadata_user(view_metadata(s), c->name);
    if (present == NULL || present->created != c->user_created)
        route_view_each_of_account(s, c->name, c->user_created, name_route, &stopped);
    if (stopped.count == 0)
        return;
    append(c->detail, "%sstopped routes (%zu): %s", c->detail[0] != '\0' ? "; " : "", stopped.count,
           stopped.names);
    LOG(s->logger, LOG_WARN, "the deletion of a user has stopped its routes", "user=%s count=%zu routes=%s",
        logger_quote(user, sizeof user, c->name), stopped.count,
        logger_quote(names, sizeof names, stopped.names));
}

static void on_done(struct cluster_op *op)
{
    struct change *c = op->data;
    struct admin_req *req = c->req;
    if (op->status == 0 && c->user_created != 0)
        report_stopped_routes(c);
    if ((!req->validate_only || op->status == ERR_CLUSTER_DENIED) && c->operation != NULL) {
        if (c->rules != NULL)
            acl_table_each(c->rules, NULL, audit_rule, c);
        else
            audit_change(c, c->resource, c->name, c->detail);
    }
    if (op->status == 0 && c->deleted != NULL)
        acl_table_each(c->rules, NULL, report_deleted, c);
    acl_table_destroy(c->rules);
    free(c);
    async_explain_with(&req->async, op->error);
    async_complete(&req->async, op->status);
}

__attribute__((format(printf, 3, 4))) static void reject(struct change *c, int status, const char *format,
                                                         ...)
{
    struct error error;
    va_list arguments;
    va_start(arguments, format);
    error_vset(&error, status, format, arguments);
    va_end(arguments);
    cluster_op_resolve(&c->req->op, c->session.service->env, status, error.message, on_done);
}

/* Starts a change that needs `right` on the cluster. Returns NULL if the call has been rejected. */
static struct change *begin(const struct session *session, struct admin_req *req, enum acl_operation right,
                            const char *operation, const char *resource, admin_cb cb)
{
    struct change *c = memory_zalloc(sizeof(*c));
    c->req = req;
    c->session = *session;
    admin_req_begin(session, req, cb);
    req->op.data = c;
    struct delegate *delegate;
    int status = authority_check(session, right, &delegate);
    c->is_delegated = delegate != NULL;
    delegate_destroy(delegate);
    if (status == ERR_CLUSTER_DENIED)
        reject(c, status, "user %.100s lacks the right to %s on this cluster, according to node %u",
               session->user, acl_operation_name(right), host_of_node(session->service->config->node_id));
    else if (status == ERR_NOT_READY)
        reject(c, status, "this node has not loaded its users and ACLs yet; try again");
    else if (status != 0)
        reject(c, status, "%s", error_text(status));
    if (status != 0)
        return NULL;
    c->operation = operation;
    c->resource = resource;
    return c;
}

static void submit(struct change *c, Flotilla__MetadataCommand *command)
{
    char host[SESSION_PEER_SIZE];
    Flotilla__Delegate delegate = FLOTILLA__DELEGATE__INIT;
    authorize_host(&c->session, host);
    delegate.user = c->session.user;
    delegate.roles = c->session.roles;
    delegate.host = host;
    command->delegate = c->is_delegated ? &delegate : NULL;
    if (c->is_delegated && authority_changes_reserved(&c->session, command))
        reject(c, ERR_CLUSTER_DENIED, "a delegate cannot change this user; ask an administrator");
    else
        cluster_submit(c->session.service->cluster, &c->req->op, command, on_done);
    command->delegate = NULL;
}

/* ---- users ---- */

/* Submits a change of the user in `c->name`. The command lists the super users, so that the metadata keeps
 * one of them even if several nodes delete users concurrently. A super user with a certificate or a token
 * does not count, because the node cannot know whether one was ever issued. */
static void submit_user(struct change *c, Flotilla__AlterUser *body)
{
    const struct security_config *security = &c->session.service->config->security;
    char names[sizeof(security->super_users)], *list[sizeof(names) / 2], *rest;
    memcpy(names, security->super_users, sizeof(names));
    const Flotilla__UserRecord *user = metadata_user(view_metadata(c->session.service), c->name);
    c->user_created = user != NULL ? user->created : 0;
    body->name = c->name;
    body->administrators = list;
    for (char *name = strtok_r(names, ";", &rest); name != NULL; name = strtok_r(NULL, ";", &rest))
        list[body->n_administrators++] = name;
    submit(c, METADATA_COMMAND(ALTER_USER, .alter_user = body));
    body->administrators = NULL;
}

static bool check_credential(struct change *c, const struct credential_change *credential)
{
    const char *mechanism = scram_mechanism_name(credential->mechanism);
    if (mechanism == NULL)
        reject(c, ERR_UNSUPPORTED_MECHANISM, "the mechanism must be SCRAM-SHA-256 or SCRAM-SHA-512");
    else if (credential->remove)
        return true;
    else if (credential->iterations < SCRAM_ITERATIONS_MIN || credential->iterations > SCRAM_ITERATIONS_MAX)
        reject(c, ERR_INVALID_CREDENTIAL, "the number of iterations must be between %d and %d",
               SCRAM_ITERATIONS_MIN, SCRAM_ITERATIONS_MAX);
    else if (credential->salt_size == 0 || credential->salt_size > SCRAM_SALT_MAX)
        reject(c, ERR_INVALID_CREDENTIAL, "the salt must have 1 to %d bytes", SCRAM_SALT_MAX);
    else if (credential->salted_password_size != scram_key_size(credential->mechanism))
        reject(c, ERR_INVALID_CREDENTIAL, "a salted password for %s must have %zu bytes", mechanism,
               scram_key_size(credential->mechanism));
    else
        return true;
    return false;
}

/* Returns true if the changes are valid, which implies that there are at most SCRAM_MECHANISMS of them.
 * Otherwise rejects the call. */
static bool check_credentials(struct change *c, const struct credential_change *changes, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (!check_credential(c, &changes[i]))
            return false;
        for (size_t k = 0; k < i; k++) {
            if (changes[k].mechanism == changes[i].mechanism) {
                reject(c, ERR_EXISTS, "the request changes the user's %s credential twice",
                       scram_mechanism_name(changes[i].mechanism));
                return false;
            }
        }
    }
    return true;
}

static struct scram_verifier verifier_of(const struct credential_change *credential)
{
    struct scram_verifier verifier = {.mechanism = credential->mechanism,
                                      .iterations = credential->iterations,
                                      .salt_size = credential->salt_size};
    memcpy(verifier.salt, credential->salt, credential->salt_size);
    scram_verifier_set_keys(&verifier, credential->salted_password);
    return verifier;
}

/* Notes in the audit event that the user's other credential, and therefore its old password, stays valid. */
static void note_kept_credential(struct change *c, enum scram_mechanism changed)
{
    enum scram_mechanism other = changed == SCRAM_SHA_256 ? SCRAM_SHA_512 : SCRAM_SHA_256;
    const Flotilla__UserRecord *user = metadata_user(view_metadata(c->session.service), c->name);
    if (user != NULL && user_verifier(user, other).mechanism != 0)
        append(c->detail, ", keep %s", scram_mechanism_name(other));
}

void admin_alter_user(const struct session *session, struct admin_req *req, const char *name,
                      enum user_condition condition, const struct credential_change *changes, size_t count,
                      admin_cb cb)
{
    struct change *c = begin(session, req, ACL_ALTER,
                             condition == USER_MUST_BE_NEW ? "create-user" : "alter-user", "user", cb);
    if (c == NULL)
        return;
    append(c->name, "%s", name);
    if (!check_credentials(c, changes, count))
        return;
    struct scram_verifier verifiers[SCRAM_MECHANISMS];
    Flotilla__VerifierRecord records[SCRAM_MECHANISMS], *set[SCRAM_MECHANISMS];
    uint32_t remove[SCRAM_MECHANISMS];
    Flotilla__AlterUser body = FLOTILLA__ALTER_USER__INIT;
    body.set = set;
    body.remove = remove;
    body.must_be_new = condition == USER_MUST_BE_NEW;
    body.must_exist = condition == USER_MUST_EXIST;
    for (size_t i = 0; i < count; i++) {
        append(c->detail, "%s%s %s", i > 0 ? ", " : "", changes[i].remove ? "remove" : "set",
               scram_mechanism_name(changes[i].mechanism));
        if (changes[i].remove) {
            remove[body.n_remove++] = changes[i].mechanism;
        } else {
            verifiers[i] = verifier_of(&changes[i]);
            records[i] = verifier_encode(&verifiers[i]);
            set[body.n_set++] = &records[i];
        }
    }
    if (count == 1 && !changes[0].remove && condition != USER_MUST_BE_NEW)
        note_kept_credential(c, changes[0].mechanism);
    submit_user(c, &body);
}

void admin_reject_password(const struct session *session, struct admin_req *req,
                           const struct password_change *change, admin_cb cb)
{
    struct change *c =
        begin(session, req, ACL_ALTER, change->condition == USER_MUST_BE_NEW ? "create-user" : "alter-user",
              "user", cb);
    if (c == NULL)
        return;
    append(c->name, "%s", change->user);
    reject(c, ERR_INVALID_CREDENTIAL, PASSWORD_TOO_SHORT_FORMAT,
           session->service->config->security.min_password_length);
}

void admin_store_imported(const struct session *session, struct admin_req *req, const char *user,
                          enum user_condition condition, const struct imported_password *imported,
                          admin_cb cb)
{
    struct change *c = begin(session, req, ACL_ALTER,
                             condition == USER_MUST_BE_NEW ? "create-user" : "alter-user", "user", cb);
    if (c == NULL)
        return;
    append(c->name, "%s", user);
    append(c->detail, "import %s", password_algorithm_name(imported->algorithm));
    Flotilla__VerifierRecord verifier;
    Flotilla__ImportedPasswordRecord record = imported_encode(imported, &verifier);
    Flotilla__AlterUser body = FLOTILLA__ALTER_USER__INIT;
    body.imported = &record;
    body.must_be_new = condition == USER_MUST_BE_NEW;
    body.must_exist = condition == USER_MUST_EXIST;
    submit_user(c, &body);
}

struct conversion {
    struct admin_req req;
    void (*done)(void *data);
    void *data;
};

static void on_converted(struct admin_req *req, int status)
{
    struct conversion *conversion = container_of(req, struct conversion, req);
    (void)status;
    conversion->done(conversion->data);
    free(conversion);
}

void admin_convert_imported(const struct session *session, const char *user,
                            const struct scram_verifier *imported,
                            const struct scram_verifier verifiers[SCRAM_MECHANISMS], void (*done)(void *data),
                            void *data)
{
    struct conversion *conversion = memory_alloc(sizeof(*conversion));
    *conversion = (struct conversion){.done = done, .data = data};
    struct change *c = begin(session, &conversion->req, ACL_ALTER, "alter-user", "user", on_converted);
    if (c == NULL)
        return;
    append(c->name, "%s", user);
    append(c->detail, "convert the imported password");
    Flotilla__VerifierRecord records[SCRAM_MECHANISMS], *set[SCRAM_MECHANISMS];
    Flotilla__AlterUser body = FLOTILLA__ALTER_USER__INIT;
    body.converts = verifier_encode(imported).stored_key;
    body.set = set;
    for (; body.n_set < SCRAM_MECHANISMS; body.n_set++) {
        records[body.n_set] = verifier_encode(&verifiers[body.n_set]);
        set[body.n_set] = &records[body.n_set];
    }
    submit_user(c, &body);
}

void admin_delete_user(const struct session *session, struct admin_req *req, const char *name, admin_cb cb)
{
    struct change *c = begin(session, req, ACL_ALTER, "delete-user", "user", cb);
    if (c == NULL)
        return;
    append(c->name, "%s", name);
    Flotilla__AlterUser body = FLOTILLA__ALTER_USER__INIT;
    body.remove_all = true;
    submit_user(c, &body);
}

void admin_alter_access_key(const struct session *session, struct admin_req *req, const char *user,
                            const char *id, const char *secret, admin_cb cb)
{
    struct change *c = begin(session, req, ACL_ALTER,
                             secret != NULL ? "create-access-key" : "delete-access-key", "user", cb);
    if (c == NULL)
        return;
    append(c->name, "%s", user);
    /* A malformed id may be a secret that was pasted in its place. */
    if (access_key_id_is_valid(id)) {
        append(c->detail, "%s", id);
    } else if (secret == NULL) {
        reject(c, ERR_INVALID_ARGUMENT,
               "the id of an access key has %d characters and starts with " ACCESS_KEY_ID_PREFIX,
               ACCESS_KEY_ID_LENGTH);
        return;
    }
    Flotilla__AccessKeyRecord key = FLOTILLA__ACCESS_KEY_RECORD__INIT;
    key.id = (char *)id;
    char encrypted[SECRET_TEXT_SIZE];
    if (secret != NULL) {
        if (!access_key_id_is_valid(id) || !access_key_secret_is_valid(secret)) {
            reject(c, ERR_INVALID_CREDENTIAL, "the id or the secret of the access key is malformed");
            return;
        }
        key.secret = (char *)cluster_encrypt_secret(session->service->cluster,
                                                    (struct secret_owner){SECRET_ACCESS_KEY, c->name, id},
                                                    secret, encrypted);
        if (key.secret == NULL) {
            reject(c, ERR_INVALID_CONFIG, SECRETS_NO_KEY_TEXT);
            return;
        }
        key.created_ms = cluster_time_ms(session->service->cluster);
    }
    Flotilla__AlterKey body = FLOTILLA__ALTER_KEY__INIT;
    body.user = c->name;
    body.key = &key;
    body.remove = secret == NULL;
    submit(c, METADATA_COMMAND(ALTER_KEY, .alter_key = &body));
}

struct user_listing {
    const struct service *service;
    void (*each)(void *data, const struct user_view *user);
    void *data;
    struct delegate *delegate;
};

static void list_user(void *data, const Flotilla__UserRecord *user)
{
    const struct user_listing *listing = data;
    if (!delegate_sees_user(listing->delegate, user->name))
        return;
    struct user_view view = {.name = user->name,
                             .is_super_user =
                                 authorize_is_super_user(&listing->service->sessions, user->name)};
    for (unsigned i = 0; i < SCRAM_MECHANISMS; i++)
        view.iterations[i] = user_verifier(user, i + 1).iterations;
    view.imported = user->n_verifiers == 0 ? user->imported->algorithm : 0;
    view.key_count = (unsigned)user->n_keys;
    for (unsigned i = 0; i < user->n_keys; i++) {
        view.keys[i].id = user->keys[i]->id;
        view.keys[i].created_ms = user->keys[i]->created_ms;
    }
    listing->each(listing->data, &view);
}

int admin_describe_users(const struct session *session, const char *name,
                         void (*each)(void *data, const struct user_view *user), void *data)
{
    const struct metadata *m = view_metadata(session->service);
    struct user_listing listing = {session->service, each, data, NULL};
    int status = authority_check(session, ACL_DESCRIBE, &listing.delegate);
    if (status != 0)
        return status;
    if (name == NULL)
        metadata_each_user(m, list_user, &listing);
    else if (!delegate_sees_user(listing.delegate, name))
        status = authorize(session, ACL_DESCRIBE, ACL_CLUSTER, ACL_CLUSTER_NAME);
    else if (metadata_user(m, name) == NULL)
        status = ERR_NOT_FOUND;
    else
        list_user(&listing, metadata_user(m, name));
    delegate_destroy(listing.delegate);
    return status;
}

/* ---- ACLs ---- */

/* Like acl_check, but also rejects a rule that can match nothing: its author would rely on a restriction that
 * does not exist. Such a rule is still valid in the metadata, and in a filter that deletes it. */
static const char *check_new_rule(const struct acl *rule)
{
    const char *fault = acl_check(rule);
    if (fault != NULL)
        return fault;
    const char *scope = scope_of_account(acl_user_of(rule->principal));
    if (scope != NULL && acl_denied_scope(rule) == NULL)
        return rule->permission == ACL_DENY
                   ? "a scope must be " SCOPE_RULE
                   : "a scope can have only deny rules; grant rights to a role instead";
    bool is_prefix = rule->pattern == ACL_PREFIXED;
    if (strcmp(rule->name, ACL_WILDCARD) == 0)
        return is_prefix ? "* means all names only with the literal pattern type, not as a prefix" : NULL;
    if (rule->resource != ACL_TOPIC || topic_name_check(rule->name) == 0)
        return NULL;
    if (is_prefix && (strcmp(rule->name, ".") == 0 || strcmp(rule->name, "..") == 0))
        return NULL;
    return "no topic can have this name, which may contain up to 249 letters, digits and ._-; use one rule "
           "for each topic, or a prefixed pattern without *";
}

int admin_check_acl(const struct acl *rule, struct error *error)
{
    const char *fault = check_new_rule(rule);
    return fault != NULL ? error_set(error, ERR_INVALID_ARGUMENT, "%s", fault) : 0;
}

struct rule_records {
    Flotilla__AclList list;
    Flotilla__AclRecord *items;
};

static void encode_rule(void *data, const struct acl *rule)
{
    struct rule_records *records = data;
    size_t i = records->list.n_rules++;
    records->items[i] = acl_encode(rule);
    records->list.rules[i] = &records->items[i];
}

static struct rule_records encode_rules(const struct acl_table *rules)
{
    size_t capacity = acl_table_count(rules) + 1;
    struct rule_records records = {FLOTILLA__ACL_LIST__INIT, memory_alloc(capacity * sizeof(*records.items))};
    records.list.rules = memory_alloc(capacity * sizeof(*records.list.rules));
    acl_table_each(rules, NULL, encode_rule, &records);
    return records;
}

static void rule_records_close(struct rule_records *records)
{
    free(records->list.rules);
    free(records->items);
}

static void submit_rules(struct change *c, bool creates)
{
    struct rule_records records = encode_rules(c->rules);
    if (creates)
        submit(c, METADATA_COMMAND(CREATE_ACLS, .create_acls = &records.list));
    else
        submit(c, METADATA_COMMAND(DELETE_ACLS, .delete_acls = &records.list));
    rule_records_close(&records);
}

void admin_create_acls(const struct session *session, struct admin_req *req, const struct acl *rules,
                       size_t count, admin_cb cb)
{
    struct change *c = begin(session, req, ACL_ALTER, "create-acl", "acl", cb);
    if (c == NULL)
        return;
    if (count > ACLS_PER_CHANGE_MAX) {
        reject(c, ERR_TOO_LARGE, "the request has %zu rules, allowed: at most %d; split it", count,
               ACLS_PER_CHANGE_MAX);
        return;
    }
    for (size_t i = 0; i < count; i++) {
        const char *fault = check_new_rule(&rules[i]);
        if (fault != NULL) {
            reject(c, ERR_INVALID_ARGUMENT, "%s", fault);
            return;
        }
    }
    c->rules = acl_table_create();
    for (size_t i = 0; i < count; i++)
        acl_table_add(c->rules, &rules[i]);
    submit_rules(c, true);
}

struct rule_listing {
    void (*each)(void *data, const struct acl *rule);
    void *data;
    struct delegate *delegate;
};

static void list_rule(void *data, const struct acl *rule)
{
    const struct rule_listing *listing = data;
    if (delegate_sees_rule(listing->delegate, rule))
        listing->each(listing->data, rule);
}

struct selection {
    struct acl_table *rules; /* The first ACLS_PER_CHANGE_MAX rules. */
    size_t count;
};

static void select_rule(void *data, const struct acl *rule)
{
    struct selection *selection = data;
    if (++selection->count <= ACLS_PER_CHANGE_MAX)
        acl_table_add(selection->rules, rule);
}

void admin_delete_acls(const struct session *session, struct admin_req *req, const struct acl *filter,
                       void (*deleted)(struct admin_req *req, const struct acl *rule), admin_cb cb)
{
    struct change *c = begin(session, req, ACL_ALTER, "delete-acl", "acl", cb);
    if (c == NULL)
        return;
    const char *fault = acl_check_filter(filter);
    if (fault != NULL) {
        reject(c, ERR_INVALID_ARGUMENT, "%s", fault);
        return;
    }
    /* Outdated metadata would select too few rules, and the call would report a revocation that is
     * incomplete. */
    if (!cluster_metadata_current(session->service->cluster)) {
        reject(c, ERR_NOT_READY,
               "this node may not know all ACLs at the moment; try again or use another node");
        return;
    }
    struct selection selection = {acl_table_create(), 0};
    struct rule_listing listing = {select_rule, &selection,
                                   c->is_delegated ? authority_delegate(session, ACL_DESCRIBE) : NULL};
    bool is_outside = !delegate_sees_rule(listing.delegate, filter);
    acl_table_each(metadata_acls(view_metadata(session->service)), filter, list_rule, &listing);
    delegate_destroy(listing.delegate);
    if (is_outside) {
        acl_table_destroy(selection.rules);
        reject(c, ERR_CLUSTER_DENIED,
               "a delegate cannot delete rules whose principal or resource is outside its scope");
        return;
    }
    if (selection.count > ACLS_PER_CHANGE_MAX) {
        acl_table_destroy(selection.rules);
        reject(c, ERR_TOO_LARGE, "the filter selects %zu rules, allowed: at most %d; use a narrower filter",
               selection.count, ACLS_PER_CHANGE_MAX);
        return;
    }
    c->rules = selection.rules;
    c->deleted = deleted;
    submit_rules(c, false);
}

int admin_describe_acls(const struct session *session, const struct acl *filter,
                        void (*each)(void *data, const struct acl *rule), void *data)
{
    struct rule_listing listing = {each, data, NULL};
    int status = authority_check(session, ACL_DESCRIBE, &listing.delegate);
    if (status == 0 && filter != NULL && acl_check_filter(filter) != NULL)
        status = ERR_INVALID_ARGUMENT;
    if (status == 0)
        acl_table_each(metadata_acls(view_metadata(session->service)), filter, list_rule, &listing);
    delegate_destroy(listing.delegate);
    return status;
}

/* ---- permissions ---- */

void admin_set_permission(const struct session *session, struct admin_req *req,
                          const Flotilla__PermissionRecord *permission, const struct acl_table *rules,
                          const char *detail, admin_cb cb)
{
    struct change *c = begin(session, req, ACL_ALTER, "set-permissions", "user", cb);
    if (c == NULL)
        return;
    append(c->name, "%s", permission->user);
    append(c->detail, "%s", detail);
    Flotilla__PermissionRecord body = *permission;
    if (rules == NULL) {
        submit(c, METADATA_COMMAND(DELETE_PERMISSION, .delete_permission = &body));
        return;
    }
    struct rule_records records = encode_rules(rules);
    body.n_rules = records.list.n_rules;
    body.rules = memory_alloc((body.n_rules + 1) * sizeof(*body.rules));
    Flotilla__PermissionRule *items = memory_alloc((body.n_rules + 1) * sizeof(*items));
    for (size_t i = 0; i < body.n_rules; i++) {
        flotilla__permission_rule__init(&items[i]);
        items[i].acl = &records.items[i];
        body.rules[i] = &items[i];
    }
    submit(c, METADATA_COMMAND(SET_PERMISSION, .set_permission = &body));
    free(items);
    free(body.rules);
    rule_records_close(&records);
}

static bool has_lost_rule(const struct metadata *m, const Flotilla__PermissionRecord *permission)
{
    for (size_t i = 0; i < permission->n_rules; i++) {
        const struct acl rule = acl_decode(permission->rules[i]->acl);
        if (!acl_table_contains(metadata_acls(m), &rule))
            return true;
    }
    return false;
}

int admin_describe_permissions(const struct session *session, const char *user,
                               void (*each)(void *data, const Flotilla__PermissionRecord *permission,
                                            bool is_modified),
                               void *data)
{
    const struct metadata *m = view_metadata(session->service);
    const Flotilla__PermissionRecord *p;
    bool is_own = user != NULL && session->is_authenticated && strcmp(user, session->user) == 0;
    struct delegate *delegate = NULL;
    int status = is_own ? 0 : authority_check(session, ACL_DESCRIBE, &delegate);
    for (size_t i = 0; status == 0 && (p = metadata_permission_at(m, user, i)) != NULL; i++)
        if (delegate_sees_permission(delegate, p))
            each(data, p, has_lost_rule(m, p));
    delegate_destroy(delegate);
    return status;
}

static void collect_rules(void *rules, const Flotilla__PermissionRecord *p, bool is_modified)
{
    (void)is_modified;
    permission_add_rules(p, false, rules);
}

int admin_collect_permission_rules(const struct session *session, struct acl_table *rules)
{
    return admin_describe_permissions(session, NULL, collect_rules, rules);
}

static void copy_permission(void *copies, const Flotilla__PermissionRecord *p, bool is_modified)
{
    void *copy = definition_copy(&p->base);
    (void)is_modified;
    bytes_append(copies, &copy, sizeof(copy));
}

int admin_copy_permissions(const struct session *session, struct bytes *copies)
{
    return admin_describe_permissions(session, NULL, copy_permission, copies);
}

void permission_copies_add_rules(const struct bytes *copies,
                                 bool (*selects)(const void *data, const Flotilla__PermissionRecord *p),
                                 const void *data, struct acl_table *rules)
{
    void **records = (void **)copies->data;
    for (size_t i = 0; i < copies->size / sizeof(*records); i++)
        if (selects(data, records[i]))
            permission_add_rules(records[i], true, rules);
}

void permission_copies_close(struct bytes *copies)
{
    void **records = (void **)copies->data;
    for (size_t i = 0; i < copies->size / sizeof(*records); i++)
        definition_free(records[i]);
    bytes_close(copies);
}

/* ---- quotas ---- */

static void append_scope(char text[TEXT_SIZE], const char *label, enum quota_scope scope, const char *name)
{
    if (scope != QUOTA_UNUSED)
        append(text, "%s%s=%s", text[0] != '\0' ? " " : "", label, scope == QUOTA_NAMED ? name : "<default>");
}

/* Like quota_check, but also rejects a limit for a name that would not select the intended clients. */
static const char *check_quota_change(const struct quota_entity *entity, const struct quota_change *change)
{
    const char *fault = quota_check(entity);
    bool sets_limit = change->changes_storage && change->storage_bytes != 0;
    for (unsigned kind = 0; kind < QUOTA_KINDS; kind++)
        sets_limit |= change->changes[kind] && change->bytes_per_s[kind] != 0;
    if (fault != NULL || !sets_limit)
        return fault;
    const char *user = entity->user_scope == QUOTA_NAMED ? entity->user : "";
    const char *client_id = entity->client_id_scope == QUOTA_NAMED ? entity->client_id : "";
    if (strcmp(user, ACL_WILDCARD) == 0 || strcmp(client_id, ACL_WILDCARD) == 0)
        return "quotas have no wildcard; set the quota of the default user or the default client id";
    if (strncmp(user, ACL_USER_PREFIX, strlen(ACL_USER_PREFIX)) == 0)
        return "a quota names its user without the prefix " ACL_USER_PREFIX;
    return NULL;
}

void admin_alter_quota(const struct session *session, struct admin_req *req,
                       const struct quota_entity *entity, const struct quota_change *change, admin_cb cb)
{
    struct change *c = begin(session, req, ACL_ALTER_CONFIGS, "alter-quota", "quota", cb);
    if (c == NULL)
        return;
    const char *fault = check_quota_change(entity, change);
    if (fault != NULL) {
        reject(c, ERR_INVALID_ARGUMENT, "%s", fault);
        return;
    }
    append_scope(c->name, "user", entity->user_scope, entity->user);
    append_scope(c->name, "client-id", entity->client_id_scope, entity->client_id);
    struct quota_meta quota = {.entity = *entity};
    for (unsigned kind = 0; kind < QUOTA_KINDS; kind++) {
        if (!change->changes[kind])
            continue;
        quota.bytes_per_s[kind] = change->bytes_per_s[kind];
        append(c->detail, "%s%s=%" PRIu64, c->detail[0] != '\0' ? " " : "",
               kind == QUOTA_PRODUCE ? "produce" : "fetch", change->bytes_per_s[kind]);
    }
    if (change->changes_storage) {
        quota.storage_bytes = change->storage_bytes;
        append(c->detail, "%sstorage=%" PRIu64, c->detail[0] != '\0' ? " " : "", change->storage_bytes);
    }
    Flotilla__QuotaRecord record = quota_encode(&quota);
    Flotilla__AlterQuota body = FLOTILLA__ALTER_QUOTA__INIT;
    body.quota = &record;
    body.changes_produce = change->changes[QUOTA_PRODUCE];
    body.changes_storage = change->changes_storage;
    body.changes_fetch = change->changes[QUOTA_FETCH];
    submit(c, METADATA_COMMAND(ALTER_QUOTA, .alter_quota = &body));
}

void admin_assign_owner(const struct session *session, struct admin_req *req, const char *topic,
                        const char *vhost, const char *queue, const char *user, admin_cb cb)
{
    struct change *c =
        begin(session, req, ACL_ALTER_CONFIGS, "assign-owner", queue != NULL ? "queue" : "topic", cb);
    if (c == NULL)
        return;
    if ((topic == NULL) == (queue == NULL) || vhost[0] == '\0') {
        reject(c, ERR_INVALID_ARGUMENT, "give either a topic, or a queue in a virtual host");
        return;
    }
    Flotilla__AssignOwner body = FLOTILLA__ASSIGN_OWNER__INIT;
    body.name = (char *)(queue != NULL ? queue : topic);
    append(c->name, "%s", body.name);
    append(c->detail, "user=%s", user);
    if (queue != NULL) {
        body.vhost = (char *)vhost;
        body.charged_to = user_tag(sessions_account(session->sessions, user));
        append(c->detail, " vhost=%s", vhost);
    }
    body.user = (char *)user;
    submit(c, METADATA_COMMAND(ASSIGN_OWNER, .assign_owner = &body));
}

struct quota_listing {
    void (*each)(void *data, const struct quota_meta *quota);
    void *data;
    struct delegate *delegate;
};

static void list_quota(void *data, const struct quota_meta *quota)
{
    const struct quota_listing *listing = data;
    if (delegate_sees_quota(listing->delegate, &quota->entity))
        listing->each(listing->data, quota);
}

int admin_describe_quotas(const struct session *session, const struct quota_entity *selected,
                          void (*each)(void *data, const struct quota_meta *quota), void *data)
{
    struct quota_listing listing = {each, data, NULL};
    int status = authority_check(session, ACL_DESCRIBE_CONFIGS, &listing.delegate);
    if (status == 0 && selected != NULL)
        metadata_each_quota_of(view_metadata(session->service), selected, list_quota, &listing);
    else if (status == 0)
        metadata_each_quota(view_metadata(session->service), list_quota, &listing);
    delegate_destroy(listing.delegate);
    return status;
}

struct own_quotas {
    const struct session *session;
    void (*each)(void *data, const struct quota_meta *quota);
    void *data;
};

static void select_own_quota(void *data, const struct quota_meta *quota)
{
    const struct own_quotas *o = data;
    const char *user = quota->entity.user != NULL ? quota->entity.user : o->session->user;
    struct quota_meta own = *quota;
    if (quota != metadata_quota_for(view_metadata(o->session->service), QUOTA_STORAGE, user, ""))
        own.storage_bytes = 0;
    if (own.storage_bytes != 0 || own.bytes_per_s[QUOTA_PRODUCE] != 0 || own.bytes_per_s[QUOTA_FETCH] != 0)
        o->each(o->data, &own);
}

int admin_describe_own_quotas(const struct session *session,
                              void (*each)(void *data, const struct quota_meta *quota), void *data)
{
    if (!access_is_ready(session->sessions))
        return ERR_NOT_READY;
    const char *account = sessions_account(session->sessions, session->user);
    const struct quota_entity entities[] = {
        {QUOTA_DEFAULT, .user = NULL}, {QUOTA_NAMED, .user = session->user}, {QUOTA_NAMED, .user = account}};
    for (unsigned i = 0; i < (scope_of_account(account) != NULL ? 3u : 2u); i++)
        metadata_each_quota_of(view_metadata(session->service), &entities[i], select_own_quota,
                               &(struct own_quotas){session, each, data});
    return 0;
}
