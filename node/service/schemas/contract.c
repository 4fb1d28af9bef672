/* Drives inspections to a verdict, which may need a catch-up with the metadata. The partition runs the passes
 * over a batch, and this file runs those over single messages. */
#include "node/service/schemas/contract.h"
#include "node/base/assert.h"
#include "node/base/id_map.h"
#include "node/cluster/cluster.h"
#include "node/cluster/metadata/access/metadata_access.h"
#include "node/cluster/queue_changes.h"
#include "node/env/decode_pool.h"
#include "node/env/sabotage.h"
#include "node/security/user_tag.h"
#include "node/service/schemas/inspection.h"
#include "node/session/authorize.h"
#include "proto/error.h"
#include "proto/record.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include "schema/json_text.h"
#include <stdatomic.h>
#include <stdlib.h>

enum {
    JOBS_MAX = 3, /* For single messages, and one more for a user without a job. Batches use other workers. */
    CATCH_UP_WAIT_MS = 1000, /* Valid records wait behind an invalid one for about this long at most. */
    LOGGED_TEXT_SIZE = 384,
};

static const char cut_off_text[] =
    "the message matches no known schema, and this node cannot check for newer "
    "ones; retry, and check the cluster's health";

struct contracts {
    struct service *service;
    struct terms_cache terms;

    /* Catch-ups are numbered from 1, and one runs at a time. */
    struct cluster_op catch_up;
    uint64_t last_started, last_succeeded;
    bool is_catching_up;
    bool is_cut_off; /* A catch-up has failed or is late. No check waits until one succeeds. */
    struct env_timer timer;
    struct list waiting; /* Of struct check. */

    struct list runnable; /* The item groups that wait for a worker. */
    struct list running;  /* Those that have one. */
    unsigned jobs;
    size_t calls;
    atomic_bool is_stopping;
    void (*stopped)(void *data);
    void *stopped_data;

    uint64_t checked, rejected;
    struct metric checked_metric, rejected_metric;
    struct log_limit log;
};

/* The check of a batch, or of those items of a call that have the same owner. */
struct check {
    struct record_check hook;
    struct contracts *contracts;
    struct inspection inspection;
    uint32_t record_count;
    struct contract_owner owner;
    size_t errors_max;
    unsigned sharers;     /* So many other checks share its fixed allowance of steps. */
    uint64_t catch_up;    /* The first catch-up that starts after the records have arrived. */
    bool has_fresh_terms; /* The inspection began after that catch-up. */
    struct list node;
    struct env_task task;
    struct session session;
};

static struct contract_terms *current_terms(struct contracts *c, const struct contract_owner *owner)
{
    return terms_cache_get(&c->terms, cluster_metadata(c->service->cluster), owner);
}

static void on_resume(struct env_task *task)
{
    struct check *check = container_of(task, struct check, task);
    check->hook.resume(check->hook.resume_data);
}

static int resume_soon(struct check *check)
{
    env_defer(check->contracts->service->env, &check->task, on_resume);
    return RECORD_CHECK_PENDING;
}

/* ---- rights ---- */

int contract_authorize(const struct session *session, const char *name, const char *part,
                       struct contract_choice before, struct contract_choice after, struct error *error)
{
    char former[CONTRACT_SUBJECT_SIZE], subject[CONTRACT_SUBJECT_SIZE];
    contract_subject(name, part, before.subject, former);
    contract_subject(name, part, after.subject, subject);
    const bool is_named = after.subject != NULL && after.subject[0] != '\0';
    const bool is_new =
        strcmp(former, subject) != 0 ? after.validates || is_named : after.validates && !before.validates;
    if (!is_new || authorize(session, ACL_READ, ACL_SCHEMA, subject) == 0)
        return 0;
    return error_set(error, ERR_SCHEMA_DENIED,
                     "user %s lacks the right to read the schema subject '%s', which the contract needs",
                     session->user, subject);
}

/* Returns NULL if the topic or queue has no owner. */
static const char *owner_of_contract(const struct check *check)
{
    const struct metadata *m = cluster_metadata(check->contracts->service->cluster);
    const struct queue_meta *q = metadata_queue_by_id(m, check->owner.queue_id);
    const struct topic_meta *topic = q == NULL ? metadata_topic_by_id(m, check->owner.topic_id) : NULL;
    return q != NULL ? q->user : topic != NULL ? topic->owner : NULL;
}

/* An owner who may read a subject shares it with the producers. Others can have a contract too: through an
 * administrator's policy, or because they have lost the right. */
