/* Stores policies, and keeps every queue and exchange linked to those that select it; see policies.h. The
 * links and the effective settings are derived, and are not part of a snapshot. */
#include "node/cluster/metadata/metadata_limits.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/holdings.h"
#include "node/cluster/metadata/queues/policies.h"
#include "node/cluster/metadata/queues/queue_tables.h"
#include "node/env/sabotage.h"
#include "proto/amqp/policy.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

#define INTERNAL_PREFIX "amq.flotilla."

/* The measured costs of everything but the patterns, in steps. */
enum {
    VISIT_STEPS = 4,
    NAME_STEPS = 32,
    RESOLVE_STEPS = 400,
    SETTING_STEPS = 50,
    STREAM_STEPS = 1000,
};

bool queue_name_is_internal(const char *name)
{
    return strncmp(name, INTERNAL_PREFIX, strlen(INTERNAL_PREFIX)) == 0;
}

/* ---- finding ---- */

/* Policies sort before operator policies, and each kind by precedence. */
static int compare_rank(const void *key, const void *item)
{
    const struct policy *a = key, *b = item;
    if (a->is_operator != b->is_operator)
        return a->is_operator ? 1 : -1;
    return a->priority != b->priority ? (a->priority > b->priority ? -1 : 1) : strcmp(a->name, b->name);
}

static struct policy_entry *find(const struct vhost_entry *vhost, const char *name, bool is_operator)
{
    for (size_t i = 0; vhost != NULL && i < vhost->policies.count; i++) {
        struct policy_entry *p = vhost->policies.items[i];
        if (p->meta.is_operator == is_operator && strcmp(p->meta.name, name) == 0)
            return p;
    }
    return NULL;
}

const struct policy *metadata_policy(const struct metadata *m, const char *vhost, const char *name,
                                     bool is_operator)
{
    const struct policy_entry *p = find(tables_vhost(m->queues, vhost), name, is_operator);
    return p != NULL ? &p->meta : NULL;
}

const Flotilla__PolicyRecord *tables_policy_record(const struct metadata *m, const struct policy *named)
{
    const struct policy_entry *p =
        find(tables_vhost(m->queues, named->vhost), named->name, named->is_operator);
    return p != NULL ? p->record : NULL;
}

void metadata_each_policy(const struct metadata *m, const char *vhost,
                          void (*each)(void *data, const struct policy *p), void *data)
{
    const struct vhost_entry *v = tables_vhost(m->queues, vhost);
    for (size_t i = 0; v != NULL && i < v->policies.count; i++)
        each(data, v->policies.items[i]);
}

size_t metadata_policy_count(const struct metadata *m)
{
    return m->queues->policy_count;
}

size_t metadata_policy_conflicts(const struct metadata *m)
{
    return m->queues->policy_conflicts;
}

/* ---- matching ---- */

/* A queue or an exchange. Its name is prepared for the first pattern that needs it. */
struct candidate {
    const char *name;
    unsigned target; /* 0 if no policy may select it. */
    uint64_t steps;  /* What the candidate has cost so far. */
    bool is_prepared;
    struct pattern_name prepared;
};

static void candidate_init(struct candidate *c, const char *name, unsigned target)
{
    c->name = name;
    c->target = queue_name_is_internal(name) ? 0 : target; /* The cluster depends on their settings. */
    c->steps = VISIT_STEPS;
    c->is_prepared = false;
}

static bool selects(const struct policy_entry *p, struct candidate *c)
{
    if ((p->meta.targets & c->target) == 0)
        return false;
    if (!c->is_prepared) {
        pattern_name_init(&c->prepared, c->name);
        c->steps += NAME_STEPS;
    }
    c->is_prepared = true;
    c->steps += pattern_steps_for_names(p->pattern, 1, strlen(c->name));
    return pattern_matches(p->pattern, &c->prepared);
}

/* `present`, which may be NULL, was the best match in `generation`. Unless it has been retired, only a newer
 * policy can take its place. */
static const struct policy *match_again(const struct vhost_entry *vhost, struct candidate *c,
                                        bool is_operator, const struct policy *present, uint64_t generation)
{
    if (present != NULL && ((const struct policy_entry *)present)->is_retired)
        generation = 0;
    for (size_t i = 0; vhost != NULL && i < vhost->policies.count; i++, c->steps++) {
        const struct policy_entry *p = vhost->policies.items[i];
        if (&p->meta == present ||
            (p->meta.is_operator == is_operator && p->generation > generation && selects(p, c)))
            return &p->meta;
    }
    return NULL;
}

