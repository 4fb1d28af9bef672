/* The commands `flotilla queue work` and `flotilla reply`, which run a command for each message. Each of the
 * --concurrency workers is a thread that receives a message, runs the job, and settles the message. */
#include "client/cli/base/cli.h"
#include "client/cli/queues/display.h"
#include "client/cli/queues/job.h"
#include "client/cli/util/interrupt.h"

#include "proto/util/thread.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/wait.h>
#include <sysexits.h>

enum {
    EXIT_REJECT = EX_DATAERR, /* 65 */
    CONCURRENCY_MAX = 256,    /* Each worker needs up to three file descriptors. */
    EXTENSIONS_PER_LEASE = 3,
    WATCH_INTERVAL_MS = 20,
};

struct work {
    const struct cli_command *command;
    struct cli_session session;
    int64_t concurrency, count, lease_ms, time_limit_ms;
    const char *filter; /* May be NULL. */
    struct flotilla_receiver *receiver;
    struct flotilla_sender *sender; /* Only for `flotilla reply`. */

    atomic_int running;
    atomic_int status; /* The first error that stopped the workers. It is explained in the session. */
    _Atomic uint64_t acknowledged, failed, rejected;
};

/* The processing of one message. */
struct attempt {
    struct work *work;
    struct job job;
    uint64_t started_ns, extended_ns;
    bool is_over_time;
};

static void fail(struct work *w, int status, const char *error)
{
    if (atomic_compare_exchange_strong(&w->status, &(int){0}, status))
        (void)error_set(&w->session.error, status, "%s", error);
    flotilla_receiver_stop(w->receiver);
}

/* ---- one message ---- */

static bool may_continue(void *data)
{
    struct attempt *a = data;
    const struct flotilla_message *message = a->job.message;
    uint64_t now_ns = cli_now_ns();
    if (message->lease_ms > 0 &&
        now_ns - a->extended_ns >= (uint64_t)message->lease_ms * NS_PER_MS / EXTENSIONS_PER_LEASE) {
        flotilla_extend(message, FLOTILLA_QUEUE_DEFAULT, NULL, 0); /* Settling reports a lost lease. */
        a->extended_ns = now_ns;
    }
    int64_t limit_ms = a->work->time_limit_ms;
    a->is_over_time = limit_ms > 0 && (now_ns - a->started_ns) / NS_PER_MS >= (uint64_t)limit_ms;
    return !a->is_over_time && interrupt_count() < 2;
}

static void warn_about_lost_lease(const struct work *w, const char *id)
{
    cli_error(w->command,
              "the lease on message %s ended before its command did, so it may be delivered again", id);
}

static void acknowledge(struct work *w, const struct flotilla_message *message)
{
    char id[DISPLAY_TEXT_SIZE];
    display_id(id, message);
    if (flotilla_ack(message, NULL, 0) == 0)
        w->acknowledged++;
    else
        warn_about_lost_lease(w, id);
}

/* Retries or rejects the message. Its error text is `details` if there are any, and otherwise `cause`. */
static void settle_failure(struct work *w, const struct flotilla_message *message, bool rejects,
                           const char *cause, const char *details)
{
    char id[DISPLAY_TEXT_SIZE];
    cli_error(w->command, "message %s %s on delivery %" PRIu32 ": %s", display_id(id, message),
              rejects ? "was rejected" : "failed", message->deliveries, cause);
    const char *text = details[0] != 0 ? details : cause;
    if ((rejects ? flotilla_reject(message, text, NULL, 0)
                 : flotilla_retry(message, FLOTILLA_QUEUE_DEFAULT, text, NULL, 0)) != 0)
        warn_about_lost_lease(w, id);
    else if (rejects)
        w->rejected++;
    else
        w->failed++;
}

