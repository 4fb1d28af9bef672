/* Tests exchanges, bindings and routing. */
#include "node/cluster/metadata/log/state_machine.h"
#include "proto/error.h"
#include "tests/unit/cluster/fixture.h"
#include <stdio.h>
#include <string.h>

#define HEADER(name, value)                                                                                  \
    {                                                                                                        \
        name, sizeof(name) - 1, (const unsigned char *)value, sizeof(value) - 1                              \
    }
#define LIST(...)                                                                                            \
    (const struct record_header[]){__VA_ARGS__},                                                             \
        sizeof((const struct record_header[]){__VA_ARGS__}) / sizeof(struct record_header)

static struct fixture *f;
static struct operation o;

static int set_up(void **state)
{
    fixture_open(state);
    f = *state;
    return 0;
}

TEST_FIXTURE(set_up, fixture_close);

static const struct metadata *metadata(void)
{
    return cluster_metadata(cluster_of(f, 3));
}

static void add_exchange(struct exchange_meta e)
{
    e.vhost = "/";
    cluster_create_exchange(cluster_of(f, 1), &o.op, &e, on_done);
    assert_int_equal(await_operation(f, &o), 0);
}

/* Adds the binding, and first its queue if that is missing. */
static void add_binding(struct binding_meta b)
{
    if (!b.to_exchange && metadata_queue(metadata(), "/", b.destination) == NULL) {
        const struct queue_spec spec = {"/", b.destination,
                                        .owner = {1, rpc_session(&fake_node(&f->world, 1)->rpc), 0}};
        cluster_create_queue(cluster_of(f, 1), &o.op, &spec, on_done);
        assert_int_equal(await_operation(f, &o), 0);
    }
    cluster_add_binding(cluster_of(f, 1), &o.op, "/", &b, on_done);
    assert_int_equal(await_operation(f, &o), 0);
}

static void bind_queue(const char *source, const char *key, const char *queue)
{
    add_binding((struct binding_meta){source, queue, .routing_key = key});
}

static void bind_exchange(const char *source, const char *key, const char *exchange)
{
    add_binding((struct binding_meta){source, exchange, true, .routing_key = key});
}

/* Returns the names of the queues, each followed by its delay and a space, or the name of the error. */
static const char *route_input(struct routing_input input)
{
    static char names[8192];
    struct routing routing = {0};
    int rc = metadata_route(metadata(), &input, &routing);
    char *end = stpcpy(names, rc != 0 ? error_name(rc) : "");
    for (size_t i = 0; i < routing.count; i++) {
        const long long delay_ms = routing_queue_delay_ms(&routing, i);
        end += sprintf(end, delay_ms > 0 ? "%s+%lld " : "%s ", routing.queues[i]->name, delay_ms);
    }
    routing_close(&routing);
    return names;
}

static const char *route(const char *exchange, const char *key)
{
    return route_input((struct routing_input){"/", exchange, &key, 1, .record = &(struct record){0}});
}

static const char *route_headers(const struct record_header *headers, size_t count)
{
    const struct record record = {.headers = headers, .header_count = count};
    return route_input((struct routing_input){"/", "amq.headers", &(const char *){""}, 1, .record = &record});
}

TEST(test_direct_and_fanout_reach_each_queue_once)
{
    static const char *const keys[] = {"k2", "k", "b", "k"};
    bind_queue("amq.direct", "k", "a");
    bind_queue("amq.direct", "k2", "a");
    bind_queue("amq.direct", "k2", "b");
    bind_queue("amq.direct", "#", "c");
    bind_queue("amq.fanout", "x", "c");
    bind_queue("amq.fanout", "y", "c");
    assert_string_equal(route("amq.direct", "k"), "a ");
    assert_string_equal(route("amq.direct", ""), "");
    assert_string_equal(route_input((struct routing_input){"/", "amq.direct", keys, 4, .record = NULL}),
                        "a b ");
    assert_string_equal(route_input((struct routing_input){"/", "", keys, 4, .record = NULL}), "b ");
    assert_string_equal(route("amq.fanout", "z"), "c ");
    assert_string_equal(route("missing", "k"), "unknown_exchange");
}

