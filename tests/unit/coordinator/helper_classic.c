/* Implements the test fixture for the classic group state machine. */
#include "node/coordinator/native/engine.h"
#include "proto/kafka/errors.h"
#include "proto/util/memory.h"
#include "tests/unit/coordinator/helper_classic.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

/* ---- effects ---- */

static void replicate(void *data, struct classic_transition *transition)
{
    struct classic_world *w = data;
    assert_true(w->transition_count < TRANSITIONS_MAX);
    w->transitions[w->transition_count++] = transition;
}

static void joined(void *data, void *request, const struct classic_joined *response)
{
    (void)data;
    struct call *call = request;
    assert_false(call->completed);
    call->completed = true;
    call->error = response->error;
    call->generation = response->generation;
    call->members = response->member_count;
    call->skip_assignment = response->skip_assignment;
    snprintf(call->member_id, ID_SIZE, "%s", response->member_id);
    snprintf(call->leader, ID_SIZE, "%s", response->leader);
    snprintf(call->protocol, ID_SIZE, "%s", response->protocol);
}

static void synced(void *data, void *request, const struct classic_synced *response)
{
    (void)data;
    struct call *call = request;
    assert_false(call->completed);
    call->completed = true;
    call->error = response->error;
    snprintf(call->assignment, ID_SIZE, "%.*s", (int)response->assignment.size,
             response->assignment.size > 0 ? (const char *)response->assignment.data : "");
}

static void log_event(void *data, const char *group, const char *member_id, const char *message,
                      int32_t generation, size_t members)
{
    (void)data, (void)group, (void)member_id, (void)message, (void)generation, (void)members;
}

static void new_id(void *data, const char *prefix, char *out, size_t size)
{
    struct classic_world *w = data;
    snprintf(out, size, "%s-%u", prefix, ++w->ids);
}

static int64_t wall_ms(void *data)
{
    const struct classic_world *w = data;
    return 1600000000000 + (int64_t)w->now_ms;
}

static const struct engine_topics *topics(void *data)
{
    static const struct engine_topics none = {0};
    (void)data;
    return &none;
}

static const struct classic_effects effects = {.replicate = replicate,
                                               .joined = joined,
                                               .synced = synced,
                                               .log_event = log_event,
                                               .new_id = new_id,
                                               .wall_ms = wall_ms,
                                               .topics = topics};

/* ---- the fixture ---- */

static void start_coordinator(struct classic_world *w)
{
    w->classic = classic_create(&w->table, &w->settings, &effects, w, w->now_ms);
}

int classic_set_up(void **state)
{
    struct classic_world *w = memory_zalloc(sizeof(*w));
    w->settings = (struct classic_settings){.initial_delay_ms = DELAY_MS,
                                            .session_min_ms = 6000,
                                            .session_max_ms = 1800000,
                                            .members_max = 5,
                                            .groups_max = 3,
                                            .bytes_max = BYTES_MAX,
                                            .node_bytes_max = NODE_BYTES_MAX,
                                            .node_bytes = &w->node_bytes};
    w->now_ms = 1000;
    start_coordinator(w);
    *state = w;
    return 0;
}

static void stop_coordinator(struct classic_world *w)
{
    classic_destroy(w->classic);
    for (unsigned i = 0; i < w->transition_count; i++)
        classic_transition_done(w->transitions[i], KAFKA_ERR_NOT_COORDINATOR, w->now_ms);
    w->transition_count = 0;
}

int classic_tear_down(void **state)
{
    struct classic_world *w = *state;
    stop_coordinator(w);
    classic_table_clear(&w->table);
    assert_int_equal(w->node_bytes, 0);
    assert_int_equal(w->table.bytes, 0);
    free(w);
    return 0;
}

void pass(struct classic_world *w, uint64_t ms)
{
    w->now_ms += ms;
    classic_run(w->classic, w->now_ms);
}

