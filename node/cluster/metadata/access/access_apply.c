/* Checks and applies the commands for users, ACLs and quotas. After its check, a command cannot fail. */
#include "node/cluster/metadata/access/permissions.h"
#include "node/cluster/metadata/metadata_limits.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/queue_tables.h"
#include "node/env/sabotage.h"
#include "node/security/names.h"
#include "node/security/scope_rules.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <openssl/crypto.h>
#include <string.h>

/* ---- users ---- */

bool metadata_needs_salt_secret(const struct metadata *m, const Flotilla__MetadataCommand *command)
{
    return !m->access->has_salt_secret &&
           (command->command_case == FLOTILLA__METADATA_COMMAND__COMMAND_ALTER_USER ||
            command->command_case == FLOTILLA__METADATA_COMMAND__COMMAND_SEED_USERS);
}

static int check_salt_secret(const struct command_check *c, const Flotilla__MetadataCommand *command)
{
    if (c->m->access->has_salt_secret || command->salt_secret.len == SALT_SECRET_SIZE)
        return 0;
    return command_reject(c, ERR_INVALID_ARGUMENT, "the first change of users has no salt secret");
}

static void store_salt_secret(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    if (!m->access->has_salt_secret)
        memcpy(m->access->salt_secret, command->salt_secret.data, SALT_SECRET_SIZE);
    m->access->has_salt_secret = true;
}

/* Returns the user as it is after a change with a valid name and valid credentials. `d` is its storage. */
static const Flotilla__UserRecord *altered_user(const struct metadata *m, const Flotilla__AlterUser *change,
                                                struct user_draft *d)
{
    uint64_t version = m->version + 1;
    const Flotilla__UserRecord *former = change->remove_all ? NULL : metadata_user(m, change->name);
    Flotilla__UserRecord *user = &d->record;
    user_draft_init(d, former);
    user->name = change->name;
    if (former == NULL)
        user->created = user->password_changed = version;
    if (change->imported != NULL) {
        user->n_verifiers = 0;
        user->imported = change->imported;
    }
    if (user->n_verifiers == 0 && change->converts.len == 0)
        user->password_changed = version;
    for (size_t i = 0; i < change->n_remove; i++) {
        user_draft_set_verifier(d, change->remove[i], NULL);
        user->password_changed = version;
    }
    for (size_t i = 0; i < change->n_set; i++) {
        if (user_verifier(user, change->set[i]->mechanism).mechanism != 0)
            user->password_changed = version;
        user_draft_set_verifier(d, change->set[i]->mechanism, change->set[i]);
    }
    if (change->n_remove > 0 && user->n_verifiers == 0)
        user->imported = NULL; /* It must not become valid again. */
    return user;
}

static int check_credentials(const struct command_check *c, const Flotilla__AlterUser *change)
{
    bool is_used[SCRAM_MECHANISMS] = {false};
    if (change->remove_all + (change->n_set + change->n_remove > 0) + (change->imported != NULL) != 1)
        return command_reject(c, ERR_INVALID_CREDENTIAL,
                              "a change must either list credentials or delete the user");
    if (change->imported != NULL && !imported_record_is_valid(change->imported))
        return command_reject(c, ERR_INVALID_CREDENTIAL, "%s", error_text(ERR_INVALID_CREDENTIAL));
    for (size_t i = 0; i < change->n_set + change->n_remove; i++) {
        bool is_set = i < change->n_set;
        uint32_t mechanism = is_set ? change->set[i]->mechanism : change->remove[i - change->n_set];
        const char *name = scram_mechanism_name(mechanism);
        if (name == NULL)
            return command_reject(c, ERR_UNSUPPORTED_MECHANISM, "%s", error_text(ERR_UNSUPPORTED_MECHANISM));
        if (is_used[mechanism - 1])
            return command_reject(c, ERR_EXISTS, "the request changes the user's %s credential twice", name);
        is_used[mechanism - 1] = true;
        if (is_set && !verifier_record_is_valid(change->set[i]))
            return command_reject(c, ERR_INVALID_CREDENTIAL, "%s", error_text(ERR_INVALID_CREDENTIAL));
    }
    return 0;
}

static bool has_password(const Flotilla__UserRecord *user)
{
    return user != NULL && (user->n_verifiers > 0 || user_imported(user).algorithm > PASSWORD_NONE);
}

