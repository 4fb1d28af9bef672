/* Tests the index by subject on three simulated nodes, with a cache of a few pages. Set SEED to vary the run.
 */
#include "node/env/env_ops.h"
#include "node/queue/stream/index_internal.h"
#include "node/service/admin/admin.h"
#include "node/service/metadata_view.h"
#include "proto/util/memory.h"
#include "tests/unit/support/router_fixture.h"
#include <stdio.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum { MESSAGES_MAX = 16384, SUBJECT_BYTES = 2200, CACHE_BYTES = 12 * PAGE_SIZE_SMALL, NONE = -1 };

static struct router_fixture f;
static struct local_nodes *const cluster = &f.cluster;
static struct test_publisher *const p = &f.publishers[0], *const other = &f.publishers[1];
static struct call_outcome outcome;
static uint64_t seed = 144, log_id;
static struct stream_result result;
static unsigned char items[1 << 20];

static struct model {
    int64_t messages, bytes, subject_messages; /* The limits. */
    enum topic_discard discard;
    int64_t end;
    struct {
        unsigned subject;
        uint32_t size;
        bool is_kept;
    } at[MESSAGES_MAX];
    char last_id[16];
} model;
static size_t long_subject_bytes;

static unsigned draw(unsigned limit)
{
    return (unsigned)sim_random(cluster->sim, limit);
}

/* The order of the numbers is that of the names. Long names give the trees several levels. */
static const char *name_of(unsigned subject)
{
    static char name[SUBJECT_BYTES];
    size_t size = (size_t)sprintf(name, "%c.%03u.", 'a' + subject / 100, subject);
    size_t padding = subject == 7 ? long_subject_bytes : subject % 5 * 100 + 1;
    memset(name + size, 'x', padding);
    name[size + padding] = '\0';
    return name;
}

/* ---- the cluster ---- */

static struct partition *replica(unsigned node)
{
    return cluster->nodes[node] != NULL ? broker_partition(f.at[node].session.service->broker, log_id) : NULL;
}

static struct stream_index *index_at(unsigned node)
{
    return container_of(partition_gate_of(replica(node)), struct stream_index, gate);
}

static void shrink(unsigned node)
{
    AWAIT(replica(node) != NULL);
    index_at(node)->shared->cache.limit_bytes = CACHE_BYTES;
    local_nodes_env(cluster, node)->small_thresholds |= 1u << THRESHOLD_SIDE_RUN;
}

static bool find_newest_leader(void)
{
    uint64_t term = 0;
    for (unsigned i = 0; i < LOCAL_NODES_MAX; i++) {
        if (replica(i) != NULL && partition_leader_term(replica(i)) > term) {
            term = partition_leader_term(replica(i));
            f.leader = i;
        }
    }
    return term != 0;
}

static void start_node(unsigned node)
{
    sim_host_restart(cluster->hosts[node]);
    local_nodes_start_node(cluster, node);
    visitor_init(&f.at[node], cluster, node, NULL);
    shrink(node);
}

static void on_changed(struct admin_req *req, int status)
{
    (void)req;
    outcome = (struct call_outcome){true, status};
}

static void configure(const char *name, const char *value)
{
    const struct topic_config_entry entry = {.name = name, .value = value};
    struct admin_req req;
    int status;
    do { /* The controller may have been killed. */
        req = (struct admin_req){0};
        admin_alter_topic(&f.at[f.follower].session, &req,
                          &(struct topic_spec){.name = "t", .config = &entry, .config_count = 1}, on_changed);
    } while ((status = await_call(cluster, &outcome)) != 0 && error_class_of(status) != ERROR_BAD_ARGUMENT);
    assert_int_equal(status, 0);
    const struct topic_config *wanted = &view_visible_topic(&f.at[f.follower].session, "t", 1)->config;
    for (unsigned i = 0; i < LOCAL_NODES_MAX; i++)
        AWAIT(replica(i) != NULL && topic_config_equal(partition_config(replica(i)), wanted));
}

static void set_limit(const char *name, int64_t *limit, int64_t value)
{
    char text[24];
    snprintf(text, sizeof text, "%lld", (long long)(*limit = value));
    configure(name, text);
}