void apply_group(struct classic_world *w, const char *group, const Flotilla__ClassicValue *value)
{
    size_t size = flotilla__classic_value__get_packed_size(value);
    uint8_t *bytes = memory_alloc(size + 1);
    flotilla__classic_value__pack(value, bytes);
    assert_int_equal(classic_table_apply(&w->table, group, bytes, size), 0);
    free(bytes);
}

void commit_transitions(struct classic_world *w)
{
    unsigned n = w->transition_count;
    w->transition_count = 0;
    for (unsigned i = 0; i < n; i++) {
        apply_group(w, classic_transition_group(w->transitions[i]),
                    classic_transition_value(w->transitions[i]));
        classic_transition_done(w->transitions[i], KAFKA_ERR_NONE, w->now_ms);
    }
}

void fail_over(struct classic_world *w)
{
    stop_coordinator(w);
    start_coordinator(w);
}

/* ---- members ---- */

struct call *join_as(struct classic_world *w, struct member_options member_options)
{
    const char *metadata = member_options.metadata != NULL ? member_options.metadata : "topics";
    const struct classic_protocol protocols[] = {{"range", {metadata, strlen(metadata)}},
                                                 {"sticky", {metadata, strlen(metadata)}}};
    struct call *call = &w->calls[w->call_count++];
    assert_true(w->call_count < CALLS_MAX);
    const struct classic_join join = {
        .group = member_options.group != NULL ? member_options.group : "g",
        .member_id = member_options.member_id != NULL ? member_options.member_id : "",
        .instance_id = member_options.instance_id,
        .client_id = "c",
        .client_host = "/h",
        .protocol_type = "consumer",
        .protocols = protocols,
        .protocol_count = 2,
        .session_timeout_ms = member_options.session_ms > 0 ? member_options.session_ms : SESSION_MS,
        .rebalance_timeout_ms = REBALANCE_MS,
        .needs_member_id = member_options.needs_member_id,
        .may_skip_assignment = true,
        .request = call};
    classic_join(w->classic, &join, w->now_ms);
    return call;
}

struct call *join(struct classic_world *w, const char *member_id)
{
    return join_as(w, (struct member_options){.member_id = member_id});
}

struct call *sync_with(struct classic_world *w, const char *member_id, int32_t generation, const char *to,
                       const char *assignment)
{
    struct call *call = &w->calls[w->call_count++];
    const struct classic_assignment list[] = {{to, {assignment, strlen(assignment)}}};
    const struct classic_sync sync = {.group = "g",
                                      .member_id = member_id,
                                      .generation = generation,
                                      .assignments = list,
                                      .assignment_count = to[0] != '\0' ? 1 : 0,
                                      .request = call};
    classic_sync(w->classic, &sync, w->now_ms);
    return call;
}

int16_t heartbeat(struct classic_world *w, const char *member_id, int32_t generation)
{
    return classic_heartbeat(w->classic, "g", member_id, NULL, generation, w->now_ms);
}

enum classic_state state_of(const struct classic_world *w)
{
    struct classic_view view;
    if (!classic_get_view(w->classic, "g", &view))
        return CLASSIC_EMPTY;
    classic_view_close(&view);
    return view.state;
}

int32_t two_members(struct classic_world *w)
{
    struct call *one = join(w, "");
    struct call *two = join(w, "");
    assert_false(one->completed);
    pass(w, DELAY_MS);
    assert_true(one->completed && two->completed);
    assert_string_equal(one->leader, one->member_id);
    assert_string_equal(two->leader, one->member_id);
    assert_int_equal(one->members, 2);
    assert_int_equal(two->members, 0);
    assert_string_equal(one->protocol, "range");
    struct call *waits = sync_with(w, two->member_id, two->generation, "", "");
    assert_false(waits->completed);
    struct call *leads = sync_with(w, one->member_id, one->generation, two->member_id, "all");
    assert_false(leads->completed); /* The response waits until the assignment is replicated. */
    commit_transitions(w);
    assert_true(leads->completed && waits->completed);
    assert_string_equal(waits->assignment, "all");
    assert_int_equal(state_of(w), CLASSIC_STABLE);
    return one->generation;
}
