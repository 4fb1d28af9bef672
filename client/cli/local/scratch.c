/* Operations on an entire local cluster: waiting until it or a new node is ready, starting a scratch cluster,
 * and destroying it. */
#include "client/cli/base/connect_profile.h"
#include "client/cli/init/cluster_files.h"
#include "client/cli/local/local_internal.h"
#include "client/cli/util/operation.h"

#include "flotilla.h"
#include "proto/util/minmax.h"
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <inttypes.h>
#include <signal.h>
#include <spawn.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define TRAFFIC_LOG "traffic.log"
enum { POLL_MS = 10, PAUSE_MAX_MS = 10000, PAUSE_PER_COST = 3, RESPONSE_MS = 1000, RESPONSE_MAX_MS = 16000 };

/* ---- polls of the status ---- */

static int64_t now_ms(void)
{
    return (int64_t)(cli_now_ns() / 1000000);
}

struct local_poll local_poll_begin(struct flotilla_client *client, int64_t timeout_ms)
{
    return (struct local_poll){.client = client,
                               .timeout_ms = timeout_ms,
                               .deadline_ms = now_ms() + timeout_ms,
                               .response_ms = RESPONSE_MS};
}

bool local_poll_has_stalled(const struct local_poll *p)
{
    return now_ms() >= p->deadline_ms;
}

static int64_t sum_over_nodes(const json_t *cluster, const char *name)
{
    json_t *node;
    size_t i;
    int64_t sum = 0;
    json_array_foreach(cli_member(cluster, "nodes"), i, node) sum +=
        json_integer_value(json_object_get(node, name)) + cli_member_is_true(node, name);
    return sum;
}

/* Only a new maximum counts, so a cluster that keeps losing and regaining its leaders times out. */
static void note_progress(struct local_poll *p, const json_t *cluster)
{
    const int64_t counts[LOCAL_PROGRESS_COUNTS] = {
        sum_over_nodes(cluster, "alive"), sum_over_nodes(cluster, "replicas"),
        sum_over_nodes(cluster, "leaders"),
        cli_member_integer(cluster, "partitions") - cli_member_integer(cluster, "leaderless")};
    for (size_t i = 0; i < CLI_COUNT(counts); i++) {
        if (counts[i] > p->maxima[i]) {
            p->maxima[i] = counts[i];
            p->deadline_ms = now_ms() + p->timeout_ms;
        }
    }
}

/* Returns the status, which the caller releases, or NULL. */
static json_t *poll_status(struct local_poll *p)
{
    json_t *cluster;
    const int64_t start_ms = now_ms();
    cli_cluster_status(p->client,
                       (int)min_i64(p->response_ms, max_i64(p->deadline_ms - start_ms, RESPONSE_MS)),
                       &cluster, NULL);
    const int64_t cost_ms = now_ms() - start_ms;
    note_progress(p, cluster);
    /* A node also does the work for a response that comes too late. */
    p->response_ms = min_i64(max_i64(p->response_ms, 2 * cost_ms), RESPONSE_MAX_MS);
    /* A single slow poll has usually waited for a port to open, which costs the nodes nothing. */
    int64_t pause_ms = min_i64(PAUSE_PER_COST * min_i64(cost_ms, p->cost_ms), PAUSE_MAX_MS);
    p->pause_ms = (int)max_i64(min_i64(pause_ms, (p->deadline_ms - now_ms()) / 2), POLL_MS);
    p->cost_ms = cost_ms;
    return cluster;
}

/* ---- readiness ---- */

static bool has_problem(const json_t *cluster, const char *code)
{
    const json_t *problems = cli_member(cluster, "problems");
    for (size_t i = 0; i < json_array_size(problems); i++) {
        if (strcmp(cli_member_text(json_array_get(problems, i), "code"), code) == 0) {
            return true;
        }
    }
    return false;
}

