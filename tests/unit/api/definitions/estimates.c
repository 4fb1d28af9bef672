/* Compares the memory that calls for definitions are charged with what they take from the allocator. */
#include "node/cluster/metadata/shares/state_memory.h"
#include "node/session/pools.h"
#include "tests/hostile/heap.h"
#include "tests/unit/api/definitions/fixture.h"

/* A document: `count` items between a head and a tail. In an item, @ stands for its number. */
struct shape {
    const char *head, *item, *tail;
    unsigned count;
};

static json_t *arguments_of(struct shape s)
{
    char *text;
    size_t size;
    FILE *out = open_memstream(&text, &size);
    fputs(quoted(s.head), out);
    const char *item = quoted(s.item);
    for (unsigned i = 0; i < s.count; i++)
        for (const char *c = item; *c != '\0'; c++)
            (void)(*c == '@' ? fprintf(out, "%u", i) : fputc(*c, out));
    fputs(quoted(s.tail), out);
    fclose(out);
    json_t *arguments = document(text, false);
    free(text);
    return arguments;
}

static struct fair_pool *pool(void)
{
    return sessions_pool(admin.sessions, POOL_PLAN_BYTES);
}

/* Raises the share in small steps until the call succeeds, so the last one is close to the estimate. */
static void assert_stays_within_share(const char *operation, json_t *arguments)
{
    unsigned attempts = 0;
    int status = ERR_TOO_LARGE;
    for (size_t share = 2 * MIB; status == ERR_TOO_LARGE; share += share / 6, attempts++) {
        fair_pool_resize(pool(), share / 45 * 64);
        start(&last, &admin, operation, json_incref(arguments));
        const size_t before = heap_bytes();
        heap_watch(SIZE_MAX, NULL);
        status = await_call(cluster, &last.outcome);
        if (status == 0)
            printf("%zu KiB of a share of %zu KiB\n", (heap_peak_bytes() - before) / 1024, share / 1024);
        assert_in_range(heap_peak_bytes() - before, status == 0 ? share / 16 : 0, share);
        assert_int_equal(pool()->used, 0);
    }
    assert_int_equal(status, 0);
    assert_true(attempts > 1);
    json_decref(arguments);
}

static const struct shape rabbitmq_queues = {
    "{'queues':[",
    "{'name':'orders.region.@','vhost':'/"
    "','durable':true,'auto_delete':false,'arguments':{'x-queue-type':'quorum','x-message-ttl':60000}},",
    "{'name':'z'}]}", 4000};

TEST_FIXTURE(set_up, tear_down);

TEST(test_plan_takes_less_memory_than_it_is_charged)
{
    const struct shape shapes[] = {
        rabbitmq_queues,
        {"{'queues':[", "{},", "{}]}", 5000},
        {"{'queues':[],'x':[", "0,", "0]}", 140000},
        {"{'queues':[],'x':[", "[],", "0]}", 70000},
        {"{'queues':[],'x':{", "'@':'',", "'':0}}", 70000},
        {"{'queues':[],'x':'", "0123456789abcdef", "'}", 140000},
        {"{'queues':[],", "'@':1,", "'':0}", 5000},
        {"{'bindings':[", "{'vhost':'@','source':'e','destination':'q','destination_type':'queue'},", "{}]}",
         2000},
        {"x: [", "{},", "]", 33000},
        {"", "?\n", "", 17000},
        {"x: ", "0123456789abcdef", "", 140000},
        {"queues:\n  a: &a {ttl: 1s, lease: 9s, max-length: 5, label.a: b}\n", "  q@: *a\n", "", 3000},
        {"acls: [{user: u, topic: t, allow: [", "read,", "]}]", 15000},
    };
    for (size_t i = 0; i < sizeof(shapes) / sizeof(shapes[0]); i++)
        assert_stays_within_share("planDefinitions", arguments_of(shapes[i]));
}

TEST(test_export_takes_less_memory_than_it_is_charged)
{
    const struct shape bindings = {"queues: {q: {}}\nexchanges: {e: {bindings: [",
                                   "{queue: q, routing-key: k@, match: {a: b}},", "]}}", 3000};
    assert_int_equal(call(&admin, "applyDefinitions", arguments_of(bindings)), 0);
    assert_stays_within_share("exportDefinitions", json_object());
    assert_stays_within_share("exportDefinitions", json_pack("{sb}", "json", true));
    assert_stays_within_share("exportDefinitions", json_pack("{sb}", "rabbitmq", true));
}

TEST(test_plan_of_40000_queues_fits_into_512_mib)
{
    struct shape queues = rabbitmq_queues;
    queues.count = 39999;
    fair_pool_resize(pool(), 512 * MIB / 2);
    assert_int_equal(call(&bob, "planDefinitions", arguments_of(queues)), 0);
    assert_int_equal(number("create"), 40000);
}

/* Declares exclusive queues on a node, and returns the growth of the heap for each. */
static size_t bytes_per_transient_queue(unsigned node)
{
    enum { QUEUES = 500 };
    struct visitor v;
    visitor_init(&v, cluster, node, LOCAL_NODES_ADMIN);
    const size_t before = heap_bytes();
    for (unsigned i = 0; i < QUEUES; i++)
        visitor_declare_exclusive(&v, "");
    return (heap_bytes() - before) / QUEUES;
}

TEST(test_transient_queue_takes_less_memory_than_it_is_charged)
{
    const size_t charged = TRANSIENT_QUEUE_BYTES;
    heap_select(nodes.hosts[at]);
    (void)bytes_per_transient_queue(controller);                     /* This fills the caches. */
    const size_t definition = bytes_per_transient_queue(controller); /* Another limit covers this part. */
    const size_t used = bytes_per_transient_queue(at) - definition;
    heap_select(NULL);
    printf("%zu of %zu bytes, and %zu for the definition\n", used, charged, definition);
    assert_in_range(used, charged / 2, charged);
}

/* Attaches queues to a new topic with one replica, and returns the growth of the heap for each. */
static size_t bytes_per_attached_queue(const char *topic, unsigned partitions)
{
    enum { QUEUES = 200 };
    char text[200];
    snprintf(text, sizeof text, "topics: {%s: {partitions: %u, replicas: 1}}", topic, partitions);
    apply(&admin, text, false);
    sim_run_for(cluster->sim, 3000 * NS_PER_MS);
    const size_t before = heap_bytes();
    for (unsigned i = 0; i < QUEUES; i++) {
        snprintf(text, sizeof text, "queues: {%s%u: {topic: %s}}", topic, i, topic);
        apply(&admin, text, false);
    }
    sim_run_for(cluster->sim, 3000 * NS_PER_MS);
    return (heap_bytes() - before) / QUEUES;
}

TEST(test_attached_queue_takes_less_memory_than_it_is_charged)
{
    enum { ADDED = 3 }; /* Each node leads this many more partitions. A follower needs less memory. */
    heap_select(nodes.hosts[at]);
    (void)bytes_per_attached_queue("a", NODES); /* This fills the caches. */
    const size_t few = bytes_per_attached_queue("b", NODES);
    const size_t used = (bytes_per_attached_queue("c", NODES * (1 + ADDED)) - few) / ADDED;
    heap_select(NULL);
    printf("%zu of %u bytes for each partition\n", used, ATTACHED_PARTITION_BYTES);
    assert_in_range(used, ATTACHED_PARTITION_BYTES / 2, ATTACHED_PARTITION_BYTES);
}
