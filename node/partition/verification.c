/* Verifies a producer's claim before its transaction opens in the partition (see verification.h). */
#include "node/cluster/role/role.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/partition/internal.h"
#include "node/partition/producers/own_id.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum {
    /* One producer's held batches may use at most 1/PRODUCER_SHARE of the node's limit. */
    PRODUCER_SHARE = 4,
};

struct held_batch {
    struct list node;
    struct produce_req *req;
    struct slice batch;
    struct batch_header header;
};

struct verification {
    struct transaction_question question;
    struct broker *broker;
    struct partition *partition; /* NULL once the waiters have been failed. */
    uint64_t term;
    bool is_outdated;    /* A marker may have ended the transaction since the question. */
    bool has_response;   /* `task` is scheduled. */
    struct list batches; /* The held_batches, in arrival order. */
    struct list joins;   /* The transaction_join_reqs, in arrival order. */
    unsigned waiters;
    struct fair_hold share;
    size_t held_bytes;
    int status;
    struct env_task task;
    UT_hash_handle hh;
    char transactional_id[];
};

void broker_set_verifier(struct broker *b, void (*verify)(void *data, struct transaction_question *question),
                         void *data)
{
    b->verifier.verify = verify;
    b->verifier.data = data;
}

static struct verification *find(const struct partition *p, int64_t producer_id)
{
    struct verification *v;
    HASH_FIND(hh, p->verifications.by_producer, &producer_id, sizeof producer_id, v);
    return v;
}

bool verification_is_pending(const struct partition *p, int64_t producer_id)
{
    return find(p, producer_id) != NULL;
}

/* ---- the rules ---- */

bool verification_predates_restore(const struct partition *p, int64_t producer_id)
{
    return producer_serial(producer_id) < cluster_restored_producer_id(p->broker->cluster);
}

/* Returns 0 if the producer may write transactional batches in this epoch, VERIFICATION_NEEDED, or an
 * error. */
static int check_claim(const struct partition *p, int64_t producer_id, int16_t epoch)
{
    struct producer_position at = producer_table_position(p->producers, producer_id);
    bool is_open = at.first_offset >= 0;
    if (epoch < at.epoch || verification_predates_restore(p, producer_id))
        return ERR_FENCED_PRODUCER;
    if (is_open && epoch == at.epoch)
        return 0;
    if (p->broker->verifier.verify == NULL) /* The node is starting or stopping. */
        return ERR_TRANSACTION_UNVERIFIED;
    const struct transaction_claim *confirmed = p->verifications.confirmed;
    if ((confirmed == NULL || confirmed->producer_id != producer_id || confirmed->producer_epoch != epoch) &&
        !env_sabotaged(p->broker->env, SABOTAGE_BATCH_UNVERIFIED))
        return VERIFICATION_NEEDED;
    /* The coordinator confirms a new epoch only after the markers of the old one. Without this check, the new
     * transaction would decide the outcome of the old one's records. The error is retriable, because this
     * node may be a deposed leader whose successor has the marker. */
    return is_open ? ERR_TRANSACTION_UNVERIFIED : 0;
}

/* Stores the reason for `status` in the request, and returns `status`. */
static int explain(struct produce_req *req, const struct batch_header *header, int status)
{
    const char *reason = error_text(status);
    if (status == ERR_INVALID_TRANSACTION_STATE)
        reason = "this partition is not part of an open transaction of that epoch";
    else if (status == ERR_TRANSACTION_UNVERIFIED)
        reason =
            "the coordinator did not respond, or the marker of the previous transaction is missing; retry";
    else if (status == ERR_TOO_LARGE)
        reason = "the transaction has too many partitions (limit transaction_partitions); abort it";
    if (status == ERR_TOO_MANY_TRANSACTIONS) {
        reason = "max-open-transactions or their share of memory-bytes is reached; end some, or raise that";
        status = ERR_TRANSACTION_UNVERIFIED; /* The producer backs off. */
    }
    /* A client would respond to ERR_TOO_LARGE by splitting the batch. */
    return produce_fail(req, status == ERR_TOO_LARGE ? ERR_TRANSACTION_FAILED : status,
                        "producer %" PRId64 ", epoch %d: %s", header->producer_id, header->producer_epoch,
                        reason);
}

int verification_check(struct partition *p, struct produce_req *req, const struct batch_header *header)
{
    if (!batch_is_transactional(header)) {
        if (!producer_table_has_transaction(p->producers, header->producer_id))
            return 0;
        return produce_fail(req, ERR_INVALID_TRANSACTION_STATE,
                            "producer %" PRId64
                            " has an open transaction, but this batch is not transactional",
                            header->producer_id);
    }
    int status = check_claim(p, header->producer_id, header->producer_epoch);
    if (status == VERIFICATION_NEEDED && req->is_joined)
        return produce_fail(req, ERR_TRANSACTION_UNVERIFIED, "the transaction must be verified again");
    if (status == VERIFICATION_NEEDED && req->transactional_id == NULL)
        return produce_fail(req, ERR_INVALID_TRANSACTION_STATE,
                            "the batch is transactional, but the request has no transactional id");
    return status < 0 ? explain(req, header, status) : status;
}