static bool uses_imported(const Flotilla__UserRecord *user, ProtobufCBinaryData stored_key)
{
    return has_password(user) && user->n_verifiers == 0 && stored_key.len == scram_key_size(SCRAM_SHA_256) &&
           memcmp(user->imported->verifier->stored_key.data, stored_key.data, stored_key.len) == 0;
}

static bool is_last_administrator(const struct metadata *m, const Flotilla__AlterUser *change)
{
    bool is_listed = false;
    for (size_t i = 0; i < change->n_administrators; i++) {
        if (strcmp(change->administrators[i], change->name) == 0)
            is_listed = true;
        else if (has_password(metadata_user(m, change->administrators[i])))
            return false;
    }
    return is_listed;
}

int command_check_alter_user(const struct command_check *c, const Flotilla__MetadataCommand *command)
{
    const Flotilla__AlterUser *change = command->alter_user;
    if (!user_name_is_valid(change->name))
        return command_reject(c, ERR_INVALID_CREDENTIAL, "a user name must be " USER_NAME_RULE);
    int rc = check_credentials(c, change);
    if (rc != 0)
        return rc;
    const Flotilla__UserRecord *former = metadata_user(c->m, change->name);
    if (change->converts.len > 0 && !uses_imported(former, change->converts))
        return command_reject(c, ERR_CONFLICT, "the imported password has been replaced");
    if (former != NULL && change->must_be_new)
        return command_reject(c, ERR_EXISTS, "user \"%s\" already exists", change->name);
    if (former == NULL && (change->must_exist || change->remove_all || change->n_remove > 0))
        return command_reject(c, ERR_NOT_FOUND, "there is no user \"%s\"", change->name);
    if (former == NULL && metadata_user_count(c->m) >= metadata_limit(c->m, LIMIT_USERS))
        return command_reject_at_limit(c, LIMIT_USERS);
    for (size_t i = 0; i < change->n_remove; i++)
        if (user_verifier(former, change->remove[i]).mechanism == 0)
            return command_reject(c, ERR_NOT_FOUND, "the user has no %s credential",
                                  scram_mechanism_name(change->remove[i]));
    struct user_draft draft;
    if (has_password(former) && !has_password(altered_user(c->m, change, &draft)) &&
        is_last_administrator(c->m, change))
        return command_reject(
            c, ERR_INVALID_ARGUMENT,
            "this is the last super user with a password; first create another user that the "
            "super-users setting lists, or remove this one from that setting");
    return check_salt_secret(c, command);
}

int command_alter_user(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    const Flotilla__AlterUser *change = command->alter_user;
    struct user_draft draft;
    access_tables_put_user(m->access, altered_user(m, change, &draft));
    store_salt_secret(m, command);
    return 0;
}

/* The limit on users does not apply, because seeding is also the way to regain access to a cluster. */
int command_check_seed_users(const struct command_check *c, const Flotilla__MetadataCommand *command)
{
    const Flotilla__UserList *list = command->seed_users;
    for (size_t i = 0; i < list->n_users; i++)
        if (!user_record_is_valid(list->users[i]) || list->users[i]->n_keys > 0)
            return command_reject(c, ERR_INVALID_CREDENTIAL, "%s", error_text(ERR_INVALID_CREDENTIAL));
    return check_salt_secret(c, command);
}

int command_seed_users(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    const Flotilla__UserList *list = command->seed_users;
    for (size_t i = 0; i < list->n_users; i++) {
        Flotilla__UserRecord user = *list->users[i];
        user.created = user.password_changed = m->version + 1;
        if (!metadata_user_was_seeded(m, user.name) && metadata_user(m, user.name) == NULL)
            access_tables_put_user(m->access, &user);
        access_tables_mark_seeded(m->access, user.name);
    }
    browser_sessions_add_key(m, list->session_key);
    store_salt_secret(m, command);
    return 0;
}

int command_log_out(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    browser_sessions_log_out(&m->access->sessions, command->log_out);
    return 0;
}

/* ---- access keys ---- */

