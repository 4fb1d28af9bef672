/* Keeps the current key set of each kind of connection, and replaces it when its files change. */
#include "node/security/key_files.h"
#include "node/security/keyring.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* The files are polled by content. File events and modification times miss the symbolic links that Kubernetes
 * swaps. */
enum { CHECK_INTERVAL_MS = 5000, SLOT_METRICS_MAX = 12, SLOTS = TLS_KINDS + KEY_OUTBOUND_SOURCES };

static const char *const kind_names[TLS_KINDS] = {[TLS_FOR_CLIENTS] = "client", [TLS_FOR_PEERS] = "peer"};

/* One attempt to load the files. A worker thread owns it while it is a job. */
struct load {
    struct env_work job;
    struct slot *slot; /* NULL if the keyring has closed meanwhile. Only the event loop uses this field. */
    struct env *env;
    struct tls *tls;
    struct key_source source;
    int64_t now_ms;
    uint8_t digest[KEY_DIGEST_SIZE]; /* Of the files in use; afterwards, of the files that were read. */

    int status;
    bool has_changed;
    struct key_set keys;
    struct error error;
};

/* The keys of one kind of connection. */
struct slot {
    struct keyring *keyring; /* NULL if that kind does not use TLS. */
    struct key_source source;
    struct key_set keys;
    uint8_t digest[KEY_DIGEST_SIZE];
    struct load *load;              /* The job in flight, or NULL. */
    bool must_check_again;          /* A check was requested after that job had started. */
    char failure[ERROR_MESSAGE_SIZE]; /* Why the last check failed; empty if it succeeded. */
    int64_t checked_ms;             /* The wall time at which the last completed check began. */
    bool has_reported_stale_crl;
    uint64_t reloads;
    uint64_t reload_failures;
    struct metric metrics[SLOT_METRICS_MAX];
    unsigned metric_count;
};

struct keyring {
    struct env *env;
    struct logger *logger;
    const struct node_config *config;
    struct tls *tls; /* NULL if TLS is not configured. */
    struct slot slots[SLOTS]; /* Indexed by enum tls_kind. The outbound sources follow. */
    struct env_timer timer;
    void (*listener_changed)(void *data);
    void *listener_data;
};

/* ---- loading ---- */

static struct load *load_create(struct slot *slot)
{
    struct load *load = memory_zalloc(sizeof(*load));
    load->slot = slot;
    load->env = slot->keyring->env;
    load->tls = slot->keyring->tls;
    load->source = slot->source;
    load->now_ms = env_wall_ms(load->env);
    memcpy(load->digest, slot->digest, KEY_DIGEST_SIZE);

    /* Once a CA has expired, the same files count as new: they remain usable if they have another CA. */
    int64_t authority_expiry_ms = slot->keys.report.authority_expiry_ms;
    if (authority_expiry_ms != 0 && authority_expiry_ms <= load->now_ms)
        memset(load->digest, 0, KEY_DIGEST_SIZE);
    return load;
}

static void load_destroy(struct load *load)
{
    key_set_close(&load->keys);
    free(load);
}

/* Rejected files differ from those in use, so each check tries them again. A certificate that is not valid
 * yet is therefore adopted when its time comes. */
static void load_run(struct env_work *job)
{
    struct load *load = container_of(job, struct load, job);
    uint8_t digest[KEY_DIGEST_SIZE];
    load->status = key_set_read(&load->keys, load->env, &load->source, &load->error);
    if (load->status != 0)
        return;
    key_set_digest(&load->keys, digest);
    load->has_changed = memcmp(digest, load->digest, KEY_DIGEST_SIZE) != 0;
    memcpy(load->digest, digest, KEY_DIGEST_SIZE);
    if (!load->has_changed)
        return;

    load->status = key_set_build(&load->keys, load->tls, &load->source, load->now_ms, &load->error);
    if (load->status == 0)
        key_set_schedule_notices(&load->keys);
}

static void warn_about_uncovered_hosts(const struct keyring *k, struct tls_pem certificate)
{
    struct listener_list listeners;
    config_listeners(k->config, &listeners);
    for (unsigned i = 0; i < listeners.count; i++) {
        const struct endpoint *e = &listeners.items[i].advertised;
        if (e->security != LISTENER_PLAINTEXT && !tls_pem_covers_host(certificate, e->address.host))
            LOG(k->logger, LOG_WARN,
                "the certificate does not cover an advertised host, so clients will reject it",
                "setting=tls-cert-file listener=%s protocol=%s host=%s", e->name, e->protocol,
                e->address.host);
    }
}

