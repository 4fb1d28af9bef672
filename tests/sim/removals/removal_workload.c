/* A *trial* is the life of one queue under one rule, and one trial of each rule runs at a time. Its clients
 * call the service of random nodes, as a frontend does. A message's body is its number in one byte. */
#include "tests/sim/removals/removal_workload.h"
#include "node/service/admin/admin.h"
#include "node/service/queues/consume/leases.h"
#include "node/service/queues/definitions/definitions.h"
#include "node/service/queues/inspect/inspect.h"
#include "node/service/queues/transactions/queue_transaction.h"
#include "proto/util/units.h"
#include "tests/sim/queues/sessions.h"
#include "tests/sim/removals/removal_history.h"
#include <inttypes.h>
#include <stdio.h>

enum { STEPS_PER_ACTION = 8, TIMEOUT_MS = 5000, TRIAL_MAX_MS = 4000, TRIAL_GAP_MS = 500 };
enum role { OPERATOR, PUBLISHER, TRANSACTOR, WORKER, USER, SECOND_USER, ROLES };
enum usage { BY_CONSUMERS, BY_LEASES, BY_SHORT_POLLS, BY_LONG_POLLS, USAGES };

static const struct {
    const char *name, *counter;
} rules[RULES] = {{"if-empty", "queues_deleted_if_empty"},
                  {"if-unused", "queues_deleted_if_unused"},
                  {"purge", "purges_audited"},
                  {"expires", "queues_expired"},
                  {"auto-delete", "queues_auto_deleted"}};

struct client {
    struct trial *trial;
    struct sim_node *node; /* NULL if the client is not connected. Only a user stays beyond one call. */
    unsigned incarnation;
    struct session session;
    uint64_t started_ns;
    bool is_too_late; /* It has connected after the last consumer of an auto-delete queue had left. */
    bool is_served, is_polling, is_leaving; /* Of a user. */
    unsigned first, end;                    /* The numbers of the messages that it is sending. */

    struct admin_req admin;
    struct definition_req definition;
    struct inspect_req inspection;
    struct lease_receive receive;
    struct source_req close;
    struct receiver *receiver;
    struct publisher *publisher;
    struct queue_transaction *transaction;
};

struct trial {
    struct removal_workload *workload;
    struct removal_history history;
    struct client clients[ROLES];
    enum usage usage;
    unsigned partitions;
    bool
        deletes_topic; /* The queue is attached to a topic of its name, which the operator deletes instead. */
    bool has_topic;
    struct queue_declaration declaration;
    struct queue_setting settings[3];
    char texts[2][24];
    uint64_t queue_id; /* 0 until the declaration has succeeded. */
    uint64_t started_ns, end_ns;
    int leased; /* The number of the message that the worker holds, or -1. */
    struct message_ref lease;
    struct scan_cursor cursor;
    bool is_audited;
    bool is_discarded; /* The operator has asked for an unconditional deletion. */
};

struct removal_workload {
    struct sim_cluster *cluster;
    struct history *history;
    struct trial trials[RULES];
    unsigned trial_count;
    bool uses_transactions, has_frozen, has_ended;
};

static unsigned draw(const struct trial *t, unsigned limit)
{
    return (unsigned)sim_random(t->workload->cluster->sim, limit);
}

static uint64_t now_ns(const struct trial *t)
{
    return sim_now_ns(t->workload->cluster->sim);
}

static bool is_over(const struct trial *t)
{
    return now_ns(t) >= t->end_ns || t->workload->has_ended || t->history.deleted_ns != 0;
}

static bool is_deleted(const struct trial *t)
{
    if (t->history.deleted_ns != 0)
        return true;
    const struct metadata *m = cluster_newest_metadata(t->workload->cluster);
    return m != NULL && metadata_queue_was_deleted(m, t->queue_id);
}

