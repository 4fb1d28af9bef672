/* Commands a transactional librdkafka producer (drivers/bank.c), and injects faults into it. */
#include "tests/torture/bank/clients.h"

#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
    ABORT_ONE_IN = 8,
    FAULT_ONE_IN = 20,
    KILL_DELAY_MAX_US = 3000,
    FREEZE_MS = BANK_TRANSACTION_TIMEOUT_MS + 1000
};

enum response { OK, ABORTED, FENCED, NONE /* The teller has failed. */ };

static unsigned random_below(struct teller *t, unsigned below)
{
    return (unsigned)rand_r(&t->worker.seed) % below;
}

static enum response fail(struct teller *t, const char *text)
{
    if (!t->worker.has_failed) {
        snprintf(t->worker.error, sizeof(t->worker.error), "%s", text);
        t->worker.has_failed = true;
    }
    return NONE;
}

/* ---- the producer's process ---- */

/* Waits without a limit, because outages have none. The test's thread detects a lack of progress. */
static enum response receive(struct teller *t, const struct driver *driver)
{
    static const char *const names[] = {[OK] = "ok\n", [ABORTED] = "aborted\n", [FENCED] = "fenced\n"};
    char line[sizeof(t->worker.error)] = "";
    if (recv(driver->socket, line, sizeof(line) - 1, 0) <= 0) {
        return fail(t, "the driver exited");
    }
    for (enum response response = OK; response < NONE; response++) {
        if (strcmp(line, names[response]) == 0) {
            return response;
        }
    }
    return fail(t, line);
}

static void submit(const struct driver *driver, const char *line)
{
    send(driver->socket, line, strlen(line), MSG_NOSIGNAL); /* `receive` reports a closed socket. */
}

static enum response call(struct teller *t, const char *line)
{
    submit(&t->driver, line);
    return receive(t, &t->driver);
}

static void end_process(struct driver *driver)
{
    if (driver->pid != 0) {
        driver_kill(driver);
        close(driver->socket);
        driver->pid = 0;
    }
}

/* Returns true once the new process has registered the id, and so has fenced its predecessors. A delayed
 * registration of a killed predecessor can fence it in turn. */
static bool start_process(struct teller *t, struct driver *driver)
{
    const struct bank_workload *w = t->worker.workload;
    const char *const command[] = {w->program, "teller", NULL};
    enum response response = FENCED;
    while (response == FENCED) {
        end_process(driver);
        int error = driver_start(driver, command, &w->scenario->cluster, BANK_LEDGER, t->worker.name,
                                 &w->user, w->log_path);
        response = error == 0 ? receive(t, driver) : fail(t, strerror(error));
    }
    return response == OK;
}

/* ---- transfers ---- */

static void record(struct teller *t, uint64_t number, enum bank_event event)
{
    bank_verifier_record(&t->worker.workload->verifier, number, event);
}

static enum response write_entry(struct teller *t, uint64_t number, enum bank_side side)
{
    struct bank_entry entry = bank_entry_of(number, side);
    char text[BANK_ENTRY_SIZE], line[2 * BANK_ENTRY_SIZE];
    bank_entry_format(&entry, text);
    snprintf(line, sizeof(line), "write %u %s\n", entry.account % BANK_PARTITIONS, text);
    return call(t, line);
}

static enum response open_transfer(struct teller *t, uint64_t number)
{
    enum response response = call(t, "begin\n");
    return response == OK ? write_entry(t, number, BANK_DEBIT) : response;
}

static enum response commit_transfer(struct teller *t, uint64_t number)
{
    enum response response = write_entry(t, number, BANK_CREDIT);
    if (response != OK) {
        return response;
    }
    record(t, number, BANK_COMMIT_SENT);
    response = call(t, "commit\n");
    if (response == OK) {
        record(t, number, BANK_ACKNOWLEDGED);
        t->worker.progress++;
    }
    return response;
}

static enum response abort_transfer(struct teller *t, uint64_t number)
{
    enum response response = write_entry(t, number, BANK_CREDIT);
    response = response == OK ? call(t, "abort\n") : response;
    return response == OK ? ABORTED : response;
}

static enum response kill_open(struct teller *t, uint64_t number)
{
    (void)number;
    end_process(&t->driver);
    return ABORTED;
}

static enum response kill_committing(struct teller *t, uint64_t number)
{
    enum response response = write_entry(t, number, BANK_CREDIT);
    if (response == OK) {
        record(t, number, BANK_COMMIT_SENT);
        submit(&t->driver, "commit\n");
        usleep(random_below(t, KILL_DELAY_MAX_US));
        end_process(&t->driver);
    }
    return response;
}

/* The commit may still succeed, because a coordinator that is down cannot enforce the timeout. */
static enum response freeze(struct teller *t, uint64_t number)
{
    kill(t->driver.pid, SIGSTOP);
    cli_sleep_ms(FREEZE_MS);
    kill(t->driver.pid, SIGCONT);
    return commit_transfer(t, number);
}

static enum response revive_zombie(struct teller *t, uint64_t number)
{
    struct driver successor = {.pid = 0};
    kill(t->driver.pid, SIGSTOP);
    if (start_process(t, &successor)) {
        record(t, number, BANK_ABORTED);
        kill(t->driver.pid, SIGCONT);
        commit_transfer(t, number);
    }
    end_process(&t->driver);
    t->driver = successor;
    return ABORTED;
}

/* Each function continues a transfer whose debit is written. */
static enum response (*const plans[TELLER_PLANS])(struct teller *t, uint64_t number) = {
    [TELLER_COMMIT] = commit_transfer, [TELLER_ABORT] = abort_transfer,
    [TELLER_KILL_OPEN] = kill_open,    [TELLER_KILL_COMMITTING] = kill_committing,
    [TELLER_FREEZE] = freeze,          [TELLER_ZOMBIE] = revive_zombie};

/* The faults take turns, so even a short run includes all of them. */
static enum teller_plan choose_plan(struct teller *t)
{
    if (t->worker.workload->disturbs_tellers && random_below(t, FAULT_ONE_IN) == 0) {
        return TELLER_KILL_OPEN + t->worker.workload->next_fault++ % (TELLER_PLANS - TELLER_KILL_OPEN);
    }
    return random_below(t, ABORT_ONE_IN) == 0 ? TELLER_ABORT : TELLER_COMMIT;
}

/* Returns false if the teller stops, with this transfer still open. */
static bool transfer(struct teller *t)
{
    uint64_t number = t->worker.workload->next_number++;
    if (number >= t->worker.workload->verifier.capacity) {
        fail(t, "the verifier is full");
        return false;
    }
    enum response response = open_transfer(t, number);
    if (response == OK && t->worker.is_stopping) {
        return false;
    }
    if (response == OK) {
        enum teller_plan plan = choose_plan(t);
        t->played[plan]++;
        response = plans[plan](t, number);
    }
    if (response == ABORTED) {
        record(t, number, BANK_ABORTED);
    } else if (response == FENCED) {
        end_process(&t->driver);
    }
    return true;
}

void *teller_main(void *teller)
{
    struct teller *t = teller;
    while (!t->worker.has_failed && (t->driver.pid != 0 || start_process(t, &t->driver)) && transfer(t)) {
        cli_sleep_ms(1000 / TELLER_RATE_MAX);
    }
    end_process(&t->driver);
    return NULL;
}