static void warn_if_world_readable(const struct slot *slot, enum tls_part part)
{
    const struct key_file *file = &slot->source.files[part];
    char path[CONFIG_PATH_SIZE];
    if (slot->keys.is_world_readable[part])
        LOG(slot->keyring->logger, LOG_WARN,
            "every user of this host can read a key file; run chmod o-r on it", "setting=%s file=%s",
            file->setting, logger_quote(path, sizeof(path), file->path));
}

static void warn_about_crls(const struct slot *slot)
{
    const struct tls_report *report = &slot->keys.report;
    if (report->authorities_without_crl > 0)
        LOG(slot->keyring->logger, LOG_WARN,
            "a CA has no CRL in crl-file, so its certificates cannot be revoked", "setting=%s count=%u",
            slot->source.files[TLS_PART_AUTHORITIES].setting, report->authorities_without_crl);
    if (report->is_revoked)
        LOG(slot->keyring->logger, LOG_ERROR,
            "this node's own certificate is revoked; replace it and its key", "setting=%s",
            slot->source.files[TLS_PART_CERTIFICATE].setting);
}

static void warn_once_if_crl_is_stale(struct slot *slot, int64_t now_ms)
{
    int64_t next_update_ms = slot->keys.report.crl_next_update_ms;
    if (next_update_ms == 0 || next_update_ms > now_ms || slot->has_reported_stale_crl)
        return;
    slot->has_reported_stale_crl = true;
    LOG(slot->keyring->logger, LOG_WARN,
        "a CRL is past its next update and stays in use; install a newer one", "kind=%s",
        kind_names[slot->source.kind]);
}

static void take_keys(struct slot *slot, struct load *load)
{
    key_set_close(&slot->keys);
    slot->keys = load->keys;
    load->keys = (struct key_set){0};
    memcpy(slot->digest, load->digest, KEY_DIGEST_SIZE);
}

static void adopt(struct slot *slot, struct load *load)
{
    const struct keyring *k = slot->keyring;
    take_keys(slot, load);
    slot->has_reported_stale_crl = false;
    warn_once_if_crl_is_stale(slot, load->now_ms);
    warn_about_crls(slot);
    warn_if_world_readable(slot, TLS_PART_KEY);
    warn_if_world_readable(slot, TLS_PART_PSKS);
    if (slot->source.kind == TLS_FOR_CLIENTS)
        warn_about_uncovered_hosts(k, slot->keys.texts[TLS_PART_CERTIFICATE]);
}

/* ---- reloading ---- */

/* Reports each distinct failure once, although every check repeats it. */
static void report_failure(struct slot *slot, const char *message)
{
    char reason[ERROR_MESSAGE_SIZE];
    if (strcmp(slot->failure, message) == 0)
        return;
    snprintf(slot->failure, sizeof(slot->failure), "%s", message);
    slot->reload_failures++;
    LOG(slot->keyring->logger, LOG_WARN, "can't reload the TLS files; the previous ones stay in use",
        "kind=%s reason=%s", kind_names[slot->source.kind], logger_quote(reason, sizeof(reason), message));
}

static void finish_check(struct slot *slot, struct load *load)
{
    /* The user of an outbound file reports it if it is unusable. */
    if (slot->source.is_outbound) {
        if (load->status == 0 && load->has_changed)
            take_keys(slot, load);
        return;
    }

    if (load->status != 0) {
        report_failure(slot, error_describe(&load->error));
        return;
    }
    slot->failure[0] = '\0';
    if (!load->has_changed)
        return;
    adopt(slot, load);
    slot->reloads++;
    LOG(slot->keyring->logger, LOG_INFO, "reloaded the TLS files", "kind=%s", kind_names[slot->source.kind]);
    if (slot->source.kind == TLS_FOR_CLIENTS && slot->keyring->listener_changed != NULL)
        slot->keyring->listener_changed(slot->keyring->listener_data);
}

static void start_check(struct slot *slot);

static void on_loaded(struct env_work *job)
{
    struct load *load = container_of(job, struct load, job);
    struct slot *slot = load->slot;
    if (slot != NULL) {
        slot->load = NULL;
        slot->checked_ms = load->now_ms;
        finish_check(slot, load);
        warn_once_if_crl_is_stale(slot, load->now_ms);
        if (slot->must_check_again)
            start_check(slot);
    }
    load_destroy(load);
}

static void start_check(struct slot *slot)
{
    slot->must_check_again = slot->load != NULL;
    if (slot->load != NULL)
        return;
    slot->load = load_create(slot);
    env_work(slot->keyring->env, &slot->load->job, load_run, on_loaded);
}

void keyring_reload(struct keyring *k)
{
    for (struct slot *slot = k->slots; slot < k->slots + SLOTS; slot++)
        if (slot->keyring != NULL)
            start_check(slot);
}

