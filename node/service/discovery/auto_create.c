/* Creates missing topics, or checks for them at the controller; see auto_create.h. */
#include "node/config/config.h"
#include "node/service/discovery/auto_create.h"
#include "node/service/metadata_view.h"
#include "node/session/authorize.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <string.h>

enum {
    /* After this timeout the client gets ERR_LEADER_NOT_AVAILABLE and retries. */
    CREATE_TIMEOUT_MS = 5000,
    CHECK_TIMEOUT_MS = 1000,
};

struct missing_topic {
    struct list node;
    struct admin_req admin;
    int status;
    const char *reason; /* For `status`, in the arena; or NULL. */
    int denial; /* Set if the topic would have been created, but the session lacks the right. */
    char name[];
};

void auto_create_init(struct auto_create_req *req, const struct session *session, struct arena *arena,
                      bool client_allows_creation)
{
    struct service *service = session->service;
    bool is_enabled = defaults_for_creation(metadata_defaults(view_metadata(service)), DEFAULT_AUTO_CREATE,
                                            service->config->auto_create_topics) != 0;
    *req = (struct auto_create_req){.data = req->data,
                                    .service = service,
                                    .session = session,
                                    .arena = arena,
                                    .client_allows_creation = client_allows_creation,
                                    .may_create = client_allows_creation && is_enabled};
    list_init(&req->topics);
}

/* Returns true if a missing topic should be sent to the controller. The controller itself needs no existence
 * check, because its metadata has every topic. */
static bool should_ask_controller(const struct auto_create_req *req, const char *name)
{
    const struct service *s = req->service;
    return view_is_current(s) && (req->may_create || admin_must_create_events_topic(s, name) ||
                                  view_controller(s) != s->config->node_id);
}

static const struct missing_topic *find_topic(const struct auto_create_req *req, const char *name,
                                              size_t size)
{
    for (const struct list *node = req->topics.next; node != &req->topics; node = node->next) {
        const struct missing_topic *topic = container_of(node, const struct missing_topic, node);
        if (strlen(topic->name) == size && memcmp(topic->name, name, size) == 0)
            return topic;
    }
    return NULL;
}

void auto_create_add(struct auto_create_req *req, const char *name, size_t size)
{
    char text[TOPIC_NAME_MAX + 1];
    if (req->count == AUTO_CREATE_TOPICS_MAX || size == 0 || size > TOPIC_NAME_MAX)
        return;
    memcpy(text, name, size);
    text[size] = '\0';
    if (strlen(text) != size || metadata_topic(view_metadata(req->service), text) != NULL ||
        topic_name_check(text) != 0 || !should_ask_controller(req, text) ||
        find_topic(req, name, size) != NULL)
        return;
    if (!authorize_permits(req->session, ACL_DESCRIBE, ACL_TOPIC, text))
        return;

    struct missing_topic *topic = arena_alloc(req->arena, sizeof(*topic) + size + 1);
    if (topic == NULL)
        return;
    memset(topic, 0, sizeof(*topic));
    memcpy(topic->name, text, size + 1);
    list_push(&req->topics, &topic->node);
    req->count++;
}

/* Kafka's Metadata response has no field for the reason. */
static void log_rejection(struct service *s, const struct missing_topic *topic)
{
    char quoted[512];
    LOG_LIMITED(&s->sessions.quota_log, env_now_ms(s->env), "", s->logger, LOG_WARN,
                "cannot create a topic automatically", "topic=%s reason=%s", topic->name,
                logger_quote(quoted, sizeof quoted, topic->admin.error->message));
}

static void on_topic_done(struct admin_req *admin, int status)
{
    struct auto_create_req *req = admin->data;
    struct missing_topic *topic = container_of(admin, struct missing_topic, admin);
    topic->status = status;
    if (status != 0)
        topic->reason = arena_strndup(req->arena, admin->error->message, strlen(admin->error->message));
    if (req->may_create && topic->denial == 0 &&
        (status == ERR_INVALID_PARTITIONS || status == ERR_INVALID_REPLICATION || status == ERR_TOO_LARGE))
        log_rejection(req->service, topic);
    if (--req->pending == 0)
        async_complete(&req->async, 0);
}

