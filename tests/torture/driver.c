/* Starts and kills driver processes. */
#include "tests/torture/driver.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <spawn.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

static void format_bootstrap(const struct local_cluster *cluster, bool is_amqp, char *out, size_t size)
{
    size_t used = 0;
    for (unsigned i = 0; i < cluster->count && used < size; i++) {
        used += (size_t)snprintf(out + used, size - used, "%s%s:%u", i > 0 ? "," : "", cluster->nodes[i].host,
                                 is_amqp ? local_port(&cluster->nodes[i], "amqp")
                                         : local_port(&cluster->nodes[i], "kafka"));
    }
}

static int spawn(struct driver *driver, const char **arguments, const char *log_path)
{
    int ends[2];
    posix_spawn_file_actions_t actions;
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0) {
        return errno;
    }
    posix_spawn_file_actions_init(&actions);
    posix_spawn_file_actions_adddup2(&actions, ends[1], STDIN_FILENO);
    posix_spawn_file_actions_adddup2(&actions, ends[1], STDOUT_FILENO);
    posix_spawn_file_actions_addopen(&actions, STDERR_FILENO, log_path, O_WRONLY | O_CREAT | O_APPEND, 0644);
    int error = posix_spawnp(&driver->pid, arguments[0], &actions, NULL, (char *const *)(uintptr_t)arguments,
                             environ);
    posix_spawn_file_actions_destroy(&actions);
    close(ends[1]);
    driver->socket = ends[0];
    if (error != 0) {
        close(ends[0]);
    }
    return error;
}

int driver_start(struct driver *driver, const char *const *command, const struct local_cluster *cluster,
                 const char *topic, const char *id, const struct client_profile *user, const char *log_path)
{
    const char *arguments[DRIVER_COMMAND_MAX + 6] = {NULL};
    char bootstrap[256];
    size_t count = 0;
    format_bootstrap(cluster, driver->is_amqp, bootstrap, sizeof(bootstrap));
    for (; command[count] != NULL; count++) {
        arguments[count] = command[count];
    }
    arguments[count++] = bootstrap;
    arguments[count++] = topic;
    arguments[count++] = id;
    if (cluster->secure) {
        arguments[count++] = user->ca_file;
        arguments[count++] = user->user;
        arguments[count++] = user->password_file;
    }
    return spawn(driver, arguments, log_path);
}

void driver_kill(struct driver *driver)
{
    kill(driver->pid, SIGKILL);
    waitpid(driver->pid, NULL, 0);
}
