/* The settings of a queue. One table defines their names, syntax and defaults for all protocols and the tool
 * (docs/reference/queue-settings.md). The metadata stores them as text, and `struct queue_settings` holds the
 * parsed result. A duration is a number with a unit, such as "250ms" or "30s". A limit of "none" has no
 * effect. Besides the names of the table, a queue accepts labels (proto/label.h).
 *
 * All functions are pure and may be called on any thread. */
#ifndef PROTO_QUEUE_SETTINGS_H
#define PROTO_QUEUE_SETTINGS_H

#include "proto/contract.h"
#include "proto/error.h"
#include "proto/label.h"
#include "proto/queue/message.h"

#define SETTING_ACCESS_POLICY   "access-policy" /* An exchange has it too. */
#define SETTING_REDRIVE_ALLOW   "redrive-allow-policy"
#define SETTING_ENCRYPTION      "require-encryption"
#define SETTING_DELIVERY_POLICY "delivery-policy" /* Only of an exchange. */

enum {
    QUEUE_NO_LIMIT = -1,
    /* Limit on the settings in one declaration or change, which can replace all labels. */
    QUEUE_SETTINGS_MAX = 64 + 2 * LABELS_MAX,
    QUEUE_SETTING_VALUE_MAX = 1024, /* Limit in bytes on a value, except labels, policies and subjects. */
    POLICY_DOCUMENT_MAX = 20 << 10,
};

enum queue_start { QUEUE_START_LATEST, QUEUE_START_EARLIEST };
enum queue_backoff { BACKOFF_EXPONENTIAL, BACKOFF_LINEAR };
/* Selects the outcomes after which a message waits: OUTCOME_RETRY is "failed", OUTCOME_RELEASE "released". */
enum queue_backoff_on { BACKOFF_ON_FAILED, BACKOFF_ON_RELEASED, BACKOFF_ON_ALL, BACKOFF_ON_NONE };
enum queue_overflow { OVERFLOW_DROP_HEAD, OVERFLOW_REJECT_PUBLISH, OVERFLOW_REJECT_PUBLISH_DLX };
enum queue_dead_letter { DEAD_LETTER_QUEUE, DEAD_LETTER_EXCHANGE, DEAD_LETTER_DROP };
/* With DEAD_LETTER_ON_FAILED, the messages that expire or exceed a length limit are dropped. With
 * DEAD_LETTER_ON_EXHAUSTED, the rejected ones are too. */
enum queue_dead_letter_on { DEAD_LETTER_ON_ALL, DEAD_LETTER_ON_FAILED, DEAD_LETTER_ON_EXHAUSTED };

/* A queue without dedup-window keeps the ids of the messages that demand a check for this long. A transient
 * one has only its memory for them. */
enum { IMPLIED_WINDOW_MS = 24 * 60 * 60 * 1000, IMPLIED_TRANSIENT_WINDOW_MS = 60 * 1000 };
enum { AMQP_CONSUMER_TIMEOUT_MS = 30 * 60 * 1000 }; /* The default of a queue that is declared over AMQP. */
enum queue_amqp_type { AMQP_TYPE_NONE, AMQP_TYPE_CLASSIC, AMQP_TYPE_QUORUM };
/* With an affinity, all unsettled deliveries of a key are with one consumer, in order. A sticky key stays
 * there until that consumer leaves. A balanced key also moves to a new consumer, once it has no delivery. */
enum key_affinity { KEY_AFFINITY_NONE = 0, KEY_AFFINITY_STICKY = 1, KEY_AFFINITY_BALANCED = 2 };
enum queue_dead_letter_strategy { DEAD_LETTER_AT_MOST_ONCE, DEAD_LETTER_AT_LEAST_ONCE };
enum queue_amqp_nack { AMQP_NACK_FAILED, AMQP_NACK_RELEASED };
enum queue_paused { QUEUE_RUNNING, QUEUE_PAUSED_BY_USER, QUEUE_PAUSED_BY_BREAKER };

