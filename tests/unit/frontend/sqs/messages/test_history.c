/* Runs random histories of two FIFO queues on three simulated nodes, and compares each response with a model.
 * Nodes restart and lose their connections during the requests. The client retries as an SDK does, and every
 * request is idempotent, so the model knows the exact state. No visibility timeout ends. */
#include "node/env/env_ops.h"
#include "proto/util/units.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/protocols/sqs_client.h"
#include <stdarg.h>
#include <stdio.h>

#include "tests/runner/c_test.h"

#define URL "'QueueUrl':'%u.fifo'"
#define ARN "'arn:aws:sqs:us-east-1:000000000000:%u.fifo'"

enum {
    NODES = 3,
    QUEUES = 2,
    GROUPS = 2,
    STEPS = 120,
    FAULT_ONE_IN = 16,
    TRIES_MAX = 100,
    SABOTAGE_SEEDS = 10
};

struct message {
    unsigned body, group;
    unsigned attempt; /* Of the receive that holds the message, or 0 if it is visible. */
    char handle[64];
};

struct queue {
    unsigned name, count;
    struct message messages[STEPS]; /* Oldest first. */
};

static struct history {
    struct local_nodes cluster;
    struct sqs_client client;
    struct queue queues[QUEUES];
    unsigned step; /* Counts from 1, and serves as a body or an attempt. */
    enum sabotage sabotage;
    const char *violation;
} h;

static unsigned draw(unsigned limit)
{
    return (unsigned)sim_random(h.cluster.sim, limit);
}

static void run_ms(uint64_t ms)
{
    sim_run_for(h.cluster.sim, ms * NS_PER_MS);
}

static bool check(bool holds, const char *violation)
{
    if (!holds && h.violation == NULL)
        h.violation = violation;
    return holds;
}

static const char *text_of(json_t *object, const char *name)
{
    const char *text = json_string_value(json_object_get(object, name));
    return text != NULL ? text : "";
}

/* ---- requests and faults ---- */

static void inject_fault(void)
{
    unsigned other = (h.client.index + 1 + draw(NODES - 1)) % NODES, choice = draw(4);
    sim_run_for(h.cluster.sim, draw(3 * NS_PER_MS));
    if (choice == 0) {
        local_nodes_stop_node(&h.cluster, other, false);
        local_nodes_start_node(&h.cluster, other);
        local_nodes_env(&h.cluster, other)->sabotage = h.sabotage;
        run_ms(2000);
    } else if (choice == 1) {
        sim_host_isolate(h.cluster.hosts[draw(NODES)]);
        run_ms(3000);
        sim_heal_all(h.cluster.sim);
        run_ms(2000);
    } else {
        sim_link_reset(h.cluster.hosts[h.client.index], h.cluster.hosts[other]);
    }
}

/* Returns the response, which is valid until the next call. A retry may be rejected because an earlier try
 * has taken effect, so the callers check the effects instead of the errors. */
__attribute__((format(printf, 2, 3))) static json_t *call(const char *action, const char *format, ...)
{
    char members[256];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(members, sizeof(members), format, arguments);
    va_end(arguments);
    for (unsigned tries = 0;; tries++) {
        assert_true(tries < TRIES_MAX);
        h.client.index = draw(NODES);
        sqs_client_send(&h.client, action, "{%s}", members);
        if (draw(FAULT_ONE_IN) == 0)
            inject_fault();
        if (strcmp(sqs_client_wait(&h.client), "ServiceUnavailable") != 0)
            return h.client.output;
        run_ms(100);
    }
}

/* ---- the model ---- */

static void remove_message(struct queue *q, unsigned index)
{
    memmove(&q->messages[index], &q->messages[index + 1], (--q->count - index) * sizeof(q->messages[0]));
}

/* Returns the message of the group that the current receive may get next, or NULL. */
static struct message *next_in_group(struct queue *q, unsigned group)
{
    for (struct message *m = q->messages; m < q->messages + q->count; m++)
        if (m->group == group && m->attempt != h.step)
            return m->attempt == 0 ? m : NULL;
    return NULL;
}

static void check_counts(const struct queue *q, const char *violation)
{
    int in_flight = 0;
    for (unsigned i = 0; i < q->count; i++)
        in_flight += q->messages[i].attempt != 0;
    json_t *counts =
        json_object_get(call("GetQueueAttributes", URL ",'AttributeNames':['All']", q->name), "Attributes");
    check(counts != NULL && atoi(text_of(counts, "ApproximateNumberOfMessagesNotVisible")) == in_flight &&
              atoi(text_of(counts, "ApproximateNumberOfMessages")) == (int)q->count - in_flight,
          violation);
}

/* ---- steps ---- */

static void send_message(struct queue *q)
{
    struct message *m = &q->messages[q->count++];
    *m = (struct message){.body = h.step, .group = draw(GROUPS)};
    call("SendMessage", URL ",'MessageBody':'%u','MessageGroupId':'%u'", q->name, m->body, m->group);
}

/* A poll that a fault interrupts may end without messages. Returns a new reference. */
static json_t *poll_messages(const struct queue *q, unsigned limit, bool expects_messages)
{
    json_t *messages = NULL;
    for (unsigned i = 0; messages == NULL && i < (expects_messages ? 3 : 1); i++)
        messages =
            json_object_get(call("ReceiveMessage",
                                 URL ",'MaxNumberOfMessages':%u,'WaitTimeSeconds':%u,"
                                     "'ReceiveRequestAttemptId':'%u','AttributeNames':['MessageGroupId']",
                                 q->name, limit, 2 * i, h.step),
                            "Messages");
    return json_incref(messages);
}

