/* The demo's welcome mails; see mails.h. */
#include "client/cli/demo/mails.h"

#include "client/cli/base/cli.h"
#include "client/cli/queues/redrive.h"
#include "proto/queue/death.h"
#include "proto/queue/message.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <string.h>

#define QUEUE       "email.welcome"
#define DEAD_QUEUE  QUEUE ".dead"
#define BAD_ADDRESS "bob@down.example"
#define MAIL_ERROR  "421 mail server is down"
#define ERROR_OF(m) (m)->result->error, sizeof((m)->result->error)

enum { BAD_MAIL = 2, BACKOFF_MIN_MS = 300, ADDRESS_SIZE = 32, TIMEOUT_MS = 20000, POLL_MS = 20 };

struct mails {
    struct flotilla_client *client;
    struct flotilla_receiver *receiver;
    struct demo_view *view;
    struct mail_result *result;
    bool is_server_down;
    bool is_delivered[DEMO_MAILS];
};

/* The steps below return 0, or a library error that is explained in the result. */

static size_t address_of(int64_t mail, char address[ADDRESS_SIZE])
{
    return (size_t)(mail == BAD_MAIL ? snprintf(address, ADDRESS_SIZE, BAD_ADDRESS)
                                     : snprintf(address, ADDRESS_SIZE, "user%" PRId64 "@example.com", mail));
}

static int create_queue(struct mails *m)
{
    char attempts[16], backoff[16];
    snprintf(attempts, sizeof(attempts), "%d", DEMO_MAIL_ATTEMPTS);
    snprintf(backoff, sizeof(backoff), "%dms", BACKOFF_MIN_MS);
    const char *const settings[] = {"max-attempts", attempts, "backoff-min", backoff, "jitter", "0"};
    struct flotilla_queue queue =
        FLOTILLA_QUEUE(.name = QUEUE, .settings = settings, .setting_count = CLI_COUNT(settings) / 2);
    return flotilla_queue_create(m->client, &queue, TIMEOUT_MS, NULL, ERROR_OF(m));
}

static int send_mails(struct mails *m)
{
    struct flotilla_sender *sender = NULL;
    char address[ADDRESS_SIZE], count[32];
    int status = flotilla_sender_create(&sender, m->client, NULL, NULL, NULL, ERROR_OF(m));
    for (int i = 0; status == 0 && i < DEMO_MAILS; i++) {
        struct flotilla_outgoing mail =
            FLOTILLA_OUTGOING(.body = address, .body_size = address_of(i, address));
        status = flotilla_send_async(sender, QUEUE, &mail, NULL, ERROR_OF(m));
    }
    if (status == 0)
        status = flotilla_sender_flush(sender, TIMEOUT_MS, ERROR_OF(m));
    flotilla_sender_destroy(sender);
    if (status != 0)
        return status;
    m->result->confirmed = DEMO_MAILS;
    demo_view_event(m->view, "queue " QUEUE ": %s welcome mails, with %d attempts each",
                    cli_count(count, sizeof(count), DEMO_MAILS), DEMO_MAIL_ATTEMPTS);
    return 0;
}

/* ---- the worker ---- */

/* Returns the number of the mail with this address, or -1. */
static int find_mail(const struct flotilla_message *message)
{
    char address[ADDRESS_SIZE];
    for (int i = 0; i < DEMO_MAILS; i++)
        if (address_of(i, address) == message->body_size &&
            memcmp(address, message->body, message->body_size) == 0)
            return i;
    return -1;
}

static void fail_attempt(struct mails *m, const struct flotilla_message *message)
{
    unsigned attempt = (unsigned)++m->result->failed_attempts;
    char next[32] = "no attempt is left";
    if (attempt < DEMO_MAIL_ATTEMPTS)
        snprintf(next, sizeof(next), "retry in %d ms", BACKOFF_MIN_MS << (attempt - 1));
    demo_view_event(m->view, "%s" BAD_ADDRESS ": attempt %u fails%s; %s", cli_colour(stdout, CLI_RED),
                    attempt, cli_colour(stdout, CLI_PLAIN), next);
    flotilla_retry(message, FLOTILLA_QUEUE_DEFAULT, MAIL_ERROR, NULL, 0);
}

static void deliver(struct mails *m, const struct flotilla_message *message, int mail)
{
    flotilla_ack(message, NULL, 0);
    if (m->is_delivered[mail]) {
        m->result->duplicated++;
        return;
    }
    m->is_delivered[mail] = true;
    m->result->delivered++;
    if (mail == BAD_MAIL)
        demo_view_event(m->view, BAD_ADDRESS ": delivered");
    else if (m->result->delivered == DEMO_MAILS - 1)
        demo_view_event(m->view, "the other %d mails are delivered without waiting for it", DEMO_MAILS - 1);
}