static bool may_describe_schemas(const struct check *check, const struct contract_rule *rule)
{
    const char *owner = owner_of_contract(check);
    return rule->level == CONTRACT_NONE || owner == NULL ||
           authorize_permits(&check->session, ACL_READ, ACL_SCHEMA, rule->subject) ||
           authorize_permits_user(check->session.sessions, owner, NULL, "", ACL_READ, ACL_SCHEMA,
                                  rule->subject);
}

static void hide_schemas(struct check *check)
{
    struct inspection *in = &check->inspection;
    if (may_describe_schemas(check, &in->terms->rules[PART_KEY]) &&
        may_describe_schemas(check, &in->terms->rules[PART_VALUE]))
        return;
    for (struct record_error *e = in->errors; e < in->errors + in->error_count; e++) {
        free(e->message);
        e->message = memory_strdup("the message violates the contract; to see how, its sender or the owner "
                                   "needs the right to read the schema subject");
    }
}

/* ---- catching up ---- */

static bool has_caught_up(const struct check *check)
{
    return check->contracts->last_succeeded >= check->catch_up;
}

static void resume_waiting(struct contracts *c)
{
    for (struct list *node = list_first(&c->waiting), *next; node != &c->waiting; node = next) {
        struct check *check = LIST_ITEM(node, struct check, node);
        next = node->next;
        if (has_caught_up(check) || c->is_cut_off || c->is_stopping) {
            list_remove(node);
            resume_soon(check);
        }
    }
}

static void start_catch_up(struct contracts *c);

static void on_timer(struct env_timer *timer)
{
    struct contracts *c = container_of(timer, struct contracts, timer);
    c->is_cut_off = true;
    resume_waiting(c);
    start_catch_up(c);
}

static void restart_timer(struct contracts *c)
{
    env_timer_stop(c->service->env, &c->timer);
    env_timer_start(c->service->env, &c->timer, CATCH_UP_WAIT_MS * NS_PER_MS, on_timer);
}

static void on_caught_up(struct cluster_op *op)
{
    struct contracts *c = container_of(op, struct contracts, catch_up);
    if (c->is_stopping)
        return;
    c->is_catching_up = false;
    c->is_cut_off = op->status != 0;
    if (op->status == 0)
        c->last_succeeded = c->last_started;
    resume_waiting(c);
    if (c->is_cut_off)
        restart_timer(c);
    else if (list_empty(&c->waiting))
        env_timer_stop(c->service->env, &c->timer);
    else
        start_catch_up(c);
}

static void start_catch_up(struct contracts *c)
{
    if (c->is_catching_up)
        return;
    c->is_catching_up = true;
    c->last_started++;
    c->catch_up = (struct cluster_op){0};
    restart_timer(c);
    cluster_catch_up(c->service->cluster, &c->catch_up, on_caught_up);
}

/* ---- passes ---- */

static void start_inspection(struct check *check)
{
    inspection_close(&check->inspection);
    inspection_init(&check->inspection, current_terms(check->contracts, &check->owner), check->errors_max);
    check->inspection.steps_left /= 1 + check->sharers;
    check->has_fresh_terms = has_caught_up(check);
}

static bool begin_pass(struct record_check *hook, bool on_worker)
{
    struct check *check = container_of(hook, struct check, hook);
    struct contracts *c = check->contracts;
    hook->memory_bytes = 0;
    if (c->is_stopping)
        return true;
    if (check->inspection.terms == NULL)
        start_inspection(check);
    if (!inspection_wants_schemas(&check->inspection))
        return true;
    if (!on_worker)
        return false;
    while (!inspection_load(&check->inspection, c->service->schema_compiler,
                            cluster_metadata(c->service->cluster))) {
        terms_cache_clear(
            &c->terms); /* Restoring a snapshot replaces the schemas, even at the same version. */
        start_inspection(check);
    }
    hook->memory_bytes = check->inspection.compile_bytes;
    return true;
}

static void visit(struct record_visitor *visitor, uint32_t index, const struct record_fields *record)
{
    struct check *check = container_of(visitor, struct check, hook.visitor);
    const size_t job_bytes = decode_pool_large_bytes(check->contracts->service->env);
    check->record_count = index + 1;
    check->inspection.parsed_bytes_max = job_bytes - min_u64(check->hook.held_bytes, job_bytes);
    if (!atomic_load_explicit(&check->contracts->is_stopping, memory_order_relaxed))
        inspection_visit(&check->inspection, index, record);
}

static bool has_outdated_terms(struct check *check)
{
    struct contract_terms *current = current_terms(check->contracts, &check->owner);
    bool is_outdated = !contract_terms_equal(current, check->inspection.terms);
    contract_terms_unref(current);
    return is_outdated;
}

