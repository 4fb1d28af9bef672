/* The consumer workload's producer, membership changes and bookkeeping. */
#include "tests/cluster/support/consumer_workload.h"
#include "client/cli/base/connect_profile.h"
#include "client/cli/util/operation.h"

#include "client/cli/base/cli.h"
#include <inttypes.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>

#include "tests/cluster/support/consumer_workload_member.h"

enum { STABLE_EVERY_MS = 2, DESCRIBE_TIMEOUT_MS = 1000, FLUSH_TIMEOUT_MS = 30000 };

/* ---- bookkeeping ---- */

static void grow(struct consumer_workload_partition *p, uint64_t index)
{
    size_t capacity = p->capacity != 0 ? p->capacity : 4096;
    while (capacity <= index) {
        capacity *= 2;
    }
    if (capacity == p->capacity) {
        return;
    }
    p->processed = realloc(p->processed, capacity);
    p->acknowledged = realloc(p->acknowledged, capacity);
    if (p->processed == NULL || p->acknowledged == NULL) {
        abort();
    }
    memset(p->processed + p->capacity, 0, capacity - p->capacity);
    memset(p->acknowledged + p->capacity, 0, capacity - p->capacity);
    p->capacity = capacity;
}

static void update_gap(struct consumer_workload_partition *p, int member, uint64_t now)
{
    uint64_t since = p->last_ns > p->watched_ns ? p->last_ns : p->watched_ns;
    if (since != 0 && now - since > p->longest_ns) {
        p->longest_ns = now - since;
    }
    if (member != p->watched_reader && p->taken_over_ns == 0) {
        p->taken_over_ns = now;
    }
    p->last_ns = now;
    p->reader = member;
}

void consumer_workload_record(struct consumer_workload *c, int member, int32_t partition, int64_t offset)
{
    if (partition < 0 || partition >= (int32_t)c->partitions ||
        offset < c->partition[partition].first_offset) {
        return;
    }
    pthread_mutex_lock(&c->lock);
    struct consumer_workload_partition *p = &c->partition[partition];
    int64_t index = offset - p->first_offset;
    grow(p, (uint64_t)index);
    if (p->processed[index] == 0) {
        c->processed++;
    } else {
        c->duplicates++;
    }
    if (p->processed[index] < UINT8_MAX) {
        p->processed[index]++;
    }
    update_gap(p, member, cli_now_ns());
    pthread_mutex_unlock(&c->lock);
}

/* ---- the producer ---- */

static void on_delivery(void *data, const struct flotilla_delivery *d)
{
    struct consumer_workload *c = data;
    if (d->status != 0) {
        snprintf(c->error, sizeof(c->error), "%s", d->message);
        return;
    }
    pthread_mutex_lock(&c->lock);
    struct consumer_workload_partition *p = &c->partition[d->partition];
    grow(p, (uint64_t)(d->offset - p->first_offset));
    p->acknowledged[d->offset - p->first_offset] = 1;
    c->acknowledged++;
    pthread_mutex_unlock(&c->lock);
}

static void produce_steadily(struct consumer_workload *c, struct flotilla_producer *producer)
{
    uint64_t started = cli_now_ns();
    for (uint64_t number = 0; !c->stop; number++) {
        uint64_t due = started + (uint64_t)((double)number * 1e9 / (double)c->rate), now = cli_now_ns();
        if (due > now + 1000000u) {
            cli_sleep_ms((int64_t)((due - now) / 1000000u));
        }
        char value[32];
        int size = snprintf(value, sizeof(value), "%" PRIu64, number);
        struct flotilla_new_record outgoing = FLOTILLA_NEW_RECORD(.value = value, .value_size = (size_t)size);
        flotilla_produce(producer, c->topic, (int32_t)(number % c->partitions), &outgoing, NULL, 0);
    }
    flotilla_producer_flush(producer, FLUSH_TIMEOUT_MS, NULL, 0);
}

static void *producer_main(void *argument)
{
    struct consumer_workload *c = argument;
    struct flotilla_client *client = NULL;
    struct flotilla_producer *producer = NULL;
    struct flotilla_options *options = flotilla_options_create();
    flotilla_options_set(options, "delivery.thread", "io", NULL, 0);
    if (cli_connect_profile(&client, c->bootstrap, c->profile, options, c->error, sizeof(c->error)) == 0 &&
        flotilla_producer_create(&producer, client, options, on_delivery, c, c->error, sizeof(c->error)) ==
            0) {
        produce_steadily(c, producer);
    }
    flotilla_producer_destroy(producer);
    flotilla_client_destroy(client);
    flotilla_options_destroy(options);
    return NULL;
}

