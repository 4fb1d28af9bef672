/* Sends the administrator's requests and records their outcomes; see administrator.h. */
#include "tests/sim/security/administrator.h"
#include "node/base/assert.h"
#include "proto/error.h"
#include "proto/util/units.h"
#include <stdio.h>

enum { CALL_MS = 2000, GAP_MAX_MS = 120, CHANGES_PER_TARGET = 16, RULES_MAX = 24, QUOTA_STEPS = 4 };

void administrator_init(struct administrator *a, struct access_history *history, struct sim_client *client,
                        unsigned replicas)
{
    _Static_assert((int)SEEDED_TARGETS == (int)ROLE_STRANGER, "the first roles have the seeded targets");
    *a = (struct administrator){.history = history, .client = client, .replicas = replicas};
    for (unsigned role = 0; role < ROLES; role++)
        a->targets[role] = access_history_add_target(history, role < SEEDED_TARGETS ? 1 : 0);
}

/* ---- requests ---- */

/* Returns the metadata version in the response to a change. */
static uint64_t version_of(const struct administrator *a, const uint8_t *header, size_t size)
{
    uint64_t version;
    if (a->request_type == FRAME_DELETE_ACLS) {
        Flotilla__DeleteAclsResponse *m = flotilla__delete_acls_response__unpack(NULL, size, header);
        version = m->page->metadata_version;
        /* A node deletes the rules that it knows, so one that lags may miss the rule. */
        if (m->page->total == 0)
            version = UINT64_MAX;
        flotilla__delete_acls_response__free_unpacked(m, NULL);
    } else {
        Flotilla__AccessChangeResponse *m = flotilla__access_change_response__unpack(NULL, size, header);
        version = m->metadata_version;
        flotilla__access_change_response__free_unpacked(m, NULL);
    }
    return version;
}

static void on_response(void *data, int status, const uint8_t *header, size_t size, bool maybe_applied)
{
    struct administrator *a = data;
    uint64_t version =
        status == 0 && a->request_type != FRAME_CALL ? version_of(a, header, size) : UINT64_MAX;
    a->is_busy = false;
    a->setup_steps += status == 0 || status == ERR_TOPIC_EXISTS || status == ERR_EXISTS;
    if (version != UINT64_MAX && version > a->history->acknowledged)
        a->history->acknowledged = version;
    if (a->change == NULL)
        return;
    a->change->version = version;
    a->change->may_recur = maybe_applied;
    a->change = NULL;
    counters_add(a->history->history->counters,
                 version == UINT64_MAX ? "target_changes_failed"
                 : maybe_applied       ? "target_changes_repeated"
                                       : "target_changes",
                 1);
}

static void send_request(struct administrator *a, uint16_t type, const ProtobufCMessage *message)
{
    const struct client_call call = {.target = CORE_ANY,
                                     .type = type,
                                     .timeout_ns = CALL_MS * NS_PER_MS,
                                     .message = message,
                                     .cb = on_response,
                                     .data = a};
    a->is_busy = true;
    a->request_type = type;
    client_call(a->client, &call);
}

static Flotilla__AclInfo acl_info(const struct acl *rule)
{
    Flotilla__AclInfo info = FLOTILLA__ACL_INFO__INIT;
    info.resource = rule->resource;
    info.pattern = rule->pattern;
    info.name = (char *)(uintptr_t)rule->name;
    info.principal = (char *)(uintptr_t)rule->principal;
    info.host = (char *)(uintptr_t)rule->host;
    info.operation = rule->operation;
    info.permission = rule->permission;
    return info;
}

static void create_rules(struct administrator *a, const struct acl *rules, size_t count)
{
    Flotilla__CreateAclsRequest m = FLOTILLA__CREATE_ACLS_REQUEST__INIT;
    Flotilla__AclInfo infos[RULES_MAX], *list[RULES_MAX];
    ASSERT(count <= RULES_MAX);
    for (size_t i = 0; i < count; i++) {
        infos[i] = acl_info(&rules[i]);
        list[i] = &infos[i];
    }
    m.rules = list;
    m.n_rules = count;
    m.timeout_ms = CALL_MS;
    send_request(a, FRAME_CREATE_ACLS, &m.base);
}

