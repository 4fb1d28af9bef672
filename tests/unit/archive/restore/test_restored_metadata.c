/* Tests the metadata of a restored cluster, and that ordinary nodes run on it and on the filler's logs. */
#include "node/cluster/metadata/log/metadata_secrets.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/metadata/queues/queue_tables.h"
#include <stdint.h>

#include "tests/runner/c_test.h"

#include "node/app/node_internal.h"
#include "node/archive/catalog/reader.h"
#include "node/cluster/metadata/access/permissions.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/recovery/restored_metadata.h"
#include "proto/error.h"
#include "proto/util/units.h"
#include "tests/unit/archive/helper_model.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/protocols/sasl_client.h"
#include <stdio.h>

enum { PARTITIONS_MAX = 300 };

static uint64_t seed;
static const struct archive_meta paused = {.revision = 5, .owner = 6, .is_paused = true};
static struct error failure;

/* ---- building metadata ---- */

static void add_node(struct metadata *m, uint32_t id, const char *rack)
{
    Flotilla__NodeRecord node = FLOTILLA__NODE_RECORD__INIT;
    node.id = id;
    node.rack = (char *)rack;
    assert_int_equal(tables_put_node(m, &node), 0);
}

static struct metadata *with_nodes(uint32_t first, uint32_t count)
{
    struct metadata *m = metadata_create();
    for (uint32_t id = first; id < first + count; id++)
        add_node(m, id, "");
    return m;
}

/* Applies the command, and also appends it to the model's metadata log unless that is NULL. */
static void apply(struct metadata *m, struct model *model, const Flotilla__MetadataCommand *command)
{
    struct slice packed = archive_pack(&METADATA_ENTRY(command)->base);
    assert_int_equal(metadata_apply(m, packed.data, packed.size), 0);
    if (model != NULL)
        model_append_value(model, METADATA_GROUP_ID, packed.data, packed.size);
    slice_unref(&packed);
}

static struct topic_meta *add_topic(struct metadata *m, struct model *model, const char *name, unsigned count,
                                    unsigned replicas, int64_t start_offset)
{
    static Flotilla__PartitionRecord partitions[PARTITIONS_MAX], *list[PARTITIONS_MAX];
    uint32_t nodes[] = {7, 8, 9};
    uint8_t id[TOPIC_ID_SIZE] = {(uint8_t)name[0]};
    Flotilla__TopicRecord topic = FLOTILLA__TOPIC_RECORD__INIT;
    Flotilla__CreateTopic body = FLOTILLA__CREATE_TOPIC__INIT;
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    for (unsigned i = 0; i < count; i++) {
        flotilla__partition_record__init(list[i] = &partitions[i]);
        list[i]->index = i;
        list[i]->raft_group_id = metadata_next_group_id(m) + i;
        list[i]->replicas = nodes;
        list[i]->n_replicas = replicas;
        list[i]->start_offset = start_offset;
    }
    topic.name = (char *)name;
    topic.id = (ProtobufCBinaryData){sizeof id, id};
    topic.partitions = list;
    topic.n_partitions = count;
    body.topic = &topic;
    command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_CREATE_TOPIC;
    command.create_topic = &body;
    apply(m, model, &command);
    return (struct topic_meta *)metadata_topic(m, name);
}

/* Destroys both arguments. */
static struct metadata *restore(struct metadata *archived, struct metadata *host)
{
    struct bytes packed;
    struct metadata *m = metadata_create();
    bytes_init(&packed);
    if (restored_snapshot(archived, NULL, host, "kept", &paused, &packed, &failure) != 0)
        fail_msg("%s", failure.message);
    assert_int_equal(metadata_restore(m, packed.data, packed.size), 0);
    bytes_close(&packed);
    metadata_destroy(archived);
    metadata_destroy(host);
    return m;
}

/* ---- the metadata alone ---- */