bool consumer_workload_start(struct consumer_workload *c)
{
    pthread_mutex_init(&c->lock, NULL);
    for (uint32_t i = 0; i < c->partitions; i++) {
        c->partition[i].reader = c->partition[i].watched_reader = CONSUMER_WORKLOAD_NO_MEMBER;
    }
    if (cli_connect_profile(&c->client, c->bootstrap, c->profile, NULL, c->error, sizeof(c->error)) != 0) {
        return false;
    }
    for (uint32_t i = 0; i < c->partitions; i++) {
        if (flotilla_offset_list(c->client, c->topic, (int32_t)i, FLOTILLA_OFFSET_END, FLUSH_TIMEOUT_MS,
                                 &c->partition[i].first_offset, c->error, sizeof(c->error)) != 0) {
            c->stop = true; /* There is no producer to join. */
            return false;
        }
    }
    return pthread_create(&c->producer, NULL, producer_main, c) == 0;
}

/* ---- membership ---- */

int consumer_workload_join(struct consumer_workload *c, bool as_process)
{
    for (int i = 0; i < CONSUMER_WORKLOAD_MEMBERS_MAX; i++) {
        struct consumer_workload_member *m = &c->member[i];
        if (m->is_used) {
            continue;
        }
        memset(m, 0, sizeof(*m));
        m->workload = c;
        m->is_used = as_process ? consumer_workload_member_spawn(m) : consumer_workload_member_run(m);
        if (!m->is_used) {
            snprintf(c->error, sizeof(c->error), "%s", m->error);
        }
        return m->is_used ? i : CONSUMER_WORKLOAD_NO_MEMBER;
    }
    snprintf(c->error, sizeof(c->error), "too many members");
    return CONSUMER_WORKLOAD_NO_MEMBER;
}

static bool stop_member(struct consumer_workload_member *m)
{
    bool ok = true;
    m->stop = true;
    if (m->pid != 0) {
        int status = 0;
        kill(m->pid, SIGTERM);
        kill(m->pid, SIGCONT);
        pthread_join(m->thread, NULL);
        waitpid(m->pid, &status, 0);
        ok = WIFEXITED(status) && (WEXITSTATUS(status) == CLI_OK || WEXITSTATUS(status) == CLI_INTERRUPTED);
    } else {
        pthread_join(m->thread, NULL);
        ok = m->error[0] == 0;
    }
    m->is_used = false;
    return ok;
}

bool consumer_workload_leave(struct consumer_workload *c, int member)
{
    struct consumer_workload_member *m = &c->member[member];
    bool ok = stop_member(m);
    if (!ok) {
        snprintf(c->error, sizeof(c->error), "member %d: %.480s", member, m->error);
    }
    return ok;
}

bool consumer_workload_signal(struct consumer_workload *c, int member, int signal)
{
    struct consumer_workload_member *m = &c->member[member];
    if (m->pid == 0 || kill(m->pid, signal) != 0) {
        return false;
    }
    if (signal == SIGKILL) {
        pthread_join(m->thread, NULL);
        waitpid(m->pid, NULL, 0);
        m->is_used = false;
    }
    return true;
}

unsigned consumer_workload_size(const struct consumer_workload *c)
{
    unsigned size = 0;
    for (int i = 0; i < CONSUMER_WORKLOAD_MEMBERS_MAX; i++) {
        size += c->member[i].is_used;
    }
    return size;
}

unsigned consumer_workload_rebalances(const struct consumer_workload *c)
{
    unsigned total = 0;
    for (int i = 0; i < CONSUMER_WORKLOAD_MEMBERS_MAX; i++) {
        total += c->member[i].rebalances;
    }
    return total;
}

static bool is_stable(struct consumer_workload *c, unsigned members)
{
    json_t *group, *row;
    size_t assigned = 0;
    if (cli_client_call(c->client, "getGroup", json_pack("{ss sb}", "group", c->group, "skip_lag", true),
                        false, DESCRIBE_TIMEOUT_MS, &group, NULL) != 0) {
        return false;
    }
    for (size_t i = 0; (row = json_array_get(cli_member(group, "partitions"), i)) != NULL; i++) {
        assigned += cli_member(row, "member") != NULL;
    }
    bool stable = cli_member_integer(group, "member_count") == members &&
                  strcmp(cli_member_text(group, "state"), "stable") == 0 &&
                  assigned == (members > 0 ? c->partitions : 0);
    json_decref(group);
    return stable;
}

double consumer_workload_wait_stable(struct consumer_workload *c, unsigned members, uint64_t since_ns,
                                     int64_t timeout_ms)
{
    uint64_t deadline = cli_now_ns() + (uint64_t)timeout_ms * 1000000u;
    while (!is_stable(c, members)) {
        if (cli_now_ns() > deadline) {
            return -1;
        }
        cli_sleep_ms(STABLE_EVERY_MS);
    }
    return (double)(cli_now_ns() - since_ns) / 1e6;
}

