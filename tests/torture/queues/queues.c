/* Runs the AMQP clients, and inspects their queues at the end through libflotilla. */
#include "tests/torture/queues/queues.h"

#include "client/cli/queues/scan.h"
#include "flotilla_queues.h"
#include "proto/util/minmax.h"
#include <inttypes.h>

enum {
    TIMEOUT_MS = 3 * PAUSE_LIMIT_MS,
    POLL_MS = 20,
    SPARE_MINUTES = 10 /* The last round of faults ends after the planned time. */
};

static uint64_t deadline_ns(void)
{
    return cli_now_ns() + (uint64_t)TIMEOUT_MS * 1000000;
}

static void create_user(struct queues *q)
{
    static const enum acl_operation rights[] = {ACL_CREATE, ACL_READ, ACL_WRITE};
    struct scenario *s = q->scenario;
    bool ok = user_create(&s->cluster, s->client, "rabbitmq-c", NULL, NULL, 0, &q->workload.user);
    for (size_t i = 0; ok && i < COUNT_OF(rights); i++) {
        ok = user_allow(&s->cluster, s->client, "rabbitmq-c", rights[i], ACL_QUEUE, QUEUE_PREFIX) &&
             user_allow(&s->cluster, s->client, "rabbitmq-c", rights[i], ACL_EXCHANGE, QUEUE_PREFIX);
    }
    if (!ok || !user_allow(&s->cluster, s->client, "rabbitmq-c", ACL_CREATE, ACL_QUEUE, "amq.gen-")) {
        fail_msg("%s", s->cluster.error);
    }
    assert_true(user_read_password(&q->workload.user, q->workload.password));
}

void queues_start(struct queues *q, struct scenario *scenario, unsigned minutes, const char *java_class_path)
{
    *q = (struct queues){.scenario = scenario, .workload.cluster = &scenario->cluster};
    q->workload.rate = min_u64(scenario->workload.rate / NODES, PUBLISHER_RATE_MAX);
    queue_verifier_init(&q->workload.verifier,
                        (uint64_t)(minutes + SPARE_MINUTES) * 60 * NODES * PUBLISHER_RATE_MAX);
    if (scenario->cluster.secure) {
        create_user(q);
    }
    for (unsigned i = 0; i < COUNT_OF(q->clients); i++) {
        q->clients[i] = (struct amqp_client){
            .workload = &q->workload, .role = i < NODES ? AMQP_PUBLISHER : AMQP_CONSUMER, .node = i % NODES};
    }
    if (!amqp_client_declare(&q->clients[0])) {
        fail_msg("cannot declare the queues: %s",
                 q->clients[0].has_failed ? q->clients[0].error : "the connection failed");
    }
    for (unsigned i = 0; i < COUNT_OF(q->clients); i++) {
        amqp_client_start(&q->clients[i]);
    }
    if (java_class_path != NULL) {
        java_amqp_start(&q->java, java_class_path, &q->workload);
    }
    queues_wait_progress(q);
}

static void check_errors(const struct queues *q)
{
    for (unsigned i = 0; i < COUNT_OF(q->clients); i++) {
        if (q->clients[i].has_failed) {
            fail_msg("rabbitmq-c: %s", q->clients[i].error);
        }
    }
}

void queues_wait_progress(struct queues *q)
{
    java_amqp_wait_progress(&q->java);
    uint64_t end_ns = deadline_ns();
    for (unsigned i = 0; i < COUNT_OF(q->clients); i++) {
        const struct amqp_client *client = &q->clients[i];
        for (uint64_t before = client->progress; client->progress == before; cli_sleep_ms(POLL_MS)) {
            check_errors(q);
            if (cli_now_ns() > end_ns) {
                fail_msg("rabbitmq-c: no %s from node %u for %d s",
                         client->role == AMQP_PUBLISHER ? "confirmation" : "delivery", client->node + 1,
                         TIMEOUT_MS / 1000);
            }
        }
    }
}

/* ---- verification ---- */

