/* Implements the single-partition test fixture of helper_partition.h. */
#include "tests/unit/partition/helper_partition.h"
#include "node/partition/producers/chain.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

/* ---- the fixture ---- */

void fixture_init(struct fixture *f)
{
    memset(f, 0, sizeof *f);
    fake_env_init(&f->env);
    metrics_init(&f->metrics);
    throttle_init(&f->throttle, &f->env.env, NULL, THROTTLE_DEFAULT_LIMITS);
    f->options = (struct broker_options){
        .env = &f->env.env,
        .metrics = &f->metrics,
        .throttle = &f->throttle,
        .consensus = (struct consensus *)f,
        .journal = (struct journal *)f,
        .cache_bytes = 1 << 20,
        .produce_bytes = 1 << 20,
        .producer_expiry_ms = 24 * 60 * 60 * 1000,
        .producer_state_bytes = 128 << 20,
    };
    f->meta =
        (struct partition_meta){.index = 3, .raft_group_id = 42, .replicas = {1, 2, 3}, .replica_count = 3};
    snprintf(f->topic.name, sizeof f->topic.name, "orders");
    memset(f->topic.id, 7, sizeof f->topic.id);
    topic_config_defaults(&f->topic.config);
    f->topic.config.retention_ms = -1;
    f->topic.config.segment_bytes = 1 << 20;
    f->topic.config.max_message_bytes = 64 * 1024;
}

void fixture_start(struct fixture *f)
{
    f->broker = broker_create(&f->options);
    broker_set_cluster(f->broker, (struct cluster *)f);
    if (f->broker_created != NULL)
        f->broker_created(f);
    broker_replica_callbacks.start(f->broker, &f->topic, &f->meta,
                                   (struct replica_start){.campaign_immediately = true});
    fixture_run(f);
    assert_int_equal(f->cluster.started, 1);
    assert_int_equal(f->cluster.started_status, 0);
    f->partition = broker_partition(f->broker, f->meta.raft_group_id);
    assert_non_null(f->partition);
    fake_group_lead(f->group);
    fixture_run(f);
}

void fixture_stop(struct fixture *f)
{
    if (broker_partition(f->broker, f->meta.raft_group_id) != NULL)
        broker_replica_callbacks.stop(f->broker, f->meta.raft_group_id, false);
    fixture_run(f);
    broker_destroy(f->broker);
    throttle_close(&f->throttle);
    metrics_close(&f->metrics);
    fake_env_close(&f->env);
}

int fixture_setup(void **state)
{
    struct fixture *f = memory_zalloc(sizeof *f);
    fixture_init(f);
    fixture_start(f);
    *state = f;
    return 0;
}

int fixture_teardown(void **state)
{
    fixture_stop(*state);
    free(*state);
    return 0;
}

void fixture_run(struct fixture *f)
{
    fake_env_run(&f->env);
}

void fixture_confirm(struct fixture *f, int status)
{
    struct read_index_req *req = f->group->read_index;
    assert(req != NULL);
    f->group->read_index = NULL;
    req->cb(req, status);
    fixture_run(f);
}

void fixture_snapshot_and_restore(struct fixture *f)
{
    struct bytes state;
    bytes_init(&state);
    f->group->callbacks->snapshot(f->group->data, &state);
    int64_t next_offset = partition_high_watermark(f->partition);
    assert_int_equal(f->group->callbacks->restore(f->group->data, NULL, 0, 0), 0);
    assert_int_equal(f->group->callbacks->restore(f->group->data, state.data, state.size, next_offset), 0);
    assert_int_equal(partition_high_watermark(f->partition), next_offset);
    bytes_close(&state);
}

/* ---- batches and requests ---- */

struct slice make_batch(const struct batch_spec *spec)
{
    struct batch_builder builder;
    batch_builder_init(&builder);
    int64_t timestamp_ms = spec->timestamp_ms != 0 ? spec->timestamp_ms : 1700000000000;
    char *value = memory_zalloc(spec->value_size + 1);
    for (int32_t i = 0; i < (spec->count > 0 ? spec->count : 1); i++)
        batch_builder_add(&builder, timestamp_ms, "key", 3, value, spec->value_size, NULL, 0);
    free(value);
    struct batch_options options = {.codec = spec->codec,
                                    .producer_id = spec->producer_id,
                                    .producer_epoch = spec->epoch,
                                    .base_sequence = spec->sequence,
                                    .attributes = spec->transactional_id != NULL ? BATCH_TRANSACTIONAL : 0};
    struct bytes out;
    bytes_init(&out);
    int status = batch_builder_finish(&builder, &options, &out);
    assert_int_equal(status, 0);
    struct slice batch = slice_copy(out.data, out.size);
    bytes_close(&out);
    batch_builder_close(&builder);
    return batch;
}

void assert_response(const struct produce *p, int status, int64_t base_offset)
{
    assert_int_equal(p->responses, 1);
    assert_int_equal(p->status, status);
    assert_int_equal(p->req.base_offset, base_offset);
}

static void on_produced(struct produce_req *req, int status)
{
    struct produce *p = (struct produce *)req;
    p->responses++;
    p->position = ((struct fixture *)req->data)->produce_callbacks++;
    p->status = status;
}

void produce(struct fixture *f, struct produce *p, const struct batch_spec *spec, int acks)
{
    p->responses = 0;
    p->req = (struct produce_req){.data = f,
                                  .transactional_id = spec->transactional_id,
                                  .adds_partition = spec->adds_partition,
                                  .is_joined = spec->is_joined};
    struct slice batch = make_batch(spec);
    p->req.chain_owner = spec->owner;
    if (producer_is_chained(spec->producer_id))
        batch_stamp(batch.data, spec->previous_offset, -1);
    partition_produce(f->partition, &p->req, &batch, acks, on_produced);
    slice_unref(&batch);
    assert_int_equal(p->responses, 0); /* The callback must not run inside the call. */
}

void produce_plain(struct fixture *f, struct produce *p, int32_t count, int acks)
{
    produce(f, p, &(struct batch_spec){.producer_id = -1, .epoch = -1, .sequence = -1, .count = count}, acks);
}

void append_committed(struct fixture *f, int32_t count)
{
    struct produce p;
    produce_plain(f, &p, count, ACKS_ALL);
    fake_group_commit(f->group, 1);
    fixture_run(f);
    assert_int_equal(p.responses, 1);
    assert_int_equal(p.status, 0);
}

void commit_all(struct fixture *f)
{
    fake_group_commit(f->group, FAKE_BATCHES_MAX);
    fixture_run(f);
}
