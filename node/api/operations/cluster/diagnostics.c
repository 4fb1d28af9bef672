/* The operations that return one node's settings, recent log and metrics. */
#include "node/api/gather.h"
#include "node/api/operations.h"
#include "node/api/values.h"
#include "node/base/recent_log.h"
#include "node/config/settings.h"
#include "node/monitor/metrics/scrape.h"
#include "node/service/siblings.h"
#include "node/session/authorize.h"
#include "proto/node_id.h"
#include "proto/security/redact.h"
#include <stdlib.h>
#include <string.h>

/* Returns true if this host must serve the call. Otherwise the call has failed or was forwarded. */
static bool admit(struct api_call *call, enum acl_operation right)
{
    int denial = authorize(call->session, right, ACL_CLUSTER, ACL_CLUSTER_NAME);
    if (denial != 0)
        api_fail(call, denial, NULL);
    return denial == 0 && !forward_to_named_host(call, right);
}

/* Frees `text`. */
static json_t *redacted_value(char *text)
{
    char *redacted = redact_urls(text);
    json_t *value = value_of_text(redacted);
    free(redacted);
    free(text);
    return value;
}

/* ---- settings ---- */

static void get_settings(struct api_call *call)
{
    const struct node_config *config = call->service->config;
    if (!admit(call, ACL_DESCRIBE_CONFIGS))
        return;
    if (core_of_node(config->node_id) != 0) { /* Only core 0 has the host's id, directory and ports. */
        api_forward(call, host_of_node(config->node_id));
        return;
    }
    struct settings_table *table = api_allocate(call, sizeof(*table));
    json_t *settings = json_object();
    settings_table_init(table, config->protocols);
    for (const struct setting *s = table->items; s < table->items + table->count; s++)
        json_object_set_new(settings, s->name, redacted_value(setting_format(s, config)));
    api_respond(call, json_pack("{so}", "settings", settings));
}

/* ---- the log ---- */

struct host_log {
    unsigned pending, count;
    struct core_log {
        struct api_call *call;
        uint32_t core;
        const char *rest; /* The lines that are not merged yet, or NULL if the core has not responded. */
    } cores[HOST_CORES_MAX];
};

static void read_core_log(struct api_call *call)
{
    if (admit(call, ACL_DESCRIBE))
        api_respond(call,
                    json_pack("{so}", "text", redacted_value(logger_copy_recent(call->service->logger))));
}

/* Returns the core with the oldest line, or NULL at the end. A line begins with its time. */
static struct core_log *find_oldest(struct host_log *log)
{
    struct core_log *oldest = NULL;
    for (struct core_log *c = log->cores; c < log->cores + log->count; c++)
        if (c->rest != NULL && c->rest[0] != '\0' && (oldest == NULL || strcmp(c->rest, oldest->rest) < 0))
            oldest = c;
    return oldest;
}

static void respond_with_log(struct api_call *call, struct host_log *log)
{
    json_t *lines = json_array(), *missing = json_array();
    for (struct core_log *c; (c = find_oldest(log)) != NULL;) {
        size_t size = strcspn(c->rest, "\n");
        json_array_append_new(lines, json_stringn_nocheck(c->rest, size));
        c->rest += size + (c->rest[size] == '\n');
    }
    for (unsigned i = 0; i < log->count; i++)
        if (log->cores[i].rest == NULL)
            json_array_append_new(missing, json_integer(log->cores[i].core));
    api_respond(call, json_pack("{so so}", "lines", lines, "missing_cores", missing));
}

static void on_core_log(void *data, unsigned status, json_t *body)
{
    struct core_log *c = data;
    struct host_log *log = c->call->state;
    if (status < 400)
        c->rest = json_string_value(api_keep(c->call, json_incref(json_object_get(body, "text"))));
    if (--log->pending == 0)
        respond_with_log(c->call, log);
}

static void collect_log(void *data)
{
    struct api_call *call = data;
    struct host_log *log = call->state = api_allocate(call, sizeof(*log));
    uint32_t self = call->service->config->node_id;
    uint64_t cores = siblings_cores(call->service) | UINT64_C(1) << core_of_node(self);
    for (uint32_t core = 0; core < HOST_CORES_MAX; core++) {
        if ((cores >> core & 1) == 0)
            continue;
        log->cores[log->count] = (struct core_log){call, core, NULL};
        log->pending++;
        api_run_on(call, node_id_of(host_of_node(self), core), diagnostic_core_operations,
                   json_incref(call->arguments), on_core_log, &log->cores[log->count++]);
    }
}

static void get_log(struct api_call *call)
{
    if (admit(call, ACL_DESCRIBE) && read_memory_acquire(&call->memory, call->session, collect_log, call))
        collect_log(call);
}

/* ---- metrics ---- */

static void on_scraped(void *data, int status, const void *page, size_t size)
{
    struct api_call *call = data;
    if (status != 0 || size == 0)
        api_fail(call, status != 0 ? status : ERR_NOT_READY, NULL);
    else
        api_respond(
            call, json_pack("{so}", "text", value_of_text(memcpy(api_allocate(call, size + 1), page, size))));
}

static void collect_metrics(void *data)
{
    struct api_call *call = data;
    if (call->monitoring->scrapes == NULL)
        api_fail(call, ERR_SHUTTING_DOWN, NULL);
    else
        scrape_host(call->monitoring->scrapes, on_scraped, call);
}

static void get_metrics(struct api_call *call)
{
    if (admit(call, ACL_MONITOR) && read_memory_acquire(&call->memory, call->session, collect_metrics, call))
        collect_metrics(call);
}

static const struct field node_parameter[] = {INTEGER_IN("node", REQUIRED, 1, INT32_MAX, "The node's id."),
                                              {0}};
static const struct field settings_result[] = {
    MAP("settings", REQUIRED,
        "All settings at its start. One that is not set is empty, and URLs are shortened."),
    {0},
};
static const struct field log_result[] = {
    STRING("lines", REQUIRED | LIST,
           "The last 128 KiB of each core, at all levels and oldest first. URLs are shortened, and the field "
           "detail is empty."),
    INTEGER("missing_cores", REQUIRED | LIST, "The cores that did not respond."),
    {0},
};
static const struct field metrics_result[] = {STRING("text", REQUIRED, "The node's page /metrics."), {0}};

const struct api_operation diagnostic_core_operations[] = {
    {"readCoreLog", .parameters = node_parameter, .status = 200,
     .relay_timeout_ms = SIBLINGS_COMMAND_TIMEOUT_MS, .gate = API_GATE_NONE, .run = read_core_log},
    {0},
};

const struct api_operation diagnostic_operations[] = {
    {"getNodeSettings", "GET", "/v1/nodes/{node}/settings", "Read a node's settings",
     "describe-configs on the cluster", node_parameter, .result = settings_result, .gate = API_GATE_NONE,
     .run = get_settings},
    {"getNodeLog", "GET", "/v1/nodes/{node}/log", "Read a node's recent log", "describe on the cluster",
     node_parameter, .result = log_result, .gate = API_GATE_NONE, .run = get_log},
    {"getNodeMetrics", "GET", "/v1/nodes/{node}/metrics", "Read a node's metrics", "monitor on the cluster",
     node_parameter, .result = metrics_result, .gate = API_GATE_NONE, .run = get_metrics},
    {0},
};