TEST(test_replication_factor_fits_the_host_and_can_grow_back)
{
    for (uint32_t nodes = 1; nodes <= 5; nodes++) {
        struct metadata *m = with_nodes(7, 3);
        add_topic(m, NULL, "three", 1, 3, 0);
        add_topic(m, NULL, "one", 1, 1, 0);
        add_topic(m, NULL, "internal", 1, 1, 0)->internal = true;
        add_topic(m, NULL, "special", 1, 2, 0)->partitions[0].own_factor = 2;
        m = restore(m, with_nodes(1, nodes));
        assert_int_equal(metadata_topic(m, "three")->partitions[0].replica_count, nodes < 3 ? nodes : 3);
        assert_int_equal(metadata_topic(m, "three")->wanted_replicas, nodes < 3 ? 3 : 0);
        assert_int_equal(metadata_topic(m, "one")->partitions[0].replica_count, 1);
        assert_int_equal(metadata_topic(m, "one")->wanted_replicas, 0);
        assert_int_equal(metadata_topic(m, "internal")->partitions[0].replica_count, nodes < 3 ? nodes : 3);
        assert_int_equal(metadata_topic(m, "special")->partitions[0].own_factor, 2);
        assert_int_equal(metadata_topic(m, "special")->wanted_replicas, 0);
        metadata_destroy(m);
    }
}

/* The nodes switch at different times, and the source's own disks may return afterwards. */
TEST(test_restored_cluster_keeps_its_own_founding_id)
{
    struct metadata *archived = with_nodes(7, 3), *host = with_nodes(7, 3);
    add_topic(archived, NULL, OFFSETS_TOPIC, 1, 3, 0);
    add_topic(host, NULL, OFFSETS_TOPIC, 1, 3, 0)->id[7] = 1;
    const uint64_t own = metadata_founding_id(host);
    assert_int_not_equal(own, metadata_founding_id(archived));

    struct metadata *m = restore(archived, host);
    assert_int_equal(metadata_founding_id(m), own);
    metadata_destroy(m);
}

TEST(test_placement_spans_racks_and_changes_little_with_a_new_node)
{
    static const char *const racks[] = {"a", "b", "c"};
    struct metadata *m = with_nodes(7, 3), *six = metadata_create(), *seven = metadata_create();
    const struct topic_meta *topic = add_topic(m, NULL, "t", PARTITIONS_MAX, 3, 0);
    unsigned replicas[7] = {0};
    for (uint32_t id = 1; id <= 7; id++) {
        add_node(seven, id, racks[id % 3]);
        if (id < 7)
            add_node(six, id, racks[id % 3]);
    }
    for (unsigned i = 0; i < PARTITIONS_MAX; i++) {
        struct node_set before = restored_replicas(six, topic, &topic->partitions[i]);
        struct node_set after = restored_replicas(seven, topic, &topic->partitions[i]);
        unsigned used_racks = 0;
        for (unsigned k = 0; k < before.count; k++) {
            used_racks |= 1u << before.ids[k] % 3;
            replicas[before.ids[k]]++;
        }
        assert_int_equal(used_racks, 7);
        assert_int_equal(node_set_minus(&after, &before).count, node_set_has(&after, 7));
    }
    for (uint32_t id = 1; id <= 6; id++)
        assert_in_range(replicas[id], 120, 180);
    metadata_destroy(m);
    metadata_destroy(six);
    metadata_destroy(seven);
}

static void add_transient_queue(struct metadata *m)
{
    Flotilla__QueueRecord queue = FLOTILLA__QUEUE_RECORD__INIT;
    Flotilla__BindingRecord binding = FLOTILLA__BINDING_RECORD__INIT;
    queue.id = 1;
    queue.vhost = binding.vhost = VHOST_DEFAULT;
    queue.name = binding.destination = "replies";
    queue.owner_node_id = 7;
    binding.source = "amq.fanout";
    assert_int_equal(tables_add_queue(m, &queue), 0);
    assert_int_equal(tables_add_binding(m->queues, &binding), 0);
}

