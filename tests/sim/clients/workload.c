/* Runs the admin client, the client machines and the final audit. */
#include "tests/sim/clients/workload.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { MS = 1000000, CALL_MS = 8000 };
enum { END_OFFSET = -1, START_OFFSET = -2 }; /* As the timestamp of LIST_OFFSET. */

static const char *const client_options[] = {"batch.bytes",
                                             "16384",
                                             "metadata.refresh.ms",
                                             "1000",
                                             "delivery.timeout.ms",
                                             "8000",
                                             "request.timeout.ms",
                                             "500",
                                             "connect.timeout.ms",
                                             "300",
                                             NULL};

struct sim_client *workload_create_client(const struct workload *w, struct sim_host *host,
                                          const char *const *options, enum account account)
{
    struct sim_client *c = client_create(w->sim, host, w->nodes, options != NULL ? options : client_options);
    if (w->is_secure)
        client_log_in(c, account, w->history);
    return c;
}

/* ---- the admin client ---- */

struct admin_call {
    struct workload *workload;
    unsigned topic;
    unsigned partition;
    unsigned partitions;
    unsigned slot;
    int64_t known_end;
};

static struct admin_call *admin_call(struct workload *w)
{
    struct admin_call *a = memory_zalloc(sizeof(*a));
    a->workload = w;
    return a;
}

static void on_topic_created(void *data, int status, const uint8_t *header, size_t size, bool maybe_applied)
{
    struct admin_call *a = data;
    struct workload *w = a->workload;
    (void)header, (void)size, (void)maybe_applied;
    free(a);
    w->creating_topic = false;
    if (status == 0 || status == ERR_TOPIC_EXISTS)
        w->topics_created++;
}

static void create_topic(struct workload *w)
{
    char name[16];
    w->creating_topic = true;
    history_topic_name(w->topics_created, name);
    bool small = w->topics_created == HISTORY_RETAINED || sim_random(w->sim, 2) == 0;
    json_t *settings = json_pack("{ss ss}", "segment.bytes", small ? "65536" : "1048576", "compression.type",
                                 w->recompresses && sim_random(w->sim, 4) == 0 ? "snappy" : "producer");
    if (w->topics_created == HISTORY_RETAINED)
        json_object_set_new(settings, "retention.bytes", json_sprintf("%d", HISTORY_RETENTION_BYTES));
    json_t *arguments =
        json_pack("{ss si si so}", "name", name, "partitions", w->partitions[w->topics_created], "replicas",
                  w->replicas, "settings", settings);
    client_call_operation(w->admin, "createTopic", arguments, CALL_MS, on_topic_created, admin_call(w));
}

static void on_end_offset(void *data, int status, const uint8_t *header, size_t size, bool maybe_applied)
{
    struct admin_call *a = data;
    struct workload *w = a->workload;
    (void)maybe_applied;
    Flotilla__ListOffsetResponse *m =
        status == 0 ? flotilla__list_offset_response__unpack(NULL, size, header) : NULL;
    if (m != NULL) {
        history_end_reported(w->history, a->topic, a->partition, a->known_end, m->offset);
        if (w->audit_client != NULL)
            w->ends[a->topic][a->partition] = m->offset;
        flotilla__list_offset_response__free_unpacked(m, NULL);
    }
    free(a);
}

static void on_start_offset(void *data, int status, const uint8_t *header, size_t size, bool maybe_applied)
{
    struct admin_call *a = data;
    (void)maybe_applied;
    Flotilla__ListOffsetResponse *m =
        status == 0 ? flotilla__list_offset_response__unpack(NULL, size, header) : NULL;
    if (m != NULL) {
        a->workload->retained_starts[a->partition] = m->offset;
        flotilla__list_offset_response__free_unpacked(m, NULL);
    }
    free(a);
}