static void send_right(struct administrator *a, struct target *t, enum acl_operation operation, bool grants)
{
    char principal[32];
    snprintf(principal, sizeof(principal), ACL_USER_PREFIX "%s", t->name);
    const struct acl rule = {ACL_TOPIC,    ACL_LITERAL, TARGET_TOPIC, principal,
                             ACL_WILDCARD, operation,   ACL_ALLOW};
    if (grants) {
        create_rules(a, &rule, 1);
        return;
    }
    Flotilla__DeleteAclsRequest m = FLOTILLA__DELETE_ACLS_REQUEST__INIT;
    Flotilla__AclInfo filter = acl_info(&rule);
    m.filter = &filter;
    m.timeout_ms = CALL_MS;
    send_request(a, FRAME_DELETE_ACLS, &m.base);
}

static void send_password(struct administrator *a, struct target *t, unsigned password, bool creates)
{
    Flotilla__AlterUserRequest m = FLOTILLA__ALTER_USER_REQUEST__INIT;
    Flotilla__CredentialChange changes[SCRAM_MECHANISMS], *list[SCRAM_MECHANISMS];
    for (unsigned i = 0; i < SCRAM_MECHANISMS; i++) {
        const struct sasl_key_cache *key = password_key(password, i + 1);
        Flotilla__CredentialChange *c = list[i] = &changes[i];
        flotilla__credential_change__init(c);
        c->mechanism = key->verifier.mechanism;
        c->iterations = key->verifier.iterations;
        c->salt = (ProtobufCBinaryData){key->verifier.salt_size, (uint8_t *)(uintptr_t)key->verifier.salt};
        c->salted_password =
            (ProtobufCBinaryData){scram_key_size(i + 1), (uint8_t *)(uintptr_t)key->salted_password};
    }
    m.name = t->name;
    m.create = creates;
    m.changes = list;
    m.n_changes = SCRAM_MECHANISMS;
    m.timeout_ms = CALL_MS;
    send_request(a, FRAME_ALTER_USER, &m.base);
}

static void send_key(struct administrator *a, struct target *t, bool creates)
{
    Flotilla__AlterUserRequest m = FLOTILLA__ALTER_USER_REQUEST__INIT;
    Flotilla__AccessKeyChange key = FLOTILLA__ACCESS_KEY_CHANGE__INIT;
    key.id = (char *)(uintptr_t)TARGET_KEY_ID;
    key.secret = (char *)(uintptr_t)TARGET_KEY_SECRET;
    key.remove = !creates;
    m.name = t->name;
    m.access_key = &key;
    m.timeout_ms = CALL_MS;
    send_request(a, FRAME_ALTER_USER, &m.base);
}

static void send_deletion(struct administrator *a, struct target *t)
{
    Flotilla__DeleteUserRequest m = FLOTILLA__DELETE_USER_REQUEST__INIT;
    m.name = t->name;
    m.timeout_ms = CALL_MS;
    send_request(a, FRAME_DELETE_USER, &m.base);
}

static void send_quota(struct administrator *a, struct target *t, unsigned steps)
{
    Flotilla__AlterQuotaRequest m = FLOTILLA__ALTER_QUOTA_REQUEST__INIT;
    Flotilla__QuotaInfo quota = FLOTILLA__QUOTA_INFO__INIT;
    quota.user_scope = QUOTA_NAMED;
    quota.user = t->name;
    quota.produce_bytes_per_s = steps * QUOTA_STEP_BYTES_PER_S;
    quota.fetch_bytes_per_s = -1;
    m.quota = &quota;
    m.timeout_ms = CALL_MS;
    send_request(a, FRAME_ALTER_QUOTA, &m.base);
}

static void create_topic(struct administrator *a)
{
    json_t *arguments =
        json_pack("{ss si si}", "name", TARGET_TOPIC, "partitions", 1, "replicas", a->replicas);
    a->is_busy = true;
    a->request_type = FRAME_CALL;
    client_call_operation(a->client, "createTopic", arguments, CALL_MS, on_response, a);
}