static bool contains(json_t *messages, json_t *message)
{
    for (size_t i = 0; i < json_array_size(messages); i++)
        if (json_equal(json_array_get(messages, i), message))
            return true;
    return false;
}

/* A retry may interleave the groups differently. */
static void check_retry(const struct queue *q, unsigned limit, json_t *first)
{
    json_t *second = poll_messages(q, limit, true);
    for (size_t i = 0; i < json_array_size(first); i++)
        check(json_array_size(second) == json_array_size(first) && contains(second, json_array_get(first, i)),
              "a retried attempt has other messages or handles");
    json_decref(second);
}

static void receive(struct queue *q)
{
    unsigned limit = 1 + draw(4);
    bool expects_messages = false;
    for (unsigned group = 0; group < GROUPS; group++)
        expects_messages |= next_in_group(q, group) != NULL;
    json_t *messages = poll_messages(q, limit, expects_messages);
    check(messages != NULL || !expects_messages, "a visible message is not delivered");
    for (size_t i = 0; i < json_array_size(messages); i++) {
        json_t *received = json_array_get(messages, i);
        struct message *m = next_in_group(
            q, (unsigned)atoi(text_of(json_object_get(received, "Attributes"), "MessageGroupId")));
        if (!check(m != NULL && (int)m->body == atoi(text_of(received, "Body")),
                   "a message is not the next one of a free group"))
            break;
        m->attempt = h.step;
        snprintf(m->handle, sizeof(m->handle), "%s", text_of(received, "ReceiptHandle"));
    }
    if (messages != NULL && draw(2) == 0)
        check_retry(q, limit, messages);
    json_decref(messages);
}

static void settle_some(struct queue *q)
{
    for (unsigned i = q->count; i-- > 0;) {
        struct message *m = &q->messages[i];
        if (m->attempt == 0 || draw(2) == 0)
            continue;
        if (draw(3) == 0) {
            call("DeleteMessage", URL ",'ReceiptHandle':'%s'", q->name, m->handle);
            remove_message(q, i);
        } else {
            call("ChangeMessageVisibility", URL ",'ReceiptHandle':'%s','VisibilityTimeout':0", q->name,
                 m->handle);
            m->attempt = 0;
        }
    }
}

static void purge(struct queue *q)
{
    call("PurgeQueue", URL, q->name);
    q->count = 0;
    check_counts(q, "a purge has left messages");
}

static bool has_completed_task(const struct queue *q)
{
    json_t *tasks = json_object_get(call("ListMessageMoveTasks", "'SourceArn':" ARN, q->name), "Results");
    return strcmp(text_of(json_array_get(tasks, 0), "Status"), "COMPLETED") == 0;
}

static void move(struct queue *source, struct queue *target)
{
    call("StartMessageMoveTask",
         "'SourceArn':" ARN ",'DestinationArn':" ARN ",'MaxNumberOfMessagesPerSecond':20", source->name,
         target->name);
    run_ms(draw(200));
    inject_fault();
    for (unsigned i = 0; !has_completed_task(source) && check(i < TRIES_MAX, "a move task does not end"); i++)
        run_ms(200);
    for (unsigned i = 0; i < source->count;) {
        if (source->messages[i].attempt != 0) {
            i++;
            continue;
        }
        target->messages[target->count++] = source->messages[i];
        remove_message(source, i);
    }
    check_counts(source, "a move task has not taken exactly the visible messages");
    check_counts(target, "a move task has lost or repeated a message");
}

static void step(void)
{
    struct queue *q = &h.queues[draw(QUEUES)];
    unsigned choice = draw(100);
    if (choice < 40)
        send_message(q);
    else if (choice < 70)
        receive(q);
    else if (choice < 92)
        settle_some(q);
    else if (choice < 97)
        move(q, &h.queues[(q->name + 1) % QUEUES]);
    else
        purge(q);
}

/* Returns the first violation, or NULL. */
static const char *run_history(uint64_t seed, enum sabotage sabotage)
{
    h = (struct history){.client = {.cluster = &h.cluster}, .sabotage = sabotage};
    local_nodes_open_simulated(&h.cluster, seed, NODES, NULL);
    for (unsigned node = 0; node < NODES; node++)
        local_nodes_env(&h.cluster, node)->sabotage = sabotage;
    for (unsigned i = 0; i < QUEUES; i++) {
        h.queues[i].name = i;
        call("CreateQueue",
             "'QueueName':'%u.fifo','Attributes':{'FifoQueue':'true',"
             "'ContentBasedDeduplication':'true','VisibilityTimeout':'43200'}",
             i);
    }
    while (h.violation == NULL && h.step++ < STEPS)
        step();
    sqs_client_close(&h.client);
    local_nodes_close(&h.cluster);
    return h.violation;
}

TEST(test_random_history_matches_the_model)
{
    if (run_history(unit_seed(), 0) != NULL)
        fail_msg("step %u: %s", h.step, h.violation);
}

static void assert_detected(enum sabotage sabotage, const char *violation)
{
    for (uint64_t seed = 1; run_history(seed, sabotage) == NULL || strstr(h.violation, violation) == NULL;
         seed++)
        assert_true(seed < SABOTAGE_SEEDS);
}

TEST(test_each_check_detects_its_sabotage)
{
    assert_detected(SABOTAGE_KEY_FREED_ON_RETRY, "a free group");
    assert_detected(SABOTAGE_ATTEMPT_IGNORED, "a retried attempt");
    assert_detected(SABOTAGE_PURGE_KEEPS_LEASES, "a purge");
    assert_detected(SABOTAGE_MOVE_TASK_ENDS_EARLY, "a move task");
}
