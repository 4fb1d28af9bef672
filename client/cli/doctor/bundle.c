#include "client/cli/doctor/bundle.h"

#include "client/cli/base/connect_profile.h"
#include "client/cli/doctor/tar.h"
#include "client/cli/util/operation.h"
#include "node/config/address.h"
#include "proto/bytes.h"
#include "proto/frame.h"
#include "proto/label.h"
#include "proto/security/redact.h"
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { NAME_SIZE = 48, PROBE_TIMEOUT_MS = 3000 };

struct bundle {
    const struct cli_command *command;
    struct cli_session *session;
    gzFile tar;
    char directory[NAME_SIZE]; /* All files of the archive are in it. */
    json_t *missing;           /* Maps each absent or incomplete file to the reason. */
};

/* ---- files ---- */

/* Returns true for free text of applications, for message keys, and for the alert that cites a routing key.
 */
static bool is_private(const json_t *object, const char *key)
{
    return label_key(key) != NULL || strcmp(key, "attributes") == 0 || strcmp(key, "last_error") == 0 ||
           strcmp(key, "hot_key") == 0 ||
           (strcmp(key, "message") == 0 &&
            strcmp(cli_member_text(object, "code"), "messages_unroutable") == 0);
}

/* The nodes never return a secret as such. This removes the text that could contain one. */
static void redact(json_t *value)
{
    if (json_is_string(value)) {
        char *text = redact_urls(json_string_value(value));
        json_string_set(value, text);
        free(text);
    }
    for (size_t i = 0; i < json_array_size(value); i++)
        redact(json_array_get(value, i));
    for (void *at = json_object_iter(value); at != NULL; at = json_object_iter_next(value, at)) {
        if (is_private(value, json_object_iter_key(at)))
            json_object_iter_set_new(value, at, json_string("..."));
        else
            redact(json_object_iter_value(at));
    }
}

static void append_line(struct bytes *text, const char *line)
{
    bytes_append(text, line, strlen(line));
    bytes_put_u8(text, '\n');
}

/* Writes a string as it is, a list of strings as lines, and any other value as JSON. */
static void add_file(struct bundle *b, const char *name, json_t *value)
{
    char path[2 * NAME_SIZE];
    struct bytes text = {0};
    redact(value);
    if (json_is_string(value)) {
        bytes_append(&text, json_string_value(value), json_string_length(value));
    } else if (json_is_string(json_array_get(value, 0))) {
        for (size_t i = 0; i < json_array_size(value); i++)
            append_line(&text, cli_member_text(json_array_get(value, i), ""));
    } else {
        char *json = json_dumps(value, JSON_INDENT(2));
        append_line(&text, json != NULL ? json : "null");
        free(json);
    }
    bytes_put_u8(&text, '\0');
    snprintf(path, sizeof(path), "%s/%s", b->directory, name);
    tar_add(b->tar, path, (const char *)text.data);
    bytes_close(&text);
}

static void note_missing(struct bundle *b, const char *name, const char *reason)
{
    json_object_set_new(b->missing, name, cli_json_text(reason));
}

/* Notes a result that reports itself as partial. */
static void check_complete(struct bundle *b, const char *name, const json_t *result)
{
    char cores[256], reason[320];
    if (cli_value_text(cli_member(result, "missing_cores"), cores, sizeof(cores))[0] != '\0') {
        snprintf(reason, sizeof(reason), "these cores did not respond: %s", cores);
        note_missing(b, name, reason);
    } else if (cli_member_is_true(result, "incomplete")) {
        note_missing(b, name, "it lacks the part of a node that did not respond");
    }
}

/* ---- nodes ---- */

static void add_node_files(struct bundle *b, struct cli_session *s, const json_t *node)
{
    static const struct {
        const char *file, *operation, *member;
    } parts[] = {{"log.txt", "getNodeLog", "lines"},
                 {"settings.json", "getNodeSettings", "settings"},
                 {"metrics.txt", "getNodeMetrics", "text"}};
    int id = (int)cli_member_integer(node, "id");
    for (size_t i = 0; i < CLI_COUNT(parts); i++) {
        char name[NAME_SIZE];
        json_t *result;
        snprintf(name, sizeof(name), "node-%d/%s", id, parts[i].file);
        if (cli_call(s, parts[i].operation, json_pack("{si}", "node", id), &result) == 0)
            add_file(b, name, cli_member(result, parts[i].member));
        else
            note_missing(b, name, s->error.message);
        check_complete(b, name, result);
        json_decref(result);
    }
}

