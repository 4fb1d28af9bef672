#include "tests/unit/frontend/sqs/sns/fixture.h"

struct local_nodes cluster;
struct sqs_client c = {.cluster = &cluster};
struct client native;
const char *topic;
char subscription[400];

void assert_has(const char *text, const char *part)
{
    if (strstr(text, part) == NULL)
        fail_msg("%s is missing in: %s", part, text);
}

void next_node(void)
{
    sqs_client_close(&c);
    c.index = (c.index + 1) % cluster.count;
}

void create_queue(const char *name, const char *attributes)
{
    OK(sqs_client_call(&c, "CreateQueue", "{'QueueName':'%s','Attributes':{%s}}", name, attributes));
}

void create_sns_topic(const char *name, const char *more)
{
    topic = name;
    OK(FORM("Action=CreateTopic&Name=%s%s", name, more));
}

void subscribe(const char *queue, const char *more)
{
    OK(CALL("Subscribe", "&Protocol=sqs&Endpoint=" QUEUE_ARN "%s%s", queue, more));
    snprintf(subscription, sizeof subscription, "%s", sqs_client_element(&c, "SubscriptionArn"));
}

const char *drain(const char *queue)
{
    static char bodies[4096];
    OK(sqs_client_call(
        &c, "ReceiveMessage",
        "{'QueueUrl':'%s','MaxNumberOfMessages':10,'VisibilityTimeout':3600,'WaitTimeSeconds':2,"
        "'MessageAttributeNames':['All']}",
        queue));
    json_t *messages = json_object_get(c.output, "Messages");
    bodies[0] = '\0';
    for (size_t i = 0; i < json_array_size(messages); i++)
        snprintf(bodies + strlen(bodies), sizeof bodies - strlen(bodies), "%.1500s;",
                 json_string_value(json_object_get(json_array_get(messages, i), "Body")));
    return bodies;
}

json_t *received(size_t index, const char *member)
{
    return json_object_get(json_array_get(json_object_get(c.output, "Messages"), index), member);
}

unsigned notifications(const char *result)
{
    char name[96];
    double sum = 0;
    snprintf(name, sizeof name, "flotilla_sns_notifications_total{result=\"%s\"}", result);
    for (unsigned i = 0; i < cluster.count; i++)
        sum += local_nodes_metric(&cluster, i, name);
    return (unsigned)sum;
}

bool never(void *data)
{
    (void)data;
    return false;
}

static void allow_host(struct node_config *config)
{
    strcpy(config->webhook_hosts, "hooks.test");
}

int set_up(void **)
{
    local_nodes_open_simulated(&cluster, 1, LOCAL_NODES_MAX, allow_host);
    local_nodes_connect(&cluster, 0, &native);
    return 0;
}

int tear_down(void **)
{
    sqs_client_close(&c);
    client_close(&native);
    local_nodes_close(&cluster);
    return 0;
}
