/* Collects the result of a trace; see findings.h. */
#include "node/monitor/trace/findings.h"
#include "node/base/assert.h"
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

/* An item of a list can take two bytes when it is encoded, but takes about this many in memory. */
enum { ITEM_COST_BYTES = 128 };

void findings_init(struct findings *f)
{
    *f = (struct findings){.found = FLOTILLA__TRACE__PEER_RESPONSE__INIT};
    arena_init(&f->arena, SIZE_MAX / 2);
}

void findings_close(struct findings *f)
{
    bytes_close(&f->events);
    arena_close(&f->arena);
}

void *findings_allocate(struct findings *f, size_t size)
{
    void *memory = arena_alloc(&f->arena, size);
    ASSERT(memory != NULL);
    return memset(memory, 0, size);
}

void *findings_copy(struct findings *f, const void *data, size_t size)
{
    void *copy = findings_allocate(f, size + 1);
    return size > 0 ? memcpy(copy, data, size) : copy;
}

char *findings_text(struct findings *f, const char *text)
{
    return findings_copy(f, text, strlen(text));
}

void *findings_grow(struct findings *f, void *array, size_t count)
{
    if (count == 0)
        return findings_allocate(f, sizeof(void *));
    if ((count & (count - 1)) != 0) /* The capacity is the next power of two. */
        return array;
    return memcpy(findings_allocate(f, 2 * count * sizeof(void *)), array, count * sizeof(void *));
}

void findings_add_message(struct findings *f, Flotilla__Trace__Message *message)
{
    f->message_bytes += protobuf_c_message_get_packed_size(&message->base) +
                        (message->n_headers + message->n_deaths + message->n_queues) * ITEM_COST_BYTES;
    f->is_full = f->found.n_messages == TRACE_MESSAGES_MAX || f->message_bytes > TRACE_MESSAGE_BYTES_MAX;
    if (f->is_full) {
        findings_add_problem(f, "more messages have this id than a trace can show (%d messages or %d MiB)",
                             TRACE_MESSAGES_MAX, TRACE_MESSAGE_BYTES_MAX >> 20);
        return;
    }
    f->found.messages = findings_grow(f, f->found.messages, f->found.n_messages);
    f->found.messages[f->found.n_messages++] = message;
}

void findings_add_commit(struct findings *f, const char *group, uint32_t partition, int64_t offset)
{
    if (f->found.n_commits == TRACE_COMMITS_MAX) {
        findings_add_problem(f, TOO_MANY_GROUPS);
        return;
    }
    Flotilla__Trace__Commit *commit = findings_allocate(f, sizeof(*commit));
    flotilla__trace__commit__init(commit);
    commit->group = findings_text(f, group);
    commit->partition = partition;
    commit->offset = offset;
    f->found.commits = findings_grow(f, f->found.commits, f->found.n_commits);
    f->found.commits[f->found.n_commits++] = commit;
}

void findings_add_problem(struct findings *f, const char *format, ...)
{
    char text[640];
    va_list arguments;
    if (f->found.n_problems == TRACE_PROBLEMS_MAX)
        return;
    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    for (size_t i = 0; i < f->found.n_problems; i++)
        if (strcmp(f->found.problems[i], text) == 0)
            return;
    bool is_last = f->found.n_problems + 1 == TRACE_PROBLEMS_MAX;
    f->found.problems = findings_grow(f, f->found.problems, f->found.n_problems);
    f->found.problems[f->found.n_problems++] =
        findings_text(f, is_last ? "further problems are omitted" : text);
}

void findings_merge(struct findings *f, const Flotilla__Trace__PeerResponse *other)
{
    if (f->events.size < TRACE_EVENT_BYTES_MAX)
        bytes_append(&f->events, other->events.data, other->events.len);
    else if (other->events.len > 0)
        findings_add_problem(f, TOO_MANY_EVENTS);
    for (size_t i = 0; i < other->n_messages && !f->is_full; i++) {
        struct slice packed = trace_pack(&other->messages[i]->base);
        Flotilla__Trace__Message *copy =
            flotilla__trace__message__unpack(arena_allocator(&f->arena), packed.size, packed.data);
        ASSERT(copy != NULL);
        slice_unref(&packed);
        copy->n_groups = 0; /* The list is built here, with findings_grow. */
        findings_add_message(f, copy);
    }
    for (size_t i = 0; i < other->n_commits; i++)
        findings_add_commit(f, other->commits[i]->group, other->commits[i]->partition,
                            other->commits[i]->offset);
    for (size_t i = 0; i < other->n_problems; i++)
        findings_add_problem(f, "%s", other->problems[i]);
}

struct slice trace_pack(const ProtobufCMessage *message)
{
    size_t size = protobuf_c_message_get_packed_size(message);
    if (size == 0)
        return slice_none();
    struct buf *buf = buf_create(size);
    return (struct slice){buf, buf->data, protobuf_c_message_pack(message, buf->data)};
}
