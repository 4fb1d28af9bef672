/* Routes produce calls to partitions, and allocates producer ids. */
#include "node/service/data/produce.h"
#include "node/cluster/cluster.h"
#include "node/cluster/controller/producer_ids.h"
#include "node/config/config.h"
#include "node/env/decode_pool.h"
#include "node/partition/partition.h"
#include "node/queue/runtime.h"
#include "node/service/data/admission.h"
#include "node/service/metadata_view.h"
#include "node/service/partition_router.h"
#include "node/service/schemas/contract.h"
#include "node/service/service.h"
#include "node/session/creators.h"
#include "node/transaction/transaction_view.h"
#include "proto/batch.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <sodium/crypto_hash_sha256.h>
#include <stdlib.h>

/* Twice the time that a change takes to complete after a failure. The wait has a limit because a partition
 * must work without a majority of the metadata log (decision 34). */
enum { COMPLETION_WAIT_MS = 3000 };

static void on_produced(struct produce_req *req, int status)
{
    struct produce_call *call = container_of(req, struct produce_call, req);
    struct record_check *check = req->check;
    batch_admission_destroy(req->header_check);
    free((char *)req->user);
    call->record_errors = req->record_errors;
    call->record_error_count = req->record_error_count;
    const char *violation =
        check != NULL ? contract_batch_report(check, status, &call->record_errors, &call->record_error_count)
                      : NULL;
    call->rejection = status;
    call->rejection_message = violation != NULL ? violation : req->message;
    partition_router_retry_or_finish(&call->partition, status);
    if (check != NULL)
        contract_batch_destroy(check);
}

/* The batch's own flag decides, because a request may omit the transactional id that its batches use. */
static int authorize_transaction(const struct produce_call *call)
{
    const struct session *session = call->partition.session;
    struct batch_header header;
    if (transactional_id_is_own(call->transactional_id))
        return ERR_TRANSACTIONAL_ID_DENIED;
    if (session->service->config->security.access_control == ACCESS_OFF ||
        batch_header_decode(call->batch.data, call->batch.size, SIZE_MAX, &header) != 0 ||
        !batch_is_transactional(&header))
        return 0;
    return authorize(session, ACL_WRITE, ACL_TRANSACTIONAL_ID,
                     call->transactional_id != NULL ? call->transactional_id : "");
}

static void create_checks(struct produce_call *call)
{
    const struct partition_call *base = &call->partition;
    const struct topic_meta *topic =
        metadata_topic_by_id(cluster_metadata(base->service->cluster), base->id.topic);
    bool has_contract = !call->is_copy && topic_has_contract(&topic->config);
    call->req.check = has_contract ? contract_batch_create(base->session, topic->id) : NULL;
    call->req.header_check = batch_admission_create(base->session, topic, call->is_copy);
}

static void run(struct partition_call *base, struct partition *partition)
{
    struct produce_call *call = container_of(base, struct produce_call, partition);
    int status = partition_is_internal(partition) ? ERR_INVALID_TOPIC : authorize_transaction(call);
    /* A copy evades the topic's limits and its contract, so it needs the right to change them. */
    if (status == 0 && call->is_copy)
        status = authorize(base->session, ACL_ALTER_CONFIGS, ACL_TOPIC, partition_topic(partition));
    if (status != 0) {
        partition_router_finish_later(base, status);
        return;
    }
    if (!queue_runtime_takes_messages(base->service->queue_runtime, partition_group_id(partition)) &&
        partition_router_delay(base, COMPLETION_WAIT_MS))
        return;
    call->req.earlier = call->earlier;
    call->req.transactional_id = call->own_id;
    call->req.adds_partition = call->adds_partition;
    call->req.is_from_client = true;
    call->req.owner = turn_owner_of(base->session->account);
    /* A canceled call outlives its session. */
    call->req.user = creators_apply(base->session) ? memory_strdup(base->session->user) : NULL;
    call->req.is_copy = call->is_copy;
    call->req.fingerprint = call->fingerprint;
    call->req.has_job_key = call->has_job_key;
    create_checks(call);
    partition_produce(partition, &call->req, &call->batch, call->acks, on_produced);
}

static void done(struct partition_call *base, int status)
{
    struct produce_call *call = container_of(base, struct produce_call, partition);
    if (status == 0) {
        const struct partition *partition = partition_router_replica(base);
        call->base_offset = call->req.base_offset;
        call->log_append_time_ms = call->req.log_append_time_ms;
        call->log_start_offset = partition != NULL ? partition_start_offset(partition) : -1;
        call->is_duplicate = call->req.duplicate;
        call->durability = call->req.durability;
    } else if (status == call->rejection) {
        async_explain_text(&call->async, call->rejection_message);
    } else if (status == ERR_INVALID_TOPIC) {
        async_explain_text(&call->async, "this topic is internal: only the nodes write to it");
    }
    if (status != call->rejection)
        call->record_error_count = 0;
    free(call->own_id);
    async_complete(&call->async, status);
}

ASYNC_DEFINE_DELIVER(deliver_produce, struct produce_call)

static void cancel_produce(struct async *a)
{
    partition_router_cancel(&container_of(a, struct produce_call, async)->partition);
}

static const struct async_type produce_type = {.deliver = deliver_produce, .cancel = cancel_produce};

uint32_t service_produce(const struct session *session, struct produce_call *call,
                         void (*cb)(struct produce_call *call, int status))
{
    static const struct partition_call_ops ops = {
        .operation = ACL_WRITE, .ordered = true, .run = run, .done = done};
    async_begin(&call->async, &produce_type, session->service->env);
    call->cb = cb;
    call->rejection = 0;
    call->record_error_count = 0;
    call->own_id = call->transactional_id != NULL ? memory_strdup(call->transactional_id) : NULL;
    partition_router_start(&call->partition, session, &ops);
    async_submitted(&call->async);
    return session_charge(session, QUOTA_PRODUCE, call->quota_bytes);
}

/* ---- producer ids ---- */

int64_t service_producer_id_of_key(const struct session *session, const char *key)
{
    unsigned char digest[crypto_hash_sha256_BYTES];
    crypto_hash_sha256_state hash;
    crypto_hash_sha256_init(&hash);
    crypto_hash_sha256_update(&hash, (const unsigned char *)session->user, strlen(session->user) + 1);
    crypto_hash_sha256_update(&hash, (const unsigned char *)key, strlen(key));
    crypto_hash_sha256_final(&hash, digest);
    return PRODUCER_ID_FIRST_KEY + (int64_t)(load_be64(digest) >> 2);
}

ASYNC_DEFINE_DELIVER(deliver_id, struct producer_id_call)

static const struct async_type id_type = {.deliver = deliver_id};

static void on_allocated(struct cluster_op *op)
{
    struct producer_id_call *call = container_of(op, struct producer_id_call, op);
    call->producer_id = op->producer_id;
    async_explain_with(&call->async, op->error);
    async_complete(&call->async, op->status);
}

int service_new_producer_id(const struct session *session, struct producer_id_call *call,
                            void (*cb)(struct producer_id_call *call, int status))
{
    int denial = authorize(session, ACL_IDEMPOTENT_WRITE, ACL_CLUSTER, ACL_CLUSTER_NAME);
    if (denial != 0)
        return denial;
    call->cb = cb;
    async_begin(&call->async, &id_type, session->service->env);
    cluster_new_producer_id(session->service->cluster, &call->op, on_allocated);
    async_submitted(&call->async);
    return 0;
}
