/* The operations that list and accept the known losses. */
#include "node/service/admin/losses.h"
#include "node/api/operations/admin.h"

static const struct field transaction_fields[] = {
    INTEGER("producer_id", REQUIRED, "The id of the producer."),
    INTEGER("producer_epoch", REQUIRED, "Its epoch."),
    INTEGER("first_offset", REQUIRED, "The offset of the transaction's first record in this partition."),
    STRING("transactional_id", OPTIONAL, "The transactional id, if it is known."),
    STRING("outcome", REQUIRED, "undecided, commit or abort."),
    BOOLEAN("chosen", REQUIRED, "True if the operator chose the outcome."),
    NAMED("LostTransaction"),
};
static const struct field loss_fields[] = {
    INTEGER("id", REQUIRED, "The id of the loss."),
    INTEGER("revision", REQUIRED, "It increases whenever the extent or the cost changes."),
    STRING("state", REQUIRED, "open, accepted, or done once the replicas have carried the loss out."),
    STRING("kind", REQUIRED,
           "hole, tail, uncertain_tail, empty_replica, removed_replica, fork, rejected_copy, older_copy, "
           "remote, archive, rollback, recovery or restore. Later versions may add kinds."),
    INTEGER("time_ms", REQUIRED | CLUSTER_TIME, "When the loss was found."),
    INTEGER("node", REQUIRED, "The node that reported it."),
    STRING("topic", OPTIONAL, "The topic, unless the loss is in a queue's own log or in the whole cluster."),
    STRING("queue", OPTIONAL, "That queue."),
    STRING("vhost", OPTIONAL, "Its virtual host."),
    INTEGER("partition", OPTIONAL, "The index of the partition."),
    INTEGER("first_index", OPTIONAL, "The first missing entry of the log, if it is known."),
    INTEGER("end_index", OPTIONAL, "The entry after the last missing one, if it is known."),
    INTEGER("first_offset", REQUIRED, "The first missing offset."),
    INTEGER("end_offset", OPTIONAL, "The offset after the last missing one, if it is known."),
    INTEGER("bytes", OPTIONAL, "The size of the missing entries, if it is known."),
    INTEGER("after_ms", OPTIONAL, "The timestamp of the record before the loss."),
    INTEGER("before_ms", OPTIONAL, "The timestamp of the record after the loss."),
    STRING("effects", REQUIRED | LIST,
           "Any of repeats_job, repeats_move, repeats_duplicate, revives_key, drops_offsets, "
           "drops_transactions, stops_partition, stops_writes, has_forked and reads_bucket."),
    OBJECT("transactions", REQUIRED | LIST, transaction_fields, "The transactions whose end may be missing."),
    BOOLEAN("final", REQUIRED,
            "True if the partition continues without the records even before the acceptance."),
    STRING("summary", REQUIRED, "What is missing, and why."),
    STRING("cost", REQUIRED | LIST, "The consequences, as sentences."),
    STRING("way_back", REQUIRED, "How the records could still be saved."),
    STRING("accepted_by", OPTIONAL, "The user who accepted the loss."),
    INTEGER("accepted_ms", OPTIONAL | CLUSTER_TIME, "When it was accepted."),
    NAMED("Loss"),
};

static void respond_with_list(struct api_call *call, const json_t *transactions)
{
    struct api_page page = api_page_start(call);
    int status = losses_list(call->session, transactions, page.skip, page.limit, page.items, &page.total);
    const char *unknown =
        "this node cannot tell whether there is a loss, because its metadata is stopped or there is no "
        "controller; keep every data directory, and see `flotilla cluster status`";
    api_finish_page(call, &page, status, status == ERR_LEADER_NOT_AVAILABLE ? unknown : NULL);
}

static void respond_with_loss(struct api_call *call, const json_t *transactions)
{
    json_t *loss;
    int status = losses_describe(call->session, transactions, (uint64_t)api_integer(call, "id", 0), &loss);
    if (status == 0)
        api_respond(call, loss);
    else
        api_fail(call, status,
                 status == ERR_NOT_FOUND ? "there is no such loss; it may have been repaired" : NULL);
}

/* A missing coordinator or right costs only the transactional ids. */
static void on_transactions(void *data, unsigned status, json_t *body)
{
    struct api_call *call = data;
    const json_t *transactions = status < 400 ? json_object_get(body, "items") : NULL;
    if (api_integer(call, "id", 0) != 0)
        respond_with_loss(call, transactions);
    else
        respond_with_list(call, transactions);
}

static void show_losses(struct api_call *call)
{
    char producers[LOSS_PRODUCERS_SIZE];
    losses_name_producers(call->session, (uint64_t)api_integer(call, "id", 0), producers);
    if (producers[0] == '\0')
        on_transactions(call, 0, NULL);
    else
        api_run(call, operation_by_id("listTransactions"), json_pack("{ss}", "producer_ids", producers),
                on_transactions, call);
}

static int64_t *producer_ids(struct api_call *call, const char *name, size_t *count)
{
    const json_t *list = json_object_get(call->arguments, name);
    *count = json_array_size(list);
    int64_t *ids = api_allocate(call, (*count + 1) * sizeof *ids);
    for (size_t i = 0; i < *count; i++)
        ids[i] = json_integer_value(json_array_get(list, i));
    return ids;
}

static void accept_loss(struct api_call *call)
{
    Flotilla__AcceptLoss choice = FLOTILLA__ACCEPT_LOSS__INIT;
    choice.id = (uint64_t)api_integer(call, "id", 0);
    choice.revision = (uint32_t)api_integer(call, "revision", 0);
    choice.commits = producer_ids(call, "commit", &choice.n_commits);
    choice.aborts = producer_ids(call, "abort", &choice.n_aborts);
    admin_accept_loss(call->session, api_admin_req(call), &choice, api_finish_admin);
}

static const struct field loss_parameters[] = {
    INTEGER_IN("id", REQUIRED, 1, INT64_MAX, "The id of the loss."), {0}};
static const struct field acceptance_fields[] = {
    INTEGER_IN("revision", REQUIRED, 1, UINT32_MAX, "The revision whose cost you have seen."),
    INTEGER("commit", OPTIONAL | LIST, "The producer ids of the undecided transactions to commit."),
    INTEGER("abort", OPTIONAL | LIST, "The producer ids of those to abort."),
    {0},
};

const struct api_operation loss_operations[] = {
    {"listLosses", "GET", "/v1/losses", "List the known losses of records, the open ones first",
     "monitor on the cluster", (const struct field[]){PAGE_PARAMETERS, {0}},
     .result = (const struct field[]){PAGE_RESULT(loss_fields), {0}}, .run = show_losses},
    {"getLoss", "GET", "/v1/losses/{id}", "Describe a loss and its cost", "monitor on the cluster",
     loss_parameters, .result = loss_fields, .run = show_losses},
    {"acceptLoss", "POST", "/v1/losses/{id}/accept", "Give up the records of a loss", "alter on the cluster",
     loss_parameters, acceptance_fields, .is_idempotent = true, .run = accept_loss},
    {0},
};