/* Also asks the node that has just responded, which is_deleted skips while it is stopping. */
static bool is_deleted_at_response(const struct client *c)
{
    return is_deleted(c->trial) ||
           metadata_queue_was_deleted(cluster_metadata(c->session.service->cluster), c->trial->queue_id);
}

static bool is_connected(const struct client *c)
{
    return c->node != NULL && c->node->node != NULL && c->node->incarnation == c->incarnation;
}

/* Returns true if the user has been served and means to go on. A frozen or isolated node is no excuse. */
static bool is_steady(const struct client *c)
{
    return is_connected(c) && c->is_served && !c->is_leaving && !c->node->stopping && !c->node->failed &&
           !c->node->first_core->is_retired;
}

static bool has_clients(const struct trial *t)
{
    for (const struct client *c = t->clients; c < t->clients + ROLES; c++)
        if (is_connected(c))
            return true;
    return false;
}

/* Returns false if the client is busy, or its random node is down. */
static bool connect_client(struct trial *t, struct client *c)
{
    struct sim_cluster *cluster = t->workload->cluster;
    struct sim_node *n = cluster_draw_core(&cluster->nodes[draw(t, cluster->count)]);
    struct session session;
    if (is_connected(c) || !sessions_open(n, &session))
        return false;
    *c = (struct client){t,
                         n,
                         n->incarnation,
                         session,
                         now_ns(t),
                         removal_history_is_abandoned(&t->history),
                         .admin = {.data = c, .timeout_ms = TIMEOUT_MS},
                         .inspection = {.data = c, .timeout_ms = TIMEOUT_MS}};
    return true;
}

static void note_use(struct client *c)
{
    struct removal_history *h = &c->trial->history;
    c->is_served = true;
    if (c->started_ns > h->used_ns)
        h->used_ns = c->started_ns;
    if (c->is_too_late)
        history_fail(h->history, "node %u has revived queue %s after its last consumer", c->node->id,
                     h->queue);
}

/* ---- sending ---- */

static void on_published(void *data, const struct publish_result *result)
{
    struct client *c = data;
    if (result->status == 0 && result->offset >= 0)
        c->trial->history.messages[c->first].stored_ns = now_ns(c->trial);
    publisher_destroy(c->publisher);
    c->node = NULL;
}

static void on_writable(void *data)
{
    (void)data;
}

/* A commit has no offsets, and also succeeds if it follows the deletion. */
static void on_committed(void *data, int status, const char *message)
{
    struct client *c = data;
    (void)message;
    for (unsigned i = c->first; status == 0 && !is_deleted_at_response(c) && i < c->end; i++)
        c->trial->history.messages[i].stored_ns = now_ns(c->trial);
    queue_transaction_destroy(c->transaction);
    c->node = NULL;
}

/* Several messages have different keys, and are sent in a transaction. */
static void send_messages(struct trial *t, struct client *c, unsigned count)
{
    struct removal_history *h = &t->history;
    if (is_over(t) || h->sent + count > TRIAL_MESSAGES_MAX || !connect_client(t, c))
        return;
    const struct publisher_options plain = {VHOST_DEFAULT, TIMEOUT_MS, .data = c, .completed = on_published,
                                            .writable = on_writable};
    const struct queue_transaction_options atomic = {VHOST_DEFAULT, c, .committed = on_committed};
    if (count == 1)
        c->publisher = publisher_create(&c->session, &plain);
    else
        c->transaction = queue_transaction_create(&c->session, &atomic);
    for (c->first = h->sent, c->end = c->first + count; h->sent < c->end; h->sent++) {
        const unsigned char number = (unsigned char)h->sent;
        struct publication publication = {
            "", h->queue, .record = {.key = &number, .key_size = 1, .value = &number, .value_size = 1},
            .delay_ms = draw(t, 4) == 0 ? 100 : 0, .is_mandatory = true};
        if (t->deletes_topic && count == 1 && publication.delay_ms == 0) { /* The others go to the inbox. */
            publication.topic.name = h->queue;
            publication.topic.partition = PUBLISH_ANY_PARTITION;
        }
        h->messages[number].sent_ns = now_ns(t);
        if (count == 1)
            publisher_send(c->publisher, &publication);
        else
            (void)queue_transaction_send(c->transaction, &publication); /* An error fails the commit. */
    }
    if (count > 1)
        queue_transaction_commit(c->transaction);
}