/* ---- topics ---- */

struct words {
    const char *items[5];
    size_t count;
    char text[32];
};

/* The definition of a match, with exponential cost. */
static bool matches(const char *const *pattern, size_t p, const char *const *key, size_t k)
{
    if (p > 0 && strcmp(pattern[0], "#") == 0)
        return matches(pattern + 1, p - 1, key, k) || (k > 0 && matches(pattern, p, key + 1, k - 1));
    if (p == 0 || k == 0)
        return p == k;
    return (strcmp(pattern[0], "*") == 0 || strcmp(pattern[0], key[0]) == 0) &&
           matches(pattern + 1, p - 1, key + 1, k - 1);
}

static void random_words(struct words *w)
{
    static const char *const choices[] = {"a", "a", "b", "a-", "ab", "\xe4", "", "*", "#", "#", "#a"};
    struct env *env = &f->world.env.env;
    char *end = stpcpy(w->text, "");
    w->count = env_random(env) % 6;
    for (size_t i = 0; i < w->count; i++) {
        w->items[i] = choices[env_random(env) % (sizeof choices / sizeof choices[0])];
        end = stpcpy(stpcpy(end, i > 0 ? "." : ""), w->items[i]);
    }
    if (w->text[0] == '\0')
        w->count = 0;
}

TEST(test_topic_routing_agrees_with_the_definition)
{
    enum { PATTERNS = 300, KEYS = 2000 };
    static struct words patterns[PATTERNS];
    char name[16], expected[8192];
    for (unsigned i = 0; i < PATTERNS; i++) {
        random_words(&patterns[i]);
        snprintf(name, sizeof name, "%u", i);
        bind_queue("amq.topic", patterns[i].text, name);
    }
    for (unsigned k = 0; k < KEYS; k++) {
        struct words key;
        char *end = stpcpy(expected, "");
        random_words(&key);
        for (unsigned i = 0; i < PATTERNS; i++)
            if (matches(patterns[i].items, patterns[i].count, key.items, key.count))
                end += sprintf(end, "%u ", i);
        assert_string_equal(route("amq.topic", key.text), expected);
    }
}

/* A matcher that backtracks would not finish. */
TEST(test_topic_pattern_with_many_wildcards_finishes)
{
    char pattern[QUEUE_NAME_MAX + 1] = "", key[QUEUE_NAME_MAX + 1] = "", dots[QUEUE_NAME_MAX + 1] = "";
    for (unsigned i = 0; i < 63; i++) {
        strcat(pattern, "#.a.");
        strcat(key, "a.a.");
    }
    memset(dots, '.', QUEUE_NAME_MAX);
    bind_queue("amq.topic", strcat(pattern, "b"), "q");
    bind_queue("amq.topic", dots, "dots");
    assert_string_equal(route("amq.topic", strcat(key, "c")), "");
    key[strlen(key) - 1] = 'b';
    assert_string_equal(route("amq.topic", key), "q ");
    assert_string_equal(route("amq.topic", dots), "dots ");
}

/* ---- headers ---- */

TEST(test_headers_match_by_mode)
{
    add_binding((struct binding_meta){"amq.headers", "all", false, "",
                                      LIST(HEADER("a", "1"), {"b", 1, NULL, 0}, HEADER("x-c", "3"))});
    add_binding((struct binding_meta){"amq.headers", "any", false, "",
                                      LIST(HEADER("x-match", "any"), HEADER("a", ""), HEADER("x-c", "3"))});
    add_binding(
        (struct binding_meta){"amq.headers", "allx", false, "",
                              LIST(HEADER("x-match", "all-with-x"), HEADER("a", "1"), HEADER("x-c", "3"))});
    add_binding((struct binding_meta){"amq.headers", "anyx", false, "",
                                      LIST(HEADER("x-match", "any-with-x"), HEADER("x-c", "3"))});
    assert_string_equal(route_headers(NULL, 0), "");
    assert_string_equal(route_headers(LIST(HEADER("a", "1"), HEADER("b", "2"))), "all ");
    assert_string_equal(route_headers(LIST(HEADER("a", ""))), "any ");
    assert_string_equal(route_headers(LIST(HEADER("a", "1"), HEADER("x-c", "3"))), "allx anyx ");
    assert_string_equal(route_headers(LIST(HEADER("x-match", "any-with-x"))), "");
}

