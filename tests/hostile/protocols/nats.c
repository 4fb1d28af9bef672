/* The attacks over NATS. The types are the verbs, and then the subjects and operations of JetStream. */
#include "node/frontend/nats/jetstream/jetstream.h"
#include "node/frontend/nats/operation.h"
#include "tests/hostile/script.h"
#include "tests/unit/support/protocols/nats_client.h"

enum { TYPES = 256, LONG_SUBJECT_BYTES = 3800 };

static uint64_t counts[TYPES];

static const char *type_name(unsigned type)
{
    unsigned subjects = 0;
    if (type < NATS_VERBS)
        return nats_verb_name(type);
    while (jetstream_subject_name(subjects) != NULL)
        subjects++;
    type -= NATS_VERBS;
    return type < subjects ? jetstream_subject_name(type) : jetstream_operation_name(type - subjects);
}

__typeof__(nats_operation_parse) __real_nats_operation_parse, __wrap_nats_operation_parse;
const char *__wrap_nats_operation_parse(unsigned char *data, size_t size, struct nats_operation *op)
{
    const char *fault = __real_nats_operation_parse(data, size, op);
    if (fault != NULL)
        return fault;
    counts[op->verb]++;
    for (unsigned type = NATS_VERBS; op->verb == NATS_PUB && op->subject[0] == '$' && type_name(type) != NULL;
         type++)
        counts[type] += strstr(op->subject, type_name(type)) != NULL;
    return NULL;
}

/* Each connection subscribes to an inbox of its own. */
static void log_in(struct attacker *c)
{
    struct nats_client *client = c->client = calloc(1, sizeof *client);
    const struct local_nodes *cluster = &c->attack->node->cluster;
    char options[256];
    snprintf(options, sizeof options, ",\"user\":\"" HOSTILE_USER "\",\"pass\":\"%s\"",
             test_password(HOSTILE_USER));
    nats_client_connect(client, cluster->env, node_port(cluster->nodes[0], "nats"), NULL);
    assert_string_equal(nats_client_handshake(client, options), "PONG");
    nats_client_send(client, "SUB _INBOX.%u.* 0\r\n", c->index);
    c->wire = &client->wire;
}

/* Creates the stream "S", and the consumer "C". The stream has a large message if the attack reads it. */
static void create_stream(struct attack *a)
{
    struct nats_client client;
    nats_client_open(&client, &a->node->cluster, 0, HOSTILE_USER);
    assert_null(strstr(nats_client_request(&client, "$JS.API.STREAM.CREATE.S", NULL,
                                           "{\"name\":\"S\",\"subjects\":[\"s.>\"],\"allow_direct\":true}"),
                       "\"error\""));
    if (strcmp(a->protocol->shape_name(a->type, a->shape), "large-message") == 0)
        script_produce_large(a, "S");
    assert_null(strstr(nats_client_request(&client, "s.a", NULL, "m"), "\"error\""));
    assert_null(
        strstr(nats_client_request(&client, "$JS.API.CONSUMER.CREATE.S.C", NULL,
                                   "{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"C\",\"ack_policy\":"
                                   "\"explicit\",\"ack_wait\":100000000,\"max_waiting\":100000}}"),
               "\"error\""));
    nats_client_close(&client);
}

/* Appends the text. It replaces # by a new name, % by a long one, @ by the connection's inbox, ^ by a long
 * inbox, ~ by a long text, and ' by a double quote. */
static void expand(const struct attacker *c, struct bytes *out, const char *text, size_t size)
{
    for (const char *at = text; at < text + size; at++) {
        if (*at == '#' || *at == '%')
            script_print(out, "%s", script_name(c, *at == '#' ? 12 : LONG_SUBJECT_BYTES));
        else if (*at == '@' || *at == '^')
            script_print(out, "_INBOX.%u.%s", c->index, script_text(*at == '@' ? 1 : LONG_SUBJECT_BYTES));
        else if (*at == '~')
            script_print(out, "%s", script_text((size_t)30000 >> 3 * (c->index % 4)));
        else
            bytes_put_u8(out, *at == '\'' ? '"' : (uint8_t)*at);
    }
}

static void put_line(struct attacker *c, struct bytes *out)
{
    expand(c, out, script_of(c)->argument, strlen(script_of(c)->argument));
    script_print(out, "\r\n");
}

