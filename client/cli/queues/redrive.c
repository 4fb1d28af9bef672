#include "client/cli/queues/redrive.h"

#include "client/cli/util/interrupt.h"
#include "client/cli/util/progress.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <openssl/rand.h>
#include <string.h>

enum { POLL_MIN_MS = 10, POLL_MAX_MS = 250, STALL_MS = 5000 };

int redrive_start(struct cli_session *s, const struct selection *selection, int64_t rate, json_t **task)
{
    uint64_t id;
    *task = NULL;
    if (RAND_bytes((unsigned char *)&id, sizeof(id)) != 1) {
        return error_set(&s->error, FLOTILLA_ERR_UNSUPPORTED, "the system provides no random numbers");
    }
    json_t *arguments = selection_arguments(s, selection);
    json_object_set_new(arguments, "id", json_sprintf("%" PRIx64, id));
    if (rate > 0)
        json_object_set_new(arguments, "rate", json_integer(rate));
    return cli_call(s, "startRedrive", arguments, task);
}

int redrive_call(struct cli_session *s, const char *operation, const char *queue, const char *id,
                 json_t **task)
{
    return cli_call(s, operation, session_arguments(s, NULL, json_pack("{ss ss}", "queue", queue, "id", id)),
                    task);
}

bool redrive_is_active(const json_t *task)
{
    const char *state = cli_member_text(task, "state");
    return strcmp(state, "running") == 0 || strcmp(state, "canceling") == 0;
}

static void print_progress(struct cli_progress *progress, const json_t *task)
{
    char moved[32], total[32];
    if (cli_member(task, "total") == NULL)
        cli_progress_print(progress, "counting the messages");
    else if (cli_member(task, "moved") != NULL)
        cli_progress_print(progress, "moved %s of %s",
                           cli_count(moved, sizeof(moved), (uint64_t)cli_member_integer(task, "moved")),
                           cli_count(total, sizeof(total), (uint64_t)cli_member_integer(task, "total")));
}

static const char *reason_of_stall(const json_t *task)
{
    if (cli_member(task, "moved") == NULL)
        return "the queue's leader does not respond";
    return cli_member_integer(task, "moving") > 0 ? "the target has no leader, or no free capacity" : "";
}

int redrive_follow(struct cli_session *s, const char *queue, json_t **task)
{
    struct cli_progress progress = {0};
    struct cli_obstacle obstacle = {0};
    uint64_t changed_ns = cli_now_ns();
    int status = 0;
    for (unsigned poll_ms = POLL_MIN_MS; redrive_is_active(*task) && interrupt_count() == 0;) {
        json_t *newer;
        cli_sleep_ms(poll_ms);
        poll_ms += poll_ms < POLL_MAX_MS ? POLL_MIN_MS : 0;
        if ((status = redrive_call(s, "getRedrive", queue, cli_member_text(*task, "id"), &newer)) != 0)
            break;
        changed_ns = json_equal(*task, newer) ? changed_ns : cli_now_ns();
        json_decref(*task);
        *task = newer;
        cli_obstacle_note(&obstacle, &progress,
                          cli_now_ns() - changed_ns > STALL_MS * NS_PER_MS ? reason_of_stall(newer) : "");
        if (cli_progress_is_due(&progress))
            print_progress(&progress, newer);
    }
    cli_progress_end(&progress);
    return status;
}