int command_check_alter_key(const struct command_check *c, const Flotilla__MetadataCommand *command)
{
    const Flotilla__AlterKey *change = command->alter_key;
    if (change->key == NULL || (!change->remove && !key_record_is_valid(change->key)))
        return command_reject(c, ERR_INVALID_CREDENTIAL,
                              "the id or the secret of the access key is malformed");
    const Flotilla__UserRecord *user = metadata_user(c->m, change->user);
    if (user == NULL)
        return command_reject(c, ERR_NOT_FOUND, "there is no user \"%s\"", change->user);
    const struct user_key *former = metadata_access_key(c->m, change->key->id);
    bool is_own = former != NULL && former->user == user;
    if (change->remove)
        return is_own ? 0
                      : command_reject(c, ERR_NOT_FOUND,
                                       "the user has no such access key; see flotilla user key list");
    size_t length = strlen(change->key->secret);
    if (is_own && strlen(former->key->secret) == length &&
        CRYPTO_memcmp(former->key->secret, change->key->secret, length) == 0)
        return 0; /* A client repeats its request after a lost response. */
    if (former != NULL)
        return command_reject(c, ERR_EXISTS, "another access key has this id");
    if (c->m->access->keys.count >= metadata_limit(c->m, LIMIT_ACCESS_KEYS))
        return command_reject_at_limit(c, LIMIT_ACCESS_KEYS);
    if (user->n_keys == USER_KEYS_MAX)
        return command_reject(
            c, ERR_TOO_LARGE,
            "a user has at most %d access keys; first delete one with flotilla user key delete",
            USER_KEYS_MAX);
    return 0;
}

int command_alter_key(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    const Flotilla__AlterKey *change = command->alter_key;
    if (change->remove)
        access_tables_replace_key(m->access, change->key->id, NULL);
    else
        (void)access_tables_add_key(m->access, change->user, change->key);
    return 0;
}

/* ---- ACLs ---- */

static int check_rules(const struct command_check *c, const Flotilla__AclList *list)
{
    for (size_t i = 0; i < list->n_rules; i++) {
        const struct acl rule = acl_decode(list->rules[i]);
        const char *fault = acl_check(&rule);
        if (fault != NULL)
            return command_reject(c, ERR_INVALID_ARGUMENT, "%s", fault);
    }
    return 0;
}

static bool exceeds_user_roles(const struct metadata *m, const Flotilla__AclList *list)
{
    struct acl_table *added = acl_table_create();
    bool exceeds = false;
    for (size_t i = 0; i < list->n_rules && !exceeds; i++) {
        const struct acl rule = acl_decode(list->rules[i]);
        if (rule.operation != ACL_ASSUME || acl_table_contains(m->access->acls, &rule))
            continue;
        const char *user = acl_user_of(rule.principal);
        (void)acl_table_add(added, &rule);
        exceeds =
            acl_table_membership_count(m->access->acls, user) + acl_table_membership_count(added, user) >
            metadata_limit(m, LIMIT_USER_ROLES);
    }
    acl_table_destroy(added);
    return exceeds;
}

/* A user has one share and one common quota, so it must not be in two scopes. */
static int check_scope(const struct command_check *c, const struct scope_set *added, const char *name)
{
    const struct scope_set *const sets[] = {added, acl_table_scopes(c->m->access->acls),
                                            &c->m->access->limited_scopes};
    for (size_t i = 0; i < sizeof(sets) / sizeof(sets[0]); i++) {
        const struct scope *other = scope_set_overlap(sets[i], name);
        if (other != NULL)
            return command_reject(c, ERR_INVALID_ARGUMENT,
                                  "scope \"%.60s\" overlaps \"%.60s\"; first delete that one's delegations, "
                                  "deny rules and quota",
                                  name, other->name);
    }
    return 0;
}

static int check_scopes(const struct command_check *c, const Flotilla__AclList *list)
{
    struct scope_set added = {0};
    int rc = 0;
    for (size_t i = 0; i < list->n_rules && rc == 0; i++) {
        const struct acl rule = acl_decode(list->rules[i]);
        const char *scope = acl_named_scope(&rule);
        if (scope == NULL)
            continue;
        rc = check_scope(c, &added, scope);
        scope_set_add(&added, scope);
    }
    scope_set_close(&added);
    return rc;
}

