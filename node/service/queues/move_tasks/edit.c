#include "node/service/queues/move_tasks/edit.h"

#include "node/env/sabotage.h"
#include "node/service/metadata_view.h"
#include "node/service/queues/definitions/definitions.h"
#include "node/service/queues/inspect/inspect.h"
#include "node/service/schemas/reencoding.h"
#include "node/session/access.h"
#include "proto/error.h"
#include "proto/queue/death.h"
#include "proto/queue/edit.h"
#include "proto/queue/position.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

enum { ARRIVAL_POLL_MS = 20, ARRIVAL_POLLS = 100 };

struct edit_op {
    const struct session *session;
    struct edit_req *req;
    struct definition_req lookup;
    struct inspect_req step;
    uint64_t queue_id, target_id;
    char id[MESSAGE_POSITION_SIZE];

    enum message_state state; /* 0 until the letter has been read. */
    struct bytes letter;      /* A copy, which is empty if the letter is too large. */
    struct run_reader reader;
    struct record original;
    struct reencoding key, value;
    struct edit_entry entry;
    struct edited edited;
    struct audited_change *audit;
    struct env_timer poll;
    unsigned polls_left; /* Not 0 if the target may reject the letter after it has departed. */
};

__attribute__((format(printf, 3, 4))) static void finish(struct edit_op *op, int status, const char *format,
                                                         ...)
{
    va_list arguments;
    va_start(arguments, format);
    async_vexplain(&op->req->async, format, arguments);
    va_end(arguments);
    access_change_end(op->audit, status);
    edited_close(&op->edited);
    bytes_close(&op->key.encoded);
    bytes_close(&op->value.encoded);
    run_reader_close(&op->reader);
    bytes_close(&op->letter);
    async_complete(&op->req->async, status);
    free(op);
}

static void scan_letter(struct edit_op *op, struct scan scan, inspect_cb cb)
{
    const struct message_ref *ref = &op->req->ref;
    scan.cursor = (struct scan_cursor){ref->partition, ref->offset, ref->offset + 1};
    op->step = (struct inspect_req){.data = op, .timeout_ms = op->req->timeout_ms};
    queue_scan(op->session, &op->step, op->queue_id, &scan, cb);
}

/* ---- editing and redriving ---- */

static void await_arrival(struct edit_op *op);

static void on_state(struct inspect_req *step, const struct scanned_message *m)
{
    ((struct edit_op *)step->data)->state = m->state;
}

static void on_polled(struct inspect_req *step, int status)
{
    struct edit_op *op = step->data;
    if (status == 0 && op->state == MESSAGE_MOVING && --op->polls_left > 0)
        await_arrival(op);
    else if (status == 0 && op->state != 0 && op->state != MESSAGE_MOVING)
        finish(op, ERR_INVALID_ARGUMENT,
               "queue '%s' cannot reopen the record of message %s, so the edit had no effect; choose a "
               "target with its own storage",
               op->req->target_name, op->id);
    else
        finish(op, 0, "%s", "");
}

static void on_poll(struct env_timer *timer)
{
    struct edit_op *op = container_of(timer, struct edit_op, poll);
    op->state = 0;
    scan_letter(op, (struct scan){SCAN_LIST, .each = on_state}, on_polled);
}

static void await_arrival(struct edit_op *op)
{
    env_timer_start(op->session->service->env, &op->poll, ARRIVAL_POLL_MS * NS_PER_MS, on_poll);
}

static void on_redriven(struct inspect_req *step, int status)
{
    struct edit_op *op = step->data;
    if (status == 0 && step->count > 0 && op->polls_left > 0)
        await_arrival(op);
    else if (status != 0 || step->count > 0 ||
             env_sabotaged(op->session->service->env, SABOTAGE_EDIT_CONFLICT_HIDDEN))
        finish(op, status, "%s", step->error->message);
    else if (step->changes_sent > 1)
        finish(op, ERR_OUTCOME_UNKNOWN,
               "the queue's leader has changed, and this edit or another request has taken message %s; check "
               "queue '%s'",
               op->id, op->req->target_name);
    else
        finish(op, ERR_CONFLICT, "a consumer or another request has taken message %s; the edit had no effect",
               op->id);
}