static void settle_failed_job(const struct attempt *a)
{
    int status = a->job.wait_status;
    char cause[128], limit[DISPLAY_TEXT_SIZE];
    if (WIFEXITED(status))
        snprintf(cause, sizeof(cause), "exit status %d", WEXITSTATUS(status));
    else if (a->is_over_time)
        snprintf(cause, sizeof(cause), "killed at the time limit of %s",
                 display_age(limit, a->work->time_limit_ms));
    else
        snprintf(cause, sizeof(cause), "ended by signal %d", WTERMSIG(status));
    settle_failure(a->work, a->job.message, WIFEXITED(status) && WEXITSTATUS(status) == EXIT_REJECT, cause,
                   a->is_over_time ? "" : a->job.error_tail);
}

static void respond(struct work *w, const struct flotilla_message *request, const struct bytes *output)
{
    struct error error;
    struct flotilla_outgoing reply = FLOTILLA_OUTGOING(.body = output->data, .body_size = output->size);
    if (output->size > MESSAGE_BODY_MAX)
        settle_failure(w, request, true, "the reply exceeds 16 MiB", "");
    else if (flotilla_reply(w->sender, request, &reply, LIBRARY_ERROR(&error)) != 0)
        settle_failure(w, request, false, error.message, "");
    else
        acknowledge(w, request);
}

static void process(struct work *w, const struct flotilla_message *message)
{
    if (w->sender != NULL && flotilla_message_header(message, HEADER_REPLY_TO) == NULL) {
        settle_failure(w, message, true, "it is not a request, because it has no reply-to header", "");
        return;
    }
    struct bytes output = {0};
    struct attempt a = {.work = w, .started_ns = cli_now_ns()};
    a.extended_ns = a.started_ns;
    a.job = (struct job){.argv = w->session.rest + 1,
                         .message = message,
                         .output = w->sender != NULL ? &output : NULL,
                         .may_continue = may_continue,
                         .data = &a};
    int error = job_run(&a.job);
    if (error != 0) {
        /* The message is not at fault, so it must not lose an attempt. */
        struct error failure;
        (void)error_set(&failure, FLOTILLA_ERR_INVALID_ARGUMENT, "cannot run %s: %s", a.job.argv[0],
                        strerror(error));
        fail(w, failure.code, failure.message);
        flotilla_release(message, NULL, 0);
    } else if (a.job.wait_status != 0) {
        settle_failed_job(&a);
    } else if (w->sender != NULL) {
        respond(w, message, &output);
    } else {
        acknowledge(w, message);
    }
    bytes_close(&output);
}

/* ---- the workers ---- */

static void *run_worker(void *data)
{
    struct work *w = data;
    struct error error;
    const struct flotilla_message *message;
    int status;
    while ((status = flotilla_receive(w->receiver, -1, &message, LIBRARY_ERROR(&error))) == 0)
        process(w, message);
    if (status != FLOTILLA_ERR_CLOSED)
        fail(w, status, error.message);
    w->running--;
    return NULL;
}

static void run_workers(struct work *w)
{
    pthread_t threads[CONCURRENCY_MAX];
    int started = 0;
    for (; started < w->concurrency; started++) {
        w->running++;
        if (thread_start(&threads[started], run_worker, w) != 0) {
            w->running--;
            fail(w, FLOTILLA_ERR_OUT_OF_MEMORY, "cannot start a thread for each worker; lower --concurrency");
            break;
        }
    }
    while (w->running > 0 && interrupt_count() == 0)
        cli_sleep_ms(WATCH_INTERVAL_MS);
    flotilla_receiver_stop(w->receiver);
    while (started > 0)
        pthread_join(threads[--started], NULL);
}

static void report(const struct work *w)
{
    if (w->session.target.json)
        cli_print_json(json_pack("{s:o, s:I, s:I, s:I}", "queue", cli_json_text(w->session.rest[0]),
                                 "acknowledged", (json_int_t)w->acknowledged, "failed", (json_int_t)w->failed,
                                 "rejected", (json_int_t)w->rejected));
    else
        fprintf(stderr, "%" PRIu64 " acknowledged, %" PRIu64 " failed, %" PRIu64 " rejected\n",
                (uint64_t)w->acknowledged, (uint64_t)w->failed, (uint64_t)w->rejected);
}

