/* Judges the dates of a key set; see key_findings.h. */
#include "node/security/key_files.h"
#include "proto/util/minmax.h"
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

struct schedule {
    struct key_notice *notices;
    int64_t first_expiry_ms; /* Certificates that expire earlier do not limit the file; see tls.h. */
};

static void schedule_certificate(void *data, int64_t start_ms, int64_t end_ms)
{
    static const struct {
        int64_t days, percent;
    } leads[] = {[KEY_EXPIRING] = {KEY_WARNING_DAYS, KEY_WARNING_PERCENT},
                 [KEY_EXPIRY_IMMINENT] = {KEY_IMMINENT_DAYS, KEY_IMMINENT_PERCENT},
                 [KEY_EXPIRED] = {0, 0}};
    const struct schedule *s = data;
    if (end_ms < s->first_expiry_ms)
        return;

    for (enum key_finding finding = 0; finding <= KEY_EXPIRED; finding++) {
        struct key_notice *notice = &s->notices[finding];
        int64_t share_ms = (end_ms - start_ms) * leads[finding].percent / 100;
        int64_t from_ms = end_ms - min_i64(leads[finding].days * DAY_MS, share_ms);
        if (notice->expiry_ms == 0 || from_ms < notice->from_ms)
            *notice = (struct key_notice){.from_ms = from_ms, .expiry_ms = end_ms};
    }
}

static void schedule_file(struct key_set *set, enum tls_part part, int64_t first_expiry_ms)
{
    struct schedule schedule = {.notices = set->notices[part], .first_expiry_ms = first_expiry_ms};
    if (first_expiry_ms != 0)
        tls_pem_each_validity(set->texts[part], schedule_certificate, &schedule);
}

void key_set_schedule_notices(struct key_set *set)
{
    schedule_file(set, TLS_PART_CERTIFICATE, set->report.certificate_expiry_ms);
    schedule_file(set, TLS_PART_AUTHORITIES, set->report.authority_expiry_ms);
}

/* Returns the most urgent finding that has begun, or KEY_FINDINGS if none has. */
static enum key_finding urgency_of(const struct key_notice *notices, int64_t now_ms)
{
    enum key_finding urgency = KEY_FINDINGS;
    for (enum key_finding finding = 0; finding <= KEY_EXPIRED; finding++)
        if (notices[finding].expiry_ms != 0 && notices[finding].from_ms <= now_ms)
            urgency = finding;
    return urgency;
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
    } files[] = {{"a CA", TLS_PART_AUTHORITIES}, {"a certificate", TLS_PART_CERTIFICATE}};

    for (size_t i = 0; i < sizeof(files) / sizeof(files[0]); i++) {
        const struct key_notice *notices = set->notices[files[i].part];
        enum key_finding finding = urgency_of(notices, now_ms);
        if (finding == KEY_FINDINGS)
            continue;
        snprintf(message, sizeof(message), "%s in %s %s %s", files[i].subject,
                 source->files[files[i].part].setting, finding == KEY_EXPIRED ? "expired" : "expires",
                 format_deadline(notices[finding].expiry_ms, now_ms, deadline));
        each(data, finding, message);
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
