#include "client/cli/queues/scan.h"

#include "client/cli/queues/consumers.h"
#include "client/cli/queues/display.h"
#include "client/cli/util/record_json.h"
#include "proto/queue/position.h"
#include "proto/util/memory.h"
#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { QUEUE_POLL_MS = 500 };

/* ---- the selection ---- */

/* Returns NULL unless the id is a position. */
static json_t *position_of(const char *id)
{
    uint32_t partition;
    int64_t offset;
    if (id == NULL || !message_position_parse(id, &partition, &offset))
        return NULL;
    return json_pack("{sI sI}", "partition", (json_int_t)partition, "offset", (json_int_t)offset);
}

/* Fails for text that is not UTF-8, so that no condition is lost. */
static bool add_text(json_t *arguments, const char *name, const char *text)
{
    return text == NULL || json_object_set_new(arguments, name, json_string(text)) == 0;
}

json_t *selection_arguments(const struct cli_session *s, const struct selection *selection)
{
    json_t *position = position_of(selection->id);
    json_t *arguments = position != NULL ? json_pack("{s[o]}", "messages", position) : json_object();
    if (add_text(arguments, "queue", selection->queue) && add_text(arguments, "vhost", s->target.vhost) &&
        add_text(arguments, "filter", selection->filter) &&
        add_text(arguments, "search", selection->search) &&
        add_text(arguments, "reason", selection->reason) &&
        add_text(arguments, "dead_from", selection->dead_queue) &&
        add_text(arguments, "to", selection->target) &&
        add_text(arguments, "message_id", position == NULL ? selection->id : NULL))
        return arguments;
    json_decref(arguments);
    return NULL;
}

/* ---- browsing ---- */

static json_t *browse_arguments(const struct cli_session *s, const struct selection *selection)
{
    json_t *arguments = selection_arguments(s, selection);
    json_object_update(arguments, json_array_get(json_object_get(arguments, "messages"), 0));
    json_object_del(arguments, "messages");
    return arguments;
}

void scan_warn_once(const json_t *page, bool *has_warned)
{
    if (!*has_warned && cli_member(page, "warning") != NULL) {
        cli_error(NULL, "%s", cli_member_text(page, "warning"));
        *has_warned = true;
    }
}

int scan_browse(struct cli_session *s, const struct selection *selection, int64_t limit, json_t **result)
{
    json_t *arguments = browse_arguments(s, selection), *messages = json_array(), *page = NULL;
    int64_t left = limit > 0 ? limit : INT64_MAX;
    bool has_warned = false;
    int status;
    do {
        json_object_set_new(arguments, "limit", json_integer(left < SCAN_PAGE_MAX ? left : SCAN_PAGE_MAX));
        json_decref(page);
        status = cli_call(s, "browseQueue", json_copy(arguments), &page);
        scan_warn_once(page, &has_warned);
        json_array_extend(messages, json_object_get(page, "messages"));
        left -= (int64_t)json_array_size(json_object_get(page, "messages"));
    } while (left > 0 && json_object_set(arguments, "cursor", json_object_get(page, "cursor")) == 0);
    json_decref(arguments);
    json_object_set_new(page, "messages", messages);
    *result = page;
    return status;
}

static enum flotilla_message_state state_of(const char *name)
{
    return strcmp(name, "in_flight") == 0 ? FLOTILLA_MESSAGE_LEASED
           : strcmp(name, "delayed") == 0 ? FLOTILLA_MESSAGE_DELAYED
           : strcmp(name, "settled") == 0 ? DISPLAY_SETTLED
           : strcmp(name, "moving") == 0  ? FLOTILLA_MESSAGE_MOVING
                                          : FLOTILLA_MESSAGE_READY;
}

/* Returns an array that points into `list`, and that the caller frees. */
static struct flotilla_header *read_headers(json_t *list)
{
    struct flotilla_header *headers = memory_zalloc((json_array_size(list) + 1) * sizeof(*headers));
    for (size_t i = 0; i < json_array_size(list); i++) {
        const void *name;
        record_json_get_bytes(json_array_get(list, i), "name", &name, &headers[i].key_size);
        record_json_get_bytes(json_array_get(list, i), "value", &headers[i].value, &headers[i].value_size);
        headers[i].key = name != NULL ? name : "";
    }
    return headers;
}