static void query_offset(struct workload *w, struct sim_client *client, unsigned topic, unsigned partition,
                         int64_t which)
{
    Flotilla__ListOffsetRequest m = FLOTILLA__LIST_OFFSET_REQUEST__INIT;
    char name[16];
    history_topic_name(topic, name);
    m.partition = partition;
    m.timestamp_ms = which;
    struct admin_call *a = admin_call(w);
    a->topic = topic;
    a->partition = partition;
    a->known_end = history_end(w->history, topic, partition);
    const struct client_call call = {.target = CORE_LEADER,
                                     .type = FRAME_LIST_OFFSET,
                                     .topic = name,
                                     .partition = partition,
                                     .timeout_ns = CALL_MS * (uint64_t)MS,
                                     .message = &m.base,
                                     .needs_topic_id = true,
                                     .cb = which == END_OFFSET ? on_end_offset : on_start_offset,
                                     .data = a};
    client_call(client, &call);
}

void workload_query_end_offset(struct workload *w, unsigned topic, unsigned partition)
{
    query_offset(w, w->admin, topic, partition, END_OFFSET);
}

static void on_admin_timer(struct env_timer *timer)
{
    struct workload *w = container_of(timer, struct workload, admin_timer);
    if (w->ended)
        return;
    if (workload_has_topics(w)) {
        unsigned topic = (unsigned)sim_random(w->sim, w->topics);
        query_offset(w, w->admin, topic, (unsigned)sim_random(w->sim, w->partitions[topic]), END_OFFSET);
    } else if (!w->creating_topic && !w->delays_topics) {
        create_topic(w);
    }
    env_timer_start(w->admin->env, timer, (1 + sim_random(w->sim, 100)) * MS, on_admin_timer);
}

bool workload_has_topics(const struct workload *w)
{
    return w->topics_created == w->topics;
}

/* ---- operations for the nemesis ---- */

static void on_grown(void *data, int status, const uint8_t *header, size_t size, bool maybe_applied)
{
    struct admin_call *a = data;
    (void)header, (void)size, (void)maybe_applied;
    if (status == 0) {
        a->workload->partitions[a->topic] = a->partitions;
        counters_add(a->workload->history->counters, "topics_grown", 1);
    }
    a->workload->growing[a->topic] = false;
    free(a);
}

void workload_grow_topic(struct workload *w)
{
    unsigned topic = (unsigned)sim_random(w->sim, w->topics);
    char name[16];
    if (w->growing[topic] || w->partitions[topic] + 1 >= HISTORY_PARTITIONS)
        return;
    struct admin_call *a = admin_call(w);
    a->topic = topic;
    a->partitions = w->partitions[topic] + 1;
    w->partitions_max[topic] = a->partitions;
    w->growing[topic] = true;
    history_topic_name(topic, name);
    client_call_operation(w->admin, "alterTopic",
                          json_pack("{ss si}", "topic", name, "partitions", a->partitions), CALL_MS, on_grown,
                          a);
}

static void on_churned(void *data, int status, const uint8_t *header, size_t size, bool maybe_applied)
{
    struct admin_call *a = data;
    struct workload *w = a->workload;
    (void)header, (void)size, (void)maybe_applied;
    w->churning[a->slot] = false;
    if (a->partitions == 0) { /* The request was a deletion. */
        if (status == 0 || status == ERR_UNKNOWN_TOPIC)
            w->churn[a->slot][0] = '\0';
        counters_add(w->history->counters, "topics_deleted", status == 0);
    } else {
        counters_add(w->history->counters, "topics_created", status == 0);
    }
    free(a);
}