int command_check_create_acls(const struct command_check *c, const Flotilla__MetadataCommand *command)
{
    const Flotilla__AclList *list = command->create_acls;
    int rc = check_rules(c, list);
    if (rc == 0)
        rc = check_scopes(c, list);
    if (rc != 0)
        return rc;
    const struct acl_table *acls = c->m->access->acls;
    size_t added = 0, added_bytes = 0;
    for (size_t i = 0; i < list->n_rules; i++) {
        const struct acl rule = acl_decode(list->rules[i]);
        if (!acl_table_contains(acls, &rule)) {
            added++;
            added_bytes += acl_text_bytes(&rule);
        }
    }
    if (added > 0 && acl_table_count(acls) + added > metadata_limit(c->m, LIMIT_ACLS))
        return command_reject_at_limit(c, LIMIT_ACLS);
    if (added > 0 && acl_table_text_bytes(acls) + added_bytes > metadata_limit(c->m, LIMIT_ACL_BYTES))
        return command_reject_at_limit(c, LIMIT_ACL_BYTES);
    return exceeds_user_roles(c->m, list) ? command_reject_at_limit(c, LIMIT_USER_ROLES) : 0;
}

static void apply_acls(struct metadata *m, const Flotilla__AclList *list,
                       bool (*change)(struct acl_table *t, const struct acl *rule))
{
    for (size_t i = 0; i < list->n_rules; i++) {
        const struct acl rule = acl_decode(list->rules[i]);
        if (rule.resource != ACL_ROLE || change == acl_table_add || m->env == NULL ||
            !env_sabotaged(m->env, SABOTAGE_ROLE_KEPT))
            (void)change(m->access->acls, &rule);
    }
}

int command_create_acls(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    apply_acls(m, command->create_acls, acl_table_add);
    permissions_mark_explicit(m->access, command->create_acls);
    return 0;
}

int command_check_delete_acls(const struct command_check *c, const Flotilla__MetadataCommand *command)
{
    return check_rules(c, command->delete_acls);
}

int command_delete_acls(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    apply_acls(m, command->delete_acls, acl_table_remove);
    return 0;
}

/* ---- permissions ---- */

int command_check_set_permission(const struct command_check *c, const Flotilla__MetadataCommand *command)
{
    const Flotilla__PermissionRecord *p = command->set_permission;
    if (metadata_user(c->m, p->user) == NULL)
        return command_reject(c, ERR_NOT_FOUND, "there is no user \"%s\"", p->user);
    int status = permissions_check(c, p);
    if (status != 0)
        return status;
    Flotilla__AclList list = {.rules = memory_alloc((p->n_rules + 1) * sizeof *list.rules)};
    for (size_t i = 0; i < p->n_rules; i++)
        list.rules[list.n_rules++] = p->rules[i]->acl;
    int rc = command_check_create_acls(c, METADATA_COMMAND(CREATE_ACLS, .create_acls = &list));
    free(list.rules);
    return rc;
}

int command_set_permission(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    permission_add_rules(permissions_put(m->access, command->set_permission), false, m->access->acls);
    return 0;
}

int command_check_delete_permission(const struct command_check *c, const Flotilla__MetadataCommand *command)
{
    const Flotilla__PermissionRecord *key = command->delete_permission;
    if (metadata_user(c->m, key->user) == NULL)
        return command_reject(c, ERR_NOT_FOUND, "there is no user \"%s\"", key->user);
    if (metadata_permission(c->m, key->user, key->kind, key->vhost, key->exchange) == NULL)
        return command_reject(c, ERR_NOT_FOUND, "the user has no such permission");
    return 0;
}

int command_delete_permission(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    permissions_remove(m->access, command->delete_permission);
    return 0;
}

/* ---- quotas ---- */

/* Returns the quota as it is after a change with a valid entity. */
static struct quota_meta altered_quota(const struct metadata *m, const Flotilla__AlterQuota *change)
{
    const bool changes[QUOTA_KINDS] = {
        [QUOTA_PRODUCE] = change->changes_produce, [QUOTA_FETCH] = change->changes_fetch};
    struct quota_meta quota = quota_decode(change->quota);
    const struct quota_meta *former = access_tables_quota(m->access, &quota.entity);
    for (unsigned kind = 0; kind < QUOTA_KINDS; kind++)
        if (!changes[kind])
            quota.bytes_per_s[kind] = former != NULL ? former->bytes_per_s[kind] : 0;
    if (!change->changes_storage)
        quota.storage_bytes = former != NULL ? former->storage_bytes : 0;
    return quota;
}

