/* Helpers that are private to client/cli/local. */
#ifndef CLI_LOCAL_INTERNAL_H
#define CLI_LOCAL_INTERNAL_H

#include "client/cli/local/local.h"
#include <limits.h>
#include <signal.h>

/* Formats an error message into c->error. Always returns false. */
bool local_fail(struct local_cluster *c, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Returns the node with this id. If there is none, sets c->error and returns NULL. */
struct local_node *local_find_node(struct local_cluster *c, unsigned id);
bool local_save(struct local_cluster *c);
/* Writes the peer ports through which the node can join, as the value of the setting `join`. */
enum { LOCAL_CONTACTS_SIZE = LOCAL_FOUNDERS_MAX * 24 };
void local_contacts(const struct local_cluster *c, unsigned id, char out[LOCAL_CONTACTS_SIZE]);
/* Returns a new client, or NULL after a failure. */
struct flotilla_client *local_connect_as_admin(struct local_cluster *c);
/* Writes the last line of one of the node's files. Returns false if there is none. */
bool local_last_line(const struct local_cluster *c, unsigned id, const char *file, char *out, size_t size);
/* These keep the record of a node's end. Call them before its process starts, before it is sent a signal, and
 * with the result of waitid. */
void local_clear_end(const struct local_cluster *c, unsigned id);
void local_expect_end(const struct local_cluster *c, unsigned id, int signal);
void local_record_end(const struct local_cluster *c, unsigned id, const siginfo_t *end);
const char *local_state_name(const struct local_node *n, enum local_state state);
/* Writes the address of the node's HTTP port, with a final slash. */
void local_node_url(const struct local_cluster *c, const struct local_node *n, char *out, size_t size);
/* Sends a signal that ends the node, and resumes it if it is frozen. Succeeds if the node is down already. */
bool local_terminate(struct local_cluster *c, unsigned id, int signal);
/* Runs a program in a forked child, in its own session, with its output in `log` and no other open file.
 * If it is `owned`, it is killed when the thread of the process `owner` that has forked it exits. */
_Noreturn void local_exec(char **arguments, const char *log, bool owned, pid_t owner);

#define LOCAL_CONSOLE_FILE "console"
#define LOCAL_CONSOLE_LOG  "console.log"
/* Makes this process the cluster's console, and exits when that ends. Returns only after a failure. `port` 0
 * selects the previous port, or any. */
bool local_serve_console(struct local_cluster *c, uint16_t port);
/* Ends the console's process, if there is one, and waits for that. */
void local_stop_console(const struct local_cluster *c);

void local_make_parents(const char *path);
/* Removes a file, or a directory with its contents. Returns false and sets errno if something remains. */
bool local_remove_tree(const char *path);

enum { LOCAL_PROGRESS_COUNTS = 4 };
/* A series of status requests. Their cost grows with the partitions, and starting nodes need the CPU, so the
 * pauses grow with the response time. */
struct local_poll {
    int pause_ms; /* The caller waits this long after a negative result. The other fields are private. */
    struct flotilla_client *client;
    int64_t timeout_ms, deadline_ms, response_ms, cost_ms;
    int64_t maxima[LOCAL_PROGRESS_COUNTS];
};
struct local_poll local_poll_begin(struct flotilla_client *client, int64_t timeout_ms);
/* Returns true if no further node, replica or leader has appeared for `timeout_ms`. */
bool local_poll_has_stalled(const struct local_poll *p);
/* Returns true if `nodes` nodes are alive, there is a controller, and every partition has a leader. With
 * `is_new`, every node must also have finished starting its replicas. */
bool local_is_ready(struct local_poll *p, unsigned nodes, bool is_new);
/* Returns true if an option or a variable names the nodes' secrets-key-file. */
bool local_has_own_secrets_key(const struct local_cluster *c);

/* The settings `archive` and `archive-key-file`. Either may be empty. */
struct local_archive {
    char url[PATH_MAX + sizeof("file://")];
    char key_file[PATH_MAX];
    const char *start_as; /* The value of that setting, or NULL. */
};
/* Interprets --archive and --archive-key-file, which may be NULL, and may create a new archive's directory
 * and key. It uses only the `error` of the cluster. */
bool local_prepare_archive(struct local_cluster *c, const char *archive, const char *key, bool may_create,
                           struct local_archive *out);
/* Gives the settings to the nodes of a new cluster. */
bool local_use_archive(struct local_cluster *c, const struct local_archive *a);
bool local_has_archive(const struct local_cluster *c, const struct local_archive *a);

#endif