TEST(test_binding_arguments_in_another_order_are_the_same_binding)
{
    const struct binding_meta first = {"amq.headers", "q", false, "",
                                       LIST(HEADER("a", "1"), HEADER("b", ""))};
    const struct binding_meta second = {"amq.headers", "q", false, "",
                                        LIST(HEADER("b", ""), HEADER("a", "1"))};
    const struct binding_meta other = {"amq.headers", "q", false, "",
                                       LIST({"b", 1, NULL, 0}, HEADER("a", "1"))};
    add_binding(first);
    add_binding(second);
    assert_int_equal(metadata_definition_counts(metadata()).bindings, 1);
    assert_true(metadata_has_binding(metadata(), "/", &second));
    assert_false(metadata_has_binding(metadata(), "/", &other));
    cluster_remove_binding(cluster_of(f, 1), &o.op, "/", &second, on_done);
    assert_int_equal(await_operation(f, &o), 0);
    assert_false(metadata_has_binding(metadata(), "/", &first));
}

/* ---- graphs ---- */

TEST(test_cycles_and_alternates_are_followed_once)
{
    add_exchange((struct exchange_meta){.name = "a", .type = EXCHANGE_DIRECT, .alternate = "b"});
    add_exchange((struct exchange_meta){.name = "b", .type = EXCHANGE_DIRECT, .alternate = "a"});
    add_exchange((struct exchange_meta){.name = "c", .type = EXCHANGE_DIRECT, .alternate = ""});
    add_exchange((struct exchange_meta){.name = "d", .type = EXCHANGE_DIRECT, .alternate = "missing"});
    bind_queue("a", "both", "qa");
    bind_queue("b", "both", "qb");
    bind_queue("b", "only-b", "qb");
    assert_string_equal(route("a", "both"), "qa ");
    assert_string_equal(route("a", "only-b"), "qb ");
    assert_string_equal(route("a", "neither"), "");
    assert_string_equal(route("c", "qa"), "qa ");
    assert_string_equal(route("d", "qa"), "");
    bind_exchange("a", "both", "b");
    bind_exchange("b", "both", "a");
    bind_exchange("b", "both", "b");
    assert_string_equal(route("a", "both"), "qa qb ");
}

static const char *route_delayed(const char *exchange, const struct record_header *headers, size_t count)
{
    const struct record record = {.headers = headers, .header_count = count};
    return route_input((struct routing_input){"/", exchange, &(const char *){"k"}, 1, .record = &record});
}

TEST(test_delayed_exchange_delays_once_wherever_it_stands)
{
    add_exchange((struct exchange_meta){.name = "later", .type = EXCHANGE_FANOUT, .is_delayed = true});
    add_exchange((struct exchange_meta){.name = "twice", .type = EXCHANGE_TOPIC, .is_delayed = true});
    add_exchange((struct exchange_meta){.name = "front", .type = EXCHANGE_FANOUT});
    add_exchange((struct exchange_meta){.name = "behind", .type = EXCHANGE_FANOUT});
    add_exchange((struct exchange_meta){.name = "main", .type = EXCHANGE_DIRECT, .alternate = "later"});
    add_exchange((struct exchange_meta){
        .name = "unbound", .type = EXCHANGE_DIRECT, .alternate = "behind", .is_delayed = true});
    bind_queue("later", "", "a");
    bind_queue("behind", "", "b");
    bind_exchange("later", "", "behind");
    bind_exchange("front", "", "later");
    bind_exchange("twice", "#", "later");
    const char *const entries[] = {"later", "front", "main", "twice"};
    for (size_t i = 0; i < sizeof entries / sizeof *entries; i++) {
        assert_string_equal(route_delayed(entries[i], LIST(HEADER("x-delay", "70"))), "a+70 b+70 ");
        assert_string_equal(route_delayed(entries[i], NULL, 0), "a b ");
    }
    assert_string_equal(route_delayed("unbound", LIST(HEADER("x-delay", "70"))), "b+70 ");
    assert_string_equal(route_delayed("behind", LIST(HEADER("x-delay", "70"))), "b ");
    bind_exchange("front", "", "behind");
    assert_string_equal(route_delayed("front", LIST(HEADER("x-delay", "70"))), "a+70 b ");

    assert_string_equal(route_delayed("unbound", LIST(HEADER("x-delay", "70.9"))), "b+70 ");
    assert_string_equal(route_delayed("unbound", LIST(HEADER("flotilla-x-delay", "70"))), "b+70 ");
    assert_string_equal(route_delayed("unbound", LIST(HEADER("x-delay", "-70"))), "b ");
    assert_string_equal(route_delayed("unbound", LIST(HEADER("x-delay", "70s"))), "b ");
    assert_string_equal(
        route_delayed("unbound", LIST(HEADER("x-delay", "70"), HEADER("flotilla-delayed-until", "1"))), "b ");
}

