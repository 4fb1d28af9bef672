/* Formats audit events as syslog messages; see audit_syslog.h. */
#include "node/security/audit_syslog.h"
#include "node/env/datagram.h"
#include <stdio.h>
#include <time.h>

enum { FACILITY_AUTHPRIV = 10, SEVERITY_WARNING = 4, SEVERITY_NOTICE = 5, SEVERITY_INFO = 6 };

static void append_header(struct bytes *out, enum syslog_format format, enum audit_lane lane,
                          const struct audit_line *line)
{
    static const int severities[] = {[AUDIT_ROUTINE] = SEVERITY_INFO,
                                     [AUDIT_CHANGED] = SEVERITY_NOTICE,
                                     [AUDIT_WARNING] = SEVERITY_WARNING};
    const int priority = 8 * FACILITY_AUTHPRIV + severities[line->level];
    const char *tag = lane == AUDIT_MAIN ? "flotillad-audit" : "flotillad-audit-overflow";
    const time_t seconds = line->time_ms / 1000;
    struct tm parts = {0};
    char stamp[32] = "", header[128];
    int size;
    if (format == SYSLOG_RFC5424) {
        /* The daemon knows the host and the process from the socket. */
        strftime(stamp, sizeof(stamp), "%Y-%m-%dT%H:%M:%S", gmtime_r(&seconds, &parts));
        size = snprintf(header, sizeof(header), "<%d>1 %s.%03dZ - %s - - - ", priority, stamp,
                        (int)(line->time_ms % 1000), tag);
    } else {
        /* As with syslog(3), the time is local, and a local socket gets no host name. */
        strftime(stamp, sizeof(stamp), "%b %e %H:%M:%S", localtime_r(&seconds, &parts));
        size = snprintf(header, sizeof(header), "<%d>%s %s: ", priority, stamp, tag);
    }
    bytes_append(out, header, (size_t)size);
}

int audit_syslog_send(const struct security_config *config, struct env *env, const struct audit_batch *batch,
                      size_t *sent)
{
    struct env_iovec messages[AUDIT_BATCH_LINES];
    struct bytes text = {0};
    for (size_t i = 0; i < batch->count; i++) {
        const size_t start = text.size;
        append_header(&text, config->audit_syslog_format, batch->lane, batch->lines[i]);
        bytes_append(&text, batch->lines[i]->text.data, batch->lines[i]->text.size);
        messages[i].size = text.size - start;
    }
    for (size_t i = 0, at = 0; i < batch->count; at += messages[i++].size)
        messages[i].data = text.data + at;
    const char *path =
        config->audit_syslog_socket[0] != '\0' ? config->audit_syslog_socket : SYSLOG_DEFAULT_SOCKET;
    int rv = env_send_datagrams(env, path, messages, batch->count, sent);
    bytes_close(&text);
    return rv;
}
