/* Provides the cluster time. This file polls the node's *sources* for timekeeper.h, has the time saved, and
 * reports wrong clocks. The sources of core 0 are the voters of the metadata log, so the cost per host does
 * not grow with the cluster. The only source of any other core is core 0, so a host has one time and one
 * vote. */
#include "node/cluster/clock/clock.h"
#include "node/cluster/clock/cluster_time.h"
#include "node/cluster/clock/timekeeper.h"
#include "node/cluster/clock/timestamps.h"
#include "node/cluster/peers/peers.h"
#include "node/env/sabotage.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

_Static_assert((int)NODE_SET_MAX <= (int)CLOCK_VOTERS_MAX, "every voter needs a sample");
_Static_assert(STEP_TIMES_MAX == 2 * WALL_STEPS_MAX, "a step has two times");

enum {
    POLL_INTERVAL_MS = 1000,
    UNSET_POLL_INTERVAL_MS = 20,
    REQUEST_TIMEOUT_MS = 5000,
    SAMPLE_AGE_MAX_MS = 2500,
    SAVE_INTERVAL_MS = 60000,
    ROUNDING_MS = 2, /* The error of a difference between two clocks that are read in milliseconds. */
};

/* Its callback frees it. */
struct clock_request {
    struct rpc_request rpc;
    struct cluster *cluster;
    struct clock_source *source; /* NULL once the response no longer counts. */
    int64_t sent_ms;
};

struct clock_source {
    uint32_t id;
    struct clock_request *request; /* The one in flight, or NULL. */
    bool has_sample, is_agreed;
    struct clock_sample sample;
    struct wall_steps steps;
};

struct cluster_clock {
    struct cluster *cluster;
    struct timekeeper keeper;
    struct clock_source sources[NODE_SET_MAX];
    unsigned source_count;
    struct env_timer timer;
    struct saved_time saved;
    int64_t save_due_ms;
    int64_t latest_ms; /* The last result of cluster_time_ms. */
    bool was_skewed, was_adrift;
};

static struct cluster_clock *clock_of(const struct cluster *c)
{
    return cluster_parts(c)->clock;
}

static bool is_first_core(const struct cluster *c)
{
    return core_of_node(cluster_self(c)) == 0;
}

static struct clock_reading read_clocks(struct env *env)
{
    int64_t uptime_ms = env_uptime_ms(env);
    return (struct clock_reading){uptime_ms, max_i64(env_wall_ms(env), 0)};
}

/* A preemption between the two reads would look like a step of the clock. */
static struct clock_reading read_clocks_together(struct env *env)
{
    enum { RETRIES = 3 };
    struct clock_reading now = read_clocks(env);
    for (unsigned i = 0; i < RETRIES && env_uptime_ms(env) != now.uptime_ms; i++)
        now = read_clocks(env);
    return now;
}

/* ---- updating ---- */

static struct clock_ballot ballot_of(const struct cluster *c, struct clock_reading now)
{
    const struct cluster_clock *k = clock_of(c);
    const struct clock_sample own = {timekeeper_report(&k->keeper, now), now.uptime_ms, now.uptime_ms,
                                     &k->keeper.steps};
    if (!k->keeper.is_set && env_sabotaged(cluster_env(c), SABOTAGE_TIME_SET_ALONE))
        return (struct clock_ballot){.voters = 1, .count = 1, .samples = {own}};
    struct clock_ballot ballot = {.voters = k->source_count};
    for (const struct clock_source *s = k->sources; s < k->sources + k->source_count; s++) {
        if (s->id == cluster_self(c))
            ballot.samples[ballot.count++] = own;
        else if (s->has_sample && now.uptime_ms - s->sample.received_ms <= SAMPLE_AGE_MAX_MS)
            ballot.samples[ballot.count++] = s->sample;
    }
    return ballot;
}

static bool is_adrift(const struct cluster *c)
{
    return llabs(cluster_time_lead_ms(c)) > CLOCK_TOLERANCE_MS;
}

