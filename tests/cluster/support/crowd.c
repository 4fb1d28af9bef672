/* Implements the misbehaving connections, the latency probe and the process statistics of crowd.h. */
#include "tests/cluster/support/crowd.h"

#include "client/cli/base/cli.h"
#include "tests/cluster/support/raw.h"
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/sockios.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

void crowd_open(struct crowd *c, uint16_t port, size_t wanted)
{
    *c = (struct crowd){.sockets = calloc(wanted, sizeof(int)), .port = port};
    while (c->count < wanted) {
        int fd = raw_connect(port);
        if (fd < 0) {
            return;
        }
        c->sockets[c->count++] = fd;
    }
}

bool crowd_open_with_hello(struct crowd *c, uint16_t port, size_t wanted)
{
    *c = (struct crowd){.sockets = calloc(wanted, sizeof(int)), .port = port};
    while (c->count < wanted) {
        int fd = c->sockets[c->count++] = raw_connect(port);
        if (fd < 0 || !raw_hello(fd)) {
            return false;
        }
    }
    return true;
}

void crowd_close(struct crowd *c)
{
    for (size_t i = 0; i < c->count; i++) {
        if (c->sockets[i] >= 0) {
            close(c->sockets[i]);
        }
    }
    free(c->sockets);
    *c = (struct crowd){.sockets = NULL};
}

size_t crowd_count_open(struct crowd *c)
{
    size_t left = 0;
    char drop[4096];
    for (size_t i = 0; i < c->count; i++) {
        ssize_t n = 1;
        while (c->sockets[i] >= 0 && n > 0) {
            n = recv(c->sockets[i], drop, sizeof(drop), MSG_DONTWAIT);
        }
        if (c->sockets[i] >= 0 && n < 0 && errno == EAGAIN) {
            left++;
        } else if (c->sockets[i] >= 0) {
            close(c->sockets[i]);
            c->sockets[i] = -1;
        }
    }
    return left;
}

void crowd_send(struct crowd *c, const void *data, size_t size)
{
    for (size_t i = 0; i < c->count; i++) {
        const char *at = data;
        size_t left = size;
        while (c->sockets[i] >= 0 && left > 0) {
            ssize_t n = send(c->sockets[i], at, left, MSG_NOSIGNAL | MSG_DONTWAIT);
            if (n <= 0) {
                break;
            }
            at += n;
            left -= (size_t)n;
        }
    }
}

/* Drops all incoming packets on the socket. Pending TCP acknowledgements are completed first, because
 * retransmissions would otherwise keep the connection active. */
static bool vanish(int fd)
{
    struct sock_filter drop = BPF_STMT(BPF_RET | BPF_K, 0);
    struct sock_fprog drop_all = {1, &drop};
    int unacknowledged = 0, now = 1;
    while (ioctl(fd, SIOCOUTQ, &unacknowledged) == 0 && unacknowledged > 0) {
        cli_sleep_ms(1);
    }
    return setsockopt(fd, IPPROTO_TCP, TCP_QUICKACK, &now, sizeof(now)) == 0 &&
           setsockopt(fd, SOL_SOCKET, SO_ATTACH_FILTER, &drop_all, sizeof(drop_all)) == 0;
}

bool crowd_vanish(struct crowd *c)
{
    bool ok = true;
    for (size_t i = 0; ok && i < c->count; i++) {
        ok = vanish(c->sockets[i]);
    }
    return ok;
}

/* ---- measurements ---- */

static int compare(const void *a, const void *b)
{
    double left = *(const double *)a, right = *(const double *)b;
    return left < right ? -1 : left > right;
}

void latency_probe_measure(struct latency_probe *i, unsigned count)
{
    char value[200];
    double *ms = calloc(count, sizeof(*ms));
    int fd = raw_connect(i->port);
    i->failed = fd < 0 || !raw_hello(fd) ? count : 0;
    memset(value, 'v', sizeof(value) - 1);
    value[sizeof(value) - 1] = 0;
    for (unsigned n = 0; n < count && i->failed == 0; n++) {
        uint64_t began = cli_now_ns();
        i->failed += raw_produce(fd, i->topic_id, i->partition, value, 20000) != 0;
        ms[n] = (double)(cli_now_ns() - began) / 1e6;
    }
    close(fd);
    qsort(ms, count, sizeof(*ms), compare);
    i->p50_ms = ms[count / 2];
    i->p99_ms = ms[(size_t)count * 99 / 100];
    i->max_ms = ms[count - 1];
    free(ms);
}

/* Returns the number after `label` in /proc/PID/`file`, or 0. */
static uint64_t read_proc_value(pid_t pid, const char *file, const char *label)
{
    char path[64], line[256];
    uint64_t value = 0;
    snprintf(path, sizeof(path), "/proc/%d/%s", (int)pid, file);
    FILE *f = fopen(path, "re");
    if (f == NULL) {
        return 0;
    }
    while (fgets(line, sizeof(line), f) != NULL) {
        if (strncmp(line, label, strlen(label)) == 0) {
            value = strtoull(line + strlen(label), NULL, 10);
        }
    }
    fclose(f);
    return value;
}

uint64_t process_rss(pid_t pid)
{
    return read_proc_value(pid, "status", "VmRSS:") * 1024;
}

uint64_t process_reads(pid_t pid)
{
    return read_proc_value(pid, "io", "syscr:");
}
