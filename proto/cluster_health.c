/* Merges the nodes' status reports; see cluster_health.h. */
#include "proto/cluster_health.h"
#include "proto/util/utf8.h"
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

enum {
    NODE_PROBLEMS_MAX = 32, /* Maximum number of problems taken from one node's report. */
    LINKS_LISTED_MAX = 4,
    IDS_TEXT_SIZE = 1024, /* Holds the ids of all nodes. */
    STATE_JOINING = 1,    /* The values of NodeStatus.state. */
    STATE_LEAVING = 2,
};

struct survey {
    const struct health_report *reports;
    size_t report_count;
    bool is_from_peers;
    const Flotilla__ClusterStatusResponse *overview; /* The source of the nodes and of most counts. */
    uint32_t feature_level;
    uint32_t under_replicated;        /* The sum over the nodes that responded. */
    bool is_under_replicated_partial; /* True if a running leader did not respond. */
    json_t *problems;
    bool is_healthy, is_upgrade_incomplete;
};

/* Returns a new string, also if `text` is not UTF-8, as a path may be. */
static json_t *string_of(const char *text)
{
    json_t *string = json_string(text);
    if (string != NULL)
        return string;

    char copy[HEALTH_MESSAGE_SIZE];
    snprintf(copy, sizeof(copy), "%s", text);
    utf8_repair(copy);
    return json_string(copy);
}

static json_t *integer_if(bool is_known, uint64_t value)
{
    return is_known ? json_integer((json_int_t)value) : NULL;
}

/* ---- reading reports ---- */

static const Flotilla__NodeInfo *info_of(const Flotilla__NodeStatus *status)
{
    static const Flotilla__NodeInfo missing = FLOTILLA__NODE_INFO__INIT;
    return status->node != NULL ? status->node : &missing;
}

