/* Implements flotilla_cluster_status, which merges the status reports of all nodes. Each node reports its own
 * problems. Problems that appear only when reports are compared, such as a broken link, are derived here. */
#include "client/api/client.h"
#include <stdarg.h>

enum {
    NODE_TIMEOUT_MS = 1000,
    /* Shorter timeout for a node that the first report lists as unreachable. Such a node is probably down. It
     * is still queried, because the node that sent the report may be the isolated one. */
    SUSPECT_TIMEOUT_MS = 200,
    /* How long to retry while the responding node has just started and has not loaded the metadata. */
    STARTING_MS = 1000,
    STARTING_RETRY_MS = 20,
    NODE_PROBLEMS_MAX = 32, /* Maximum number of problems taken from one node's report. */
    LINKS_LISTED_MAX = 4,
    MESSAGE_SIZE = 400,
    STATE_JOINING = 1, /* The values of NodeStatus.state. */
    STATE_LEAVING = 2,
};

struct report {
    uint32_t node_id;
    const Flotilla__ClusterStatusResponse *response;
};

/* The reason why a node sent no report. */
struct failure {
    uint32_t node_id;
    char text[MESSAGE_SIZE];
};

struct survey {
    struct flotilla_cluster_info *info; /* The result, whose arena owns all memory of the survey. */
    struct report *reports;             /* One report for each node that responded. */
    size_t report_count;
    struct failure *failures;
    size_t failure_count;
    struct flotilla_problem **problems;
    size_t problem_capacity;
};

static int status_request(struct flotilla_client *client, enum core_target target, uint32_t node_id,
                          uint64_t timeout_ns, void *result, Flotilla__ClusterStatusResponse **response,
                          char *error, size_t error_size)
{
    Flotilla__ClusterStatusRequest m = FLOTILLA__CLUSTER_STATUS_REQUEST__INIT;
    struct client_request request = {
        .call = {.target = target,
                 .node_id = node_id,
                 .type = FRAME_CLUSTER_STATUS,
                 .timeout_ns = timeout_ns},
        .message = &m.base,
    };

    return client_request_run(client, &request, client_result_arena(result),
                              &flotilla__cluster_status_response__descriptor, response, NULL, error,
                              error_size);
}

static void node_fill(struct flotilla_node_info *node, const Flotilla__NodeStatus *m)
{
    const Flotilla__NodeInfo *info = m->node;

    node->host = node->rack = node->software = "";
    if (info != NULL) {
        node->id = info->id;
        node->host = info->host;
        node->port = (uint16_t)info->port;
        node->http_port = (uint16_t)info->http_port;
        node->kafka_port = (uint16_t)info->kafka_port;
        node->rack = info->rack;
        node->alive = info->alive;
        node->draining = info->draining;
    }
    node->leads = m->leads;
    node->replicas = m->replicas;
    node->preferred = m->preferred;
    node->uptime_ms = m->uptime_ms;
    node->software = m->software;
    node->joining = m->state == STATE_JOINING;
    node->leaving = m->state == STATE_LEAVING;
    node->voter = !m->is_learner;
}

static int compare_nodes(const void *a, const void *b)
{
    uint32_t left = (*(const struct flotilla_node_info *const *)a)->id;
    uint32_t right = (*(const struct flotilla_node_info *const *)b)->id;

    return (left > right) - (left < right);
}

static const Flotilla__ClusterStatusResponse *report_of(const struct survey *s, uint32_t node_id)
{
    for (size_t i = 0; i < s->report_count; i++)
        if (s->reports[i].node_id == node_id)
            return s->reports[i].response;
    return NULL;
}

/* Returns the status of `node_id` as the reporting node sees it, or NULL if the report omits that node. */
static const Flotilla__NodeStatus *view_of(const Flotilla__ClusterStatusResponse *m, uint32_t node_id)
{
    for (size_t i = 0; m != NULL && i < m->n_nodes; i++)
        if (m->nodes[i]->node != NULL && m->nodes[i]->node->id == node_id)
            return m->nodes[i];
    return NULL;
}