void scan_each(json_t *result, const char *queue,
               void (*each)(void *data, const struct flotilla_message *message), void *data)
{
    json_t *messages = json_object_get(result, "messages");
    for (size_t i = 0; i < json_array_size(messages); i++) {
        json_t *item = json_array_get(messages, i);
        struct flotilla_header *headers = read_headers(json_object_get(item, "headers"));
        struct flotilla_message m = {
            .headers = headers,
            .header_count = json_array_size(json_object_get(item, "headers")),
            .timestamp_ms = cli_member_integer(item, "timestamp_ms"),
            .queue = queue,
            .partition = (uint32_t)cli_member_integer(item, "partition"),
            .offset = cli_member_integer(item, "offset"),
            .deliveries = (uint32_t)json_integer_value(json_object_get(item, "deliveries")),
            .failures = (uint32_t)json_integer_value(json_object_get(item, "failures")),
            .state = state_of(cli_member_text(item, "state")),
            .due_ms = json_integer_value(json_object_get(item, "due_ms"))};
        record_json_get_bytes(item, "key", &m.key, &m.key_size);
        if (!record_json_get_bytes(item, "value", &m.body, &m.body_size))
            m.body = "";
        each(data, &m);
        free(headers);
    }
}

/* ---- listings ---- */

struct printer {
    const struct listing *listing;
    struct cli_table *table; /* NULL if the messages are shown in full. */
    const json_t *messages;
    size_t printed;
    struct decoding decoding;
};

static void print_message(void *data, const struct flotilla_message *message)
{
    struct printer *p = data;
    struct flotilla_message shown = decoding_message(&p->decoding, message);
    if (p->table != NULL) {
        p->listing->add_row(p->table, &shown);
    } else {
        fputs(p->printed > 0 ? "\n" : "", stdout);
        display_message(&shown);
        consumers_print_holder(cli_member(json_array_get(p->messages, p->printed), "holder"));
    }
    p->printed++;
}

static void print_messages(struct cli_session *s, const char *queue, const struct listing *listing,
                           json_t *result)
{
    struct printer printer = {.listing = listing, .messages = cli_member(result, "messages")};
    if (!listing->is_full)
        printer.table = cli_table_create(listing->headings, listing->right, listing->columns);
    decoding_init(&printer.decoding, listing->decoding, &s->target, s->client);
    scan_each(result, queue, print_message, &printer);
    decoding_close(&printer.decoding);
    if (printer.table != NULL && printer.printed > 0) {
        cli_table_print(printer.table, stdout);
        consumers_print_holders(printer.messages);
    }
    if (printer.table != NULL)
        cli_table_destroy(printer.table);
}

/* ---- exports and tails, which print each page when it arrives ---- */

struct stream {
    struct cli_session *session;
    struct printer printer;
    uint64_t limit, count;
    uint64_t lossy; /* The messages that lack some headers. */
    bool has_warned, has_more;
};

/* Returns 0, or an error that is explained in the session. */
static int print_page(struct stream *st, const char *queue, json_t *messages)
{
    for (size_t i = 0; i < json_array_size(messages) && !(st->has_more = st->count == st->limit); i++) {
        json_t *message = json_array_get(messages, i);
        st->count++;
        st->lossy += cli_member(message, "omitted_headers") != NULL;
        if (st->printer.listing->exports || st->session->target.json) {
            json_dumpf(message, stdout, JSON_COMPACT);
            putchar('\n');
        } else {
            json_t *page = json_pack("{s[O]}", "messages", message);
            scan_each(page, queue, print_message, &st->printer);
            json_decref(page);
        }
    }
    if (fflush(stdout) == 0 && !ferror(stdout))
        return 0;
    return error_set(&st->session->error, FLOTILLA_ERR_IO, "cannot write to standard output: %s",
                     strerror(errno));
}

static int export_all(struct stream *st, const struct selection *selection)
{
    json_t *arguments = browse_arguments(st->session, selection), *page = NULL;
    int status;
    json_object_set_new(arguments, "limit", json_integer(SCAN_PAGE_MAX));
    do {
        json_decref(page);
        status = cli_call(st->session, "browseQueue", json_copy(arguments), &page);
        scan_warn_once(page, &st->has_warned);
        if (status == 0)
            status = print_page(st, selection->queue, json_object_get(page, "messages"));
    } while (status == 0 && !st->has_more &&
             json_object_set(arguments, "cursor", json_object_get(page, "cursor")) == 0);
    json_decref(page);
    json_decref(arguments);
    if (status != 0 || st->has_more)
        cli_error(NULL, "the export is incomplete: it ends after %" PRIu64 " message%s%s", st->count,
                  plural(st->count), status == 0 ? "; omit --count to export all" : "");
    return status;
}

