/* The commands that send messages: `queue send`, `exchange publish` and `request`. */
#include "client/cli/base/cli.h"
#include "client/cli/queues/display.h"
#include "client/cli/schemas/decoding.h"
#include "client/cli/schemas/encoding.h"
#include "client/cli/util/interrupt.h"
#include "client/cli/util/position.h"
#include "client/cli/util/progress.h"

#include "proto/queue/message.h"
#include <errno.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <stdlib.h>

enum { FLUSH_STEP_MS = 100 };

/* ---- the message ---- */

struct message_options {
    const char *key, *id, *at, *file;
    struct cli_list headers;
    int64_t delay_ms, ttl_ms, priority;
    struct encoding encoding;
};

#define MESSAGE_OPTIONS_DEFAULT                                                                              \
    {                                                                                                        \
        .delay_ms = -1, .priority = -1                                                                       \
    }
/* clang-format off */
#define MESSAGE_OPTIONS(o)                                                                                   \
    {"file", 'f', CLI_TEXT, &(o).file, "FILE", "send this file as one message; - is standard input", 0, 0},  \
    {"key", 'k', CLI_TEXT, &(o).key, "KEY", "the key, which selects the partition and the order", 0, 0},     \
    {"header", 'H', CLI_LIST, &(o).headers, "NAME=VALUE", "add a header; repeatable", 0, 0},                 \
    ENCODING_OPTIONS((o).encoding),                                                                          \
    {"delay", 0, CLI_DURATION, &(o).delay_ms, "TIME", "deliver after this long", 0, INT64_MAX},              \
    {"at", 0, CLI_TEXT, &(o).at, "TIME", "deliver at this time, such as 2030-03-01T10:00:00Z", 0, 0},     \
    {"priority", 0, CLI_NUMBER, &(o).priority, "N", "higher is earlier, if the queue has priorities", 0,     \
     255},                                                                                                   \
    {"ttl", 0, CLI_DURATION, &(o).ttl_ms, "TIME", "expire after waiting this long", 1, INT64_MAX},           \
    {"id", 0, CLI_TEXT, &(o).id, "ID", "the message id, by which a queue with a dedup-window drops "         \
     "duplicates", 0, 0}
/* clang-format on */

/* Fills everything but the body. The caller frees message->headers. Returns false after printing an error. */
static bool prepare(const struct cli_command *self, const struct message_options *o, int body_count,
                    struct flotilla_outgoing *message)
{
    *message = FLOTILLA_OUTGOING(.key = o->key, .key_size = o->key != NULL ? strlen(o->key) : 0, .id = o->id,
                                 .ttl_ms = o->ttl_ms);
    if (o->delay_ms >= 0)
        message->delay_ms = o->delay_ms > 0 ? o->delay_ms : FLOTILLA_DELAY_ZERO;
    if (o->priority >= 0)
        message->priority = o->priority > 0 ? (int)o->priority : FLOTILLA_PRIORITY_ZERO;
    if (o->file != NULL && body_count > 0)
        cli_error(self, "give either --file or bodies as arguments");
    else if (o->id != NULL && body_count > 1)
        cli_error(self, "--id identifies one message, so give only one body");
    else if (o->at != NULL && o->delay_ms > 0)
        cli_error(self, "give either --delay or --at");
    else if (o->at != NULL && !position_parse_time(o->at, &message->due_ms))
        cli_error(self, "--at takes " POSITION_TIME_HELP ", not \"%s\"", o->at);
    else if (encoding_check(&o->encoding, self))
        message->headers = headers_parse(self, "--header", &o->headers, false);
    message->header_count = o->headers.count;
    return message->headers != NULL;
}

/* Creates the encoders, and encodes the key. Returns 0, or an error that is explained in s->error. */
static int begin_encoding(struct cli_session *s, struct encoding *e, struct flotilla_outgoing *message)
{
    struct error error;
    int status = encoding_open(e, s->client, session_timeout(s), &s->error);
    if (status != 0 || encoder_encode(e->key.encoder, &message->key, &message->key_size, &error) == 0)
        return status;
    return error_set(&s->error, FLOTILLA_ERR_INVALID_ARGUMENT, "the key is invalid: %s", error.message);
}