/* A queue that is nearly always empty lets the deletion race with each state of a message. */
static bool wants_message(const struct trial *t)
{
    const struct removal_history *h = &t->history;
    if (h->rule == RULE_PURGE)
        return draw(t, 4) == 0;
    for (unsigned i = 0; i < h->sent; i++)
        if (h->messages[i].stored_ns != 0 && !h->messages[i].is_acknowledged)
            return false;
    return t->usage == BY_LEASES;
}

/* ---- detached leases ---- */

static bool on_leased(void *data, const struct delivery *d)
{
    struct trial *t = ((struct client *)data)->trial;
    t->leased = d->record.value[0];
    t->lease = d->ref;
    t->history.messages[t->leased].leased_ns = now_ns(t);
    return true;
}

static void on_polled(void *data, int status)
{
    struct client *c = data;
    c->is_polling = false;
    if (status == 0)
        note_use(c);
    if (c == &c->trial->clients[WORKER])
        c->node = NULL;
}

static void start_poll(struct trial *t, struct client *c, uint64_t wait_ms)
{
    c->started_ns = now_ns(t);
    c->receive = (struct lease_receive){
        t->queue_id, 1, SIZE_MAX, wait_ms, LEASE_MAX_MS, .data = c, .deliver = on_leased, .done = on_polled};
    c->is_polling = lease_receive(&c->session, &c->receive) == 0;
    if (!c->is_polling)
        c->node = NULL;
}

/* Only `if-empty` needs a quick worker. For the other rules, it holds its first message. */
static void step_worker(struct trial *t, struct client *c)
{
    enum trial_rule rule = t->history.rule;
    bool receives = t->leased < 0 && !is_over(t);
    bool settles = t->leased >= 0 && rule != RULE_PURGE && (rule == RULE_IF_EMPTY || is_over(t));
    if (!(receives || settles) || !connect_client(t, c))
        return;
    if (receives) {
        start_poll(t, c, 0);
        return;
    }
    const struct lease_settlement done = {{t->queue_id, t->lease}, .outcome = OUTCOME_DONE};
    if (lease_settle(&c->session, &done, NULL, NULL) == 0) {
        t->history.messages[t->leased].is_acknowledged = true;
        t->leased = -1;
    }
    c->node = NULL;
}

static void step_poller(struct trial *t, struct client *c)
{
    if (is_connected(c) ? !cluster_node_is_up(c->node) : is_over(t) || !connect_client(t, c))
        return;
    if (is_over(t)) {
        if (c->is_polling)
            lease_receive_stop(&c->receive);
        c->node = NULL;
    } else if (!c->is_polling) {
        start_poll(t, c, t->usage == BY_LONG_POLLS && c->is_served ? TRIAL_MAX_MS : 0);
    }
}

/* ---- consumers ---- */

static void on_opened(void *data)
{
    struct client *c = data;
    c->trial->history.consumers_opened++;
    note_use(c);
}

static void on_ended(void *data, int status, const char *message)
{
    struct client *c = data;
    const struct removal_history *h = &c->trial->history;
    if (status == ERR_UNKNOWN_QUEUE && is_steady(c))
        history_fail(h->history, "queue %s has ended under its consumer at node %u: %s", h->queue,
                     c->node->id, message);
    receiver_close(c->receiver, NULL, NULL);
    c->node = NULL;
}

static void on_closed(struct source_req *req, int status)
{
    struct client *c = container_of(req, struct client, close);
    c->trial->history.consumers_closed += status == 0 && c->is_served;
    c->node = NULL;
}