/* Only the next check finds out whether another CA replaces one that has just expired. The dates are
 * therefore judged at the time of the last check, unless the checks hang. */
static int64_t judged_ms(const struct slot *slot)
{
    int64_t now_ms = env_wall_ms(slot->keyring->env);
    return llabs(now_ms - slot->checked_ms) <= 2 * CHECK_INTERVAL_MS ? slot->checked_ms : now_ms;
}

void keyring_each_finding(const struct keyring *k, key_finding_visitor each, void *data)
{
    for (const struct slot *slot = k->slots; slot < k->slots + SLOTS; slot++) {
        if (slot->keyring == NULL)
            continue;
        key_set_each_finding(&slot->keys, &slot->source, judged_ms(slot), each, data);
        if (slot->failure[0] != '\0')
            each(data, KEY_RELOAD_FAILING, slot->failure);
    }
}

static void on_timer(struct env_timer *timer)
{
    struct keyring *k = container_of(timer, struct keyring, timer);
    keyring_reload(k);
    env_timer_start(k->env, timer, CHECK_INTERVAL_MS * NS_PER_MS, on_timer);
}

/* ---- metrics ---- */

static double read_seconds(void *ms)
{
    return (double)*(const int64_t *)ms / 1000;
}

static double read_is_failing(void *data)
{
    const struct slot *slot = data;
    return slot->failure[0] != '\0';
}

static void add_expiry_metrics(struct slot *slot, struct metrics *m, enum tls_part part)
{
    static const struct {
        const char *name, *help;
    } gauges[] = {
        [KEY_EXPIRING] = {"flotilla_tls_certificate_warning_timestamp_seconds",
                          "Unix time from which a certificate in this setting's file is due for renewal."},
        [KEY_EXPIRY_IMMINENT] =
            {"flotilla_tls_certificate_imminent_timestamp_seconds",
             "Unix time from which a certificate in this setting's file is about to expire."},
        [KEY_EXPIRED] = {
            "flotilla_tls_certificate_expiry_timestamp_seconds",
            "Unix time at which the first of the certificates in use from this setting's file expires."}};
    struct key_notice *notices = slot->keys.notices[part];
    char labels[64];
    if (notices[KEY_EXPIRED].expiry_ms == 0)
        return;

    snprintf(labels, sizeof(labels), "setting=\"%s\"", slot->source.files[part].setting);
    for (enum key_finding finding = 0; finding <= KEY_EXPIRED; finding++)
        metrics_add_gauge(m, &slot->metrics[slot->metric_count++], gauges[finding].name, gauges[finding].help,
                          labels, read_seconds, &notices[finding].from_ms);
}

static void add_metrics(struct slot *slot, struct metrics *m)
{
    const struct tls_counters *counters = tls_counters(slot->keyring->tls, slot->source.kind);
    char labels[32];
    snprintf(labels, sizeof(labels), "kind=\"%s\"", kind_names[slot->source.kind]);
    add_expiry_metrics(slot, m, TLS_PART_CERTIFICATE);
    add_expiry_metrics(slot, m, TLS_PART_AUTHORITIES);
    if (slot->keys.texts[TLS_PART_CRLS].size > 0)
        metrics_add_gauge(
            m, &slot->metrics[slot->metric_count++], "flotilla_tls_crl_next_update_timestamp_seconds",
            "Unix time at which the first of the revocation lists in use is due to be replaced.", labels,
            read_seconds, &slot->keys.report.crl_next_update_ms);
    metrics_add_counter(m, &slot->metrics[slot->metric_count++], "flotilla_tls_reloads_total",
                        "Times that changed certificate, key, CA, CRL or secret files were put into use.",
                        labels, &slot->reloads);
    metrics_add_counter(m, &slot->metrics[slot->metric_count++], "flotilla_tls_reload_failures_total",
                        "Times that changed certificate, key, CA, CRL or secret files were rejected.", labels,
                        &slot->reload_failures);
    metrics_add_gauge(m, &slot->metrics[slot->metric_count++], "flotilla_tls_reload_failing",
                      "1 while the TLS files on disk are unusable, so that the node could not restart.",
                      labels, read_is_failing, slot);
    metrics_add_counter(m, &slot->metrics[slot->metric_count++], "flotilla_tls_handshakes_total",
                        "Completed TLS handshakes, excluding HTTPS.", labels, &counters->handshakes);
    metrics_add_counter(m, &slot->metrics[slot->metric_count++], "flotilla_tls_handshake_failures_total",
                        "Failed TLS handshakes, excluding HTTPS.", labels, &counters->failed_handshakes);
}

/* ---- open and close ---- */

