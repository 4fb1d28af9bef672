/* Describes the known losses; see losses.h. */
#include "node/service/admin/losses.h"
#include "node/base/metrics.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/cluster/recovery/known_losses.h"
#include "node/config/config.h"
#include "node/service/admin/admin.h"
#include "node/service/metadata_view.h"
#include "node/service/timestamps.h"
#include "proto/error.h"
#include "proto/lost_records.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <time.h>

static const char *const kinds[LOSS_KINDS] = {[LOSS_HOLE] = "hole",
                                              [LOSS_TAIL] = "tail",
                                              [LOSS_EMPTY_REPLICA] = "empty_replica",
                                              [LOSS_UNCERTAIN_TAIL] = "uncertain_tail",
                                              [LOSS_REMOVED_REPLICA] = "removed_replica",
                                              [LOSS_FORK] = "fork",
                                              [LOSS_REJECTED_COPY] = "rejected_copy",
                                              [LOSS_OLDER_COPY] = "older_copy",
                                              [LOSS_ROLLBACK] = "rollback",
                                              [LOSS_RECOVERY] = "recovery",
                                              [LOSS_RESTORE] = "restore",
                                              [LOSS_ARCHIVE] = "archive",
                                              [LOSS_REMOTE] = "remote"};
static const char *const states[LOSS_STATES] = {"open", "accepted", "done"};
static const char *const outcomes[LOSS_OUTCOMES] = {"undecided", "commit", "abort"};

static const struct {
    enum loss_effect bit;
    const char *name, *sentence;
} effects[] = {
    {LOSS_REPEATS_JOB, "repeats_job", "Messages that a consumer has finished can be delivered again."},
    {LOSS_REPEATS_MOVE, "repeats_move", "Messages that were moved to another queue can be moved again."},
    {LOSS_REPEATS_DUPLICATE, "repeats_duplicate",
     "A message that is sent again can be stored although it is a duplicate."},
    {LOSS_REVIVES_KEY, "revives_key", "A deleted key, or an older value of a key, can return."},
    {LOSS_DROPS_OFFSETS, "drops_offsets",
     "Consumer groups can lose committed offsets. They then read records again, or use auto.offset.reset."},
    {LOSS_DROPS_TRANSACTIONS, "drops_transactions",
     "The state of transactions can be lost. Check for open ones with `flotilla transaction list`."},
    {LOSS_STOPS_PARTITION, "stops_partition", "The partition is stopped until the loss is accepted."},
    {LOSS_READS_BUCKET, "reads_bucket", "The bucket has the records, and readers get them from there."},
    {LOSS_STOPS_WRITES, "stops_writes", "The cluster accepts no writes until the loss is accepted."},
    {LOSS_HAS_FORKED, "has_forked",
     "The cluster did accept writes before it could read its archive, and has the only copy of them."},
};

static void set_integer(json_t *item, const char *name, int64_t value)
{
    json_object_set_new(item, name, json_integer(value));
}

/* Clients choose names and ids, and JSON can hold only UTF-8. Other text is percent-encoded. */
static json_t *text_of(const char *text)
{
    char encoded[3 * LOSS_SUMMARY_SIZE];
    json_t *value = json_string(text);
    if (value != NULL)
        return value;
    metrics_encode_label(text, encoded, sizeof encoded);
    return json_string(encoded);
}

__attribute__((format(printf, 2, 3))) static void add_sentence(json_t *cost, const char *format, ...)
{
    char text[LOSS_SUMMARY_SIZE];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    json_array_append_new(cost, text_of(text));
}

static void add_time(json_t *cost, const char *side, int64_t time_ms)
{
    char text[40];
    struct tm parts;
    time_t seconds = (time_t)(time_ms / 1000);
    if (time_ms > 0 && gmtime_r(&seconds, &parts) != NULL &&
        strftime(text, sizeof text, "%Y-%m-%d %H:%M:%S", &parts) > 0)
        add_sentence(cost, "The record %s the loss has the timestamp %s UTC.", side, text);
}