int command_check_alter_quota(const struct command_check *c, const Flotilla__MetadataCommand *command)
{
    const Flotilla__AlterQuota *change = command->alter_quota;
    if (change->quota == NULL)
        return command_reject(c, ERR_INVALID_ARGUMENT, "the change has no quota");
    struct quota_meta quota = quota_decode(change->quota);
    const char *fault = quota_check(&quota.entity);
    if (fault != NULL)
        return command_reject(c, ERR_INVALID_ARGUMENT, "%s", fault);
    quota = altered_quota(c->m, change);
    if (quota.storage_bytes != 0 && quota.entity.client_id_scope != QUOTA_UNUSED)
        return command_reject(c, ERR_INVALID_ARGUMENT,
                              "a storage quota applies to a user, and not to a client id");
    bool has_limit = quota.storage_bytes != 0 || quota.bytes_per_s[QUOTA_PRODUCE] != 0 ||
                     quota.bytes_per_s[QUOTA_FETCH] != 0;
    if (has_limit && metadata_quota_count(c->m) >= metadata_limit(c->m, LIMIT_QUOTAS) &&
        access_tables_quota(c->m->access, &quota.entity) == NULL)
        return command_reject_at_limit(c, LIMIT_QUOTAS);
    const char *scope = scope_of_account(quota.entity.user);
    return has_limit && scope != NULL ? check_scope(c, &(struct scope_set){0}, scope) : 0;
}

int command_alter_quota(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    const Flotilla__AlterQuota *change = command->alter_quota;
    const struct quota_meta quota = altered_quota(m, change);
    access_tables_put_quota(m->access, &quota);
    return 0;
}

/* A user of a certificate or a token has no record, so the owner need not exist. */
int command_check_assign_owner(const struct command_check *c, const Flotilla__MetadataCommand *command)
{
    const Flotilla__AssignOwner *change = command->assign_owner;
    if (change->user[0] != '\0' && !access_name_is_valid(change->user))
        return command_reject(c, ERR_INVALID_ARGUMENT, "the user name must be " NAME_RULE);
    if (change->vhost[0] != '\0')
        return metadata_queue(c->m, change->vhost, change->name) != NULL
                   ? 0
                   : command_reject(c, ERR_UNKNOWN_QUEUE, "%s", error_text(ERR_UNKNOWN_QUEUE));
    const struct topic_meta *topic = metadata_topic(c->m, change->name);
    if (topic == NULL)
        return command_reject(c, ERR_UNKNOWN_TOPIC, "%s", error_text(ERR_UNKNOWN_TOPIC));
    return topic->internal ? command_reject(c, ERR_INVALID_ARGUMENT, "an internal topic has no owner") : 0;
}

int command_assign_owner(struct metadata *m, const Flotilla__MetadataCommand *command)
{
    const Flotilla__AssignOwner *change = command->assign_owner;
    if (change->vhost[0] != '\0') {
        struct queue_entry *q = tables_queue(tables_vhost(m->queues, change->vhost), change->name);
        Flotilla__QueueRecord record = *q->record;
        record.user = change->user;
        record.charged_to = change->charged_to;
        (void)tables_update_queue(m, q, &record);
        return 0;
    }
    struct topic_entry *topic = tables_topic_by_id(m, metadata_topic(m, change->name)->id, TOPIC_ID_SIZE);
    free(topic->meta.owner);
    topic->meta.owner = change->user[0] != '\0' ? memory_strdup(change->user) : NULL;
    tables_note_change(m, topic);
    return 0;
}

/* ---- retries ---- */

bool access_was_applied(const struct access_tables *t, uint64_t id)
{
    for (size_t i = 0; i < t->recent_change_count; i++)
        if (t->recent_changes[i] == id)
            return id != 0;
    return false;
}

void access_remember(struct access_tables *t, uint64_t id)
{
    if (t->recent_change_count == RECENT_CHANGES_MAX)
        memmove(t->recent_changes, t->recent_changes + 1, --t->recent_change_count * sizeof(id));
    t->recent_changes[t->recent_change_count++] = id;
}
