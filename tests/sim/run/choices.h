/* The workloads and features that a run has. They follow from its seed and its options, without drawing a
 * random number, so one choice does not change the others. choices.c states the frequencies. */
#ifndef SIM_RUN_CHOICES_H
#define SIM_RUN_CHOICES_H

#include "tests/sim/progress/mistake_trial.h"
#include "tests/sim/run_internal.h"
#include "tests/sim/scheduling/trial.h"

/* Sets the options that follow from --pauses or from a disaster. Call it before the other functions. */
void run_complete_options(struct run_options *o);

bool run_is_disaster(const struct run_options *o);
bool run_allows_clients_ahead(const struct run_options *o);
bool run_has_disk_copy(const struct run_options *o);
bool run_has_backup(const struct run_options *o);
bool run_has_remote(const struct run_options *o);
bool run_is_short(const struct run_options *o);
bool run_has_kafka_clients(const struct run_options *o);
bool run_has_queues(const struct run_options *o);
bool run_has_removals(const struct run_options *o);
bool run_has_webhooks(const struct run_options *o);
bool run_has_checked_queues(const struct run_options *o);
bool run_has_exchanges(const struct run_options *o);
bool run_has_subjects(const struct run_options *o);
bool run_has_schemas(const struct run_options *o);
bool run_has_migration(const struct run_options *o);
bool run_has_transactions(const struct run_options *o);
bool run_has_compaction(const struct run_options *o);
bool run_has_erasure(const struct run_options *o);
bool run_has_api(const struct run_options *o);
bool run_has_membership(const struct run_options *o);
bool run_is_secure(const struct run_options *o);
bool run_has_protocols(const struct run_options *o);
bool run_changes_access(const struct run_options *o);
bool run_has_relay(const struct run_options *o);
bool run_has_events(const struct run *r);
bool run_has_retention_trial(const struct run *r);
bool run_has_audit_topic(const struct run *r);
bool run_has_alert_trial(const struct run *r);
bool run_has_crash_trial(const struct run *r);
bool run_has_group_trial(const struct run_options *o);
bool run_allows_corruption(const struct run_options *o);
bool run_has_scattered_corruption(const struct run_options *o);
bool run_has_loss_trial(const struct run *r);
enum mistake run_mistake(const struct run *r);
bool run_has_trial(const struct run *r, enum trial_focus *focus);
unsigned run_member_count(const struct run_options *o);
unsigned run_small_limits(const struct run_options *o);
void run_choose_cores(const struct run_options *o, struct sim_cluster_options *cluster);
void run_choose_upgrade(const struct run_options *o, struct sim_cluster_options *cluster);
void run_expose_sabotage(struct sim_storage_options *o, enum sabotage sabotage);

#endif
