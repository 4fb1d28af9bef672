/* Tests that the cores of a host divide its settings and its descriptors. */
#include "node/app/frontends.h"
#include "node/cluster/metadata/metadata.h"
#include "node/config/core_budget.h"
#include "node/frontend/common/ports/file_budget.h"
#include "proto/error.h"
#include "proto/node_id.h"
#include "tests/unit/support/local_nodes.h"
#include <string.h>

#include "tests/runner/c_test.h"

#define MIB (UINT64_C(1) << 20)
#define GIB (UINT64_C(1) << 30)

static struct node_config core_of(uint32_t core, uint32_t cores, uint32_t core_count)
{
    struct node_config c;
    config_defaults(&c, &built_protocols);
    c.node_id = node_id_of(7, core);
    c.cores = cores;
    c.core_count = core_count;
    return c;
}

TEST(test_parts_of_all_cores_add_up_to_the_settings)
{
    for (uint32_t cores = 1; cores <= HOST_CORES_MAX; cores++) {
        uint64_t memory = 0, replicas = 0, sessions = 0, scrub = 0;
        for (uint32_t core = 0; core < cores; core++) {
            struct node_config c = core_of(core, cores, cores);
            core_budget_divide(&c, 64 * GIB);
            memory += c.memory_bytes;
            replicas += c.max_replicas;
            sessions += c.max_fetch_sessions;
            scrub += c.scrub_bytes_per_s;
            assert_true(c.log_cache_bytes < c.memory_bytes / 4);
            assert_in_range(c.flush_threads, 2, 4);
            assert_int_equal(c.max_connections, 262144);
        }
        assert_int_equal(memory, 16 * GIB);
        assert_int_equal(replicas, 100000);
        assert_int_equal(sessions, 262144);
        assert_int_equal(scrub, 8 * MIB);
    }
}

TEST(test_limits_that_are_set_do_not_follow_the_machine)
{
    struct node_config c = core_of(0, 1, 1);
    c.max_connections = c.max_replicas = 5;
    c.max_fetch_sessions = 0;
    core_budget_divide(&c, 64 * GIB);
    assert_true(c.max_connections == 5 && c.max_replicas == 5 && c.max_fetch_sessions == 0);
}

TEST(test_remaining_core_can_take_all_replicas_of_the_surplus_ones)
{
    struct node_config remaining = core_of(0, 1, 8), surplus = core_of(7, 1, 8);
    remaining.memory_bytes = surplus.memory_bytes = 128 * MIB;
    assert_int_equal(core_budget_check(&surplus, 0, NULL), 0);
    core_budget_divide(&remaining, 0);
    core_budget_divide(&surplus, 0);
    assert_int_equal(remaining.max_replicas, 20000);
    assert_int_equal(surplus.memory_bytes, 64 * MIB);
}

TEST(test_too_little_memory_for_the_cores_is_an_error)
{
    struct error error;
    struct node_config c = core_of(0, 8, 8);
    assert_int_equal(core_budget_check(&c, GIB, &error), 0); /* The default grows. */
    assert_int_equal(core_budget_check(&c, 512 * MIB, &error), ERR_INVALID_CONFIG);
    c.memory_bytes = 256 * MIB;
    assert_int_equal(core_budget_check(&c, 64 * GIB, &error), ERR_INVALID_CONFIG);
    assert_string_equal(error.message, "memory-bytes is 256 MiB, but 8 cores need at least 512 MiB; raise "
                                       "memory-bytes, or set cores to at most 4");
}

TEST(test_descriptors_of_all_cores_fit_into_the_limit)
{
    for (uint32_t cores = 2; cores <= HOST_CORES_MAX; cores++) {
        struct node_config c = core_of(0, cores, cores);
        c.max_connections = 10000;
        c.peer_count = cores % (CONFIG_PEERS_MAX + 1);
        local_nodes_enable_protocols(&c);
        strcpy(c.webhook_hosts, "example.org");
        for (c.file_limit = file_budget_minimum(&c); c.file_limit < 4 * MIB;
             c.file_limit += c.file_limit / 2) {
            const struct file_budget b = file_budget_divide(&c);
            uint64_t own = 2 * c.peer_count * cores + b.http_connections + b.message_connections +
                           b.segment_files + b.peer_handshakes + b.overflow_connections + b.admin_connections;
            assert_true(cores * own + b.client_connections < c.file_limit);
            assert_true(b.segment_files > 0 && b.client_connections > 0);
        }
        assert_int_equal(file_budget_divide(&c).client_connections, c.max_connections);

        c.file_limit = MIB; /* The documented limit covers the largest cluster. */
        const struct file_budget b = file_budget_divide(&c);
        uint64_t own = 2 * CLUSTER_NODES_MAX + b.http_connections + b.message_connections + b.segment_files;
        assert_true(cores * own + b.client_connections < c.file_limit);
    }
}