static const struct policy *best_match(const struct vhost_entry *vhost, struct candidate *c, bool is_operator)
{
    return match_again(vhost, c, is_operator, NULL, 0);
}

struct policy_subject queue_policy_subject(const struct queue_meta *q)
{
    return (struct policy_subject){q->name,
                                   q->set,
                                   q->set_count,
                                   q->storage == QUEUE_TRANSIENT,
                                   q->declaration.data,
                                   q->declaration.size,
                                   q->storage == QUEUE_STREAM &&
                                       ((const struct queue_entry *)q)->is_only_compacted,
                                   q->management.rules,
                                   q->management.manager,
                                   q->chosen,
                                   q->has_default_deadline};
}

void metadata_resolve_policies(const struct metadata *m, const char *vhost, const struct policy_subject *q,
                               struct policy_outcome *outcome)
{
    const struct vhost_entry *v = tables_vhost(m->queues, vhost);
    struct candidate c;
    candidate_init(&c, q->name, policy_target_of(q));
    const struct policy *policy = best_match(v, &c, false);
    policy_resolve(q, policy, best_match(v, &c, true), outcome);
}

/* ---- links ---- */

/* The storage of a new queue is not set yet. */
static struct policy_subject subject_of(const struct queue_entry *q)
{
    struct policy_subject subject = queue_policy_subject(&q->meta);
    subject.is_transient = q->record->owner_node_id != 0;
    return subject;
}

static void count(size_t *counter, bool is_added)
{
    *counter = is_added ? *counter + 1 : *counter - 1;
}

static void count_queue(struct queue_tables *t, const struct queue_entry *entry, bool is_added)
{
    const struct queue_meta *q = &entry->meta;
    struct policy *policies[] = {(struct policy *)q->policy, (struct policy *)q->operator_policy};
    for (size_t i = 0; i < 2; i++) {
        if (policies[i] != NULL)
            count(&policies[i]->queue_count, is_added);
        if (policies[i] != NULL && entry->is_in_conflict[i])
            count(&policies[i]->conflict_count, is_added);
    }
    if (q->has_policy_conflict)
        count(&t->policy_conflicts, is_added);
}

static size_t setting_count(const struct policy *p)
{
    return p != NULL ? p->setting_count : 0;
}

/* Returns the number of steps. */
static uint64_t link_queue(struct queue_tables *t, struct queue_entry *q, const struct policy *policy,
                           const struct policy *operator_policy)
{
    const struct policy_subject subject = subject_of(q);
    struct policy_outcome outcome;
    policy_resolve(&subject, policy, operator_policy, &outcome);
    count_queue(t, q, false);
    q->meta.policy = policy;
    q->meta.operator_policy = operator_policy;
    q->meta.has_policy_conflict = outcome.conflict[0] != '\0';
    q->is_in_conflict[0] = policy_is_in_conflict(&outcome, policy);
    q->is_in_conflict[1] = policy_is_in_conflict(&outcome, operator_policy);
    q->meta.settings = outcome.settings;
    count_queue(t, q, true);
    size_t settings = subject.set_count + setting_count(policy) + setting_count(operator_policy);
    size_t parses = q->meta.has_policy_conflict ? 2 + outcome.count : 1;
    return parses * (RESOLVE_STEPS + SETTING_STEPS * settings) + subject.declaration_size;
}

static void link_exchange(struct exchange_entry *e, const struct policy *policy)
{
    /* An alternate exchange would bypass an SNS topic's Policy and its detection of duplicates. */
    if (e->meta.type == EXCHANGE_NOTIFICATION)
        policy = NULL;
    if (e->meta.policy != NULL)
        ((struct policy *)e->meta.policy)->exchange_count--;
    if ((e->meta.policy = policy) != NULL)
        ((struct policy *)policy)->exchange_count++;
    e->alternate =
        policy_alternate(policy, e->meta.alternate, e->meta.declaration.data, e->meta.declaration.size);
}

/* `generation` is the field of an object. */
static void mark_current(struct vhost_entry *vhost, uint64_t *generation)
{
    vhost->current_count += *generation != vhost->generation;
    *generation = vhost->generation;
}

