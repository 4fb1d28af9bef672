/* Judges the dates of a key set; see key_findings.h. */
#include "node/security/key_files.h"
#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#define HOUR_MS INT64_C(3600000)
#define DAY_MS  (24 * HOUR_MS)

enum { DEADLINE_SIZE = 80, MESSAGE_SIZE = 200 };

/* Writes a text such as "at 2027-03-01T10:00:00Z, in 27 days", and returns `out`. */
static const char *format_deadline(int64_t deadline_ms, int64_t now_ms, char out[DEADLINE_SIZE])
{
    struct tm fields;
    time_t seconds = (time_t)(deadline_ms / 1000);
    size_t used = strftime(out, DEADLINE_SIZE, "at %Y-%m-%dT%H:%M:%SZ", gmtime_r(&seconds, &fields));

    int64_t left_ms = deadline_ms - now_ms;
    if (left_ms >= 2 * DAY_MS)
        snprintf(out + used, DEADLINE_SIZE - used, ", in %" PRId64 " days", left_ms / DAY_MS);
    else if (left_ms >= 2 * HOUR_MS)
        snprintf(out + used, DEADLINE_SIZE - used, ", in %" PRId64 " hours", left_ms / HOUR_MS);
    else if (left_ms > 0)
        snprintf(out + used, DEADLINE_SIZE - used, ", in less than 2 hours");
    return out;
}

static enum key_finding urgency_of(int64_t left_ms)
{
    if (left_ms <= 0)
        return KEY_EXPIRED;
    return left_ms < KEY_IMMINENT_DAYS * DAY_MS ? KEY_EXPIRY_IMMINENT : KEY_EXPIRING;
}

/* Many CAs issue a list every few days, so its warning starts no earlier than its last quarter. */
static bool crl_is_due(const struct tls_report *report, int64_t now_ms)
{
    int64_t left_ms = report->crl_next_update_ms - now_ms;
    int64_t lifetime_ms = report->crl_next_update_ms - report->crl_last_update_ms;
    if (report->crl_next_update_ms == 0)
        return false;
    return left_ms <= 0 || (left_ms < KEY_WARNING_DAYS * DAY_MS && left_ms < lifetime_ms / 4);
}

void key_set_each_finding(const struct key_set *set, const struct key_source *source, int64_t now_ms,
                          key_finding_visitor each, void *data)
{
    char message[MESSAGE_SIZE], deadline[DEADLINE_SIZE];
    const struct tls_report *report = &set->report;
    const struct {
        const char *subject;
        enum tls_part part;
        int64_t expiry_ms; /* 0 if there is no such file. */
    } dates[] = {{"a CA", TLS_PART_AUTHORITIES, report->authority_expiry_ms},
                 {"a certificate", TLS_PART_CERTIFICATE, report->certificate_expiry_ms}};

    for (size_t i = 0; i < sizeof(dates) / sizeof(dates[0]); i++) {
        int64_t left_ms = dates[i].expiry_ms - now_ms;
        if (dates[i].expiry_ms == 0 || left_ms >= KEY_WARNING_DAYS * DAY_MS)
            continue;
        snprintf(message, sizeof(message), "%s in %s %s %s", dates[i].subject,
                 source->files[dates[i].part].setting, left_ms > 0 ? "expires" : "expired",
                 format_deadline(dates[i].expiry_ms, now_ms, deadline));
        each(data, urgency_of(left_ms), message);
    }

    if (crl_is_due(report, now_ms)) {
        snprintf(message, sizeof(message), "the next update of a revocation list in crl-file %s due %s",
                 report->crl_next_update_ms > now_ms ? "is" : "was",
                 format_deadline(report->crl_next_update_ms, now_ms, deadline));
        each(data, KEY_CRL_DUE, message);
    }

    if (report->is_revoked) {
        snprintf(message, sizeof(message),
                 "crl-file revokes the node's own certificate in %s; replace it with "
                 "`flotilla cert renew flotilla-cluster/node-%" PRIu32 "/node.crt --new-key`",
                 source->files[TLS_PART_CERTIFICATE].setting, source->host_id);
        each(data, KEY_REVOKED, message);
    }
}