static int set_up(void **state)
{
    const struct topic_config_entry config[] = {{.name = "retention.rollup", .value = "true"}};
    const struct topic_spec spec = {
        .name = "t", .partitions = 1, .replicas = 3, .config = config, .config_count = 1};
    struct admin_req req = {0};
    router_fixture_open(&f, seed++, false);
    *state = &f;
    admin_create_topic(&f.at[0].session, &req, &spec, on_changed);
    assert_int_equal(await_call(cluster, &outcome), 0);
    log_id = view_visible_topic(&f.at[0].session, "t", 1)->partitions[0].raft_group_id;
    for (unsigned i = 0; i < LOCAL_NODES_MAX; i++)
        shrink(i);
    AWAIT(find_newest_leader());
    f.follower = (f.leader + 1) % LOCAL_NODES_MAX;
    f.other_follower = (f.leader + 2) % LOCAL_NODES_MAX;
    test_publisher_open(p, &f.at[f.follower], (struct publisher_options){0});
    memset(&model, 0, sizeof model);
    model.messages = model.bytes = model.subject_messages = NONE;
    long_subject_bytes = 1;
    return 0;
}

TEST_FIXTURE(set_up, router_fixture_tear_down);

static void on_result(struct stream_call *call, int status, const struct stream_result *r)
{
    (void)call;
    struct batch_header header;
    outcome = (struct call_outcome){true, status};
    result = *r;
    assert_true(r->items.size <= sizeof items);
    if (r->items.size > 0)
        memcpy(items, r->items.data, r->items.size);
    if (status == 0 && r->batch.size > 0) {
        assert_int_equal(batch_header_decode(r->batch.data, r->batch.size, r->batch.size, &header), 0);
        assert_true(header.base_offset <= r->offset && r->offset < batch_next_offset(&header));
    }
}

static int call_at(unsigned node, struct stream_request request, const char *filter)
{
    static struct stream_call call;
    if (filter != NULL) {
        request.filters = filter;
        request.filters_size = strlen(filter) + 1;
    }
    int status = stream_call_start(replica(node), &call, &request, on_result);
    return status != 0 ? status : await_call(cluster, &outcome);
}

static int call(struct stream_request request, const char *filter)
{
    for (unsigned attempts = 0; attempts < 1000; attempts++, router_fixture_run(&f, 10)) {
        AWAIT(find_newest_leader());
        int status = call_at(f.leader, request, filter);
        if (status != ERR_NOT_LEADER && status != ERR_LEADER_NOT_AVAILABLE)
            return status;
    }
    return ERR_TIMED_OUT;
}

/* Returns the message's size. */
static uint32_t send_message(struct test_publisher *from, unsigned subject, struct topic_destination to,
                             const char *name, const char *value)
{
    const struct record_header header = {name, name != NULL ? strlen(name) : 0, (const unsigned char *)value,
                                         name != NULL ? strlen(value) : 0};
    to.name = "t";
    test_publish_one(from, (struct publication){.routing_key = name_of(subject),
                                                .record = {.headers = &header, .header_count = name != NULL},
                                                .topic = to});
    size_t headers =
        name != NULL ? strlen("....NATS/1.0\r\n: \r\n\r\n") + header.key_size + header.value_size : 0;
    return (uint32_t)(30 + strlen(name_of(subject)) + headers + 4 + from->padding);
}

static void put(unsigned subject)
{
    send_message(p, subject, (struct topic_destination){0}, NULL, NULL);
}

/* ---- the model ---- */

struct summary {
    int64_t count, bytes, first, last;
};

static bool is_match(int64_t offset, const char *filter)
{
    return model.at[offset].is_kept &&
           (filter == NULL || subject_matches(filter, name_of(model.at[offset].subject)));
}

static void add_to(struct summary *s, int64_t offset)
{
    *s = (struct summary){s->count + 1, s->bytes + model.at[offset].size, s->count > 0 ? s->first : offset,
                          offset};
}

