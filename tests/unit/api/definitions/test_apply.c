/* Tests planning, applying and pruning. */
#include "node/service/queues/definitions/definitions.h"
#include "node/session/authorize.h"
#include "tests/unit/api/definitions/fixture.h"

enum { QUEUES = 12, BINDINGS = 600 };

/* Returns a new document with several batches of bindings. */
static char *large_document(void)
{
    char *text;
    size_t size;
    FILE *out = open_memstream(&text, &size);
    fputs("topics: {t: {partitions: 1, replicas: 2}}\nqueues:\n", out);
    for (unsigned i = 0; i < QUEUES; i++)
        fprintf(out, "  q%u: {topic: t}\n", i);
    fputs("exchanges:\n  e:\n    bindings:\n", out);
    for (unsigned i = 0; i < BINDINGS; i++)
        fprintf(out, "    - {queue: q%u, routing-key: k%u}\n", i % QUEUES, i);
    fputs("acls: [{user: bob, topic: t, allow: [read, write]}]\n", out);
    fclose(out);
    return text;
}
enum { LARGE_STEPS = 1 + QUEUES + 1 + BINDINGS + 2 };

TEST_FIXTURE(set_up, tear_down);

TEST(test_apply_completes_despite_controller_change_and_second_run_changes_nothing)
{
    char *text = large_document();
    start(&last, &admin, "applyDefinitions", document(text, false));
    while (!last.outcome.is_done && metadata_definition_counts(metadata()).bindings == 0)
        sim_run_for(cluster->sim, NS_PER_MS / 20);
    assert_true(metadata_definition_counts(metadata()).bindings < BINDINGS);
    local_nodes_stop_node(cluster, controller, false);
    assert_int_equal(await_call(cluster, &last.outcome), 0);
    assert_int_equal(number("done"), LARGE_STEPS);
    assert_int_equal(metadata_definition_counts(metadata()).bindings, BINDINGS);
    uint64_t version = metadata_queues_version(metadata());
    apply(&admin, text, true);
    assert_int_equal(number("unchanged"), LARGE_STEPS);
    assert_int_equal(number("done"), 0);
    assert_int_equal(metadata_queues_version(metadata()), version);
    free(text);
}

TEST(test_paused_apply_continues_with_its_digest_on_another_node)
{
    char *text = large_document();
    struct session other;
    unsigned calls = 0;
    session_init_internal(&other, &nodes.nodes[controller]->service.sessions);
    assert_int_equal(call(&admin, "planDefinitions", document(text, true)), 0);
    for (; number("remaining") > 0; calls++) {
        assert_int_equal(call(calls % 2 == 0 ? &admin : &other, "applyDefinitions",
                              json_pack("{ss sb si sO}", "document", text, "prune", true, "pause_after_ms", 1,
                                        "digest", json_object_get(last.body, "digest"))),
                         0);
        assert_true(number("done") > 0);
    }
    assert_true(calls > 1);
    free(text);
}

TEST(test_plan_beyond_the_users_share_of_memory_fails_and_frees_it)
{
    char *text = large_document();
    struct fair_pool *pool = sessions_pool(bob.sessions, POOL_PLAN_BYTES);
    fair_pool_resize(pool, 2 << 20);
    assert_int_equal(call(&admin, "applyDefinitions", document(text, false)), ERR_TOO_LARGE);
    assert_true(result_has("plan_bytes"));
    assert_int_equal(metadata_definition_counts(metadata()).bindings, 0);
    assert_int_equal(pool->used, 0);
    assert_int_equal(call(&bob, "planDefinitions", document("queues: {q: {}}", false)), 0);
    free(text);
}

TEST(test_canceled_apply_ends_and_can_be_repeated)
{
    char *text = large_document();
    for (uint64_t delay_ms = 0; delay_ms < 200; delay_ms = 2 * delay_ms + 1) {
        struct api_call *running = start(&last, &admin, "applyDefinitions", document(text, false));
        sim_run_for(cluster->sim, delay_ms * NS_PER_MS);
        if (!last.outcome.is_done)
            async_cancel(&running->async);
        int status = await_call(cluster, &last.outcome);
        assert_true(status == ERR_CANCELED || (status == 0 && delay_ms > 0));
    }
    apply(&admin, text, false);
    free(text);
}

