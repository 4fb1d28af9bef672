/* Tests the audit log on a simulated disk, with a stand-in for the syslog socket and for the topic. */
#include "node/base/metrics_read.h"
#include "node/env/env_ops.h"
#include "node/env/host_shared.h"
#include "node/env/limit_usage.h"
#include "node/security/audit_file.h"
#include "node/security/audit_queue.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include "tests/sim/env/env_sim.h"
#include "tests/unit/run_until.h"
#include <jansson.h>
#include <regex.h>
#include <stdlib.h>

#define BY(name) .charged_user = name, .user = name

static const struct audit_event denial = {AUDIT_ACCESS, BY("mallory"), .operation = "read"};
static const struct audit_event change = {AUDIT_CHANGE, BY("admin"), .allowed = true};

/* The simulator has no Unix sockets. */
static struct {
    struct env_ops ops;
    size_t room; /* The number of messages that it still takes. */
    json_t *messages;
} daemon_socket;

static int send_datagrams(struct env *env, const char *path, const struct env_iovec *messages, size_t count,
                          size_t *sent)
{
    (void)env;
    assert_string_equal(path, "/dev/log");
    for (; *sent < count && daemon_socket.room > 0; ++*sent, daemon_socket.room--)
        json_array_append_new(daemon_socket.messages,
                              json_stringn(messages[*sent].data, messages[*sent].size));
    return *sent == count ? 0 : ERR_TIMED_OUT;
}

/* The users whose names begin with "team-" are a scope. */
static const char *account_of(const void *data, const char *user)
{
    (void)data;
    return strncmp(user, "team-", 5) == 0 ? "team-" : user;
}

struct fixture {
    struct sim *sim;
    struct sim_host *host;
    struct metrics metrics;
    struct node_config config;
    struct audit *audit;
    struct error error;
    json_t *lines;
    int topic_status; /* The result of each write to the topic. */
    size_t last_batch_count;
};

static int open_log(struct fixture *f)
{
    return audit_open(sim_host_env(f->host), NULL, &f->metrics, &f->config, &f->audit, &f->error);
}

static void on_closed(void *data)
{
    ((struct fixture *)data)->audit = NULL;
}

static void close_log(struct fixture *f)
{
    if (f->audit != NULL)
        audit_close(f->audit, on_closed, f);
    sim_run_for(f->sim, 2000 * MS);
    assert_null(f->audit);
}

static int set_up(void **state)
{
    struct fixture *f = *state = memory_zalloc(sizeof(*f));
    f->sim = sim_create(1);
    f->host = sim_host_create(f->sim, "node");
    metrics_init(&f->metrics);
    static const struct protocol_list protocols;
    config_defaults(&f->config, &protocols);
    f->config.security.access_control = ACCESS_ENFORCE;
    strcpy(f->config.security.audit_log_file, "/audit");
    strcpy(f->config.data_dir, "/data");
    struct env *env = sim_host_env(f->host);
    daemon_socket.ops = *env->ops;
    daemon_socket.ops.send_datagrams = send_datagrams;
    daemon_socket.room = SIZE_MAX;
    daemon_socket.messages = json_array();
    env->ops = &daemon_socket.ops;
    limit_enable_shares(env, true);
    limit_set_accounts(env, account_of, NULL);
    f->lines = json_array();
    return env_dir_create(env, "/data") != 0 || open_log(f) != 0;
}

static void reopen(struct fixture *f, unsigned destinations)
{
    close_log(f);
    f->config.security.audit_destinations = destinations;
    assert_int_equal(open_log(f), 0);
}

