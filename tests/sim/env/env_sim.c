/* The event loop of the simulated environment: virtual time, hosts and their processes. */
#include "tests/sim/env/env_sim.h"
#include "node/base/assert.h"
#include "proto/util/memory.h"
#include "tests/sim/env/env_sim_internal.h"
#include <stdlib.h>
#include <string.h>

/* Every loop iteration takes some virtual time. Otherwise a zero-delay timer that restarts itself would stop
 * the clock. */
static const uint64_t ITERATION_NS = 200;
/* Upper limit on the duration of a job. Without it, a job with many syncs on a slow disk would stay slow long
 * after the disk is healed. */
static const uint64_t JOB_MAX_NS = UINT64_C(10000000000);
static const uint64_t WALL_START_MS = UINT64_C(1767225600000); /* 2026-01-01 */

static const struct env_ops process_ops;

const struct sim_host *volatile sim_heap_owner;

void *sim_kernel_realloc(void *block, size_t size)
{
    const struct sim_host *owner = sim_heap_owner;
    sim_heap_owner = NULL;
    block = memory_realloc(block, size);
    sim_heap_owner = owner;
    return block;
}

/* ---- hash and randomness ---- */

void sim_hash_add(struct sim *sim, uint64_t value)
{
    uint64_t h = (sim->hash ^ value) * 0x9fb21c651e98df25u;
    sim->hash = h ^ (h >> 29);
}

static uint64_t word_at(const unsigned char *data)
{
    uint64_t word;
    memcpy(&word, data, sizeof(word));
    return word;
}

/* Mixes a word into a hash state. Each operation is invertible, so every input byte affects the result. */
static uint64_t fold(uint64_t state, uint64_t word)
{
    uint64_t h = (state ^ word) * UINT64_C(0x9fb21c651e98df25);
    return h << 32 | h >> 32;
}

/* Most inputs are short, so this uses a small hash. An unrolled CRC would evict the code under test from the
 * instruction cache. */
void sim_hash_add_bytes(struct sim *sim, const void *data, size_t size)
{
    const unsigned char *at = data;
    unsigned char rest[16] = {0};
    uint64_t odd = size, even = 0;
    for (; size >= sizeof(rest); at += sizeof(rest), size -= sizeof(rest)) {
        even = fold(even, word_at(at));
        odd = fold(odd, word_at(at + 8));
    }
    memcpy(rest, at, size);
    sim_hash_add(sim, fold(even, word_at(rest)));
    sim_hash_add(sim, fold(odd, word_at(rest + 8)));
}

uint64_t sim_hash(const struct sim *sim)
{
    return sim->hash;
}

uint64_t sim_random(struct sim *sim, uint64_t limit)
{
    return prng_below(&sim->prng, limit);
}

uint64_t sim_random_between(struct sim *sim, uint64_t min, uint64_t max)
{
    return min + prng_below(&sim->prng, max - min + 1);
}

/* ---- running ---- */

uint64_t sim_now_ns(const struct sim *sim)
{
    return sim->now_ns;
}

static void loop_end(struct sim_process *p, bool silent);

static bool is_busy(struct sim_process *p)
{
    return p->open_streams > 0 || p->works_pending > 0 || env_has_deferred(&p->env);
}

static void iteration_end(struct sim_process *p)
{
    p->host->sim->now_ns += ITERATION_NS;
    p->host->iterations++;
    sim_heap_owner = p->host;
    if (!p->dead)
        env_run_deferred(&p->env);
    sim_heap_owner = NULL;
    if (p->end_request.cb != NULL && !p->dead && !is_busy(p))
        loop_end(p, false);
}

/* Runs the deferred tasks that were scheduled by the test, or were left over from an earlier loop
 * iteration. */
static void run_deferred(struct sim *sim)
{
    for (unsigned i = 0; i < sim->host_count; i++)
        SIM_FOR_EACH_LOOP (p, sim->hosts[i])
            if (!p->frozen && env_has_deferred(&p->env))
                iteration_end(p);
}

