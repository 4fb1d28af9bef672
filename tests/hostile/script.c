/* Finds the rows of attacks, and creates their queues. */
#include "tests/hostile/script.h"
#include "node/frontend/common/connection.h"
#include "tests/unit/support/router_clients.h"
#include <fnmatch.h>
#include <inttypes.h>

enum { SMALL_MESSAGES = 16000, SMALL_MESSAGES_PER_PUBLISHER = 4000 };

/* Passwords need TLS, which the simulator does not have. */
__typeof__(connection_login_start) __real_connection_login_start, __wrap_connection_login_start;
void __wrap_connection_login_start(struct connection *c)
{
    __real_connection_login_start(c);
    c->login.is_encrypted = true;
}

/* ---- values ---- */

const char *script_text(size_t size)
{
    static char *text;
    if (text == NULL)
        text = memset(calloc(1, MESSAGE_BODY_MAX + 1), 'x', MESSAGE_BODY_MAX);
    return text + MESSAGE_BODY_MAX - size;
}

const char *script_name(const struct attacker *c, int size)
{
    static char name[64 * 1024];
    snprintf(name, sizeof name, "n%04u%0*" PRIu64, c->index, size - 5, c->sent);
    return name;
}

const char *script_selector(const struct attacker *c)
{
    static char text[1024];
    char *at = text + sprintf(text, "%.12s IS NULL OR a", script_name(c, 12));
    while (at < text + 980)
        at = stpcpy(at, "=1 OR a+a");
    strcpy(at, "=1");
    return text;
}

void script_print(struct bytes *out, const char *format, ...)
{
    char *text;
    va_list arguments;
    va_start(arguments, format);
    int size = vasprintf(&text, format, arguments);
    va_end(arguments);
    assert_true(size >= 0);
    bytes_append(out, text, (size_t)size);
    free(text);
}

/* ---- stored messages ---- */

static void publish(struct visitor *v, void (*send)(struct test_publisher *, const char *, unsigned),
                    const char *name, unsigned count, bool is_large)
{
    static struct test_publisher p;
    test_publisher_open(&p, v, (struct publisher_options){0});
    p.padding = is_large ? MESSAGE_BODY_MAX - 1024 : 0;
    send(&p, name, count);
    test_publisher_confirm(&p);
    publisher_destroy(p.publisher);
}

void script_produce_large(struct attack *a, const char *topic)
{
    struct visitor v;
    visitor_init(&v, &a->node->cluster, 0, HOSTILE_USER);
    assert_int_equal(client_run(&a->node->admin, NULL, "alterTopic",
                                "{'topic': '%s', 'settings': {'max.message.bytes': '16777216'}}", topic),
                     0);
    publish(&v, test_publish_to_topic, topic, 1, true);
}

static void create_queue(struct attack *a, enum script_queue kind)
{
    struct visitor v;
    bool is_small = kind == MANY_SMALL || kind == SMALL_STREAM;
    unsigned steps = is_small ? SMALL_MESSAGES / SMALL_MESSAGES_PER_PUBLISHER
                     : kind == MANY_LARGE || kind == MANY_LARGE_QUEUES ? SCRIPT_QUEUES
                                                                       : 1;
    visitor_init(&v, &a->node->cluster, 0, HOSTILE_USER);
    for (unsigned i = 0; i < steps; i++) {
        char name[32] = SCRIPT_QUEUE;
        if (kind == MANY_LARGE_QUEUES)
            snprintf(name, sizeof name, SCRIPT_QUEUE "%u", i);
        if (i == 0 || kind == MANY_LARGE_QUEUES)
            visitor_declare(&v, name, kind == LARGE_STREAM || kind == SMALL_STREAM ? "stream=true" : "");
        publish(&v, test_publish, name, is_small ? SMALL_MESSAGES_PER_PUBLISHER : 1, !is_small);
    }
}

static void bind_queues(struct attack *a)
{
    struct visitor v;
    visitor_init(&v, &a->node->cluster, 0, HOSTILE_USER);
    for (unsigned i = 0; i < SCRIPT_BOUND_QUEUES; i++) {
        char name[32];
        snprintf(name, sizeof name, SCRIPT_QUEUE "%u", i);
        /* The first messages wait for the inbox of the attached queue, and are then copied together. */
        visitor_declare(&v, name, i == 0 ? "topic=" HOSTILE_TOPIC : "");
        visitor_bind(&v, "amq.fanout", name, "");
    }
}

/* ---- attacks ---- */

static const struct script *find(const struct script *table, const char *type, unsigned shape)
{
    while (table->types != NULL && (fnmatch(table->types, type, FNM_EXTMATCH) != 0 || shape-- > 0))
        table++;
    return table;
}

const char *script_shape_name(const struct script *table, const char *type, unsigned shape)
{
    return find(table, type, shape)->shape;
}

void script_prepare(const struct script *table, struct attack *a)
{
    const struct script *script = find(table, a->protocol->type_name(a->type), a->shape);
    a->state = (void *)(uintptr_t)script;
    if (a->has_rights && script->queue == BOUND_QUEUES)
        bind_queues(a);
    else if (a->has_rights && script->queue != NO_QUEUE)
        create_queue(a, script->queue);
}

const struct script *script_of(const struct attacker *c)
{
    return c->attack->state;
}

static size_t sent_bytes; /* Of the current request. */

static void flush(struct attacker *c, struct bytes *out)
{
    if (out->size > 0)
        wire_send(c->wire, slice_copy(out->data, out->size));
    sent_bytes += out->size;
    bytes_clear(out);
}

void script_send_text(struct attacker *c, struct bytes *out, size_t size)
{
    flush(c, out);
    wire_send(c->wire, (struct slice){NULL, (unsigned char *)(uintptr_t)script_text(size), size});
    sent_bytes += size;
}

size_t script_send(struct attacker *c)
{
    static struct bytes out;
    sent_bytes = 0;
    script_of(c)->put(c, &out);
    flush(c, &out);
    return sent_bytes;
}
