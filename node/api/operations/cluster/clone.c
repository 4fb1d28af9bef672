/* The operations that restore one topic or queue into the running cluster. */
#include "node/api/operations/queues.h"
#include "node/api/values.h"
#include "node/service/backup/clone.h"
#include "node/service/metadata_view.h"
#include "proto/node_id.h"
#include <inttypes.h>
#include <stdio.h>

static const struct field start_fields[] = {
    STRING_IN("url", OPTIONAL, 1, 1023, "The archive. The default is the cluster's own."),
    STRING_IN("topic", OPTIONAL, 1, TOPIC_NAME_MAX, "The archived topic. Excludes queue."),
    STRING_IN("queue", OPTIONAL, 1, QUEUE_NAME_MAX,
              "The archived queue. If it is attached, its topic is copied too."),
    VHOST_PARAMETER,
    STRING_IN("name", REQUIRED, 1, QUEUE_NAME_MAX, "The name of the clone."),
    INTEGER_IN("at_ms", OPTIONAL, 0, INT64_MAX, "Selects the newest restore point at or before this time."),
    {0},
};

static const struct field clone_fields[] = {
    STRING("id", REQUIRED, "Identifies the job."),
    STRING("state", REQUIRED, "running, done, failed or canceled. The clone exists only once it is done."),
    STRING("source", REQUIRED, "The name in the archive."),
    STRING("topic", OPTIONAL, "The name of the new topic, if there is one."),
    STRING("queue", OPTIONAL, "The name of the new queue, if there is one."),
    STRING("vhost", OPTIONAL, "The virtual host of that queue."),
    INTEGER("restore_point_ms", REQUIRED, "The time of the restore point that is restored."),
    INTEGER("done_bytes", REQUIRED, "The bytes that the nodes have downloaded."),
    INTEGER("total_bytes", REQUIRED, "The size of all replicas."),
    STRING("obstacle", REQUIRED, "What delays or has stopped the job; may be empty."),
    MAP("omitted_topic_settings", REQUIRED, "The settings of the original that the new topic lacks."),
    MAP("omitted_queue_settings", REQUIRED, "The same for the new queue. A secret appears as three dots."),
    NAMED("Clone"),
};

static json_t *describe_obstacle(const struct service *s, const Flotilla__CloneJob *job)
{
    char text[1024];
    for (size_t i = 0; job->state == CLONE_RUNNING && i < job->n_nodes; i++) {
        const Flotilla__CloneNode *n = job->nodes[i];
        bool is_down = !view_node_is_alive(s, n->node_id);
        if (n->is_done || (!is_down && n->obstacle[0] == '\0'))
            continue;
        snprintf(text, sizeof text, "node %" PRIu32 ": %s", host_of_node(n->node_id),
                 is_down ? "it is down; start it, or cancel the restore and start it again" : n->obstacle);
        return value_of_text(text);
    }
    return value_of_text(job->failure);
}

static json_t *describe_job(const struct service *s, const Flotilla__CloneJob *job)
{
    static const char *const states[] = {"", "running", "done", "failed", "canceled"};
    json_t *topic = json_object(), *queue = json_object();
    uint64_t done_bytes = 0;
    char id[20];
    for (size_t i = 0; i < job->n_omitted_topic_settings; i++)
        json_object_set_new(topic, job->omitted_topic_settings[i]->name,
                            value_of_text(job->omitted_topic_settings[i]->value));
    for (size_t i = 0; i < job->n_omitted_queue_settings; i++)
        json_object_set_new(queue, job->omitted_queue_settings[i]->name,
                            value_of_text(job->omitted_queue_settings[i]->value));
    for (size_t i = 0; i < job->n_nodes; i++)
        done_bytes += job->nodes[i]->done_bytes;
    snprintf(id, sizeof id, "%016" PRIx64, job->id);
    return json_pack("{ss ss so so* so* so* sI sI sI so so so}", "id", id, "state", states[job->state],
                     "source", value_of_text(job->source), "topic",
                     job->topic->name[0] != '\0' ? value_of_text(job->topic->name) : NULL, "queue",
                     job->queue != NULL ? value_of_text(job->queue->name) : NULL, "vhost",
                     job->queue != NULL ? value_of_text(job->queue->vhost) : NULL, "restore_point_ms",
                     (json_int_t)job->restore_point_ms, "done_bytes", (json_int_t)done_bytes, "total_bytes",
                     (json_int_t)(job->replica_bytes * job->topic->partitions[0]->n_replicas), "obstacle",
                     describe_obstacle(s, job), "omitted_topic_settings", topic, "omitted_queue_settings",
                     queue);
}

static void get_clone(struct api_call *call)
{
    const Flotilla__CloneJob *job;
    int status = admin_describe_clone(call->session, &job);
    if (status != 0)
        api_fail(call, status, status == ERR_NOT_FOUND ? "no topic or queue has been restored" : NULL);
    else
        api_respond(call, describe_job(call->service, job));
}

static void on_changed(struct clone_req *req, int status)
{
    if (status != 0)
        api_fail_from(req->data, status, req->error);
    else
        get_clone(req->data);
}

static struct clone_req *create_request(struct api_call *call)
{
    struct clone_req *req = api_allocate(call, sizeof *req);
    req->data = call;
    req->timeout_ms = call->timeout_ms;
    return req;
}

static void start_clone(struct api_call *call)
{
    const char *topic = api_string(call, "topic", NULL), *queue = api_string(call, "queue", NULL);
    if ((topic == NULL) == (queue == NULL) || (topic != NULL && api_string(call, "vhost", NULL) != NULL)) {
        api_fail(call, ERR_INVALID_ARGUMENT, "name either a topic, or a queue and optionally its vhost");
        return;
    }
    struct clone_req *req = create_request(call);
    req->url = api_string(call, "url", "");
    req->vhost = queue != NULL ? api_vhost(call) : NULL;
    req->source = queue != NULL ? queue : topic;
    req->name = api_string(call, "name", "");
    req->at_ms = api_integer(call, "at_ms", INT64_MAX);
    api_cancel_with(call, &req->async);
    admin_start_clone(call->session, req, on_changed);
}

static void cancel_clone(struct api_call *call)
{
    admin_abort_clone(call->session, create_request(call), on_changed);
}

const struct api_operation clone_operations[] = {
    {"startClone", "POST", "/v1/cluster/clone", "Start to restore one topic or queue under a new name",
     "alter on the cluster", .body = start_fields, .result = clone_fields, .status = 202, .run = start_clone},
    {"getClone", "GET", "/v1/cluster/clone", "Describe the most recent restore of a topic or queue",
     "monitor on the cluster", .result = clone_fields, .run = get_clone},
    {"cancelClone", "DELETE", "/v1/cluster/clone", "Cancel that restore, and delete what it has downloaded",
     "alter on the cluster", .result = clone_fields, .run = cancel_clone},
    {0},
};