enum { RATE_ONE = 1000000 };

static uint64_t local_ns(const struct sim_process *p)
{
    uint64_t passed_ns = p->host->sim->now_ns - p->clock.since_ns;
    if (p->clock.rate != RATE_ONE)
        passed_ns = (uint64_t)((__uint128_t)passed_ns * p->clock.rate / RATE_ONE);
    return p->clock.local_ns + passed_ns;
}

/* Returns the virtual time at which the process's clock reaches `deadline_ns`. */
static uint64_t virtual_ns(const struct sim_process *p, uint64_t deadline_ns)
{
    if (deadline_ns <= p->clock.local_ns)
        return p->clock.since_ns;
    uint64_t left = deadline_ns - p->clock.local_ns;
    if (left > UINT64_MAX / 4)
        return UINT64_MAX; /* The deadline is beyond the end of any run. */
    if (p->clock.rate != RATE_ONE)
        left = (uint64_t)(((__uint128_t)left * RATE_ONE + p->clock.rate - 1) / p->clock.rate);
    return p->clock.since_ns + left;
}

static void find_soonest(struct sim *sim)
{
    unsigned first = 0;
    for (unsigned i = 1; i < sim->host_count; i++)
        if (sim->next.due_ns[i] < sim->next.due_ns[first])
            first = i;
    sim->next.soonest = first;
}

/* Updates the time of a host's next timer. It searches all hosts only if the earliest timer may have changed,
 * which is rare. */
static void set_due(struct sim *sim, unsigned host, uint64_t due_ns)
{
    uint64_t before_ns = sim->next.due_ns[host], first_ns = sim->next.due_ns[sim->next.soonest];
    if (due_ns == before_ns)
        return;
    sim->next.due_ns[host] = due_ns;
    if (host == sim->next.soonest ? due_ns > before_ns : due_ns <= first_ns)
        find_soonest(sim);
}

/* Updates the cached next timer and deferred-task flag of a host. */
static void refresh_next(struct sim *sim, struct sim_host *host)
{
    uint64_t first_ns = UINT64_MAX;
    SIM_FOR_EACH_LOOP (p, host) {
        if (p->frozen)
            continue;
        uint64_t due_ns =
            p->env.timers.size > 0 ? virtual_ns(p, timer_heap_next(&p->env.timers)) : UINT64_MAX;
        if (due_ns < first_ns) {
            first_ns = due_ns;
            host->due_loop = p;
        }
        sim->next.deferred |= env_has_deferred(&p->env);
    }
    set_due(sim, host->index, first_ns);
}

static void refresh_next_all(struct sim *sim)
{
    sim->next.deferred = sim->next.stale = false;
    for (unsigned i = 0; i < sim->host_count; i++)
        refresh_next(sim, sim->hosts[i]);
}

/* Runs an event. Returns the host whose loop ran it, or NULL if no process ran. */
static struct sim_host *event_fire(struct sim *sim, struct sim_event *event)
{
    struct sim_process *p = event->process;
    if (p != NULL && p->dead) {
        event->drop(event);
        return NULL;
    }
    if (p != NULL && p->frozen) {
        list_push(&p->held, &event->held);
        return NULL;
    }
    sim_hash_add(sim, sim->now_ns);
    sim_hash_add(sim, p == NULL ? SIM_MAX_HOSTS : p->host->index);
    sim_heap_owner = p != NULL ? p->host : NULL;
    event->fire(event);
    if (p == NULL)
        return NULL;
    iteration_end(p);
    return p->host;
}

static void timers_fire(struct sim_process *p)
{
    sim_hash_add(p->host->sim, p->host->sim->now_ns);
    sim_hash_add(p->host->sim, p->host->index);
    sim_heap_owner = p->host;
    env_run_timers(&p->env.timers, local_ns(p));
    iteration_end(p);
}