TEST(test_apply_fails_if_the_plan_has_changed)
{
    apply(&admin, "exchanges: {shown: }", false);
    assert_int_equal(call(&admin, "planDefinitions", document("exchanges: {}", true)), 0);
    json_t *confirmed = document("exchanges: {}", true);
    json_object_set(confirmed, "digest", json_object_get(last.body, "digest"));
    apply(&admin, "exchanges: {unseen: }", false);
    assert_int_equal(call(&admin, "applyDefinitions", confirmed), ERR_CONFLICT);
    assert_int_equal(metadata_definition_counts(metadata()).exchanges, 2);
}

TEST(test_pruning_spares_what_hidden_definitions_use)
{
    apply(&admin,
          "topics: {used: , unused: }\nqueues: {hidden: {topic: used}}\n"
          "exchanges: {e: {bindings: [{queue: hidden}]}}\n"
          "acls: [{user: bob, topic: '*', allow: [all]}, {user: bob, exchange: '*', allow: [all]}]",
          false);
    apply(&bob, "{topics: {}, exchanges: {}, queues: {}}", true);
    assert_int_equal(number("delete"), 1);
    assert_int_equal(number("keep"), 2);
    assert_int_equal(call(&bob, "planDefinitions", document("{topics: {}, exchanges: {}}", true)), 0);
    assert_false(result_has("hidden"));
    assert_non_null(metadata_queue(metadata(), "/", "hidden"));
    assert_int_equal(metadata_definition_counts(metadata()).bindings, 1);
    /* A step has only the caller's rights. */
    assert_int_equal(call(&bob, "applyDefinitions", document("queues: {mine: }", false)), 0);
    assert_true(result_has("\"failed\":true") && result_has("queue_denied"));
}

/* The calls start in either order, so the queue's creation falls into every phase of the pruning. */
TEST(test_pruning_never_deletes_a_queue_that_is_attached_meanwhile)
{
    struct pending attachment = {0};
    for (uint64_t delay_us = 0; delay_us < 40000; delay_us += 50 + delay_us / 3) {
        apply(&admin, "{topics: {t: {partitions: 1}}, queues: {}}", true);
        start(&last, &admin, "applyDefinitions", document("topics: {}", true));
        sim_run_for(cluster->sim, delay_us * 1000);
        uint64_t newest = metadata_last_queue_id(metadata());
        start(&attachment, &admin, "putQueue",
              json_pack("{ss s{ss}}", "queue", "q", "settings", "topic", "t"));
        await_call(cluster, &attachment.outcome);
        if (await_call(cluster, &last.outcome) != 0)
            fail_msg("%s", json_dumps(last.body, 0));
        if (metadata_last_queue_id(metadata()) > newest)
            assert_non_null(metadata_queue(metadata(), "/", "q"));
    }
    json_decref(attachment.body);
}

TEST(test_queue_of_a_virtual_topic_needs_the_right_to_it_and_keeps_its_binding)
{
    static const char queues[] = "{exchanges: {}, queues: {Consumer.A.VirtualTopic.t: }}";
    apply(&admin, "acls: [{user: bob, queue: '*', allow: [all]}]", false);
    assert_int_equal(call(&bob, "applyDefinitions", document(queues, false)), 0);
    assert_true(result_has("exchange_denied"));
    assert_null(metadata_queue(metadata(), "/", "Consumer.A.VirtualTopic.t"));
    for (int i = 0; i < 3; i++) {
        apply(&admin, i < 2 ? queues : "{exchanges: {}, queues: {}}", true);
        assert_int_equal(metadata_definition_counts(metadata()).bindings, i < 2);
    }
}

static void on_defined(struct definition_req *req, int status)
{
    *(struct call_outcome *)req->data = (struct call_outcome){true, status};
}