void verification_note_marker(struct partition *p, int64_t producer_id,
                              const struct producer_position *before)
{
    struct verification *v = find(p, producer_id);
    if (v == NULL)
        return;
    /* In version 2, a transaction's first batch often arrives before the marker of its predecessor. That
     * marker ends an open transaction of an older epoch, and must not cost a second question. */
    if (before->first_offset < 0 || before->epoch >= v->question.claim.producer_epoch)
        v->is_outdated = true;
}

/* ---- the response ---- */

static void attempt_join(struct transaction_join_req *req);
static void on_join_task(struct env_task *task);

static void complete_join(struct transaction_join_req *req, int status)
{
    struct partition *p = req->partition;
    int64_t producer_id = req->claim.producer_id;
    char *user = status == 0 && req->user != NULL ? memory_strdup(req->user) : NULL;
    req->cb(req, status); /* It proposes the batch, and may free the request. */
    producers_note_user(p, producer_id, user);
    free(user);
    partition_unref(p);
}

/* Removes the verification from its partition, so that the producer can begin another. */
static void detach(struct verification *v)
{
    HASH_DEL(v->partition->verifications.by_producer, v);
    v->broker->verifier.held_bytes -= v->held_bytes;
    v->partition = NULL;
}

/* Returns true if the question was about this waiter's transaction. Any client can name a producer id, so the
 * rejection of another transactional id must not fail the real producer. `transactional_id` may be NULL. */
static bool is_about(const struct verification *v, const char *transactional_id, int16_t epoch)
{
    return epoch == v->question.claim.producer_epoch && transactional_id != NULL &&
           strcmp(transactional_id, v->transactional_id) == 0;
}

/* Rejects the held batches of the question's transaction with `status` unless it is 0, and submits the others
 * again. */
static void release_batches(struct partition *p, struct verification *v, int status)
{
    while (!list_empty(&v->batches)) {
        struct held_batch *held = LIST_ITEM(list_first(&v->batches), struct held_batch, node);
        list_remove(&held->node);
        if (status != 0 && is_about(v, held->req->transactional_id, held->header.producer_epoch))
            produce_reject(p, held->req, explain(held->req, &held->header, status));
        else
            produce_resubmit(p, held->req, &held->batch, &held->header);
        slice_unref(&held->batch);
        free(held);
    }
}

static struct transaction_join_req *pop_join(struct verification *v)
{
    if (list_empty(&v->joins))
        return NULL;
    struct transaction_join_req *req = LIST_ITEM(list_first(&v->joins), struct transaction_join_req, node);
    list_remove(&req->node);
    return req;
}

static void release_waiters(struct verification *v)
{
    struct partition *p = v->partition;
    partition_ref(p);
    detach(v);
    if (v->status == 0 && !v->is_outdated)
        p->verifications.confirmed = &v->question.claim;
    release_batches(p, v, v->status);
    for (struct transaction_join_req *req; (req = pop_join(v)) != NULL;) {
        if (v->status != 0 && is_about(v, req->claim.transactional_id, req->claim.producer_epoch))
            complete_join(req, v->status);
        else
            attempt_join(req);
    }
    p->verifications.confirmed = NULL;
    partition_unref(p);
}

static void destroy(struct verification *v)
{
    v->broker->verifier.questions--;
    fair_hold_close(&v->share);
    free(v);
}

static void on_response_task(struct env_task *task)
{
    struct verification *v = container_of(task, struct verification, task);
    release_waiters(v);
    destroy(v);
}

static enum verification_result result_of(const struct verification *v)
{
    if (v->status == 0)
        return v->is_outdated ? VERIFICATION_OUTDATED : VERIFICATION_CONFIRMED;
    return v->status == ERR_TRANSACTION_UNVERIFIED ? VERIFICATION_UNAVAILABLE : VERIFICATION_REJECTED;
}

/* The waiters run in a task, because the verifier may call this from a callback of a Raft group. */
static void on_response(struct transaction_question *question, int status)
{
    struct verification *v = container_of(question, struct verification, question);
    v->status = status;
    v->has_response = true;
    v->broker->metrics.verifications[result_of(v)]++;
    if (v->partition == NULL)
        destroy(v);
    else
        env_defer(v->broker->env, &v->task, on_response_task);
}

void verification_note_role(struct partition *p)
{
    struct env *env = p->broker->env;
    struct verification *v, *next;
    HASH_ITER (hh, p->verifications.by_producer, v, next) {
        if (v->term == partition_leader_term(p))
            continue;
        detach(v);
        /* Each waiter fails its own check of the term. */
        release_batches(p, v, 0);
        for (struct transaction_join_req *req; (req = pop_join(v)) != NULL;)
            env_defer(env, &req->task, on_join_task);
        if (v->has_response) {
            env_task_stop(env, &v->task);
            destroy(v);
        }
    }
}

/* ---- the question ---- */