/* Runs the next deferred tasks, event or timer. Returns false if nothing is due by `limit_ns`. */
static bool step(struct sim *sim, uint64_t limit_ns)
{
    if (sim->next.stale)
        refresh_next_all(sim);
    if (sim->next.deferred) {
        run_deferred(sim);
        sim->next.stale = true;
        return true;
    }
    unsigned soonest_host = sim->next.soonest;
    uint64_t timer_ns = sim->next.due_ns[soonest_host];
    uint64_t event_ns = sim_event_next_ns(sim);
    uint64_t at_ns = event_ns <= timer_ns ? event_ns : timer_ns;
    if (at_ns > limit_ns || at_ns == UINT64_MAX)
        return false;
    if (at_ns > sim->now_ns)
        sim->now_ns = at_ns;
    struct sim_host *host = sim->hosts[soonest_host];
    if (event_ns <= timer_ns)
        host = event_fire(sim, sim_event_pop(sim));
    else
        timers_fire(host->due_loop);
    if (host != NULL)
        refresh_next(sim, host);
    return true;
}

bool sim_run_until(struct sim *sim, uint64_t duration_ns, bool (*done)(void *data), void *data)
{
    uint64_t end_ns = sim->now_ns + duration_ns;
    sim->next.stale = true;
    do {
        if (done != NULL && done(data))
            return true;
        sim->next.stale |= done != NULL;
    } while (sim->now_ns <= end_ns && step(sim, end_ns));
    if (sim->now_ns < end_ns)
        sim->now_ns = end_ns;
    return false;
}

void sim_run_for(struct sim *sim, uint64_t duration_ns)
{
    sim_run_until(sim, duration_ns, NULL, NULL);
}

/* ---- clocks and random numbers of a process ---- */

static struct sim *sim_of(struct env *env)
{
    return sim_process_of(env)->host->sim;
}

static uint64_t now_ns(struct env *env)
{
    return local_ns(sim_process_of(env));
}

/* Inside a job, the clock includes the time that the job has spent on disk I/O. */
static uint64_t clock_ns(struct env *env)
{
    const struct sim_process *p = sim_process_of(env);
    return local_ns(p) + (p->job_syncs != NULL ? p->job_cost_ns : 0);
}

static int64_t uptime_ms(struct env *env)
{
    return (int64_t)(now_ns(env) / 1000000);
}

int64_t sim_wall_ms(const struct sim *sim)
{
    return (int64_t)(WALL_START_MS + sim->now_ns / 1000000);
}

static int64_t wall_us(struct env *env)
{
    return (sim_wall_ms(sim_of(env)) + sim_process_of(env)->host->wall_step_ms) * 1000 +
           (int64_t)(sim_of(env)->now_ns / 1000 % 1000);
}

static uint64_t random_number(struct env *env)
{
    return prng_next(&sim_process_of(env)->prng);
}

static void random_bytes(struct env *env, void *out, size_t size)
{
    unsigned char *at = out;
    for (size_t i = 0; i < size; i++)
        at[i] = (unsigned char)random_number(env);
}

/* ---- worker jobs ---- */

struct sim_work {
    struct sim_event event;
    struct list node; /* Linked into process->works until the job has run. */
    struct sim_syncs syncs;
    struct sim_process *process;
    struct env_work *job;
};

static void work_drop(struct sim_event *event)
{
    struct sim_work *w = container_of(event, struct sim_work, event);
    list_remove(&w->node);
    free(w);
}

static void work_done(struct sim_event *event)
{
    struct sim_work *w = container_of(event, struct sim_work, event);
    struct env_work *job = w->job;
    w->process->works_pending--;
    sim_syncs_close(&w->syncs, w->syncs.count, &w->process->host->syncing);
    free(w);
    job->done(job);
}

/* Runs the entire job at one instant of virtual time. Its completion callback and the effect of its syncs are
 * delayed by the time that it spent on disk I/O. */