static double metric(const struct fixture *f, const char *name)
{
    double value;
    assert_true(metrics_read(&f->metrics, name, NULL, &value));
    return value;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    close_log(f);
    json_decref(f->lines);
    json_decref(daemon_socket.messages);
    metrics_close(&f->metrics);
    sim_destroy(f->sim);
    free(f);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

/* Adds a line to `lines`, except for starts and stops. A line that is not JSON is stored as null. */
static void add_line(struct fixture *f, const void *text, size_t size)
{
    json_t *value = json_loadb(text, size, 0, NULL);
    if (value == NULL || json_object_size(value) > 4)
        json_array_append(f->lines, value != NULL ? value : json_null());
    json_decref(value);
}

/* Adds the file to `lines`, and returns their number. */
static size_t add_file(struct fixture *f, const char *path)
{
    struct env_file *file;
    uint64_t size;
    if (env_file_open(sim_host_env(f->host), path, ENV_READ, &file) != 0)
        return json_array_size(f->lines);
    assert_int_equal(env_file_size(file, &size), 0);
    char *text = memory_zalloc(size + 1);
    assert_int_equal(env_file_read(file, text, size, 0), size);
    env_file_close(sim_host_env(f->host), file);
    for (char *line = text, *end; (end = strchr(line, '\n')) != NULL; line = end + 1)
        add_line(f, line, (size_t)(end - line));
    free(text);
    return json_array_size(f->lines);
}

static size_t read_lines(struct fixture *f, const char *path)
{
    sim_run_for(f->sim, 3000 * MS);
    json_array_clear(f->lines);
    return add_file(f, path);
}

static void write_to_topic(void *data, struct audit_batch *batch)
{
    struct fixture *f = data;
    f->last_batch_count = batch->count;
    for (size_t i = 0; f->topic_status == 0 && i < batch->count; i++)
        add_line(f, batch->lines[i]->text.data, batch->lines[i]->text.size);
    audit_batch_end(batch, f->topic_status == 0 ? batch->count : 0, f->topic_status);
}

static void attach_topic(struct fixture *f, int status)
{
    f->topic_status = status;
    audit_queue_set_writer(audit_queue_of(f->audit, AUDIT_TO_TOPIC),
                           (struct audit_writer){write_to_topic, f, 1000});
}

static const char *field(const struct fixture *f, size_t line, const char *name)
{
    const char *text = json_string_value(json_object_get(json_array_get(f->lines, line), name));
    return text != NULL ? text : "";
}

/* Returns the number of events of a kind that have the value. A report of dropped ones counts as those. */
static size_t count_events(const struct fixture *f, const char *event, const char *name, const char *value)
{
    size_t count = 0;
    for (size_t i = 0; i < json_array_size(f->lines); i++) {
        const json_t *dropped = json_object_get(json_array_get(f->lines, i), "count");
        if (strcmp(field(f, i, "event"), event) == 0 &&
            (name == NULL || strcmp(field(f, i, name), value) == 0))
            count += dropped != NULL ? (size_t)json_integer_value(dropped) : 1;
    }
    return count;
}

TEST(test_hostile_names_cannot_forge_a_line)
{
    struct fixture *f = *state;
    const char *injection = "x\"}\n{\"event\":\"change\"\x1b[2J";
    char *huge = memset(memory_zalloc(100001), 'a', 100000);
    audit_record(f->audit, &(struct audit_event){
                               .kind = AUDIT_LOGIN, .user = injection, .client_id = "\xff!", .name = huge});
    free(huge);
    assert_int_equal(read_lines(f, "/audit"), 1);
    assert_string_equal(field(f, 0, "event"), "login");
    assert_string_equal(field(f, 0, "verdict"), "failed");
    assert_string_equal(field(f, 0, "user"), injection);
    assert_string_equal(field(f, 0, "client_id"), "\\xff!");
    assert_int_equal(strlen(field(f, 0, "name")), 1024);
}

/* ---- floods ---- */

/* A NULL user is a client that has not logged in. "%u" is the number of the event. */
static const struct flood {
    enum audit_kind kind;
    bool allowed;
    const char *user, *address;
    const char *reported; /* The user or address of the reports, if all have the same. */
} floods[] = {
    {AUDIT_ACCESS, false, "mallory", "10.0.0.1:1", "mallory"},
    {AUDIT_ACCESS, true, "mallory", "10.0.0.1:%u", "mallory"},
    {AUDIT_LOGIN, true, "mallory", "10.%u.0.1:1", "mallory"},
    {AUDIT_CHANGE, true, "mallory", "10.0.0.1:1", "mallory"},
    {AUDIT_CHANGE, true, "team-mallory", "10.0.0.1:1", "team-mallory"},
    {AUDIT_LOGIN, false, NULL, "10.0.0.1:%u", "10.0.0.1"},
    {AUDIT_LOGIN, false, NULL, "[2001:db8::%u]:1", "2001:db8::/64"},
    {AUDIT_LOGIN, false, NULL, "10.%u.0.1:1", NULL},
    {AUDIT_ACCESS, false, "team-%u", "10.0.0.1:1", NULL},
};

enum { FLOOD_EVENTS = 1500 };

static void run_flood(struct fixture *f, const struct flood *flood)
{
    for (unsigned i = 0; i < FLOOD_EVENTS; i++) {
        char user[32], address[32];
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wformat-nonliteral"
        snprintf(user, sizeof(user), flood->user != NULL ? flood->user : "guess-%u", i);
        snprintf(address, sizeof(address), flood->address, i);
#pragma GCC diagnostic pop
        audit_record(f->audit, &(struct audit_event){flood->kind, flood->user != NULL ? user : NULL, user,
                                                     .address = address, .operation = "noise",
                                                     .name = "flood", .allowed = flood->allowed});
    }
}

/* Records events like those of the flood for the other clients, and another kind for the flood's own. Returns
 * their number. */
static size_t record_others(struct fixture *f, const struct flood *flood)
{
    struct audit_event e = {flood->kind,          BY("alice"),     .address = "10.0.0.1:1",
                            .operation = "noise", .name = "other", .allowed = flood->allowed};
    audit_record(f->audit, &e);
    if (flood->reported == NULL) /* The flood has used up the sources of its account. */
        return 1;
    e.charged_user = "team-bob";
    audit_record(f->audit, &e);
    e.charged_user = flood->user;
    e.operation = "signal";
    audit_record(f->audit, &e);
    e.charged_user = NULL;
    e.address = "10.0.0.2:1";
    audit_record(f->audit, &e);
    return 4;
}

static const struct small_limit {
    enum limit_id id;
    uint64_t value;
} small_limits[] = {{LIMIT_AUDIT_RATE_BYTES, 128 * 1024},
                    {LIMIT_AUDIT_BUFFER_BYTES, 128 * 1024},
                    {LIMIT_AUDIT_DAILY_BYTES, 128 * 1024},
                    {LIMIT_AUDIT_SOURCES, 64}};

/* Returns true if the main log has the events of the others. */
static bool others_survive(const struct flood *flood, const struct small_limit *limit, enum sabotage sabotage)
{
    void *state;
    assert_int_equal(set_up(&state), 0);
    struct fixture *f = state;
    sim_host_env(f->host)->sabotage = sabotage;
    limit_override(sim_host_env(f->host), limit->id, limit->value);
    run_flood(f, flood);
    size_t others = record_others(f, flood);
    close_log(f);
    read_lines(f, "/audit");
    others -= count_events(f, "login", "name", "other") + count_events(f, "access", "name", "other") +
              count_events(f, "change", "name", "other");

    add_file(f, "/audit.overflow");
    const size_t written = count_events(f, "login", "name", "flood") +
                           count_events(f, "access", "name", "flood") +
                           count_events(f, "change", "name", "flood");
    const size_t dropped =
        flood->reported == NULL
            ? count_events(f, "dropped", NULL, NULL)
            : count_events(f, "dropped", flood->user != NULL ? "user" : "address", flood->reported);
    if (sabotage == SABOTAGE_NONE)
        assert_int_equal(written + dropped, FLOOD_EVENTS);
    tear_down(&state);
    return others == 0;
}

TEST_WITH(test_flood_leaves_room_for_others_and_is_counted, NULL, NULL)
{
    for (size_t i = 0; i < sizeof(small_limits) / sizeof(small_limits[0]); i++) {
        for (size_t k = 0; k < sizeof(floods) / sizeof(floods[0]); k++)
            if (!others_survive(&floods[k], &small_limits[i], SABOTAGE_NONE))
                fail_msg("flood %zu takes all of %s", k, limit_spec(small_limits[i].id)->name);
        if (small_limits[i].id != LIMIT_AUDIT_SOURCES)
            assert_false(others_survive(&floods[0], &small_limits[i], SABOTAGE_SHARE_IGNORED));
    }
}

TEST(test_sources_of_one_account_leave_room_for_others)
{
    struct fixture *f = *state;
    limit_override(sim_host_env(f->host), LIMIT_AUDIT_SOURCES, 64);
    limit_override(sim_host_env(f->host), LIMIT_AUDIT_RATE_BYTES, 1);
    run_flood(f, &floods[7]);
    audit_record(f->audit, &denial);
    assert_in_range(limit_used(sim_host_env(f->host), LIMIT_AUDIT_SOURCES), 32, 64);
    read_lines(f, "/audit");
    assert_in_range(count_events(f, "dropped", "user", "ANONYMOUS"), FLOOD_EVENTS - 64, FLOOD_EVENTS);
    assert_int_equal(count_events(f, "dropped", "operation", "read"), 1);
}

TEST(test_lasting_flood_does_not_rotate_the_events_of_others_away)
{
    struct fixture *f = *state;
    f->config.security.audit_log_bytes = 64 * 1024;
    reopen(f, 1 << AUDIT_TO_FILE);
    audit_record(f->audit, &change);
    for (unsigned i = 0; i < 5; i++) {
        run_flood(f, &floods[3]);
        sim_run_for(f->sim, 10000 * MS);
    }
    size_t count = read_lines(f, "/audit");
    assert_string_equal(field(f, 0, "user"), "admin");
    assert_string_equal(field(f, count - 1, "event"), "overflow");
    assert_int_equal(count_events(f, "overflow", "user", "mallory"), 1);
    assert_int_equal(metric(f, "flotilla_audit_overflow_events_total"), 5 * FLOOD_EVENTS - (count - 2));
    assert_int_not_equal(read_lines(f, "/audit.overflow.1"), 0);

    sim_run_for(f->sim, 24 * 3600 * 1000 * (uint64_t)MS);
    run_flood(f, &floods[3]);
    assert_true(read_lines(f, "/audit") > count + 1);
}

/* ---- syslog and the topic ---- */

static void expect_message(const char *pattern)
{
    regex_t regex;
    const char *text = json_string_value(
        json_array_get(daemon_socket.messages, json_array_size(daemon_socket.messages) - 1));
    assert_int_equal(regcomp(&regex, pattern, REG_EXTENDED | REG_NOSUB), 0);
    if (regexec(&regex, text, 0, NULL, 0) != 0)
        fail_msg("%s does not match %s", text, pattern);
    assert_true(strlen(text) < 8192);
    regfree(&regex);
}

TEST(test_syslog_messages_have_the_selected_format_and_a_limited_size)
{
    struct fixture *f = *state;
    char wide[2000] = "";
    memset(wide, '\n', sizeof(wide) - 1);
    reopen(f, 1 << AUDIT_TO_SYSLOG);
    audit_record(f->audit,
                 &(struct audit_event){.user = wide, .client_id = wide, .name = wide, .detail = wide});
    assert_int_equal(read_lines(f, "/audit"), 0);
    expect_message("^<84>[A-Z][a-z]{2} [ 1-3][0-9] [0-9:]{8} flotillad-audit: [{][^\n]*[}]$");
    f->config.security.audit_syslog_format = SYSLOG_RFC5424;
    audit_record(f->audit, &change);
    sim_run_for(f->sim, 1000 * MS);
    expect_message("^<85>1 [0-9-]{10}T[0-9:.]{12}Z - flotillad-audit - - - [{].*\"admin\"[}]$");
}

TEST(test_stuck_syslog_delays_no_other_destination_and_gets_each_event_once)
{
    struct fixture *f = *state;
    daemon_socket.room = 700;
    reopen(f, 1 << AUDIT_TO_FILE | 1 << AUDIT_TO_SYSLOG);
    run_flood(f, &floods[0]);
    assert_int_equal(read_lines(f, "/audit"), FLOOD_EVENTS);
    assert_true(metric(f, "flotilla_audit_write_errors_total") > 0);
    daemon_socket.room = SIZE_MAX;
    sim_run_for(f->sim, 3000 * MS);
    assert_int_equal(json_array_size(daemon_socket.messages), 1 + FLOOD_EVENTS);
    for (size_t i = 0; i < FLOOD_EVENTS; i++)
        assert_non_null(
            strstr(json_string_value(json_array_get(daemon_socket.messages, 1 + i)), field(f, i, "id")));
}

TEST(test_standby_keeps_a_limited_buffer_and_reports_the_rest)
{
    struct fixture *f = *state;
    reopen(f, 1 << AUDIT_TO_TOPIC);
    attach_topic(f, ERR_NOT_PRIMARY);
    limit_override(sim_host_env(f->host), LIMIT_AUDIT_BUFFER_BYTES, 128 * 1024);
    for (unsigned i = 0; i < 20; i++) {
        run_flood(f, &floods[0]);
        sim_run_for(f->sim, 10000 * MS);
    }
    assert_true(audit_record(f->audit, &change));
    assert_int_equal(metric(f, "flotilla_audit_write_errors_total"), 0);
    f->topic_status = 0;
    sim_run_for(f->sim, 5000 * MS);
    const size_t written = count_events(f, "access", NULL, NULL), dropped = 20 * FLOOD_EVENTS - written;
    assert_in_range(written, 1, 128 * 1024 / 100);
    assert_int_equal(count_events(f, "dropped", "user", "mallory"), dropped);
    assert_int_equal(metric(f, "flotilla_audit_events_dropped_total"), dropped);
    assert_int_equal(json_array_size(f->lines), written + 1 + 2); /* The reports have not piled up. */
}

TEST(test_restart_keeps_unwritten_events_and_their_batch)
{
    struct fixture *f = *state;
    reopen(f, 1 << AUDIT_TO_TOPIC);
    attach_topic(f, ERR_TIMED_OUT);
    audit_record(f->audit, &change);
    sim_run_for(f->sim, 3000 * MS);
    assert_true(metric(f, "flotilla_audit_write_errors_total") > 0);
    audit_record(f->audit, &denial);
    for (unsigned i = 0; i < 2; i++)
        reopen(f, 1 << AUDIT_TO_TOPIC);
    f->last_batch_count = 0;
    attach_topic(f, ERR_TIMED_OUT);
    sim_run_for(f->sim, 1000 * MS);
    assert_int_equal(f->last_batch_count, 2); /* The start and the change. */
    f->topic_status = 0;
    reopen(f, 1 << AUDIT_TO_TOPIC);
    attach_topic(f, 0);
    sim_run_for(f->sim, 1000 * MS);
    assert_int_equal(json_array_size(f->lines), 2);
    assert_string_equal(field(f, 0, "user"), "admin");
    assert_string_equal(field(f, 1, "user"), "mallory");
}

TEST(test_restart_reports_a_saved_event_that_is_corrupt)
{
    struct fixture *f = *state;
    reopen(f, 1 << AUDIT_TO_TOPIC);
    close_log(f);
    assert_int_equal(sim_disk_corrupt(f->host, "/data/audit.pending", 20, SIM_TRUNCATED_FILE), 0);
    assert_int_equal(open_log(f), 0);
    attach_topic(f, 0);
    sim_run_for(f->sim, 3000 * MS);
    assert_int_equal(count_events(f, "dropped", NULL, NULL), 1);
}

/* ---- the file ---- */

TEST(test_events_are_written_once_after_a_disk_error)
{
    struct fixture *f = *state;
    sim_disk_fail_writes(f->host, 1000000);
    audit_record(f->audit, &change);
    assert_int_equal(read_lines(f, "/audit"), 0);
    audit_record(f->audit, &denial);
    sim_disk_fail_writes(f->host, 0);
    assert_int_equal(read_lines(f, "/audit"), 2);
    assert_string_equal(field(f, 0, "user"), "admin");
    assert_string_equal(field(f, 1, "user"), "mallory");
}

TEST(test_event_survives_close_and_a_partial_last_line)
{
    struct fixture *f = *state;
    audit_record(f->audit, &denial);
    close_log(f);
    assert_int_equal(sim_disk_corrupt(f->host, "/audit", 20, SIM_TRUNCATED_FILE), 0);
    assert_int_equal(open_log(f), 0);
    audit_record(f->audit, &change);
    close_log(f);
    assert_int_equal(read_lines(f, "/audit"), 2);
    assert_string_equal(field(f, 1, "user"), "admin");
}

TEST(test_rotation_keeps_four_files)
{
    struct fixture *f = *state;
    close_log(f);
    f->config.security.audit_log_bytes = 2048;
    assert_int_equal(open_log(f), 0);
    char padding[1024] = "";
    memset(padding, 'x', sizeof(padding) - 1);
    (void)limit_configure(sim_host_env(f->host), LIMIT_AUDIT_DAILY_BYTES, 1 << 20);
    for (char name[] = "0"; name[0] <= '6'; name[0]++) {
        audit_record(f->audit, &(struct audit_event){.name = name, .roles = padding, .detail = padding});
        assert_int_equal(read_lines(f, "/audit"), 1);
    }
    assert_int_equal(read_lines(f, "/audit.4"), 1);
    assert_string_equal(field(f, 0, "name"), "2");
    assert_int_equal(read_lines(f, "/audit.5"), 0);
}

TEST(test_start_fails_if_the_file_cannot_be_created)
{
    struct fixture *f = *state;
    close_log(f);
    strcpy(f->config.security.audit_log_file, "/missing/audit");
    assert_int_equal(open_log(f), ERR_NOT_FOUND);
    assert_non_null(strstr(f->error.message, "audit-log-file /missing/audit"));
}

static void on_other_closed(void *data)
{
    (void)data;
}

TEST(test_cores_of_a_host_share_the_file)
{
    struct fixture *f = *state;
    struct metrics metrics;
    struct audit *other;
    close_log(f);
    struct host_shared shared = {.audit = audit_file_create(&f->config)};
    f->config.host = &shared;
    assert_int_equal(open_log(f), 0);
    static struct node_config second;
    second = f->config;
    second.node_id = node_id_of(1, 1);
    metrics_init(&metrics);
    assert_int_equal(audit_open(sim_host_add_loop(f->host), NULL, &metrics, &second, &other, NULL), 0);
    for (unsigned i = 0; i < 3000; i++)
        audit_record(i % 2 == 0 ? f->audit : other, &denial);
    size_t count = read_lines(f, "/audit");
    assert_int_equal(count, 3000);
    for (size_t i = 0; i < count; i++)
        assert_int_equal(json_integer_value(json_object_get(json_array_get(f->lines, i), "node")), 1);
    audit_close(other, on_other_closed, NULL);
    close_log(f);
    metrics_close(&metrics);
    audit_file_destroy(shared.audit);
}