/* Processes messages until `delivered` mails are delivered and the bad address has used its attempts. */
static int work(struct mails *m, uint64_t delivered)
{
    while (m->result->delivered < delivered || m->result->failed_attempts < DEMO_MAIL_ATTEMPTS) {
        const struct flotilla_message *message = NULL;
        int status = flotilla_receive(m->receiver, TIMEOUT_MS, &message, ERROR_OF(m));
        if (status != 0)
            return status;
        int mail = find_mail(message);
        if (mail < 0) {
            snprintf(ERROR_OF(m), "the queue delivered a message that was not sent");
            return FLOTILLA_ERR_INVALID_ARGUMENT;
        }
        if (mail == BAD_MAIL && m->is_server_down)
            fail_attempt(m, message);
        else
            deliver(m, message, mail);
    }
    return flotilla_receiver_flush(m->receiver, TIMEOUT_MS, ERROR_OF(m));
}

/* ---- the dead letter ---- */

/* Waits until the queue is empty and has `dead_letters` dead letters, and records the messages that remain.
 */
static int await_dead_letters(struct mails *m, int64_t dead_letters)
{
    for (uint64_t deadline_ns = cli_now_ns() + TIMEOUT_MS * NS_PER_MS; cli_now_ns() < deadline_ns;
         cli_sleep_ms(POLL_MS)) {
        const struct flotilla_queue_info *q = NULL;
        int status = flotilla_queue_describe(m->client, QUEUE, TIMEOUT_MS, &q, ERROR_OF(m));
        if (status != 0)
            return status;
        const struct flotilla_queue_stats *s = q->stats;
        bool is_reached = false;
        if (s != NULL && q->dead_letters >= 0) {
            m->result->left = s->ready + s->in_flight + s->delayed + s->moving + (uint64_t)q->dead_letters;
            is_reached = q->dead_letters == dead_letters && m->result->left == (uint64_t)dead_letters;
        }
        flotilla_result_free(q);
        if (is_reached)
            return 0;
    }
    snprintf(ERROR_OF(m), QUEUE " did not become empty with %" PRId64 " dead letters", dead_letters);
    return FLOTILLA_ERR_TIMED_OUT;
}

static void copy_header(const struct flotilla_message *message, const char *name, char *out, size_t size)
{
    const struct flotilla_header *header = flotilla_message_header(message, name);
    if (header != NULL && header->value != NULL)
        snprintf(out, size, "%.*s", (int)header->value_size, (const char *)header->value);
}

static void show_dead_letter(void *data, const struct flotilla_message *letter)
{
    struct mails *m = data;
    struct mail_result *r = m->result;
    r->dead_letters++;
    copy_header(letter, HEADER_DEAD_REASON, r->dead_reason, sizeof(r->dead_reason));
    copy_header(letter, HEADER_DEAD_ERROR, r->dead_error, sizeof(r->dead_error));
    demo_view_event(m->view, "dead letter in " DEAD_QUEUE ": %.*s", (int)letter->body_size,
                    (const char *)letter->body);
    demo_view_event(m->view, "  reason %s, error \"%s\"", r->dead_reason, r->dead_error);
}

/* Shows the dead letters, and redrives them. */
static int redrive(struct mails *m)
{
    struct cli_session s = {.target.timeout_ms = TIMEOUT_MS, .client = m->client};
    const struct selection all = {.queue = DEAD_QUEUE};
    json_t *letters, *task = NULL;
    int status = scan_browse(&s, &all, 0, &letters);
    if (status == 0) {
        scan_each(letters, DEAD_QUEUE, show_dead_letter, m);
        m->is_server_down = false;
        demo_view_event(m->view, "the mail server is back; the dead letter is redriven");
        status = redrive_start(&s, &all, 0, &task);
    }
    if (status == 0)
        status = redrive_follow(&s, DEAD_QUEUE, &task);
    m->result->redriven = (uint64_t)json_integer_value(cli_member(task, "moved"));
    if (status != 0)
        snprintf(ERROR_OF(m), "%s", error_describe(&s.error));
    json_decref(letters);
    json_decref(task);
    return status;
}

void demo_mails_run(struct flotilla_client *client, struct demo_view *view, struct mail_result *result)
{
    struct mails m = {.client = client, .view = view, .result = result, .is_server_down = true};
    *result = (struct mail_result){0};
    bool ok = create_queue(&m) == 0 && send_mails(&m) == 0 &&
              flotilla_receiver_create(&m.receiver, client, QUEUE, NULL, TIMEOUT_MS, ERROR_OF(&m)) == 0 &&
              work(&m, DEMO_MAILS - 1) == 0 && await_dead_letters(&m, 1) == 0 && redrive(&m) == 0 &&
              work(&m, DEMO_MAILS) == 0 && await_dead_letters(&m, 0) == 0;
    if (ok)
        result->error[0] = 0;
    flotilla_receiver_destroy(m.receiver);
}

bool demo_mails_are_correct(const struct mail_result *r)
{
    return r->error[0] == 0 && r->delivered == DEMO_MAILS && r->duplicated == 0 &&
           r->failed_attempts == DEMO_MAIL_ATTEMPTS && r->dead_letters == 1 && r->redriven == 1 &&
           r->left == 0 && strcmp(r->dead_reason, "delivery_limit") == 0 &&
           strcmp(r->dead_error, MAIL_ERROR) == 0;
}