static void churn_create(struct workload *w, unsigned slot, struct admin_call *a)
{
    snprintf(w->churn[slot], sizeof(w->churn[slot]), "churn%u", w->next_churn++);
    a->partitions = 1 + (uint32_t)sim_random(w->sim, 3);
    unsigned replicas = 1 + (unsigned)sim_random(w->sim, w->replicas);
    if (w->avoids_small_topics || (w->avoids_two_replicas && replicas == 2))
        replicas = w->replicas;
    json_t *arguments =
        json_pack("{ss si si}", "name", w->churn[slot], "partitions", a->partitions, "replicas", replicas);
    if (replicas == 2 && w->replicas > 2) { /* Only an assignment gives two replicas on a larger cluster. */
        json_t *assignment = json_array();
        for (unsigned i = w->next_churn; i < w->next_churn + a->partitions; i++)
            json_array_append_new(
                assignment, json_pack("{s[ii]}", "replicas", 1 + i % w->replicas, 1 + (i + 1) % w->replicas));
        json_decref(arguments);
        arguments = json_pack("{ss so}", "name", w->churn[slot], "assignment", assignment);
    }
    client_call_operation(w->admin, "createTopic", arguments, CALL_MS, on_churned, a);
}

static void churn_delete(struct workload *w, unsigned slot, struct admin_call *a)
{
    client_call_operation(w->admin, "deleteTopic", json_pack("{ss}", "topic", w->churn[slot]), CALL_MS,
                          on_churned, a);
}

void workload_churn_topic(struct workload *w)
{
    unsigned slot = (unsigned)sim_random(w->sim, WORKLOAD_CHURN);
    if (w->churning[slot])
        return;
    struct admin_call *a = admin_call(w);
    a->slot = slot;
    w->churning[slot] = true;
    if (w->churn[slot][0] == '\0')
        churn_create(w, slot, a);
    else
        churn_delete(w, slot, a);
}

static void on_defaults_changed(void *data, int status, const uint8_t *header, size_t size,
                                bool maybe_applied)
{
    struct admin_call *a = data;
    (void)header, (void)size, (void)maybe_applied;
    counters_add(a->workload->history->counters, "defaults_changed", status == 0);
    free(a);
}

void workload_churn_defaults(struct workload *w)
{
    static const char *const names[] = {"log.roll.ms", "message.max.bytes"};
    char value[16];
    snprintf(value, sizeof(value), "%u", 2000000 + (unsigned)sim_random(w->sim, 1000000));
    const char *name = names[sim_random(w->sim, 2)];
    json_t *arguments = json_pack("{s{ss?}}", "settings", name, sim_random(w->sim, 4) == 0 ? NULL : value);
    client_call_operation(w->admin, "alterDefaults", arguments, CALL_MS, on_defaults_changed, admin_call(w));
}

static void on_drained(void *data, int status, const uint8_t *header, size_t size, bool maybe_applied)
{
    struct admin_call *a = data;
    (void)header, (void)size, (void)maybe_applied;
    counters_add(a->workload->history->counters, "drains", status == 0);
    free(a);
}

void workload_drain(struct workload *w, uint32_t node, bool drain)
{
    client_call_operation(w->admin, drain ? "drainNode" : "undrainNode", json_pack("{si}", "node", (int)node),
                          CALL_MS, on_drained, admin_call(w));
}

/* ---- client machines ---- */

static struct sim_producer *add_producer(struct workload *w, unsigned machine)
{
    struct workload_machine *m = &w->machines[machine];
    /* The first machine uses the most common settings, acks=all with idempotence. The others choose at
     * random. */
    static const struct {
        int acks;
        bool idempotent;
    } kinds[] = {{-1, true}, {-1, false}, {1, true}, {1, false}, {0, false}};
    size_t kind = machine == 0 ? 0 : (size_t)sim_random(w->sim, sizeof(kinds) / sizeof(kinds[0]));
    unsigned topic = (unsigned)sim_random(w->sim, w->topics);
    const struct sim_producer_options options = {.acks = kinds[kind].acks,
                                                 .idempotent = kinds[kind].idempotent,
                                                 .topic = topic,
                                                 .partitions = w->partitions[topic],
                                                 .pause_ns = (2 + sim_random(w->sim, 50)) * MS,
                                                 .burst = 1 + (unsigned)sim_random(w->sim, 6),
                                                 .value_bytes =
                                                     topic == HISTORY_RETAINED ? 4000 : w->value_bytes};
    return producer_create(m->client, w->history, &options);
}

