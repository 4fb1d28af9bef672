/* Implements a consumer's offset commits. They run one at a time, so the retry of an older commit cannot
 * overwrite a newer one. */
#include "client/core/consumer/consumer.h"
#include "client/core/consumer/member.h"
#include "proto/util/memory.h"

enum { AUTO_COMMIT_TIMEOUT_MS = 60000 };

struct core_commit_entry {
    uint8_t topic_id[CORE_TOPIC_ID_SIZE];
    struct inbox_partition *shared; /* NULL if this consumer does not read the partition. */
    uint32_t partition;
    int64_t offset;
};

/* A commit in flight. It may outlive its consumer. */
struct core_commit_run {
    struct core_commit commit;
    char *metadata; /* Metadata of an explicit offset, or NULL. */
    char group[OPTION_TEXT_SIZE];
    char member_id[CORE_MEMBER_ID_SIZE]; /* Empty if the consumer is not a group member. */
    /* The member epoch in which the records were read. The coordinator rejects the commit if the member has
     * lost its membership since then. */
    int64_t member_epoch;
    struct core_commit_entry *entries;
    size_t count;
    bool needs_id; /* The commit has a single entry, whose topic id the call resolves. */
};

static void commits_next(struct core_consumer *consumer);

static void pack_commit(void *data, const uint8_t *topic_id, struct bytes *out)
{
    struct core_commit_run *run = data;
    Flotilla__CommitOffsetsRequest m = FLOTILLA__COMMIT_OFFSETS_REQUEST__INIT;
    Flotilla__CommitOffset *offsets = memory_zalloc(run->count * sizeof(*offsets));
    Flotilla__CommitOffset **pointers = memory_zalloc(run->count * sizeof(*pointers));

    for (size_t i = 0; i < run->count; i++) {
        struct core_commit_entry *entry = &run->entries[i];
        flotilla__commit_offset__init(&offsets[i]);
        if (run->needs_id)
            memcpy(entry->topic_id, topic_id, CORE_TOPIC_ID_SIZE);
        offsets[i].topic_id.data = entry->topic_id;
        offsets[i].topic_id.len = CORE_TOPIC_ID_SIZE;
        offsets[i].partition = entry->partition;
        offsets[i].offset = entry->offset;
        offsets[i].leader_epoch = -1;
        if (run->metadata != NULL)
            offsets[i].metadata = run->metadata;
        pointers[i] = &offsets[i];
    }
    m.group = run->group;
    m.member_id = run->member_id;
    m.member_epoch = run->member_epoch;
    m.offsets = pointers;
    m.n_offsets = run->count;
    protobuf_c_message_pack(&m.base, bytes_extend(out, protobuf_c_message_get_packed_size(&m.base)));
    free(pointers);
    free(offsets);
}

static void run_notify(struct core_commit_run *run, int status, const char *message)
{
    if (run->commit.cb != NULL)
        run->commit.cb(run->commit.data, status, message);
    run->commit.cb = NULL;
}

static void run_end(struct core_commit_run *run, int status, const char *message)
{
    run_notify(run, status, message);
    free(run->entries);
    free(run->metadata);
    free(run);
}

/* Queues an error event for the denial of a commit that has no callback, such as an automatic one. Further
 * denials are not reported until a commit has succeeded. */
static void report_denial(struct core_consumer *consumer, const struct core_commit_run *run, int status,
                          const char *why)
{
    struct error error;

    if (status == 0)
        consumer->commit_denial = 0;
    if (!core_error_is_denial(status) || run->commit.cb != NULL || consumer->commit_denial == status)
        return;
    consumer->commit_denial = status;
    (void)error_set(&error, status, "group %s: cannot commit: %s", run->group, why);
    core_consumer_push_group_error(consumer, status, error.message);
}

static void on_commit(void *data, int status, const char *message, const uint8_t *header, size_t size,
                      bool maybe_applied)
{
    struct core_commit_run *run = data;
    struct core_consumer *consumer = run->commit.consumer;

    (void)header, (void)size, (void)maybe_applied;
    if (consumer != NULL) {
        consumer->committing = NULL;
        report_denial(consumer, run, status, message);
        for (size_t i = 0; status == 0 && i < run->count; i++)
            if (run->entries[i].shared != NULL)
                inbox_set_committed(consumer->inbox, run->entries[i].shared, run->entries[i].offset);
        if (status != 0) {
            inbox_untake_finished(consumer->inbox);
            core_log(consumer->core, FLOTILLA_LOG_WARNING,
                     "msg=\"commit failed\" group=%s error=%s reason=\"%s\"", run->group, error_name(status),
                     message);
        }
    }
    run_end(run, status, message);
    if (consumer != NULL)
        commits_next(consumer);
}