static bool reaches(const Flotilla__ClusterStatusResponse *m, uint32_t node_id)
{
    const Flotilla__NodeStatus *view = view_of(m, node_id);
    return view != NULL && view->node->alive;
}

/* ---- collecting reports ---- */

static int query_any_node(struct flotilla_client *client, uint64_t deadline_ns, void *result,
                          Flotilla__ClusterStatusResponse **response, char *error, size_t error_size)
{
    uint64_t now = client_now_ns(), until = now + client_timeout_ns(STARTING_MS);
    int rc;

    while ((rc = status_request(client, CORE_ANY, 0, deadline_ns - now, result, response, error,
                                error_size)) == 0 &&
           (*response)->metadata_missing && (now = client_now_ns()) < until && now < deadline_ns)
        nanosleep(&(struct timespec){.tv_nsec = STARTING_RETRY_MS * 1000000}, NULL);
    return rc;
}

static void query_other_nodes(struct flotilla_client *client, struct survey *s,
                              const Flotilla__ClusterStatusResponse *first, uint64_t deadline_ns)
{
    s->reports = client_result_alloc(s->info, (first->n_nodes + 1) * sizeof(*s->reports));
    s->failures = client_result_alloc(s->info, (first->n_nodes + 1) * sizeof(*s->failures));
    s->reports[s->report_count++] = (struct report){first->answered_by, first};
    for (size_t i = 0; i < first->n_nodes; i++) {
        const Flotilla__NodeInfo *node = first->nodes[i]->node;
        Flotilla__ClusterStatusResponse *m = NULL;
        uint64_t now = client_now_ns();
        if (node == NULL || node->id == first->answered_by || now >= deadline_ns)
            continue;
        uint64_t limit = client_timeout_ns(node->alive ? NODE_TIMEOUT_MS : SUSPECT_TIMEOUT_MS);
        if (deadline_ns - now < limit)
            limit = deadline_ns - now;
        struct failure failure = {.node_id = node->id};
        if (status_request(client, CORE_NODE, node->id, limit, s->info, &m, failure.text, MESSAGE_SIZE) == 0)
            s->reports[s->report_count++] = (struct report){node->id, m};
        else
            s->failures[s->failure_count++] = failure;
    }
}

/* ---- cluster overview ---- */

static int rank(const Flotilla__ClusterStatusResponse *m)
{
    return m->metadata_missing ? 0 : m->controller_id == 0 ? 1 : 2;
}

/* Returns the report to use for the overview. It prefers a report from a node that knows the controller,
 * because that node is on the majority side of any network partition. */
static const Flotilla__ClusterStatusResponse *best_report(const struct survey *s)
{
    const Flotilla__ClusterStatusResponse *best = s->reports[0].response;
    for (size_t i = 1; i < s->report_count; i++)
        if (rank(s->reports[i].response) > rank(best))
            best = s->reports[i].response;
    return best;
}

static void fill_listeners(struct survey *s, struct flotilla_node_info *node, const Flotilla__NodeStatus *m)
{
    const struct flotilla_listener_info **listeners =
        client_result_alloc(s->info, (m->n_listeners + 1) * sizeof(*listeners));
    for (size_t i = 0; i < m->n_listeners; i++) {
        const Flotilla__ListenerInfo *from = m->listeners[i];
        struct flotilla_listener_info *to = client_result_alloc(s->info, sizeof(*to));
        *to = (struct flotilla_listener_info){from->name, from->protocol, from->security, from->host,
                                              (uint16_t)from->port};
        listeners[i] = to;
    }
    node->listeners = listeners;
    node->listener_count = m->n_listeners;
}

static void fill_feature_levels(struct survey *s, struct flotilla_node_info *node)
{
    for (size_t i = 0; i < s->report_count; i++) {
        const Flotilla__ClusterStatusResponse *m = s->reports[i].response;
        const Flotilla__NodeStatus *view = view_of(m, node->id);
        if (m->feature_level > s->info->feature_level)
            s->info->feature_level = m->feature_level;
        if (view != NULL && (s->reports[i].node_id == node->id || node->max_feature_level == 0))
            node->max_feature_level = view->max_feature_level;
    }
}