TEST(test_nothing_refers_to_the_old_nodes)
{
    struct metadata *m = with_nodes(7, 3);
    Flotilla__PartitionRecord report = FLOTILLA__PARTITION_RECORD__INIT;
    Flotilla__MoveRecord move = FLOTILLA__MOVE_RECORD__INIT;
    add_topic(m, NULL, "t", 1, 2, 0)->partitions[0].is_pinned = true;
    report.raft_group_id = 1;
    report.members_term = report.members_index = 50;
    report.move = &move;
    move.origin = move.voters = (uint32_t[]){8, 9};
    move.n_origin = move.n_voters = 2;
    assert_int_equal(membership_decode_partition(m, &report), 0);
    tables_retire_node(m, 2);
    add_transient_queue(m);
    m = restore(m, with_nodes(1, 2));
    const struct partition_meta *p = &metadata_topic(m, "t")->partitions[0];
    assert_true(partition_has_replica(p, 1) && partition_has_replica(p, 2));
    assert_true(p->move == NULL && !p->is_pinned && p->members_term == 0 && p->members_index == 0);
    assert_int_equal(metadata_node_count(m), 2);
    assert_int_equal(metadata_next_node_id(m), 3);
    assert_false(metadata_node_is_retired(m, 2));
    assert_null(metadata_queue(m, VHOST_DEFAULT, "replies"));
    assert_int_equal(m->queues->binding_count, 0);
    assert_true(metadata_archive(m)->is_paused);
    metadata_destroy(m);
}

TEST(test_ids_skip_those_of_both_clusters)
{
    const uint64_t large = UINT64_C(1) << 40, skipped = UINT64_C(1) << 32;
    struct metadata *m = with_nodes(7, 3), *host = with_nodes(1, 1);
    m->next_producer_id = (int64_t)large;
    m->queues->last_queue_id = large;
    host->version = host->next_group_id = large;
    m = restore(m, host);
    assert_true(metadata_next_producer_id(m) >= (int64_t)(large + skipped));
    assert_true(metadata_last_queue_id(m) >= large + skipped);
    assert_true(metadata_version(m) >= large + skipped);
    assert_true(metadata_group_was_deleted(m, large + 1) && !metadata_group_was_skipped(m, large + 1));
    metadata_destroy(m);
}

static void add_user(struct metadata *m, const char *name, const char *password, char key_letter)
{
    Flotilla__UserRecord user = FLOTILLA__USER_RECORD__INIT;
    struct scram_verifier verifier;
    Flotilla__AccessKeyRecord key = FLOTILLA__ACCESS_KEY_RECORD__INIT;
    char id[ACCESS_KEY_ID_LENGTH + 1] = ACCESS_KEY_ID_PREFIX, secret[ACCESS_KEY_SECRET_LENGTH + 1] = "";
    const struct acl rule = {ACL_TOPIC, ACL_LITERAL, password, "User:*", "*", ACL_READ, ACL_ALLOW};
    user.name = (char *)name;
    test_verifier(SCRAM_SHA_256, password, &verifier);
    Flotilla__VerifierRecord record = verifier_encode(&verifier), *records = &record;
    user.verifiers = &records;
    user.n_verifiers = 1;
    key.id = id;
    key.secret = secret;
    memset(key.id + strlen(key.id), key_letter, ACCESS_KEY_ID_LENGTH - strlen(key.id));
    memset(key.secret, 'a', ACCESS_KEY_SECRET_LENGTH);
    access_tables_put_user(m->access, &user);
    assert_true(access_tables_add_key(m->access, name, &key));
    acl_table_add(m->access->acls, &rule);
    m->access->has_salt_secret = true;
}