TEST(test_pruning_spares_transient_and_inexact_definitions)
{
    const struct record_header binary = {"h", 1, (const unsigned char *)"a\0b", 3};
    const struct binding_meta bindings[] = {{"live", "transient", .routing_key = ""},
                                            {"odd", "q", false, "", &binary, 1}};
    struct call_outcome outcome = {0};
    struct definition_req req = {.data = &outcome};
    apply(&admin, "{exchanges: {live: , odd: , idle: }, queues: {q: , idle: }}", false);
    const struct queue_declaration transient = {.vhost = "/", .name = "transient", .is_transient = true};
    queue_declare(&admin, &req, &transient, on_defined);
    assert_int_equal(await_call(cluster, &outcome), 0);
    for (size_t i = 0; i < 2; i++) {
        outcome = (struct call_outcome){0};
        binding_add(&admin, &req, "/", &bindings[i], on_defined);
        assert_int_equal(await_call(cluster, &outcome), 0);
    }
    apply(&admin, "{exchanges: {}, queues: {}}", true);
    assert_int_equal(number("delete"), 2);
    assert_true(metadata_has_binding(metadata(), "/", &bindings[0]));
    assert_true(metadata_has_binding(metadata(), "/", &bindings[1]));
    assert_int_not_equal(call(&admin, "exportDefinitions", json_object()), 0);
    assert_int_equal(call(&admin, "exportDefinitions", json_pack("{sb}", "partial", true)), 0);
    assert_true(result_has("is omitted") && !result_has("transient"));
}

TEST(test_json_with_surrogate_pairs_is_read)
{
    apply(&admin, "{\n\t\"exchanges\": {\"a\\ud83d\\ude00\\\\ud83d\": {\"internal\": true}}}", false);
    assert_non_null(metadata_exchange(metadata(), "/", "a\xf0\x9f\x98\x80\\ud83d"));
}

static size_t count_mistakes(json_t *arguments)
{
    assert_int_equal(call(&admin, "planDefinitions", arguments), 0);
    return json_array_size(json_object_get(last.body, "mistakes"));
}

#define BILL(type) "bill: {" RECORD("Bill", type) ", references: {Money: money}}"

TEST(test_plan_tests_schemas_with_their_future_levels_and_references)
{
    assert_int_equal(
        count_mistakes(document("schemas: {money: {" RECORD("Money", "long") "}, " BILL("Mony") "}", false)),
        1);
    apply(&admin, "schemas: {money: {compatibility: none, " RECORD("Money", "long") "}, " BILL("Money") "}",
          false);
    assert_int_equal(count_mistakes(document("schemas: {money: {" RECORD("Money", "string") "}}", false)), 1);
    assert_int_equal(count_mistakes(document("schemas: {money: {compatibility: none, " RECORD(
                                                 "Money", "string") "}, " BILL("Money") "}",
                                             false)),
                     1);
    assert_true(result_has("bill") && result_has("incompatible"));
}

TEST(test_mistakes_hide_secrets_and_costly_documents_are_rejected)
{
    static char deep[100000];
    assert_int_equal(
        count_mistakes(json_pack("{ss s{ss}}", "document", "queues: {q: {webhook-url: '${URL}'}}",
                                 "variables", "URL", "https://private.example/")),
        1);
    assert_true(result_has("webhook-hosts") && !result_has("private"));
    assert_int_equal(count_mistakes(document(memset(deep, '[', sizeof(deep) - 1), false)), 1);
    assert_true(result_has("nested too deeply"));
    assert_int_equal(call(&admin, "applyDefinitions", document("topic: {}", false)), ERR_INVALID_ARGUMENT);
    assert_int_equal(call(&admin, "planDefinitions", json_pack("{ss}", "document_gzip_base64", "AAAA")),
                     ERR_INVALID_ARGUMENT);
}