/* The cluster serves if it cannot read its archive at its start, so both histories can have records. */
static void add_rollback_extent(json_t *cost, const Flotilla__KnownLoss *loss, const char *verb)
{
    add_sentence(cost,
                 "All records, topics, queues and users that only the backup has are %s. Offsets have "
                 "jumped, and new records cannot be merged with the backup's.",
                 verb);
    add_sentence(cost, "Records that the cluster accepted while it could not read its archive stay. They can "
                       "have the offsets of lost records, so a consumer that read those can miss them.");
    if (loss->end_index > 0)
        add_sentence(cost, "The number of records that only the backup has is at most %" PRIu64 ".",
                     loss->end_index - 1);
}

static void add_fork_extent(json_t *cost, const Flotilla__KnownLoss *loss)
{
    uint32_t host_id = host_of_node(loss->node_id);
    add_sentence(cost,
                 "There are two histories, and both may have acknowledged records. They cannot be merged.");
    add_sentence(cost, "Keeping the leader's history discards the records%s that only node %" PRIu32 " has.",
                 loss->raft_group_id == METADATA_GROUP_ID ? ", topics, queues and users" : "", host_id);
    add_sentence(cost,
                 "Keeping the history of node %" PRIu32 " discards everything that the other nodes have "
                 "acknowledged since the fork, in all logs, and their partitions with a single replica.",
                 host_id);
    if (loss->raft_group_id != METADATA_GROUP_ID)
        add_sentence(cost, "The partition's offsets have jumped, so that no more of them are issued twice.");
    add_sentence(cost, "Accepting the loss chooses neither history, and changes no file.");
}

static void add_copy_extent(json_t *cost, const Flotilla__KnownLoss *loss)
{
    add_sentence(cost, "If node %" PRIu32 " runs on its original directory, nothing is lost.",
                 (uint32_t)loss->occurrence);
    add_sentence(cost,
                 "If it runs on the copy, its partitions with a single replica lack the records that the "
                 "original stored after the copy was made, and new records get their offsets.");
    add_sentence(cost, "Accepting the loss chooses neither directory, and changes no file.");
}

static void add_extent(json_t *cost, const Flotilla__KnownLoss *loss)
{
    const char *verb = loss->is_final || loss->state == LOSS_DONE ? "gone" : "given up";
    int64_t records = loss->end_offset - loss->first_offset;
    if (known_loss_is_rollback_of_log(loss))
        add_sentence(cost,
                     "The records that only the backup has are %s. Records that the log accepted before this "
                     "was known can have their offsets. New records get much higher offsets.",
                     loss->state == LOSS_OPEN ? "deleted there one window after the acceptance" : verb);
    else if (loss->kind == LOSS_ROLLBACK)
        add_rollback_extent(cost, loss, verb);
    else if (loss->kind == LOSS_ARCHIVE)
        add_sentence(
            cost,
            "All restore points and all records that only the bucket had are %s. The cluster begins a "
            "new archive, and lists the missing offsets of each partition as accepted losses.",
            verb);
    else if (loss->kind == LOSS_OLDER_COPY)
        add_sentence(cost,
                     "Any records that the log accepted after the copy was made are gone. Records that it "
                     "accepted before this was known can have their offsets, so a consumer can miss them.");
    else if (loss->kind == LOSS_UNCERTAIN_TAIL || loss->raft_group_id == METADATA_GROUP_ID)
        add_sentence(cost, "The latest records may be gone. New records get much higher offsets.");
    else if (loss->end_offset < 0)
        add_sentence(cost, "An unknown number of records is %s. New records get much higher offsets.", verb);
    else if (records >= PLAUSIBLE_RECORDS && (loss->effects & LOSS_READS_BUCKET) == 0)
        add_sentence(cost, "An unknown number of records is %s. All other records stay.", verb);
    else if (records > 0 && (loss->effects & LOSS_READS_BUCKET) == 0)
        add_sentence(cost, "At most %" PRId64 " %s %s. All other records stay.", records,
                     records == 1 ? "record is" : "records are", verb);
    else
        add_sentence(cost, "No record is %s.", verb);
    if (loss->end_offset < 0 && loss->state == LOSS_OPEN && loss->kind != LOSS_ARCHIVE)
        json_array_append_new(cost, json_string(OFFSET_JUMP_NOTICE));
    if (loss->bytes > 0)
        add_sentence(cost, "The missing entries had %" PRIu64 " bytes.", loss->bytes);
    add_time(cost, "before", loss->after_ms);
    add_time(cost, "after", loss->before_ms);
}