static void fill_overview(struct survey *s)
{
    const Flotilla__ClusterStatusResponse *m = best_report(s);
    struct flotilla_cluster_info *info = s->info;
    struct flotilla_node_info **nodes = client_result_alloc(info, (m->n_nodes + 1) * sizeof(*nodes));

    for (size_t i = 0; i < m->n_nodes; i++) {
        nodes[i] = client_result_alloc(info, sizeof(**nodes));
        node_fill(nodes[i], m->nodes[i]);
        const Flotilla__ClusterStatusResponse *own = report_of(s, nodes[i]->id);
        const Flotilla__NodeStatus *own_view = view_of(own, nodes[i]->id);
        fill_listeners(s, nodes[i], own_view != NULL ? own_view : m->nodes[i]);
        fill_feature_levels(s, nodes[i]);
        nodes[i]->answered = own != NULL;
        nodes[i]->uptime_ms = own_view != NULL ? own_view->uptime_ms : 0;
        info->under_replicated += own != NULL && nodes[i]->alive ? own->under_replicated : 0;
    }
    qsort(nodes, m->n_nodes, sizeof(*nodes), compare_nodes);
    info->cluster_id = m->cluster_id;
    info->controller_id = m->controller_id;
    info->topics = m->topics;
    info->partitions = m->partitions;
    info->leaderless = m->leaderless;
    info->moving = m->moving;
    info->metadata_missing = m->metadata_missing;
    info->nodes = (const struct flotilla_node_info *const *)nodes;
    info->node_count = m->n_nodes;
}

/* ---- problems ---- */

static void problem_add(struct survey *s, struct flotilla_problem problem)
{
    if (!problem.warning)
        s->info->healthy = false;
    if (s->info->problem_count == s->problem_capacity)
        return;
    struct flotilla_problem *copy = client_result_alloc(s->info, sizeof(*copy));
    *copy = problem;
    s->problems[s->info->problem_count++] = copy;
}

__attribute__((format(printf, 5, 6))) static void problem_derive(struct survey *s, uint32_t node_id,
                                                                 const char *code, const char *advice,
                                                                 const char *format, ...)
{
    char message[MESSAGE_SIZE];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(message, sizeof(message), format, arguments);
    va_end(arguments);
    char *copy = memcpy(client_result_alloc(s->info, strlen(message) + 1), message, strlen(message));
    problem_add(
        s, (struct flotilla_problem){.node_id = node_id, .code = code, .message = copy, .advice = advice});
}

/* Returns the error of the query to this node if it concerns a certificate, otherwise NULL. The error code
 * does not show that, because a query times out while the client still retries the handshake. */
static const char *certificate_failure(const struct survey *s, uint32_t node_id)
{
    for (size_t i = 0; i < s->failure_count; i++)
        if (s->failures[i].node_id == node_id && strstr(s->failures[i].text, "certificate") != NULL)
            return s->failures[i].text;
    return NULL;
}

static void check_unresponsive_node(struct survey *s, const struct flotilla_node_info *node)
{
    bool is_ipv6 = strchr(node->host, ':') != NULL;
    const char *failure = certificate_failure(s, node->id);
    if (node->alive && failure != NULL)
        problem_derive(s, node->id, "no_response",
                       "Compare the issuer, names and expiry of the certificates with the CAs that the node "
                       "and this client trust; `flotilla cert show FILE` prints them.",
                       "up, but TLS fails, so its state is unknown: %s", failure);
    else if (node->alive && node->port == 0 && node->listener_count > 0)
        problem_derive(s, node->id, "no_response",
                       "Pass the address of a listener that all nodes have with --bootstrap.",
                       "up, but has no listener with the name of the one in use, so its state is unknown");
    else if (node->alive && node->port == 0)
        problem_derive(s, node->id, "no_response",
                       "Query that node directly: pass its address with --bootstrap.",
                       "up, but its client address is not registered yet, so its state is unknown");
    else if (node->alive)
        problem_derive(
            s, node->id, "no_response",
            "If this persists, open the port to clients, or correct the node's advertise-host or listeners.",
            "up, but does not respond at %s%s%s:%u, so its state is unknown", is_ipv6 ? "[" : "", node->host,
            is_ipv6 ? "]" : "", node->port);
    else if (failure != NULL)
        problem_derive(s, node->id, "node_down",
                       "The node is running. Check the issuer and expiry of its certificate with `flotilla "
                       "cert show FILE`, and read its log.",
                       "unreachable for its peers, and TLS fails: %s", failure);
    else
        problem_derive(s, node->id, "node_down",
                       "Start the node, or repair the network to it. If it has exited, the end of its log "
                       "has the reason, such as a version that is too old.",
                       "down or unreachable");
}