TEST(test_host_adds_only_users_that_the_archive_never_had)
{
    static const struct {
        const char *name, *password;
        bool is_archived;
    } users[] = {{"admin", "archived", true},
                 {"kept", "of-host", true},
                 {"deleted", NULL, true},
                 {"operator", "of-host", false}};
    for (size_t i = 0; i < sizeof users / sizeof users[0]; i++) {
        struct metadata *m = with_nodes(7, 3), *host = with_nodes(1, 1);
        const char *name = users[i].name;
        char principal[32];
        snprintf(principal, sizeof principal, "User:%s", name);
        const struct acl rule = {ACL_TOPIC, ACL_LITERAL, "t", principal, "*", ACL_READ, ACL_ALLOW};
        const struct quota_meta quota = {{.user_scope = QUOTA_NAMED, .user = name}, {1000}, 0};
        add_user(m, users[i].is_archived ? name : "other", "archived", 'A');
        if (users[i].password == NULL)
            access_tables_put_user(m->access, &(Flotilla__UserRecord){.name = (char *)name});
        add_user(host, name, "of-host", 'B');
        acl_table_add(host->access->acls, &rule);
        access_tables_put_quota(host->access, &quota);
        const struct metadata *winner =
            users[i].password != NULL && strcmp(users[i].password, "archived") == 0 ? m : host;
        const struct scram_verifier wanted = user_verifier(metadata_user(winner, name), SCRAM_SHA_256);
        m->secrets.key_id = 11;
        host->secrets.key_id = 12;
        m = restore(m, host);
        assert_int_equal(metadata_secrets(m)->key_id, 11);
        assert_int_equal(acl_table_count(metadata_acls(m)), 1 + !users[i].is_archived);
        assert_int_equal(access_tables_quota(m->access, &quota.entity) == NULL, users[i].is_archived);
        const Flotilla__UserRecord *user = metadata_user(m, name);
        assert_int_equal(user == NULL, users[i].password == NULL);
        if (user != NULL) {
            struct scram_verifier found = user_verifier(user, SCRAM_SHA_256);
            assert_memory_equal(found.stored_key, wanted.stored_key, 32);
            assert_int_equal(user->n_keys, 1);
            assert_int_equal(user->keys[0]->id[ACCESS_KEY_ID_LENGTH - 1], users[i].is_archived ? 'A' : 'B');
        }
        metadata_destroy(m);
    }
}

static struct acl rule_of_app(const char *queue)
{
    return (struct acl){ACL_QUEUE, ACL_LITERAL, queue, "User:app", "*", ACL_READ, ACL_ALLOW};
}

static bool app_reads(const struct metadata *m, const char *queue)
{
    const struct acl rule = rule_of_app(queue);
    return acl_table_contains(metadata_acls(m), &rule);
}

TEST(test_roles_come_only_from_the_archive)
{
    struct metadata *m = with_nodes(7, 3), *host = with_nodes(1, 1);
    struct acl rule = rule_of_app("q"), membership = acl_membership("User:app", "archived");
    rule.principal = "Role:archived";
    acl_table_add(m->access->acls, &rule);
    acl_table_add(m->access->acls, &membership);
    add_user(host, "new", "any", 'B');
    rule.principal = "Role:new";
    acl_table_add(host->access->acls, &rule);
    m = restore(m, host);
    assert_true(acl_table_allows(
        metadata_acls(m), &(struct access_request){"app", "::1", ACL_READ, ACL_QUEUE, "q", NULL}, NULL));
    assert_true(acl_table_has_role(metadata_acls(m), "viewer"));
    assert_false(acl_table_has_role(metadata_acls(m), "new"));
    metadata_destroy(m);
}

TEST(test_host_adds_no_scope_that_overlaps_an_archived_one)
{
    static const char *const scopes[] = {"s", "s.eu.", "q.eu.", "s.", "t."}; /* The last two are kept. */
    struct metadata *m = with_nodes(7, 3), *host = with_nodes(1, 1);
    struct acl rule = {ACL_SCOPE, ACL_LITERAL, "s.", "User:old", "*", ACL_ALTER, ACL_ALLOW};
    acl_table_add(m->access->acls, &rule);
    access_tables_put_quota(m->access,
                            &(struct quota_meta){{.user_scope = QUOTA_NAMED, .user = "Scope:q."}, {1000}, 0});
    add_user(host, "new", "any", 'B');
    rule.principal = "User:new";
    for (size_t i = 0; i < sizeof scopes / sizeof scopes[0]; i++) {
        rule.name = scopes[i];
        acl_table_add(host->access->acls, &rule);
    }
    m = restore(m, host);
    assert_int_equal(acl_table_count(metadata_acls(m)), 3);
    assert_int_equal(acl_table_scopes(metadata_acls(m))->scopes.count, 2);
    metadata_destroy(m);
}

