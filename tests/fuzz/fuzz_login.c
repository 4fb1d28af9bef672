/* Fuzzes whole connections before their login, on a simulated node that enforces access control.
 *
 * The first byte of the input selects the port (bit 0) and the size of the writes. The rest is the stream. No
 * input may log in or reach the handler of another request, the output must stay small, and the node must
 * close the connection by its deadline and release its memory. */
#include "node/app/node_internal.h"
#include "node/base/assert.h"
#include "node/frontend/kafka/kafka_frontend.h"
#include "node/frontend/native/native_frontend.h"
#include "node/service/access/login_internal.h"
#include "tests/unit/support/kafka_client.h"
#include "tests/unit/support/local_nodes.h"
#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { WRITES_MAX = 64, OUTPUT_MAX_BYTES = 32 * 1024, DEADLINE_MARGIN_MS = 100 };

static struct local_nodes cluster;

static void adjust(struct node_config *config)
{
    /* Few timers make the wait for the deadline cheap. */
    config->offsets_partitions = 1;
    config->heartbeat_ms = 500;
    config->election_timeout_ms = 5000;
    config->security.audit_log_bytes = 1024 * 1024;
}

static void close_cluster(void)
{
    local_nodes_close(&cluster);
}

/* Returns the number of events that no input may cause. */
static uint64_t count_breaches(const struct node *node)
{
    uint64_t count = 0;
    for (unsigned type = 0; type < NATIVE_REQUEST_TYPES; type++)
        if (type != FRAME_HELLO && type != FRAME_AUTHENTICATE)
            count += native_frontend(&node->server)->requests[type];
    for (int key = 0; key < KAFKA_KEYS; key++)
        if (key != KAFKA_API_API_VERSIONS && key != KAFKA_API_SASL_HANDSHAKE &&
            key != KAFKA_API_SASL_AUTHENTICATE)
            count += kafka_frontend(&node->server)->requests[key];
    for (unsigned method = 0; method < LOGIN_METHODS; method++)
        count += node->service.logins->outcomes[method][LOGIN_SUCCESS];
    return count;
}

static bool has_ended(void *data)
{
    return ((const struct wire *)data)->ended;
}

static bool is_idle(void *data)
{
    const struct server *s = data;
    return s->connection_count == 0 && s->live_requests == 0 && s->pool.held_bytes == 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const char *const users[] = {NULL};
    struct kafka_client c; /* It collects the output of either protocol without decoding it. */
    if (size == 0)
        return 0;
    if (cluster.env == NULL) {
        setenv("CMOCKA_TEST_ABORT", "1", 0); /* The test helpers use cmocka's assertions. */
        local_nodes_open_with_users(&cluster, 1, 1, users, adjust);
        atexit(close_cluster);
    }
    struct node *node = cluster.nodes[0];
    uint64_t breaches = count_breaches(node);
    kafka_client_open(&c, cluster.env, data[0] & 1 ? node_kafka_port(node) : node_client_port(node));
    size_t write_size = data[0] >> 1;
    for (size_t at = 1, writes = 1, n; at < size; at += n, writes++) {
        n = write_size == 0 || writes == WRITES_MAX || write_size > size - at ? size - at : write_size;
        kafka_client_send_bytes(&c, data + at, n);
        run_loop_for(cluster.env, 1);
    }
    run_until(cluster.env, has_ended, &c.wire, PRELOGIN_TIMEOUT_MS + DEADLINE_MARGIN_MS);
    ASSERT(c.input.size <= OUTPUT_MAX_BYTES);
    kafka_client_close(&c);
    run_until(cluster.env, is_idle, &node->server, DEADLINE_MARGIN_MS);
    ASSERT(count_breaches(node) == breaches);
    return 0;
}