/* Returns true if a node reports a problem that ends by itself soon after the first start. */
static bool is_starting(const json_t *cluster)
{
    static const char *const codes[] = {"starting",           "catching_up", "no_controller",
                                        "awaiting_bootstrap", "out_of_sync", "under_replicated"};
    for (size_t i = 0; i < CLI_COUNT(codes); i++) {
        if (has_problem(cluster, codes[i])) {
            return true;
        }
    }
    return false;
}

/* Returns the number of partitions that get no leader before an operator has decided about a replaced disk.
 */
static int64_t count_held_partitions(struct local_poll *p, const json_t *cluster)
{
    const char *response = NULL;
    if (!has_problem(cluster, "data_loss") ||
        flotilla_call(p->client, "listLosses", "{}", (int)p->response_ms, &response, NULL, 0) != 0) {
        flotilla_result_free(response);
        return 0;
    }

    json_t *losses = json_loads(response, 0, NULL), *loss;
    size_t i;
    int64_t count = 0;
    json_array_foreach(cli_member(losses, "items"), i, loss) count +=
        strcmp(cli_member_text(loss, "kind"), "empty_replica") == 0 &&
        strcmp(cli_member_text(loss, "state"), "open") == 0;
    json_decref(losses);
    flotilla_result_free(response);
    return count;
}

bool local_is_ready(struct local_poll *p, unsigned nodes, bool is_new)
{
    json_t *cluster = poll_status(p);
    bool ready = sum_over_nodes(cluster, "alive") == nodes && cli_member_integer(cluster, "controller") > 0 &&
                 cli_member_integer(cluster, "partitions") > 0 &&
                 cli_member_integer(cluster, "leaderless") <= count_held_partitions(p, cluster) &&
                 !(is_new && is_starting(cluster));
    json_decref(cluster);
    return ready;
}

static bool check_running(struct local_cluster *c, unsigned id)
{
    char line[400], end[LOCAL_END_SIZE];
    if (local_node_state(c, id, NULL) != LOCAL_DOWN) {
        return true;
    }
    local_last_line(c, id, "log", line, sizeof(line));
    return local_fail(c, "node %u %s: %s", id, local_describe_end(c, id, end), line);
}

static unsigned count_members(const struct local_cluster *c)
{
    unsigned members = 0;
    for (unsigned i = 0; i < c->count; i++) {
        members += !c->nodes[i].is_retired;
    }
    return members;
}

static bool all_running(struct local_cluster *c)
{
    for (const struct local_node *n = c->nodes; n < c->nodes + c->count; n++) {
        if (n->is_retired || check_running(c, n->id)) {
            continue;
        }
        local_find_retired(c); /* A node exits when it has left the cluster. */
        if (!n->is_retired) {
            return false;
        }
    }
    return true;
}

struct flotilla_client *local_connect_as_admin(struct local_cluster *c)
{
    char bootstrap[LOCAL_NODES_MAX * 24];
    struct client_profile profile;
    struct flotilla_client *client = NULL;
    local_bootstrap(c, bootstrap, sizeof(bootstrap));
    bool ok = local_admin_profile(c, &profile) &&
              cli_connect_profile(&client, bootstrap, &profile, NULL, c->error, sizeof(c->error)) == 0;
    return ok ? client : NULL;
}

static void fail_as_stalled(struct local_cluster *c, struct local_poll *p)
{
    char state[160] = "no node reports the status";
    json_t *cluster = poll_status(p);
    if (cluster != NULL) {
        snprintf(state, sizeof(state),
                 "nodes up: %" PRId64 " of %u, controller: %s, partitions without a leader: %" PRId64,
                 sum_over_nodes(cluster, "alive"), count_members(c),
                 cli_member_integer(cluster, "controller") > 0 ? "elected" : "none",
                 cli_member_integer(cluster, "leaderless"));
    }
    json_decref(cluster);
    local_fail(c,
               "the cluster is not ready after %" PRId64
               " ms without progress (%s); see the nodes' logs in %s/node-*/log",
               p->timeout_ms, state, c->directory);
}