static void change(struct administrator *a, struct target *t, enum attribute attribute, unsigned value)
{
    unsigned previous = target_latest(t, attribute);
    a->change = target_change(t, attribute, value);
    if (a->change == NULL)
        return;
    if (attribute == ATTRIBUTE_QUOTA)
        send_quota(a, t, value);
    else if (attribute == ATTRIBUTE_KEY)
        send_key(a, t, value != 0);
    else if (attribute != ATTRIBUTE_PASSWORD)
        send_right(a, t, attribute == ATTRIBUTE_READ ? ACL_READ : ACL_WRITE, value != 0);
    else if (value != 0) /* The stranger is only ever created, also when the set-up repeats that step. */
        send_password(a, t, value, previous == 0 || t == a->targets[ROLE_STRANGER]);
    else
        send_deletion(a, t);
}

/* ---- choosing the changes ---- */

bool administrator_set_up(struct administrator *a)
{
    enum { RULES, GRANT_WRITE, GRANT_READ, STRANGER, TOPIC, DONE };
    size_t count;
    const struct acl *rules = accounts_rules(&count);
    if (a->is_busy)
        return false;
    if (a->setup_steps == RULES)
        create_rules(a, rules, count);
    else if (a->setup_steps == GRANT_WRITE)
        change(a, a->targets[ROLE_GRANTED], ATTRIBUTE_WRITE, 1);
    else if (a->setup_steps == GRANT_READ)
        change(a, a->targets[ROLE_GRANTED], ATTRIBUTE_READ, 1);
    else if (a->setup_steps == STRANGER)
        change(a, a->targets[ROLE_STRANGER], ATTRIBUTE_PASSWORD, 1);
    else if (a->setup_steps == TOPIC)
        create_topic(a);
    return a->setup_steps >= DONE;
}

static void change_at_random(struct administrator *a, struct target *t)
{
    enum attribute attribute = (enum attribute)client_random(a->client, ATTRIBUTE_QUOTA + 1);
    /* The administrator prefers to add a missing attribute, so that a target is usable most of the time. */
    for (enum attribute missing = ATTRIBUTE_QUOTA; missing-- > 0;)
        if (target_latest(t, missing) == 0 && client_random(a->client, 2) == 0)
            attribute = missing;
    unsigned latest = target_latest(t, attribute), value = latest == 0;
    if (attribute == ATTRIBUTE_QUOTA)
        value = (unsigned)client_random(a->client, QUOTA_STEPS + 1);
    /* Password 1 is never set again, so it reveals an initial user that was seeded twice. */
    if (attribute == ATTRIBUTE_PASSWORD && (latest == 0 || client_random(a->client, 2) == 0))
        value = 2 + (unsigned)client_random(a->client, PASSWORDS - 1);
    change(a, t, attribute, value);
}

void administrator_step(struct administrator *a)
{
    uint64_t now_ns = sim_now_ns(a->client->sim);
    if (a->is_busy || now_ns < a->next_ns)
        return;
    a->next_ns = now_ns + client_random(a->client, GAP_MAX_MS * NS_PER_MS);
    if (client_random(a->client, 8) == 0) {
        struct target *owner = a->targets[ROLE_GRANTED];
        change(a, owner, ATTRIBUTE_KEY, target_latest(owner, ATTRIBUTE_KEY) == 0);
        return;
    }
    unsigned role = ROLE_CHANGING + (unsigned)client_random(a->client, ROLES - ROLE_CHANGING + 1);
    if (role == ROLES) {
        role = ROLE_SEEDED;
    } else if (++a->change_counts[role] % CHANGES_PER_TARGET == 0) {
        /* Changes with an unknown outcome accumulate and weaken the checks. A new target has none. */
        struct target *next = access_history_add_target(a->history, 0);
        a->targets[role] = next != NULL ? next : a->targets[role];
    }
    change_at_random(a, a->targets[role]);
}