/* `subject` may be NONE. */
static struct summary summarize(int subject, int64_t end)
{
    struct summary s = {0, 0, NONE, NONE};
    for (int64_t i = 0; i < end; i++)
        if (model.at[i].is_kept && (subject == NONE || model.at[i].subject == (unsigned)subject))
            add_to(&s, i);
    return s;
}

static void trim(int subject, int64_t messages, int64_t bytes)
{
    struct summary s = summarize(subject, model.end);
    for (int64_t i = 0; (messages >= 0 && s.count > messages) || (bytes >= 0 && s.bytes > bytes); i++) {
        if (model.at[i].is_kept && (subject == NONE || model.at[i].subject == (unsigned)subject)) {
            model.at[i].is_kept = false;
            s.count--;
            s.bytes -= model.at[i].size;
        }
    }
}

static bool is_discarded(struct summary own, uint32_t size)
{
    struct summary all = summarize(NONE, model.end);
    bool replaces = model.subject_messages >= 0 && own.count >= model.subject_messages;
    return (replaces && model.discard == TOPIC_DISCARD_NEW_PER_SUBJECT) ||
           (model.messages >= 0 && all.count >= model.messages && !replaces) ||
           (model.bytes >= 0 && all.bytes + size >= model.bytes &&
            !(replaces && model.at[own.first].size > size));
}

static struct expectation {
    int status;
    int64_t offset;
} expected[RECORDED_MAX];

static void publish_random(unsigned subjects)
{
    unsigned subject = draw(3) == 0 ? draw(4) : draw(subjects), kind = draw(400);
    struct summary own = summarize((int)subject, model.end);
    struct topic_destination to = {.has_expected_subject_end = draw(4) == 0,
                                   .expected_subject_end = own.last + 1 + (draw(4) == 0),
                                   .has_expected_offset = draw(20) == 0,
                                   .expected_offset = model.end + (draw(4) == 0),
                                   .expected_last_id = draw(10) > 0   ? NULL
                                                       : draw(2) == 0 ? "wrong"
                                                                      : model.last_id};
    char id[16] = "";
    if (model.last_id[0] == '\0') /* The rejection would have no text. */
        to.expected_last_id = NULL;
    if (kind >= 200)
        snprintf(id, sizeof id, "%u", p->sent);
    struct expectation *e = &expected[p->sent];
    uint32_t size = send_message(p, subject, to,
                                 kind < 20     ? HEADER_ROLLUP
                                 : kind >= 200 ? HEADER_MESSAGE_ID
                                               : NULL,
                                 kind == 0   ? "ALL"
                                 : kind < 20 ? "sub"
                                             : id);
    if (to.has_expected_subject_end && to.expected_subject_end != own.last + 1)
        *e = (struct expectation){ERR_CONFLICT, own.last + 1};
    else if (to.has_expected_offset && to.expected_offset != model.end)
        *e = (struct expectation){ERR_CONFLICT, model.end};
    else if (to.expected_last_id != NULL && to.expected_last_id != model.last_id)
        *e = (struct expectation){ERR_CONFLICT, NONE};
    else if (model.discard != TOPIC_DISCARD_OLD && is_discarded(own, size))
        *e = (struct expectation){ERR_QUEUE_FULL, NONE};
    else
        *e = (struct expectation){0, model.end};
    if (e->status != 0)
        return;
    strcpy(model.last_id, id);
    model.at[model.end].subject = subject;
    model.at[model.end].size = size;
    model.at[model.end++].is_kept = true;
    if (kind < 20)
        trim(kind == 0 ? NONE : (int)subject, 1, NONE);
    trim((int)subject, model.subject_messages, NONE);
    if (model.discard == TOPIC_DISCARD_OLD)
        trim(NONE, model.messages, model.bytes);
}

/* This is what all other readers obey. */
static void check_removed(void)
{
    AWAIT(find_newest_leader()); /* A fault may have come after the last confirm. */
    for (int64_t i = 0; i < model.end; i++)
        if (partition_is_removed(replica(f.leader), REMOVALS_COMMITTED, i) == model.at[i].is_kept)
            fail_msg("offset %lld of %lld: the model keeps it: %d", (long long)i, (long long)model.end,
                     model.at[i].is_kept);
}