TEST(test_step_that_fails_after_the_plan_hides_a_secret_url)
{
    struct pending runs[2] = {0};
    const char *const urls[] = {"https://hook.example/first", "https://hook.example/second"};

    /* Both plan to create the queue, and one then finds it with the other URL. */
    for (size_t i = 0; i < 2; i++)
        start(&runs[i], &admin, "applyDefinitions",
              json_pack("{ss s{ss}}", "document", "queues: {q: {webhook-url: '${URL}'}}", "variables", "URL",
                        urls[i]));

    unsigned hidden = 0;
    for (size_t i = 0; i < 2; i++) {
        (void)await_call(&nodes, &runs[i].outcome);
        char *text = json_dumps(runs[i].body, 0);
        assert_null(strstr(text, "hook.example"));
        hidden += strstr(text, "may quote a secret") != NULL;
        free(text);
        json_decref(runs[i].body);
    }
    assert_int_equal(hidden, 1);
}

/* Returns the arguments for `head`, then `count` times `item` with its number, then `tail`. */
static json_t *repeated(const char *head, const char *item, unsigned count, const char *tail)
{
    char *text;
    size_t size;
    FILE *out = open_memstream(&text, &size);
    fputs(head, out);
    for (unsigned i = 0; i < count; i++) {
        const char *mark = strchr(item, '#');
        fprintf(out, "%.*s%u%s", (int)(mark - item), item, i, mark + 1);
    }
    fputs(tail, out);
    fclose(out);
    json_t *arguments = document(text, false);
    free(text);
    return arguments;
}

TEST(test_aliases_cannot_multiply_the_work_of_a_plan)
{
    static char head[32000] = "exchanges:\n  a: &x {";
    for (char *end = head + strlen(head); end < head + 30000;)
        end = stpcpy(end, "bindings: ~, ");
    strcat(head, "}\n");
    assert_true(count_mistakes(repeated(head, "  e#: *x\n", 2000, "")) > 0);
    assert_true(result_has("split the file"));

    assert_int_equal(
        count_mistakes(repeated("schemas: {s: {schema: '\"int\"', references: {", "r#: s, ", 300, "}}}")), 1);
    assert_true(result_has("too many references"));
}

TEST(test_plan_rejects_a_filter_that_a_new_queue_cannot_get)
{
    assert_int_equal(
        count_mistakes(document("{topics: {t: }, queues: {q: {topic: t, filter: order = A17}}}", false)), 1);
}

TEST(test_confirmed_pruning_changes_nothing_if_a_queue_has_messages)
{
    const char *empty = "{exchanges: {}, queues: {}}";
    apply(&admin, "{exchanges: {e: {bindings: [{queue: q}]}}, queues: {q: }}", false);
    assert_int_equal(call(&admin, "planDefinitions", document(empty, true)), 0);
    json_t *confirmed = document(empty, true);
    json_object_set(confirmed, "digest", json_object_get(last.body, "digest"));
    assert_int_equal(call(&admin, "publishToQueue", json_pack("{ss ss}", "queue", "q", "value", "m")), 0);
    assert_int_equal(call(&admin, "applyDefinitions", confirmed), ERR_IN_USE);
    assert_int_equal(metadata_definition_counts(metadata()).bindings, 1);
}

TEST(test_plan_sees_the_replicas_of_every_partition)
{
    const char *text = "topics: {t: {partitions: 2, replicas: 3}}";
    apply(&admin, text, false);
    assert_int_equal(call(&admin, "movePartition",
                          json_pack("{ss si s[ii]}", "topic", "t", "partition", 1, "replicas", 1, 2)),
                     0);
    assert_int_equal(call(&admin, "planDefinitions", document(text, false)), 0);
    assert_true(result_has("\"old\":\"2\""));
}

TEST(test_plan_reports_likely_slips)
{
    assert_int_equal(call(&admin, "applyDefinitions", document("queues:\n", true)), ERR_INVALID_ARGUMENT);
    apply(&admin, "queues:\n", false);
    assert_int_equal(call(&admin, "planDefinitions", document("queues: {<<: {}}", false)), 0);
    assert_true(result_has("merge key"));
    apply(&admin, "queues: {q: {dead-letter-exchange: typo}}", false);
    assert_true(result_has("is neither in the file"));
    apply(&admin, "exchanges: {a: {alternate: b}, b: {alternate: amq.fanout}}", false);
    assert_false(result_has("is neither in the file"));
}