/* ---- delivery gaps ---- */

void consumer_workload_watch(struct consumer_workload *c)
{
    pthread_mutex_lock(&c->lock);
    for (uint32_t i = 0; i < c->partitions; i++) {
        struct consumer_workload_partition *p = &c->partition[i];
        p->watched_reader = p->reader;
        p->watched_ns = cli_now_ns();
        p->longest_ns = p->taken_over_ns = 0;
    }
    pthread_mutex_unlock(&c->lock);
}

void consumer_workload_get_gaps(struct consumer_workload *c, struct consumer_workload_gaps *s)
{
    memset(s, 0, sizeof(*s));
    pthread_mutex_lock(&c->lock);
    for (uint32_t i = 0; i < c->partitions; i++) {
        const struct consumer_workload_partition *p = &c->partition[i];
        double gap_ms = (double)p->longest_ns / 1e6;
        if (p->taken_over_ns != 0) {
            s->moved_ms[s->moved++] = gap_ms;
        } else {
            s->stayed_ms[s->stayed++] = gap_ms;
        }
    }
    pthread_mutex_unlock(&c->lock);
}

double consumer_workload_wait_taken_over(struct consumer_workload *c, int member, int64_t timeout_ms)
{
    uint64_t deadline = cli_now_ns() + (uint64_t)timeout_ms * 1000000u;
    for (;;) {
        bool complete = true;
        double last_ms = 0;
        pthread_mutex_lock(&c->lock);
        for (uint32_t i = 0; i < c->partitions; i++) {
            const struct consumer_workload_partition *p = &c->partition[i];
            double ms = p->taken_over_ns != 0 ? (double)(p->taken_over_ns - p->watched_ns) / 1e6 : 0;
            complete &= p->watched_reader != member || p->taken_over_ns != 0;
            last_ms = p->watched_reader == member && ms > last_ms ? ms : last_ms;
        }
        pthread_mutex_unlock(&c->lock);
        if (complete || cli_now_ns() > deadline) {
            return complete ? last_ms : -1;
        }
        cli_sleep_ms(STABLE_EVERY_MS);
    }
}

static bool has_committed(const struct consumer_workload *c, uint64_t since_ns)
{
    for (int i = 0; i < CONSUMER_WORKLOAD_MEMBERS_MAX; i++) {
        if (c->member[i].is_used && c->member[i].commit_ns > since_ns) {
            return true;
        }
    }
    return false;
}

double consumer_workload_wait_commit(struct consumer_workload *c, uint64_t since_ns, int64_t timeout_ms)
{
    uint64_t deadline = cli_now_ns() + (uint64_t)timeout_ms * 1000000u;
    while (!has_committed(c, since_ns)) {
        if (cli_now_ns() > deadline) {
            return -1;
        }
        cli_sleep_ms(STABLE_EVERY_MS);
    }
    return (double)(cli_now_ns() - since_ns) / 1e6;
}

/* ---- shutdown ---- */

static uint64_t unprocessed(struct consumer_workload *c)
{
    uint64_t count = 0;
    pthread_mutex_lock(&c->lock);
    for (uint32_t i = 0; i < c->partitions; i++) {
        const struct consumer_workload_partition *p = &c->partition[i];
        for (size_t k = 0; k < p->capacity; k++) {
            count += p->acknowledged[k] != 0 && p->processed[k] == 0;
        }
    }
    pthread_mutex_unlock(&c->lock);
    return count;
}

static void stop_producer(struct consumer_workload *c)
{
    if (!c->stop) {
        c->stop = true;
        pthread_join(c->producer, NULL);
    }
}

uint64_t consumer_workload_finish(struct consumer_workload *c, int64_t timeout_ms)
{
    uint64_t deadline = cli_now_ns() + (uint64_t)timeout_ms * 1000000u;
    stop_producer(c);
    while (unprocessed(c) > 0 && cli_now_ns() < deadline) {
        cli_sleep_ms(10);
    }
    for (int i = 0; i < CONSUMER_WORKLOAD_MEMBERS_MAX; i++) {
        if (c->member[i].is_used && !stop_member(&c->member[i]) && c->error[0] == 0) {
            snprintf(c->error, sizeof(c->error), "member %d: %.480s", i, c->member[i].error);
        }
    }
    return unprocessed(c);
}

void consumer_workload_close(struct consumer_workload *c)
{
    stop_producer(c);
    for (int i = 0; i < CONSUMER_WORKLOAD_MEMBERS_MAX; i++) {
        if (c->member[i].is_used) {
            stop_member(&c->member[i]);
        }
    }
    flotilla_client_destroy(c->client);
    for (uint32_t i = 0; i < c->partitions; i++) {
        free(c->partition[i].processed);
        free(c->partition[i].acknowledged);
    }
    pthread_mutex_destroy(&c->lock);
}