/* Earlier versions stored nothing else. */
TEST(test_declaration_alone_makes_an_exchange_delayed)
{
    static const unsigned char table[] = "\x04typeS\0\0\0\x11x-delayed-message";
    add_exchange((struct exchange_meta){
        .name = "old", .type = EXCHANGE_FANOUT, .declaration = {table, sizeof table - 1}});
    assert_true(metadata_exchange(metadata(), "/", "old")->is_delayed);
}

TEST(test_auto_delete_exchanges_end_with_their_last_binding)
{
    add_exchange((struct exchange_meta){.name = "outer", .type = EXCHANGE_FANOUT, .auto_delete = true});
    add_exchange((struct exchange_meta){.name = "inner", .type = EXCHANGE_FANOUT, .auto_delete = true});
    add_exchange((struct exchange_meta){.name = "unbound", .type = EXCHANGE_FANOUT, .auto_delete = true});
    bind_exchange("amq.fanout", "", "outer");
    bind_exchange("outer", "", "inner");
    bind_queue("inner", "", "a");
    bind_queue("inner", "", "b");
    cluster_delete_exchange(cluster_of(f, 1), &o.op, "/", "inner", true, on_done);
    assert_int_equal(await_operation(f, &o), ERR_IN_USE);
    cluster_delete_queue(cluster_of(f, 1), &o.op, metadata_queue(metadata(), "/", "a")->id, on_done);
    assert_int_equal(await_operation(f, &o), 0);
    assert_string_equal(route("amq.fanout", ""), "b ");
    cluster_delete_queue(cluster_of(f, 1), &o.op, metadata_queue(metadata(), "/", "b")->id, on_done);
    assert_int_equal(await_operation(f, &o), 0);
    assert_int_equal(metadata_definition_counts(metadata()).exchanges, 1);
    assert_int_equal(metadata_definition_counts(metadata()).bindings, 0);

    bind_exchange("unbound", "", "unbound");
    cluster_delete_exchange(cluster_of(f, 1), &o.op, "/", "unbound", false, on_done);
    assert_int_equal(await_operation(f, &o), 0);
    assert_int_equal(metadata_definition_counts(metadata()).bytes, 0);
}

TEST_WITH(test_selectors_route_behind_another_exchange, fixture_open, fixture_close)
{
    f = *state;
    add_exchange((struct exchange_meta){.name = "jms", .type = EXCHANGE_SELECTOR});
    bind_exchange("amq.headers", "", "jms");
    add_binding(
        (struct binding_meta){"jms", "red", false, "ignored",
                              LIST(HEADER(BINDING_SELECTOR, "{'=',{ident,<<\"c\">>},<<\"red\">>}."))});
    add_binding((struct binding_meta){"jms", "any", false, "",
                                      LIST(HEADER(BINDING_SELECTOR, "{not_null,{ident,<<\"c\">>}}."))});
    const struct binding_meta without_selector = {"jms", "red", .routing_key = ""};
    cluster_add_binding(cluster_of(f, 1), &o.op, "/", &without_selector, on_done);
    assert_int_equal(await_operation(f, &o), ERR_INVALID_SELECTOR);
    assert_string_equal(route_headers(LIST(HEADER("c", "red"))), "red any ");
    assert_string_equal(route_headers(LIST(HEADER("c", "blue"))), "any ");
    assert_string_equal(route_headers(NULL, 0), "");
}

