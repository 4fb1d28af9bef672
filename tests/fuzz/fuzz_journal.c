/* Fuzzes the journal of votes and snapshots. Any file must either open or be rejected with a message, and a
 * file that opened once must open again. */
#include "node/base/assert.h"
#include "node/storage/journal/journal.h"
#include "tests/fuzz/support/scratch.h"
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void on_durable(void *data, uint64_t sequence)
{
    (void)data;
    (void)sequence;
}

static void on_failed(void *data, int status)
{
    (void)data;
    ASSERT(status < 0);
}

static void on_closed(void *data)
{
    *(bool *)data = true;
}

static bool open_and_close(struct scratch *s, const char *path)
{
    struct journal_options options = {
        .env = s->env, .path = path, .durable = on_durable, .failed = on_failed};
    struct journal *journal = NULL;
    struct error error;
    bool closed = false;
    if (journal_open(&options, &journal, &error) != 0) {
        ASSERT(error.message[0] != '\0');
        return false;
    }
    journal_close(journal, on_closed, &closed);
    while (!closed)
        env_run_once(s->env, false);
    return true;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct scratch *s = scratch_get();
    char path[128];
    scratch_clear(s);
    scratch_write(s, "journal", data, size);
    scratch_path(s, "journal", path, sizeof(path));
    if (open_and_close(s, path))
        ASSERT(open_and_close(s, path));
    return 0;
}