static void work_run(struct sim_event *event)
{
    struct sim_work *w = container_of(event, struct sim_work, event);
    struct sim_process *p = w->process;
    struct sim *sim = p->host->sim;
    list_remove(&w->node);
    p->job_cost_ns = 0;
    p->job_syncs = &w->syncs;
    list_push(&p->host->syncing, &w->syncs.node);
    w->job->work(w->job);
    p->job_syncs = NULL;
    sim_syncs_end(&w->syncs);
    uint64_t wake_ns = sim_random_between(sim, 2000, 10000);
    uint64_t cost_ns = p->job_cost_ns < JOB_MAX_NS ? p->job_cost_ns : JOB_MAX_NS;
    sim_event_schedule(sim, event, sim->now_ns + cost_ns + wake_ns, p, work_done, work_drop);
}

static void submit(struct env *env, struct env_work *job, uint64_t delay_ns)
{
    struct sim_process *p = sim_process_of(env);
    if (p->dead)
        return;
    struct sim *sim = p->host->sim;
    struct sim_work *w = memory_zalloc(sizeof(*w));
    w->process = p;
    w->job = job;
    sim_syncs_init(&w->syncs, p->host->disk);
    list_push(&p->works, &w->node);
    p->works_pending++;
    sim_event_schedule(sim, &w->event, sim->now_ns + delay_ns + sim_random_between(sim, 2000, 20000), p,
                       work_run, work_drop);
}

static void work(struct env *env, struct env_work *job)
{
    submit(env, job, sim_host_of(env)->job_delay_ns);
}

static void compute(struct env *env, struct env_work *job)
{
    submit(env, job, 0);
}

/* Simulates jobs that a power loss interrupts. Each pending job runs with probability 1/2, but its syncs have
 * no effect. */
static void works_lose_power(struct sim_process *p)
{
    p->losing_power = true;
    LIST_FOR_EACH (node, &p->works) {
        struct sim_work *w = LIST_ITEM(node, struct sim_work, node);
        if (sim_random(p->host->sim, 2) == 0)
            w->job->work(w->job);
    }
}

/* ---- posts (the simulator has only one thread) ---- */

struct sim_post {
    struct sim_event event;
    struct env_post *post;
};

static void post_drop(struct sim_event *event)
{
    free(container_of(event, struct sim_post, event));
}

static void post_fire(struct sim_event *event)
{
    struct env_post *request = container_of(event, struct sim_post, event)->post;
    post_drop(event);
    request->cb(request);
}

static void post(struct env *env, struct env_post *request)
{
    struct sim_process *p = sim_process_of(env);
    if (p->dead)
        return;
    struct sim_post *s = memory_zalloc(sizeof(*s));
    s->post = request;
    sim_event_schedule(p->host->sim, &s->event, p->host->sim->now_ns, p, post_fire, post_drop);
}

/* ---- processes ---- */

static struct sim_process *process_create(struct sim_host *host)
{
    struct sim_process *p = memory_zalloc(sizeof(*p));
    struct sim *sim = host->sim;
    env_init(&p->env, &process_ops);
    p->env.is_simulated = true;
    p->host = host;
    sim_bucket_connect(p);
    prng_init(&p->prng, prng_next(&sim->prng));
    p->clock.local_ns = sim_random_between(sim, 1, UINT64_C(1000000000000));
    p->clock.since_ns = sim->now_ns;
    p->clock.rate = (uint64_t)(RATE_ONE + host->drift_ppm);
    list_init(&p->held);
    list_init(&p->works);
    list_init(&p->files);
    list_init(&p->streams);
    list_init(&p->listeners);
    list_push(&host->processes, &p->node);
    if (host->process == NULL) {
        host->process = p;
    } else {
        p->clock = host->process->clock;
        p->next_loop = host->process->next_loop;
        host->process->next_loop = p;
    }
    host->iterations++;
    sim->next.stale = true;
    return p;
}

/* Completes the syncs in flight when a process dies. After a kill the kernel completes all of them. After a
 * power loss only a random prefix of each job's syncs takes effect. The newest job goes first, because it can
 * force earlier ones to complete. */