static void log_changes(struct cluster *c)
{
    struct cluster_clock *k = clock_of(c);
    bool skewed = cluster_clock_skewed(c), adrift = is_adrift(c);
    if (adrift && !k->was_adrift)
        LOG(cluster_logger(c), LOG_WARN,
            "the cluster time differs from most clocks, and approaches them slowly", "lead_ms=%" PRId64,
            cluster_time_lead_ms(c));
    if (skewed && !k->was_skewed)
        LOG(cluster_logger(c), LOG_ERROR, "this node's clock differs from most clocks, and is ignored",
            "offset_ms=%" PRId64, cluster_clock_offset_ms(c));
    if (!skewed && k->was_skewed)
        LOG(cluster_logger(c), LOG_INFO, "this node's clock agrees with most clocks again",
            "offset_ms=%" PRId64, cluster_clock_offset_ms(c));
    k->was_skewed = skewed;
    k->was_adrift = adrift;
}

/* A step is saved immediately, because the next process would take it for a part of the outage. */
static void save_if_due(struct cluster *c, struct clock_reading now)
{
    struct cluster_clock *k = clock_of(c);
    const struct saved_time next = timekeeper_save(&k->keeper, now);
    int64_t elapsed_ms = next.time_ms - k->saved.time_ms;
    if (now.uptime_ms < k->save_due_ms &&
        llabs(next.wall_ms - k->saved.wall_ms - elapsed_ms) <= CLOCK_PRECISION_MS &&
        llabs(next.clock_ms - k->saved.clock_ms - elapsed_ms) <= CLOCK_PRECISION_MS)
        return;
    peers_of(c)->is_dirty = true;
    cluster_wake(c);
}

static void update(struct cluster *c)
{
    struct timekeeper *keeper = &clock_of(c)->keeper;
    const struct clock_reading now = read_clocks_together(cluster_env(c));
    const struct clock_ballot ballot = ballot_of(c, now);
    bool was_set = keeper->is_set, had_doubt = keeper->doubt_until_ms != 0;
    int64_t step_ms = timekeeper_update(keeper, &ballot, now);
    if (!had_doubt && keeper->doubt_until_ms != 0)
        LOG(cluster_logger(c), LOG_WARN,
            "the clocks disagree on the length of the outage; start the other nodes", "wait_ms=%d",
            CLOCK_DOUBT_MS);
    if (keeper->is_set != was_set)
        cluster_wake(c);
    if (!keeper->is_set || !is_first_core(c))
        return;
    if (step_ms != 0)
        LOG(cluster_logger(c), LOG_WARN,
            "this node had lost the cluster time, and has taken it from its peers", "step_ms=%" PRId64,
            step_ms);
    log_changes(c);
    save_if_due(c, now);
}

/* ---- passing the steps on ---- */

void cluster_record_clock(const struct cluster *c, struct clock_record *record)
{
    const struct wall_steps *steps = &clock_of(c)->keeper.steps;
    *record = (struct clock_record){.lead_ms = cluster_time_lead_ms(c)};
    for (unsigned i = 0; i < steps->count; i++) {
        record->steps_ms[record->count++] = steps->items[i].from_ms;
        record->steps_ms[record->count++] = steps->items[i].to_ms;
    }
}

/* Returns false, and keeps the steps before it, if one is invalid. */
static bool load_steps(struct wall_steps *steps, const int64_t *steps_ms, size_t count)
{
    steps->count = 0;
    for (size_t i = 0; i + 1 < count; i += 2)
        if (!wall_steps_load(steps, (struct wall_step){steps_ms[i], steps_ms[i + 1]}))
            return false;
    return true;
}

bool cluster_inherit_steps(struct cluster *c, const int64_t *steps_ms, size_t count)
{
    struct wall_steps *own = &clock_of(c)->keeper.steps, wanted;
    (void)load_steps(&wanted, steps_ms, count);
    if (wanted.count == 0 && own->count == 0)
        return true;
    /* Without any step, the next start would take this cluster's lead for one. */
    if (wanted.count == 0)
        (void)wall_steps_load(&wanted, (struct wall_step){0, 0});

    if (own->count != wanted.count ||
        memcmp(own->items, wanted.items, own->count * sizeof *own->items) != 0) {
        *own = wanted;
        peers_of(c)->is_dirty |= is_first_core(c);
        cluster_wake(c);
    }
    return !is_first_core(c) || (!peers_of(c)->is_dirty && !peers_of(c)->is_saving);
}

