#include "client/cli/queues/dead_edit.h"

#include "client/cli/queues/dead_letters.h"
#include "client/cli/queues/display.h"
#include "client/cli/schemas/encoding.h"
#include "client/cli/util/record_json.h"
#include "proto/util/units.h"
#include <stdlib.h>
#include <string.h>

struct edit {
    struct dead_letters d;
    const char *body, *file, *key, *target;
    struct cli_list set, removed;
    struct flotilla_header *headers; /* The items of `set`. */
    struct encoding encoding;
    bool is_raw;
    char position[DISPLAY_TEXT_SIZE];
};

/* Lets the node encode new text if the letter has a schema, because its consumers could not read the text. */
static void keep_encoding(json_t *arguments, const json_t *letter, const char *text, const char *json)
{
    if (cli_member(letter, json) != NULL &&
        json_object_set(arguments, json, json_object_get(arguments, text)) == 0)
        json_object_del(arguments, text);
}

static bool lacks_schema(const json_t *arguments, const json_t *letter, const char *text, const char *schema)
{
    return cli_member(arguments, text) != NULL && cli_member(cli_member(letter, schema), "error") != NULL;
}

/* Adds the position of the one selected dead letter to the arguments. */
static int add_position(struct edit *e, json_t *arguments)
{
    struct cli_session *s = &e->d.session;
    json_t *result = NULL;
    int status = e->d.is_absent ? 0 : scan_browse(s, &e->d.selection, 2, &result);
    const json_t *messages = cli_member(result, "messages"), *first = json_array_get(messages, 0);
    if (status == 0 && json_array_size(messages) != 1) {
        status =
            error_set(&s->error, FLOTILLA_ERR_NOT_FOUND,
                      "%s has %s with the id %s; `flotilla queue dead list %s` shows the ids", s->rest[0],
                      first == NULL ? "no dead letter" : "several dead letters", s->rest[1], s->rest[0]);
    }
    if (status == 0 && !e->is_raw &&
        (lacks_schema(arguments, first, "key", "key_schema") ||
         lacks_schema(arguments, first, "value", "value_schema"))) {
        status = error_set(&s->error, FLOTILLA_ERR_INVALID_ARGUMENT,
                           "the dead letter seems to have a schema id, but cannot be decoded; choose a "
                           "schema with --schema or --key-schema, or send the text as it is with --raw");
    } else if (!e->is_raw) {
        keep_encoding(arguments, first, "key", "key_json");
        keep_encoding(arguments, first, "value", "value_json");
    }
    json_object_set(arguments, "partition", cli_member(first, "partition"));
    json_object_set(arguments, "offset", cli_member(first, "offset"));
    display_item_id(e->position, first);
    json_decref(result);
    return status;
}

/* Adds the key or the body, unless `data` is NULL. */
static int add_bytes(struct cli_session *s, json_t *arguments, const char *name, struct encoder *encoder,
                     const void *data, size_t size)
{
    struct error error;
    if (encoder_encode(encoder, &data, &size, &error) != 0) {
        return error_set(&s->error, FLOTILLA_ERR_INVALID_ARGUMENT, "the new %s is invalid: %s", name,
                         error.message);
    }
    /* The API accepts no zero in a string, and every schema prefix has one. */
    if (data != NULL && memchr(data, 0, size) != NULL)
        record_json_set_base64(arguments, name, data, size);
    else if (data != NULL)
        record_json_set_bytes(arguments, name, data, size);
    return 0;
}

static int add_content(struct edit *e, json_t *arguments)
{
    struct cli_session *s = &e->d.session;
    struct bytes file = {0};
    int status = e->file != NULL ? session_read_body(s, e->file, &file) : 0;
    if (status == 0)
        status = encoding_open(&e->encoding, s->client, session_timeout(s), &s->error);
    if (status == 0)
        status = add_bytes(s, arguments, "value", e->encoding.value.encoder,
                           e->body != NULL ? (const void *)e->body : file.data,
                           e->body != NULL ? strlen(e->body) : file.size);
    if (status == 0)
        status = add_bytes(s, arguments, "key", e->encoding.key.encoder, e->key,
                           e->key != NULL ? strlen(e->key) : 0);
    bytes_close(&file);
    return status;
}