static void syncs_end(struct sim_host *host, bool power_loss)
{
    while (!list_empty(&host->syncing)) {
        struct sim_syncs *syncs = LIST_ITEM(list_last(&host->syncing), struct sim_syncs, node);
        unsigned n = syncs->count;
        sim_syncs_close(syncs, power_loss ? (unsigned)sim_random(host->sim, n + 1) : n, &host->syncing);
    }
}

static void loop_end(struct sim_process *p, bool silent)
{
    struct sim_process **link = &p->host->process;
    while (*link != p)
        link = &(*link)->next_loop;
    *link = p->next_loop;
    p->dead = true;
    p->host->sim->next.stale = true;
    timer_heap_close(&p->env.timers);
    while (!list_empty(&p->env.deferred))
        list_remove(list_first(&p->env.deferred));
    while (!list_empty(&p->env.flushes))
        list_remove(list_first(&p->env.flushes));
    while (!list_empty(&p->held)) {
        struct sim_event *event = LIST_ITEM(list_first(&p->held), struct sim_event, held);
        list_remove(&event->held);
        event->drop(event);
    }
    sim_net_release(p, silent);
    sim_files_release(p);
}

/* Ends a process. Afterwards the simulator accesses no memory that belongs to the code under test. */
static void process_end(struct sim_host *host, bool silent)
{
    syncs_end(host, silent);
    while (host->process != NULL)
        loop_end(host->process, silent);
}

static bool has_killed_process;

/* LeakSanitizer calls this function before it checks. A killed process cannot free its memory, and that
 * memory looks like any other leak. */
int __lsan_is_turned_off(void);
int __lsan_is_turned_off(void)
{
    return has_killed_process;
}

static void process_kill(struct sim_host *host, bool silent)
{
    has_killed_process |= host->process != NULL;
    process_end(host, silent);
}

static void process_free(struct sim_process *p)
{
    p->env.timers.size = 0; /* A timer started after the process died may already be freed. */
    env_close(&p->env);
    sim_net_free(p);
    sim_files_free(p);
    free(p);
}

static void process_run(struct env *env)
{
    struct sim_process *p = sim_process_of(env);
    p->stopping = false;
    p->host->sim->next.stale = true;
    while (!p->dead && !p->stopping && step(p->host->sim, UINT64_MAX - 1))
        ;
}

static void process_run_once(struct env *env, bool wait)
{
    struct sim *sim = sim_of(env);
    sim->next.stale = true;
    step(sim, wait ? UINT64_MAX - 1 : sim->now_ns);
}

static void process_stop(struct env *env)
{
    sim_process_of(env)->stopping = true;
}

static int process_on_signal(struct env *env, int signal, void (*cb)(void *data, int signal), void *data)
{
    struct sim_process *p = sim_process_of(env);
    if (p->signal_count == SIM_MAX_SIGNALS)
        return ERR_INVALID_ARGUMENT;
    p->signals[p->signal_count++] = (struct sim_signal){signal, cb, data};
    return 0;
}

static void process_destroy(struct env *env)
{
    struct sim_process *p = sim_process_of(env);
    struct sim *sim = p->host->sim;
    if (p->dead)
        return;
    ASSERT(list_empty(&p->listeners));
    uint64_t end_ns = sim->now_ns + UINT64_C(60000000000);
    sim->next.stale = true;
    while (is_busy(p)) {
        bool more = step(sim, end_ns);
        ASSERT(more); /* This fails if a stream was left open. */
    }
    if (p == p->host->process)
        process_end(p->host, false);
    else
        loop_end(p, false);
}

static uint64_t memory_bytes(struct env *env)
{
    (void)env;
    return 0; /* A run must not depend on the real machine. */
}