/* Encodes the body of the message with this number. Returns 0, or an error that is explained in s->error. */
static int encode_body(struct cli_session *s, const struct encoding *e, const char *noun, uint64_t number,
                       struct flotilla_outgoing *message)
{
    struct error error;
    if (message->body == NULL) /* A queue has no tombstones. */
        message->body = "";
    if (encoder_encode(e->value.encoder, &message->body, &message->body_size, &error) == 0)
        return 0;
    return error_set(&s->error, FLOTILLA_ERR_INVALID_ARGUMENT, "%s %" PRIu64 " is invalid: %s", noun, number,
                     error.message);
}

/* ---- queue send and exchange publish ---- */

struct sending {
    struct cli_session session;
    struct message_options options;
    bool to_exchange;
    const char *routing_key;
    bool allows_unroutable;

    struct flotilla_sender *sender;
    struct flotilla_outgoing message;
    uint64_t sent;
    struct cli_progress progress;
    /* The library's thread writes these. It sets `first_status` after `first_error`. */
    _Atomic uint64_t confirmed, duplicates;
    atomic_int first_status;
    struct error first_error;
};

static void on_confirmation(void *data, const struct flotilla_confirmation *confirmation)
{
    struct sending *c = data;
    if (confirmation->status == 0) {
        c->confirmed++;
        c->duplicates += confirmation->is_duplicate != 0;
    } else if (c->first_status == 0) {
        (void)error_set(&c->first_error, confirmation->status, "%s",
                        confirmation->message[0] != 0 ? confirmation->message
                                                      : flotilla_error_text(confirmation->status));
        c->first_status = confirmation->status;
    }
}

static void show_progress(struct sending *c)
{
    char sent[32], confirmed[32];
    if (cli_progress_is_due(&c->progress))
        cli_progress_print(&c->progress, "%s sent, %s confirmed", cli_count(sent, sizeof(sent), c->sent),
                           cli_count(confirmed, sizeof(confirmed), c->confirmed));
}

static int send_body(struct sending *c, const void *body, size_t size)
{
    struct cli_session *s = &c->session;
    c->message.body = body;
    c->message.body_size = size;
    bool is_line = s->rest_count == 1 && c->options.file == NULL;
    int status = encode_body(s, &c->options.encoding, is_line ? "line" : "message", c->sent + 1, &c->message);
    if (status != 0)
        return status;
    status = c->to_exchange ? flotilla_publish_async(c->sender, s->rest[0], c->routing_key, &c->message, NULL,
                                                     CLI_ERROR(*s))
                            : flotilla_send_async(c->sender, s->rest[0], &c->message, NULL, CLI_ERROR(*s));
    c->sent += status == 0;
    return status;
}

/* Waits for the confirmations. The first signal ends the input, and the second ends this wait. */
static void flush(struct sending *c)
{
    while (flotilla_sender_flush(c->sender, FLUSH_STEP_MS, NULL, 0) == FLOTILLA_ERR_TIMED_OUT &&
           interrupt_count() < 2)
        show_progress(c);
}

static int send_lines(struct sending *c)
{
    bool is_typed = cli_is_terminal(stdin);
    if (is_typed)
        cli_hint("enter one message per line; press Ctrl-D to finish");
    char *line = NULL;
    size_t capacity = 0;
    ssize_t size;
    int status = 0;
    /* After a signal or a read error, getline returns the part of the line that it has. */
    while (status == 0 && c->first_status == 0 && interrupt_count() == 0 &&
           (size = getline(&line, &capacity, stdin)) > 0 && !ferror(stdin)) {
        if (c->message.id != NULL && c->sent > 0) {
            status = error_set(&c->session.error, FLOTILLA_ERR_INVALID_ARGUMENT,
                               "--id identifies one message, so only the first line was sent; "
                               "--file - sends the input as one message");
            break;
        }
        status = send_body(c, line, (size_t)size - (line[size - 1] == '\n'));
        is_typed ? flush(c) : show_progress(c);
    }
    if (status == 0 && interrupt_count() == 0 && ferror(stdin)) {
        status = error_set(&c->session.error, FLOTILLA_ERR_INVALID_ARGUMENT, "cannot read the input: %s",
                           strerror(errno));
    }
    free(line);
    return status;
}

static int send_bodies(struct sending *c)
{
    struct cli_session *s = &c->session;
    int status = 0;
    if (c->options.file != NULL) {
        struct bytes body = {0};
        status = session_read_body(s, c->options.file, &body);
        if (status == 0)
            status = send_body(c, body.data, body.size);
        bytes_close(&body);
        return status;
    }
    for (int i = 1; status == 0 && i < s->rest_count; i++)
        status = send_body(c, s->rest[i], strlen(s->rest[i]));
    return s->rest_count > 1 ? status : send_lines(c);
}

