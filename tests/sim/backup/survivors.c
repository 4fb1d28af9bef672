/* The checker, and the readers of the history's first topic. */
#include "tests/sim/backup/survivors.h"
#include "client/core/consumer/inbox.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "tests/sim/backup/survivor.h"
#include "tests/sim/kafka/fetcher.h"
#include "tests/sim/protocols/clients.h"
#include <inttypes.h>

struct survivors {
    struct run *run;
    struct sim_host *host;
    struct survivor readers[SURVIVOR_KINDS];
    unsigned count;
    struct stream_survivors *of_stream; /* NULL in a run without the protocol workload. */
};

void survivor_receive(struct survivor *s, int64_t offset)
{
    int64_t rank = rank_of(s->history, s->topic, 0, offset);
    if (rank != s->next_rank)
        history_fail(s->history,
                     "a reader (%s) at offset %" PRId64 " of %s gets offset %" PRId64
                     ", but its next record is at %" PRId64,
                     s->name, s->position.next_offset, s->topic, offset,
                     rank_to_offset(s->history, s->topic, 0, s->next_rank));
    if (offset < s->position.next_offset)
        history_fail(s->history, "a reader (%s) gets offset %" PRId64 " of %s twice", s->name, offset,
                     s->topic);
    s->position.next_offset = offset + 1;
    s->next_rank = rank + 1;
    s->is_done = rank >= s->first_new_rank;
}

/* ---- libflotilla ---- */

struct native_reader {
    struct survivor *survivor;
    struct sim_client *client;
    struct inbox *inbox;
    struct core_consumer *core;
    bool is_woken;
};

static void wake(void *data)
{
    struct native_reader *n = data;
    n->is_woken = true;
    client_wake(n->client);
}

static void subscribe(struct native_reader *n)
{
    core_consumer_subscribe(n->core, n->survivor->topic, 0, FLOTILLA_START_OFFSET,
                            n->survivor->position.next_offset);
    client_wake(n->client);
}

static void poll_native(void *data)
{
    struct native_reader *n = data;
    for (struct flotilla_batch *batch; (batch = inbox_poll(n->inbox, 0)) != NULL;) {
        bool has_failed = batch->kind == INBOX_ERROR;
        for (const struct flotilla_record *r; (r = flotilla_batch_next(batch)) != NULL;)
            survivor_receive(n->survivor, r->offset);
        flotilla_batch_release(batch);
        if (has_failed)
            subscribe(n);
    }
    if (n->is_woken) {
        n->is_woken = false;
        core_consumer_wake(n->core);
    }
}

static void start_native(struct survivors *all)
{
    struct native_reader *n = memory_zalloc(sizeof(*n));
    n->survivor = &all->readers[SURVIVOR_NATIVE];
    n->client = workload_create_client(&all->run->workload, all->host, NULL, ACCOUNT_READER);
    n->inbox = inbox_create(&(struct inbox_hooks){.data = n, .wake = wake});
    client_advance(n->client);
    n->core = core_consumer_create(n->client->core, &n->client->settings, n->inbox);
    client_add_user(n->client, poll_native, n);
    subscribe(n);
}

/* ---- Kafka ---- */

struct kafka_reader {
    struct survivor *survivor;
    struct model_client client;
    struct model_fetcher fetcher;
};

static void on_record(void *data, unsigned topic, unsigned partition, int64_t offset)
{
    struct kafka_reader *k = data;
    survivor_receive(k->survivor, offset);
    k->survivor->position.leader_epoch = k->fetcher.positions[topic][partition].last_epoch;
    k->fetcher.may_be_ahead = false;
}

static void poll_kafka(void *data)
{
    struct kafka_reader *k = data;
    if (!k->survivor->is_done && k->client.topics[0].partition_count > 0)
        model_fetcher_poll(&k->fetcher);
}