/* Payloads differ, because the node shares one that repeats. */
static void put_largest(struct attacker *c, struct bytes *out)
{
    put_line(c, out);
    size_t start = out->size;
    script_print(out, "NATS/1.0\r\nA: %s\r\n\r\n", script_name(c, 13));
    script_send_text(c, out, NATS_PAYLOAD_MAX_BYTES - (out->size - start));
    script_print(out, "\r\n");
}

/* The argument is the rest of the subject, a space, and the body. */
static void put_request(struct attacker *c, struct bytes *out)
{
    const char *rest = script_of(c)->argument, *text = strchr(rest, ' ') + 1;
    struct bytes body = {0};
    expand(c, &body, text, strlen(text));
    script_print(out, "PUB $JS.API.%s", type_name(c->attack->type));
    expand(c, out, rest, (size_t)(text - rest));
    expand(c, out, "^", 1);
    script_print(out, " %zu\r\n", body.size);
    bytes_append(out, body.data, body.size);
    script_print(out, "\r\n");
    bytes_close(&body);
}

static void put_few_requests(struct attacker *c, struct bytes *out)
{
    if (c->sent < 2)
        put_request(c, out);
}

static const struct script scripts[] = {
    {"PUB", "largest", put_largest, .argument = "PUB @ 1048576"},
    {"PUB", "distinct", put_line, .argument = "PUB s.% @ 0\r\n"},
    {"HPUB", "largest", put_largest, .argument = "HPUB s.# ^ 30 1048576"},
    {"SUB", "distinct", put_line, .argument = "SUB #.a.a.a.a.a.a.a.a.a.a.a.a.a.a.* # #"},
    {"SUB", "long", put_line, .argument = "SUB _INBOX.% #"},
    {"UNSUB", "long", put_line, .argument = "SUB a %\r\nUNSUB % 1"},
    {"PING", "small", put_line, .argument = "PING"},
    {"PONG", "small", put_line, .argument = "PONG"},
    {"CONNECT", "long", put_line, .argument = "CONNECT {'name':'~'}"},
    {"ACK", "long", put_line, .argument = "PUB $JS.ACK.S.C.1.1.1.1.0 ^ 4\r\n-NAK"},
    {"FC", "long", put_line, .argument = "PUB $JS.FC.S.C.% 0\r\n"},
    {"@(INFO|STREAM.NAMES|STREAM.LIST)", "small", put_request, .argument = " "},
    {"STREAM.CREATE", "long", put_request, .argument = ".# {'name':'#','description':'~'}"},
    {"STREAM.UPDATE", "long", put_request, .argument = ".S {'name':'S','description':'#~'}"},
    {"@(STREAM.DELETE|STREAM.PURGE|CONSUMER.NAMES|CONSUMER.LIST)", "small", put_request, .argument = ".S "},
    {"STREAM.INFO", "subjects", put_request, .argument = ".S {'subjects_filter':'>','deleted_details':true}"},
    {"*.GET", "large-message", put_few_requests, .argument = ".S {'seq':1}"},
    {"STREAM.MSG.DELETE", "small", put_request, .argument = ".S {'seq':1}"},
    {"CONSUMER.*CREATE", "long", put_request,
     .argument =
         ".S.# {'stream_name':'S','config':{'durable_name':'#','ack_policy':'explicit','description':'~'}}"},
    {"CONSUMER.CREATE", "large-message", put_few_requests,
     .argument = ".S {'stream_name':'S','config':{'deliver_subject':'@','ack_policy':'none'}}"},
    {"CONSUMER.@(DELETE|INFO)", "small", put_request, .argument = ".S.C "},
    {"CONSUMER.MSG.NEXT", "waiting", put_request, .argument = ".S.C {'batch':1000000}"},
    {"CONSUMER.MSG.NEXT", "large-message", put_few_requests, .argument = ".S.C {'batch':1000000}"},
    {0},
};

static const char *shape_name(unsigned type, unsigned shape)
{
    return script_shape_name(scripts, type_name(type), shape);
}

static void prepare(struct attack *a)
{
    script_prepare(scripts, a);
    if (a->has_rights)
        create_stream(a);
}

static uint64_t handled(const struct attack *a)
{
    return counts[a->type];
}

const struct hostile_protocol hostile_nats = {.type_limit = TYPES,
                                              .type_name = type_name,
                                              .shape_name = shape_name,
                                              .largest_request_bytes = NATS_OPERATION_MAX_BYTES,
                                              .prepare = prepare,
                                              .connect = log_in,
                                              .send = script_send,
                                              .handled = handled};
