/* Loads what the next append needs into the CPU's cache (base/prefetch.h). */
#ifndef STORAGE_LOG_LOG_PREFETCH_H
#define STORAGE_LOG_LOG_PREFETCH_H

struct log;

/* Prefetches the log itself, and does not read it. */
void log_prefetch(const struct log *log);
/* Reads the log, and prefetches what it points to. */
void log_prefetch_end(const struct log *log);

#endif