static const struct env_ops process_ops = {
    .now_ns = now_ns,
    .clock_ns = clock_ns,
    .uptime_ms = uptime_ms,
    .wall_us = wall_us,
    .random = random_number,
    .random_bytes = random_bytes,
    .memory_bytes = memory_bytes,
    .work = work,
    .compute = compute,
    .post = post,
    .file_open = sim_file_or_key_open,
    .dir_create = sim_dir_create,
    .dir_sync = sim_dir_sync,
    .dir_list = sim_dir_list,
    .rename = sim_rename,
    .rename_exclusive = sim_rename_exclusive,
    .remove = sim_remove,
    .dir_remove = sim_dir_remove,
    .disk_usage = sim_disk_usage,
    .connect = sim_connect,
    .listen = sim_listen,
    .attach = sim_attach,
    .run = process_run,
    .run_once = process_run_once,
    .stop = process_stop,
    .on_signal = process_on_signal,
    .destroy = process_destroy,
};

/* ---- hosts ---- */

struct sim_host *sim_host_create(struct sim *sim, const char *name)
{
    ASSERT(sim->host_count < SIM_MAX_HOSTS);
    struct sim_host *host = memory_zalloc(sizeof(*host));
    host->sim = sim;
    host->name = memory_strdup(name);
    host->index = sim->host_count;
    host->disk = sim_disk_create(sim);
    host->next_port = 40000;
    list_init(&host->processes);
    list_init(&host->syncing);
    sim->hosts[sim->host_count++] = host;
    process_create(host);
    return host;
}

const char *sim_host_name(const struct sim_host *host)
{
    return host->name;
}

uint64_t sim_host_iterations(const struct sim_host *host)
{
    return host->iterations;
}

uint64_t sim_host_received_bytes(const struct sim_host *host)
{
    return host->received_bytes;
}

struct sim_calls sim_host_calls(const struct sim_host *host)
{
    return host->calls;
}

void sim_host_delay_jobs(struct sim_host *host, uint64_t ns)
{
    host->job_delay_ns = ns;
}

struct env *sim_host_env(struct sim_host *host)
{
    return host->process == NULL ? NULL : &host->process->env;
}

struct sim_host *sim_host_of(struct env *env)
{
    return sim_process_of(env)->host;
}

struct env *sim_host_add_loop(struct sim_host *host)
{
    ASSERT(host->process != NULL);
    struct env *env = &process_create(host)->env;
    env->sabotage = host->process->env.sabotage;
    env->small_thresholds = host->process->env.small_thresholds;
    env->max_feature_level = host->process->env.max_feature_level;
    return env;
}

/* The request only causes a loop iteration, at the end of which an idle loop ends. */
static void on_end_request(struct env_post *request)
{
    (void)request;
}

void sim_loop_end(struct env *env)
{
    struct sim_process *p = sim_process_of(env);
    ASSERT(p->dead || (p != p->host->process && list_empty(&p->listeners)));
    env_post(env, &p->end_request, on_end_request);
}

void sim_host_kill(struct sim_host *host)
{
    process_kill(host, false);
}

void sim_host_crash(struct sim_host *host)
{
    SIM_FOR_EACH_LOOP (p, host)
        works_lose_power(p);
    process_kill(host, true);
    sim_disk_lose_power(host->disk);
}

void sim_host_crash_during(struct sim_host *host, void (*run)(void *data), void *data)
{
    struct sim_process *p = host->process;
    struct sim_syncs syncs;
    ASSERT(p->works_pending == 0);
    sim_syncs_init(&syncs, host->disk);
    list_push(&p->host->syncing, &syncs.node);
    p->job_syncs = &syncs;
    run(data);
    p->job_syncs = NULL;
    sim_syncs_end(&syncs);
    process_kill(host, true);
    sim_disk_lose_power(host->disk);
}

void sim_crash_all(struct sim *sim)
{
    for (unsigned i = 0; i < sim->host_count; i++)
        sim_host_crash(sim->hosts[i]);
}

struct env *sim_host_restart(struct sim_host *host)
{
    ASSERT(host->process == NULL);
    return &process_create(host)->env;
}

void sim_loop_freeze(struct env *env)
{
    sim_of(env)->next.stale = true;
    sim_process_of(env)->frozen = true;
}

