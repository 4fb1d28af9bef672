/* Generates changes of users, ACLs and quotas, and checks their outcomes; see access_changes.h. */
#include "tests/sim/checkers/access_changes.h"
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "node/cluster/metadata/access/access_records.h"
#include "node/cluster/peers/peers.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum { GAP_MAX_MS = 40, TIMEOUT_MS = 5000, RULE_NAMES = 8, LIVE_USERS = 8 };

/* It is never freed if its node is killed. */
struct pending {
    struct cluster_op op;
    struct access_changes *owner;
    const struct cluster *cluster;
    uint64_t version_min; /* A lower bound of the change's metadata version. */
    unsigned incarnations[CLUSTER_MAX_NODES];
};

void access_changes_init(struct access_changes *a, struct sim_cluster *cluster, struct history *history)
{
    *a = (struct access_changes){.cluster = cluster, .history = history};
}

static void check_applied(const struct pending *p)
{
    CLUSTER_FOR_EACH_NODE (n, p->owner->cluster) {
        if (n->incarnation == p->incarnations[n->slot] && cluster_node_is_up(n) &&
            cluster_node_alive(p->cluster, n->id) &&
            metadata_version(cluster_metadata(n->node->cluster)) < p->version_min)
            history_fail(p->owner->history, "a change succeeded without a remark, but node %u lacks it",
                         n->id);
    }
}

static void on_done(struct cluster_op *op)
{
    struct pending *p = container_of(op, struct pending, op);
    struct access_changes *a = p->owner;
    if (op->status == ERR_EXISTS)
        history_fail(a->history, "creating a user with a new name reported that it exists");
    if (op->status == 0 && op->error->message[0] == '\0')
        check_applied(p);
    if (op->status == 0) {
        uint64_t version = metadata_version(cluster_metadata(p->cluster));
        a->acknowledged = version > a->acknowledged ? version : a->acknowledged;
        counters_add(a->history->counters, "access_changes", 1);
    }
    free(p);
}

static void submit(struct access_changes *a, struct cluster *c, const Flotilla__MetadataCommand *change)
{
    struct pending *p = memory_zalloc(sizeof(*p));
    p->owner = a;
    p->cluster = c;
    p->version_min = metadata_version(cluster_metadata(c)) +
                     (change->command_case == FLOTILLA__METADATA_COMMAND__COMMAND_ALTER_USER);
    /* A new core has links before it registers, but no client is sent to it until then. */
    CLUSTER_FOR_EACH_NODE (n, a->cluster)
        if (n == n->first_core || n->id == cluster_self(c) || cluster_peer_state(c, n->id) != NULL)
            p->incarnations[n->slot] = n->incarnation;
    p->op.timeout_ms = TIMEOUT_MS;
    cluster_submit(c, &p->op, change, on_done);
}

/* Creates the next user, or deletes an older one. */
static void change_user(struct access_changes *a, struct cluster *c, bool creates)
{
    char name[32];
    snprintf(name, sizeof(name), "user-%u", creates ? ++a->users : a->users - LIVE_USERS);
    const struct scram_verifier verifier = {.mechanism = 1 + a->users % SCRAM_MECHANISMS,
                                            .iterations = SCRAM_ITERATIONS_MIN + a->users % 1000,
                                            .salt = {(uint8_t)a->users},
                                            .salt_size = SCRAM_SALT_SIZE};
    Flotilla__VerifierRecord record = verifier_encode(&verifier), *list = &record;
    Flotilla__AlterUser body = FLOTILLA__ALTER_USER__INIT;
    body.name = name;
    body.set = &list;
    body.n_set = creates ? 1 : 0;
    body.must_be_new = creates;
    body.remove_all = !creates;
    Flotilla__MetadataCommand change = FLOTILLA__METADATA_COMMAND__INIT;
    change.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_ALTER_USER;
    change.alter_user = &body;
    submit(a, c, &change);
}

static void change_acl(struct access_changes *a, struct cluster *c, const char *name, bool creates)
{
    const struct acl rule = {ACL_TOPIC, ACL_PREFIXED, name, "User:other", "::1", ACL_READ, ACL_ALLOW};
    Flotilla__AclRecord record = acl_encode(&rule), *list = &record;
    Flotilla__AclList body = FLOTILLA__ACL_LIST__INIT;
    body.rules = &list;
    body.n_rules = 1;
    Flotilla__MetadataCommand change = FLOTILLA__METADATA_COMMAND__INIT;
    change.command_case = creates ? FLOTILLA__METADATA_COMMAND__COMMAND_CREATE_ACLS
                                  : FLOTILLA__METADATA_COMMAND__COMMAND_DELETE_ACLS;
    change.create_acls = &body;
    submit(a, c, &change);
}

static void change_quota(struct access_changes *a, struct cluster *c, const char *name, bool sets)
{
    const struct quota_meta quota = {{QUOTA_NAMED, QUOTA_DEFAULT, name, NULL}, {sets ? 1 + a->users : 0}, 0};
    Flotilla__QuotaRecord record = quota_encode(&quota);
    Flotilla__AlterQuota body = FLOTILLA__ALTER_QUOTA__INIT;
    body.quota = &record;
    body.changes_produce = true;
    Flotilla__MetadataCommand change = FLOTILLA__METADATA_COMMAND__INIT;
    change.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_ALTER_QUOTA;
    change.alter_quota = &body;
    submit(a, c, &change);
}

static void start_change(struct access_changes *a, struct cluster *c)
{
    struct sim *sim = a->cluster->sim;
    const char name[] = {'n', (char)('0' + sim_random(sim, RULE_NAMES)), '\0'};
    bool adds = sim_random(sim, 3) != 0;
    uint64_t kind = sim_random(sim, 4);
    if (kind == 0)
        change_acl(a, c, name, adds);
    else if (kind == 1)
        change_quota(a, c, name, adds);
    else
        change_user(a, c, adds);
}

static void check_ready_node(struct access_changes *a, const struct sim_node *n)
{
    if (a->nodes[n->slot].incarnation != n->incarnation) {
        a->nodes[n->slot].incarnation = n->incarnation;
        a->nodes[n->slot].required = a->acknowledged;
    }
    if (!cluster_node_is_up(n) || !cluster_access_ready(n->node->cluster))
        return;
    uint64_t version = metadata_version(cluster_metadata(n->node->cluster));
    if (version < a->nodes[n->slot].required)
        history_fail(a->history,
                     "node %u trusts the ACLs of metadata version %" PRIu64 ", but version %" PRIu64
                     " was acknowledged before it started",
                     n->id, version, a->nodes[n->slot].required);
}

void access_changes_step(struct access_changes *a)
{
    struct sim_cluster *cluster = a->cluster;
    CLUSTER_FOR_EACH_NODE (n, cluster)
        check_ready_node(a, n);
    if (sim_now_ns(cluster->sim) < a->next_change_ns)
        return;
    a->next_change_ns = sim_now_ns(cluster->sim) + sim_random(cluster->sim, GAP_MAX_MS * NS_PER_MS);
    struct sim_node *n = cluster_draw_core(&cluster->nodes[sim_random(cluster->sim, cluster->count)]);
    if (cluster_node_is_up(n))
        start_change(a, n->node->cluster);
}