/* The audit log has only the kinds of the changes, because even a header's name can be content. */
static void begin_audit(struct edit_op *op)
{
    char detail[AUDITED_DETAIL_SIZE];
    snprintf(detail, sizeof(detail), "message=%s body=%s key=%s headers=%zu to=%s vhost=%.128s", op->id,
             op->edited.has_new_body ? "changed" : "same", op->edited.has_new_key ? "changed" : "same",
             op->edited.changed_headers, op->req->target_name, op->req->vhost);
    op->audit = access_change_begin(op->session, "edit-dead-letter", "queue", op->req->queue, detail);
}

static void edit_and_redrive(struct edit_op *op)
{
    const struct session *session = op->session;
    const struct queue_meta *target = view_queue(session, op->target_id);
    if (target == NULL) {
        finish(op, ERR_UNKNOWN_QUEUE, "queue '%s' has been deleted", op->req->target_name);
        return;
    }
    struct error error;
    snprintf(op->entry.user, sizeof(op->entry.user), "%s", session->is_authenticated ? session->user : "");
    snprintf(op->entry.queue, sizeof(op->entry.queue), "%s", op->req->queue);
    snprintf(op->entry.target, sizeof(op->entry.target), "%s", target->name);
    op->entry.time_ms = service_wall_ms(session->service);
    struct record changes = op->req->changes;
    if (op->key.json != NULL) {
        changes.key = op->key.encoded.data;
        changes.key_size = op->key.encoded.size;
    }
    if (op->value.json != NULL) {
        changes.value = op->value.encoded.data;
        changes.value_size = op->value.encoded.size;
    }
    int status = edit_apply(&op->edited, &op->original, &changes, &op->entry, &error);
    const struct record *edited = &op->edited.record;
    int64_t limit = target->settings.max_message_bytes;
    if (status != 0) {
        finish(op, status, "%s", error_describe(&error));
    } else if (limit != QUEUE_NO_LIMIT && (int64_t)edited->value_size > limit) {
        finish(op, ERR_TOO_LARGE, "a body of %zu bytes is over max-message-bytes=%" PRId64 " of queue '%s'",
               edited->value_size, limit, target->name);
    } else {
        op->polls_left = target->storage == QUEUE_ATTACHED ? ARRIVAL_POLLS : 0;
        begin_audit(op);
        session_charge(session, QUOTA_PRODUCE, edited->value_size);
        scan_letter(op, (struct scan){SCAN_REDRIVE, .target_queue_id = op->target_id, .edited = edited},
                    on_redriven);
    }
}

/* ---- encoding a key and a value that are given as JSON ---- */

static void encode(struct edit_op *op, struct reencoding *r, void (*cb)(struct reencoding *r, int status))
{
    if (r->json != NULL)
        reencoding_start(op->session, r, cb);
    else
        cb(r, 0);
}

static void on_value_encoded(struct reencoding *r, int status)
{
    struct edit_op *op = container_of(r, struct edit_op, value);
    if (status != 0)
        finish(op, status, "cannot encode the new value with the schema of the old one: %s",
               r->error->message);
    else
        edit_and_redrive(op);
}

static void on_key_encoded(struct reencoding *r, int status)
{
    struct edit_op *op = container_of(r, struct edit_op, key);
    if (status != 0)
        finish(op, status, "cannot encode the new key with the schema of the old one: %s", r->error->message);
    else
        encode(op, &op->value, on_value_encoded);
}

static void encode_and_edit(struct edit_op *op)
{
    const struct record *r = &op->original;
    op->key =
        (struct reencoding){.original = r->key, .original_size = r->key_size, .json = op->req->key_json};
    op->value = (struct reencoding){
        .original = r->value, .original_size = r->value_size, .json = op->req->value_json};
    encode(op, &op->key, on_key_encoded);
}

