/* Handles CREATE_TOPIC, DELETE_TOPIC, DELETE_RECORDS, ALTER_TOPIC, and CLUSTER_SETTINGS, which changes the
 * defaults of topics. */
#include "node/frontend/native/dispatch.h"
#include "node/service/admin/admin.h"
#include "proto/error.h"
#include "proto/schema/client_records.pb-c.h"

static struct admin_req *create_call(struct request *r, uint32_t timeout_ms)
{
    struct admin_req *req = request_state(r, sizeof(*req));
    req->data = r;
    req->timeout_ms = timeout_ms;
    return req;
}

/* Returns the entries to set, followed by those to reset; NULL if the arena is full. */
static struct topic_config_entry *decode_config(struct request *r, Flotilla__ConfigEntry **set,
                                                size_t set_count, char **reset, size_t reset_count)
{
    struct topic_config_entry *entries = request_array(r, set_count + reset_count, sizeof(*entries));
    if (entries == NULL)
        return NULL;
    for (size_t i = 0; i < set_count; i++)
        entries[i] = (struct topic_config_entry){.name = set[i]->name, .value = set[i]->value};
    for (size_t i = 0; i < reset_count; i++)
        entries[set_count + i] = (struct topic_config_entry){.name = reset[i]};
    return entries;
}

/* Returns NULL if the arena is full. */
static struct replica_list *decode_assignment(struct request *r, const Flotilla__CreateTopicRequest *m)
{
    struct replica_list *lists = request_array(r, m->n_assignment, sizeof(*lists));
    for (size_t i = 0; lists != NULL && i < m->n_assignment; i++)
        lists[i] = (struct replica_list){m->assignment[i]->replicas, m->assignment[i]->n_replicas};
    return lists;
}

static void on_created(struct admin_req *req, int error)
{
    Flotilla__Status status = status_make(error, req->message);
    Flotilla__CreateTopicResponse response = FLOTILLA__CREATE_TOPIC_RESPONSE__INIT;
    response.status = &status;
    response.id.data = req->topic_id;
    response.id.len = error == 0 || error == ERR_TIMED_OUT ? TOPIC_ID_SIZE : 0;
    response.partitions = req->partitions;
    response.replicas = req->replicas;
    request_respond(req->data, &response.base);
}

void native_create_topic(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__CreateTopicRequest *m = (const Flotilla__CreateTopicRequest *)message;
    const struct topic_spec spec = {.name = m->name,
                                    .partitions = m->partitions,
                                    .replicas = m->n_assignment == 0 ? m->replicas : 0,
                                    .assignment = decode_assignment(r, m),
                                    .assignment_count = m->n_assignment,
                                    .config = decode_config(r, m->config, m->n_config, NULL, 0),
                                    .config_count = m->n_config};
    if (spec.config == NULL || spec.assignment == NULL)
        request_fail(r, ERR_TOO_LARGE, NULL);
    else
        admin_create_topic(request_session(r), create_call(r, m->timeout_ms), &spec, on_created);
}

static void on_done(struct admin_req *req, int status)
{
    request_fail(req->data, status, req->message);
}

void native_delete_topic(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__DeleteTopicRequest *m = (const Flotilla__DeleteTopicRequest *)message;
    admin_delete_topic(request_session(r), create_call(r, m->timeout_ms), m->name, on_done);
}

struct deletion_call {
    struct admin_req req;
    struct record_deletion deletion;
};

static const char *explain_deletion(int error)
{
    switch (error) {
    case ERR_UNSUPPORTED:
        return "the topic's cleanup.policy is compact; set it to compact,delete first";
    case ERR_INVALID_TOPIC:
        return "the records of an internal topic cannot be deleted";
    case ERR_OFFSET_OUT_OF_RANGE:
        return "the offset is negative or beyond the end of the partition";
    default:
        return NULL;
    }
}

static void on_records_deleted(struct admin_req *req, int error)
{
    const struct record_deletion *deletion = &((struct deletion_call *)req)->deletion;
    if (deletion->status != 0) {
        request_fail(req->data, deletion->status, explain_deletion(deletion->status));
        return;
    }
    Flotilla__Status status = status_make(error, req->message);
    Flotilla__Records__DeleteResponse response = FLOTILLA__RECORDS__DELETE_RESPONSE__INIT;
    response.status = &status;
    response.log_start_offset = error == 0 ? deletion->start_offset : -1;
    request_respond(req->data, &response.base);
}

void native_delete_records(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__Records__DeleteRequest *m = (const Flotilla__Records__DeleteRequest *)message;
    struct deletion_call *call = request_state(r, sizeof(*call));
    call->req.data = r;
    call->req.timeout_ms = m->timeout_ms;
    call->deletion = (struct record_deletion){.partition = (int32_t)m->partition, .offset = m->offset};
    admin_delete_records(request_session(r), &call->req, m->topic, &call->deletion, 1, on_records_deleted);
}

void native_alter_topic(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__AlterTopicRequest *m = (const Flotilla__AlterTopicRequest *)message;
    const struct topic_spec spec = {.name = m->name,
                                    .partitions = m->partitions,
                                    .config = decode_config(r, m->config, m->n_config, m->reset, m->n_reset),
                                    .config_count = m->n_config + m->n_reset};
    if (spec.config == NULL)
        request_fail(r, ERR_TOO_LARGE, NULL);
    else
        admin_alter_topic(request_session(r), create_call(r, m->timeout_ms), &spec, on_done);
}

void native_cluster_settings(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__ClusterSettingsRequest *m = (const Flotilla__ClusterSettingsRequest *)message;
    size_t count = m->n_config + m->n_reset;
    const struct topic_config_entry *config = decode_config(r, m->config, m->n_config, m->reset, m->n_reset);
    if (count == 0)
        native_describe_defaults(r);
    else if (config == NULL)
        request_fail(r, ERR_TOO_LARGE, NULL);
    else
        admin_alter_defaults(request_session(r), create_call(r, m->timeout_ms), config, count, false,
                             on_done);
}