/* Lets `--follow | head -n 1` end on an idle queue, where no write would fail. */
static bool reader_is_gone(void)
{
    struct pollfd out = {.fd = STDOUT_FILENO};
    return poll(&out, 1, 0) == 1 && (out.revents & POLLERR) != 0;
}

static int follow(struct stream *st, const struct selection *selection)
{
    json_t *arguments = selection_arguments(st->session, selection);
    bool awaits_queue = st->printer.listing->awaits_queue;
    int status = 0;
    if (json_object_get(arguments, "messages") != NULL) {
        json_decref(arguments);
        return error_set(&st->session->error, FLOTILLA_ERR_INVALID_ARGUMENT,
                         "--follow waits for new messages, so it cannot select one by its position");
    }
    json_object_set_new(arguments, "from", json_string(awaits_queue ? "start" : "end"));
    cli_hint("waiting for new messages; omit --follow to see the existing ones");
    while (status == 0 && st->count < st->limit && !reader_is_gone()) {
        json_t *page, *messages = json_array();
        status = cli_call(st->session, "followQueue", json_copy(arguments), &page);
        scan_warn_once(page, &st->has_warned);
        uint64_t missed = (uint64_t)json_integer_value(cli_member(page, "missed"));
        if (missed > 0)
            cli_error(NULL, "missed up to %" PRIu64 " message%s that the queue had already deleted", missed,
                      plural(missed));
        for (size_t i = 0; i < json_array_size(cli_member(page, "events")); i++)
            json_array_append(messages, cli_member(json_array_get(cli_member(page, "events"), i), "data"));
        if (status == 0) {
            awaits_queue = false;
            json_object_set(arguments, "Last-Event-ID", json_object_get(page, "id"));
            status = print_page(st, selection->queue, messages);
        } else if (status == FLOTILLA_ERR_UNKNOWN_QUEUE && awaits_queue) {
            cli_sleep_ms(QUEUE_POLL_MS);
            status = 0;
        }
        json_decref(messages);
        json_decref(page);
    }
    json_decref(arguments);
    return status;
}

static int print_stream(struct cli_session *s, const struct selection *selection,
                        const struct listing *listing, uint64_t *count)
{
    struct stream st = {.session = s,
                        .printer = {.listing = listing},
                        .limit = listing->limit > 0 ? (uint64_t)listing->limit : UINT64_MAX};
    decoding_init(&st.printer.decoding, listing->decoding, &s->target, s->client);
    int status = (listing->follows ? follow : export_all)(&st, selection);
    decoding_close(&st.printer.decoding);
    *count = st.count;
    if (status != 0 || !listing->exports || st.lossy == 0)
        return status;
    return error_set(&s->error, FLOTILLA_ERR_TOO_LARGE,
                     "the export is incomplete: it has only the first 1,000 headers of %" PRIu64 " message%s",
                     st.lossy, plural(st.lossy));
}

int scan_print(struct cli_session *s, const struct selection *selection, const struct listing *listing,
               uint64_t *count)
{
    if (listing->follows || listing->exports)
        return print_stream(s, selection, listing, count);
    int64_t limit = listing->limit >= 0 ? listing->limit : listing->default_limit;
    /* One message beyond the limit shows whether there are more. */
    bool probes = !s->target.json && limit > 0 && limit < INT64_MAX;
    json_t *result;
    int status = scan_browse(s, selection, limit + probes, &result);
    if (status != 0)
        return status;
    json_t *messages = json_object_get(result, "messages");
    bool has_more = probes && json_array_remove(messages, (size_t)limit) == 0;
    *count = json_array_size(messages);
    if (s->target.json)
        cli_print_json(json_incref(result));
    else
        print_messages(s, selection->queue, listing, result);
    json_decref(result);
    if (has_more && fflush(stdout) == 0 && !ferror(stdout))
        cli_line(stderr, "there are more messages; --count 0 shows all");
    return 0;
}