/* Each comment gives the setting's name, its values and, in brackets, its default. Strings point to the text
 * that was parsed, and are NULL if they are not set. */
struct queue_settings {
    /* These settings are fixed when the queue is created. */
    const char *topic;         /* topic: the topic to attach to [own storage] */
    const char *filter;        /* filter: a selector; only for attached queues [all records] */
    enum queue_start start;    /* start: latest, earliest; only for attached queues [latest] */
    uint32_t partitions;       /* partitions: only for own storage [1] */
    uint32_t replicas;         /* replicas: only for own storage; 0 is the cluster's default [0] */
    uint32_t priorities;       /* priorities: number of levels, 1 to 256 [1] */
    uint32_t default_priority; /* default-priority: for messages without one [0] */
    bool ordered_by_key;       /* order: none, key; excludes priorities and delayed messages [none] */
    bool auto_delete;          /* auto-delete: delete the queue when its last consumer leaves [false] */

    /* These settings can be changed at any time. */
    bool hold;                   /* hold: unsettled messages suspend the topic's retention by age [true] */
    int64_t lease_ms;            /* lease: for protocols that can extend a lease [30s] */
    int64_t consumer_timeout_ms; /* consumer-timeout: the lease for protocols that cannot [none] */
    int64_t max_attempts;        /* max-attempts: the number of failures that dead-letters a message [10] */
    enum queue_backoff backoff;  /* backoff: exponential (min * 2^(n-1)), linear (min * n) [exponential] */
    enum queue_backoff_on backoff_on; /* backoff-on: failed, released, all, none [failed] */
    int64_t backoff_min_ms;           /* backoff-min [1s] */
    int64_t backoff_max_ms;           /* backoff-max [5m] */
    uint32_t jitter_percent;          /* jitter: a back-off is shortened by up to this percentage [20] */
    int64_t ttl_ms;                   /* ttl [none] */
    int64_t expires_ms;               /* expires: delete the queue after it was unused for this long [none] */
    int64_t max_length;               /* max-length: limit on ready messages, per partition [none] */
    int64_t max_bytes;                /* max-bytes: limit on their bodies, per partition [none] */
    /* overflow: drop-head, reject-publish, reject-publish-dlx; only the first for attached queues [drop-head]
     */
    enum queue_overflow overflow;
    bool single_active_consumer; /* single-active-consumer [false] */
    int64_t rate;                /* rate: limit on deliveries per second, over all partitions [none] */
    int64_t dedup_window_ms;     /* dedup-window: drop repeated message ids; only for own storage [none] */
    enum queue_dead_letter dead_letter;  /* dead-letter: queue, exchange, drop [queue] */
    const char *dead_letter_queue;       /* dead-letter-queue: created on demand [NAME.dead] */
    const char *dead_letter_exchange;    /* dead-letter-exchange: empty for the default exchange */
    const char *dead_letter_routing_key; /* dead-letter-routing-key [the message's routing keys] */
    int64_t
        breaker_percent; /* breaker: pause when more than this share of a window is dead-lettered [none] */
    uint32_t breaker_window;  /* breaker-window: number of recently settled messages [100] */
    enum queue_paused paused; /* paused: false, true, breaker [false] */

    /* These settings can be changed too. In the metadata, the texts may be encrypted. */
    const char *webhook_url;      /* webhook-url */
    const char *webhook_secret;   /* webhook-secret: see proto/security/webhook_signature.h [unsigned] */
    int64_t webhook_timeout_ms;   /* webhook-timeout [15s] */
    uint32_t webhook_concurrency; /* webhook-concurrency [8] */
    const char *callback_secret;  /* callback-secret [no callbacks] */