/* Chooses a reader's start position: usually the beginning, otherwise an offset, a timestamp or the end. */
static void choose_start(struct workload *w, struct sim_consumer_options *o)
{
    static const char *const names[] = {"reads_from_beginning", "reads_from_offset", "reads_from_time",
                                        "reads_from_end"};
    uint64_t kind = sim_random(w->sim, 2) == 0 ? 0 : sim_random(w->sim, 4);
    o->start = FLOTILLA_START_BEGINNING;
    o->partitions = w->partitions_max[o->topic];
    if (kind == 1) {
        int64_t end = INT64_MAX;
        for (unsigned p = 0; p < o->partitions; p++)
            end = history_end(w->history, o->topic, p) < end ? history_end(w->history, o->topic, p) : end;
        o->start = FLOTILLA_START_OFFSET;
        o->start_value = (int64_t)sim_random(w->sim, (uint64_t)end + 1);
    } else if (kind == 2) {
        o->start = FLOTILLA_START_TIME;
        o->start_value = env_wall_ms(w->admin->env) - (int64_t)sim_random(w->sim, 3000);
    } else if (kind == 3) {
        o->start = FLOTILLA_START_END;
    }
    counters_add(w->history->counters, names[kind], 1);
}

static struct sim_consumer *add_consumer(struct workload *w, unsigned machine)
{
    char name[40];
    struct consumer_group *group = &w->groups[machine];
    bool grouped = machine % 2 == 0;
    snprintf(name, sizeof(name), grouped ? "group %s" : "reader %s",
             grouped ? group->name : sim_host_name(w->machines[machine].host));
    struct sim_consumer_options options = {
        .name = name, .topic = machine % w->topics, .group = grouped ? group : NULL, .commit_ns = 20 * MS};
    if (!grouped)
        choose_start(w, &options);
    return consumer_create(w->machines[machine].client, w->history, &options);
}

struct model_options workload_kafka_options(const struct workload *w, struct sim_host *host,
                                            enum account account)
{
    return (struct model_options){.sim = w->sim,
                                  .host = host,
                                  .history = w->history,
                                  .nodes = w->nodes,
                                  .account = w->is_secure ? account : NO_ACCOUNT,
                                  .verbose = w->verbose};
}

/* Adds the machine's Kafka client. There is one producer per profile, and the remaining machine runs a
 * reader. */
static void add_kafka_client(struct workload *w, unsigned machine)
{
    struct workload_machine *m = &w->machines[machine];
    const struct model_options options =
        workload_kafka_options(w, m->host, machine >= MODEL_PROFILES ? ACCOUNT_READER : ACCOUNT_PRODUCER);
    if (machine >= MODEL_PROFILES)
        m->kafka_reader =
            model_reader_create(&options, model_profile_at((unsigned)sim_random(w->sim, MODEL_PROFILES)));
    else if (!w->ended)
        m->kafka_producer = model_producer_create(&options, model_profile_at(machine), w->value_bytes);
}

static void machine_start(struct workload *w, unsigned machine)
{
    struct workload_machine *m = &w->machines[machine];
    if (sim_host_env(m->host) == NULL)
        sim_host_restart(m->host);
    m->client = workload_create_client(w, m->host, NULL, ACCOUNT_APPLICATION);
    m->consumer = add_consumer(w, machine);
    if (!w->ended)
        m->producer = add_producer(w, machine);
    if (w->kafka)
        add_kafka_client(w, machine);
}

void workload_start(struct workload *w)
{
    w->started = true;
    for (unsigned i = 0; i < w->machine_count; i++)
        machine_start(w, i);
}

void workload_kill_client(struct workload *w)
{
    workload_kill_machine(w, (unsigned)sim_random(w->sim, w->machine_count));
}