/* Lists the first few links that are down, and counts the others. A joining node is still connecting. */
static void check_links(struct survey *s, const struct flotilla_node_info *node,
                        const Flotilla__ClusterStatusResponse *m)
{
    static const char advice[] =
        "Check the network and the peer port between the two, and that neither runs a "
        "version that is too old. This node's log has the reason.";
    size_t down = 0;
    for (size_t i = 0; i < s->info->node_count && !node->joining; i++) {
        const struct flotilla_node_info *peer = s->info->nodes[i];
        if ((peer->alive || peer->answered) && !peer->joining && !reaches(m, peer->id) &&
            ++down <= LINKS_LISTED_MAX)
            problem_derive(s, node->id, "link_down", advice, "cannot reach node %u", peer->id);
    }
    if (down > LINKS_LISTED_MAX)
        problem_derive(s, node->id, "link_down", advice, "cannot reach %zu nodes in all", down);
}

static void check_node(struct survey *s, const struct flotilla_node_info *node, bool has_majority)
{
    const Flotilla__ClusterStatusResponse *m = report_of(s, node->id);
    if (m == NULL) {
        check_unresponsive_node(s, node);
        return;
    }
    for (size_t i = 0; i < m->n_problems && i < NODE_PROBLEMS_MAX; i++) {
        const Flotilla__NodeProblem *p = m->problems[i];
        /* A missing majority is reported once for the cluster instead of once per node. */
        if (has_majority || strcmp(p->code, "no_majority") != 0)
            problem_add(s, (struct flotilla_problem){node->id, p->code, p->message, p->advice, p->warning});
    }
    check_links(s, node, m);
}

static bool has_listener(const struct flotilla_node_info *node, const struct flotilla_listener_info *wanted)
{
    for (size_t i = 0; i < node->listener_count; i++)
        if (strcmp(node->listeners[i]->name, wanted->name) == 0 &&
            strcmp(node->listeners[i]->protocol, wanted->protocol) == 0)
            return true;
    return false;
}

/* Reports a problem if this node lacks a listener that another node has. Only the first such listener is
 * reported. Only native and Kafka clients are redirected to leaders, so the other listeners may differ. */
static void check_listeners(struct survey *s, const struct flotilla_node_info *node)
{
    for (size_t i = 0; i < s->info->node_count && node->listener_count > 0; i++) {
        const struct flotilla_node_info *other = s->info->nodes[i];
        for (size_t k = 0; k < other->listener_count; k++) {
            const struct flotilla_listener_info *l = other->listeners[k];
            bool redirects = strcmp(l->protocol, "native") == 0 || strcmp(l->protocol, "kafka") == 0;
            if (!redirects || has_listener(node, l))
                continue;
            problem_derive(
                s, node->id, "listener_missing", "Give all nodes the same listener names and protocols.",
                "has no %s listener \"%s\", so clients of that listener on node %u cannot reach it",
                l->protocol, l->name, other->id);
            return;
        }
    }
}