/* Lets the user app read one queue. An empty name deletes the permission. */
static void set_permission(struct metadata *m, const char *name, const char *queue)
{
    const struct acl rule = rule_of_app(queue);
    Flotilla__AclRecord acl = acl_encode(&rule);
    Flotilla__PermissionRule item = FLOTILLA__PERMISSION_RULE__INIT, *items = &item;
    Flotilla__PermissionRecord record = FLOTILLA__PERMISSION_RECORD__INIT;
    item.acl = &acl;
    record.user = "app";
    record.kind = PERMISSION_VHOST;
    record.vhost = (char *)name;
    record.read = (char *)queue;
    record.rules = &items;
    record.n_rules = 1;
    if (queue[0] != '\0')
        assert_int_equal(
            command_set_permission(m, METADATA_COMMAND(SET_PERMISSION, .set_permission = &record)), 0);
    else
        permissions_remove(m->access, &record);
}

static void import_app(struct metadata *m, const char *digest, char key_letter)
{
    add_user(m, "app", "any", key_letter);
    Flotilla__UserRecord user = *metadata_user(m, "app");
    Flotilla__VerifierRecord verifier;
    struct imported_password imported = {PASSWORD_SHA_256, .salt = {(uint8_t)key_letter}};
    test_verifier(SCRAM_SHA_256, digest, &imported.verifier);
    Flotilla__ImportedPasswordRecord record = imported_encode(&imported, &verifier);
    user.n_verifiers = 0;
    user.imported = &record;
    access_tables_put_user(m->access, &user);
}

/* A restore passes through snapshots, so this also tests that they hold all of these. */
TEST(test_hashes_permissions_and_policies_survive)
{
    struct metadata *m = with_nodes(7, 3), *host = with_nodes(1, 1);
    const struct acl by_hand = rule_of_app("by-hand");
    Flotilla__PolicyRecord policy = FLOTILLA__POLICY_RECORD__INIT;
    policy.vhost = VHOST_DEFAULT;
    policy.name = "p";
    policy.pattern = "^q";
    policy.targets = 1;
    assert_int_equal(tables_put_policy(m, &policy), 0);
    import_app(m, "old", 'A');
    import_app(host, "new", 'B');
    set_permission(m, "a", "archived");
    set_permission(m, "b", "contested");
    set_permission(host, "b", "of-host");
    acl_table_add(m->access->acls, &by_hand);
    set_permission(m, "c", "by-hand");
    Flotilla__VhostRecord vhost = FLOTILLA__VHOST_RECORD__INIT;
    vhost.name = "/";
    vhost.default_queue_type = "quorum";
    assert_int_equal(tables_update_vhost(m->queues, &vhost), 0);
    vhost.default_queue_type = "stream";
    assert_int_equal(tables_update_vhost(host->queues, &vhost), 0);
    for (char digest[] = "a"; digest[0] <= 'z'; digest[0]++)
        for (int attempt = 0; attempt < 2; attempt++)
            apply(m, NULL, METADATA_COMMAND(RECORD_DEFINITIONS_FILE, .record_definitions_file = digest));
    apply(host, NULL, METADATA_COMMAND(RECORD_DEFINITIONS_FILE, .record_definitions_file = "of-host"));
    const struct imported_password wanted = user_imported(metadata_user(m, "app"));
    m = restore(m, host);
    assert_string_equal(metadata_vhost(m, "/")->default_queue_type, "quorum");
    assert_int_equal(metadata_cluster(m)->n_definitions_files, 17);
    assert_string_equal(metadata_cluster(m)->definitions_files[0], "of-host");
    assert_string_equal(metadata_cluster(m)->definitions_files[16], "k");
    const Flotilla__UserRecord *app = metadata_user(m, "app");
    assert_int_equal(app->n_keys, 1);
    assert_int_equal(user_imported(app).algorithm, PASSWORD_SHA_256);
    assert_memory_equal(user_imported(app).salt, wanted.salt, sizeof wanted.salt);
    assert_memory_equal(user_imported(app).verifier.stored_key, wanted.verifier.stored_key, 32);
    assert_string_equal(metadata_permission(m, "app", PERMISSION_VHOST, "a", "")->read, "archived");
    assert_true(app_reads(m, "archived") && !app_reads(m, "of-host") && app_reads(m, "contested"));
    set_permission(m, "a", "");
    set_permission(m, "b", "");
    set_permission(m, "c", "");
    assert_true(!app_reads(m, "archived") && !app_reads(m, "contested") && app_reads(m, "by-hand"));
    policy.is_deleted = true; /* This fails unless the policy exists. */
    assert_int_equal(tables_put_policy(m, &policy), 0);
    metadata_destroy(m);
}

