/* Tracks the possible states of the targets and the floors of the nodes; see access_history.h. */
#include "node/cluster/cluster.h"
#include "node/cluster/metadata/access/metadata_access.h"
#include "tests/sim/security/access_history.h"
#include "tests/sim/security/accounts.h"
#include <stdio.h>
#include <string.h>

void access_history_init(struct access_history *h, struct sim_cluster *cluster, struct history *history)
{
    memset(h, 0, sizeof(*h));
    h->cluster = cluster;
    h->history = history;
}

/* ---- targets ---- */

struct target *access_history_add_target(struct access_history *h, unsigned password)
{
    if (h->target_count == TARGETS_MAX)
        return NULL;
    struct target *t = &h->targets[h->target_count];
    target_name(h->target_count++, t->name);
    for (enum attribute a = 0; a < ATTRIBUTES; a++)
        target_change(t, a, a == ATTRIBUTE_PASSWORD ? password : 0)->version = 0;
    return t;
}

struct access_change *target_change(struct target *t, enum attribute attribute, unsigned value)
{
    struct attribute_history *a = &t->attributes[attribute];
    if (a->count == ATTRIBUTE_CHANGES_MAX)
        return NULL;
    a->changes[a->count] = (struct access_change){.value = value, .version = UINT64_MAX};
    return &a->changes[a->count++];
}

unsigned target_latest(const struct target *t, enum attribute attribute)
{
    const struct attribute_history *a = &t->attributes[attribute];
    return a->changes[a->count - 1].value;
}

uint32_t target_values(const struct target *t, enum attribute attribute, uint64_t floor)
{
    const struct attribute_history *a = &t->attributes[attribute];
    uint32_t values = 0, recurring = 0;
    for (const struct access_change *c = a->changes; c < a->changes + a->count; c++) {
        if (c->version <= floor)
            values = 0;
        values |= UINT32_C(1) << c->value;
        recurring |= (uint32_t)c->may_recur << c->value;
    }
    return values | recurring;
}

/* ---- nodes ---- */

static uint64_t applied_version(const struct sim_node *n)
{
    return cluster_node_is_up(n) ? metadata_version(cluster_metadata(n->node->cluster)) : 0;
}

void access_history_step(struct access_history *h)
{
    CLUSTER_FOR_EACH_NODE (n, h->cluster) {
        uint64_t floor = h->incarnations[n->slot] != n->incarnation ? h->acknowledged : applied_version(n);
        h->incarnations[n->slot] = n->incarnation;
        if (floor > h->floors[n->slot])
            h->floors[n->slot] = floor;
    }
}

bool access_history_is_applied(const struct access_history *h)
{
    CLUSTER_FOR_EACH_NODE (n, h->cluster)
        if (cluster_node_is_member(n) && applied_version(n) < h->acknowledged)
            return false;
    return true;
}

/* Returns a number above PASSWORDS if the user's verifiers do not belong to one known password. */
static unsigned stored_password(const Flotilla__UserRecord *user)
{
    unsigned password = 1;
    for (; password <= PASSWORDS; password++) {
        unsigned matches = 0;
        for (unsigned m = 0; m < SCRAM_MECHANISMS; m++)
            matches += memcmp(user_verifier(user, m + 1).stored_key,
                              password_key(password, m + 1)->verifier.stored_key, scram_key_size(m + 1)) == 0;
        if (matches == SCRAM_MECHANISMS)
            break;
    }
    return password;
}

static unsigned stored_value(const struct metadata *m, const struct target *t, enum attribute attribute)
{
    if (attribute == ATTRIBUTE_PASSWORD) {
        const Flotilla__UserRecord *user = metadata_user(m, t->name);
        return user != NULL ? stored_password(user) : 0;
    }
    if (attribute == ATTRIBUTE_KEY) {
        const Flotilla__UserRecord *user = metadata_user(m, t->name);
        return user != NULL ? (unsigned)user->n_keys : 0;
    }
    if (attribute == ATTRIBUTE_QUOTA) {
        const struct quota_meta *quota = metadata_quota_for(m, QUOTA_PRODUCE, t->name, "");
        return quota != NULL ? (unsigned)(quota->bytes_per_s[QUOTA_PRODUCE] / QUOTA_STEP_BYTES_PER_S) : 0;
    }
    const struct acl *rule;
    const struct access_request request = {
        t->name, "::1", attribute == ATTRIBUTE_READ ? ACL_READ : ACL_WRITE, ACL_TOPIC, TARGET_TOPIC, NULL};
    return acl_table_allows(metadata_acls(m), &request, &rule);
}

void access_history_check_nodes(const struct access_history *h)
{
    static const char *const names[ATTRIBUTES] = {"password", "right to write", "right to read", "quota",
                                                  "access key"};
    CLUSTER_FOR_EACH_NODE (n, h->cluster) {
        if (!cluster_node_is_member(n))
            continue;
        const struct metadata *m = cluster_metadata(n->node->cluster);
        for (const struct target *t = h->targets; t < h->targets + h->target_count; t++)
            for (enum attribute a = 0; a < ATTRIBUTES; a++)
                if (!target_may_have(t, a, stored_value(m, t, a), h->acknowledged))
                    history_fail(h->history, "node %u has lost an acknowledged change: the %s of %s is %u",
                                 n->id, names[a], t->name, stored_value(m, t, a));
    }
}
