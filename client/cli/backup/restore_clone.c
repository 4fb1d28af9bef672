#include "client/cli/backup/restore_clone.h"
#include "client/cli/queues/display.h"
#include "client/cli/util/progress.h"
#include "proto/queue/settings.h"
#include <string.h>

enum {
    POLL_MS = 200,
    /* How long the nodes may be unreachable, or respond with another job because they are behind. */
    PATIENCE_MS = 30000,
};

static bool is_in(const json_t *job, const char *state)
{
    return strcmp(cli_member_text(job, "state"), state) == 0;
}

bool restore_clone_is_running(const json_t *job)
{
    return is_in(job, "running");
}

json_t *restore_clone_find(struct cli_session *s)
{
    json_t *job;
    return cli_call(s, "getClone", json_object(), &job) == 0 ? job : NULL;
}

static const char *kind_of(const json_t *job)
{
    return cli_member(job, "queue") != NULL ? "queue" : "topic";
}

static const char *describe_download(char *out, size_t size, const json_t *job)
{
    char done[DISPLAY_TEXT_SIZE], total[DISPLAY_TEXT_SIZE];
    snprintf(out, size, "%s of %s",
             cli_bytes(done, sizeof(done), (uint64_t)cli_member_integer(job, "done_bytes")),
             cli_bytes(total, sizeof(total), (uint64_t)cli_member_integer(job, "total_bytes")));
    return out;
}

/* Prints the command that gives the clone the omitted settings. */
static void print_omitted(const json_t *job, const char *kind)
{
    bool is_queue = strcmp(kind, "queue") == 0;
    json_t *settings = cli_member(job, is_queue ? "omitted_queue_settings" : "omitted_topic_settings"),
           *value;
    const char *name;
    if (json_object_size(settings) == 0)
        return;
    printf("these settings were left out, so that the %s loses and sends nothing; to set them:\n  flotilla "
           "%s alter ",
           kind, kind);
    cli_print_shell_word(cli_member_text(job, kind));
    if (is_queue && strcmp(cli_member_text(job, "vhost"), VHOST_DEFAULT) != 0) {
        printf(" --vhost ");
        cli_print_shell_word(cli_member_text(job, "vhost"));
    }
    json_object_foreach (settings, name, value) {
        const struct queue_setting_key *key = is_queue ? queue_setting_find(name) : NULL;
        if (key != NULL && (key->is_fixed || strcmp(name, "deliver-subject") == 0))
            continue;
        json_t *word = json_sprintf("%s%s=%s", is_queue ? "--" : "", name, json_string_value(value));
        printf("%s", is_queue ? " " : " --config ");
        cli_print_shell_word(json_string_value(word));
        json_decref(word);
    }
    printf("\n%s", cli_member(settings, "auto-delete") != NULL
                       ? "auto-delete was left out too, and cannot be set later\n"
                       : "");
}

/* An attached original takes back only its own dead letters. */
static void print_move(const json_t *job)
{
    const bool is_attached = cli_member(job, "topic") != NULL;
    printf("%s:\n  flotilla queue move ", is_attached ? "to move its messages to a queue with its own storage"
                                                      : "to put its messages back, once the original exists");
    cli_print_shell_word(cli_member_text(job, "queue"));
    printf(" ");
    cli_print_shell_word(is_attached ? "TARGET" : cli_member_text(job, "source"));
    if (strcmp(cli_member_text(job, "vhost"), VHOST_DEFAULT) != 0) {
        printf(" --vhost ");
        cli_print_shell_word(cli_member_text(job, "vhost"));
    }
    printf("\n");
}

static void print_outcome(const json_t *job)
{
    char restore_point[DISPLAY_TEXT_SIZE];
    cli_line(stdout, "restored %s %s of the restore point %s as %s", kind_of(job),
             cli_member_text(job, "source"),
             display_exact_time(restore_point, cli_member_integer(job, "restore_point_ms")),
             cli_member_text(job, kind_of(job)));
    if (cli_member(job, "queue") != NULL && cli_member(job, "topic") != NULL)
        printf("it is attached to a clone of its topic, which has the same name\n");
    print_omitted(job, "topic");
    print_omitted(job, "queue");
    if (cli_member(job, "queue") != NULL)
        print_move(job);
}

void restore_clone_print_status(const json_t *job)
{
    char text[3 * DISPLAY_TEXT_SIZE];
    if (is_in(job, "done")) {
        print_outcome(job);
        return;
    }
    display_field("Copy", "%s %s as %s: %s", kind_of(job), cli_member_text(job, "source"),
                  cli_member_text(job, kind_of(job)), cli_member_text(job, "state"));
    display_field("Restore point", "%s",
                  display_exact_time(text, cli_member_integer(job, "restore_point_ms")));
    if (restore_clone_is_running(job))
        display_field("Downloaded", "%s, on all nodes together", describe_download(text, sizeof(text), job));
    if (cli_member_text(job, "obstacle")[0] != '\0')
        display_field("Problem", "%s", cli_member_text(job, "obstacle"));
}

/* Replaces `*job` until it has ended, or no node has described it for a long time. */
static void await(struct cli_session *s, json_t **job)
{
    struct cli_progress progress = {0};
    struct cli_obstacle obstacle = {0};
    char text[3 * DISPLAY_TEXT_SIZE];
    uint64_t contact_ns = cli_now_ns();
    while (restore_clone_is_running(*job) && (cli_now_ns() - contact_ns) / 1000000 < PATIENCE_MS) {
        cli_sleep_ms(POLL_MS);
        json_t *next = restore_clone_find(s);
        if (!json_equal(cli_member(next, "id"), cli_member(*job, "id"))) {
            json_decref(next);
            continue;
        }
        json_decref(*job);
        *job = next;
        contact_ns = cli_now_ns();
        cli_obstacle_note(&obstacle, &progress,
                          restore_clone_is_running(next) ? cli_member_text(next, "obstacle") : "");
        if (cli_progress_is_due(&progress))
            cli_progress_print(&progress, "restoring: %s", describe_download(text, sizeof(text), next));
    }
    cli_progress_end(&progress);
}

int restore_clone_follow(const struct cli_command *self, struct cli_session *s, int error, json_t *job)
{
    if (error == 0) {
        cli_hint("the restore continues if you interrupt this command");
        await(s, &job);
    }
    int rc = cli_end(self, s, error);
    if (rc == CLI_OK && s->target.json)
        cli_print_json(json_incref(job));
    else if (rc == CLI_OK && is_in(job, "done"))
        print_outcome(job);
    if (rc == CLI_OK && !is_in(job, "done"))
        cli_error(self, "%s",
                  is_in(job, "failed") ? cli_member_text(job, "obstacle")
                  : is_in(job, "canceled")
                      ? "the restore has been canceled"
                      : "the cluster does not respond; `flotilla restore status` shows the outcome");
    if (rc == CLI_OK && !is_in(job, "done"))
        rc = CLI_FAILED;
    json_decref(job);
    return rc;
}
