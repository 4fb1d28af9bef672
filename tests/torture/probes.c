#include "tests/torture/probes.h"

#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>

static void *read_successes(void *argument)
{
    struct probes *p = argument;
    FILE *output = fdopen(p->driver.socket, "r");
    char kind[sizeof(p->clients[0].kind)];
    for (unsigned nodes, away; fscanf(output, "%u %u %31[^\n]", &nodes, &away, kind) == 3;) {
        struct probe *c = p->clients;
        while (c < p->clients + p->count && (c->nodes != nodes || strcmp(c->kind, kind) != 0)) {
            c++;
        }
        if (c == p->clients + PROBE_CLIENTS) {
            abort();
        }
        if (c == p->clients + p->count) {
            strcpy(c->kind, kind);
            c->nodes = nodes;
            p->count++;
        }
        c->is_away = away != 0;
        c->successes++;
    }
    fclose(output);
    return NULL;
}

static bool have_all_succeeded(void *probes)
{
    return ((struct probes *)probes)->count == PROBE_CLIENTS;
}

void probes_start(struct probes *p, struct scenario *s)
{
    char script[4200], tool[4200], log_path[4200], offsets[48];
    const struct local_node *n = &s->cluster.nodes[0];
    snprintf(offsets, sizeof(offsets), "%d,%d,%d,%d", local_port(n, "kafka") - n->client_port,
             local_port(n, "http") - n->client_port, local_port(n, "sqs") - n->client_port,
             local_port(n, "nats") - n->client_port);
    local_program("torture_probes.py", script, sizeof(script));
    local_program("flotilla", tool, sizeof(tool));
    local_node_path(&s->cluster, 1, "probes.log", log_path, sizeof(log_path));
    const char *mode = p->fails_over ? "fail-over" : "stay";
    const char *const command[] = {"python3", script, p->tool != NULL ? p->tool : tool, offsets, mode, NULL};
    assert_int_equal(driver_start(&p->driver, command, &s->cluster, "", "", &s->admin, log_path), 0);
    assert_int_equal(pthread_create(&p->thread, NULL, read_successes, p), 0);
    wait_until(have_all_succeeded, p, 3 * PAUSE_LIMIT_MS, "a success of every probe (see node-1/probes.log)");
}

/* Repeats the order while a client is away, because a client can fail again as soon as it is at home. */
static bool recall(void *probes)
{
    struct probes *p = probes;
    for (const struct probe *c = p->clients; c < p->clients + PROBE_CLIENTS; c++) {
        if (c->is_away) {
            assert_int_equal(send(p->driver.socket, "\n", 1, MSG_NOSIGNAL), 1);
            return false;
        }
    }
    return true;
}

void probes_recall(struct probes *p)
{
    wait_until(recall, p, 3 * PAUSE_LIMIT_MS, "a success of every probe at home (see node-1/probes.log)");
}

void probes_stop(struct probes *p)
{
    shutdown(p->driver.socket, SHUT_WR);
    waitpid(p->driver.pid, NULL, 0);
    pthread_join(p->thread, NULL);
}