static int open_slot(struct keyring *k, enum tls_kind kind, struct metrics *metrics, struct error *error)
{
    struct slot *slot = &k->slots[kind];
    if (!key_source_init(&slot->source, k->config, kind))
        return 0;
    if (k->tls == NULL)
        k->tls = tls_create(k->env);
    slot->keyring = k;
    struct load *load = load_create(slot);
    load_run(&load->job);
    int rv = load->status;
    if (rv == 0) {
        adopt(slot, load);
        add_metrics(slot, metrics);
    } else {
        error_copy(error, &load->error);
    }
    load_destroy(load);
    return rv;
}

static bool open_outbound_slot(struct keyring *k, unsigned index, struct metrics *metrics)
{
    struct slot *slot = &k->slots[TLS_KINDS + index];
    if (!key_source_init_outbound(&slot->source, k->config, index))
        return false;

    slot->keyring = k;
    struct load *load = load_create(slot);
    load_run(&load->job);
    finish_check(slot, load);
    load_destroy(load);
    add_expiry_metrics(slot, metrics, TLS_PART_AUTHORITIES);
    return true;
}

int keyring_open(struct env *env, struct logger *logger, struct metrics *metrics,
                 const struct node_config *config, struct keyring **keyring, struct error *error)
{
    struct keyring *k = memory_zalloc(sizeof(*k));
    k->env = env;
    k->logger = logger;
    k->config = config;
    for (enum tls_kind kind = 0; kind < TLS_KINDS; kind++) {
        int rv = open_slot(k, kind, metrics, error);
        if (rv != 0) {
            keyring_close(k);
            return rv;
        }
    }

    bool has_files = k->tls != NULL;
    for (unsigned i = 0; i < KEY_OUTBOUND_SOURCES; i++)
        has_files |= open_outbound_slot(k, i, metrics);
    if (has_files)
        env_timer_start(env, &k->timer, CHECK_INTERVAL_MS * NS_PER_MS, on_timer);
    *keyring = k;
    return 0;
}

void keyring_close(struct keyring *k)
{
    if (k == NULL)
        return;
    env_timer_stop(k->env, &k->timer);
    for (struct slot *slot = k->slots; slot < k->slots + SLOTS; slot++) {
        if (slot->load != NULL)
            slot->load->slot = NULL;
        for (unsigned i = 0; i < slot->metric_count; i++)
            metrics_remove(&slot->metrics[i]);
        key_set_close(&slot->keys);
    }
    if (k->tls != NULL)
        tls_destroy(k->tls);
    free(k);
}

/* ---- contexts ---- */

static enum tls_verify listener_policy(const struct key_set *keys, enum listener_security security)
{
    if (security == LISTENER_MTLS)
        return TLS_VERIFY_REQUIRED;
    return keys->texts[TLS_PART_AUTHORITIES].size > 0 ? TLS_VERIFY_OPTIONAL : TLS_VERIFY_NONE;
}

struct tls_context *keyring_listener_context(const struct keyring *k, enum listener_security security)
{
    const struct key_set *keys = &k->slots[TLS_FOR_CLIENTS].keys;
    return security != LISTENER_PLAINTEXT ? keys->contexts[listener_policy(keys, security)] : NULL;
}

struct tls_context *keyring_peer_context(const struct keyring *k)
{
    return k->slots[TLS_FOR_PEERS].keys.contexts[TLS_VERIFY_REQUIRED];
}

bool keyring_export_crl(const struct keyring *k, uint32_t issuer_hash, struct bytes *der)
{
    return tls_context_export_crl(keyring_listener_context(k, LISTENER_MTLS), issuer_hash, der) ||
           tls_context_export_crl(keyring_peer_context(k), issuer_hash, der);
}

struct tls_options keyring_listener_options(const struct keyring *k, enum listener_security security)
{
    const struct key_set *keys = &k->slots[TLS_FOR_CLIENTS].keys;
    return (struct tls_options){.certificate = keys->texts[TLS_PART_CERTIFICATE],
                                .key = keys->texts[TLS_PART_KEY],
                                .authorities = keys->texts[TLS_PART_AUTHORITIES],
                                .verify = listener_policy(keys, security)};
}

void keyring_on_listener_change(struct keyring *k, void (*changed)(void *data), void *data)
{
    k->listener_changed = changed;
    k->listener_data = data;
}

enum tls_name keyring_client_name_type(const struct keyring *k)
{
    static const enum tls_name types[] = {[CERTIFICATE_SUBJECT] = TLS_NAME_SUBJECT,
                                          [CERTIFICATE_SAN_DNS] = TLS_NAME_DNS,
                                          [CERTIFICATE_SAN_URI] = TLS_NAME_URI,
                                          [CERTIFICATE_SAN_EMAIL] = TLS_NAME_EMAIL};
    return types[k->config->security.tls_client_user];
}