static const char *draw_filter(unsigned subjects)
{
    static const char *const patterns[] = {NULL, "a.>", "b.*.*", "*.002.*", "a.001.>", "z.>", "*.*.x"};
    static char literal[SUBJECT_BYTES];
    return draw(3) == 0 ? strcpy(literal, name_of(draw(2) == 0 ? draw(4) : draw(subjects)))
                        : patterns[draw(7)];
}

static void check_found(struct stream_request request, const char *filter, int64_t offset)
{
    assert_int_equal(call(request, filter), offset >= 0 ? 0 : ERR_NOT_FOUND);
    assert_int_equal(result.offset, offset);
}

static void check_subjects(unsigned subjects, const char *filter)
{
    struct stream_request request = {STREAM_SUBJECTS, .skip = draw(3), .limit = draw(40)};
    uint64_t all = 0, matching = 0;
    size_t at = 0;
    assert_int_equal(call(request, filter), 0);
    for (unsigned i = 0; i < subjects; i++) {
        struct summary own = summarize((int)i, model.end);
        all += own.count > 0;
        if (own.count == 0 || !is_match(own.first, filter) || matching++ < request.skip ||
            (request.limit > 0 && matching > request.skip + request.limit))
            continue;
        assert_string_equal((char *)items + at, name_of(i));
        at += strlen(name_of(i)) + 1 + 8;
        assert_int_equal(load_be64(items + at - 8), own.count);
    }
    assert_int_equal(result.items.size, at);
    assert_int_equal(result.count, matching);
    assert_int_equal(result.state.subjects, all);
}

static void check_pages(enum stream_action action, const char *filter, int64_t from, int64_t end)
{
    struct stream_request request = {action, .offset = from, .end_offset = end, .limit = 20 + draw(200)};
    int64_t first = summarize(NONE, model.end).first;
    size_t at = 0;
    assert_int_equal(call(request, filter), 0);
    for (int64_t i = from; i < end; i++) {
        if (action == STREAM_DELETED
                ? model.at[i].is_kept || first == NONE || i < first
                : !is_match(i, filter) ||
                      (action == STREAM_LAST_OFFSETS && summarize((int)model.at[i].subject, end).last != i))
            continue;
        if (at == result.items.size) {
            assert_true((request.offset = result.next_offset) >= 0);
            assert_int_equal(call(request, filter), 0);
            at = 0;
        }
        assert_int_equal(load_be64(items + at), i);
        at += 8;
    }
    assert_true(at == result.items.size && result.next_offset == NONE);
}

static void check_queries(unsigned subjects)
{
    const char *filter = draw_filter(subjects);
    const int64_t from = draw((unsigned)model.end + 2);
    struct summary all = summarize(NONE, model.end), matching = {0, 0, NONE, NONE}, later = matching;
    for (int64_t i = 0; i < model.end; i++) {
        if (is_match(i, filter))
            add_to(&matching, i);
        if (i >= from && is_match(i, filter))
            add_to(&later, i);
    }
    assert_int_equal(call((struct stream_request){STREAM_COUNT, .offset = from}, filter), 0);
    assert_int_equal(result.count, later.count);
    assert_int_equal(result.state.messages, all.count);
    assert_int_equal(result.state.bytes, all.bytes);
    assert_int_equal(result.state.end_offset, model.end);
    assert_int_equal(result.state.first_offset, all.count > 0 ? all.first : model.end);
    check_found((struct stream_request){.action = STREAM_LAST}, filter, matching.last);
    check_found((struct stream_request){STREAM_NEXT, .offset = from}, filter, later.first);
    check_found((struct stream_request){STREAM_GET, .offset = from}, NULL,
                model.at[from].is_kept ? from : NONE);
    check_subjects(subjects, filter);
    check_pages(STREAM_LAST_OFFSETS, filter, draw(2) * from,
                draw(2) == 0 ? model.end : draw((unsigned)model.end + 1));
    check_pages(STREAM_OFFSETS, filter, from, model.end);
    check_pages(STREAM_OFFSETS, filter, 0, from < model.end ? from : model.end);
    check_pages(STREAM_DELETED, NULL, from, model.end);
}