static void mark_removed(struct vhost_entry *vhost, uint64_t generation)
{
    vhost->current_count -= generation != 0 && generation == vhost->generation;
}

void tables_match_queue(struct queue_tables *t, struct queue_entry *q)
{
    mark_current(q->vhost, &q->generation);
    if (q->vhost->policies.count == 0) { /* The queue's own settings may imply others. */
        (void)link_queue(t, q, NULL, NULL);
        return;
    }
    const struct policy_subject subject = subject_of(q);
    struct candidate c;
    candidate_init(&c, subject.name, policy_target_of(&subject));
    const struct policy *policy = best_match(q->vhost, &c, false);
    (void)link_queue(t, q, policy, best_match(q->vhost, &c, true));
}

void tables_unmatch_queue(struct queue_tables *t, const struct queue_entry *q)
{
    mark_removed(q->vhost, q->generation);
    count_queue(t, q, false);
}

void tables_match_exchange(struct exchange_entry *e)
{
    e->alternate = e->meta.alternate;
    (void)tables_refresh_exchange(e); /* A new one has generation 0. */
}

void tables_unmatch_exchange(struct exchange_entry *e)
{
    mark_removed(e->vhost, e->generation);
    link_exchange(e, NULL);
}

/* ---- refreshing ---- */

static void policy_entry_destroy(void *item)
{
    struct policy_entry *p = item;
    pattern_destroy(p->pattern);
    free(p->upgraded_text);
    flotilla__policy_record__free_unpacked(p->record, NULL);
    free(p);
}

static void free_retired(struct vhost_entry *vhost, bool frees_all)
{
    for (struct policy_entry **at = &vhost->retired, *p; (p = *at) != NULL;) {
        if (frees_all || p->meta.queue_count + p->meta.exchange_count == 0) {
            *at = p->next_retired;
            policy_entry_destroy(p);
        } else {
            at = &p->next_retired;
        }
    }
}

void tables_free_policies(struct vhost_entry *vhost)
{
    sorted_set_clear(&vhost->policies, policy_entry_destroy);
    free_retired(vhost, true);
}

uint64_t tables_refresh_exchange(struct exchange_entry *e)
{
    if (e->generation == e->vhost->generation)
        return 0;
    struct candidate c;
    candidate_init(&c, e->meta.name, POLICY_EXCHANGES);
    link_exchange(e, match_again(e->vhost, &c, false, e->meta.policy, e->generation));
    mark_current(e->vhost, &e->generation);
    return c.steps;
}

/* Returns the number of steps. */
static uint64_t refresh_queue(struct metadata *m, struct queue_entry *q)
{
    struct queue_tables *t = m->queues;
    if (q->generation == q->vhost->generation)
        return 0;
    const struct policy_subject subject = subject_of(q);
    const struct policy *const present[] = {q->meta.policy, q->meta.operator_policy}, *best[2];
    struct candidate c;
    candidate_init(&c, subject.name, policy_target_of(&subject));
    c.steps += subject.set_count + subject.declaration_size / 8;
    for (size_t i = 0; i < 2; i++)
        best[i] = present[i] == NULL && SABOTAGED(t->skips_existing_queues)
                      ? NULL
                      : match_again(q->vhost, &c, i == 1, present[i], q->generation);
    mark_current(q->vhost, &q->generation);
    if (best[0] == present[0] && best[1] == present[1])
        return c.steps;
    c.steps += link_queue(t, q, best[0], best[1]);
    tables_note_queue_change(t, q);
    tables_sync_stream(m, q);
    return c.steps;
}

static bool is_stale(const struct vhost_entry *vhost)
{
    return vhost->generation != 0 && vhost->current_count < vhost->exchanges.count + vhost->queues.count;
}

/* Goes round and round, so that neither new objects nor further changes keep it from any object. Returns the
 * number of steps, which exceeds `limit` by one object's at most. */
static uint64_t refresh_vhost(struct metadata *m, struct vhost_entry *vhost, uint64_t limit)
{
    const size_t exchanges = vhost->exchanges.count;
    uint64_t steps = 0;
    while (steps < limit && is_stale(vhost)) {
        size_t i = vhost->next_object % (exchanges + vhost->queues.count);
        vhost->next_object = i + 1;
        steps += VISIT_STEPS + (i < exchanges ? tables_refresh_exchange(vhost->exchanges.items[i])
                                              : refresh_queue(m, vhost->queues.items[i - exchanges]));
    }
    free_retired(vhost, false);
    return steps;
}