/* Returns the number of unsettled messages in the work queues, or UINT64_MAX if a leader did not respond. */
static uint64_t count_unsettled(const struct queues *q)
{
    uint64_t sum = 0;
    for (unsigned i = 0; i < WORK_QUEUES && sum != UINT64_MAX; i++) {
        const struct flotilla_queue_info *info = NULL;
        char error[512];
        if (flotilla_queue_describe(q->scenario->client, work_queues[i], TIMEOUT_MS, &info, error,
                                    sizeof(error)) != 0) {
            fail_msg("cannot describe %s: %s", work_queues[i], error);
        }
        const struct flotilla_queue_stats *n = info->stats;
        sum = n != NULL ? sum + n->ready + n->in_flight + n->delayed + n->moving : UINT64_MAX;
        flotilla_result_free(info);
    }
    return sum;
}

/* Returns the number of messages that remain. */
static uint64_t drain(const struct queues *q)
{
    uint64_t end_ns = deadline_ns(), left;
    while ((left = count_unsettled(q)) > 0 && cli_now_ns() < end_ns) {
        cli_sleep_ms(POLL_MS);
    }
    return left;
}

static void record_dead_letter(void *verifier, const struct flotilla_message *message)
{
    uint64_t number;
    if (queue_verifier_identify(verifier, message->body, message->body_size, &number)) {
        queue_verifier_record(verifier, number, QUEUE_DEAD_LETTER);
    }
}

static void record_dead_letters(struct queues *q)
{
    struct cli_session s = {.target.timeout_ms = TIMEOUT_MS, .client = q->scenario->client};
    json_t *letters;
    if (scan_browse(&s, &(struct selection){.queue = DEAD_LETTER_QUEUE}, 0, &letters) != 0) {
        fail_msg("cannot list the dead letters: %s", s.error);
    }
    scan_each(letters, DEAD_LETTER_QUEUE, record_dead_letter, &q->workload.verifier);
    json_decref(letters);
}

static void print_verdict(const struct queues *q, const struct queue_verdict *v)
{
    static const char *const headings[] = {"CLIENT",       "CONNECTIONS", "SENT", "CONFIRMED",   "ACKED",
                                           "REDELIVERED",  "DEAD",        "LOST", "FIRST TWICE", "DEAD TWICE",
                                           "WRONGLY DEAD", "ALTERED",     "LEFT"};
    static const bool right[] = {false, true, true, true, true, true, true,
                                 true,  true, true, true, true, true};
    uint64_t connections = 0;
    for (unsigned i = 0; i < COUNT_OF(q->clients); i++) {
        connections += q->clients[i].connections;
    }
    const uint64_t counts[] = {connections,
                               v->totals[QUEUE_SENT],
                               v->totals[QUEUE_CONFIRMED],
                               v->totals[QUEUE_ACKNOWLEDGED],
                               v->totals[QUEUE_REDELIVERY],
                               v->totals[QUEUE_DEAD_LETTER],
                               v->lost,
                               v->first_twice,
                               v->dead_twice,
                               v->wrongly_dead,
                               v->altered,
                               v->left};
    struct cli_table *table = cli_table_create(headings, right, COUNT_OF(headings));
    cli_table_cell(table, "rabbitmq-c");
    for (size_t i = 0; i < COUNT_OF(counts); i++) {
        cli_table_cell(table, "%" PRIu64, counts[i]);
    }
    cli_table_print(table, stdout);
    cli_table_destroy(table);
    if (v->first_violated != UINT64_MAX) {
        printf("the first violation concerns message %" PRIu64 "\n", v->first_violated);
    }
    fflush(stdout);
}

void queues_verify(struct queues *q)
{
    queues_wait_progress(q);
    java_amqp_verify(&q->java);
    for (unsigned i = 0; i < NODES; i++) {
        amqp_client_stop(&q->clients[i]);
    }
    uint64_t left = drain(q);
    for (unsigned i = NODES; i < COUNT_OF(q->clients); i++) {
        amqp_client_stop(&q->clients[i]);
    }
    record_dead_letters(q);
    struct queue_verdict verdict = queue_verifier_check(&q->workload.verifier, left);
    queue_verifier_close(&q->workload.verifier);
    print_verdict(q, &verdict);
    check_errors(q);
    if (!queue_verdict_is_clean(&verdict)) {
        fail_msg("a guarantee of queues was violated; the logs of the nodes are in %s",
                 q->scenario->cluster.directory);
    }
}
