/* The actions that list queues. A page's token is its last name in hex, so any node can continue the list. */
#include "node/frontend/sqs/queues/queues.h"
#include "node/frontend/sqs/queues/translation.h"
#include "node/service/queues/definitions/notifications.h"
#include <sodium.h>
#include <string.h>

enum { PAGE_MAX = 1000 };

struct page {
    struct sqs_call *call;
    bool (*selects)(const struct sqs_call *call, const struct queue_meta *q);
    char after[QUEUE_NAME_MAX + 1];
    size_t limit;
    json_t *urls;
    const char *last;
    bool has_more;
};

static bool read_position(struct page *p, struct sqs_error *error)
{
    json_t *max_results = json_object_get(p->call->input, "MaxResults");
    const char *token = json_string_value(json_object_get(p->call->input, "NextToken"));
    json_int_t limit = max_results != NULL ? json_integer_value(max_results) : PAGE_MAX;
    if (limit < 1 || limit > PAGE_MAX)
        return sqs_error_set(error, "InvalidParameterValue", "MaxResults must be an integer from 1 to %d.",
                             PAGE_MAX);
    if (token != NULL && sodium_hex2bin((unsigned char *)p->after, QUEUE_NAME_MAX, token, strlen(token), NULL,
                                        NULL, NULL) != 0)
        return sqs_error_set(error, "InvalidParameterValue", "Invalid NextToken value.");
    p->limit = (size_t)limit;
    return true;
}

static void visit(void *data, const struct queue_meta *q)
{
    struct page *p = data;
    /* Other connections cannot use an exclusive queue, and that of an HTTP subscription belongs to SNS. */
    bool is_hidden = q->owner.session_id != 0 || q->settings.subscription_of != NULL;
    if (p->has_more || is_hidden || strcmp(q->name, p->after) <= 0 || !p->selects(p->call, q))
        return;
    p->has_more = json_array_size(p->urls) == p->limit;
    if (!p->has_more) {
        json_array_append_new(p->urls, sqs_queue_url(p->call, q->name));
        p->last = q->name;
    }
}

static void respond_with_page(struct page p, const char *member, bool omits_empty_list)
{
    struct sqs_error error;
    char token[2 * QUEUE_NAME_MAX + 1];
    if (!read_position(&p, &error)) {
        sqs_fail(p.call, &error);
        return;
    }
    p.urls = json_array();
    view_each_queue(p.call->session, VHOST_DEFAULT, visit, &p);
    json_t *output = json_pack("{s:o}", member, p.urls);
    if (omits_empty_list && json_array_size(p.urls) == 0)
        json_object_del(output, member);
    /* SQS returns a token only to a request that has MaxResults. */
    if (p.has_more && json_object_get(p.call->input, "MaxResults") != NULL) {
        sodium_bin2hex(token, sizeof(token), (const unsigned char *)p.last, strlen(p.last));
        json_object_set_new(output, "NextToken", json_string(token));
    }
    sqs_respond(p.call, output);
}

static bool has_prefix(const struct sqs_call *call, const struct queue_meta *q)
{
    json_t *prefix = json_object_get(call->input, "QueueNamePrefix");
    return prefix == NULL || strncmp(q->name, json_string_value(prefix), json_string_length(prefix)) == 0;
}

static void list_queues(struct sqs_call *call)
{
    respond_with_page((struct page){call, .selects = has_prefix}, "QueueUrls", true);
}

static bool is_source(const struct sqs_call *call, const struct queue_meta *q)
{
    char target[QUEUE_NAME_MAX + 1];
    return sqs_redrive_target(q, target) && strcmp(target, call->queue_name) == 0;
}

static void list_sources(struct sqs_call *call)
{
    respond_with_page((struct page){call, .selects = is_source}, "queueUrls", false);
}

static const struct sqs_parameter list_parameters[] = {{"QueueNamePrefix", JSON_STRING, false},
                                                       {"NextToken", JSON_STRING, false},
                                                       {"MaxResults", JSON_INTEGER, false},
                                                       {0}};
static const struct sqs_parameter source_parameters[] = {{"QueueUrl", JSON_STRING, true},
                                                         {"NextToken", JSON_STRING, false},
                                                         {"MaxResults", JSON_INTEGER, false},
                                                         {0}};

const struct sqs_action sqs_list_queues = {"ListQueues", list_parameters, .run = list_queues};
const struct sqs_action sqs_list_dead_letter_source_queues = {"ListDeadLetterSourceQueues", source_parameters,
                                                              ACL_DESCRIBE, .run = list_sources};