void metadata_refresh_policies(struct metadata *m)
{
    struct queue_tables *t = m->queues;
    uint64_t steps = 0;
    for (size_t left = t->vhosts.count; left > 0 && steps < POLICY_SLICE_STEPS; left--) {
        size_t i = t->next_vhost % t->vhosts.count;
        t->next_vhost = i + 1;
        steps += refresh_vhost(m, t->vhosts.items[i], POLICY_SLICE_STEPS - steps);
    }
    t->may_have_stale = steps >= POLICY_SLICE_STEPS;
}

void tables_commit_policies(struct metadata *m)
{
    struct queue_tables *t = m->queues;
    if (!t->has_new_policy)
        return;
    t->has_new_policy = false;
    for (size_t i = 0; i < t->vhosts.count; i++) {
        struct vhost_entry *vhost = t->vhosts.items[i];
        for (size_t k = 0; vhost->streams_generation != vhost->generation && k < vhost->streams.count; k++)
            (void)refresh_queue(m, vhost->streams.items[k]);
        vhost->streams_generation = vhost->generation;
    }
    metadata_refresh_policies(m);
}

bool metadata_needs_refresh(const struct metadata *m)
{
    return m->queues->may_have_stale;
}

bool metadata_vhost_is_stale(const struct metadata *m, const char *vhost)
{
    const struct vhost_entry *v = tables_vhost(m->queues, vhost);
    return v != NULL && is_stale(v);
}

bool metadata_queue_is_stale(const struct metadata *m, uint64_t queue_id)
{
    const struct queue_entry *q = tables_queue_by_id(m->queues, queue_id);
    return q != NULL && q->generation != q->vhost->generation;
}

/* ---- changes ---- */

static bool fits(const struct metadata *m, const struct vhost_entry *vhost,
                 const struct policy_entry *replaced, const struct pattern *pattern, bool leaves_reserve)
{
    if (vhost == NULL)
        return true;
    uint64_t others = vhost->patterns_cost - (replaced != NULL ? pattern_steps(replaced->pattern) : 0);
    return vhost->policies.count - (replaced != NULL) <
               policy_limit_for(metadata_limit(m, LIMIT_VHOST_POLICIES), leaves_reserve) &&
           others + pattern_steps(pattern) <= policy_limit_for(VHOST_PATTERNS_COST_MAX, leaves_reserve);
}

bool metadata_policy_fits(const struct metadata *m, const struct policy *p, bool leaves_reserve)
{
    const struct vhost_entry *vhost = tables_vhost(m->queues, p->vhost);
    struct pattern *pattern = pattern_create(p->pattern, NULL);
    bool is_fitting =
        pattern != NULL && fits(m, vhost, find(vhost, p->name, p->is_operator), pattern, leaves_reserve);
    pattern_destroy(pattern);
    return is_fitting;
}

/* Exchanges are usually few, so their names count as the longest possible. */
static uint64_t matching_steps(const struct vhost_entry *vhost, unsigned targets,
                               const struct pattern *pattern)
{
    uint64_t steps =
        (targets & POLICY_EXCHANGES) != 0 ? (uint64_t)vhost->exchanges.count * pattern_steps(pattern) : 0;
    if ((targets & (POLICY_QUEUES | POLICY_STREAMS)) != 0)
        steps += pattern_steps_for_names(pattern, vhost->queues.count, vhost->queue_name_bytes);
    return steps;
}

static uint64_t stream_steps(const struct vhost_entry *vhost, unsigned targets, const struct pattern *pattern)
{
    return (targets & POLICY_STREAMS) != 0
               ? pattern_steps_for_names(pattern, vhost->streams.count, vhost->stream_name_bytes)
               : 0;
}

static uint64_t sum_steps(const struct vhost_entry *v, const struct policy *put,
                          uint64_t (*steps_of)(const struct vhost_entry *, unsigned, const struct pattern *))
{
    if (v == NULL)
        return 0;
    const struct policy_entry *replaced = put != NULL ? find(v, put->name, put->is_operator) : NULL;
    struct pattern *pattern = put != NULL ? pattern_create(put->pattern, NULL) : NULL;
    uint64_t steps = pattern != NULL ? steps_of(v, put->targets, pattern) : 0;
    pattern_destroy(pattern);
    for (size_t i = 0; i < v->policies.count; i++) {
        const struct policy_entry *p = v->policies.items[i];
        steps += p != replaced ? steps_of(v, p->meta.targets, p->pattern) : 0;
    }
    return steps;
}

