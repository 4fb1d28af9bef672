/* Checks that no count includes the offsets that the logs have skipped after a loss (node/partition/skips.h).
 *
 * The skip has more than 10^13 offsets, and the scene has a few records. Any number of that size must
 * therefore have the name of a position, an id, a time or a capacity. The test reads with every operation of
 * the API and of the management API, for the queues of all creators, and so covers new operations, fields and
 * metrics. */
#include "node/api/operations.h"
#include "node/app/node_internal.h"
#include "node/cluster/common/forward.h"
#include "node/cluster/metadata/recovery/loss.h"
#include "node/cluster/recovery/loss_event.h"
#include "node/frontend/common/api/dialect.h"
#include "node/frontend/management/management.h"
#include "tests/unit/frontend/all_protocols/fixture.h"
#include <fnmatch.h>
#include <stdlib.h>

enum { CREATORS_MAX = 32, SAMPLE_MS = 12000 };

/* It is low enough for the skip as a rate per second. */
#define HUGE_NUMBER 1e11

/* The names of members and metrics that may be huge. */
/* clang-format off */
static const char *const positions[] = {
    "offset", "*_offset", "*_seq", "after", "partition_high_watermark", "partition_skipped_offsets",
    "id", "*_id", "version", "*_version",
    "*_ms", "*_seconds", "connected_at", "max_age",
    "disk_*", "limit_capacity",
};
/* clang-format on */

static const char *source; /* The request whose result is being checked. */
static unsigned faults, huge_positions;

static void check_number(const char *name, double value)
{
    if (!(value >= HUGE_NUMBER || value <= -HUGE_NUMBER)) /* An unknown gauge is NaN. */
        return;
    for (size_t i = 0; i < sizeof positions / sizeof *positions; i++) {
        if (fnmatch(positions[i], name, 0) == 0) {
            huge_positions++;
            return;
        }
    }
    print_message("%s shows %.0f in %s; count with skips_distance, or list a position\n", source, value,
                  name);
    faults++;
}

static void check_member(const char *name, json_t *value)
{
    const char *key;
    json_t *member;
    check_number(name, json_number_value(value));
    for (size_t i = 0; i < json_array_size(value); i++)
        check_member(name, json_array_get(value, i));
    json_object_foreach (value, key, member)
        check_member(key, member);
}

static void check_result(json_t *result)
{
    check_member("", result);
}

/* ---- reading ---- */

/* Returns NULL if the scene has no such object. */
static const char *object_for(const char *parameter)
{
    const char *const objects[][2] = {{"queue", scene.queue}, {"topic", "t"}, {"group", "readers"},
                                      {"partition", "0"},     {"node", "1"},  {"vhost", "/"}};
    for (size_t i = 0; i < sizeof objects / sizeof *objects; i++)
        if (strcmp(parameter, objects[i][0]) == 0)
            return objects[i][1];
    return NULL;
}

/* The second call sets every boolean parameter, because those ask for further figures. */
static unsigned read_with(const struct api_operation *o, bool sets_flags)
{
    json_t *arguments = json_object();
    const struct field *const lists[] = {o->parameters, o->body};
    for (size_t i = 0; i < 2; i++) {
        for (const struct field *f = lists[i]; f != NULL && f->name != NULL; f++) {
            const char *object = (f->flags & REQUIRED) != 0 ? object_for(f->name) : NULL;
            if (f->type == FIELD_BOOLEAN && sets_flags)
                json_object_set_new(arguments, f->name, json_true());
            else if (object != NULL)
                json_object_set_new(arguments, f->name,
                                    f->type == FIELD_INTEGER ? json_integer(atoi(object))
                                                             : json_string(object));
        }
    }
    char *encoded = json_dumps(arguments, 0);
    const bool has_result = call_with(o->id, encoded);
    source = o->id;
    if (has_result)
        check_result(scene.result);
    free(encoded);
    json_decref(arguments);
    return has_result;
}

static unsigned read_with_management(const struct api_operation *o)
{
    const char *line = "GET ";
    char name[32];
    for (const char *at = o->path; *at != '\0'; at += strcspn(at + 1, "/") + 1) {
        const char *object = sscanf(at, "/{%31[^}]", name) == 1 ? object_for(name) : "";
        if (object == NULL)
            return 0;
        if (*object == '\0')
            line = text("%s%.*s", line, (int)strcspn(at + 1, "/") + 1, at);
        else
            line = text("%s/%s", line, *object == '/' ? "%2F" : object);
    }
    source = o->path;
    return registry_client_call(&scene.management, line) == 200;
}