    /* The next two are fixed, and only for attached queues. */
    const char *start_offsets; /* start-offsets: such as "0:120,3:77"; overrides start and start-time */
    int64_t start_time_ms;     /* start-time: in ms since the epoch; excludes start=earliest [none] */
    int64_t max_in_flight;     /* max-in-flight: limit on leased messages, per partition [none] */
    bool counts_backlog;       /* count-backlog: read ahead to count the ready messages [false] */
    int64_t delay_ms;          /* delay: for messages without their own; only for own storage [0] */
    int64_t max_message_bytes; /* max-message-bytes: limit on a body; only for own storage [none] */
    enum queue_dead_letter_on dead_letter_on; /* dead-letter-on [all] */
    bool reads_uncommitted;                   /* read-uncommitted: only for attached queues [false] */

    /* These are only for attached queues. See proto/queue/subjects.h. */
    const char *subjects;  /* subjects: patterns, separated by spaces [all subjects] */
    int64_t latest_before; /* latest-before: fixed; below this offset, one record for each subject [none] */
    const char *deliver_subject; /* deliver-subject: its subscribers receive the messages */

    /* These settings are only for own storage. */
    enum contract_level schema_validation; /* schema-validation: none, id, payload [none] */
    const char *schema_subject;            /* schema-subject [NAME-value] */

    /* A stream is a topic of one partition under a queue's name. Exchanges route to it like to any queue, but
     * it has no message state: its readers choose their own offsets. Without `topic`, declaring the stream
     * creates its topic, deleting it deletes the topic, and max-age, max-bytes and segment-bytes are the
     * topic's retention. It accepts only the settings for which queue_setting_fits is true. */
    bool is_stream;        /* stream: fixed [false] */
    int64_t max_age_ms;    /* max-age [none] */
    int64_t segment_bytes; /* segment-bytes [none, which leaves the topic's own value] */

    enum queue_amqp_type amqp_type; /* amqp-type: none, classic, quorum; see proto/queue/policy.h [none] */

    enum queue_amqp_nack amqp_nack; /* amqp-nack: failed, released; the outcome of basic.nack [failed] */
    /* dead-letter-strategy: at-most-once, at-least-once; see queue_keeps_unroutable [at-most-once] */
    enum queue_dead_letter_strategy dead_letter_strategy;

    enum key_affinity key_affinity; /* key-affinity: none, sticky, balanced; for all consumers [none] */

    /* The policies are JSON documents, which the service checks. */
    const char *access_policy;        /* access-policy */
    const char *redrive_allow_policy; /* redrive-allow-policy [any source] */
    bool requires_encryption;         /* require-encryption [false] */

    const char *subscription_of; /* subscription-of: fixed; the exchange for which the webhook delivers */
};

struct queue_setting {
    const char *name;
    const char *value; /* In a change, NULL restores the default. */
};

struct queue_setting_key {
    const char *name;
    const char *default_value;
    const char *help; /* A one-line description. */
    bool is_fixed;    /* True if the setting cannot be changed after the queue's creation. */
};
/* Returns the key with this position in the documentation's order, or NULL after the last one. */
const struct queue_setting_key *queue_setting_key(size_t index);
/* Returns NULL for a label or an unknown name. */
const struct queue_setting_key *queue_setting_find(const char *name);
/* Writes a description of the values that the key allows, such as "1 to 32". */
void queue_setting_allowed(const struct queue_setting_key *key, char *text, size_t size);
/* Returns the word that stands for the key's value in a usage text, such as "TIME". */
const char *queue_setting_placeholder(const struct queue_setting_key *key);
/* Returns a size or a duration in its largest exact unit, which is written to `out`, or else `value`. `out`
 * has UNITS_TEXT_SIZE bytes. */
const char *queue_setting_with_unit(const char *name, const char *value, char *out);
/* Returns false if a stream, or any other queue, must leave this setting at its default. A label fits both.
 */
bool queue_setting_fits(const char *name, bool is_stream);
/* Accepts any name. */
bool queue_setting_is_secret(const char *name);
/* Returns true for a secret, and for a webhook's URL that may hold a token: one with a query, or with a long
 * path segment. */