TEST(test_plan_follows_the_default_of_dead_letter)
{
    apply(&admin, "queues: {plain: , explicit: {dead-letter: queue}}", false);
    apply(&admin, "queues: {explicit: {dead-letter-exchange: amq.fanout}}", false);
    assert_true(result_has("\"old\":\"queue\""));
    apply(&admin, "queues: {plain: {dead-letter-exchange: amq.fanout}}", false);
    assert_false(result_has("\"dead-letter\""));
}

/* Starts the calls on all nodes, `gap_us` apart, and returns how many have failed. `texts` alternate. */
static unsigned apply_concurrently(const char *const texts[2], bool prunes, uint64_t gap_us)
{
    enum { CALLS = 2 * NODES };
    struct session sessions[CALLS];
    struct pending calls[CALLS] = {0};
    unsigned failures = 0;
    for (unsigned i = 0; i < CALLS; i++) {
        session_init_delegated(&sessions[i], &nodes.nodes[i % NODES]->service.sessions, LOCAL_NODES_ADMIN, "",
                               "127.0.0.1:1");
        start(&calls[i], &sessions[i], "applyDefinitions", document(texts[i % 2], prunes));
        sim_run_for(cluster->sim, gap_us * 1000);
    }
    for (unsigned i = 0; i < CALLS; i++) {
        bool has_failed = await_call(cluster, &calls[i].outcome) != 0 ||
                          json_integer_value(json_object_get(calls[i].body, "remaining")) != 0;
        if (has_failed && texts[0] == texts[1])
            fail_msg("%s", json_dumps(calls[i].body, 0));
        failures += has_failed;
        json_decref(calls[i].body);
    }
    return failures;
}

TEST(test_concurrent_applies_of_one_document_all_succeed)
{
    static const char *const native =
        "{topics: {t: {partitions: 2, replicas: 2, retention.ms: 60000}}, queues: {q: {topic: t}, s: "
        "{stream: "
        "true}}, exchanges: {e: {bindings: [{queue: q}]}}, vhosts: {v: {default-queue-type: quorum}},"
        " policies: {p: {pattern: '^x', max-length: 5}}, schemas: {money: {" RECORD(
            "Money", "long") "}},"
                             " users: {u: {password-hash: 'sha256:" ZERO_HASH
                             "'}}, acls: [{user: u, topic: t, allow: [read]}]}";
    static const char *const empty =
        "{topics: {}, queues: {}, exchanges: {}, vhosts: {}, policies: {}, schemas: {}, users: {}, acls: []}";
    for (uint64_t gap_us = 0; gap_us <= 5000; gap_us += 5000) {
        apply_concurrently((const char *[]){native, native}, false, gap_us);
        apply(&admin, native, false);
        assert_int_equal(number("done"), 0);
        apply_concurrently((const char *[]){empty, empty}, true, gap_us);
    }
    const char *file = quoted(RABBITMQ_FILE(".*", "q"));
    apply_concurrently((const char *[]){file, file}, false, 0);
    assert_true(app_may(ACL_READ, ACL_QUEUE, "q"));
}

/* A call that plans after the creation changes the definition instead, so not every round has a conflict. */
TEST(test_concurrent_creation_with_other_values_fails)
{
    static const char *const rivals[][2] = {
        {"topics: {t: {retention.ms: 60000}}", "topics: {t: {retention.ms: 70000}}"},
        {"users: {u: {password-hash: 'sha256:" ZERO_HASH "'}}",
         "users: {u: {password-hash: 'md5:AAAAAAAAAAAAAAAAAAAAAAAAAAA='}}"}};
    for (size_t i = 0; i < 2; i++) {
        for (unsigned round = 0; apply_concurrently(rivals[i], false, 0) == 0; round++) {
            assert_true(round < 10);
            apply(&admin, "{topics: {}, users: {}}", true);
        }
    }
}