/* Returns an empty text if the id is unknown. */
static const char *transactional_id(const json_t *transactions, const Flotilla__LostTransaction *t)
{
    for (size_t i = 0; i < json_array_size(transactions); i++) {
        const json_t *listed = json_array_get(transactions, i), *id = json_object_get(listed, "id");
        if (json_is_string(id) &&
            json_integer_value(json_object_get(listed, "producer_id")) == t->producer_id)
            return json_string_value(id);
    }
    return t->transactional_id;
}

static void add_transaction(json_t *item, const Flotilla__LostTransaction *t, const char *id)
{
    static const char *const results[LOSS_OUTCOMES] = {
        "has no known outcome. Committing it shows its records to consumers, and aborting it hides them",
        "is committed", "is aborted"};
    bool has_id = id[0] != '\0';
    json_array_append_new(
        json_object_get(item, "transactions"),
        json_pack("{sI si sI so* ss sb}", "producer_id", (json_int_t)t->producer_id, "producer_epoch",
                  t->producer_epoch, "first_offset", (json_int_t)t->first_offset, "transactional_id",
                  has_id ? text_of(id) : NULL, "outcome", outcomes[t->outcome], "chosen", t->is_chosen));
    add_sentence(json_object_get(item, "cost"),
                 "The transaction of producer %" PRId64 "%s%.300s%s from offset %" PRId64 " %s.",
                 t->producer_id, has_id ? " (transactional id " : "", id, has_id ? ")" : "", t->first_offset,
                 results[t->outcome]);
}

static void add_transactions(json_t *item, const Flotilla__KnownLoss *loss, const json_t *transactions)
{
    bool needs_choice = false;
    for (size_t i = 0; i < loss->n_transactions; i++) {
        add_transaction(item, loss->transactions[i], transactional_id(transactions, loss->transactions[i]));
        needs_choice |= loss->transactions[i]->outcome == LOSS_UNDECIDED;
    }
    if (needs_choice)
        add_sentence(json_object_get(item, "cost"),
                     "Choose the outcome that the transaction had in its other partitions, or in its "
                     "producer's log. The choice cannot be undone.");
}

static void add_place(json_t *item, const struct metadata *m, uint64_t raft_group_id)
{
    const struct partition_meta *partition;
    const struct topic_meta *topic = metadata_topic_by_group(m, raft_group_id, &partition);
    if (topic == NULL)
        return;
    const struct queue_meta *q = metadata_queue_by_id(m, topic->queue_id);
    json_object_set_new(item, q != NULL ? "queue" : "topic", text_of(q != NULL ? q->name : topic->name));
    if (q != NULL)
        json_object_set_new(item, "vhost", text_of(q->vhost));
    set_integer(item, "partition", partition->index);
}

static void set_if_known(json_t *item, const char *name, int64_t value)
{
    if (value > 0)
        set_integer(item, name, value);
}

