/* Tests the audit log on a simulated disk. */
#include "node/env/host_shared.h"
#include "node/security/audit.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include "tests/sim/env/env_sim.h"
#include "tests/unit/run_until.h"
#include <jansson.h>
#include <stdlib.h>

static const struct audit_event denial = {.kind = AUDIT_ACCESS, .user = "mallory", .operation = "read"};
static const struct audit_event change = {.kind = AUDIT_CHANGE, .user = "admin", .allowed = true};

struct fixture {
    struct sim *sim;
    struct sim_host *host;
    struct metrics metrics;
    struct node_config config;
    struct audit *audit;
    struct error error;
    json_t *lines;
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
    audit_close(f->audit, on_closed, f);
    sim_run_for(f->sim, 1000 * MS);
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
    return open_log(f);
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    close_log(f);
    json_decref(f->lines);
    metrics_close(&f->metrics);
    sim_destroy(f->sim);
    free(f);
    return 0;
}

/* Parses the file into `lines` and returns their number. A line that is not JSON is stored as null. */
static size_t read_lines(struct fixture *f, const char *path)
{
    struct env_file *file;
    uint64_t size;
    sim_run_for(f->sim, 3000 * MS);
    json_decref(f->lines);
    f->lines = json_array();
    if (env_file_open(sim_host_env(f->host), path, ENV_READ, &file) != 0)
        return 0;
    assert_int_equal(env_file_size(file, &size), 0);
    char *text = memory_zalloc(size + 1);
    assert_int_equal(env_file_read(file, text, size, 0), size);
    env_file_close(sim_host_env(f->host), file);
    for (char *line = text, *end; (end = strchr(line, '\n')) != NULL; line = end + 1) {
        json_t *value = json_loadb(line, (size_t)(end - line), 0, NULL);
        json_array_append_new(f->lines, value != NULL ? value : json_null());
    }
    free(text);
    return json_array_size(f->lines);
}

static const char *field(const struct fixture *f, size_t line, const char *name)
{
    const char *text = json_string_value(json_object_get(json_array_get(f->lines, line), name));
    return text != NULL ? text : "";
}

static void test_hostile_names_cannot_forge_a_line(void **state)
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

static void test_change_is_recorded_and_drops_are_counted_during_a_flood(void **state)
{
    struct fixture *f = *state;
    for (unsigned i = 0; i < 30000; i++) {
        audit_record(f->audit, &denial);
        audit_record(f->audit, &(struct audit_event){.kind = AUDIT_ACCESS, .allowed = true});
    }
    audit_record(f->audit, &change);
    size_t count = read_lines(f, "/audit");
    assert_string_equal(field(f, count - 2, "event"), "change");
    assert_string_equal(field(f, count - 1, "event"), "dropped");
    json_int_t dropped = json_integer_value(json_object_get(json_array_get(f->lines, count - 1), "count"));
    assert_int_equal(count - 2 + (size_t)dropped, 60000);
    size_t denials = 0;
    for (size_t i = 0; i < count; i++)
        denials += strcmp(field(f, i, "verdict"), "denied") == 0;
    assert_int_equal(denials, 2000);
}

static void test_denial_is_recorded_during_a_flood_of_failed_logins(void **state)
{
    struct fixture *f = *state;
    for (unsigned i = 0; i < 3000; i++)
        audit_record(f->audit, &(struct audit_event){.kind = AUDIT_LOGIN});
    audit_record(f->audit, &denial);
    size_t count = read_lines(f, "/audit");
    assert_string_equal(field(f, count - 2, "verdict"), "denied");
    assert_string_equal(field(f, count - 1, "event"), "dropped");
}

static void test_events_are_written_once_after_a_disk_error(void **state)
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

static void test_event_survives_close_and_a_partial_last_line(void **state)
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

static void test_rotation_keeps_four_files(void **state)
{
    struct fixture *f = *state;
    close_log(f);
    f->config.security.audit_log_bytes = 1;
    assert_int_equal(open_log(f), 0);
    for (char name[] = "0"; name[0] <= '6'; name[0]++) {
        audit_record(f->audit, &(struct audit_event){.name = name});
        assert_int_equal(read_lines(f, "/audit"), 1);
    }
    assert_int_equal(read_lines(f, "/audit.4"), 1);
    assert_string_equal(field(f, 0, "name"), "2");
    assert_int_equal(read_lines(f, "/audit.5"), 0);
}

static void test_start_fails_if_the_file_cannot_be_created(void **state)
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

static void test_cores_of_a_host_share_the_file_and_the_rate_of_failures(void **state)
{
    struct fixture *f = *state;
    struct metrics metrics;
    struct audit *other;
    close_log(f);
    struct host_shared shared = {.audit = audit_file_create(&f->config)};
    f->config.host = &shared;
    assert_int_equal(open_log(f), 0);
    f->config.node_id = node_id_of(1, 1);
    metrics_init(&metrics);
    assert_int_equal(audit_open(sim_host_add_loop(f->host), NULL, &metrics, &f->config, &other, NULL), 0);
    for (unsigned i = 0; i < 3000; i++)
        audit_record(i % 2 == 0 ? f->audit : other, &denial);
    size_t count = read_lines(f, "/audit");
    assert_int_equal(count, 2000 + 2); /* Each core reports its gap. */
    for (size_t i = 0; i < count; i++)
        assert_int_equal(json_integer_value(json_object_get(json_array_get(f->lines, i), "node")), 1);
    audit_close(other, on_other_closed, NULL);
    close_log(f);
    metrics_close(&metrics);
    audit_file_destroy(shared.audit);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        TEST(test_hostile_names_cannot_forge_a_line),
        TEST(test_change_is_recorded_and_drops_are_counted_during_a_flood),
        TEST(test_denial_is_recorded_during_a_flood_of_failed_logins),
        TEST(test_events_are_written_once_after_a_disk_error),
        TEST(test_event_survives_close_and_a_partial_last_line),
        TEST(test_rotation_keeps_four_files),
        TEST(test_start_fails_if_the_file_cannot_be_created),
        TEST(test_cores_of_a_host_share_the_file_and_the_rate_of_failures),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