static const struct health_report *report_of(const struct survey *s, uint32_t node_id)
{
    static const struct health_report missing;
    for (size_t i = 0; i < s->report_count; i++)
        if (s->reports[i].node_id == node_id)
            return &s->reports[i];
    return &missing;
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

/* Returns what a node reports about itself, or else `status`, which is from the overview. */
static const Flotilla__NodeStatus *own_view(const struct survey *s, const Flotilla__NodeStatus *status)
{
    const Flotilla__NodeStatus *own = view_of(report_of(s, info_of(status)->id)->status, info_of(status)->id);
    return own != NULL ? own : status;
}

static bool reports_problem(const Flotilla__ClusterStatusResponse *m, const char *code)
{
    for (size_t i = 0; m != NULL && i < m->n_problems; i++)
        if (strcmp(m->problems[i]->code, code) == 0)
            return true;
    return false;
}

/* Returns true if the other nodes reject this node of the overview for its version. They require the next
 * level as soon as an upgrade has begun. */
static bool is_too_old(const struct survey *s, const Flotilla__NodeStatus *status)
{
    uint32_t supported = own_view(s, status)->max_feature_level;
    return !info_of(status)->alive && supported != 0 &&
           supported < s->overview->feature_level + reports_problem(s->overview, "upgrade_incomplete");
}

/* A node that knows the controller is on the majority side of any network partition. */
bool cluster_health_is_authoritative(const Flotilla__ClusterStatusResponse *status)
{
    return !status->metadata_missing && status->controller_id != 0;
}

static int rank(const Flotilla__ClusterStatusResponse *m)
{
    return !m->metadata_missing + cluster_health_is_authoritative(m);
}

static void merge_reports(struct survey *s)
{
    for (size_t i = 0; i < s->report_count; i++) {
        const Flotilla__ClusterStatusResponse *m = s->reports[i].status;
        if (m != NULL && rank(m) > rank(s->overview))
            s->overview = m;
        if (m != NULL && m->feature_level > s->feature_level)
            s->feature_level = m->feature_level;
    }
    for (size_t i = 0; i < s->overview->n_nodes; i++) {
        const Flotilla__NodeInfo *node = info_of(s->overview->nodes[i]);
        const Flotilla__ClusterStatusResponse *own = report_of(s, node->id)->status;
        s->is_under_replicated_partial |= reports_problem(own, "core_unresponsive");
        if (node->alive && own != NULL)
            s->under_replicated += own->under_replicated;
        else if (node->alive && s->overview->nodes[i]->leads > 0)
            s->is_under_replicated_partial = true;
    }
}

/* ---- problems. A `node_id` of 0 stands for the whole cluster. ---- */

static bool has_problem(const struct survey *s, const char *code)
{
    for (size_t i = 0; i < json_array_size(s->problems); i++)
        if (strcmp(json_string_value(json_object_get(json_array_get(s->problems, i), "code")), code) == 0)
            return true;
    return false;
}

static void problem_add(struct survey *s, uint32_t node_id, const char *code, bool is_warning,
                        const char *message, const char *advice)
{
    /* Every node reports the losses and the problems of the backup, which concern the whole cluster. */
    if (strncmp(code, "backup_", strlen("backup_")) == 0 || strcmp(code, "data_loss") == 0) {
        if (has_problem(s, code))
            return;
        node_id = 0;
    }
    s->is_healthy &= is_warning;
    s->is_upgrade_incomplete |= strcmp(code, "upgrade_incomplete") == 0;
    json_array_append_new(s->problems,
                          json_pack("{so* so ss so so}", "node", integer_if(node_id != 0, node_id), "code",
                                    string_of(code), "severity", is_warning ? "warning" : "error", "message",
                                    string_of(message), "advice", string_of(advice)));
}

__attribute__((format(printf, 5, 6))) static void problem_derive(struct survey *s, uint32_t node_id,
                                                                 const char *code, const char *advice,
                                                                 const char *format, ...)
{
    char message[HEALTH_MESSAGE_SIZE];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(message, sizeof(message), format, arguments);
    va_end(arguments);
    problem_add(s, node_id, code, false, message, advice);
}

static void report_down(struct survey *s, uint32_t node_id)
{
    char removal[80] = "", advice[HEALTH_MESSAGE_SIZE];
    if (s->overview->controller_id != 0)
        snprintf(removal, sizeof(removal), " If it is gone for good, run `flotilla cluster remove %u`.",
                 node_id);
    snprintf(advice, sizeof(advice),
             "Start the node, or repair the network to it. If it has exited, the end of its log has the "
             "reason, such as a version that is too old.%s",
             removal);
    problem_add(s, node_id, "node_down", false, "down or unreachable", advice);
}

static void check_unresponsive_node(struct survey *s, const Flotilla__NodeStatus *status)
{
    const Flotilla__NodeInfo *node = info_of(status);
    const char *reason = report_of(s, node->id)->failure;
    bool has_tls_failed = report_of(s, node->id)->has_tls_failed;
    bool is_ipv6 = strchr(node->host, ':') != NULL;

    if (node->alive && s->is_from_peers)
        problem_derive(s, node->id, "no_response",
                       "If this persists, run `flotilla cluster status`, which queries the node directly.",
                       "up, but sends no report to node %u, so its state is unknown%s%s",
                       s->reports[0].node_id, reason[0] != '\0' ? ": " : "", reason);
    else if (node->alive && has_tls_failed)
        problem_derive(s, node->id, "no_response",
                       "Compare the issuer, names and expiry of the certificates with the CAs that the node "
                       "and this client trust; `flotilla cert show FILE` prints them.",
                       "up, but TLS fails, so its state is unknown: %s", reason);
    else if (node->alive && node->port == 0 && status->n_listeners > 0)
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
    else if (has_tls_failed)
        problem_derive(s, node->id, "node_down",
                       "The node is running. Check the issuer and expiry of its certificate with `flotilla "
                       "cert show FILE`, and read its log.",
                       "unreachable for its peers, and TLS fails: %s", reason);
    else
        report_down(s, node->id);
}

/* Lists the first few links that are down, and counts the others. A joining node is still connecting. */
static void check_links(struct survey *s, uint32_t node_id, const Flotilla__ClusterStatusResponse *m)
{
    static const char advice[] =
        "Check the network and the peer port between the two, and that neither runs a "
        "version that is too old. This node's log has the reason.";
    size_t down = 0;
    for (size_t i = 0; i < s->overview->n_nodes; i++) {
        const Flotilla__NodeInfo *peer = info_of(s->overview->nodes[i]);
        const Flotilla__ClusterStatusResponse *own = report_of(s, peer->id)->status;
        bool is_reached = reaches(m, peer->id);
        /* A node reports a core that is stuck or starting itself. */
        bool lacks_cores = is_reached && peer->id != node_id && view_of(m, peer->id)->unreachable_cores > 0 &&
                           own != NULL && !reports_problem(own, "core_unresponsive") &&
                           !reports_problem(own, "starting");
        if ((peer->alive || own != NULL) && s->overview->nodes[i]->state != STATE_JOINING &&
            (!is_reached || lacks_cores) && !is_too_old(s, s->overview->nodes[i]) &&
            ++down <= LINKS_LISTED_MAX)
            problem_derive(s, node_id, "link_down", advice,
                           lacks_cores ? "cannot reach every core of node %u; each has its own peer port"
                                       : "cannot reach node %u",
                           peer->id);
    }
    if (down > LINKS_LISTED_MAX)
        problem_derive(s, node_id, "link_down", advice, "cannot reach %zu nodes in all", down);
}

/* Every node reports these problems, but they concern the cluster. */
static bool concerns_role(const Flotilla__NodeProblem *p)
{
    return strcmp(p->code, "superseded") == 0 || strcmp(p->code, "demoted") == 0 ||
           strcmp(p->code, "waiting_for_archive") == 0 || strcmp(p->code, "unassigned") == 0 ||
           strcmp(p->code, "restore_unfinished") == 0;
}

static void check_node(struct survey *s, const Flotilla__NodeStatus *status, bool has_majority)
{
    uint32_t id = info_of(status)->id;
    const Flotilla__ClusterStatusResponse *m = report_of(s, id)->status;
    if (is_too_old(s, status)) {
        problem_derive(s, id, m == NULL ? "node_down" : "version_too_old",
                       "Install the version that the other nodes run, and restart the node.",
                       "its version is too old for the cluster: it supports only feature level %u",
                       own_view(s, status)->max_feature_level);
        return;
    }
    if (m == NULL) {
        check_unresponsive_node(s, status);
        return;
    }
    for (size_t i = 0; i < m->n_problems && i < NODE_PROBLEMS_MAX; i++) {
        const Flotilla__NodeProblem *p = m->problems[i];
        /* A missing majority is reported once for the cluster instead of once per node. */
        bool is_repeated = !has_majority && strcmp(p->code, "no_majority") == 0;
        if (!concerns_role(p) && !is_repeated)
            problem_add(s, id, p->code, p->warning, p->message, p->advice);
    }
    if (status->state != STATE_JOINING)
        check_links(s, id, m);
}

static bool has_listener(const Flotilla__NodeStatus *node, const Flotilla__ListenerInfo *wanted)
{
    for (size_t i = 0; i < node->n_listeners; i++)
        if (strcmp(node->listeners[i]->name, wanted->name) == 0 &&
            strcmp(node->listeners[i]->protocol, wanted->protocol) == 0)
            return true;
    return false;
}

/* Reports a problem if this node lacks a listener that another node has. Only the first such listener is
 * reported. The listeners that redirect no clients may differ. */
static void check_listeners(struct survey *s, const Flotilla__NodeStatus *node)
{
    for (size_t i = 0; i < s->overview->n_nodes && node->n_listeners > 0; i++) {
        const Flotilla__NodeStatus *other = own_view(s, s->overview->nodes[i]);
        for (size_t k = 0; k < other->n_listeners; k++) {
            const Flotilla__ListenerInfo *l = other->listeners[k];
            if (!l->redirects || has_listener(node, l))
                continue;
            problem_derive(
                s, info_of(node)->id, "listener_missing",
                "Give all nodes the same listener names and protocols.",
                "has no %s listener \"%s\", so clients of that listener on node %u cannot reach it",
                l->protocol, l->name, info_of(other)->id);
            return;
        }
    }
}

static void check_feature_level(struct survey *s)
{
    size_t newer = 0, count = s->overview->n_nodes;
    char message[HEALTH_MESSAGE_SIZE];
    for (size_t i = 0; i < count; i++)
        newer += own_view(s, s->overview->nodes[i])->max_feature_level > s->feature_level;
    /* The advice below assumes that a rollback is still possible. */
    if (newer == 0 || s->overview->metadata_missing || s->is_upgrade_incomplete)
        return;
    bool is_standby = strcmp(s->overview->role, "standby") == 0; /* Its level follows the primary's. */
    if (is_standby && newer == count)
        return;
    snprintf(message, sizeof(message),
             "the cluster runs at feature level %u, and %zu of %zu nodes support a higher one",
             s->feature_level, newer, count);
    problem_add(s, 0, "upgrade_pending", true, message,
                is_standby ? "Install the new version on the other nodes."
                : newer == count
                    ? "When you no longer need to roll back, run `flotilla cluster upgrade`."
                    : "Install the new version on the other nodes, then run `flotilla cluster upgrade`.");
}

static void check_retired_nodes(struct survey *s)
{
    const Flotilla__ClusterStatusResponse *m = s->overview;
    if (m->without_majority > 0)
        problem_derive(s, 0, "majority_lost",
                       "Run `flotilla cluster recover`, which first shows the records that survive.",
                       "partitions that have lost their majority with removed nodes: %u",
                       m->without_majority);
    if (m->on_retired_nodes > 0)
        problem_derive(
            s, 0, "replica_missing",
            "If `flotilla cluster moves` shows no progress, add a node, or lower the replication factor with "
            "flotilla topic alter --replicas.",
            "partitions that lack the replica of a removed node: %u", m->on_retired_nodes);
}

static void report_no_majority(struct survey *s, size_t alive, size_t voters)
{
    const Flotilla__ClusterStatusResponse *m = s->overview;
    char lost[IDS_TEXT_SIZE] = "", advice[IDS_TEXT_SIZE + HEALTH_MESSAGE_SIZE];
    for (size_t i = 0, used = 0; i < m->n_nodes && used < sizeof(lost); i++)
        if (!info_of(m->nodes[i])->alive)
            used += (size_t)snprintf(lost + used, sizeof(lost) - used, "%s%u", used > 0 ? "," : "",
                                     info_of(m->nodes[i])->id);

    snprintf(advice, sizeof(advice),
             "Bring more nodes back. No acknowledged record is lost by waiting. If they are gone for good, "
             "`flotilla cluster recover --lost %s` shows the records that survive.",
             lost);
    problem_derive(s, 0, "no_majority", advice, "no majority: only %zu of %zu %snodes are connected", alive,
                   voters, voters < m->n_nodes ? "voting " : "");
}

static void find_problems(struct survey *s)
{
    const Flotilla__ClusterStatusResponse *m = s->overview;
    size_t voters = 0, alive = 0;
    for (size_t i = 0; i < m->n_nodes; i++) {
        voters += !m->nodes[i]->is_learner;
        alive += !m->nodes[i]->is_learner && info_of(m->nodes[i])->alive;
    }
    /* A node whose metadata replica is closed lists no voters. */
    bool has_majority = voters == 0 || 2 * alive > voters;

    for (size_t i = 0; i < m->n_nodes; i++) {
        check_node(s, m->nodes[i], has_majority);
        check_listeners(s, own_view(s, m->nodes[i]));
    }
    if (!has_majority)
        report_no_majority(s, alive, voters);
    if (m->leaderless > 0)
        problem_derive(s, 0, "leaderless",
                       "A partition needs a majority of its replicas: see flotilla topic describe. After a "
                       "power cut it may need all, or flotillad --force-recover where a node's log names it.",
                       "partitions that accept no records because they have no leader: %u", m->leaderless);
    if (s->under_replicated > 0)
        problem_derive(s, 0, "under_replicated", "Stop no other node until they are in sync again.",
                       "partitions with a replica that is not in sync: %u", s->under_replicated);
    for (size_t i = 0; i < m->n_problems && i < NODE_PROBLEMS_MAX; i++) {
        const Flotilla__NodeProblem *p = m->problems[i];
        if (concerns_role(p))
            problem_add(s, 0, p->code, p->warning, p->message, p->advice);
    }
    check_retired_nodes(s);
    check_feature_level(s);
}

/* ---- the description ---- */

static json_t *describe_listeners(const Flotilla__NodeStatus *status)
{
    json_t *list = json_array();
    for (size_t i = 0; i < status->n_listeners; i++) {
        const Flotilla__ListenerInfo *l = status->listeners[i];
        json_array_append_new(list, json_pack("{so so so so sI}", "name", string_of(l->name), "protocol",
                                              string_of(l->protocol), "security", string_of(l->security),
                                              "host", string_of(l->host), "port", (json_int_t)l->port));
    }
    return list;
}

static json_t *describe_node(const struct survey *s, const Flotilla__NodeStatus *status)
{
    const Flotilla__NodeInfo *node = info_of(status);
    const Flotilla__NodeStatus *own = own_view(s, status);
    bool has_answered = report_of(s, node->id)->status != NULL, has_counts = !s->overview->metadata_missing;
    const char *state = status->state == STATE_JOINING   ? "joining"
                        : status->state == STATE_LEAVING ? "leaving"
                                                         : "active";
    /* A live node has at least one core, even before its report arrives. */
    uint32_t cores = own->cores != 0 ? own->cores : node->alive || has_answered;
    /* A rejected node cannot register, so the metadata still has the version that it ran before. */
    const char *version = is_too_old(s, status) ? "" : status->software;
    return json_pack(
        "{sI ss so sI sb sb sb sb so so so* so* sI so* so* so* so* so* so}", "id", (json_int_t)node->id,
        "state", state, "host", string_of(node->host), "port", (json_int_t)node->port, "alive", node->alive,
        "answered", has_answered, "voter", !status->is_learner, "draining", node->draining, "rack",
        string_of(node->rack), "version", string_of(version), "max_feature_level",
        integer_if(own->max_feature_level != 0, own->max_feature_level), "uptime_ms",
        integer_if(has_answered, own->uptime_ms), "cores", (json_int_t)cores, "wanted_cores",
        integer_if(status->wanted_cores != 0, status->wanted_cores), "utilization",
        own->utilization_permille != 0 ? json_real(own->utilization_permille / 1000.0) : NULL, "replicas",
        integer_if(has_counts, status->replicas), "leaders", integer_if(has_counts, status->leads),
        "preferred_leaders", integer_if(has_counts, status->preferred), "listeners", describe_listeners(own));
}

json_t *cluster_health_describe(const struct health_report *reports, size_t count, bool is_from_peers)
{
    struct survey s = {
        reports,           count, is_from_peers, .overview = reports[0].status, .problems = json_array(),
        .is_healthy = true};
    merge_reports(&s);
    find_problems(&s);
    const Flotilla__ClusterStatusResponse *m = s.overview;
    bool has_counts = !m->metadata_missing;
    json_t *nodes = json_array();
    for (size_t i = 0; i < m->n_nodes; i++)
        json_array_append_new(nodes, describe_node(&s, m->nodes[i]));
    return json_pack("{so sI sI sb so so so* so* so* so* so* so* so*}", "id", string_of(m->cluster_id),
                     "node", (json_int_t)reports[0].node_id, "controller", (json_int_t)m->controller_id,
                     "healthy", s.is_healthy, "problems", s.problems, "nodes", nodes, "feature_level",
                     integer_if(has_counts, s.feature_level), "role",
                     has_counts && m->role[0] != '\0' ? string_of(m->role) : NULL, "topics",
                     integer_if(has_counts, m->topics), "partitions", integer_if(has_counts, m->partitions),
                     "leaderless", integer_if(has_counts, m->leaderless), "under_replicated",
                     integer_if(has_counts && !s.is_under_replicated_partial, s.under_replicated), "moving",
                     integer_if(has_counts, m->moving));
}