/* The occurrence is the time of the last upload, and the restore point of that cut is no later. */
static json_t *way_back_for_log(const struct service *s, const Flotilla__KnownLoss *loss)
{
    const struct metadata *m = view_metadata(s);
    const struct partition_meta *partition;
    const struct topic_meta *topic = metadata_topic_by_group(m, loss->raft_group_id, &partition);
    if (topic == NULL || topic->internal)
        return json_string("`flotilla restore --at` can restore the later state into a new cluster.");

    char at[40] = "", text[2 * LOSS_SUMMARY_SIZE];
    struct tm parts;
    time_t seconds = (time_t)(service_timestamp_of(s, (int64_t)loss->occurrence) / 1000 + 1);
    if (gmtime_r(&seconds, &parts) != NULL)
        (void)strftime(at, sizeof at, "%Y-%m-%dT%H:%M:%S", &parts);

    const struct queue_meta *q = metadata_queue_by_id(m, topic->queue_id);
    const char *name = q != NULL ? q->name : topic->name;
    snprintf(
        text, sizeof text,
        "The backup has the records. Run `flotilla restore --%s '%.255s'%s%.255s%s --as '%.200s-restored' "
        "--at %s` to copy them, and then accept the loss.",
        q != NULL ? "queue" : "topic", name, q != NULL ? " --vhost '" : "", q != NULL ? q->vhost : "",
        q != NULL ? "'" : "", name, at);
    return text_of(text);
}

static json_t *way_back_from_rollback(const struct service *s, const Flotilla__KnownLoss *loss)
{
    if (known_loss_is_rollback_of_log(loss))
        return way_back_for_log(s, loss);
    if (loss->state != LOSS_OPEN || s->bucket == NULL)
        return json_string("Until the archive's window has passed, `flotilla restore --at` can restore the "
                           "later state into a new cluster.");

    /* A controller that has restarted since cannot rule such writes out. */
    const char *own_records = (loss->effects & LOSS_HAS_FORKED) != 0
                                  ? "The backup lacks what this cluster has accepted since its start"
                                  : "If this cluster accepted writes before it could read its archive, the "
                                    "backup lacks them";
    char text[LOSS_SUMMARY_SIZE + sizeof s->config->archive.url];
    snprintf(text, sizeof text,
             "The backup has the lost records. Start an empty cluster with this one's keys and a new archive "
             "prefix, run `flotilla restore '%s'` there, and move the clients. %s, so do not remove this "
             "cluster before you have copied those records. `flotilla consume TOPIC --from TIME "
             "--exit-at-end` reads them here.",
             s->config->archive.url, own_records);
    return text_of(text);
}

/* The replica's own folder is not enough, because its latest records can be in the write-ahead log. */
static json_t *way_back_from_removal(const Flotilla__KnownLoss *loss)
{
    char text[LOSS_SUMMARY_SIZE];
    snprintf(text, sizeof text,
             "Node %" PRIu32
             " cannot return, but keep its former data directory. In that directory, `flotilla log "
             "dump --records .` prints the records, under group %" PRIu64
             ". If you have a backup, `flotilla restore` "
             "can copy them to a new topic or queue. The partition has no leader until `flotilla cluster "
             "recover` restarts it empty, which also accepts this loss.",
             host_of_node((uint32_t)loss->occurrence), loss->raft_group_id);
    return json_string(text);
}

static json_t *way_back_to_original(const Flotilla__KnownLoss *loss)
{
    char text[LOSS_SUMMARY_SIZE];
    snprintf(text, sizeof text,
             "Keep both directories. `flotilla cluster status` shows where node %" PRIu32
             " runs. If that is the copy, stop it while all other nodes run, run `flotillad "
             "--accept-restored-copy` with the node's usual settings on the original, and start that. "
             "Partitions with a single replica then lack what they accepted on the copy, which `flotilla log "
             "dump --records` reads from its directory. Once the node runs on the original, accept the loss.",
             (uint32_t)loss->occurrence);
    return json_string(text);
}