static void remove_random(unsigned subjects)
{
    int64_t offset = draw((unsigned)model.end + 1);
    assert_int_equal(call((struct stream_request){STREAM_DELETE, .offset = offset}, NULL),
                     model.at[offset].is_kept ? 0 : ERR_NOT_FOUND);
    model.at[offset].is_kept = false;
    if (draw(3) > 0)
        return;
    const char *filter = draw_filter(subjects);
    struct stream_request request = {STREAM_PURGE, .end_offset = draw(2) == 0 ? offset : INT64_MAX,
                                     .keep = draw(2) * draw(60)};
    uint64_t seen = 0;
    for (int64_t i = model.end; i-- > 0;)
        if (i < request.end_offset && is_match(i, filter) && ++seen > request.keep)
            model.at[i].is_kept = false;
    assert_int_equal(call(request, filter), 0);
    assert_int_equal(result.count, seen > request.keep ? seen - request.keep : 0);
}

static void change_random_limit(unsigned subjects)
{
    static const char *const policies[] = {"old", "new", "new-per-subject"};
    unsigned kind = draw(5);
    if (kind == 0)
        set_limit("retention.messages", &model.messages, draw(2) == 0 ? NONE : 50 + (int)draw(400));
    else if (kind == 1)
        set_limit("retention.bytes", &model.bytes, draw(2) == 0 ? NONE : 10000 + (int)draw(100000));
    else if (kind == 2)
        configure("retention.discard", policies[model.discard = draw(3)]);
    else
        set_limit("retention.subject.messages", &model.subject_messages,
                  draw(4) == 0 ? NONE : 1 + (int)draw(4));
    for (unsigned i = 0; i < subjects; i++)
        trim((int)i, model.subject_messages, NONE);
    if (model.discard == TOPIC_DISCARD_OLD)
        trim(NONE, model.messages, model.bytes);
}

static void run_round(unsigned subjects)
{
    unsigned first = p->sent, fault = draw(5), victim = f.leader != f.follower ? f.leader : f.other_follower;
    for (unsigned count = 1 + draw(120); count > 0; count--) {
        publish_random(subjects);
        sim_run_for(cluster->sim, draw(8) == 0 ? draw(1000000) : 0);
    }
    if (fault == 0)
        local_nodes_kill_node(cluster, victim);
    else if (fault == 1)
        sim_host_isolate(cluster->hosts[victim]);
    test_publisher_await(p);
    check_removed();
    for (unsigned i = first; i < p->sent; i++)
        if (p->status[i] != expected[i].status || p->offset[i] != expected[i].offset)
            fail_msg("message %u: %s at %lld instead of %s at %lld", i, error_name(p->status[i]),
                     (long long)p->offset[i], error_name(expected[i].status), (long long)expected[i].offset);
    check_queries(subjects);
    remove_random(subjects);
    if (fault == 0)
        start_node(victim);
    sim_heal_all(cluster->sim);
    if (draw(3) == 0)
        change_random_limit(subjects);
    check_queries(subjects);
    check_removed();
}

/* ---- tests ---- */

TEST(test_index_agrees_with_model_through_elections_and_restarts)
{
    const unsigned subjects = 10 + draw(290);
    for (unsigned round = 0; round < 20; round++) {
        if (round == 14) { /* The index switches to large pages. */
            assert_int_equal(call((struct stream_request){STREAM_PURGE, .end_offset = INT64_MAX}, "a.007.*"),
                             0);
            trim(7, 0, NONE);
            long_subject_bytes = 2000;
        }
        run_round(subjects);
    }
    for (unsigned i = 0; i < LOCAL_NODES_MAX; i++) {
        AWAIT(index_at(i)->end_offset == model.end &&
              index_at(i)->catalog.bytes == (uint64_t)summarize(NONE, model.end).bytes);
        assert_int_equal(index_at(i)->shared->rebuilds, 0);
    }
}