bool local_wait_ready(struct local_cluster *c, int64_t timeout_ms)
{
    struct flotilla_client *client = local_connect_as_admin(c);
    if (client == NULL) {
        return false;
    }
    struct local_poll poll = local_poll_begin(client, timeout_ms);
    bool running = true;
    /* Number of consecutive "ready" responses. Successive requests go to different nodes. */
    unsigned ready = 0;
    while (ready < count_members(c) && running && !local_poll_has_stalled(&poll)) {
        if (local_is_ready(&poll, count_members(c), c->is_new)) {
            ready++;
            continue;
        }
        ready = 0;
        running = all_running(c);
        cli_sleep_ms(running ? poll.pause_ms : 0);
    }
    c->is_new = false;
    if (ready < count_members(c) && running) {
        fail_as_stalled(c, &poll);
    }
    flotilla_client_destroy(client);
    return ready >= count_members(c);
}

/* ---- scratch clusters ---- */

const char *local_scratch_parent(void)
{
    const char *base = getenv("TMPDIR");
    return base != NULL && base[0] != 0 ? base : "/tmp";
}

static bool start_scratch(struct local_cluster *c, unsigned count, unsigned cores, bool owned, bool secure)
{
    char directory[1024];
    snprintf(directory, sizeof(directory), "%s/flotilla-XXXXXX", local_scratch_parent());
    if (mkdtemp(directory) == NULL) {
        memset(c, 0, sizeof(*c));
        return local_fail(c, "cannot create %s: %s", directory, strerror(errno));
    }
    bool ok = local_create_with_cores(c, directory, count, cores, 0, NULL) && (!secure || local_secure(c));
    c->owned = owned;
    for (unsigned id = 1; ok && id <= count; id++) {
        ok = local_start_node(c, id);
    }
    return ok && local_wait_ready(c, 30000);
}

bool local_scratch(struct local_cluster *c, unsigned count)
{
    return start_scratch(c, count, 0, true, false);
}

bool local_scratch_with_cores(struct local_cluster *c, unsigned count, unsigned cores)
{
    return start_scratch(c, count, cores, true, false);
}

bool local_scratch_secure(struct local_cluster *c, unsigned count)
{
    return start_scratch(c, count, 0, true, true);
}

bool local_scratch_kept(struct local_cluster *c, unsigned count)
{
    return start_scratch(c, count, 0, false, false);
}

/* ---- traffic to show in the console ---- */

bool local_start_traffic(struct local_cluster *c, pid_t *pid)
{
    char program[4096], log[4300];
    char *arguments[] = {program,           (char[]){"local"}, (char[]){"traffic"},
                         (char[]){"--dir"}, c->directory,      NULL};
    posix_spawn_file_actions_t files;
    posix_spawnattr_t attributes;
    sigset_t no_signals;
    local_program("flotilla", program, sizeof(program));
    snprintf(log, sizeof(log), "%s/" TRAFFIC_LOG, c->directory);
    sigemptyset(&no_signals);
    posix_spawnattr_init(&attributes);
    posix_spawnattr_setsigmask(&attributes, &no_signals);
    posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSID | POSIX_SPAWN_SETSIGMASK);
    posix_spawn_file_actions_init(&files);
    posix_spawn_file_actions_addopen(&files, STDIN_FILENO, "/dev/null", O_RDONLY, 0);
    posix_spawn_file_actions_addopen(&files, STDOUT_FILENO, log, O_WRONLY | O_CREAT | O_TRUNC, 0644);
    posix_spawn_file_actions_adddup2(&files, STDOUT_FILENO, STDERR_FILENO);
    int error = posix_spawnp(pid, program, &files, &attributes, arguments, environ);
    posix_spawn_file_actions_destroy(&files);
    posix_spawnattr_destroy(&attributes);
    return error == 0 || local_fail(c, "cannot start the traffic with %s: %s", program, strerror(error));
}

