#include "tests/sim/queues/policies.h"
#include "node/cluster/metadata/queues/policies.h"
#include "proto/error.h"
#include "proto/queue/dependencies.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum { NAMES = 3, PRIORITIES = 2, HOURS_MAX = 50, CALL_MS = 1500, MS_PER_HOUR = 3600 * 1000 };

/* Each pattern selects the names that have one of the characters, or with `is_negated` none of them. */
static const struct {
    const char *text, *characters;
    bool is_negated;
} patterns[] = {{"", "", true},
                {"[02468]", "02468", false},
                {"^(?!.*[13])", "13", true},
                {"^((?!\\.).)*$", ".", true},
                {"(?<=1|2|3)", "123", false}};
enum { PATTERNS = sizeof(patterns) / sizeof(patterns[0]) };

static void on_response(void *data, int status, const uint8_t *header, size_t size, bool maybe_applied)
{
    struct queue_verifier *v = data;
    (void)header, (void)size, (void)maybe_applied;
    if (status == ERR_INVALID_CONFIG || status == ERR_INVALID_PATTERN || status == ERR_INVALID_ARGUMENT)
        VERIFIER_FAIL(v, "a valid change of a policy fails with %s", error_name(status));
    verifier_count(v, "queue_policies_changed", status == 0);
}

void policies_change(struct queue_verifier *v, struct sim_client *admin)
{
    struct sim *sim = v->cluster->sim;
    unsigned name = (unsigned)sim_random(sim, NAMES), hours = 1 + (unsigned)sim_random(sim, HOURS_MAX);
    int priority = (int)sim_random(sim, PRIORITIES);
    const char *pattern = patterns[sim_random(sim, PATTERNS)].text;
    bool is_operator = sim_random(sim, 3) == 0, deletes = sim_random(sim, 4) == 0;
    json_t *arguments = json_pack("{so sb}", "policy", json_sprintf("p%u", name), "operator", is_operator);
    if (!deletes)
        json_object_update_new(arguments,
                               json_pack("{ss si s{so}}", "pattern", pattern, "priority", priority,
                                         "settings", "consumer-timeout", json_sprintf("%uh", hours)));
    client_call_operation(admin, deletes ? "deletePolicy" : "putPolicy", arguments, CALL_MS, on_response, v);
}

void policies_set_ttl(struct queue_verifier *v, struct sim_client *admin, const char *queue, const char *ttl)
{
    json_t *arguments = json_pack("{so so si s{ss ss}}", "policy", json_sprintf("ttl.%s", queue), "pattern",
                                  json_sprintf("^%s$", queue), "priority", PRIORITIES, "settings",
                                  "consumer-timeout", "1h", "ttl", ttl);
    client_call_operation(admin, "putPolicy", arguments, CALL_MS, on_response, v);
}

/* ---- the checker ---- */

struct model {
    struct queue_verifier *verifier;
    const struct metadata *metadata;
    uint32_t node_id;
    const char *queue;
    const struct policy *best[2]; /* By is_operator. */
};

static void consider(void *data, const struct policy *p)
{
    struct model *m = data;
    const struct policy **best = &m->best[p->is_operator];
    size_t i = 0;
    while (i < PATTERNS && strcmp(patterns[i].text, p->pattern) != 0)
        i++;
    if ((i < PATTERNS ? (strpbrk(m->queue, patterns[i].characters) != NULL) != patterns[i].is_negated
                      : strcmp(p->name + strlen("ttl."), m->queue) == 0) &&
        (*best == NULL || p->priority > (*best)->priority ||
         (p->priority == (*best)->priority && strcmp(p->name, (*best)->name) < 0)))
        *best = p;
}

static void check_queue(void *data, const struct queue_meta *q)
{
    struct model m = *(const struct model *)data;
    struct queue_settings own;
    m.queue = q->name;
    if (strncmp(q->name, "amq.flotilla.", strlen("amq.flotilla.")) != 0 && !q->settings.is_stream)
        metadata_each_policy(m.metadata, q->vhost, consider, &m);
    (void)queue_settings_parse(&own, q->set, q->set_count, NULL);
    int64_t expected_ms = own.consumer_timeout_ms;
    for (size_t i = 0; i < 2; i++) {
        int64_t ms = m.best[i] != NULL ? atoll(policy_value(m.best[i], "consumer-timeout")) * MS_PER_HOUR
                                       : QUEUE_NO_LIMIT;
        if (ms != QUEUE_NO_LIMIT && (expected_ms == QUEUE_NO_LIMIT || ms < expected_ms))
            expected_ms = ms;
    }
    /* Without another value, the deadline is the lease that a user has set, or the default of a new queue. */
    const bool has_own = queue_setting_value(q->set, q->set_count, "consumer-timeout") != NULL,
               has_lease = (q->chosen & queue_setting_bit("lease")) != 0;
    const bool is_capped =
        m.best[1] != NULL && (m.best[0] == NULL || atoll(policy_value(m.best[1], "consumer-timeout")) <
                                                       atoll(policy_value(m.best[0], "consumer-timeout")));
    if (!has_own && !own.is_stream &&
        (expected_ms == QUEUE_NO_LIMIT || (has_lease && is_capped && own.lease_ms < expected_ms)))
        expected_ms = has_lease                 ? own.lease_ms
                      : q->has_default_deadline ? AMQP_CONSUMER_TIMEOUT_MS
                                                : expected_ms;
    if (q->settings.consumer_timeout_ms != expected_ms || q->policy != m.best[0] ||
        q->operator_policy != m.best[1])
        VERIFIER_FAIL(m.verifier,
                      "queue %s lacks its policies on node %" PRIu32 ": consumer-timeout is %" PRId64
                      " ms, and should be %" PRId64,
                      q->name, m.node_id, q->settings.consumer_timeout_ms, expected_ms);
    verifier_count(m.verifier, "queue_policies_combined", m.best[0] != NULL && m.best[1] != NULL);
}

void policies_check(struct queue_verifier *v)
{
    CLUSTER_FOR_EACH_NODE (n, v->cluster) {
        if (n->node == NULL || n->stopped || n->node->cluster == NULL)
            continue;
        const struct metadata *m = cluster_metadata(n->node->cluster);
        if (v->policy_versions[n->slot] == metadata_queues_version(m))
            continue;
        v->policy_versions[n->slot] = metadata_queues_version(m);
        metadata_each_queue(m, check_queue, &(struct model){v, m, .node_id = n->id});
    }
}

void policies_note_arrivals(struct queue_model *q)
{
    for (size_t i = 0; i < POLICY_TTLS; i++)
        if (!q->definition->had_policy_ttl[i])
            q->before_policy_ttl[i] = replay_end(q->log);
}

bool policies_let_expire(struct queue_model *q, int64_t offset, bool is_late, int64_t age_ms)
{
    for (size_t i = 0; i < POLICY_TTLS; i++) {
        if (q->definition->had_policy_ttl[i] && age_ms >= (int64_t)i * POLICY_TTL_STEP_MS &&
            (is_late || offset >= q->before_policy_ttl[i])) {
            verifier_count(q->log->verifier, "queue_policy_expiries", 1);
            return true;
        }
    }
    return false;
}