static void create_topic(struct auto_create_req *req, struct missing_topic *topic)
{
    const struct defaults *defaults = metadata_defaults(view_metadata(req->service));
    const struct topic_config_entry size = {.name = "max.message.bytes", .value = req->max_message_bytes};
    bool sets_size = size.value != NULL && settings_get(&defaults->settings, "message.max.bytes") == NULL;
    const struct topic_spec spec = {.name = topic->name,
                                    .partitions = req->partitions,
                                    .config = &size,
                                    .config_count = sets_size ? 1 : 0};
    topic->admin.timeout_ms = CREATE_TIMEOUT_MS;
    admin_create_topic(req->session, &topic->admin, &spec, on_topic_done);
}

static void start_topic(struct auto_create_req *req, struct missing_topic *topic)
{
    topic->admin.data = req;
    if (admin_must_create_events_topic(req->service, topic->name)) {
        topic->admin.timeout_ms = CREATE_TIMEOUT_MS;
        admin_create_events_topic(req->session, &topic->admin, on_topic_done);
        return;
    }
    if (req->may_create && authorize_permits(req->session, ACL_CREATE, ACL_TOPIC, topic->name)) {
        create_topic(req, topic);
        return;
    }
    /* Clients give up after a denial, so it is reported only if the controller does not have the topic. */
    if (req->may_create)
        topic->denial = authorize(req->session, ACL_CREATE, ACL_TOPIC, topic->name);
    topic->admin.timeout_ms = CHECK_TIMEOUT_MS;
    admin_probe_topic(req->session, &topic->admin, topic->name, on_topic_done);
}

static void deliver(struct async *a)
{
    struct auto_create_req *req = container_of(a, struct auto_create_req, async);
    req->cb(req);
}

bool auto_create_start(struct auto_create_req *req, void (*cb)(struct auto_create_req *req))
{
    static const struct async_type type = {.deliver = deliver};
    if (req->count == 0)
        return false;
    async_begin(&req->async, &type, req->service->env);
    req->cb = cb;
    req->pending = req->count;
    LIST_FOR_EACH (node, &req->topics)
        start_topic(req, LIST_ITEM(node, struct missing_topic, node));
    async_submitted(&req->async);
    return true;
}

int auto_create_error(const struct auto_create_req *req, const char *name, size_t size)
{
    const struct missing_topic *topic = find_topic(req, name, size);
    if (topic == NULL)
        return 0;
    if (topic->status == ERR_TOPIC_EXISTS || admin_must_create_events_topic(req->service, topic->name))
        return ERR_LEADER_NOT_AVAILABLE;
    if (!req->may_create)
        return 0;
    if (topic->denial != 0 && topic->status != ERR_TIMED_OUT && topic->status != ERR_LEADER_NOT_AVAILABLE)
        return topic->denial;
    return topic->status == 0 || topic->status == ERR_TIMED_OUT ? ERR_LEADER_NOT_AVAILABLE : topic->status;
}

const char *auto_create_reason(const struct auto_create_req *req, const char *name, int error)
{
    const struct missing_topic *topic = find_topic(req, name, strlen(name));
    if (error == ERR_UNKNOWN_TOPIC && req->client_allows_creation && !req->may_create)
        return "it does not exist, and the node's auto-create-topics is off; use `flotilla topic create`";
    if (topic != NULL && topic->denial == error)
        return "it does not exist, and this user lacks the right to create it";
    return topic != NULL && topic->status == error ? topic->reason : NULL;
}

bool auto_create_awaits_metadata(const struct auto_create_req *req)
{
    for (const struct list *node = req->topics.next; node != &req->topics; node = node->next) {
        const struct missing_topic *topic = container_of(node, const struct missing_topic, node);
        if (topic->status == ERR_TOPIC_EXISTS &&
            metadata_topic(view_metadata(req->service), topic->name) == NULL)
            return true;
    }
    return false;
}
