/* The actions that list topics and subscriptions. A page's token is the position of its last item in hex, so
 * any node can continue the list. */
#include "node/frontend/sqs/sns/sns.h"
#include <sodium.h>
#include <stdio.h>
#include <string.h>

/* A position is the topic's name, and for a subscription a space and the queue's name. The space sorts before
 * the characters of a topic's name. */
enum { PAGE_SIZE = 100, POSITION_SIZE = 2 * QUEUE_NAME_MAX + 2 };

struct page {
    struct sqs_call *call;
    char after[POSITION_SIZE], last[POSITION_SIZE];
    json_t *items;
    bool has_more;
};

static bool page_includes(struct page *p, const char *topic, const char *queue)
{
    char position[POSITION_SIZE];
    if (p->has_more)
        return false;
    snprintf(position, sizeof position, "%s %s", topic, queue);
    if (strcmp(position, p->after) <= 0 || (p->has_more = json_array_size(p->items) == PAGE_SIZE))
        return false;
    strcpy(p->last, position);
    return true;
}

static void add_topic(void *data, const struct exchange_meta *e)
{
    struct page *p = data;
    if (e->type == EXCHANGE_NOTIFICATION && page_includes(p, e->name, ""))
        json_array_append_new(p->items, json_pack("{so}", "TopicArn", sns_topic_arn(p->call, e->name)));
}

static void add_subscription(void *data, const struct subscription *s)
{
    struct page *p = data;
    if (!page_includes(p, s->topic, s->queue))
        return;
    json_t *item = sns_describe_subscription(p->call, s);
    if (s->is_pending)
        json_object_set_new(item, "SubscriptionArn", json_string("PendingConfirmation"));
    json_array_append_new(p->items, item);
}

static void add_subscriptions(void *data, const struct exchange_meta *e)
{
    struct page *p = data;
    if (!p->has_more && strncmp(e->name, p->after, strcspn(p->after, " ")) >= 0)
        view_each_subscription(p->call->session, e, add_subscription, p);
}

/* Calls `add` for `topic`, or for all exchanges if that is NULL. */
static void respond_with_page(struct sqs_call *call, const char *member, const struct exchange_meta *topic,
                              void (*add)(void *page, const struct exchange_meta *e))
{
    struct page p = {.call = call};
    char next[2 * POSITION_SIZE];
    const char *token = sns_text(call, "NextToken");
    if (token != NULL && sodium_hex2bin((unsigned char *)p.after, sizeof p.after - 1, token, strlen(token),
                                        NULL, NULL, NULL) != 0) {
        sns_invalid(&((struct sns_state *)call->state)->error, "NextToken");
        sns_end(call, NULL);
        return;
    }
    p.items = json_array();
    if (topic != NULL)
        add(&p, topic);
    else
        view_each_exchange(call->session, VHOST_DEFAULT, add, &p);
    sodium_bin2hex(next, sizeof next, (const unsigned char *)p.last, strlen(p.last));
    sns_end(call, json_pack("{so ss*}", member, p.items, "NextToken", p.has_more ? next : NULL));
}

static void list_topics(struct sqs_call *call)
{
    respond_with_page(call, "Topics", NULL, add_topic);
}

static void list_subscriptions(struct sqs_call *call)
{
    respond_with_page(call, "Subscriptions", NULL, add_subscriptions);
}

static void on_topic_found(struct definition_req *req, int status)
{
    const struct exchange_meta *topic = sns_found_topic(req, status);
    if (topic != NULL)
        respond_with_page(req->data, "Subscriptions", topic, add_subscriptions);
}

static void list_subscriptions_by_topic(struct sqs_call *call)
{
    sns_find_topic(call, "TopicArn", ACL_DESCRIBE, on_topic_found);
}

static const struct sqs_parameter all_parameters[] = {{"NextToken", JSON_STRING, false}, {0}};
static const struct sqs_parameter topic_parameters[] = {
    {"TopicArn", JSON_STRING, true}, {"NextToken", JSON_STRING, false}, {0}};

#define ACTION(name, parameters, function)                                                                   \
    {                                                                                                        \
        name, parameters, 0, sizeof(struct sns_state), .run = function                                       \
    }
const struct sqs_action sns_list_topics = ACTION("ListTopics", all_parameters, list_topics);
const struct sqs_action sns_list_subscriptions =
    ACTION("ListSubscriptions", all_parameters, list_subscriptions);
const struct sqs_action sns_list_subscriptions_by_topic =
    ACTION("ListSubscriptionsByTopic", topic_parameters, list_subscriptions_by_topic);