TEST(test_concurrent_conditions_have_one_winner)
{
    const struct topic_destination absent = {.has_expected_subject_end = true};
    test_publisher_open(other, &f.at[f.other_follower], (struct publisher_options){0});
    for (unsigned i = 0; i < 100; i++)
        send_message(i % 4 < 2 ? p : other, i / 4, absent, NULL, NULL);
    test_publisher_await(p);
    test_publisher_await(other);
    for (unsigned i = 0; i < 50; i += 2) {
        const int *a = &p->status[i], *b = &other->status[i];
        assert_int_equal(a[0] + a[1] + b[0] + b[1], 3 * ERR_CONFLICT);
    }
}

TEST(test_put_shares_batch_and_commit_with_its_removal)
{
    set_limit("retention.subject.messages", &model.subject_messages, 1);
    for (unsigned i = 0; i < 5; i++)
        put(i * 5);
    test_publisher_confirm(p);
    router_fixture_run(&f, 100);
    struct raft_group *group = partition_group(replica(f.leader));
    uint64_t index = raft_group_applied_index(group), syncs = sim_disk_sync_count(cluster->hosts[f.leader]);
    for (unsigned i = 0; i < 5; i++)
        send_message(
            p, i * 5,
            (struct topic_destination){.has_expected_subject_end = true, .expected_subject_end = i + 1}, NULL,
            NULL);
    test_publisher_confirm(p);
    assert_int_equal(partition_first_offset(replica(f.leader)), 5);
    assert_int_equal(raft_group_applied_index(group), index + 2);
    assert_true(sim_disk_sync_count(cluster->hosts[f.leader]) <= syncs + 1);
}

TEST(test_deposed_leader_answers_no_query)
{
    unsigned old = f.leader;
    put(0);
    test_publisher_confirm(p);
    sim_host_isolate(cluster->hosts[old]);
    assert_int_equal(call_at(old, (struct stream_request){.action = STREAM_LAST}, NULL), ERR_NOT_LEADER);
    sim_heal_all(cluster->sim);
}

TEST(test_uncommitted_purge_is_undone)
{
    unsigned old = f.leader;
    for (unsigned i = 0; i < 200; i++)
        put(i);
    test_publisher_confirm(p);
    sim_host_isolate(cluster->hosts[old]);
    assert_int_equal(call_at(old, (struct stream_request){STREAM_PURGE, .end_offset = INT64_MAX}, "b.>"),
                     ERR_OUTCOME_UNKNOWN);
    AWAIT(find_newest_leader() && f.leader != old);
    sim_heal_all(cluster->sim);
    AWAIT(index_at(old)->is_loaded && index_at(old)->term == 0 && index_at(old)->catalog.messages == 200);
}

/* Such a purge starts the index again, instead of removing each message from it. */
TEST(test_purge_of_most_messages_keeps_the_rest)
{
    struct client c;
    uint8_t id[16];
    memcpy(id, view_visible_topic(&f.at[0].session, "t", 1)->id, sizeof id);
    local_nodes_connect(cluster, f.leader, &c);
    for (uint64_t keep = 0; keep <= 10; keep += 10) {
        assert_int_equal(produce(&c, id, 0, "value", 5000, ACKS_ALL, NULL), 0);
        assert_int_equal(
            call((struct stream_request){STREAM_PURGE, .end_offset = INT64_MAX, .keep = keep}, NULL), 0);
        assert_int_equal(result.count, 5000 - keep);
        assert_true(result.state.messages == keep && result.state.last_time_us > 0);
        assert_int_equal(result.state.first_offset, partition_first_offset(replica(f.leader)));
        AWAIT(index_at(f.follower)->end_offset == result.state.end_offset &&
              index_at(f.follower)->catalog.messages == keep);
    }
    client_close(&c);
}

TEST(test_messages_expire_without_a_call)
{
    configure("retention.ms", "1000");
    put(0);
    test_publisher_confirm(p);
    router_fixture_run(&f, 500);
    put(1);
    test_publisher_confirm(p);
    assert_int_equal(partition_first_offset(replica(f.leader)), 0);
    router_fixture_run(&f, 600);
    assert_int_equal(partition_first_offset(replica(f.leader)), 1);
    local_nodes_kill_node(cluster, f.leader);
    router_fixture_run(&f, 500);
    check_found((struct stream_request){.action = STREAM_LAST}, NULL, NONE);
}