static void start_kafka(struct survivors *all, enum survivor_kind kind)
{
    struct survivor *s = &all->readers[kind];
    struct kafka_reader *k = memory_zalloc(sizeof(*k));
    const struct model_options options =
        workload_kafka_options(&all->run->workload, all->host, ACCOUNT_READER);
    bool has_epochs = kind == SURVIVOR_KAFKA_EPOCHS;
    k->survivor = s;
    model_client_init(&k->client, &options, model_profile_at(has_epochs ? MODEL_PROFILES - 1 : 0), poll_kafka,
                      k);
    model_fetcher_init(&k->fetcher, &k->client, on_record, k);
    model_fetcher_assign(&k->fetcher, 0, 0, s->position.next_offset,
                         has_epochs ? s->position.leader_epoch : -1);
    k->fetcher.may_be_ahead = s->position.next_offset > s->first_new_rank;
}

/* ---- all readers ---- */

static void start_topic_readers(struct survivors *all)
{
    start_native(all);
    start_kafka(all, SURVIVOR_KAFKA);
    start_kafka(all, SURVIVOR_KAFKA_EPOCHS);
}

struct survivors *survivors_create(struct run *r)
{
    static const char *const names[SURVIVOR_KINDS] = {"native", "kafka", "kafka-epochs", "jetstream",
                                                      "amqp",   "amqp1", "pulsar",       "http-events"};
    struct survivors *all = memory_zalloc(sizeof(*all));
    all->run = r;
    all->host = sim_host_create(r->sim, "survivors");
    all->count = r->protocols != NULL ? SURVIVOR_KINDS : SURVIVOR_JETSTREAM;
    for (unsigned i = 0; i < all->count; i++)
        all->readers[i] = (struct survivor){.position.leader_epoch = -1,
                                            .history = &r->history,
                                            .name = names[i],
                                            .topic = i < SURVIVOR_JETSTREAM ? "topic0" : STREAM,
                                            .first_new_rank = INT64_MAX};
    start_topic_readers(all);
    if (r->protocols != NULL)
        all->of_stream = stream_survivors_create(r, all->readers);
    return all;
}

void survivors_step(struct survivors *all)
{
    if (all != NULL && all->of_stream != NULL)
        stream_survivors_step(all->of_stream);
}

static void find_restored_end(void *data, struct sim_node *n, struct raft_group *g, struct partition *p)
{
    struct survivor *s = data;
    (void)n;
    if (p != NULL && raft_group_is_ready_leader(g) && partition_index(p) == 0 &&
        strcmp(partition_topic(p), s->topic) == 0)
        s->first_new_rank = rank_of(s->history, s->topic, 0, partition_high_watermark(p));
}

void survivors_resume(struct survivors *all, const struct survivors *first_run)
{
    for (unsigned i = 0; i < all->count; i++) {
        struct survivor *s = &all->readers[i];
        char counter[COUNTER_NAME_SIZE];
        CLUSTER_FOR_EACH_NODE (n, &all->run->cluster)
            if (cluster_node_is_up(n))
                cluster_each_group(n, find_restored_end, s);
        s->position = first_run->readers[i].position;
        snprintf(counter, sizeof(counter), "reader_ahead %s", s->name);
        counters_add(all->run->counters, counter, first_run->readers[i].next_rank > s->first_new_rank);
        s->next_rank = min_i64(first_run->readers[i].next_rank, s->first_new_rank);
    }
    if (all == first_run)
        return;
    sim_host_kill(all->host);
    sim_host_restart(all->host);
    start_topic_readers(all);
    if (all->of_stream != NULL)
        stream_survivors_disconnect(all->of_stream);
}

int64_t survivors_progress(const struct survivors *all)
{
    int64_t sum = 0;
    for (unsigned i = 0; i < all->count; i++)
        sum += all->readers[i].is_done ? all->readers[i].first_new_rank : all->readers[i].next_rank;
    return sum;
}

const char *survivors_find_waiting(const struct survivors *all)
{
    for (unsigned i = 0; i < all->count; i++)
        if (!all->readers[i].is_done)
            return all->readers[i].name;
    return NULL;
}
