/* Derives the entries of transfers, and compares a reader's entries with the producers' events. */
#include "tests/torture/bank/verifier.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Amounts are small so that balances often return to zero, which deletes them from the table. */
enum { AMOUNT_MAX = 2 };

struct bank_entry bank_entry_of(uint64_t number, enum bank_side side)
{
    uint64_t hash = (number + 1) * 0x9e3779b97f4a7c15u; /* Fibonacci hashing. */
    hash = (hash ^ hash >> 32) * 0x9e3779b97f4a7c15u >> 24;
    uint64_t from = hash % BANK_ACCOUNTS, distance = 1 + hash / BANK_ACCOUNTS % (BANK_PARTITIONS - 1);
    int amount = 1 + (int)((hash >> 32) % AMOUNT_MAX);
    return side == BANK_DEBIT
               ? (struct bank_entry){number, side, (unsigned)from, -amount}
               : (struct bank_entry){number, side, (unsigned)((from + distance) % BANK_ACCOUNTS), amount};
}

size_t bank_entry_format(const struct bank_entry *entry, char text[BANK_ENTRY_SIZE])
{
    return (size_t)snprintf(text, BANK_ENTRY_SIZE, "%" PRIu64 " %u %+d", entry->number, entry->account,
                            entry->amount);
}

bool bank_entry_parse(const void *text, size_t size, struct bank_entry *entry)
{
    char copy[BANK_ENTRY_SIZE] = "", expected[BANK_ENTRY_SIZE];
    if (size == 0 || size >= sizeof(copy)) {
        return false;
    }
    memcpy(copy, text, size);
    *entry = bank_entry_of(strtoull(copy, NULL, 10), strchr(copy, '-') != NULL ? BANK_DEBIT : BANK_CREDIT);
    return bank_entry_format(entry, expected) == size && memcmp(expected, text, size) == 0;
}

static void *allocate(uint64_t count, size_t size)
{
    void *memory = calloc(count, size);
    if (memory == NULL) {
        abort();
    }
    return memory;
}

void bank_verifier_init(struct bank_verifier *verifier, uint64_t capacity)
{
    *verifier = (struct bank_verifier){capacity, allocate(capacity, sizeof(*verifier->events))};
}

void bank_verifier_close(struct bank_verifier *verifier)
{
    free((void *)verifier->events);
}

void bank_verifier_record(struct bank_verifier *verifier, uint64_t number, enum bank_event event)
{
    verifier->events[number] |= (uint8_t)event;
}

void bank_view_init(struct bank_view *view, const struct bank_verifier *verifier)
{
    *view = (struct bank_view){.verifier = verifier,
                               .copies = allocate(verifier->capacity, sizeof(*view->copies))};
}

void bank_view_close(struct bank_view *view)
{
    free(view->copies);
}

void bank_view_read(struct bank_view *view, const void *text, size_t size)
{
    struct bank_entry entry;
    if (bank_entry_parse(text, size, &entry) && entry.number < view->verifier->capacity) {
        view->early += (view->verifier->events[entry.number] & BANK_COMMIT_SENT) == 0;
        view->copies[entry.number][entry.side]++;
        view->balances[entry.account] += entry.amount;
    } else {
        view->altered++;
    }
    view->entries++;
}

static void check_transfer(const struct bank_view *view, uint64_t number, struct bank_verdict *v)
{
    unsigned events = view->verifier->events[number];
    uint32_t debits = view->copies[number][BANK_DEBIT], credits = view->copies[number][BANK_CREDIT];
    bool acknowledged = (events & BANK_ACKNOWLEDGED) != 0, visible = debits + credits > 0;
    bool may_commit = (events & (BANK_COMMIT_SENT | BANK_ABORTED)) == BANK_COMMIT_SENT;
    v->acknowledged += acknowledged;
    v->visible += visible;
    v->lost += acknowledged && !visible;
    v->torn += (debits == 0) != (credits == 0);
    v->aborted += (visible || acknowledged) && !may_commit;
    v->duplicated += debits > 1 || credits > 1;
    if (v->first_violated == UINT64_MAX && v->lost + v->torn + v->aborted + v->duplicated > 0) {
        v->first_violated = number;
    }
}

struct bank_verdict bank_view_check(const struct bank_view *view, const int64_t table[BANK_ACCOUNTS])
{
    struct bank_verdict v = {.early = view->early, .altered = view->altered, .first_violated = UINT64_MAX};
    int64_t sum = 0;
    for (uint64_t number = 0; number < view->verifier->capacity; number++) {
        check_transfer(view, number, &v);
        for (enum bank_side side = BANK_DEBIT; side < BANK_SIDES; side++) {
            sum += (int64_t)view->copies[number][side] * bank_entry_of(number, side).amount;
        }
        v.wrong_sums += sum != 0 && view->verifier->events[number] != 0;
    }
    for (unsigned account = 0; account < BANK_ACCOUNTS; account++) {
        v.wrong_balances += table[account] != view->balances[account];
    }
    return v;
}

bool bank_verdict_is_clean(const struct bank_verdict *v)
{
    return v->lost + v->torn + v->aborted + v->duplicated + v->early + v->altered + v->wrong_sums +
               v->wrong_balances ==
           0;
}