/* Returns 0, or an error that is explained in the session. */
static int send_and_confirm(struct sending *c)
{
    struct cli_session *s = &c->session;
    char timeout[24];
    snprintf(timeout, sizeof(timeout), "%d", session_timeout(s));
    struct flotilla_options *options = flotilla_options_create();
    int status = flotilla_options_set(options, "delivery.timeout.ms", timeout, CLI_ERROR(*s));
    if (status == 0)
        status = flotilla_sender_create(&c->sender, s->client, options, on_confirmation, c, CLI_ERROR(*s));
    flotilla_options_destroy(options);
    if (status != 0)
        return status;

    interrupt_catch("the confirmations of the messages already sent", INTERRUPT_BREAKS_IO);
    status = send_bodies(c);
    flush(c);
    cli_progress_end(&c->progress);
    flotilla_sender_destroy(c->sender);
    if (c->first_status == 0)
        return status;
    if (c->sent == 1)
        return error_copy(&s->error, &c->first_error);
    return error_set(&s->error, c->first_status, "%" PRIu64 " of %" PRIu64 " messages were not confirmed: %s",
                     c->sent - c->confirmed, c->sent, error_describe(&c->first_error));
}

static void report(const struct sending *c)
{
    const struct cli_session *s = &c->session;
    char count[32];
    if (s->target.json)
        cli_print_json(json_pack("{s:o, s:I, s:I, s:I}", c->to_exchange ? "exchange" : "queue",
                                 cli_json_text(s->rest[0]), "sent", (json_int_t)c->sent, "confirmed",
                                 (json_int_t)c->confirmed, "duplicates", (json_int_t)c->duplicates));
    else if (c->confirmed > 0 || c->sent == 0)
        cli_line(stdout, "%s %s message%s to %s%s", c->to_exchange ? "published" : "sent",
                 cli_count(count, sizeof(count), c->confirmed), plural(c->confirmed), s->rest[0],
                 c->duplicates > 0 ? "; a queue had the id already and dropped the duplicate" : "");
}

static int run_sending(const struct cli_command *self, struct sending *c, const struct cli_option *options,
                       size_t count, int argc, char **argv)
{
    struct cli_session *s = &c->session;
    int status = cli_parse(self, options, count, argc, argv, &s->rest, 1, &s->rest_count, argc);
    if (status == CLI_OK && !prepare(self, &c->options, s->rest_count - 1, &c->message))
        status = CLI_USAGE;
    if (status == CLI_OK)
        status = session_open_for_messages(self, s);
    if (status == CLI_OK) {
        c->message.mandatory = c->allows_unroutable ? FLOTILLA_ALLOW_UNROUTABLE : 0;
        int result = begin_encoding(s, &c->options.encoding, &c->message);
        if (result == 0)
            result = send_and_confirm(c);
        if (result == 0 || c->sent > 0)
            report(c);
        status = cli_end(self, s, result);
    }
    free((void *)c->message.headers);
    encoding_close(&c->options.encoding);
    cli_list_free(&c->options.headers);
    return interrupt_count() > 0 ? CLI_INTERRUPTED : status;
}

static int send_to_queue(const struct cli_command *self, int argc, char **argv)
{
    struct sending c = {.session = CLI_SESSION, .options = MESSAGE_OPTIONS_DEFAULT};
    struct cli_option options[] = {MESSAGE_OPTIONS(c.options), QUEUE_TARGET_OPTIONS(c.session.target)};
    return run_sending(self, &c, options, CLI_COUNT(options), argc, argv);
}

static int publish(const struct cli_command *self, int argc, char **argv)
{
    struct sending c = {.session = CLI_SESSION, .options = MESSAGE_OPTIONS_DEFAULT, .to_exchange = true};
    struct cli_option options[] = {
        {"routing-key", 0, CLI_TEXT, &c.routing_key, "KEY", "the key that the bindings match", 0, 0},
        {"allow-unroutable", 0, CLI_FLAG, &c.allows_unroutable, NULL,
         "discard a message that reaches no queue, instead of failing", 0, 0},
        MESSAGE_OPTIONS(c.options),
        QUEUE_TARGET_OPTIONS(c.session.target),
    };
    return run_sending(self, &c, options, CLI_COUNT(options), argc, argv);
}