TEST(test_limits_apply_to_compressed_batches_of_producers)
{
    struct client c;
    int64_t offset;
    uint8_t id[16];
    memcpy(id, view_visible_topic(&f.at[0].session, "t", 1)->id, sizeof id);
    configure("compression.type", "gzip");
    set_limit("retention.subject.messages", &model.subject_messages, 30);
    local_nodes_connect(cluster, f.leader, &c);
    assert_int_equal(produce(&c, id, 0, "value", 100, ACKS_ALL, &offset), 0);
    assert_int_equal(partition_first_offset(replica(f.leader)), 70);
    configure("retention.discard", "new-per-subject");
    assert_int_equal(produce(&c, id, 0, "value", 1, ACKS_ALL, &offset), ERR_STORAGE_QUOTA_EXCEEDED);
    client_close(&c);
}

TEST(test_restart_uses_checkpoint_and_damage_causes_rebuild)
{
    char path[4200];
    const unsigned node = f.other_follower;
    for (unsigned i = 0; i < 600; i++)
        put(i % 300);
    test_publisher_confirm(p);
    router_fixture_run(&f, 1000);
    const struct page_cache *cache = &index_at(node)->shared->cache;
    assert_true(cache->reads > 0 && cache->clean_bytes + cache->dirty_bytes <= 2 * CACHE_BYTES);
    snprintf(path, sizeof path, "%s/subjects.pages", index_at(node)->log->directory);
    local_nodes_kill_node(cluster, node);
    start_node(node);
    AWAIT(index_at(node)->is_loaded && index_at(node)->end_offset == 600);
    assert_true(index_at(node)->intake.loaded_end_offset > 300);

    local_nodes_kill_node(cluster, node);
    assert_int_equal(sim_disk_corrupt(cluster->hosts[node], path, 100, SIM_TRUNCATED_FILE), 0);
    start_node(node);
    AWAIT(index_at(node)->shared->rebuilds == 1 && index_at(node)->catalog.messages == 600);
    assert_int_equal(index_at(node)->catalog.subjects, 300);
}

static void put_many(unsigned count, unsigned step)
{
    for (unsigned i = 0; i < count; i++)
        put(i * step);
    test_publisher_confirm(p);
    router_fixture_run(&f, 1000);
}

TEST(test_restart_reads_no_pages_for_earlier_removals)
{
    const unsigned node = f.other_follower;
    set_limit("retention.subject.messages", &model.subject_messages, 1);
    put_many(600, 1);
    put_many(100, 6);
    index_at(node)->intake.work = UINT32_MAX;
    index_wake(index_at(node));
    /* An erasure causes a snapshot. */
    assert_int_equal(call((struct stream_request){STREAM_DELETE, .offset = 301, .erases = true}, NULL), 0);
    router_fixture_run(&f, 20000);
    local_nodes_kill_node(cluster, node);
    start_node(node);
    router_fixture_run(&f, 1000);
    assert_int_equal(index_at(node)->catalog.messages, 599);
    assert_in_range(index_at(node)->shared->cache.reads, 1, 15);
}

TEST(test_leadership_returns_only_to_a_loaded_index)
{
    const unsigned node = f.leader;
    local_nodes_kill_node(cluster, node);
    AWAIT(find_newest_leader());
    start_node(node);
    AWAIT(index_at(node)->is_loaded);
    index_at(node)->pager.is_loading = true; /* As if its disk hung. */
    put_many(300, 1);
    router_fixture_run(&f, 8000);
    assert_int_equal(partition_leader_term(replica(node)), 0);
    index_at(node)->pager.is_loading = false;
    index_wake(index_at(node));
    router_fixture_run(&f, 3000);
    assert_int_not_equal(partition_leader_term(replica(node)), 0);
}

int main(int argc, char **argv)
{
    if (getenv("SEED") != NULL)
        seed = strtoull(getenv("SEED"), NULL, 0);
    printf("seed %llu\n", (unsigned long long)seed);
    return test_main(argc, argv);
}