void workload_kill_machine(struct workload *w, unsigned machine)
{
    struct workload_machine *m = &w->machines[machine];
    if (m->client == NULL)
        return;
    sim_host_kill(m->host);
    m->client = NULL;
    m->producer = NULL;
    m->consumer = NULL;
    m->kafka_producer = NULL;
    m->kafka_reader = NULL;
    m->stopped = m->slow = false;
    m->restart_ns = sim_now_ns(w->sim) + sim_random(w->sim, 500) * MS;
    counters_add(w->history->counters, "client_kills", 1);
}

static struct workload_machine *any_client(struct workload *w)
{
    struct workload_machine *m = &w->machines[sim_random(w->sim, w->machine_count)];
    return m->client != NULL && !m->stopped && !m->slow ? m : NULL;
}

void workload_freeze_client(struct workload *w)
{
    struct workload_machine *m = any_client(w);
    if (m == NULL)
        return;
    m->stopped = true;
    m->thaw_ns = sim_now_ns(w->sim) + (100 + sim_random(w->sim, 3000)) * MS;
    sim_host_freeze(m->host);
}

void workload_slow_client(struct workload *w)
{
    struct workload_machine *m = any_client(w);
    if (m == NULL)
        return;
    m->slow = true;
    m->thaw_ns = sim_now_ns(w->sim) + (500 + sim_random(w->sim, 3000)) * MS;
}

/* Freezes or thaws a machine that has a client fault. A slow machine runs for a tenth of the time. */
static void apply_client_fault(struct workload *w, struct workload_machine *m)
{
    if (!m->stopped && !m->slow)
        return;
    bool over = sim_now_ns(w->sim) >= m->thaw_ns;
    if (m->slow && !over && sim_random(w->sim, 10) != 0)
        sim_host_freeze(m->host);
    else if (m->slow || over)
        sim_host_thaw(m->host);
    if (over)
        m->stopped = m->slow = false;
}

void workload_heal_clients(struct workload *w)
{
    for (unsigned i = 0; i < w->machine_count; i++) {
        w->machines[i].thaw_ns = 0;
        apply_client_fault(w, &w->machines[i]);
    }
}

void workload_step(struct workload *w)
{
    for (unsigned i = 0; i < w->machine_count && w->started; i++) {
        struct workload_machine *m = &w->machines[i];
        apply_client_fault(w, m);
        if (m->client == NULL && sim_now_ns(w->sim) >= m->restart_ns)
            machine_start(w, i);
        if (m->kafka_producer != NULL && model_producer_close_if_broken(m->kafka_producer)) {
            m->kafka_producer = NULL;
            add_kafka_client(w, i);
        }
        if (m->producer == NULL || !producer_is_broken(m->producer) || w->ended)
            continue;
        counters_add(w->history->counters, "producers_replaced", 1);
        if (m->client->user_count < CLIENT_USERS_MAX) {
            m->producer = add_producer(w, i);
            continue;
        }
        sim_host_kill(m->host);
        sim_host_restart(m->host);
        machine_start(w, i);
    }
}

void workload_end(struct workload *w)
{
    w->ended = true;
    for (unsigned i = 0; i < WORKLOAD_MACHINES; i++) {
        if (w->machines[i].producer != NULL)
            producer_pause(w->machines[i].producer);
        if (w->machines[i].kafka_producer != NULL)
            model_producer_flush(w->machines[i].kafka_producer);
    }
}

bool workload_kafka_is_idle(const struct workload *w, char *why, size_t why_size)
{
    for (unsigned i = 0; i < WORKLOAD_MACHINES; i++) {
        const struct workload_machine *m = &w->machines[i];
        if (m->kafka_producer != NULL && !model_producer_is_idle(m->kafka_producer, why, why_size))
            return false;
        if (m->kafka_reader != NULL && !model_reader_is_idle(m->kafka_reader, why, why_size))
            return false;
    }
    return true;
}