uint64_t metadata_matching_steps(const struct metadata *m, const char *vhost, const struct policy *put)
{
    return sum_steps(tables_vhost(m->queues, vhost), put, matching_steps);
}

uint64_t metadata_stream_steps(const struct metadata *m, const char *vhost, const struct policy *put)
{
    const struct vhost_entry *v = tables_vhost(m->queues, vhost);
    uint64_t steps = sum_steps(v, put, stream_steps);
    return steps > 0 ? steps + v->streams.count * STREAM_STEPS : 0;
}

uint64_t metadata_steps_per_name(const struct metadata *m)
{
    uint64_t most = 0;
    for (size_t i = 0; m->queues->policy_count > 0 && i < m->queues->vhosts.count; i++) {
        const struct vhost_entry *v = m->queues->vhosts.items[i];
        most = v->patterns_cost > most ? v->patterns_cost : most;
    }
    return most;
}

/* The result has no pattern if the record is invalid. */
static struct policy_entry *entry_create(const Flotilla__PolicyRecord *original)
{
    struct policy_entry *p =
        memory_zalloc(sizeof *p + (original->n_settings + RABBITMQ_UPGRADES_MAX) * sizeof p->settings[0]);
    const Flotilla__PolicyRecord *r = p->record = definition_copy(&original->base);
    for (size_t i = 0; i < r->n_settings; i++)
        p->settings[i] = (struct queue_setting){r->settings[i]->name, r->settings[i]->value};
    p->meta = (struct policy){r->vhost,    r->name,       r->is_operator,
                              r->pattern,  r->priority,   r->targets,
                              p->settings, r->n_settings, .rabbitmq = r->rabbitmq};
    p->meta.implies = r->implies;
    if (policy_check(&p->meta, NULL, NULL) == 0) {
        p->pattern = pattern_create(r->pattern, NULL);
        p->upgraded_text = rabbitmq_policy_upgrade(&p->meta, p->settings);
    }
    return p;
}

static void replace(struct metadata *m, struct vhost_entry *vhost, struct policy_entry *removed,
                    struct policy_entry *added)
{
    struct queue_tables *t = m->queues;
    vhost->generation++;
    vhost->current_count = 0;
    if (removed != NULL) { /* The settings of queues still point into it. */
        sorted_set_remove(&vhost->policies, removed, compare_rank);
        vhost->patterns_cost -= pattern_steps(removed->pattern);
        holdings_remove(t, &removed->record->base);
        t->policy_count--;
        removed->is_retired = true;
        removed->next_retired = vhost->retired;
        vhost->retired = removed;
    }
    if (added != NULL) {
        sorted_set_insert(&vhost->policies, added, compare_rank, added);
        vhost->patterns_cost += pattern_steps(added->pattern);
        holdings_add(t, &added->record->base);
        t->policy_count++;
        added->generation = vhost->generation;
    }
    t->version++;
    t->has_new_policy = true;
}

int tables_put_policy(struct metadata *m, const Flotilla__PolicyRecord *record)
{
    struct vhost_entry *vhost = tables_vhost(m->queues, record->vhost);
    struct policy_entry *removed = find(vhost, record->name, record->is_operator);
    if (vhost == NULL || (record->is_deleted && removed == NULL))
        return vhost == NULL ? ERR_UNKNOWN_VHOST : ERR_NOT_FOUND;
    struct policy_entry *added = record->is_deleted ? NULL : entry_create(record);
    if (added != NULL && (added->pattern == NULL || !fits(m, vhost, removed, added->pattern, false))) {
        int rc = added->pattern == NULL ? ERR_INVALID_CONFIG : ERR_TOO_LARGE;
        policy_entry_destroy(added);
        return rc;
    }
    replace(m, vhost, removed, added);
    return 0;
}

const Flotilla__Author *policy_author(const struct policy *policy)
{
    return policy != NULL ? ((const struct policy_entry *)policy)->record->author : NULL;
}
