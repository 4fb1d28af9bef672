#include "node/frontend/http/endpoints.h"
#include "node/base/memory.h"
#include "node/service/metadata_view.h"
#include <stdlib.h>
#include <string.h>

static void add_text(struct http_answer *answer, const char *text)
{
    bytes_append(&answer->body, text, strlen(text));
}

/* Alive: the loop runs, or this would not be called. */
static bool answer_live(struct endpoints *e, struct http_answer *answer)
{
    (void)e;
    add_text(answer, "ok\n");
    return true;
}

/* The first line is the verdict; each further line is one more problem. */
static bool answer_ready(struct endpoints *e, struct http_answer *answer)
{
    struct problem_list list = {.count = 0};
    unsigned next = 0;
    const char *reason = e->stopping ? "the node is stopping" : NULL;
    if (e->service == NULL)
        reason = "the cluster's metadata is not open yet";
    else
        view_problems(e->service, &list);
    if (list.count > 0 && list.items[0].severity == SEVERITY_NOT_READY)
        reason = list.items[next++].message;
    if (reason != NULL) {
        answer->status = 503;
        add_text(answer, "not ready: ");
    }
    add_text(answer, reason != NULL ? reason : "ready");
    for (; next < list.count; next++) {
        add_text(answer, "\n");
        add_text(answer, list.items[next].message);
    }
    add_text(answer, "\n");
    return true;
}

static bool answer_metrics(struct endpoints *e, struct http_answer *answer)
{
    struct metrics_printer *printer = answer->state;
    if (printer == NULL) {
        printer = answer->state = memory_alloc(sizeof(*printer));
        metrics_print_start(e->metrics, printer);
        answer->content_type = "text/plain; version=0.0.4; charset=utf-8";
    }
    bool more = metrics_print_some(printer, &answer->body);
    if (more && answer->body.size <= answer->room)
        return false;
    metrics_print_stop(printer);
    free(printer);
    if (more) {
        answer->status = 503;
        bytes_close(&answer->body);
        add_text(answer, "answers that others have not read yet leave no room for this one\n");
    }
    return true;
}

static const struct {
    const char *path;
    bool (*answer)(struct endpoints *e, struct http_answer *answer);
} paths[] = {{"/livez", answer_live}, {"/readyz", answer_ready}, {"/metrics", answer_metrics}};

bool endpoints_answer(void *data, const char *path, struct http_answer *answer)
{
    for (size_t i = 0; i < sizeof(paths) / sizeof(paths[0]); i++) {
        if (strcmp(paths[i].path, path) == 0)
            return paths[i].answer(data, answer);
    }
    answer->status = 404;
    add_text(answer, "not found; this port serves /livez, /readyz and /metrics\n");
    return true;
}