/* Returns 0, or a library error that is explained in the session. */
static int serve(struct work *w)
{
    struct cli_session *s = &w->session;
    int status = 0;
    if (strcmp(w->command->name, "reply") == 0)
        status = flotilla_sender_create(&w->sender, s->client, NULL, NULL, NULL, CLI_ERROR(*s));
    if (status == 0)
        status = session_create_receiver(s, w->concurrency, w->count, w->lease_ms, w->filter, &w->receiver);
    if (status == 0) {
        signal(SIGCHLD, SIG_DFL); /* If it is inherited as ignored, the exit statuses are discarded. */
        interrupt_catch("the running commands", INTERRUPT_RESTARTS_IO);
        cli_hint("waiting for messages; press Ctrl-C to finish");
        run_workers(w);
        status = session_close_receiver(s, w->receiver, w->status);
        report(w);
    }
    flotilla_sender_destroy(w->sender);
    return status;
}

/* Works like session_open_for_messages. Leases end with their connection, and the running commands would then
 * be repeated, so the client waits for a stalled node longer than its default of one second. */
static int connect_patiently(const struct cli_command *self, struct cli_session *s)
{
    struct flotilla_options *options = flotilla_options_create();
    s->client =
        cli_set(self, options, "request.timeout.ms", "5000") ? cli_connect(self, &s->target, options) : NULL;
    flotilla_options_destroy(options);
    return s->client != NULL ? CLI_OK : CLI_USAGE;
}

static int run(const struct cli_command *self, int argc, char **argv)
{
    struct work w = {.command = self, .session = CLI_SESSION, .concurrency = 1};
    struct cli_session *s = &w.session;
    struct cli_option options[] = {
        {"concurrency", 'j', CLI_NUMBER, &w.concurrency, "N", "run up to N commands at a time", 1,
         CONCURRENCY_MAX},
        {"count", 'n', CLI_NUMBER, &w.count, "N", "stop after N deliveries", 1, 2000000000},
        {"filter", 0, CLI_CONDITION, &w.filter, "SELECTOR",
         "take only the matching messages, and leave the others in the queue", 0, 0},
        {"time-limit", 0, CLI_DURATION, &w.time_limit_ms, "TIME",
         "kill a command after this long, and retry its message", 1, INT64_MAX},
        {"lease", 0, CLI_DURATION, &w.lease_ms, "TIME",
         "the lease, which is extended while a command runs (default: the queue's)", 500, 43200000},
        QUEUE_TARGET_OPTIONS(s->target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s->rest, 2, &s->rest_count, argc);
    if (status == CLI_OK)
        status = connect_patiently(self, s);
    if (status == CLI_OK)
        status = cli_end(self, s, serve(&w));
    if (status != CLI_OK)
        return status;

    return interrupt_count() > 1 ? CLI_INTERRUPTED : CLI_OK;
}

#define EXIT_STATUS_HELP                                                                                     \
    "  # Exit status 0 acknowledges, 65 rejects, and any other retries, with stderr as the error text.\n"    \
    "  # The body is on stdin. FLOTILLA_MESSAGE_* and FLOTILLA_HEADER_* hold the other fields.\n"

const struct cli_command work_commands[] = {
    {
        .name = "queue work",
        .arguments = "QUEUE -- COMMAND [ARGUMENT...]",
        .summary = "Run a command for each message, and settle by its exit status",
        .examples = EXIT_STATUS_HELP
        "  flotilla queue work emails --concurrency 8 -- ./send-mail.sh\n"
        "  flotilla queue work jobs --count 1 -- sh -c 'echo \"$FLOTILLA_MESSAGE_KEY: $(cat)\"'",
        .run = run,
    },
    {
        .name = "reply",
        .arguments = "QUEUE -- COMMAND [ARGUMENT...]",
        .summary = "Run a command for each request, and reply with its output",
        .examples = EXIT_STATUS_HELP "  flotilla reply uppercase -- tr a-z A-Z",
        .run = run,
    },
    {0},
};