TEST(test_archive_of_a_higher_feature_level_is_rejected)
{
    struct metadata *m = with_nodes(7, 3), *host = with_nodes(1, 1);
    struct bytes packed;
    bytes_init(&packed);
    m->feature_level = host->feature_level + 1;
    assert_int_equal(restored_snapshot(m, NULL, host, "kept", &paused, &packed, &failure),
                     ERR_UNSUPPORTED_VERSION);
    assert_non_null(strstr(failure.message, "upgrade"));
    bytes_close(&packed);
    metadata_destroy(m);
    metadata_destroy(host);
}

/* ---- with nodes ---- */

enum { ORDERS = 4, RECORDS = 20, TRIMMED_RECORDS = 10 };

/* The partitions of "orders" are complete, covered by a snapshot, trimmed, and without entries. The topic
 * "lacking" is only in the metadata log, after its snapshot. */
static void write_archive(struct model *model)
{
    struct metadata *m = with_nodes(7, 3);
    add_topic(m, model, "orders", ORDERS, 3, 0);
    metadata_snapshot(m, &model->groups[METADATA_GROUP_ID].state);
    model_snapshot(model, METADATA_GROUP_ID);
    add_topic(m, model, "lacking", 1, 3, 40);
    metadata_destroy(m);
    model->groups[3].zero_offset = TRIMMED_RECORDS;
    for (unsigned half = 0; half < 2; half++) {
        for (unsigned id = 1; id <= ORDERS; id++) {
            model_append(model, id, RECORDS / 2);
            if (id == ORDERS || (id > 1 && half == 0))
                model_snapshot(model, id);
        }
        model_cut(model, false);
    }
    model->groups[3].first_index = model->groups[3].snapshot_index + 1;
    model->groups[4].first_index = model->groups[4].snapshot_index + 1;
    model_cut(model, false);
}

static void on_loaded(struct archived_metadata_req *req, int status)
{
    assert_int_equal(status, 0);
    *(bool *)req->data = true;
}

static void replace_data(struct local_nodes *c, unsigned index, struct model *model,
                         const struct metadata *archived, const struct metadata *host, uint64_t journal_owner)
{
    static const char *const names[] = {"journal", "journal.copy", "wal", "groups"};
    const char *directory = c->configs[index].data_dir;
    const struct topic_meta *topic = metadata_topic(archived, "orders");
    struct fill_target targets[ORDERS],
        log = {.group = catalog_group(&model->catalog, 0), .segment_bytes = 1 << 20, .voters = {{0}, 0}};
    struct model_node n;
    struct bytes snapshot;
    size_t count = 0;
    for (unsigned i = 0; i < 4; i++) {
        char path[2048];
        snprintf(path, sizeof path, "%s/%s", directory, names[i]);
        assert_int_equal((i < 2 ? env_remove : env_dir_remove)(local_nodes_env(c, index), path), 0);
    }
    for (unsigned i = 0; i < ORDERS; i++) {
        targets[count] =
            (struct fill_target){.group = catalog_group(&model->catalog, i + 1),
                                 .segment_bytes = 1 << 20,
                                 .voters = restored_replicas(host, topic, &topic->partitions[i])};
        count += node_set_has(&targets[count].voters, index + 1);
    }
    for (uint32_t id = 1; id <= c->count; id++)
        node_set_add(&log.voters, id);
    bytes_init(&snapshot);
    assert_int_equal(restored_snapshot(archived, NULL, host, "kept", &paused, &snapshot, &failure), 0);
    model_node_open(&n, model, c->hosts[index], directory, index + 1, journal_owner);
    filler_fill(n.filler, targets, count, model_node_done, &n);
    assert_int_equal(model_node_await(&n), 0);
    filler_seal_snapshot(n.filler, &log, snapshot.data, snapshot.size, model_node_done, &n);
    assert_int_equal(model_node_await(&n), 0);
    filler_seal(n.filler, targets, count, model_node_done, &n);
    assert_int_equal(model_node_await(&n), 0);
    model_node_close(&n);
    bytes_close(&snapshot);
}