/* Gives each error its final status, and returns that of the whole check. */
static int conclude(struct check *check)
{
    int status = ERR_NOT_ENOUGH_REPLICAS;
    hide_schemas(check);
    for (size_t i = 0; i < check->inspection.error_count; i++) {
        struct record_error *error = &check->inspection.errors[i];
        if (error->status == VIOLATION_PROVISIONAL && !has_caught_up(check))
            error->status = ERR_NOT_ENOUGH_REPLICAS;
        else
            status = error->status = ERR_CONTRACT_VIOLATED;
    }
    return status;
}

static int end_pass(struct record_check *hook)
{
    struct check *check = container_of(hook, struct check, hook);
    struct contracts *c = check->contracts;
    if (c->is_stopping)
        return ERR_SHUTTING_DOWN;
    inspection_end_pass(&check->inspection);
    if (inspection_wants_schemas(&check->inspection))
        return resume_soon(check);
    if (check->inspection.error_count == 0)
        return 0;
    if (!has_caught_up(check) && !c->is_cut_off) {
        list_push(&c->waiting, &check->node);
        start_catch_up(c);
        return RECORD_CHECK_PENDING;
    }
    if (has_caught_up(check) && !check->has_fresh_terms && has_outdated_terms(check)) {
        start_inspection(check);
        return resume_soon(check);
    }
    return conclude(check);
}

static void init_check(struct check *check, const struct session *session, const struct contract_owner *owner,
                       size_t errors_max)
{
    struct service *s = session->service;
    *check = (struct check){
        .hook = {.begin = begin_pass, .visitor = {visit}, .end = end_pass},
        .contracts = s->contracts,
        .owner = *owner,
        .errors_max = errors_max,
        .catch_up = env_sabotaged(s->env, SABOTAGE_STALE_CONTRACT) ? 0 : s->contracts->last_started + 1,
        .session = *session};
}

/* The log line is the only explanation that a producer without acknowledgements gets. */
static void report_rejection(const struct check *check, uint32_t records, const char *message)
{
    struct contracts *c = check->contracts;
    const struct session *session = &check->session;
    char name[LOGGED_TEXT_SIZE], user[LOGGED_TEXT_SIZE], reason[LOGGED_TEXT_SIZE];
    c->rejected += records;
    LOG_LIMITED(&c->log, env_now_ms(c->service->env), session->peer, c->service->logger, LOG_INFO,
                "a message violates its contract", "%s=%s peer=%s user=%s detail=%s",
                check->owner.queue_id != 0 ? "queue" : "topic",
                logger_quote(name, sizeof name, check->inspection.terms->owner_name), session->peer,
                logger_quote(user, sizeof user, session->user), logger_quote(reason, sizeof reason, message));
}

/* ---- batches ---- */

struct record_check *contract_batch_create(const struct session *session,
                                           const uint8_t topic_id[TOPIC_ID_SIZE])
{
    struct contract_owner owner = {0};
    memcpy(owner.topic_id, topic_id, TOPIC_ID_SIZE);
    struct check *check = memory_alloc(sizeof *check);
    init_check(check, session, &owner, RECORD_ERRORS_MAX);
    return &check->hook;
}

static void drop_undecided_errors(struct inspection *in)
{
    size_t kept = 0;
    for (size_t i = 0; i < in->error_count; i++) {
        if (in->errors[i].status == ERR_CONTRACT_VIOLATED)
            in->errors[kept++] = in->errors[i];
        else
            free(in->errors[i].message);
    }
    in->error_count = kept;
}

const char *contract_batch_report(struct record_check *hook, int status, const struct record_error **errors,
                                  size_t *error_count)
{
    struct check *check = container_of(hook, struct check, hook);
    struct inspection *in = &check->inspection;
    check->contracts->checked += check->record_count;
    if (status != ERR_CONTRACT_VIOLATED)
        return status == ERR_NOT_ENOUGH_REPLICAS && in->error_count > 0 ? cut_off_text : NULL;
    drop_undecided_errors(in);
    report_rejection(check, check->record_count, in->errors[0].message);
    *errors = in->errors;
    *error_count = in->error_count;
    return in->errors[0].message;
}

void contract_batch_destroy(struct record_check *hook)
{
    struct check *check = container_of(hook, struct check, hook);
    inspection_close(&check->inspection);
    free(check);
}

/* ---- single messages ---- */