static void read_metrics(void)
{
    require("getNodeMetrics", "{'node':1}");
    const char *line = json_string_value(json_object_get(scene.result, "text"));
    source = "/metrics";
    for (const char *end; (end = strchr(line, '\n')) != NULL; line = end + 1) {
        char name[128];
        if (sscanf(line, "flotilla_%127[^{ ]", name) == 1)
            check_number(name, strtod(memrchr(line, ' ', (size_t)(end - line)), NULL));
    }
}

static void read_with_jetstream(const char *subject)
{
    json_t *result = json_loads(nats_client_request(&scene.nats, source = subject, NULL, ""), 0, NULL);
    check_result(result);
    json_decref(result);
}

static void read_everything(void)
{
    unsigned results = 0, management_results = 0;
    const struct api_operation *o;
    for (size_t i = 0; (o = operation_at(i, NULL)) != NULL; i++)
        if (operation_is_read(o) && !o->is_stream)
            results += read_with(o, false) + read_with(o, true);
    scene.management.inspect = check_result;
    for (size_t i = 0; (o = management_dialect.operation_at(i)) != NULL; i++)
        if (strcmp(o->method, "GET") == 0 && strstr(o->path, "aliveness-test") == NULL)
            management_results += read_with_management(o);
    assert_true(results >= 80 && management_results >= 30);
    read_metrics();
    if (scene.creator->topic_settings != NULL && *scene.creator->topic_settings != '\0') {
        read_with_jetstream("$JS.API.STREAM.INFO.t");
        read_with_jetstream("$JS.API.CONSUMER.LIST.t");
    }
}

/* ---- the scene ---- */

static void on_recorded(void *data, int status, const Flotilla__ControllerResponse *response, bool uncertain)
{
    (void)data, (void)uncertain;
    assert_true(status == 0 && response->error == 0);
}

static void skip_offsets(void)
{
    struct cluster *c = scene.cluster.nodes[0]->cluster;
    Flotilla__Loss loss = loss_describe(c, 0, 0);
    const Flotilla__ControllerRequest request =
        request_for_command(METADATA_COMMAND(RECORD_LOSS, .record_loss = &loss));
    request_send(c, &request, SAMPLE_MS, on_recorded, NULL);
    assert_true((double)offset_after_loss(loss.time_ms, 0) > 100 * HUGE_NUMBER);
}

static void write_records(const char *id)
{
    const bool is_fifo = strstr(scene.creator->name, "fifo") != NULL;
    assert_true(
        publish_with("m", is_fifo ? text(",'key':'k','headers':{'flotilla-dedup-id':'%s'}", id) : ""));
    require("produceRecord", "{'topic':'t','value':'z'}");
}

/* The histories and the rates get samples from both sides of the skip. */
static void test_no_count_includes_a_skip(void **state)
{
    faults = huge_positions = 0;
    scene_open(*state);
    assert_true(scene_create_queue(""));
    require("resetGroup", "{'group':'readers','topic':'t','offset':1}");
    write_records("1");
    pass_ms(SAMPLE_MS);
    skip_offsets();
    pass_ms(SAMPLE_MS);
    read_everything();

    write_records("2");
    if (strcmp(scene.creator->frontend, "amqp") == 0) /* This count has only 32 bits. */
        assert_in_range(amqp_client_count(&scene.amqp, scene.queue), 2, 4);
    if (scene.creator->worker != &webhook_worker) /* That one has been posted to already. */
        assert_true(scene.creator->worker->take(3000));
    pass_ms(SAMPLE_MS);
    read_everything();

    require("trimTopic", "{'topic':'t','to':'end'}");
    source = "trimTopic";
    check_result(scene.result);
    pass_ms(SAMPLE_MS);
    read_everything();
    scene_close();
    assert_int_equal(faults, 0);
    assert_true(huge_positions > 0);
}

int main(int argc, char **argv)
{
    for (const struct creator *c = creators; c->name != NULL; c++)
        test_add((struct CMUnitTest){c->name, test_no_count_includes_a_skip,
                                     .initial_state = (void *)(uintptr_t)c});
    return test_main(argc, argv);
}