/* ---- request ---- */

static int call(struct cli_session *s, const char *exchange, struct message_options *o,
                struct flotilla_outgoing *message, const struct flotilla_message **reply)
{
    struct bytes body = {0};
    struct flotilla_sender *sender = NULL;
    int status = 0;
    if (s->rest_count > 1)
        bytes_append(&body, s->rest[1], strlen(s->rest[1]));
    else
        status = session_read_body(s, o->file != NULL ? o->file : "-", &body);
    message->body = body.data;
    message->body_size = body.size;
    if (status == 0)
        status = begin_encoding(s, &o->encoding, message);
    if (status == 0)
        status = encode_body(s, &o->encoding, "message", 1, message);
    if (status == 0)
        status = flotilla_sender_create(&sender, s->client, NULL, NULL, NULL, CLI_ERROR(*s));
    if (status == 0)
        status =
            flotilla_request(sender, exchange, s->rest[0], message, session_timeout(s), reply, CLI_ERROR(*s));
    flotilla_sender_destroy(sender);
    bytes_close(&body);
    return status;
}

static void print_reply(const struct cli_session *s, struct decoding_options options,
                        const struct flotilla_message *reply)
{
    struct decoding decoding;
    decoding_init(&decoding, options, &s->target, s->client);
    struct flotilla_message shown = decoding_message(&decoding, reply);
    s->target.json ? cli_print_json(display_message_json(&shown)) : display_body(&shown, false);
    decoding_close(&decoding);
}

static int request(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct message_options o = MESSAGE_OPTIONS_DEFAULT;
    const char *exchange = NULL;
    struct decoding_options decoding = {0};
    struct cli_option options[] = {
        {"exchange", 'e', CLI_TEXT, &exchange, "EXCHANGE",
         "publish to this exchange, with QUEUE as the routing key", 0, 0},
        MESSAGE_OPTIONS(o),
        DECODING_OPTIONS(decoding),
        QUEUE_TARGET_OPTIONS(s.target),
    };
    struct flotilla_outgoing message = FLOTILLA_OUTGOING();
    const struct flotilla_message *reply = NULL;
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 1, &s.rest_count, 2);
    if (status == CLI_OK)
        status =
            prepare(self, &o, s.rest_count - 1, &message) ? session_open_for_messages(self, &s) : CLI_USAGE;
    if (status == CLI_OK) {
        if (s.rest_count == 1 && o.file == NULL && cli_is_terminal(stdin))
            cli_hint("enter the request; press Ctrl-D to send it");
        int result = call(&s, exchange, &o, &message, &reply);
        if (result == 0)
            print_reply(&s, decoding, reply);
        status = cli_end(self, &s, result);
        if (result == FLOTILLA_ERR_TIMED_OUT)
            status = CLI_FAILED; /* A missing reply does not mean that the cluster is unreachable. */
    }
    encoding_close(&o.encoding);
    flotilla_result_free(reply);
    free((void *)message.headers);
    cli_list_free(&o.headers);
    return status;
}

const struct cli_command send_commands[] = {
    {
        .name = "queue send",
        .arguments = "QUEUE [BODY...]",
        .summary = "Send each argument, or each line of input, as a message",
        .common = "key header file delay priority ttl id",
        .examples = "  flotilla queue send emails ada@example.com --header template=welcome\n"
                    "  flotilla queue send reminders 'trial ends' --delay 7d\n"
                    "  flotilla queue send invoices --schema invoices-value --file invoice.json\n"
                    "  seq 1000 | flotilla queue send jobs",
        .run = send_to_queue,
    },
    {
        .name = "exchange publish",
        .arguments = "EXCHANGE [BODY...]",
        .summary = "Publish each argument, or each line of input, to an exchange",
        .common = "routing-key header file delay allow-unroutable",
        .examples = "  flotilla exchange publish events --routing-key email.welcome ada@example.com",
        .run = publish,
    },
    {
        .name = "request",
        .arguments = "QUEUE [BODY]",
        .summary = "Send a request to a queue and print the reply",
        .common = "timeout file header exchange",
        .examples = "  flotilla request uppercase hello --timeout 5s\n"
                    "  flotilla request thumbnails <photo.jpg >small.jpg",
        .run = request,
    },
    {0},
};