bool contract_accepts_now(struct service *s, const struct contract_item *item)
{
    struct contract_terms *terms = current_terms(s->contracts, &item->owner);
    bool accepts = contract_rule_accepts_now(&terms->rules[PART_KEY], item->key, item->key_size) &&
                   contract_rule_accepts_now(&terms->rules[PART_VALUE], item->value, item->value_size);
    contract_terms_unref(terms);
    s->contracts->checked += accepts;
    return accepts;
}

struct call {
    struct contracts *contracts;
    struct item_group *groups; /* By owner. */
    size_t unfinished;
    struct env_task task;
    void (*cb)(void *data);
    void *data;
};

struct item_group {
    struct check check;
    struct call *call;
    struct contract_item **items;
    uint32_t count, capacity;
    struct list node;
    struct decode_job job;
    UT_hash_handle hh;
};

static void complete_call(struct env_task *task)
{
    struct call *call = container_of(task, struct call, task);
    struct contracts *c = call->contracts;
    call->cb(call->data);
    while (call->groups != NULL) {
        struct item_group *group = call->groups;
        HASH_DEL(call->groups, group);
        inspection_close(&group->check.inspection);
        free(group->items);
        free(group);
    }
    free(call);
    if (--c->calls == 0 && c->is_stopping)
        c->stopped(c->stopped_data);
}

static void release_call(struct call *call)
{
    if (--call->unfinished == 0)
        env_defer(call->contracts->service->env, &call->task, complete_call);
}

static void report_items(struct item_group *group)
{
    const struct inspection *in = &group->check.inspection;
    group->check.contracts->checked += group->count;
    for (size_t i = 0; i < in->error_count; i++) {
        struct contract_item *item = group->items[in->errors[i].index];
        item->status = in->errors[i].status;
        item->message = item->status == ERR_CONTRACT_VIOLATED ? in->errors[i].message : cut_off_text;
        if (item->status == ERR_CONTRACT_VIOLATED)
            report_rejection(&group->check, 1, item->message);
    }
}

static void end_group_pass(struct item_group *group)
{
    int status = end_pass(&group->check.hook);
    if (status == RECORD_CHECK_PENDING)
        return;
    bool is_stopped = status == ERR_SHUTTING_DOWN;
    for (uint32_t i = 0; i < group->count; i++) {
        group->items[i]->status = is_stopped ? status : 0;
        group->items[i]->message = is_stopped ? error_text(status) : "";
    }
    if (!is_stopped)
        report_items(group);
    release_call(group->call);
}

static void visit_items(struct item_group *group)
{
    for (uint32_t i = 0; i < group->count; i++) {
        const struct contract_item *item = group->items[i];
        const struct record_fields record = {.key = item->key,
                                             .key_size = item->key_size,
                                             .value = item->value,
                                             .value_size = item->value_size};
        visit(&group->check.hook.visitor, i, &record);
    }
}

static void run_job(struct decode_job *job)
{
    struct item_group *group = container_of(job, struct item_group, job);
    job->needs_more = group->check.hook.memory_bytes > job->max_bytes;
    for (uint32_t i = 0; i < group->count && !job->needs_more; i++) {
        const struct contract_item *item = group->items[i];
        job->needs_more = json_text_exceeds(item->key, item->key_size, job->max_bytes) ||
                          json_text_exceeds(item->value, item->value_size, job->max_bytes);
    }
    if (!job->needs_more)
        visit_items(group);
}

static void on_job_done(struct decode_job *job);

static bool owner_has_job(struct contracts *c, const struct contract_owner *owner)
{
    for (struct list *node = list_first(&c->running); node != &c->running; node = node->next)
        if (memcmp(&LIST_ITEM(node, struct item_group, node)->check.owner, owner, sizeof *owner) == 0)
            return true;
    return false;
}

static bool user_has_job(struct contracts *c, const char *user)
{
    for (struct list *node = list_first(&c->running); node != &c->running; node = node->next)
        if (strcmp(LIST_ITEM(node, struct item_group, node)->check.session.account, user) == 0)
            return true;
    return false;
}

/* Returns the group to start, or NULL. A job can take seconds, so the last one is for an owner that has none.
 */
static struct item_group *next_runnable(struct contracts *c)
{
    if (c->jobs > JOBS_MAX)
        return NULL;
    for (struct list *node = list_first(&c->runnable); node != &c->runnable; node = node->next) {
        struct item_group *group = LIST_ITEM(node, struct item_group, node);
        if (c->jobs < JOBS_MAX - 1 || !user_has_job(c, group->check.session.account) ||
            (c->jobs < JOBS_MAX && !owner_has_job(c, &group->check.owner)))
            return group;
    }
    return NULL;
}