static json_t *way_back_from_older_copy(const Flotilla__KnownLoss *loss)
{
    char text[LOSS_SUMMARY_SIZE];
    snprintf(
        text, sizeof text,
        "If the original disk of node %" PRIu32 " or a later snapshot exists, keep it. In its data "
        "directory, `flotilla log dump --records .` prints the records, under group %" PRIu64
        ". If you have a backup, `flotilla restore` can copy them to a new topic or queue. If the node's "
        "disk was never replaced by a copy, nothing is lost.",
        host_of_node(loss->node_id), loss->raft_group_id);
    return json_string(text);
}

static const char *fixed_way_back(const Flotilla__KnownLoss *loss)
{
    if (loss->kind == LOSS_FORK)
        return "Stop all nodes gracefully, and copy every data directory before you choose a history. "
               "`flotilla log "
               "dump "
               "--records` then reads the discarded records from the copies. docs/how-to/lost-majority.md "
               "has "
               "the steps for either choice.";
    if (loss->kind == LOSS_UNCERTAIN_TAIL)
        return "Check what the producers sent last before the crash, and send again what is missing.";
    if (loss->kind == LOSS_ARCHIVE && loss->state == LOSS_OPEN)
        return "Mount the archive again, or restore it from the bucket's versions, which withdraws the loss.";
    if (loss->kind == LOSS_REMOTE && loss->state == LOSS_OPEN)
        return "Put back the objects that `flotilla backup status` names, for example from the bucket's "
               "versions, which withdraws the loss. Or let `flotilla restore --at` copy the records to a new "
               "topic or queue, from a time before they were uploaded.";
    if (loss->kind == LOSS_ARCHIVE || loss->kind == LOSS_REMOTE)
        return "If you have an intact copy of the archive, `flotilla restore` can copy the records from "
               "there "
               "to a new topic or queue.";
    if (loss->kind == LOSS_RESTORE)
        return "If the former cluster's disks survive, `flotilla log dump` reads the later records.";
    if ((loss->effects & LOSS_READS_BUCKET) != 0)
        return "Accept the loss. That gives up only the copies on the disks, and the bucket supplies the "
               "records.";
    if (loss->kind == LOSS_EMPTY_REPLICA && !loss->is_final && loss->state == LOSS_OPEN)
        return "If the data directory on which the node ran before its current one still exists, stop the "
               "node, put that directory back, "
               "run `flotillad --accept-former-directory` with the node's usual settings, and start it. That "
               "withdraws the loss. Return only one node at a time. If you have a backup, `flotilla restore` "
               "can copy the "
               "records to a new topic or queue.";
    if (loss->is_final || loss->kind == LOSS_EMPTY_REPLICA)
        return "If you have a backup, `flotilla restore` can copy the records to a new topic or queue. If "
               "you have "
               "the former disk or a snapshot of it, `flotilla log dump` reads them.";
    return "A snapshot of a replica's disk may have an intact copy; restore it before you accept. If you "
           "have a "
           "backup, `flotilla restore` can copy the records to a new topic or queue.";
}

static json_t *way_back(const struct service *s, const Flotilla__KnownLoss *loss)
{
    if (loss->kind == LOSS_ROLLBACK)
        return way_back_from_rollback(s, loss);
    if (loss->kind == LOSS_REMOVED_REPLICA)
        return way_back_from_removal(loss);
    if (loss->kind == LOSS_REJECTED_COPY)
        return way_back_to_original(loss);
    if (loss->kind == LOSS_OLDER_COPY)
        return way_back_from_older_copy(loss);
    return json_string(fixed_way_back(loss));
}