static struct core_commit_entry *add_entry(struct core_commit_run *run)
{
    run->entries = memory_realloc(run->entries, (run->count + 1) * sizeof(*run->entries));
    memset(&run->entries[run->count], 0, sizeof(*run->entries));
    return &run->entries[run->count++];
}

static void add_finished(void *data, void *owner, int64_t offset)
{
    const struct core_consumer_partition *p = owner;
    struct core_commit_entry *entry = add_entry(data);

    memcpy(entry->topic_id, p->log_id, CORE_TOPIC_ID_SIZE);
    entry->shared = p->shared;
    entry->partition = p->index;
    entry->offset = offset;
}

/* Returns true if the consumer has a read position in the partition. Its offsets must then be committed under
 * the topic id that it was reading, even if the topic has since been re-created. */
static bool is_being_read(const struct core_consumer_partition *p)
{
    return p != NULL && p->position >= 0 && (p->state != CONSUMER_STOPPED || p->hold != HOLD_NONE);
}

static void add_explicit(struct core_consumer *consumer, struct core_commit_run *run)
{
    struct core_topic *topic = core_topic_get(consumer->core, run->commit.topic);
    struct core_consumer_partition *p =
        core_consumer_partition_find(consumer, topic, (uint32_t)run->commit.partition);
    struct core_commit_entry *entry = add_entry(run);

    entry->shared = p != NULL ? p->shared : NULL;
    entry->partition = (uint32_t)run->commit.partition;
    entry->offset =
        run->commit.batch != NULL ? inbox_batch_commit_offset(run->commit.batch) : run->commit.offset;
    run->needs_id = !is_being_read(p);
    if (!run->needs_id)
        memcpy(entry->topic_id, p->log_id, CORE_TOPIC_ID_SIZE);
}

static struct core_commit *commits_pop(struct core_consumer *consumer)
{
    struct core_commit *commit = consumer->commits;

    if (commit == NULL)
        return NULL;
    consumer->commits = commit->next;
    if (consumer->commits == NULL)
        consumer->commits_end = &consumer->commits;
    return commit;
}

static struct core_commit_run *run_create(struct core_consumer *consumer, const struct core_commit *commit)
{
    struct core_commit_run *run = memory_zalloc(sizeof(*run));

    run->commit = *commit;
    run->commit.consumer = consumer;
    /* The run takes ownership of the copied string. */
    run->metadata = (char *)(uintptr_t)commit->metadata;
    memcpy(run->group, consumer->settings.group, sizeof(run->group));
    snprintf(run->member_id, sizeof(run->member_id), "%s", core_member_id(consumer->member));
    if (commit->topic[0] != '\0') {
        run->member_epoch = commit->member_epoch;
        add_explicit(consumer, run);
    } else {
        run->member_epoch = core_member_epoch(consumer->member);
        if (client_settings_commit_ahead(&consumer->settings))
            inbox_list_unread(consumer->inbox, add_finished, run);
        else
            inbox_take_finished(consumer->inbox, add_finished, run);
    }
    return run;
}

static uint64_t commit_time_left(const struct core_consumer *consumer, const struct core_commit *commit)
{
    uint64_t now = consumer->core->now;

    return commit->deadline_ns > now ? commit->deadline_ns - now : 0;
}

static void commits_next(struct core_consumer *consumer)
{
    struct core_commit *commit;

    while (consumer->committing == NULL && (commit = commits_pop(consumer)) != NULL) {
        struct core_commit_run *run = run_create(consumer, commit);
        free(commit);
        if (run->count == 0) {
            run_end(run, 0, "");
            continue;
        }
        struct core_call_options call = {
            .target = CORE_COORDINATOR,
            .topic = run->needs_id ? run->commit.topic : NULL,
            .group = run->group,
            .type = FRAME_COMMIT_OFFSETS,
            .timeout_ns = commit_time_left(consumer, &run->commit),
            .pack = pack_commit,
            .cb = on_commit,
            .data = run,
        };
        consumer->committing = run;
        core_call_start(consumer->core, &call);
    }
}