bool workload_is_idle(const struct workload *w)
{
    for (unsigned i = 0; i < WORKLOAD_MACHINES; i++)
        if (w->machines[i].producer != NULL && producer_pending(w->machines[i].producer) > 0)
            return false;
    for (unsigned i = 0; i < WORKLOAD_CHURN; i++)
        if (w->churning[i])
            return false;
    return true;
}

/* ---- the audit ---- */

void workload_start_audit(struct workload *w)
{
    w->audit_client = workload_create_client(w, sim_host_create(w->sim, "auditor"), NULL, ACCOUNT_READER);
    for (unsigned t = 0; t < w->topics; t++) {
        const struct sim_consumer_options options = {.name = "the auditor", .topic = t};
        w->auditors[t] = consumer_create(w->audit_client, w->history, &options);
        for (unsigned p = 0; p < w->partitions[t]; p++) {
            w->ends[t][p] = -1;
            query_offset(w, w->audit_client, t, p, END_OFFSET);
            if (t == HISTORY_RETAINED)
                query_offset(w, w->audit_client, t, p, START_OFFSET);
        }
    }
}

bool workload_audit_is_complete(const struct workload *w)
{
    for (unsigned t = 0; t < w->topics; t++) {
        for (unsigned p = 0; p < w->partitions[t]; p++) {
            int64_t end = w->ends[t][p], at = consumer_position(w->auditors[t], p);
            /* The state entries of attached queues count against retention.bytes, and can displace all
             * records. */
            int64_t start = t == HISTORY_RETAINED ? w->retained_starts[p] : 0;
            if (end < 0 ||
                history_rank(w->history, t, p, at < 0 ? start : at) < history_rank(w->history, t, p, end))
                return false;
        }
    }
    return true;
}

int64_t workload_audit_progress(const struct workload *w)
{
    int64_t sum = 0;
    for (unsigned t = 0; t < w->topics; t++)
        for (unsigned p = 0; p < w->partitions[t]; p++)
            sum += consumer_position(w->auditors[t], p) + 1;
    return sum;
}

/* A batch without acknowledgement can arrive after the end offset was queried, so the auditor may be beyond
 * it. */
void workload_check_complete(struct workload *w)
{
    for (unsigned t = 0; t < w->topics; t++) {
        for (unsigned p = 0; p < w->partitions[t]; p++) {
            int64_t at = consumer_position(w->auditors[t], p);
            history_check_complete(w->history, t, p, at > w->ends[t][p] ? at : w->ends[t][p]);
        }
    }
}

/* ---- initialization ---- */

void workload_init(struct workload *w, struct sim *sim, struct history *history, unsigned nodes,
                   bool is_secure)
{
    memset(w, 0, sizeof(*w));
    w->sim = sim;
    w->history = history;
    w->nodes = nodes;
    w->is_secure = is_secure;
    w->topics = HISTORY_TOPICS;
    w->machine_count = WORKLOAD_MACHINES;
    w->value_bytes = sim_random(sim, 8) == 0 ? 4000 : 1 + sim_random(sim, 300);
    w->replicas = nodes > 3 && sim_random(sim, 2) == 0 ? 5 : 3;
    if (w->replicas > nodes)
        w->replicas = nodes;
    for (unsigned t = 0; t < w->topics; t++)
        w->partitions_max[t] = w->partitions[t] = 1 + (unsigned)sim_random(sim, 3);
    for (unsigned i = 0; i < WORKLOAD_MACHINES; i++) {
        char name[16];
        snprintf(name, sizeof(name), "c%u", i + 1);
        w->machines[i].host = sim_host_create(sim, name);
        snprintf(w->groups[i].name, sizeof(w->groups[i].name), "g%u", i + 1);
    }
    w->admin_host = sim_host_create(sim, "admin");
    w->admin = workload_create_client(w, w->admin_host, NULL, ACCOUNT_OPERATOR);
    env_timer_start(w->admin->env, &w->admin_timer, MS, on_admin_timer);
}