static void check_feature_level(struct survey *s)
{
    const struct flotilla_cluster_info *info = s->info;
    size_t newer = 0;
    /* The advice below assumes that a rollback is still possible. */
    for (size_t i = 0; i < info->problem_count; i++)
        if (strcmp(info->problems[i]->code, "upgrade_incomplete") == 0)
            return;
    for (size_t i = 0; i < info->node_count; i++)
        newer += info->nodes[i]->max_feature_level > info->feature_level;
    if (newer == 0 || info->metadata_missing)
        return;
    char *message = client_result_alloc(s->info, MESSAGE_SIZE);
    snprintf(message, MESSAGE_SIZE,
             "the cluster runs at feature level %u, and %zu of %zu nodes support a higher one",
             info->feature_level, newer, info->node_count);
    problem_add(
        s,
        (struct flotilla_problem){
            .code = "upgrade_pending",
            .message = message,
            .advice = newer == info->node_count
                          ? "When you no longer need to roll back, run flotilla cluster upgrade."
                          : "Install the new version on the other nodes, then run flotilla cluster upgrade.",
            .warning = true});
}

static void check_retired_nodes(struct survey *s)
{
    const Flotilla__ClusterStatusResponse *m = best_report(s);
    if (m->without_majority > 0)
        problem_derive(s, 0, "majority_lost",
                       "Run flotilla cluster recover --lost with the ids of the removed nodes, to see which "
                       "records survive.",
                       "partitions that have lost their majority with removed nodes: %u",
                       m->without_majority);
    if (m->on_retired_nodes > 0)
        problem_derive(
            s, 0, "replica_missing",
            "If flotilla cluster moves shows no progress, add a node, or lower the replication factor with "
            "flotilla topic alter --replicas.",
            "partitions that lack the replica of a removed node: %u", m->on_retired_nodes);
}

static void find_problems(struct survey *s)
{
    struct flotilla_cluster_info *info = s->info;
    size_t voters = 0, alive = 0;
    for (size_t i = 0; i < info->node_count; i++) {
        voters += info->nodes[i]->voter != 0;
        alive += info->nodes[i]->voter && info->nodes[i]->alive;
    }
    /* A node whose metadata replica is closed lists no voters. */
    bool has_majority = voters == 0 || 2 * alive > voters;

    s->problem_capacity = (info->node_count + 1) * NODE_PROBLEMS_MAX;
    s->problems = client_result_alloc(info, s->problem_capacity * sizeof(*s->problems));
    info->problems = (const struct flotilla_problem *const *)s->problems;
    info->healthy = true;
    for (size_t i = 0; i < info->node_count; i++) {
        check_node(s, info->nodes[i], has_majority);
        check_listeners(s, info->nodes[i]);
    }
    if (!has_majority)
        problem_derive(s, 0, "no_majority",
                       "Bring more nodes back. No acknowledged record is lost by waiting.",
                       "no majority: only %zu of %zu %snodes are connected", alive, voters,
                       voters < info->node_count ? "voting " : "");
    if (info->leaderless > 0)
        problem_derive(s, 0, "leaderless",
                       "A partition needs a majority of its replicas: see flotilla topic describe.",
                       "partitions that accept no records because they have no leader: %u", info->leaderless);
    if (info->under_replicated > 0)
        problem_derive(s, 0, "under_replicated", "Stop no other node until they are in sync again.",
                       "partitions with a replica that is not in sync: %u", info->under_replicated);
    check_retired_nodes(s);
    check_feature_level(s);
}

int flotilla_cluster_status(struct flotilla_client *client, int timeout_ms,
                            const struct flotilla_cluster_info **out, char *error, size_t error_size)
{
    uint64_t deadline_ns = client_now_ns() + client_timeout_ns(timeout_ms);
    struct survey s = {.info = client_result_create(sizeof(*s.info))};
    Flotilla__ClusterStatusResponse *first = NULL;

    *out = NULL;
    if (s.info == NULL)
        return client_error(error, error_size, ERR_OUT_OF_MEMORY, "out of memory");
    int rc = query_any_node(client, deadline_ns, s.info, &first, error, error_size);
    if (rc != 0) {
        flotilla_result_free(s.info);
        return rc;
    }
    query_other_nodes(client, &s, first, deadline_ns);
    fill_overview(&s);
    find_problems(&s);
    *out = s.info;
    return 0;
}