static void start_jobs(struct contracts *c)
{
    for (struct item_group *group; (group = next_runnable(c)) != NULL;) {
        list_remove(&group->node);
        list_push(&c->running, &group->node);
        c->jobs++;
        begin_pass(&group->check.hook, true);
        decode_job_start(c->service->env, &group->job, turn_owner_of(group->check.session.account), run_job,
                         on_job_done);
    }
}

static void on_job_done(struct decode_job *job)
{
    struct item_group *group = container_of(job, struct item_group, job);
    struct contracts *c = group->check.contracts;
    list_remove(&group->node);
    c->jobs--;
    end_group_pass(group);
    start_jobs(c);
}

static void start_group_pass(void *data)
{
    struct item_group *group = data;
    if (begin_pass(&group->check.hook, false)) {
        visit_items(group);
        end_group_pass(group);
    } else {
        list_push(&group->check.contracts->runnable, &group->node);
        start_jobs(group->check.contracts);
    }
}

static void add_item(struct call *call, const struct session *session, struct contract_item *item)
{
    struct item_group *group;
    HASH_FIND(hh, call->groups, &item->owner, sizeof item->owner, group);
    if (group == NULL) {
        group = memory_zalloc(sizeof *group);
        init_check(&group->check, session, &item->owner, SIZE_MAX);
        group->check.hook.resume = start_group_pass;
        group->check.hook.resume_data = group;
        group->call = call;
        call->unfinished++;
        HASH_ADD(hh, call->groups, check.owner, sizeof item->owner, group);
    }
    if (group->count == group->capacity) {
        group->capacity = 2 * group->capacity + 1;
        group->items = memory_realloc(group->items, group->capacity * sizeof *group->items);
    }
    group->items[group->count++] = item;
}

static uint64_t user_of_contract(const struct check *check)
{
    return user_tag(
        metadata_account(cluster_metadata(check->contracts->service->cluster), owner_of_contract(check)));
}

/* A subscriber with many queues would otherwise delay each publish by that many allowances. */
static void share_allowances(struct call *call)
{
    struct id_map firsts = {0};
    for (struct item_group *group = call->groups; group != NULL; group = group->hh.next) {
        uint64_t user = user_of_contract(&group->check);
        struct check *first = id_map_find(&firsts, user);
        if (first != NULL)
            first->sharers++;
        else
            id_map_add(&firsts, user, &group->check);
    }
    for (struct item_group *group = call->groups; group != NULL; group = group->hh.next)
        group->check.sharers =
            ((struct check *)id_map_find(&firsts, user_of_contract(&group->check)))->sharers;
    id_map_close(&firsts);
}

void contract_check(const struct session *session, struct contract_item *items, size_t count,
                    void (*cb)(void *data), void *data)
{
    struct contracts *c = session->service->contracts;
    ASSERT(!c->is_stopping || c->calls > 0);
    struct call *call = memory_alloc(sizeof *call);
    *call = (struct call){.contracts = c, .unfinished = 1, .cb = cb, .data = data};
    c->calls++;
    for (size_t i = 0; i < count; i++)
        add_item(call, session, &items[i]);
    if (HASH_COUNT(call->groups) > 1)
        share_allowances(call);
    for (struct item_group *group = call->groups; group != NULL; group = group->hh.next)
        start_group_pass(group);
    release_call(call);
}

/* ---- life cycle ---- */

struct contracts *contracts_create(struct service *s)
{
    struct contracts *c = memory_zalloc(sizeof *c);
    c->service = s;
    list_init(&c->waiting);
    list_init(&c->runnable);
    list_init(&c->running);
    metrics_add_counter(s->metrics, &c->checked_metric, "flotilla_contract_checked_total",
                        "Messages that were checked against a contract.", "", &c->checked);
    metrics_add_counter(s->metrics, &c->rejected_metric, "flotilla_contract_rejected_total",
                        "Messages rejected because they or their batch violated a contract.", "",
                        &c->rejected);
    return c;
}

void contracts_stop(struct contracts *c, void (*stopped)(void *data), void *data)
{
    c->is_stopping = true;
    c->stopped = stopped;
    c->stopped_data = data;
    env_timer_stop(c->service->env, &c->timer);
    resume_waiting(c);
    if (c->calls == 0)
        stopped(data);
}

void contracts_destroy(struct contracts *c)
{
    ASSERT(c->calls == 0 && list_empty(&c->waiting));
    terms_cache_clear(&c->terms);
    metrics_remove(&c->checked_metric);
    metrics_remove(&c->rejected_metric);
    free(c);
}