void sim_host_freeze(struct sim_host *host)
{
    SIM_FOR_EACH_LOOP (p, host)
        sim_loop_freeze(&p->env);
}

static void loop_thaw(struct sim_process *p)
{
    struct sim_host *host = p->host;
    p->frozen = false;
    host->sim->next.stale = true;
    while (!list_empty(&p->held)) {
        struct sim_event *event = LIST_ITEM(list_first(&p->held), struct sim_event, held);
        list_remove(&event->held);
        sim_event_schedule(host->sim, event, host->sim->now_ns, p, event->fire, event->drop);
    }
}

void sim_host_thaw(struct sim_host *host)
{
    SIM_FOR_EACH_LOOP (p, host)
        loop_thaw(p);
}

void sim_freeze_all(struct sim *sim)
{
    for (unsigned i = 0; i < sim->host_count; i++)
        sim_host_freeze(sim->hosts[i]);
}

void sim_thaw_all(struct sim *sim)
{
    for (unsigned i = 0; i < sim->host_count; i++)
        sim_host_thaw(sim->hosts[i]);
}

void sim_host_step_wall_clock(struct sim_host *host, int64_t by_ms)
{
    host->wall_step_ms += by_ms;
}

int32_t sim_host_drift_ppm(const struct sim_host *host)
{
    return host->drift_ppm;
}

void sim_host_drift(struct sim_host *host, int32_t ppm)
{
    host->drift_ppm = ppm;
    SIM_FOR_EACH_LOOP (p, host) {
        p->clock.local_ns = local_ns(p);
        p->clock.since_ns = host->sim->now_ns;
        p->clock.rate = (uint64_t)(RATE_ONE + ppm);
    }
    host->sim->next.stale = true;
}

struct sim_signal_event {
    struct sim_event event;
    int signal;
};

static void signal_drop(struct sim_event *event)
{
    free(container_of(event, struct sim_signal_event, event));
}

static void signal_fire(struct sim_event *event)
{
    struct sim_process *p = event->process;
    int signal = container_of(event, struct sim_signal_event, event)->signal;
    signal_drop(event);
    for (unsigned i = 0; i < p->signal_count; i++) {
        if (p->signals[i].signal == signal)
            p->signals[i].cb(p->signals[i].data, signal);
    }
}

void sim_host_signal(struct sim_host *host, int signal)
{
    if (host->process == NULL)
        return;
    struct sim_signal_event *s = memory_zalloc(sizeof(*s));
    s->signal = signal;
    sim_event_schedule(host->sim, &s->event, host->sim->now_ns, host->process, signal_fire, signal_drop);
}

/* ---- creation and destruction ---- */

struct sim *sim_create(uint64_t seed)
{
    struct sim *sim = memory_zalloc(sizeof(*sim));
    prng_init(&sim->prng, seed);
    memset(sim->next.due_ns, 0xff, sizeof(sim->next.due_ns));
    sim->latency_min_ns = 30000;
    sim->latency_max_ns = 150000;
    list_init(&sim->connections);
    return sim;
}

static void host_destroy(struct sim_host *host)
{
    while (!list_empty(&host->processes)) {
        struct sim_process *p = LIST_ITEM(list_first(&host->processes), struct sim_process, node);
        list_remove(&p->node);
        process_free(p);
    }
    sim_disk_destroy(host->disk);
    free(host->name);
    free(host);
}

void sim_destroy(struct sim *sim)
{
    for (unsigned i = 0; i < sim->host_count; i++)
        process_end(sim->hosts[i], false);
    while (sim_event_next_ns(sim) != UINT64_MAX) {
        struct sim_event *event = sim_event_pop(sim);
        event->drop(event);
    }
    for (unsigned i = 0; i < sim->host_count; i++)
        host_destroy(sim->hosts[i]);
    ASSERT(list_empty(&sim->connections));
    free(sim->bucket_observer);
    free(sim->events);
    free(sim->immediate.ring);
    free(sim);
}
