/* Tests that delayed and retried messages are read without their batches, and are still verified. */
#include "node/storage/segment/fragment.h"
#include "proto/queue/message.h"
#include "proto/util/units.h"
#include "tests/unit/support/router_clients.h"

#include "tests/runner/c_test.h"

enum { MESSAGES = 1000, BODY_BYTES = 3000, DELAY_MS = 20000, READ_BYTES_MAX = 16 * 1024 };

static struct local_nodes nodes, *const cluster = &nodes;
static struct visitor visitor;
static struct test_publisher publisher;
static struct test_receiver receiver;

static void shrink_caches(struct node_config *c)
{
    c->queue_cache_bytes = 1 << 20;
    c->cache_bytes = 1;
}

static int64_t scattered_ms(unsigned i)
{
    return DELAY_MS + i * 389 % MESSAGES;
}

static uint64_t publish(const char *settings, bool is_delayed)
{
    local_nodes_open_simulated(cluster, 1, 1, shrink_caches);
    visitor_init(&visitor, cluster, 0, NULL);
    uint64_t id = visitor_declare(&visitor, "q", settings);
    test_publisher_open(&publisher, &visitor, (struct publisher_options){0});
    publisher.padding = BODY_BYTES;
    for (unsigned i = 0; i < MESSAGES; i++)
        test_publish_one(&publisher, (struct publication){.routing_key = "q",
                                                          .delay_ms = is_delayed ? scattered_ms(i) : 0});
    test_publisher_confirm(&publisher);
    publisher_destroy(publisher.publisher);
    sim_run_for(cluster->sim, 2000 * NS_PER_MS);
    return id;
}

static void expect_small_reads(uint64_t read_before, unsigned received_before)
{
    bool is_seen[MESSAGES] = {false};
    test_receiver_expect(&receiver, received_before + MESSAGES);
    assert_in_range((sim_disk_read_bytes(cluster->hosts[0]) - read_before) / MESSAGES, BODY_BYTES / 2,
                    READ_BYTES_MAX);
    for (const struct recorded_delivery *d = receiver.messages + received_before;
         d < receiver.messages + receiver.count; d++) {
        assert_int_equal(d->ref.offset, publisher.offset[d->number]);
        assert_false(is_seen[d->number]);
        is_seen[d->number] = true;
    }
    test_receiver_close(&receiver);
    local_nodes_close(cluster);
}

/* With max-bytes, the timer reads the records too. */
TEST(test_delayed_messages_after_a_restart_read_only_their_records)
{
    for (int has_limit = 0; has_limit < 2; has_limit++) {
        uint64_t id = publish(has_limit ? "max-bytes=1000000000" : "", true);
        local_nodes_stop_node(cluster, 0, true);
        local_nodes_start_node(cluster, 0);
        sim_run_for(cluster->sim, 3000 * NS_PER_MS);
        visitor_init(&visitor, cluster, 0, NULL);
        uint64_t before = sim_disk_read_bytes(cluster->hosts[0]);
        sim_run_for(cluster->sim, DELAY_MS * NS_PER_MS);
        test_consume(&receiver, &visitor, id, MESSAGES);
        expect_small_reads(before, 0);
    }
}

TEST(test_retried_messages_read_only_their_fragments)
{
    test_consume(&receiver, &visitor, publish("", false), MESSAGES);
    test_receiver_expect(&receiver, MESSAGES);
    for (unsigned i = 0; i < MESSAGES; i++)
        assert_int_equal(receiver_settle(receiver.receiver, receiver.messages[i].ref, OUTCOME_RETRY,
                                         scattered_ms(i), NULL),
                         0);
    expect_small_reads(sim_disk_read_bytes(cluster->hosts[0]), MESSAGES);
}

TEST(test_fragment_with_any_flipped_bit_is_rejected_or_unchanged)
{
    struct sim *sim = sim_create(1);
    struct env *env = sim_host_env(sim_host_create(sim, "host"));
    unsigned char batch[BATCH_HEADER_SIZE + 30] = {0};
    struct batch_header header = {.size = sizeof batch,
                                  .magic = 2,
                                  .last_offset_delta = 2,
                                  .base_timestamp_ms = 5,
                                  .max_timestamp_ms = 5,
                                  .record_count = 3};
    batch_seal(batch, &header);
    const struct log_fragment f =
        log_fragment_of(&(struct record_run){1, 1, 5, false, 0}, batch + BATCH_HEADER_SIZE, 10, 10);
    struct env_file *file;
    assert_int_equal(env_file_open(env, "/batch", ENV_READ | ENV_WRITE | ENV_CREATE, &file), 0);
    assert_int_equal(env_file_write(file, &(struct env_iovec){batch, sizeof batch}, 1, 0), 0);
    struct buf *intact = log_fragment_read(&f, file, 0);
    assert_non_null(intact);
    for (size_t bit = 0; bit < 8 * sizeof batch; bit++) {
        const unsigned char mask = (unsigned char)(1 << bit % 8);
        batch[bit / 8] ^= mask;
        assert_int_equal(env_file_write(file, &(struct env_iovec){batch, sizeof batch}, 1, 0), 0);
        batch[bit / 8] ^= mask;
        struct buf *read = log_fragment_read(&f, file, 0);
        if (read != NULL)
            assert_memory_equal(read->data, intact->data, BATCH_HEADER_SIZE + f.size);
        buf_unref(read);
    }
    buf_unref(intact);
    env_file_close(env, file);
    sim_destroy(sim);
}
