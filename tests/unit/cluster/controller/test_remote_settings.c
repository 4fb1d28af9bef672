/* Tests the controller's rules for the settings of remote storage. */
#include "tests/unit/cluster/fixture.h"

#include "node/cluster/archive_changes.h"
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "proto/error.h"
#include <string.h>

#define ON "remote.storage.enable=true "

enum verb { CREATE, ALTER, DEFAULTS };

/* Sends `text`, in which "name=value" sets and "name" resets. Expects a success if `reason` is NULL. */
static void change(struct fixture *f, enum verb verb, const char *topic, const char *text, const char *reason)
{
    struct topic_config_entry entries[8];
    char copy[512];
    size_t count = 0;
    for (char *rest = strcpy(copy, text); rest != NULL && *rest != '\0';) {
        char *value = strsep(&rest, " ");
        const char *name = strsep(&value, "=");
        entries[count++] = (struct topic_config_entry){.name = name, .value = value};
    }
    struct operation o = {0};
    if (verb == CREATE)
        cluster_create_topic(cluster_of(f, 1), &o.op, topic, 1, 1, entries, count, on_done);
    else if (verb == ALTER)
        cluster_alter_topic(cluster_of(f, 1), &o.op, topic, 0, entries, count, on_done);
    else
        cluster_alter_defaults(cluster_of(f, 1), &o.op, entries, count, false, on_done);
    RUN_UNTIL(f, o.is_done);
    if (o.op.status != (reason != NULL ? ERR_INVALID_CONFIG : 0) ||
        (reason != NULL && strstr(o.error.message, reason) == NULL))
        fail_msg("%s: status %d: %s", text, o.op.status, o.error.message);
}

static struct fixture *with_archive(void **state)
{
    for (uint32_t id = 1; id <= NODES; id++)
        cluster_declare_archive(cluster_of(*state, id));
    return *state;
}

TEST_FIXTURE(fixture_open, fixture_close);

TEST(test_remote_storage_without_archive_is_rejected)
{
    struct fixture *f = *state;
    change(f, CREATE, "t", ON, "needs a bucket");
    change(f, CREATE, "t", "remote.storage.enable=false local.retention.ms=999999999999", NULL);
    change(f, ALTER, "t", ON "local.retention.ms", "needs a bucket");
}

TEST(test_local_limit_above_total_is_rejected)
{
    struct fixture *f = with_archive(state);
    change(f, CREATE, "t", ON "retention.ms=10 local.retention.ms=11", "must not exceed retention.ms=10");
    change(f, CREATE, "t", ON "local.retention.ms=-1", "(no limit) must not exceed");
    change(f, CREATE, "t", ON "retention.bytes=0 local.retention.bytes=1", "retention.bytes=0");
    change(f, CREATE, "t", ON "retention.bytes=5 local.retention.bytes=-1", "retention.bytes=5");
    change(f, CREATE, "t", ON "local.retention.ms=1000 local.retention.bytes=99", NULL);
    change(f, ALTER, "t", "retention.bytes=98", "local.retention.bytes=99");
    change(f, ALTER, "t", "retention.bytes=99", NULL);
    change(f, DEFAULTS, NULL, "log.retention.ms=999", "in topic t, local.retention.ms=1000");
    change(f, ALTER, "t", "local.retention.ms", NULL);
    change(f, DEFAULTS, NULL, "log.local.retention.ms=-1", "in topic t");
    change(f, ALTER, "t", "retention.ms=-1 local.retention.ms=-1", NULL);
    change(f, ALTER, "t", "retention.ms", "must not exceed");
}

TEST(test_topic_that_must_stay_local_is_rejected_in_both_directions)
{
    struct fixture *f = with_archive(state);
    static const char *const obstacles[][3] = {
        {"compacted", "cleanup.policy=compact,delete", "cleanup.policy=compact"},
        {"stream", "subjects=a.*", "index by subject"},
        {"counted", "retention.messages=5", "index by subject"},
        {"work", "retention.policy=workqueue", "retention.policy"},
    };
    change(f, CREATE, "tiered", ON, NULL);
    for (size_t i = 0; i < sizeof obstacles / sizeof obstacles[0]; i++) {
        change(f, ALTER, "tiered", obstacles[i][1], obstacles[i][2]);
        change(f, CREATE, obstacles[i][0], obstacles[i][1], NULL);
        change(f, ALTER, obstacles[i][0], ON, obstacles[i][2]);
    }
    change(f, CREATE, "both", ON "cleanup.policy=compact", "cleanup.policy=compact");
    change(f, DEFAULTS, NULL, "log.cleanup.policy=compact", "in topic");
    change(f, ALTER, OFFSETS_TOPIC, ON, "an internal topic");
}

TEST(test_turning_off_needs_explicit_choice)
{
    struct fixture *f = with_archive(state);
    change(f, CREATE, "t", ON "local.retention.ms=1000", NULL);
    change(f, ALTER, "t", "remote.storage.enable=false", "remote.log.delete.on.disable=true");
    change(f, ALTER, "t", "remote.storage.enable", "remote.log.delete.on.disable=true");
    change(f, ALTER, "t", "remote.log.copy.disable=true", "must equal retention.ms");
    change(f, ALTER, "t", "remote.log.copy.disable=true local.retention.ms=-2", NULL);
    change(f, ALTER, "t", "local.retention.bytes=5", "must equal retention.bytes");
    change(f, ALTER, "t", "remote.storage.enable=false", "remote.log.delete.on.disable=true");
    change(f, ALTER, "t", "remote.storage.enable=false remote.log.delete.on.disable=true", NULL);
    change(f, ALTER, "t", "remote.log.delete.on.disable cleanup.policy=compact", NULL);
}

/* A node that lacks `archive` can become the controller of a cluster that has remote records. */
TEST(test_turning_off_on_controller_without_archive_needs_confirmation)
{
    struct fixture *f = with_archive(state);
    struct operation o = {0};
    uint8_t location[] = "\x0a\x09"
                         "file:///a";
    change(f, CREATE, "t", ON, NULL);
    struct archive_meta wanted = *metadata_archive(cluster_metadata(cluster_of(f, 1)));
    wanted.remote = (ProtobufCBinaryData){sizeof location - 1, location};
    cluster_set_archive(cluster_of(f, 1), &o.op, &wanted, on_done);
    RUN_UNTIL(f, o.is_done);
    assert_int_equal(o.op.status, 0);
    for (uint32_t id = 1; id <= NODES; id++)
        cluster_of(f, id)->has_archive = false;
    change(f, ALTER, "t", "remote.storage.enable=false cleanup.policy=compact", "confirm");
    change(f, ALTER, "t", "remote.storage.enable=false remote.log.delete.on.disable=true", NULL);
}