/* ---- polling ---- */

void clock_handle_request(void *data, struct rpc_call *call, const struct rpc_received *request)
{
    const struct cluster *c = data;
    const struct clock_report report = timekeeper_report(&clock_of(c)->keeper, read_clocks(cluster_env(c)));
    bool is_sibling = nodes_share_host(rpc_call_sender(call), cluster_self(c));
    (void)request;
    if (is_sibling && !report.is_set) {
        rpc_respond(call, ERR_NOT_READY, NULL);
        return;
    }
    Flotilla__ClockResponse response = FLOTILLA__CLOCK_RESPONSE__INIT;
    response.is_set = report.is_set;
    response.is_agreed = clock_of(c)->keeper.is_agreed;
    response.time_ms = report.time_ms;
    response.wall_ms = report.wall_ms;
    response.clock_ms = is_sibling ? report.wall_ms : report.clock_ms;
    response.corrected_ms = report.corrected_ms;

    struct clock_record record;
    cluster_record_clock(c, &record);
    response.steps_ms = record.steps_ms;
    response.n_steps_ms = record.count;
    rpc_respond(call, 0, &(struct rpc_body){.header = &response.base});
}

static void take_sample(const struct clock_request *request, const Flotilla__ClockResponse *r)
{
    const struct clock_report report = {r->is_set, r->time_ms, r->wall_ms, r->clock_ms, r->corrected_ms};
    struct clock_source *s = request->source;
    s->has_sample = clock_report_is_valid(&report) && load_steps(&s->steps, r->steps_ms, r->n_steps_ms);
    s->is_agreed = r->is_agreed;
    s->sample = (struct clock_sample){report, request->sent_ms, env_uptime_ms(cluster_env(request->cluster)),
                                      &s->steps};
    update(request->cluster);
}

static void on_response(struct rpc_request *rpc, int status, const struct rpc_received *received)
{
    struct clock_request *request = container_of(rpc, struct clock_request, rpc);
    Flotilla__ClockResponse *response =
        status == 0 ? flotilla__clock_response__unpack(NULL, received->header_size, received->header) : NULL;
    if (request->source != NULL) {
        request->source->request = NULL;
        if (response != NULL)
            take_sample(request, response);
    }
    flotilla__clock_response__free_unpacked(response, NULL);
    free(request);
}

static void poll_source(struct cluster *c, struct clock_source *s)
{
    struct clock_request *request = memory_alloc(sizeof *request);
    *request = (struct clock_request){.cluster = c, .source = s, .sent_ms = env_uptime_ms(cluster_env(c))};
    if (rpc_request_send(cluster_options(c)->rpc, &request->rpc, s->id, RPC_REQUEST_CLOCK,
                         &(struct rpc_body){0}, REQUEST_TIMEOUT_MS, on_response) == 0)
        s->request = request;
    else
        free(request);
}

static void reset_source(struct clock_source *s, uint32_t id)
{
    if (s->request != NULL)
        s->request->source = NULL;
    *s = (struct clock_source){.id = id};
}

static void choose_sources(struct cluster *c)
{
    struct cluster_clock *k = clock_of(c);
    const struct node_set first_core = {.count = 1, .ids = {host_of_node(cluster_self(c))}};
    const struct node_set *wanted = is_first_core(c) ? &peers_of(c)->voters : &first_core;
    k->source_count = wanted->count;
    for (unsigned i = 0; i < NODE_SET_MAX; i++) {
        uint32_t id = i < wanted->count ? wanted->ids[i] : 0;
        if (k->sources[i].id != id)
            reset_source(&k->sources[i], id);
    }
}

static void on_timer(struct env_timer *timer)
{
    struct cluster_clock *k = container_of(timer, struct cluster_clock, timer);
    struct cluster *c = k->cluster;
    choose_sources(c);
    for (struct clock_source *s = k->sources; s < k->sources + k->source_count; s++)
        if (s->id != cluster_self(c) && s->request == NULL)
            poll_source(c, s);
    update(c);
    uint64_t interval_ms = k->keeper.is_set ? POLL_INTERVAL_MS : UNSET_POLL_INTERVAL_MS;
    env_timer_start(cluster_env(c), timer, interval_ms * NS_PER_MS, on_timer);
}

