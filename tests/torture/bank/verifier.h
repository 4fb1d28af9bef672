/* Records the events of every transfer of the bank workload (bank.h), and checks the readers' results.
 *
 * A transfer is one transaction with two entries in different partitions of the ledger: a debit and a credit
 * of the same amount. Both follow from the transfer's number, and each number is attempted only once. Every
 * account starts at zero and may be overdrawn.
 *
 * Transactions do not give a reader a snapshot: it sees partitions at different positions, so its running
 * sum includes transfers that it has read only in part. "The sum never changes" therefore means that once
 * the reader has caught up, the amounts that it has read from transfers 0 to N add up to zero, for every N.
 *
 * Any thread may record events. Each view belongs to one thread at a time. */
#ifndef TESTS_TORTURE_BANK_VERIFIER_H
#define TESTS_TORTURE_BANK_VERIFIER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { BANK_ACCOUNTS = 600, BANK_PARTITIONS = 6, BANK_ENTRY_SIZE = 64, BANK_TRANSACTION_TIMEOUT_MS = 5000 };

enum bank_side { BANK_DEBIT, BANK_CREDIT, BANK_SIDES };

struct bank_entry {
    uint64_t number;
    enum bank_side side;
    unsigned account; /* Its partition is account % BANK_PARTITIONS. */
    int amount;
};

/* A transfer with BANK_COMMIT_SENT alone has an unknown outcome: it may be visible, but only completely. */
enum bank_event {
    BANK_COMMIT_SENT = 1, /* Record it before the producer can send the request. */
    BANK_ACKNOWLEDGED = 2,
    BANK_ABORTED = 4 /* Its producer has aborted it, or was fenced before it tried to commit. */
};

struct bank_verifier {
    uint64_t capacity;       /* Numbers are below this limit. */
    _Atomic uint8_t *events; /* A set of bank_event for each transfer. */
};

/* The entries that one read_committed reader has received. */
struct bank_view {
    const struct bank_verifier *verifier;
    uint32_t (*copies)[BANK_SIDES];
    int64_t balances[BANK_ACCOUNTS];
    _Atomic uint64_t entries;
    uint64_t early, altered;
};

struct bank_verdict {
    uint64_t acknowledged, visible;
    /* The violations. */
    uint64_t lost;       /* Acknowledged transfers of which the reader has no entry. */
    uint64_t torn;       /* Transfers of which it has only one side. */
    uint64_t aborted;    /* Transfers that are visible or acknowledged although they cannot have committed. */
    uint64_t duplicated; /* Transfers with an entry that it has received twice. */
    uint64_t early;      /* Entries that it received before their commit was sent. */
    uint64_t altered;    /* Entries that no producer sent. */
    uint64_t wrong_sums; /* Values of N for which the sum is not zero. */
    uint64_t wrong_balances; /* Accounts whose balance in the table differs from their entries. */
    uint64_t first_violated; /* The lowest number with one of the first four violations, or UINT64_MAX. */
};

struct bank_entry bank_entry_of(uint64_t number, enum bank_side side);
/* Writes the entry as NUL-terminated text, and returns its length. */
size_t bank_entry_format(const struct bank_entry *entry, char text[BANK_ENTRY_SIZE]);
/* Returns false unless `text` is exactly the text of an entry. */
bool bank_entry_parse(const void *text, size_t size, struct bank_entry *entry);

void bank_verifier_init(struct bank_verifier *verifier, uint64_t capacity);
void bank_verifier_close(struct bank_verifier *verifier);
void bank_verifier_record(struct bank_verifier *verifier, uint64_t number, enum bank_event event);

void bank_view_init(struct bank_view *view, const struct bank_verifier *verifier);
void bank_view_close(struct bank_view *view);
/* Records an entry. Call it as soon as the reader has received the entry. */
void bank_view_read(struct bank_view *view, const void *text, size_t size);
/* Checks a view that has reached the end of the ledger. `table` is the content of the topic of balances. */
struct bank_verdict bank_view_check(const struct bank_view *view, const int64_t table[BANK_ACCOUNTS]);
bool bank_verdict_is_clean(const struct bank_verdict *verdict);

#endif