/* Unlike cli_open, this prints no advice about a wrong address. Returns false and sets the session's error.
 */
static bool connect_to_node(struct cli_session *s, const json_t *node)
{
    char address[ADDRESS_TEXT_SIZE];
    if (cli_member_integer(node, "port") <= 0) {
        (void)error_set(&s->error, FLOTILLA_ERR_UNREACHABLE, "its address is unknown");
        return false;
    }
    struct flotilla_options *options = flotilla_options_create();
    address_format(cli_member_text(node, "host"), (uint16_t)cli_member_integer(node, "port"), address);
    bool is_created =
        flotilla_options_set(options, "client.id", FRAME_ADMIN_CLIENT_ID, CLI_ERROR(*s)) == 0 &&
        cli_connect_profile(&s->client, address, &s->target.profile, options, CLI_ERROR(*s)) == 0;
    flotilla_options_destroy(options);
    return is_created &&
           cli_client_call(s->client, "whoami", json_object(), false, PROBE_TIMEOUT_MS, NULL, &s->error) == 0;
}

static void add_node_directly(struct bundle *b, const json_t *node)
{
    struct cli_session s = {.target = b->session->target};
    char name[NAME_SIZE], reason[ERROR_MESSAGE_SIZE + 64];
    if (connect_to_node(&s, node)) {
        add_node_files(b, &s, node);
    } else {
        snprintf(name, sizeof(name), "node-%d", (int)cli_member_integer(node, "id"));
        snprintf(reason, sizeof(reason), "%s. Attach the log from its machine", s.error.message);
        note_missing(b, name, reason);
    }
    cli_end(b->command, &s, 0);
}

static bool has_answered(const json_t *status, int64_t id)
{
    const json_t *nodes = cli_member(status, "nodes"), *node;
    for (size_t i = 0; (node = json_array_get(nodes, i)) != NULL; i++)
        if (cli_member_integer(node, "id") == id)
            return cli_member_is_true(node, "answered");
    return false;
}

/* The session's node relays the calls, so one reachable address is enough. A node that does not respond to it
 * may only be cut off from the others, and gets a connection of its own. */
static void add_nodes(struct bundle *b, const json_t *status)
{
    json_t *nodes = cli_member(status, "nodes"), *node, *inside;
    (void)cli_call(b->session, "getCluster", json_object(), &inside);
    for (size_t i = 0; (node = json_array_get(nodes, i)) != NULL; i++) {
        if (has_answered(inside, cli_member_integer(node, "id")))
            add_node_files(b, b->session, node);
        else
            add_node_directly(b, node);
    }
    json_decref(inside);
}

/* ---- the cluster ---- */

struct source {
    const char *operation;
    const char *arguments; /* JSON. */
    bool is_paged;
};

static const struct cluster_part {
    const char *file;
    struct source source;
    /* If set, this runs for each item, with the item's name as the argument `key`, and extends the item. */
    struct source each;
    const char *key;
} cluster_parts[] = {
    {"alerts.json", .source = {"listAlerts", "{}", false}},
    {"events.json", .source = {"listEvents", "{}", false}},
    {"nodes.json", .source = {"listNodes", "{}", false}},
    {"history.json", .source = {"getHistory", "{}", false}},
    {"limits.json", .source = {"listLimits", "{}", false}},
    {"backup.json", .source = {"getBackup", "{}", false}},
    {"restore.json", .source = {"getRestore", "{}", false}},
    {"groups.json", .source = {"listGroups", "{\"figures\": true}", true}},
    {"topics.json", {"listTopics", "{}", true}, {"getTopic", "{}", false}, "topic"},
    {"queues.json", {"listVhosts", "{}", true}, {"listQueues", "{\"figures\": true}", true}, "vhost"},
    {"policies.json", {"listVhosts", "{}", true}, {"listPolicies", "{}", true}, "vhost"},
};