/* ---- life cycle ---- */

struct cluster_clock *clock_create(struct cluster *c, const struct cluster_options *options)
{
    struct cluster_clock *k = memory_zalloc(sizeof *k);
    k->cluster = c;
    const bool has_saved = options->addresses != NULL && !options->resets_time;
    if (has_saved)
        k->saved = options->addresses->time;
    timekeeper_init(&k->keeper, k->saved, read_clocks_together(cluster_env(c)));
    if (has_saved)
        k->keeper.steps = options->addresses->steps;
    return k;
}

void clock_start(struct cluster *c)
{
    on_timer(&clock_of(c)->timer);
}

void clock_stop(struct cluster *c)
{
    env_timer_stop(cluster_env(c), &clock_of(c)->timer);
    for (unsigned i = 0; i < NODE_SET_MAX; i++)
        reset_source(&clock_of(c)->sources[i], 0);
}

void clock_save(struct cluster *c, struct address_book *book)
{
    struct cluster_clock *k = clock_of(c);
    if (k->keeper.is_set && is_first_core(c)) {
        k->saved = timekeeper_save(&k->keeper, read_clocks_together(cluster_env(c)));
        k->save_due_ms = k->saved.uptime_ms + SAVE_INTERVAL_MS;
    }
    book->time = k->saved;
    if (is_first_core(c))
        book->steps = k->keeper.steps;
}

/* ---- queries ---- */

int64_t cluster_time_ms(const struct cluster *c)
{
    struct cluster_clock *k = clock_of(c);
    const struct clock_report now = timekeeper_report(&k->keeper, read_clocks(cluster_env(c)));
    if (env_sabotaged(cluster_env(c), SABOTAGE_OWN_CLOCK_TRUSTED))
        return now.clock_ms;
    if (!now.is_set)
        return max_i64(now.time_ms, now.clock_ms); /* A late timestamp cannot cause an early deletion. */
    /* Rounding must neither set the time apart from a correct clock, nor make it go back. */
    int64_t time_ms = llabs(now.time_ms - now.clock_ms) <= ROUNDING_MS ? now.clock_ms : now.time_ms;
    if (time_ms > k->latest_ms || time_ms < k->latest_ms - 2 * ROUNDING_MS)
        k->latest_ms = time_ms;
    return k->latest_ms;
}

int64_t cluster_time_lead_ms(const struct cluster *c)
{
    return timekeeper_lead_ms(&clock_of(c)->keeper);
}

int64_t cluster_wall_ms(const struct cluster *c)
{
    if (env_sabotaged(cluster_env(c), SABOTAGE_STAMPED_BY_OWN_CLOCK))
        return read_clocks(cluster_env(c)).clock_ms;
    return cluster_time_ms(c) - cluster_time_lead_ms(c);
}

const struct wall_steps *cluster_wall_steps(const struct cluster *c)
{
    return &clock_of(c)->keeper.steps;
}

bool cluster_clock_trusted(const struct cluster *c)
{
    return clock_of(c)->keeper.is_set;
}

bool cluster_time_is_agreed(const struct cluster *c)
{
    return clock_of(c)->keeper.is_agreed && (is_first_core(c) || clock_of(c)->sources[0].is_agreed);
}

bool cluster_clock_skewed(const struct cluster *c)
{
    return llabs(cluster_clock_offset_ms(c)) > CLOCK_TOLERANCE_MS;
}

int64_t cluster_clock_offset_ms(const struct cluster *c)
{
    const struct clock_report now =
        timekeeper_report(&clock_of(c)->keeper, read_clocks_together(cluster_env(c)));
    return now.is_set ? now.clock_ms - now.wall_ms : 0;
}

void clock_check(const struct cluster *c, struct problem_list *list)
{
    int64_t offset_ms = cluster_clock_offset_ms(c);
    if (llabs(offset_ms) > CLOCK_TOLERANCE_MS)
        problem_add(list, PROBLEM_CLOCK_SKEWED, "the clock is %lld s %s the majority's time",
                    llabs(offset_ms / 1000), offset_ms < 0 ? "behind" : "ahead of");
}