static void step_consumer(struct trial *t, struct client *c)
{
    enum { ACTIONS_PER_STAY = 60 };
    if (is_connected(c)) {
        if (c->is_leaving || !cluster_node_is_up(c->node) || (!is_over(t) && draw(t, ACTIONS_PER_STAY) != 0))
            return;
        c->is_leaving = true;
        receiver_close(c->receiver, &c->close, on_closed);
    } else if (!is_over(t) && (c == &t->clients[USER] || draw(t, ACTIONS_PER_STAY) == 0) &&
               connect_client(t, c)) {
        const struct receiver_options options = {t->queue_id,
                                                 .has_partition = draw(t, 2) == 0,
                                                 .partition = draw(t, t->partitions),
                                                 .is_consumer = true,
                                                 .data = c,
                                                 .opened = on_opened,
                                                 .ended = on_ended};
        t->history.consumers_started += !c->is_too_late;
        c->receiver = receiver_open(&c->session, &options);
    }
}

/* ---- the operator ---- */

static void on_declared(struct definition_req *req, int status)
{
    struct client *c = container_of(req, struct client, definition);
    if (status == 0) {
        c->trial->queue_id = req->queue_id;
        c->trial->end_ns = now_ns(c->trial) + draw(c->trial, TRIAL_MAX_MS) * NS_PER_MS;
    }
    c->node = NULL;
}

static void on_topic_created(struct admin_req *req, int status)
{
    struct client *c = req->data;
    c->trial->has_topic = status == 0 || status == ERR_TOPIC_EXISTS;
    c->node = NULL;
}

static void declare(struct trial *t, struct client *c)
{
    if (t->deletes_topic && !t->has_topic) {
        admin_create_topic(&c->session, &c->admin,
                           &(struct topic_spec){t->history.queue, .partitions = t->partitions},
                           on_topic_created);
        return;
    }
    snprintf(t->texts[0], sizeof t->texts[0], "%u", t->partitions);
    snprintf(t->texts[1], sizeof t->texts[1], "%" PRIu64 "ms", t->history.expires_ms);
    t->settings[0] = t->deletes_topic ? (struct queue_setting){"topic", t->history.queue}
                                      : (struct queue_setting){"partitions", t->texts[0]};
    t->settings[1] =
        (struct queue_setting){"expires", t->history.rule == RULE_EXPIRES ? t->texts[1] : "none"};
    t->settings[2] =
        (struct queue_setting){"auto-delete", t->history.rule == RULE_AUTO_DELETE ? "true" : "false"};
    t->declaration =
        (struct queue_declaration){VHOST_DEFAULT, t->history.queue, t->settings, .setting_count = 3};
    queue_declare(&c->session, &c->definition, &t->declaration, on_declared);
}

static void on_redeclared(struct inspect_req *req, int status)
{
    struct client *c = req->data;
    if (status == 0)
        note_use(c);
    c->node = NULL;
}

static void on_deleted(struct inspect_req *req, int status)
{
    struct client *c = req->data;
    struct trial *t = c->trial;
    if (status == 0 && !is_deleted_at_response(c))
        history_fail(t->history.history, "queue %s has survived its confirmed deletion", t->history.queue);
    counters_add(t->workload->cluster->counters, "conditional_deletions_rejected",
                 status == ERR_IN_USE || status == ERR_QUEUE_NOT_EMPTY);
    c->node = NULL;
}

static void on_topic_deleted(struct admin_req *req, int status)
{
    struct client *c = req->data;
    counters_add(c->trial->workload->cluster->counters, "topics_deleted_if_empty",
                 status == 0 && req->conditions != 0);
    on_deleted(&c->inspection, status);
}

static void start_deletion(struct trial *t, struct client *c, unsigned conditions)
{
    c->admin.conditions = conditions != 0 ? IF_QUEUES_EMPTY : 0;
    if (t->deletes_topic)
        admin_delete_topic(&c->session, &c->admin, t->history.queue, on_topic_deleted);
    else
        queue_delete_under(&c->session, &c->inspection, t->queue_id, conditions, on_deleted);
}

