/* Sends the administrator's requests and records their outcomes; see administrator.h. */
#include "tests/sim/security/administrator.h"
#include "node/base/assert.h"
#include "proto/error.h"
#include "proto/security/access_json.h"
#include "proto/util/units.h"
#include <stdio.h>

#define READER_ROLE "reader"

/* A call must outlast the wait for a late node. */
enum { CALL_MS = 3000, GAP_MAX_MS = 120, CHANGES_PER_TARGET = 16, QUOTA_STEPS = 4 };

void administrator_init(struct administrator *a, struct access_history *history, struct sim_client *client,
                        unsigned replicas)
{
    _Static_assert((int)SEEDED_TARGETS == (int)ROLE_STRANGER, "the first roles have the seeded targets");
    *a = (struct administrator){.history = history, .client = client, .replicas = replicas};
    for (unsigned role = 0; role < ROLES; role++)
        a->targets[role] = access_history_add_target(history, role < SEEDED_TARGETS ? 1 : 0);
}

/* ---- requests ---- */

/* Returns the metadata version in the result of a change, or UINT64_MAX. */
static uint64_t version_of(const uint8_t *text, size_t size)
{
    json_t *result = json_loadb((const char *)text, size, 0, NULL);
    const json_t *stored = json_object_get(result, "metadata_version"),
                 *rule_count = json_object_get(result, "total");
    /* A node deletes the rules that it knows, so one that lags may miss the rule. */
    bool is_known = stored != NULL && (rule_count == NULL || json_integer_value(rule_count) > 0);
    uint64_t version = is_known ? (uint64_t)json_integer_value(stored) : UINT64_MAX;
    json_decref(result);
    return version;
}

static void on_response(void *data, int status, const uint8_t *result, size_t size, bool maybe_applied)
{
    struct administrator *a = data;
    uint64_t version = status == 0 ? version_of(result, size) : UINT64_MAX;
    a->is_busy = false;
    a->setup_steps += status == 0 || status == ERR_TOPIC_EXISTS || status == ERR_EXISTS;
    if (version != UINT64_MAX && version > a->history->acknowledged)
        a->history->acknowledged = version;
    if (a->change == NULL)
        return;
    a->change->version = version;
    a->change->may_recur = maybe_applied;
    if (a->membership_change != NULL)
        *a->membership_change = *a->change;
    a->change = a->membership_change = NULL;
    counters_add(a->history->history->counters,
                 version == UINT64_MAX ? "target_changes_failed"
                 : maybe_applied       ? "target_changes_repeated"
                                       : "target_changes",
                 1);
}

/* Takes over `arguments`. */
static void send_operation(struct administrator *a, const char *operation, json_t *arguments)
{
    a->is_busy = true;
    client_call_operation(a->client, operation, arguments, CALL_MS, on_response, a);
}

static void create_rules(struct administrator *a, const struct acl *rules, size_t count)
{
    json_t *list = json_array();
    for (size_t i = 0; i < count; i++)
        json_array_append_new(list, acl_to_json(&rules[i]));
    send_operation(a, "createAcls", json_pack("{so}", "rules", list));
}

/* Every second target gets its right to read from READER_ROLE. */
static bool reads_by_role(const struct administrator *a, const struct target *t)
{
    return (t - a->history->targets) % 2 == 1;
}

static void send_right(struct administrator *a, struct target *t, enum acl_operation operation, bool grants)
{
    char principal[32];
    snprintf(principal, sizeof(principal), ACL_USER_PREFIX "%s", t->name);
    const struct acl rule = {ACL_TOPIC,    ACL_LITERAL, TARGET_TOPIC, principal,
                             ACL_WILDCARD, operation,   ACL_ALLOW};
    if (operation == ACL_READ && reads_by_role(a, t))
        send_operation(a, grants ? "assignRole" : "unassignRole",
                       json_pack("{ss ss}", "role", READER_ROLE, "user", t->name));
    else if (grants)
        create_rules(a, &rule, 1);
    else
        send_operation(a, "deleteAcls", acl_to_json(&rule));
}

static void send_password(struct administrator *a, struct target *t, unsigned password, bool creates)
{
    json_t *list = json_array();
    for (unsigned i = 0; i < SCRAM_MECHANISMS; i++) {
        const struct sasl_key_cache *key = password_key(password, i + 1);
        json_array_append_new(list, credential_to_json(&key->verifier, key->salted_password));
    }
    send_operation(a, creates ? "createUser" : "setPassword",
                   json_pack("{ss so}", creates ? "name" : "user", t->name, "credentials", list));
}

static void send_key(struct administrator *a, struct target *t, bool creates)
{
    send_operation(a, creates ? "createAccessKey" : "deleteAccessKey",
                   json_pack("{ss ss ss*}", "user", t->name, "access_key_id", TARGET_KEY_ID,
                             "secret_access_key", creates ? TARGET_KEY_SECRET : NULL));
}

static void send_quota(struct administrator *a, struct target *t, unsigned steps)
{
    send_operation(a, "alterQuota",
                   json_pack("{ss sI}", "user", t->name, "produce_bytes_per_s",
                             (json_int_t)steps * QUOTA_STEP_BYTES_PER_S));
}

static void create_topic(struct administrator *a)
{
    send_operation(
        a, "createTopic",
        json_pack("{ss si si}", "name", TARGET_TOPIC, "partitions", 1, "replicas", (int)a->replicas));
}

static void change(struct administrator *a, struct target *t, enum attribute attribute, unsigned value)
{
    unsigned previous = target_latest(t, attribute);
    bool ends_membership = attribute == ATTRIBUTE_PASSWORD && value == 0 && reads_by_role(a, t);
    if (ends_membership && t->attributes[ATTRIBUTE_READ].count == ATTRIBUTE_CHANGES_MAX)
        return;
    a->change = target_change(t, attribute, value);
    if (a->change == NULL)
        return;
    if (ends_membership)
        a->membership_change = target_change(t, ATTRIBUTE_READ, 0);
    if (attribute == ATTRIBUTE_QUOTA)
        send_quota(a, t, value);
    else if (attribute == ATTRIBUTE_KEY)
        send_key(a, t, value != 0);
    else if (attribute != ATTRIBUTE_PASSWORD)
        send_right(a, t, attribute == ATTRIBUTE_READ ? ACL_READ : ACL_WRITE, value != 0);
    else if (value != 0) /* The stranger is only ever created, also when the set-up repeats that step. */
        send_password(a, t, value, previous == 0 || t == a->targets[ROLE_STRANGER]);
    else
        send_operation(a, "deleteUser", json_pack("{ss}", "user", t->name));
}

/* ---- choosing the changes ---- */

bool administrator_set_up(struct administrator *a)
{
    enum { RULES, READER, GRANT_WRITE, GRANT_READ, STRANGER, TOPIC, DONE };
    size_t count;
    const struct acl *rules = accounts_rules(&count);
    if (a->is_busy)
        return false;
    if (a->setup_steps == RULES)
        create_rules(a, rules, count);
    else if (a->setup_steps == READER)
        create_rules(a,
                     &(struct acl){ACL_TOPIC, ACL_LITERAL, TARGET_TOPIC, ACL_ROLE_PREFIX READER_ROLE,
                                   ACL_WILDCARD, ACL_READ, ACL_ALLOW},
                     1);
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