bool queue_setting_needs_encryption(const char *name, const char *value);
/* Returns true for such a value in the form that only the metadata has (proto/security/encrypted_text.h). */
bool queue_setting_is_encrypted(const char *name, const char *value);
/* Returns `value`, which may be NULL, or a placeholder for a secret. Every value that is sent to a client,
 * printed or logged must pass through this function. */
const char *queue_setting_shown(const char *name, const char *value);
#define QUEUE_SETTING_HIDDEN "(hidden)"
/* Returns how much of such a result may be logged. A URL that may hold a token ends after its host. */
int queue_setting_logged_length(const char *name, const char *shown);

/* Parses the settings on top of the defaults, and checks the rules that involve several of them. The strings
 * of `set` must outlive `settings`. Returns 0, or ERR_INVALID_CONFIG with a message that names the setting
 * and its allowed values. The syntax of `filter` is not checked. If a name is repeated, its last value
 * counts. Setting dead-letter-exchange changes the default of dead-letter to exchange. */
int queue_settings_parse(struct queue_settings *settings, const struct queue_setting *set, size_t count,
                         struct error *error);
/* Works like queue_settings_parse. After an error, `*setting` is the name of the setting at fault, or "" if
 * no single one is. */
int queue_settings_check(struct queue_settings *settings, const struct queue_setting *set, size_t count,
                         const char **setting, struct error *error);
/* Returns true if the setting `name`, which must be in the table, has the same value in both. */
bool queue_settings_agree(const struct queue_settings *a, const struct queue_settings *b, const char *name);
/* Returns the last value that the list has for a setting or a label, or NULL. */
const char *queue_setting_value(const struct queue_setting *set, size_t count, const char *name);
/* Returns the first of the changes that would have an effect on the text of `set`, or NULL. */
const struct queue_setting *queue_settings_difference(const struct queue_setting *set, size_t count,
                                                      const struct queue_setting *changes,
                                                      size_t change_count);
/* Returns the size of the names and values, without the entries that have no value. */
size_t queue_settings_bytes(const struct queue_setting *set, size_t count);
/* Adds a setting or a label of an exchange to `usage`. Returns 0, or ERR_INVALID_CONFIG. */
int exchange_setting_check(struct label_usage *usage, const char *name, const char *value,
                           struct error *error);
static inline bool exchange_setting_exists(const char *name)
{
    return exchange_setting_check(NULL, name, NULL, NULL) == 0;
}
/* Returns the partition's entry in `start-offsets`, or -1 if it has none. */
int64_t queue_settings_start_offset(const struct queue_settings *s, uint32_t partition);
/* Writes the name of the queue that receives the dead letters of `queue` under DEAD_LETTER_QUEUE. */
void queue_dead_letter_name(const char *queue, const struct queue_settings *settings,
                            char name[QUEUE_NAME_MAX + 1]);

/* Returns true if a transient queue can have these settings. It has one partition and no topic. */
static inline bool queue_settings_fit_transient(const struct queue_settings *s)
{
    return !s->is_stream && s->topic == NULL && s->partitions == 1 && s->replicas == 0;
}

/* Returns true if a dead letter without a route waits for one. As in RabbitMQ, that needs reject-publish:
 * with another overflow, a length limit would produce waiting letters without end. */
static inline bool queue_keeps_unroutable(const struct queue_settings *s)
{
    return s->dead_letter_strategy == DEAD_LETTER_AT_LEAST_ONCE && s->overflow == OVERFLOW_REJECT_PUBLISH;
}

/* Returns true if the queue's leader decides about each published record. */
static inline bool queue_settings_screen_publishes(const struct queue_settings *s)
{
    bool is_limited = s->max_length != QUEUE_NO_LIMIT || s->max_bytes != QUEUE_NO_LIMIT;
    return s->dedup_window_ms != QUEUE_NO_LIMIT || (is_limited && s->overflow != OVERFLOW_DROP_HEAD);
}

#endif