static void on_purged(struct inspect_req *req, int status)
{
    struct client *c = req->data;
    c->trial->history.purged_ns = status == 0 ? now_ns(c->trial) : 0;
    c->node = NULL;
}

static void on_listed(struct inspect_req *req, const struct scanned_message *m)
{
    ((struct client *)req->data)->trial->history.messages[m->record.value[0]].is_listed = true;
}

static void on_scanned(struct inspect_req *req, int status)
{
    struct client *c = req->data;
    struct trial *t = c->trial;
    c->node = NULL;
    if (status != 0)
        return;
    t->cursor = req->cursor;
    t->is_audited = req->is_complete;
    if (t->is_audited)
        removal_history_check_purge(&t->history);
    counters_add(t->workload->cluster->counters, rules[RULE_PURGE].counter, t->is_audited);
}

/* Audits the purge, and then deletes a queue that its rule has left. */
static void conclude(struct trial *t, struct client *c)
{
    if (has_clients(t) || removal_history_expects_deletion(&t->history) || !connect_client(t, c))
        return;
    if (t->history.purge_started_ns != 0 && !t->is_audited) {
        queue_scan(&c->session, &c->inspection, t->queue_id,
                   &(struct scan){SCAN_LIST, t->cursor, .each = on_listed}, on_scanned);
    } else {
        t->is_discarded = true;
        start_deletion(t, c, 0);
    }
}

static void step_operator(struct trial *t, struct client *c)
{
    struct removal_history *h = &t->history;
    if (removal_history_is_abandoned(h)) {
        if (connect_client(t, c))
            queue_redeclare(&c->session, &c->inspection, t->queue_id, true, on_redeclared);
    } else if (is_over(t)) {
        conclude(t, c);
    } else if (h->rule == RULE_IF_EMPTY || h->rule == RULE_IF_UNUSED) {
        if (h->used_ns != 0 && connect_client(t, c))
            start_deletion(t, c, h->rule == RULE_IF_UNUSED ? IF_UNUSED : IF_EMPTY);
    } else if (h->rule == RULE_PURGE && h->purge_started_ns == 0 && t->leased >= 0 && draw(t, 20) == 0 &&
               connect_client(t, c)) {
        h->purge_started_ns = now_ns(t);
        queue_purge(&c->session, &c->inspection, t->queue_id, on_purged);
    }
}

/* ---- trials ---- */

static void judge(struct trial *t)
{
    struct removal_history *h = &t->history;
    if (t->queue_id == 0 || !is_deleted(t))
        return;
    if (h->deleted_ns == 0) {
        h->deleted_ns = now_ns(t);
        counters_add(t->workload->cluster->counters, rules[h->rule].counter, !t->is_discarded);
    }
    const char *user = t->usage == BY_CONSUMERS ? "a consumer" : "a client that kept polling";
    if (!t->is_discarded)
        removal_history_check_deletion(
            h, is_steady(&t->clients[USER]) || is_steady(&t->clients[SECOND_USER]) ? user : NULL);
}

static void step_client(struct trial *t, enum role role)
{
    struct client *c = &t->clients[role];
    bool has_transactions = t->workload->uses_transactions && t->history.rule == RULE_IF_EMPTY;
    if (role == OPERATOR && t->history.deleted_ns == 0)
        step_operator(t, c);
    else if ((role == PUBLISHER || (role == TRANSACTOR && has_transactions)) && wants_message(t))
        send_messages(t, c, role == PUBLISHER ? 1 : 2);
    else if (role == WORKER && t->usage == BY_LEASES && t->history.deleted_ns == 0)
        step_worker(t, c);
    else if (role >= USER && t->usage == BY_CONSUMERS)
        step_consumer(t, c);
    else if (role == USER && t->usage != BY_LEASES)
        step_poller(t, c);
}