/* Returns a new result for the part or, if `item` is not NULL, for that item. Returns NULL after an error. */
static json_t *fetch(struct bundle *b, const struct cluster_part *part, const json_t *item)
{
    const struct source *source = item != NULL ? &part->each : &part->source;
    json_t *result, *arguments = json_loads(source->arguments, 0, NULL);
    if (item != NULL)
        json_object_set(arguments, part->key, cli_member(item, "name"));
    if ((source->is_paged ? cli_call_all : cli_call)(b->session, source->operation, arguments, &result) != 0)
        note_missing(b, part->file, b->session->error.message);
    check_complete(b, part->file, result);
    return result;
}

static void add_cluster_part(struct bundle *b, const struct cluster_part *part)
{
    json_t *result = fetch(b, part, NULL), *items = cli_member(result, "items"), *item;
    int64_t deadline_ms = cli_wall_ms() + b->session->target.timeout_ms;
    for (size_t i = 0; part->key != NULL && (item = json_array_get(items, i)) != NULL; i++) {
        if (cli_wall_ms() > deadline_ms) {
            note_missing(b, part->file, "the last items lack their details; a longer --timeout adds them");
            break;
        }
        json_object_update_new(item, fetch(b, part, item));
    }
    if (result != NULL)
        add_file(b, part->file, result);
    json_decref(result);
}

/* ---- the command ---- */

/* The logs come first, before the other calls can displace their lines. Returns false if a write failed. */
static bool write_archive(struct bundle *b, const char *path, json_t *status)
{
    if ((b->tar = tar_create(path)) == NULL) {
        cli_error(b->command, "cannot create %s: %s. Name another file with --output", path, strerror(errno));
        return false;
    }
    add_file(b, "status.json", status);
    add_nodes(b, status);
    for (size_t i = 0; i < CLI_COUNT(cluster_parts); i++)
        add_cluster_part(b, &cluster_parts[i]);
    add_file(b, "missing.json", b->missing);
    if (tar_finish(b->tar))
        return true;
    cli_error(b->command, "cannot write %s. Check the free space, or name another file with --output", path);
    unlink(path);
    return false;
}

static void print_summary(const struct bundle *b, const char *path)
{
    if (b->session->target.json) {
        cli_print_json(json_pack("{so sO}", "file", cli_json_text(path), "missing", b->missing));
        return;
    }
    for (void *at = json_object_iter(b->missing); at != NULL; at = json_object_iter_next(b->missing, at))
        cli_error(b->command, "incomplete: %s: %s", json_object_iter_key(at),
                  json_string_value(json_object_iter_value(at)));
    cli_line(stdout, "wrote %s", path);
    puts("It contains names, filters and addresses, but no secrets or messages.");
}

int doctor_bundle(const struct cli_command *self, struct cli_session *s, const char *path)
{
    struct bundle b = {.command = self, .session = s};
    char default_path[NAME_SIZE + sizeof(".tar.gz")];
    time_t now = time(NULL);
    struct tm utc;
    json_t *cluster;
    strftime(b.directory, sizeof(b.directory), "flotilla-bundle-%Y%m%d-%H%M%S", gmtime_r(&now, &utc));
    snprintf(default_path, sizeof(default_path), "%s.tar.gz", b.directory);
    path = path != NULL ? path : default_path;
    int status = cli_open(self, s);
    if (status != CLI_OK)
        return status;

    if ((status = cli_cluster_status(s->client, (int)s->target.timeout_ms, &cluster, &s->error)) != 0)
        return cli_end(self, s, status);
    b.missing = json_object();
    bool is_written = write_archive(&b, path, cluster);
    cli_end(self, s, 0);
    if (is_written)
        print_summary(&b, path);
    status = is_written && json_object_size(b.missing) == 0 ? CLI_OK : CLI_FAILED;
    json_decref(b.missing);
    json_decref(cluster);
    return status;
}
