#include "client/cli/queues/scan.h"

#include "client/cli/queues/display.h"
#include "client/cli/util/record_json.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

/* ---- the selection ---- */

/* Returns NULL unless the id has the form PARTITION:OFFSET. */
static json_t *position_of(const char *id)
{
    char partition[10], offset[19], rest;
    if (id == NULL || sscanf(id, "%9[0-9]:%18[0-9]%c", partition, offset, &rest) != 2)
        return NULL;
    return json_pack("{sI sI}", "partition", strtoll(partition, NULL, 10), "offset",
                     strtoll(offset, NULL, 10));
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
        add_text(arguments, "reason", selection->reason) &&
        add_text(arguments, "dead_from", selection->dead_queue) &&
        add_text(arguments, "to", selection->target) &&
        add_text(arguments, "message_id", position == NULL ? selection->id : NULL))
        return arguments;
    json_decref(arguments);
    return NULL;
}

/* ---- browsing ---- */

int scan_browse(struct cli_session *s, const struct selection *selection, int64_t limit, json_t **result)
{
    json_t *arguments = selection_arguments(s, selection), *messages = json_array(), *page = NULL;
    json_object_update(arguments, json_array_get(json_object_get(arguments, "messages"), 0));
    json_object_del(arguments, "messages");
    int64_t left = limit > 0 ? limit : INT64_MAX;
    int status;
    do {
        json_object_set_new(arguments, "limit", json_integer(left < SCAN_PAGE_MAX ? left : SCAN_PAGE_MAX));
        json_decref(page);
        status = cli_call(s, "browseQueue", json_copy(arguments), &page);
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
        struct flotilla_message m = {.headers = headers,
                                     .header_count = json_array_size(json_object_get(item, "headers")),
                                     .timestamp_ms = cli_member_integer(item, "timestamp_ms"),
                                     .queue = queue,
                                     .partition = (uint32_t)cli_member_integer(item, "partition"),
                                     .offset = cli_member_integer(item, "offset"),
                                     .deliveries = (uint32_t)cli_member_integer(item, "deliveries"),
                                     .failures = (uint32_t)cli_member_integer(item, "failures"),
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
    bool has_printed;
    struct decoding decoding;
};

static void print_message(void *data, const struct flotilla_message *message)
{
    struct printer *p = data;
    struct flotilla_message shown = decoding_message(&p->decoding, message);
    if (p->table != NULL) {
        p->listing->add_row(p->table, &shown);
    } else {
        fputs(p->has_printed ? "\n" : "", stdout);
        display_message(&shown);
    }
    p->has_printed = true;
}

static void print_messages(struct cli_session *s, const char *queue, const struct listing *listing,
                           json_t *result)
{
    struct printer printer = {.listing = listing};
    if (!listing->is_full)
        printer.table = cli_table_create(listing->headings, listing->right, listing->columns);
    decoding_init(&printer.decoding, listing->decoding, &s->target, s->client);
    scan_each(result, queue, print_message, &printer);
    decoding_close(&printer.decoding);
    if (printer.table != NULL && printer.has_printed)
        cli_table_print(printer.table, stdout);
    if (printer.table != NULL)
        cli_table_destroy(printer.table);
}

int scan_print(struct cli_session *s, const struct selection *selection, const struct listing *listing,
               uint64_t *count)
{
    /* One message beyond the limit shows whether there are more. */
    bool probes = !s->target.json && listing->limit > 0 && listing->limit < INT64_MAX;
    json_t *result;
    int status = scan_browse(s, selection, listing->limit + probes, &result);
    if (status != 0)
        return status;
    json_t *messages = json_object_get(result, "messages");
    bool has_more = probes && json_array_remove(messages, (size_t)listing->limit) == 0;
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