static struct verification *ask(struct partition *p, const struct transaction_claim *claim)
{
    struct verifier *verifier = &p->broker->verifier;
    size_t id_size = strlen(claim->transactional_id) + 1;
    struct verification *v = memory_zalloc(sizeof *v + id_size);
    memcpy(v->transactional_id, claim->transactional_id, id_size);
    v->question = (struct transaction_question){
        .claim = *claim, .raft_group_id = p->raft_group_id, .done = on_response};
    v->question.claim.transactional_id = v->transactional_id;
    v->broker = p->broker;
    v->partition = p;
    v->term = partition_leader_term(p);
    list_init(&v->batches);
    list_init(&v->joins);
    HASH_ADD(hh, p->verifications.by_producer, question.claim.producer_id, sizeof claim->producer_id, v);
    verifier->questions++;
    verifier->verify(verifier->data, &v->question);
    return v;
}

/* A single batch always fits, because a small limit would otherwise block large batches forever. */
static bool exceeds(size_t used, size_t size, size_t limit)
{
    return used > 0 && used + size > limit;
}

/* Counts a waiter that holds `size` bytes in the producer's verification, which begins with `claim` if
 * necessary. Returns that verification, or NULL if a limit is reached. */
static struct verification *add_waiter(struct partition *p, const struct transaction_claim *claim,
                                       const char *user, size_t size)
{
    struct verifier *verifier = &p->broker->verifier;
    size_t limit = p->broker->options.produce_bytes;
    struct verification *v = find(p, claim->producer_id);
    if (exceeds(verifier->held_bytes, size, limit))
        return NULL;
    if (v == NULL ? !limit_admits(partition_env(p), LIMIT_VERIFICATIONS, verifier->questions + 1)
                  : !limit_admits(partition_env(p), LIMIT_VERIFICATION_WAITERS, v->waiters + 1) ||
                        exceeds(v->held_bytes, size, limit / PRODUCER_SHARE))
        return NULL;
    if (v == NULL) {
        struct fair_hold share = {0};
        if (!fair_table_take(&share, partition_env(p), LIMIT_VERIFICATIONS, NULL, user, 1))
            return NULL;
        v = ask(p, claim);
        v->share = share;
    }
    v->waiters++;
    v->held_bytes += size;
    verifier->held_bytes += size;
    return v;
}

int verification_hold(struct partition *p, struct produce_req *req, const struct slice *batch,
                      const struct batch_header *header)
{
    const struct transaction_claim claim = {.transactional_id = req->transactional_id,
                                            .producer_id = header->producer_id,
                                            .producer_epoch = header->producer_epoch,
                                            .adds_partition = req->adds_partition};
    struct verification *v = add_waiter(p, &claim, req->user, batch->size);
    if (v == NULL)
        return produce_fail(req, ERR_OVERLOADED, "too many batches wait for a transaction coordinator");
    struct held_batch *held = memory_alloc(sizeof *held);
    *held = (struct held_batch){.req = req, .batch = slice_ref(*batch), .header = *header};
    list_push(&v->batches, &held->node);
    return 0;
}

/* ---- joining ahead of a batch ---- */

static int check_join(struct transaction_join_req *req)
{
    struct partition *p = req->partition;
    uint32_t leader_id;
    int32_t leader_epoch;
    int status = partition_check_leader(p, &leader_id, &leader_epoch);
    if (status != 0)
        return status;
    if (req->term != partition_leader_term(p))
        return ERR_NOT_LEADER;
    if (req->claim.producer_id < 0 || req->claim.producer_epoch < 0)
        return ERR_UNKNOWN_PRODUCER;
    if (p->config.is_migrating) /* The partition would drop the marker. */
        return ERR_UNSUPPORTED;
    if (verification_is_pending(p, req->claim.producer_id))
        return VERIFICATION_NEEDED;
    /* Prepared acknowledgements name no user. Their marker adds the producer, within its creator's share. */
    bool is_admitted_later =
        req->user == NULL && limit_has_shares(p->broker->env) && !producer_is_own(req->claim.producer_id);
    if (!is_admitted_later && producer_table_position(p->producers, req->claim.producer_id).epoch < 0 &&
        producers_admit(p, req->claim.producer_id, req->user, NULL) != 0) {
        req->message = limit_last_message(p->broker->env);
        return ERR_LIMIT_REACHED;
    }
    return check_claim(p, req->claim.producer_id, req->claim.producer_epoch);
}

static void attempt_join(struct transaction_join_req *req)
{
    int status = check_join(req);
    struct verification *v =
        status == VERIFICATION_NEEDED ? add_waiter(req->partition, &req->claim, req->user, 0) : NULL;
    if (v != NULL)
        list_push(&v->joins, &req->node);
    else
        complete_join(req, status == VERIFICATION_NEEDED ? ERR_TRANSACTION_UNVERIFIED : status);
}

static void on_join_task(struct env_task *task)
{
    attempt_join(container_of(task, struct transaction_join_req, task));
}

void partition_join_transaction(struct partition *p, struct transaction_join_req *req,
                                void (*cb)(struct transaction_join_req *req, int status))
{
    req->cb = cb;
    req->partition = p;
    req->term = partition_leader_term(p);
    req->message = NULL;
    req->task = (struct env_task){0};
    partition_ref(p);
    env_defer(p->broker->env, &req->task, on_join_task);
}