static void restore_nodes(struct local_nodes *c, struct model *model)
{
    bool is_loaded = false;
    struct archived_metadata_req req = {.data = &is_loaded};
    struct metadata *host = metadata_create();
    struct bytes packed;
    uint64_t owners[LOCAL_NODES_CAPACITY];
    archived_metadata_load(&req, model->env, model->bucket, &model->catalog, on_loaded);
    model_await(model, &is_loaded);
    bytes_init(&packed);
    metadata_snapshot(cluster_metadata(c->nodes[0]->cluster), &packed);
    assert_int_equal(metadata_restore(host, packed.data, packed.size), 0);
    for (unsigned i = 0; i < c->count; i++) {
        owners[i] = data_dir_owner(c->nodes[i]->data_dir);
        local_nodes_stop_node(c, i, false);
    }
    for (unsigned i = 0; i < c->count; i++)
        replace_data(c, i, model, req.metadata, host, owners[i]);
    for (unsigned i = 0; i < c->count; i++)
        local_nodes_start_node(c, i);
    bytes_close(&packed);
    metadata_destroy(host);
    metadata_destroy(req.metadata);
}

static void check_intact(void *journal, uint64_t raft_group_id)
{
    struct journal_group state;
    journal_get(journal, raft_group_id, &state);
    assert_false(state.corrupt || state.wiped);
}

/* Reads the records from `start` to `end`, and appends one. */
static void check_partition(struct local_nodes *c, const char *topic, uint32_t partition, int64_t start,
                            int64_t end)
{
    const uint8_t id[TOPIC_ID_SIZE] = {(uint8_t)topic[0]};
    struct client client;
    int64_t offset;
    local_nodes_connect(c, 0, &client);
    uint32_t leader = find_leader(&client, topic, partition, 0);
    client_close(&client);
    local_nodes_connect(c, leader - 1, &client);
    assert_int_equal(read_back(&client, id, partition, start, "r"), end - start);
    assert_int_equal(produce(&client, id, partition, "new", 1, -1, &offset), 0);
    assert_int_equal(offset, end);
    client_close(&client);
}

TEST(test_ordinary_nodes_serve_the_sealed_logs)
{
    for (unsigned count = 1; count <= LOCAL_NODES_CAPACITY; count++) {
        struct local_nodes c;
        struct model model;
        local_nodes_open_simulated(&c, seed + count, count, NULL);
        model_open(&model, c.sim, 1 + ORDERS);
        write_archive(&model);
        restore_nodes(&c, &model);
        /* Leaderships move to the preferred replicas two to four seconds after the elections. */
        for (unsigned step = 0; step < 1000; step++) {
            sim_run_for(c.sim, 10 * NS_PER_MS);
            for (unsigned i = 0; i < count; i++)
                journal_each(c.nodes[i]->journal, check_intact, c.nodes[i]->journal);
        }
        check_partition(&c, "orders", 0, 0, RECORDS);
        check_partition(&c, "orders", 1, 0, RECORDS);
        check_partition(&c, "orders", 2, TRIMMED_RECORDS, RECORDS);
        check_partition(&c, "orders", 3, RECORDS, RECORDS);
        check_partition(&c, "lacking", 0, 0, 0);
        const struct metadata *m = cluster_metadata(c.nodes[0]->cluster);
        assert_int_equal(metadata_topic(m, "lacking")->partitions[0].start_offset, 0);
        assert_false(metadata_node_is_retired(m, 7));
        model_stop(&model);
        local_nodes_close(&c);
        model_free(&model);
    }
}

int main(int argc, char **argv)
{
    seed = unit_seed();
    return test_main(argc, argv);
}
