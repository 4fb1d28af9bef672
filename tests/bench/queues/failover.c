/* Kills a queue's leader while an AMQP client on another node publishes, consumes and acknowledges one
 * message per millisecond. libflotilla cannot do this job, because it chooses its node itself. */
#include "tests/bench/queues/queues.h"

#include "flotilla_queues.h"
#include <signal.h>
#include <string.h>

#define QUEUE "failover"

enum { SEND_INTERVAL_US = 1000, STEADY_MS = 300, PREFETCH = 1000, GAP_TARGET_MS = 100 };

struct probe {
    amqp_connection_state_t connection;
    uint64_t last_sent_ns, last_received_ns;
    uint64_t longest_gap_ns; /* Between two deliveries. */
    uint64_t sent, received, redelivered;
};

/* Publishes a message that contains the time, unless the previous one is too recent. */
static bool publish(struct probe *p)
{
    char body[MESSAGE_SIZE] = {0};
    uint64_t now_ns = cli_now_ns();
    if (now_ns - p->last_sent_ns < SEND_INTERVAL_US * 1000) {
        return true;
    }
    p->last_sent_ns = now_ns;
    p->sent++;
    memcpy(body, &now_ns, sizeof(now_ns));
    return amqp_basic_publish(p->connection, CHANNEL, amqp_empty_bytes, amqp_cstring_bytes(QUEUE), false,
                              false, NULL, (amqp_bytes_t){sizeof(body), body}) == AMQP_STATUS_OK;
}

/* Waits briefly for a delivery. If one arrives, sets `sent_ns` to the time at which it was published. */
static bool receive(struct probe *p, uint64_t *sent_ns)
{
    amqp_envelope_t delivery;
    amqp_maybe_release_buffers(p->connection);
    amqp_rpc_reply_t reply =
        amqp_consume_message(p->connection, &delivery, &(struct timeval){0, SEND_INTERVAL_US}, 0);
    if (reply.reply_type != AMQP_RESPONSE_NORMAL) {
        return reply.library_error == AMQP_STATUS_TIMEOUT;
    }
    uint64_t now_ns = cli_now_ns(), gap_ns = now_ns - p->last_received_ns;
    p->longest_gap_ns = gap_ns > p->longest_gap_ns ? gap_ns : p->longest_gap_ns;
    p->last_received_ns = now_ns;
    p->received++;
    p->redelivered += delivery.redelivered != 0;
    bool ok = delivery.message.body.len == MESSAGE_SIZE &&
              amqp_basic_ack(p->connection, CHANNEL, delivery.delivery_tag, false) == AMQP_STATUS_OK;
    if (ok) {
        memcpy(sent_ns, delivery.message.body.bytes, sizeof(*sent_ns));
    }
    amqp_destroy_envelope(&delivery);
    return ok;
}

/* Runs the load for STEADY_MS, and on until a message from after that time has arrived. */
static bool run_load(struct probe *p)
{
    uint64_t start_ns = cli_now_ns(), sent_ns = 0;
    bool ok = true;
    while (ok && sent_ns < start_ns + STEADY_MS * 1000000ull) {
        ok = publish(p) && receive(p, &sent_ns) && cli_now_ns() < start_ns + ADMIN_TIMEOUT_MS * 1000000ull;
    }
    return ok;
}

/* Receives the remaining messages, which would otherwise be redelivered to the next probe. */
static bool drain(struct probe *p)
{
    uint64_t deadline_ns = cli_now_ns() + ADMIN_TIMEOUT_MS * 1000000ull, sent_ns;
    bool ok = true;
    while (ok && p->received - p->redelivered < p->sent) {
        ok = receive(p, &sent_ns) && cli_now_ns() < deadline_ns;
    }
    return ok;
}

/* Returns the id of the queue's leader, or 0 on an error. */
static unsigned find_leader(struct bench_cluster *b)
{
    const struct flotilla_queue_info *info = NULL;
    if (flotilla_queue_describe(b->client, QUEUE, ADMIN_TIMEOUT_MS, &info, NULL, 0) != 0) {
        return 0;
    }
    unsigned leader = info->leader_id;
    flotilla_result_free(info);
    return leader;
}

enum outcome { MEASURED, LEADER_MOVED, FAILED };

static enum outcome kill_leader(struct bench_cluster *b, struct probe *p, unsigned leader)
{
    amqp_basic_qos(p->connection, CHANNEL, 0, PREFETCH, false);
    amqp_basic_consume(p->connection, CHANNEL, amqp_cstring_bytes(QUEUE), amqp_empty_bytes, false, false,
                       false, amqp_empty_table);
    if (!channel_is_ok(p->connection) || !run_load(p)) {
        return FAILED;
    }
    /* Leadership returns to the preferred node some time after that node has restarted. */
    if (find_leader(b) != leader) {
        return drain(p) ? LEADER_MOVED : FAILED;
    }
    p->longest_gap_ns = 0;
    p->last_received_ns = cli_now_ns();
    return local_signal(&b->local, leader, SIGKILL) && run_load(p) && drain(p) ? MEASURED : FAILED;
}

/* Adds one sample, unless the leader moves before the kill. */
static bool measure_once(struct bench_cluster *b, struct samples *gaps, uint64_t *redelivered)
{
    char url[URLS_SIZE];
    double restart_ms;
    unsigned leader = find_leader(b);
    cluster_urls(b, leader % b->local.count + 1, url);
    struct probe p = {.connection = leader != 0 ? channel_open(url) : NULL};
    if (p.connection == NULL) {
        cli_error(b->command, "failover: cannot find the leader or connect to %s", url);
        return false;
    }
    enum outcome outcome = kill_leader(b, &p, leader);
    channel_close(p.connection);
    *redelivered += p.redelivered;
    if (outcome == MEASURED) {
        samples_add(gaps, p.longest_gap_ns);
        return bench_stop_and_start(b, leader, 0, &restart_ms);
    }
    if (outcome == FAILED) {
        cli_error(b->command, "failover: the client on %s failed or received no more messages", url);
    }
    return outcome != FAILED;
}

bool bench_amqp_failover(struct bench_cluster *b, const struct queue_plan *plan, struct bench_report *r)
{
    struct samples gaps = {0};
    uint64_t redelivered = 0;
    bool ok = create_queue(b, QUEUE, NULL, 0);
    while (ok && gaps.count < (size_t)plan->kills) {
        ok = measure_once(b, &gaps, &redelivered);
    }
    if (ok) {
        const char *label = "kill -9 of the leader";
        bench_target_at_most(bench_add(r, samples_ms(&gaps, 0.5), "ms", "%s: gap in deliveries, p50 of %zu",
                                       label, gaps.count),
                             GAP_TARGET_MS);
        bench_target_at_most(
            bench_add(r, samples_ms(&gaps, 1), "ms", "%s: gap in deliveries, maximum", label), GAP_TARGET_MS);
        bench_target_at_most(bench_add(r, (double)redelivered, "messages", "%s: redeliveries", label), 0);
    }
    samples_close(&gaps);
    return ok;
}