/* Fails and frees a commit that was never sent. */
static void commit_drop(struct core_commit *commit, int status, const char *message)
{
    if (commit->cb != NULL)
        commit->cb(commit->data, status, message);
    free((void *)(uintptr_t)commit->metadata);
    free(commit);
}

static void commits_arm_timer(struct core_consumer *consumer, const struct core_commit *commit)
{
    struct core_timer *timer = &consumer->commits_timer;

    if (timer->slot.position == 0 || commit->deadline_ns < timer->slot.deadline_ns)
        core_timer_set(&consumer->core->timers, timer, commit->deadline_ns);
}

static void commits_expire(struct core *core, struct core_timer *timer)
{
    struct core_consumer *consumer = container_of(timer, struct core_consumer, commits_timer);
    struct core_commit **at = &consumer->commits;

    while (*at != NULL) {
        struct core_commit *commit = *at;
        if (commit->deadline_ns > core->now) {
            commits_arm_timer(consumer, commit);
            at = &commit->next;
            continue;
        }
        *at = commit->next;
        commit_drop(commit, ERR_TIMED_OUT, "an earlier commit is still in flight");
    }
    consumer->commits_end = at;
}

static void schedule_auto_commit(struct core_consumer *consumer)
{
    core_timer_set(&consumer->core->timers, &consumer->auto_commit_timer,
                   consumer->core->now + (uint64_t)consumer->settings.commit_interval_ms * CORE_MS);
}

/* Runs on a timer and not in a poll, because the application may spend any time in one batch. */
static void commit_automatically(struct core *core, struct core_timer *timer)
{
    struct core_consumer *consumer = container_of(timer, struct core_consumer, auto_commit_timer);
    const struct core_commit commit = {.timeout_ns = AUTO_COMMIT_TIMEOUT_MS * CORE_MS};

    (void)core;
    schedule_auto_commit(consumer);
    if (consumer->committing == NULL && inbox_has_finished(consumer->inbox))
        core_consumer_commit_start(consumer, &commit);
}

void core_consumer_commits_init(struct core_consumer *consumer)
{
    consumer->commits_end = &consumer->commits;
    consumer->commits_timer.cb = commits_expire;
    consumer->auto_commit_timer.cb = commit_automatically;
    if (client_settings_auto_commit(&consumer->settings))
        schedule_auto_commit(consumer);
}

void core_consumer_commit_start(struct core_consumer *consumer, const struct core_commit *commit)
{
    struct core_commit *copy = memory_zalloc(sizeof(*copy));

    *copy = *commit;
    copy->next = NULL;
    copy->member_epoch = core_member_epoch(consumer->member);
    copy->deadline_ns = consumer->core->now + commit->timeout_ns;
    copy->metadata = NULL;
    if (commit->metadata != NULL) {
        size_t size = strlen(commit->metadata) + 1;
        copy->metadata = memcpy(memory_zalloc(size), commit->metadata, size);
    }
    *consumer->commits_end = copy;
    consumer->commits_end = &copy->next;
    if (consumer->committing != NULL)
        commits_arm_timer(consumer, copy);
    else
        commits_next(consumer);
}

void core_consumer_commit(struct core_consumer *consumer, const struct core_commit *commit)
{
    core_consumer_commit_start(consumer, commit);
    core_run(consumer->core);
}

void core_consumer_commits_fence(struct core_consumer *consumer)
{
    if (consumer->committing != NULL)
        consumer->committing->member_epoch = 0;
    for (struct core_commit *commit = consumer->commits; commit != NULL; commit = commit->next)
        commit->member_epoch = 0;
}

void core_consumer_commits_cancel(struct core_consumer *consumer)
{
    struct core_commit *commit;

    if (consumer->committing != NULL) {
        run_notify(consumer->committing, ERR_OUTCOME_UNKNOWN, "the consumer was destroyed during the commit");
        consumer->committing->commit.consumer = NULL;
    }
    consumer->committing = NULL;
    core_timer_clear(&consumer->core->timers, &consumer->commits_timer);
    core_timer_clear(&consumer->core->timers, &consumer->auto_commit_timer);
    while ((commit = commits_pop(consumer)) != NULL)
        commit_drop(commit, ERR_CANCELED, "the consumer was destroyed");
}