static void begin_trial(struct removal_workload *w, enum trial_rule rule)
{
    struct trial *t = &w->trials[rule];
    *t = (struct trial){w, {w->history, .rule = rule}, .leased = -1};
    t->deletes_topic = rule == RULE_IF_EMPTY && draw(t, 2) == 0;
    snprintf(t->history.queue, sizeof t->history.queue, "%s-%u",
             t->deletes_topic ? "attached" : rules[rule].name, ++w->trial_count);
    t->started_ns = now_ns(t);
    t->partitions = 1 + draw(t, 3);
    t->history.expires_ms = 1000 + draw(t, 500);
    t->usage = rule == RULE_EXPIRES                                                      ? draw(t, USAGES)
               : rule == RULE_AUTO_DELETE || (rule == RULE_IF_UNUSED && draw(t, 4) != 0) ? BY_CONSUMERS
                                                                                         : BY_LEASES;
}

static bool is_finished(const struct trial *t)
{
    return !has_clients(t) && (t->queue_id != 0 ? t->history.deleted_ns != 0 : t->workload->has_ended);
}

static void step_trial(struct removal_workload *w, struct trial *t)
{
    judge(t);
    if (is_finished(t)) {
        if (!w->has_ended && now_ns(t) - t->started_ns >= TRIAL_GAP_MS * NS_PER_MS)
            begin_trial(w, t->history.rule);
    } else if (t->queue_id == 0) {
        if (draw(t, STEPS_PER_ACTION) == 0 && connect_client(t, &t->clients[OPERATOR]))
            declare(t, &t->clients[OPERATOR]);
    } else {
        for (enum role role = 0; role < ROLES; role++)
            if (draw(t, STEPS_PER_ACTION) == 0)
                step_client(t, role);
    }
}

/* ---- the interface ---- */

struct removal_workload *removal_workload_create(struct sim_cluster *cluster, struct history *history,
                                                 bool uses_transactions)
{
    struct removal_workload *w = memory_zalloc(sizeof *w);
    w->cluster = cluster;
    w->history = history;
    w->uses_transactions = uses_transactions;
    for (enum trial_rule rule = 0; rule < RULES; rule++)
        begin_trial(w, rule);
    return w;
}

void removal_workload_step(struct removal_workload *w)
{
    for (enum trial_rule rule = 0; w != NULL && rule < RULES; rule++)
        step_trial(w, &w->trials[rule]);
}

void removal_workload_inject(struct removal_workload *w, struct nemesis *n)
{
    if (w == NULL || w->has_frozen || n->targeted.node != NULL || n->scenario.next_ns != 0 ||
        (n->faults & FAULT_BIT(FAULT_FREEZE)) == 0)
        return;
    const struct trial *t = &w->trials[RULE_EXPIRES];
    const struct client *c = &t->clients[USER];
    if (t->usage != BY_SHORT_POLLS || !is_steady(c) || !cluster_node_is_up(c->node->first_core))
        return;
    w->has_frozen = true;
    cluster_freeze(c->node->first_core);
    n->next_ns = now_ns(t) + 2 * t->history.expires_ms * NS_PER_MS;
    counters_add(w->cluster->counters, "pollers_frozen", 1);
}

void removal_workload_end(struct removal_workload *w)
{
    if (w != NULL)
        w->has_ended = true;
}

bool removal_workload_is_settled(const struct removal_workload *w, char *why, size_t why_size)
{
    for (enum trial_rule rule = 0; w != NULL && rule < RULES; rule++) {
        const struct removal_history *h = &w->trials[rule].history;
        if (!is_finished(&w->trials[rule])) {
            snprintf(why, why_size, "queue %s %s", h->queue,
                     h->deleted_ns == 0 ? "has not been deleted" : "is deleted, but a client still waits");
            return false;
        }
    }
    return true;
}