/* ---- removal ---- */

static int remove_one(const char *path, const struct stat *status, int type, struct FTW *walk)
{
    (void)status;
    (void)type;
    (void)walk;
    return remove(path);
}

bool local_remove_tree(const char *path)
{
    return nftw(path, remove_one, 16, FTW_DEPTH | FTW_PHYS) == 0 || errno == ENOENT;
}

static bool remove_tree(struct local_cluster *c, const char *path)
{
    return local_remove_tree(path) || local_fail(c, "cannot remove %s: %s", path, strerror(errno));
}

/* Only the cluster's own files are removed, because other files in the directory belong to the user. */
bool local_destroy(struct local_cluster *c)
{
    char path[4300];
    c->destroying = true;
    bool ok = local_stop(c, true, 10000);
    for (unsigned id = 1; ok && id <= c->count; id++) {
        local_node_path(c, id, "", path, sizeof(path));
        ok = remove_tree(c, path);
    }
    if (ok && c->secure) {
        local_security_path(c, "", path, sizeof(path));
        ok = remove_tree(c, path);
    }
    static const char *const files[] = {TRAFFIC_LOG, LOCAL_CONSOLE_FILE, LOCAL_CONSOLE_LOG, SECRETS_KEY_FILE,
                                        "cluster.json"};
    for (size_t i = 0; ok && i < CLI_COUNT(files); i++) {
        snprintf(path, sizeof(path), "%s/%s", c->directory, files[i]);
        ok = remove_tree(c, path);
    }
    if (!ok) {
        return false;
    }
    return rmdir(c->directory) == 0 || errno == ENOTEMPTY || errno == EEXIST ||
           local_fail(c, "cannot remove %s: %s", c->directory, strerror(errno));
}

/* ---- nodes that join ---- */

static bool node_is_active(struct local_poll *p, unsigned id)
{
    json_t *cluster = poll_status(p), *node;
    size_t i;
    bool is_active = false;
    json_array_foreach(cli_member(cluster, "nodes"), i, node) is_active |=
        cli_member_integer(node, "id") == id && cli_member_is_true(node, "answered") &&
        strcmp(cli_member_text(node, "state"), "joining") != 0;
    json_decref(cluster);
    return is_active;
}

/* Removes the newest node, which has exited, unless it has received its id. */
static void remove_rejected_node(struct local_cluster *c)
{
    char path[4300], name[32];
    local_node_path(c, c->count, "data/identity", path, sizeof(path));
    if (access(path, F_OK) == 0) {
        return;
    }
    local_node_path(c, c->count, "", path, sizeof(path));
    bool ok = remove_tree(c, path);
    snprintf(name, sizeof(name), "node-%u", c->count);
    local_security_path(c, name, path, sizeof(path));
    if (ok && (!c->secure || remove_tree(c, path))) {
        c->count--;
        (void)local_save(c);
    }
}

bool local_wait_joined(struct local_cluster *c, unsigned id, int64_t timeout_ms)
{
    struct flotilla_client *client = local_connect_as_admin(c);
    if (client == NULL) {
        return false;
    }
    struct local_poll poll = local_poll_begin(client, timeout_ms);
    bool is_active = false, running = true;
    while (!is_active && running && !local_poll_has_stalled(&poll)) {
        cli_sleep_ms(poll.pause_ms);
        running = check_running(c, id);
        is_active = running && node_is_active(&poll, id);
    }
    flotilla_client_destroy(client);
    if (!running && id == c->count) {
        remove_rejected_node(c);
    } else if (running && !is_active) {
        local_fail(c,
                   "node %u is not active after %" PRId64
                   " ms without progress, and keeps trying; see %s/node-%u/log",
                   id, timeout_ms, c->directory, id);
    }
    local_find_retired(c);
    return is_active;
}