static json_t *describe(const struct service *s, const json_t *transactions, const Flotilla__KnownLoss *loss)
{
    const struct metadata *m = view_metadata(s);
    char summary[LOSS_SUMMARY_SIZE];
    json_t *cost = json_array(), *names = json_array();
    json_t *item = json_pack(
        "{sI sI ss ss sI sI sI so s[] sb so so so}", "id", (json_int_t)loss->id, "revision",
        (json_int_t)loss->revision, "state", states[loss->state], "kind", kinds[loss->kind], "time_ms",
        (json_int_t)loss->time_ms, "node", (json_int_t)host_of_node(loss->node_id), "first_offset",
        (json_int_t)loss->first_offset, "effects", names, "transactions", "final", loss->is_final, "summary",
        text_of(known_loss_summary(m, loss, summary)), "cost", cost, "way_back", way_back(s, loss));
    add_place(item, m, loss->raft_group_id);
    set_if_known(item, "first_index", (int64_t)loss->first_index);
    if (loss->kind != LOSS_ROLLBACK)
        set_if_known(item, "end_index", (int64_t)loss->end_index);
    if (loss->end_offset >= 0)
        set_integer(item, "end_offset", loss->end_offset);
    set_if_known(item, "bytes", (int64_t)loss->bytes);
    set_if_known(item, "after_ms", loss->after_ms);
    set_if_known(item, "before_ms", loss->before_ms);
    set_if_known(item, "accepted_ms", loss->accepted_ms);
    if (loss->state != LOSS_OPEN)
        json_object_set_new(item, "accepted_by", text_of(loss->accepted_by));
    if (loss->kind == LOSS_FORK)
        add_fork_extent(cost, loss);
    else if (loss->kind == LOSS_REJECTED_COPY)
        add_copy_extent(cost, loss);
    else
        add_extent(cost, loss);
    for (size_t i = 0; i < sizeof effects / sizeof effects[0]; i++) {
        if ((loss->effects & effects[i].bit) != 0) {
            json_array_append_new(names, json_string(effects[i].name));
            if ((effects[i].bit & (LOSS_STOPS_PARTITION | LOSS_STOPS_WRITES)) == 0 ||
                loss->state == LOSS_OPEN)
                add_sentence(cost, "%s", effects[i].sentence);
        }
    }
    add_transactions(item, loss, transactions);
    return item;
}

void losses_name_producers(const struct session *session, uint64_t id, char text[LOSS_PRODUCERS_SIZE])
{
    text[0] = '\0';
    if (admin_may_read_losses(session) != 0)
        return;

    size_t count, named = 0, used = 0;
    Flotilla__KnownLoss *const *losses = known_losses(view_metadata(session->service), &count);
    for (size_t i = 0; i < count; i++) {
        if (id != 0 ? losses[i]->id != id : losses[i]->state != LOSS_OPEN)
            continue;
        for (size_t j = 0; j < losses[i]->n_transactions && named < LOSS_PRODUCERS_MAX; j++)
            used += (size_t)snprintf(text + used, LOSS_PRODUCERS_SIZE - used, "%s%" PRId64,
                                     named++ > 0 ? "," : "", losses[i]->transactions[j]->producer_id);
    }
}

int losses_list(const struct session *session, const json_t *transactions, int64_t skip, int64_t limit,
                json_t *items, int64_t *total)
{
    int status = admin_may_read_losses(session);
    if (status != 0)
        return status;
    const struct metadata *m = view_metadata(session->service);
    size_t count;
    Flotilla__KnownLoss *const *losses = known_losses(m, &count);
    *total = 0;
    for (uint32_t state = 0; state < LOSS_STATES; state++)
        for (size_t i = 0; i < count; i++)
            if (losses[i]->state == state && ++*total > skip && *total <= skip + limit)
                json_array_append_new(items, describe(session->service, transactions, losses[i]));

    bool may_lack_reports = view_has_failed(session->service) || view_controller(session->service) == 0;
    return may_lack_reports && known_losses_open(m, NULL) == 0 ? ERR_LEADER_NOT_AVAILABLE : 0;
}

int losses_describe(const struct session *session, const json_t *transactions, uint64_t id, json_t **item)
{
    int status = admin_may_read_losses(session);
    if (status != 0)
        return status;
    const struct metadata *m = view_metadata(session->service);
    const Flotilla__KnownLoss *loss = known_loss_by_id(m, id);
    if (loss == NULL)
        return ERR_NOT_FOUND;
    *item = describe(session->service, transactions, loss);
    return 0;
}