/* ---- finding the letter and its target ---- */

static void read_letter(struct edit_op *op);

static void on_target_found(struct definition_req *lookup, int status)
{
    struct edit_op *op = lookup->data;
    op->target_id = lookup->queue_id;
    if (status != 0)
        finish(op, status, "%s", lookup->error->message);
    else if (op->target_id == op->queue_id)
        finish(op, ERR_INVALID_ARGUMENT, "the target of a redrive must be another queue");
    else if (op->state == 0)
        read_letter(op);
    else
        encode_and_edit(op);
}

static void find_target(struct edit_op *op, const char *name, size_t size)
{
    snprintf(op->req->target_name, sizeof(op->req->target_name), "%.*s", (int)size, name);
    queue_find(op->session, &op->lookup, op->req->vhost, op->req->target_name, ACL_WRITE, on_target_found);
}

static void on_letter(struct inspect_req *step, const struct scanned_message *m)
{
    struct edit_op *op = step->data;
    const struct record *r = &m->record;
    op->state = m->state;
    if (batch_record_size_bound(r->key_size, r->value_size, r->headers, r->header_count) <= EDITED_BYTES_MAX)
        edited_encode(r, &op->letter);
}

static void on_letter_read(struct inspect_req *step, int status)
{
    struct edit_op *op = step->data;
    const struct record_header *origin;
    if (status != 0)
        finish(op, status, "%s", step->error->message);
    else if (op->state == 0)
        finish(op, ERR_NOT_FOUND, "queue '%s' has no message %s; it may have been redriven", op->req->queue,
               op->id);
    else if (op->state == MESSAGE_LEASED || op->state == MESSAGE_MOVING)
        finish(op, ERR_CONFLICT, "message %s cannot be edited, because %s", op->id,
               op->state == MESSAGE_LEASED ? "a consumer holds it" : "it is already moving to another queue");
    else if (op->letter.size == 0 ||
             !edited_decode(&op->reader, op->letter.data, op->letter.size, &op->original))
        finish(op, ERR_TOO_LARGE,
               "only messages of up to %d KiB can be edited; send a corrected message, and purge the dead "
               "letter",
               EDITED_BYTES_MAX / 1024);
    else if ((origin = message_header(&op->original, HEADER_DEAD_QUEUE)) == NULL || origin->value_size == 0)
        finish(op, ERR_INVALID_ARGUMENT, "message %s cannot be edited, because it is no dead letter", op->id);
    else if (op->target_id == 0)
        find_target(op, (const char *)origin->value, origin->value_size);
    else
        encode_and_edit(op);
}

static void read_letter(struct edit_op *op)
{
    scan_letter(op, (struct scan){SCAN_LIST, .each = on_letter}, on_letter_read);
}

static void on_queue_found(struct definition_req *lookup, int status)
{
    struct edit_op *op = lookup->data;
    op->queue_id = lookup->queue_id;
    if (status != 0)
        finish(op, status, "%s", lookup->error->message);
    else if (op->req->target != NULL)
        find_target(op, op->req->target, strlen(op->req->target));
    else
        read_letter(op);
}

ASYNC_DEFINE_DELIVER(deliver, struct edit_req)

static const struct async_type edit_type = {.deliver = deliver, .has_timeout = true};

void dead_letter_edit(const struct session *session, struct edit_req *req, edit_cb cb)
{
    struct edit_op *op = memory_alloc(sizeof(*op));
    *op = (struct edit_op){.session = session, .req = req, .lookup.data = op};
    req->cb = cb;
    async_begin(&req->async, &edit_type, session->service->env);
    message_position_format(op->id, req->ref.partition, req->ref.offset);
    queue_find(session, &op->lookup, req->vhost, req->queue, ACL_READ, on_queue_found);
    async_submitted(&req->async);
}
