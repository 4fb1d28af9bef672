/* A key is "+" or "-", followed by the number of its record. */
#include "tests/sim/schemas/checked_producer.h"
#include "client/core/producer/accumulator.h"
#include "proto/contract.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/sim/clients/client.h"

enum { RECORDS = 2000, BURST_MAX = 12, PENDING_MAX = 60, PAUSE_MAX_MS = 60, KEY_SIZE = 1 + sizeof(uint32_t) };

struct sent_record {
    bool is_valid, has_report;
    int64_t acknowledged_at, read_at; /* Offsets, or -1. */
};

struct checked_producer {
    struct sim_cluster *cluster;
    struct history *history;
    const char *topic;
    int32_t schema_id;
    struct sim_client *client;
    struct accumulator *accumulator;
    struct core_producer *core;
    struct env_timer timer;
    bool is_woken, is_finishing;
    struct sent_record records[RECORDS];
    uint32_t sent, reported, next_to_read;
};

static void wake(void *data)
{
    struct checked_producer *p = data;
    p->is_woken = true;
    client_wake(p->client);
}

static uint64_t now_ns(void *data)
{
    return env_now_ns(((struct checked_producer *)data)->client->env);
}

static void on_iteration_end(void *data)
{
    struct checked_producer *p = data;
    if (p->is_woken) {
        p->is_woken = false;
        core_producer_wake(p->core);
    }
    accumulator_poll(p->accumulator, 0);
}

static void on_delivery(void *data, const struct flotilla_delivery *d)
{
    struct checked_producer *p = data;
    struct sent_record *r = d->opaque;
    if (r->has_report || d->status == (r->is_valid ? ERR_CONTRACT_VIOLATED : 0))
        history_fail(p->history, "checked record %td got a wrong or second report: %s", r - p->records,
                     error_name(d->status));
    r->has_report = true;
    r->acknowledged_at = d->status == 0 ? d->offset : -1;
    p->reported++;
    counters_add(p->cluster->counters, "contract_records_rejected", d->status == ERR_CONTRACT_VIOLATED);
}

static void send_record(struct checked_producer *p)
{
    struct sent_record *r = &p->records[p->sent];
    *r = (struct sent_record){.is_valid = client_random(p->client, 8) != 0, .read_at = -1};
    char key[KEY_SIZE] = {r->is_valid ? '+' : '-'};
    memcpy(key + 1, &p->sent, sizeof p->sent);
    struct bytes value = {0};
    schema_prefix_append(&value, r->is_valid ? p->schema_id : INT32_MAX);
    bytes_put_u8(&value, 0);
    const struct accumulator_record record = {.topic = p->topic,
                                              .timestamp_ms = env_wall_ms(p->client->env),
                                              .key = key,
                                              .key_size = sizeof key,
                                              .value = value.data,
                                              .value_size = value.size,
                                              .opaque = r};
    p->sent += accumulator_append(p->accumulator, &record) == 0;
    bytes_close(&value);
}

static void on_timer(struct env_timer *timer)
{
    struct checked_producer *p = container_of(timer, struct checked_producer, timer);
    if (p->is_finishing || p->sent + BURST_MAX > RECORDS)
        return;
    for (uint64_t n = client_random(p->client, BURST_MAX); n > 0 && p->sent - p->reported < PENDING_MAX; n--)
        send_record(p);
    env_timer_start(p->client->env, timer, client_random(p->client, PAUSE_MAX_MS * NS_PER_MS), on_timer);
    client_wake(p->client);
}

struct checked_producer *checked_producer_create(struct sim_cluster *cluster, struct history *history,
                                                 const char *topic, int32_t schema_id)
{
    struct checked_producer *p = memory_alloc(sizeof *p);
    *p = (struct checked_producer){
        .cluster = cluster, .history = history, .topic = topic, .schema_id = schema_id};
    /* Blocking would hang the single-threaded simulator. */
    static const char *const options[] = {
        "block.ms", "0", "request.timeout.ms", "2000", "delivery.timeout.ms", "10000", NULL};
    p->client =
        client_create(cluster->sim, sim_host_create(cluster->sim, "checked"), cluster->count, options);
    if (cluster->options.is_secure)
        client_log_in(p->client, ACCOUNT_ROOT, history);
    struct client_settings *settings = &p->client->settings;
    settings->compression = client_random(p->client, 2) == 0 ? BATCH_LZ4 : BATCH_NONE;
    const struct accumulator_hooks hooks = {.data = p, .wake = wake, .now_ns = now_ns};
    p->accumulator =
        accumulator_create(settings, &hooks, on_delivery, p, client_random(p->client, UINT64_MAX));
    p->core = core_producer_create(p->client->core, settings, p->accumulator);
    client_add_user(p->client, on_iteration_end, p);
    env_timer_start(p->client->env, &p->timer, 0, on_timer);
    return p;
}

bool checked_producer_finish(struct checked_producer *p)
{
    p->is_finishing = true;
    return p->reported == p->sent;
}

void checked_producer_read(struct checked_producer *p, const struct record *record)
{
    uint32_t number;
    if (record->key_size != KEY_SIZE)
        return;
    memcpy(&number, (const char *)record->key + 1, sizeof number);
    struct sent_record *r = &p->records[number];
    /* A record that timed out may still arrive after later ones. */
    bool is_ordered = r->acknowledged_at >= 0;
    if (r->read_at >= 0 || (is_ordered && number < p->next_to_read))
        history_fail(p->history, "checked record %u is stored twice or out of order", number);
    r->read_at = record->offset;
    if (is_ordered)
        p->next_to_read = number + 1;
    counters_add(p->cluster->counters, "contract_records_read", 1);
}

void checked_producer_audit(const struct checked_producer *p, int64_t start_offset)
{
    for (const struct sent_record *r = p->records; r < p->records + p->sent; r++)
        if (r->acknowledged_at >= start_offset && r->read_at != r->acknowledged_at)
            history_fail(p->history, "checked record %td is not at its acknowledged offset %lld",
                         r - p->records, (long long)r->acknowledged_at);
}
