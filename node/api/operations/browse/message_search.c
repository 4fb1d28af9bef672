/* Implements message_search.h. */
#include "node/api/operations/browse/message_search.h"
#include "node/service/data/record_copy.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum { REQUEST_COST_MAX = 500 * 1000 * 1000 };

struct held_message {
    struct list node;
    struct scanned_message message;
    bool matches;
    struct record_header memory[];
};

static void hold(struct inspect_req *req, const struct scanned_message *m)
{
    struct message_search *s = req->data;
    struct held_message *held = memory_alloc(sizeof(*held) + record_copy_size(&m->record));
    *held = (struct held_message){.message = *m};
    held->message.record = record_copy(&m->record, held->memory);
    list_push(&s->messages, &held->node);
}

static void test_messages(struct decode_job *job)
{
    struct message_search *s = container_of(job, struct message_search, job);
    if (!record_search_begin(s->search, job))
        return;
    LIST_FOR_EACH (node, &s->messages) {
        struct held_message *held = LIST_ITEM(node, struct held_message, node);
        held->matches =
            record_search_matches(s->search, held->message.ref.partition, &held->message.record, &s->cost);
    }
}

void message_search_warn(struct message_search *s, const char *warning)
{
    if (s->warning == NULL && warning[0] != '\0')
        s->warning = json_string_value(api_keep(s->call, json_string(warning)));
}

static void report(struct message_search *s, int status)
{
    s->own_req.data = s->req->data;
    *s->req = s->own_req;
    s->req->count = 0;
    while (!list_empty(&s->messages)) {
        struct held_message *held = LIST_ITEM(list_first(&s->messages), struct held_message, node);
        list_remove(&held->node);
        s->req->count += held->matches;
        if (held->matches)
            s->each(s->req, &held->message);
        free(held);
    }
    s->cb(s->req, status);
}

static void on_tested(struct decode_job *job)
{
    struct message_search *s = container_of(job, struct message_search, job);
    if (record_search_repeat(s->search, s->call->session, job, test_messages, on_tested))
        return;
    message_search_warn(s, record_search_warning(s->search));
    record_search_destroy(s->search);
    report(s, 0);
}

static void on_listed(struct inspect_req *req, int status)
{
    struct message_search *s = req->data;
    if (status != 0 || list_empty(&s->messages)) {
        report(s, status);
        return;
    }
    (void)record_search_create(&s->search, s->call->session, NULL, "", api_string(s->call, "search", NULL));
    decode_job_start(s->call->service->env, &s->job, turn_owner_of(s->call->session->account), test_messages,
                     on_tested);
}

void message_search_scan(struct message_search *s, struct api_call *call, struct inspect_req *req,
                         uint64_t queue_id, const struct scan *scan, inspect_cb cb)
{
    s->call = call;
    if (api_string(call, "search", NULL) == NULL) {
        queue_scan(call->session, req, queue_id, scan, cb);
        return;
    }
    struct scan listing = *scan;
    listing.each = hold;
    s->own_req = (struct inspect_req){.data = s, .timeout_ms = req->timeout_ms};
    s->req = req;
    s->each = scan->each;
    s->cb = cb;
    list_init(&s->messages);
    queue_scan(call->session, &s->own_req, queue_id, &listing, on_listed);
}

bool message_search_is_used_up(const struct message_search *s)
{
    return s->cost >= REQUEST_COST_MAX;
}