static int add_headers(struct edit *e, json_t *arguments)
{
    json_t *map = json_object();
    int failed = json_object_set_new(arguments, "headers", map);
    for (size_t i = 0; i < e->removed.count && !failed; i++)
        failed = json_object_set_new(map, e->removed.items[i], json_null());
    for (size_t i = 0; i < e->set.count && !failed; i++)
        failed = json_object_setn_new(map, e->headers[i].key, e->headers[i].key_size,
                                      json_stringn(e->headers[i].value, e->headers[i].value_size));
    if (failed)
        (void)error_set(&e->d.session.error, FLOTILLA_ERR_INVALID_ARGUMENT,
                        "the names of queues and the edited headers must be UTF-8 text");
    return failed ? FLOTILLA_ERR_INVALID_ARGUMENT : 0;
}

/* Waits briefly for the edited message to reach its target, so that a script finds it there. Returns false if
 * it is still in the queue. */
static bool await_arrival(struct edit *e)
{
    const struct selection letter = {.queue = e->d.selection.queue, .id = e->position};
    for (uint64_t deadline_ns = cli_now_ns() + DEAD_LETTERS_WAIT_MS * NS_PER_MS; cli_now_ns() < deadline_ns;
         cli_sleep_ms(DEAD_LETTERS_POLL_MS)) {
        json_t *result;
        bool is_gone = scan_browse(&e->d.session, &letter, 1, &result) == 0 &&
                       json_array_size(cli_member(result, "messages")) == 0;
        json_decref(result);
        if (is_gone)
            return true;
    }
    return false;
}

/* Ends the session, and returns the exit status. */
static int send_edit(const struct cli_command *self, struct edit *e)
{
    struct cli_session *s = &e->d.session;
    json_t *arguments = NULL, *result = NULL;
    e->d.selection.id = s->rest[1];
    int status = dead_letters_locate(&e->d);
    if (status == 0) {
        arguments = session_arguments(s, NULL,
                                      json_pack("{ss ss}", "queue", e->d.selection.queue, "to",
                                                e->target != NULL ? e->target : s->rest[0]));
        status = add_headers(e, arguments);
    }
    if (status == 0 && (status = add_content(e, arguments)) == 0 &&
        (status = add_position(e, arguments)) == 0)
        status = cli_call(s, "editDeadLetter", json_incref(arguments), &result);
    json_decref(arguments);
    bool has_arrived = status == 0 && await_arrival(e);
    status = session_end(self, s, status, result);
    if (status != CLI_OK)
        return status;

    cli_line(stdout,
             has_arrived ? "edited dead letter %s and moved it from %s to %s"
                         : "edited dead letter %s; it stays in %s until %s can take it",
             e->position, e->d.selection.queue, cli_member_text(result, "to"));
    json_decref(result);
    return CLI_OK;
}

static bool check_edit(const struct cli_command *self, struct edit *e)
{
    if (e->body != NULL && e->file != NULL)
        cli_error(self, "give either --body or --file");
    else if (e->body == NULL && e->file == NULL && e->key == NULL && e->set.count + e->removed.count == 0)
        cli_error(self, "give a change: --body, --file, --key, --header or --remove-header");
    else if (encoding_check(&e->encoding, self))
        e->headers = headers_parse(self, "--header", &e->set, false);
    return e->headers != NULL;
}

int dead_edit_run(const struct cli_command *self, int argc, char **argv)
{
    struct edit e = {.d.session = CLI_SESSION};
    struct cli_session *s = &e.d.session;
    struct cli_option options[] = {
        {"body", 0, CLI_TEXT, &e.body, "TEXT", "the new body", 0, 0},
        {"file", 'f', CLI_TEXT, &e.file, "FILE", "read the new body from this file; - is standard input", 0,
         0},
        {"key", 'k', CLI_TEXT, &e.key, "KEY", "the new key", 0, 0},
        {"header", 'H', CLI_LIST, &e.set, "NAME=VALUE", "set a header; repeatable", 0, 0},
        {"remove-header", 0, CLI_LIST, &e.removed, "NAME", "remove a header; repeatable", 0, 0},
        ENCODING_OPTIONS(e.encoding),
        {"raw", 0, CLI_FLAG, &e.is_raw, NULL,
         "do not encode a new body or key with the schema of the old one", 0, 0},
        {"to", 0, CLI_TEXT, &e.target, "QUEUE", "move it to this queue instead of its own", 0, 0},
        HOLDER_OPTIONS(e.d),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s->rest, 2, &s->rest_count, 2);
    if (status == CLI_OK)
        status = check_edit(self, &e) ? session_open_for_messages(self, s) : CLI_USAGE;
    if (status == CLI_OK)
        status = send_edit(self, &e);
    encoding_close(&e.encoding);
    free(e.headers);
    cli_list_free(&e.set);
    cli_list_free(&e.removed);
    return status;
}
