/* Rate-limits log lines that remote hosts can trigger. Each message is logged at most once per host and
 * interval, together with the number of lines suppressed since the previous one.
 *
 * The table has a fixed number of slots. When they are all in use, the remaining hosts share one overflow
 * slot. Like the logger, it may only be used on the event loop. */
#ifndef BASE_LOG_LIMIT_H
#define BASE_LOG_LIMIT_H

#include "node/base/logger.h"

enum { LOG_LIMIT_HOSTS = 64, LOG_LIMIT_INTERVAL_MS = 10000 };

/* A zero-initialized struct is ready for use. */
struct log_limit {
    struct log_limit_slot {
        uint64_t key; /* Hash of the message and host; 0 if the slot is free. */
        uint64_t until_ms;
        uint64_t suppressed;
    } slots[LOG_LIMIT_HOSTS + 1]; /* Private. The last slot is the shared overflow slot. */
};

/* Returns -1 if the line must be suppressed, and otherwise the number of lines suppressed since the previous
 * one. `peer` is "host:port"; the port is ignored. */
int64_t log_limit_pass(struct log_limit *l, uint64_t now_ms, const char *message, const char *peer);

/* Calls LOG subject to the rate limit. `fields` must be a string literal. */
#define LOG_LIMITED(limit, now_ms, peer, logger, level, message, fields, ...)                                \
    do {                                                                                                     \
        int64_t suppressed_ = log_limit_pass((limit), (now_ms), (message), (peer));                          \
        if (suppressed_ >= 0)                                                                                \
            LOG((logger), (level), (message), fields " suppressed=%lld", __VA_ARGS__,                        \
                (long long)suppressed_);                                                                     \
    } while (0)

#endif