enum { HASHED_KEYS = 6000 };

/* Stores the first letter of each key's only queue, and returns the number of keys in `queue`. */
static unsigned spread_keys(char places[HASHED_KEYS], char queue)
{
    unsigned count = 0;
    for (unsigned i = 0; i < HASHED_KEYS; i++) {
        char key[16];
        snprintf(key, sizeof key, "key-%u", i);
        const char *names = route("hash", key);
        assert_int_equal(strlen(names), 2);
        places[i] = names[0];
        count += names[0] == queue;
    }
    return count;
}

TEST(test_consistent_hash_follows_weights_and_moves_only_affected_keys)
{
    char before[HASHED_KEYS], after[HASHED_KEYS], restored[HASHED_KEYS];
    add_exchange((struct exchange_meta){.name = "hash", .type = EXCHANGE_CONSISTENT_HASH});
    assert_string_equal(route("hash", "key"), "");
    bind_queue("hash", "1", "a");
    bind_queue("hash", "3", "b");
    assert_in_range(spread_keys(before, 'a'), 1400, 1600);
    assert_memory_equal(before, "bababbbbbbbbbbbbbbbbabaababbbbbb", 32); /* No upgrade may move a key. */
    bind_queue("hash", "2", "c");
    assert_in_range(spread_keys(after, 'c'), 1880, 2120);
    for (unsigned i = 0; i < HASHED_KEYS; i++)
        assert_true(after[i] == before[i] || after[i] == 'c');
    /* Applications rely on the places across upgrades. */
    assert_memory_equal(after, "cababccbcbcbccbb", 16);

    cluster_remove_binding(cluster_of(f, 1), &o.op, "/",
                           &(struct binding_meta){"hash", "c", .routing_key = "2"}, on_done);
    assert_int_equal(await_operation(f, &o), 0);
    spread_keys(restored, 'c');
    assert_memory_equal(restored, before, HASHED_KEYS);
    cluster_add_binding(cluster_of(f, 1), &o.op, "/", &(struct binding_meta){"hash", "c", .routing_key = "0"},
                        on_done);
    assert_int_equal(await_operation(f, &o), ERR_INVALID_ARGUMENT);
}

TEST(test_consistent_hash_of_header_is_the_same_after_a_snapshot)
{
    struct metadata *copy = metadata_create();
    struct bytes snapshot = {0};
    struct routing routing = {0};
    unsigned in_a = 0;
    add_exchange(
        (struct exchange_meta){.name = "hash", .type = EXCHANGE_CONSISTENT_HASH, .hash_header = "h"});
    bind_queue("hash", "5", "b");
    bind_queue("hash", "5", "a");
    metadata_snapshot(metadata(), &snapshot);
    assert_int_equal(metadata_restore(copy, snapshot.data, snapshot.size), 0);
    for (unsigned char value = 0; value < 100; value++) {
        const struct record record = {.headers = &(struct record_header){"h", 1, &value, 1},
                                      .header_count = 1};
        const char *key = "one", *other_key = "other";
        assert_int_equal(
            metadata_route(copy, &(struct routing_input){"/", "hash", &key, 1, .record = &record}, &routing),
            0);
        assert_int_equal(
            route_input((struct routing_input){"/", "hash", &other_key, 1, .record = &record})[0],
            routing.queues[0]->name[0]);
        in_a += routing.queues[0]->name[0] == 'a';
    }
    assert_in_range(in_a, 30, 70);
    routing_close(&routing);
    bytes_close(&snapshot);
    metadata_destroy(copy);
}
