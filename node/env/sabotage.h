/* A sabotage is a deliberate bug that the simulator can enable in a node to prove that its checkers detect
 * the broken guarantee. Only tests set one, at most one per node, and each is tested at the one
 * place that implements the guarantee. The guards around libraft have separate switches (enum
 * consensus_guard). */
#ifndef ENV_SABOTAGE_H
#define ENV_SABOTAGE_H

#include "node/env/env.h"

/* X(NAME, "description of the injected bug") */
#define SABOTAGE_TABLE(X)                                                                                    \
    X(ACK_BEFORE_SYNC, "an append is acknowledged before its sync")                                          \
    X(SYNC_ERROR_IGNORED, "a failed sync is treated as successful")                                          \
    X(DIRECTORY_NOT_SYNCED, "new files are not made durable in their directory")                             \
    X(TORN_TAIL_ACCEPTED, "recovery accepts batches without verifying their checksums")                      \
    X(CORRUPTION_TRUNCATED, "corruption in the middle of a log is silently truncated")                       \
    X(PATCH_DIFFERS, "a patch writes valid batches that differ from the lost ones")                          \
    X(SNAPSHOT_CHUNK_REPEATED, "each request for a chunk of a snapshot returns the first one")               \
    X(SHORT_LOG_SERVED, "a log that has lost its last entries is treated as complete")                       \
    X(ACK_BEFORE_QUORUM, "acks=all is acknowledged before a quorum has it")                                  \
    X(VOTE_FORGOTTEN, "a vote is lost at a restart")                                                         \
    X(CORRUPT_REPLICA_VOTES, "a corrupt replica votes")                                                      \
    X(WIPED_REPLICA_VOTES, "a wiped replica votes")                                                          \
    X(WIPED_FLAG_LOST, "a wiped replica loses its wiped flag at a restart")                                  \
    X(MAJORITY_BOOTSTRAPS, "a majority of empty nodes bootstraps a new cluster")                             \
    X(CONTRADICTION_IGNORED, "a replica follows a leader that contradicts its committed entries")            \
    X(COMMIT_INDEX_FORGOTTEN, "a replica loses its commit index at a restart")                               \
    X(STALE_LEADER_READS, "a leader reports the end offset without confirming its leadership")               \
    X(UNCOMMITTED_SERVED, "records are served before they are committed")                                    \
    X(KEY_NOT_REPLICATED, "only the leader remembers an idempotency key")                                    \
    X(KEY_SPREAD, "a repeated idempotency key may go to another partition of its queue")                     \
    X(CONTENT_UNCOMPARED, "another message with a known idempotency key is dropped as a duplicate")          \
    X(JOB_KEY_COMPARED, "the key of a job is treated like any other idempotency key")                        \
    X(LOCATION_UNRECORDED, "the home of an idempotency key does not record its partition")                   \
    X(LOCATION_IGNORED, "an original is stored although its repetition has gone to another partition")       \
    X(GROWTH_FORGETS_KEYS, "the former homes of idempotency keys are not asked after a growth")              \
    X(DUPLICATE_UNCOUNTED, "a dropped duplicate is missing from the totals")                                 \
    X(SETTLEMENT_MISDIRECTED, "a receipt settles the message after its own")                                 \
    X(DETACHED_LEASE_REVOKED, "a new leader ends the leases that have no holder")                            \
    X(LATE_ACK_CONFIRMED, "a late acknowledgement succeeds although its message has left the queue")         \
    X(LOST_LEASE_CONFIRMED, "a settlement is confirmed although its lease has ended")                        \
    X(EVENT_SKIPPED, "an event's id resumes its stream one record too late")                                 \
    X(CANCEL_NOT_RELAYED, "the cancellation of a relayed request is not passed on")                          \
    X(RETRY_ACCEPTED, "a producer's retry is appended twice")                                                \
    X(PRODUCERS_FORGOTTEN, "snapshots omit the producers' sequence numbers")                                 \
    X(PRODUCERS_EXPIRE_EARLY, "a producer's state expires while it may still retry")                         \
    X(REJECTION_FORGOTTEN, "a batch that follows a rejected one is reported as out of order")                \
    X(COMMIT_IN_MEMORY, "an offset commit is acknowledged while it is only in memory")                       \
    X(OWNER_IGNORED, "a commit is accepted from a member that no longer owns the partition")                 \
    X(GENERATION_IGNORED, "a Kafka commit is accepted from a member of an earlier generation")               \
    X(IDENTITY_IGNORED, "another node's disk is accepted")                                                   \
    X(NO_BACK_PRESSURE, "requests are admitted beyond the limits")                                           \
    X(RETENTION_TOO_EARLY, "records are deleted before their retention expires")                             \
    X(OWN_CLOCK_TRUSTED, "a node trusts its wall clock without comparing it")                                \
    X(STAMPED_BY_OWN_CLOCK, "a node takes the timestamps of records from its own clock")                     \
    X(TIME_SET_ALONE, "a starting node or core takes the cluster time from its own clock")                   \
    X(LISTENERS_UNPUBLISHED, "a node registers only its first two listeners")                                \
    X(METADATA_COMMAND_SKIPPED, "a follower skips a metadata command")                                       \
    X(ACCESS_READY_EARLY, "a restarted node uses its users and ACLs before it has caught up")                \
    X(ACCESS_CHANGE_REPEATED, "a retried change of a user is applied twice")                                 \
    X(LOGIN_BEFORE_READY, "a restarted node checks passwords before it has caught up")                       \
    X(PROOF_IGNORED, "a SCRAM login succeeds without a valid proof")                                         \
    X(DELETED_USER_SERVED, "the sessions of a deleted user continue")                                        \
    X(SIGNATURE_IGNORED, "a signed request is accepted without a valid signature")                           \
    X(SESSION_NEVER_EXPIRES, "a session continues after its lifetime")                                       \
    X(LOGOUT_IGNORED, "a session cookie works after its logout")                                             \
    X(WRITE_UNCHECKED, "a user without the right to write may produce")                                      \
    X(ROLE_KEPT, "a user keeps a role that was unassigned")                                                  \
    X(REVOCATION_IGNORED, "an open subscription is not authorized again")                                    \
    X(ACLS_FORGOTTEN, "restoring a snapshot drops the ACLs")                                                 \
    X(USERS_SEEDED_AGAIN, "a deleted initial user is created again at a restart")                            \
    X(QUOTA_IGNORED, "a client over its quota is not delayed")                                               \
    X(LEASE_UNCOMMITTED, "a message is delivered before its lease is committed")                             \
    X(END_MISNAMED, "every end of a message is recorded as an acknowledgement")                              \
    X(END_UNRECORDED, "the end of a message is not recorded")                                                \
    X(SAMPLING_IGNORED, "spans are exported for a message that is not sampled")                              \
    X(SPANS_NOT_RETRIED, "spans are dropped at a temporary error of the collector")                          \
    X(PLAN_KEPT, "a queue's leader keeps its uncommitted plan for its next term")                            \
    X(TIED_ENTRY_ALONE, "a tied state entry is applied without its batch")                                   \
    X(WAIT_RESAMPLED, "a redelivery gives a sample of the waiting time")                                     \
    X(WAIT_UNSAMPLED, "only the first message of a lease gives a sample of the waiting time")                \
    X(HANDLING_MISTIMED, "a handling time begins at the delivery of a neighbouring message")                 \
    X(OPEN_RANGE_TRIMMED, "a log is trimmed past an unsettled message")                                      \
    X(KEY_FREED_ON_RETRY, "a key is unblocked while its message waits for a retry")                          \
    X(MOVE_REPEATED, "a target stores a moved message twice")                                                \
    X(FULL_TARGET_BLOCKS, "a full target keeps dead letters from the other targets")                         \
    X(DECLINE_BLOCKS_MOVE, "a subscriber that declines a dead letter stops its move")                        \
    X(ROUTED_WITHOUT_DEATHS, "a dead letter is routed without its death headers")                            \
    X(EXCHANGE_DELAY_SKIPPED, "a delayed exchange delays only direct publishes")                             \
    X(PURGE_TAKES_DELAYED, "a purge removes the messages that an exchange delays")                           \
    X(WAITING_COPIES_UNLIMITED, "copies for a full target do not count against a limit")                     \
    X(POLICY_TTL_TAKES_BACKLOG, "a policy's new time to live removes older messages")                        \
    X(CYCLE_UNBROKEN, "full queues that dead-letter into each other wait forever")                           \
    X(SCAN_POSTPONES_RELOCATION,                                                                             \
      "every scan postpones the relocation, so a monitor keeps a log from shrinking")                        \
    X(RELOCATION_RENUMBERS,                                                                                  \
      "a relocation gives every delayed message a new offset, which browsers then miss")                     \
    X(IGNORED_DELAY_REORDERS, "a consumer that ignores delays gets a message before an earlier one")         \
    X(DELIVERED_EARLY, "a delayed message is leased before it is due")                                       \
    X(FRAGMENT_MISPLACED, "a fragment is read from the start of its batch, and is not verified")             \
    X(RESENT_OFFSET_WRONG, "a resent publish is confirmed with the offset of the log's end")                 \
    X(PUBLISH_REPEATED, "a resent publish is appended twice")                                                \
    X(ABORTED_QUEUED, "an attached queue takes aborted records for messages")                                \
    X(IN_FLIGHT_UNLIMITED, "a queue leases more messages than max-in-flight")                                \
    X(TAKEN_STILL_COUNTED, "count-backlog includes messages that have left the backlog")                     \
    X(STORED_COUNT_WRONG, "a new leader continues from a wrong count of the backlog")                        \
    X(OFFSETS_COUNT_AS_MESSAGES, "a queue's totals include markers, aborted and filtered records")           \
    X(COPIES_COUNT_AS_MESSAGES, "a relocated message counts as published again")                             \
    X(SEEK_ONLY_FORWARD, "a seek does not return to messages that are settled")                              \
    X(REDELIVERED_BY_OFFSET, "a queue with redelivers-in-order redelivers by offset")                        \
    X(PACE_IGNORED, "a queue with keeps-original-pace leases its backlog without pauses")                    \
    X(QUEUE_DELAY_IGNORED, "a message does not get the delay of its queue")                                  \
    X(HEADERS_TRUSTED, "a client may set the headers that the broker vouches for")                           \
    X(POLICY_ONLY_FOR_NEW, "a new policy does not reach the queues that exist")                              \
    X(HORIZON_BY_TIME, "tombstones are removed before every replica has cleaned past them")                  \
    X(SWAP_BEFORE_SYNC, "a cleaned segment replaces the old one before it is synced")                        \
    X(ABORTED_SUPERSEDES, "the cleaner lets an aborted record supersede a committed one")                    \
    X(TOMBSTONE_REMOVED_EARLY, "a tombstone is removed before delete.retention.ms has passed")               \
    X(REMOVALS_FORGOTTEN, "a snapshot omits the removed offsets")                                            \
    X(ID_RUN_NOT_MERGED, "a merge in the index of recent ids omits one of its runs")                         \
    X(ID_REMOVED_WITH_RECORD, "duplicate detection forgets an id once its record is gone")                   \
    X(REMOVED_SERVED, "a fetch returns removed records")                                                     \
    X(BATCH_UNVERIFIED, "a transactional batch is accepted without asking the coordinator")                  \
    X(UNSTABLE_SERVED, "a read_committed fetch goes beyond the last stable offset")                          \
    X(CHECKPOINT_ABORTS_LOST, "recovery omits the aborted transactions before an index's checkpoint")        \
    X(ABORT_UNLISTED, "an aborted transaction is missing from a fetch")                                      \
    X(OPEN_TRANSACTIONS_FORGOTTEN, "snapshots omit the open transactions")                                   \
    X(MARKER_REPEATED, "a delayed copy of a marker ends the producer's next transaction")                    \
    X(MARKERS_NOT_RESENT, "a new coordinator does not finish the decided transactions")                      \
    X(MARKERS_BEFORE_DECISION, "markers are sent before the decision is committed")                          \
    X(ZOMBIE_ACCEPTED, "the coordinator accepts an earlier epoch of a producer")                             \
    X(EPOCH_KEPT, "a version 2 transaction ends without a new epoch")                                        \
    X(PENDING_OFFSET_VISIBLE, "a transaction's offsets take effect before its marker")                       \
    X(REVOCATION_UNCONFIRMED, "a partition is reassigned before its Kafka owner has released it")            \
    X(ASSIGNED_WHILE_REVOKING, "a Kafka member gets partitions before it has released others")               \
    X(CONVERSION_DROPS_OWNERS, "a classic group converts without the owners of its partitions")              \
    X(OFFSET_RECORD_HIDDEN, "Kafka readers of __consumer_offsets miss the commits of partition 0")           \
    X(OLD_MESSAGE_EARLY, "the alert on an old message fires at half the age")                                \
    X(OLD_MESSAGE_IGNORED, "the alert on an old message needs a ready message")                              \
    X(OLD_MESSAGE_KEPT, "the alert on an old message stays after the message has gone")                      \
    X(BACKLOG_PARTIAL, "the alert on a backlog counts only the partitions of one leader")                    \
    X(BACKLOG_OVERCOUNTED, "the alert on a backlog counts the partitions of its leader twice")               \
    X(MISSED_UNCOUNTED, "a group that stays behind the log start offset counts no missed records")           \
    X(OVERTAKING_UNNOTED, "a leader forgets the reads that it has rejected below the log start offset")      \
    X(EVENTS_UNREAD, "a new leader of __events ignores the events of its predecessors")                      \
    X(EVENT_REWRITTEN, "a new leader of __events forgets which events of the cluster the topic has")         \
    X(EVENT_BLAMES_PEERS, "a node that is cut off records that the other nodes have left")                   \
    X(EVENT_OF_EACH_WITNESS, "each node records a failure, although another one has recorded it")            \
    X(EVENTS_NOT_COPIED, "a node does not copy the events that it has missed")                               \
    X(AUDIT_NOT_RETRIED, "audit events that a destination has not taken count as written")                   \
    X(AUDIT_REPEATED, "a batch for __audit gets a new idempotency key when it is retried")                   \
    X(WAL_NOT_SYNCED, "an append is acknowledged before the WAL is synced")                                  \
    X(WAL_FREED_EARLY, "a WAL file is freed before the segments that it covers are synced")                  \
    X(WAL_RELOG_INCOMPLETE, "a log relogs without the bytes that it has written but not synced")             \
    X(WAL_RELOG_NOT_AWAITED, "a pin moves before the frame with the relogged bytes is durable")              \
    X(WAL_FENCE_SKIPPED, "a truncation leaves the log's records in the WAL valid")                           \
    X(WAL_ROLL_BLOCKS, "appends wait for the rolls, trims and swaps of their log")                           \
    X(WAL_ROLL_NOT_SYNCED, "a segment is created before its predecessor is synced")                          \
    X(WAL_ROLL_NOT_REPLAYED, "the replay skips the records of a segment that has no file yet")               \
    X(WAL_TORN_ROLL_REPLAYED, "the replay creates a segment after a torn record of its predecessor")         \
    X(WAL_OLD_SEGMENT_REPLAYED, "the replay writes to segments that were deleted or compacted")              \
    X(WAL_STALE_FRAME, "a frame from a WAL file's previous use is taken for a current one")                  \
    X(WAL_LOSS_IGNORED, "the replicas that lost records in a corrupt WAL keep voting")                       \
    X(WEBHOOK_UNCONFIRMED, "a webhook's message is acknowledged without a response")                         \
    X(FIFO_DUPLICATE_ROUTED, "a FIFO topic of SNS routes a duplicate like a new message")                    \
    X(FIFO_GROUP_OVERTAKEN, "a FIFO topic of SNS sends a message before the earlier ones of its group")      \
    X(SUBSCRIPTION_SKIPPED, "a message for an SNS topic misses the last of its subscriptions")               \
    X(RESULT_SKIPPED, "the search for a request's result starts too late")                                   \
    X(QUIET_FOREVER, "a quiescent follower does not notice that its leader's node is silent")                \
    X(QUIET_TOO_EARLY, "a leader becomes quiescent while a follower lacks the commit index")                 \
    X(SEARCH_SKIPS, "a backward search skips the match that did not fit into a step")                        \
    X(CHANGE_BEFORE_READY, "a leader changes the members before it has committed an entry of its term")      \
    X(LEADER_REMOVED, "a leader removes itself from its Raft group")                                         \
    X(START_COMMITS_MEMBERS, "a restarted replica treats its newest configuration as committed")             \
    X(DEPOSED_ROLLS_BACK, "a deposed leader lets libraft roll back its configuration")                       \
    X(MAJORITY_UNCHECKED, "a change of members leaves the live voters without a majority")                   \
    X(LAGGING_PROMOTED, "a learner is promoted before it has the entire log")                                \
    X(LEARNER_CONFIRMS_READS, "a learner counts in the quorum of a read")                                    \
    X(REMOVED_DISRUPTS, "a removed replica's early election deposes the leader")                             \
    X(NEWCOMER_BOOTSTRAPS, "an added replica writes a first entry of its own")                               \
    X(TOMBSTONE_SKIPPED, "an erased replica loses its term and vote")                                        \
    X(ERASED_TOO_EARLY, "a replica is erased because of metadata that is older than its log")                \
    X(STALE_MOVE, "a leader changes the members before the metadata has its last change")                    \
    X(NODE_ID_REUSED, "a joining node receives the id of a retired one")                                     \
    X(RETIRED_ACCEPTED, "a retired node is accepted as a peer")                                              \
    X(SHORTEST_RECOVERED, "the recovery from a lost majority continues with the shortest log")               \
    X(INTACT_LOG_JUMPS, "the repair of one node moves the offsets of logs that ran without it")              \
    X(OUTDATED_ACCEPTED, "a node that runs on an old copy of its data directory is accepted as a peer")      \
    X(COMPRESSED_UNTRACED, "the trace index omits the ids in compressed batches")                            \
    X(TRACE_FAILURE_HIDDEN, "a trace is reported as complete although a node has not responded")             \
    X(ATTEMPT_IGNORED, "a retried take does not get the leases of its attempt")                              \
    X(PURGE_KEEPS_LEASES, "a purge leaves the detached leases that it was asked to end")                     \
    X(MOVE_TASK_ENDS_EARLY, "a move task leaves a partition after one step")                                 \
    X(STALE_MEMBERS_KEPT, "a share group keeps the members of its coordinator's earlier term")               \
    X(INTEREST_NOT_RESENT, "a node does not send its subscriptions again after a lost connection")           \
    X(GROUP_SERVED_TWICE, "a node delivers a forwarded message to queue groups that were not selected")      \
    X(GROUP_MESSAGE_DROPPED, "a node drops a message for a queue group whose members there have left")       \
    X(NAMES_UNGATED, "a node resolves the names of a request without a lease on the definitions")            \
    X(TOPIC_CHANGE_UNAWAITED, "a change of a topic completes while other nodes may still miss it")           \
    X(ROUTING_UNLEASED, "a node routes messages without a lease on the definitions")                         \
    X(REDRIVEN_TO_TOPIC, "a message for one attached queue is appended to the queue's topic")                \
    X(REOPENED_WITHOUT_KEY, "a message that a redrive has reopened does not wait for its key")               \
    X(STREAM_SKIPS, "a stream's reader skips a message after a failed read")                                 \
    X(HIGH_PRIORITIES_EQUAL, "a queue treats all priorities above 31 as 31")                                 \
    X(EDIT_IGNORED, "an edited dead letter is redriven in its original form")                                \
    X(EXACT_TIME_REPEATED, "a batch of a stream gets the time of the previous record")                       \
    X(LAST_ATTEMPT_SHARED, "a message's last attempt is delivered together with other messages")             \
    X(READER_POSITION_IGNORED, "a new leader continues at the saved position of a reader that is ahead")     \
    X(PUSHED_UNHEARD, "a push consumer continues its batch after its subscriber has left")                   \
    X(WAITING_NOT_PENDING, "a message that waits for its retry does not count against max_ack_pending")      \
    X(ADVISORY_UNSTORED, "a new leader drops the messages whose advisories are not stored yet")              \
    X(TRANSIENT_OVERFLOW_DROPPED, "a transient queue rejects messages when its memory is used up")           \
    X(CLEANUP_UNFENCED, "a declaration accepts an object whose automatic deletion is under way")             \
    X(REMOVAL_UNFENCED, "a conditional deletion checks its condition without a fence")                       \
    X(REMOVAL_ASKS_ONE_LOG, "the first partition decides a conditional deletion alone")                      \
    X(REMOVAL_IGNORES_LEASES, "a queue whose messages are all in flight counts as empty")                    \
    X(SCHEMA_REVISION_IGNORED, "a schema is registered although its subject has changed since the check")    \
    X(STALE_CONTRACT, "a node rejects a message by a contract without catching up with the metadata")        \
    X(FILTER_MISSES_SCHEMA, "a filter gives up on a schema without catching up with the metadata")           \
    X(UNDECODABLE_SKIPPED, "a queue passes over a record that its filter cannot decode")                     \
    X(CHECK_OVERTAKEN, "a publisher's message overtakes one that is being checked against its contract")     \
    X(DECLINE_UNCOUNTED, "a queue does not count the messages that it declines")                             \
    X(DECLINED_DROPPED, "a copy that a queue declines is counted as a dead letter, and dropped")             \
    X(SUBSCRIBER_VETOES, "a queue that rejects a message of an exchange fails the publish")                  \
    X(PREFETCH_BURIED, "only the native protocol delivers a last attempt alone")                             \
    X(OUTAGE_IS_INACTIVITY, "the time in which a node is frozen or cut off counts as inactivity")            \
    X(ONLY_REQUESTS_ARE_USE, "a queue expires although it has a lease or a waiting poll")                    \
    X(ABSENT_CONSUMER_IGNORED, "a new leader does not wait for the queue's consumers")                       \
    X(ABANDONED_REVIVES, "an auto-delete queue outlives its last consumer after an election")                \
    X(LINK_NOT_BYPASSED, "nodes whose direct link has failed do not connect through a third")                \
    X(SLOW_DISK_LEADS, "a node with a slow disk keeps its leaderships")                                      \
    X(ELECTIONS_UNLIMITED, "a node starts any number of elections at the same time")                         \
    X(FROZEN_UNNOTICED, "followers do not act on the verdict that their leader's node is frozen")            \
    X(FALSE_VERDICT, "a node is suspected without regard to the measured delays")                            \
    X(WORK_UNLIMITED, "work that a client causes does not yield")                                            \
    X(SHARE_IGNORED, "one user may take all of a shared pool")                                               \
    X(COPY_MISPLACED, "a migrated batch is appended although the log does not end at its offset")            \
    X(MIGRATION_UNGUARDED, "a topic accepts other producers before its cutover")                             \
    X(DELEGATE_EVADES_DENIAL, "a delegate may grant what a rule denies to it")                               \
    X(STORAGE_QUOTA_IGNORED, "a user over its storage quota may still write")                                \
    X(SECRET_IN_CLEAR, "a secret is stored in the metadata without encryption")                              \
    X(CUT_STAGGERED, "a cut takes the positions of the Raft groups at different instants")                   \
    X(OWNED_BY_TERM, "a copy of a cluster's disks takes the archive once its controller has a later term")   \
    X(ROLLBACK_FORGOTTEN, "a cluster that finds its archive ahead of it records no loss")                    \
    X(CLAIM_IGNORED, "the backup deletes objects although another cluster claims the archive")               \
    X(START_UNCHECKED, "a cluster that starts accepts writes before it has read its archive")                \
    X(SETTING_SHORTENS_WINDOW, "a shorter archive-window deletes restore points without a command")          \
    X(FENCE_IGNORED, "a cluster accepts writes after its standby has been promoted")                         \
    X(OFFSETS_REUSED, "a log gives the offsets of lost records to new ones")                                 \
    X(PRODUCER_IDS_REUSED, "a restored cluster issues the producer ids of its lost history again")           \
    X(STALE_UNNAMED, "a stale cut does not name the partitions that are behind")                             \
    X(SECTION_SWEPT, "the backup deletes the sections of a full cut that it keeps")                          \
    X(SWEPT_TOO_EARLY, "the backup deletes objects that a restore point in the window needs")                \
    X(DAMAGE_FORGOTTEN, "damage in the archive is no longer reported although restore points need it")       \
    X(DAMAGE_UNREPAIRED, "the backup does not replace a damaged object")                                     \
    X(POSITIONS_REUSED, "a queue that is created again gives the positions of old messages to new ones")     \
    X(EDIT_UNRECORDED, "the history of a reopened message omits its edit")                                   \
    X(EDIT_CONFLICT_HIDDEN, "an edit is confirmed although another request has taken the dead letter")       \
    X(DELETION_UNNOTICED, "the list of changes of the metadata omits a deleted queue")                       \
    X(HOLDER_MISNAMED, "a leased message is attributed to another holder")                                   \
    X(QUEUE_SEARCH_SKIPS, "a search of a queue skips a message between two pages")                           \
    X(TAIL_SKIPS, "a queue's tail skips a message between two polls")                                        \
    X(CLASSIC_GROUPS_UNLISTED, "a coordinator omits the classic groups from its groups")                     \
    X(CONTRIBUTIONS_UNCOUNTED, "a point of a history is reported although a partition's share is missing")   \
    X(LAGGARD_COUNTED, "the stop check counts a live voter that lacks committed entries")                    \
    X(RETURN_UNDELAYED, "a returned node gets its leaderships before leader-return-delay has passed")        \
    X(STREAM_READ_UNCONFIRMED, "a stream's leader responds before its state is confirmed and committed")     \
    X(STREAM_CONDITION_STALE, "the condition on a subject ignores the earlier records of its batch")         \
    X(HOST_IGNORED, "a new partition gets two replicas on one host")                                         \
    X(HOST_VOTES_TWICE, "two cores of one host both count towards a commit")                                 \
    X(CORE_VOTES, "a core other than the first can vote in the metadata log")                                \
    X(SURPLUS_CORE_KEPT, "a core stays after the setting cores was lowered")                                 \
    X(CHUNK_UNVERIFIED, "a chunk is committed without being read back")                                      \
    X(EVICTED_EARLY, "segments are evicted before the remote log has them")                                  \
    X(EVICTION_DELETES, "eviction advances the log start offset")                                            \
    X(REMOTE_BYTES_TWICE, "retention counts twice what is both local and remote")                            \
    X(REMOTE_START_STALE, "the remote log serves offsets below the log start offset")                        \
    X(REMOTE_TRIM_SKIPPED, "retention does not trim inside a page of the remote log")                        \
    X(REMOTE_ABORTS_LOST, "a chunk lacks the aborts whose markers follow it")                                \
    X(REMOTE_CHUNK_OVERLAPS, "a new leader uploads a chunk that does not continue the remote log")           \
    X(REMOTE_NAME_REUSED, "a repeated upload reuses the name of a chunk")                                    \
    X(REMOTE_HOLE_FAILS, "a remote read at a compacted hole fails")                                          \
    X(REMOTE_ERROR_RESETS, "a bucket error is reported as an offset out of range")                           \
    X(REMOTE_CORRUPTION_SERVED, "the bytes of a corrupt chunk are served")                                   \
    X(REMOTE_READ_BLOCKS, "a fetch of local partitions waits for the bucket")                                \
    X(REMOTE_ORPHANS_KEPT, "the sweep keeps chunks that were never committed")                               \
    X(REMOTE_SWEPT_EARLY, "the sweep deletes chunks that a restore point of the window needs")               \
    X(PURGE_TAKES_HELD, "a purge also removes the messages that consumers hold")                             \
    X(QUEUE_TXN_SENDS_EARLY, "a queue delivers a message whose transaction has not committed")               \
    X(QUEUE_TXN_ACKS_EARLY, "an acknowledgement takes effect although its transaction aborts")               \
    X(QUEUE_TXN_REJECTS_LATE, "a transaction rejects its messages only after its commit")                    \
    X(QUEUE_TXN_ACKS_LOST, "the end of a consumer undoes its acknowledgement in a committed transaction")    \
    X(CONSUMER_SELECTOR_IGNORED, "a consumer gets a message that its selector excludes")                     \
    X(WAITER_NOT_OFFERED, "a consumer that waits without credit gets no offer")                              \
    X(TURN_NOT_ENDED, "a consumer keeps its turn after it was served")                                       \
    X(OFFER_PRIORITY_IGNORED, "a router claims offers regardless of their priority")                         \
    X(RATE_PER_PARTITION, "each partition of a queue has a burst of its own")                                \
    X(POISON_STAYS_FIRST, "a message that keeps failing stays ahead of the others")                          \
    X(KEY_AFFINITY_IGNORED, "two consumers hold messages of one key although they asked for affinity")       \
    X(AMQP1_ACCEPTED_EARLY, "an AMQP 1.0 transfer is accepted before it is stored")                          \
    X(STOMP_RECEIPT_EARLY, "a STOMP receipt precedes the storing of its message")                            \
    X(PULSAR_RECEIPT_EARLY, "a Pulsar receipt precedes the storing of its message")                          \
    X(NAME_CLAIM_LOCAL, "a second Pulsar producer of a name is admitted through another node")               \
    X(CHAIN_MARK_IGNORED, "a message that a Pulsar producer repeats is stored again")                        \
    X(CHAIN_NAME_UNCHECKED, "two Pulsar producers whose names have one hash share their sequence ids")       \
    X(PULSAR_SEEK_FORGOTTEN, "the seek of a Pulsar reader applies only to its next connection")              \
    X(PULSAR_BATCH_DIVIDED, "a batch of Pulsar is delivered before all of its messages have arrived")        \
    X(PULSAR_ABANDONED_CONSUMER_STAYS,                                                                       \
      "a consumer that Pulsar's client for Go has abandoned keeps its messages")                             \
    X(PULSAR_ACK_TOO_FAR, "a cumulative acknowledgement of Pulsar also settles the next message")            \
    X(WAL_CHECKPOINTS_BY_AGE, "every log syncs its segment in each checkpoint interval")                     \
    X(WAL_FRAME_UNSHARED, "a frame has the appends of only one log")                                         \
    X(WAL_INCARNATION_LATE, "a log's first append waits for its incarnation to be stored")                   \
    X(COMMAND_UNGATED, "a metadata command is proposed below its feature level")                             \
    X(FRAME_UNGATED, "a peer frame is sent below its feature level")                                         \
    X(LEVEL_UNRECORDED, "a node confirms a feature level before its data directory has it")                  \
    X(OLD_PEER_ACCEPTED, "a node accepts peers that do not support the cluster's feature level")             \
    X(OFFSET_STUCK, "a commit is acknowledged, but leaves an existing offset unchanged")                     \
    X(RESUMED_EARLY, "a native consumer resumes one record before the committed offset")                     \
    X(LAG_NEEDS_OWNER, "a group's lag omits the partitions without an offset or an owner")                   \
    X(SHARE_START_STUCK, "a share group's start offset stays behind the settled records")                    \
    X(REFRESH_OMITTED, "a node does not make librdkafka refresh its metadata after a node is unlisted")      \
    X(REFRESH_UNLIMITED, "a node closes librdkafka's connections at every change of the listed nodes")       \
    X(CLOSING_DISCARDS, "a stopping node discards a connection's input before it has closed it")             \
    X(DOUBT_IGNORED, "a replica votes as if its doubtful tail had been torn")                                \
    X(LOSS_FORGOTTEN, "a known loss is not recorded")                                                        \
    X(HOLE_CUTS_LOG, "a replica that no peer can patch discards the entries after its hole")                 \
    X(LOSS_EXCEEDED, "giving up a hole also removes the next intact batch")                                  \
    X(LOST_MARKER_OMITTED, "a hole is given up without a replacement for its marker")                        \
    X(SET_ASIDE_FORGOTTEN, "a replica that opens does not check for set-aside files")                        \
    X(ERASURE_SKIPS_WAL, "an erasure leaves the files of the WAL as they are")                               \
    X(ERASURE_UNSEALED, "an erasure waits for the active segment to roll by itself")                         \
    X(DELETED_RANGE_KEPT, "a full follower keeps the entries that its leader has deleted")                   \
    X(ONLY_REPLICA_TAKEN, "an empty node restarts an only replica before its loss is accepted")              \
    X(FORMER_DIRECTORY_VOTES, "a former data directory is accepted without a repair")                        \
    X(STAND_IN_HIDDEN, "an empty node keeps its id although the former directory returns")                   \
    X(LIMIT_RETRIED, "a router repeats a request that has met a limit, instead of reporting that")           \
    X(COMPLETED_SYNCHRONOUSLY, "an append completes inside the submitting call")                             \
    X(COMPLETED_OUT_OF_ORDER, "appends are reported to libraft out of order")                                \
    X(APPEND_FAILS, "an append is reported to libraft as failed")                                            \
    X(TERM_FAILS, "storing a new term is reported to libraft as failed")                                     \
    X(INSTALL_FAILS, "a snapshot installation is reported to libraft as failed")                             \
    X(SEND_FAILS, "a send failure is returned synchronously")

enum sabotage {
    SABOTAGE_NONE,
#define X(name, text) SABOTAGE_##name,
    SABOTAGE_TABLE(X)
#undef X
        SABOTAGES
};

/* A production build, from which all packages are made, contains no sabotage (packaging/no_sabotage.sh). */
#ifdef FLOTILLA_PRODUCTION
#define SABOTAGE_IS_BUILT            false
#define env_sabotaged(env, sabotage) ((void)(env), (void)(sabotage), false)
#else
#define SABOTAGE_IS_BUILT true
/* Returns true if the sabotage is enabled, which never happens outside the simulator. [worker] */
bool env_sabotaged(const struct env *env, enum sabotage sabotage);
#endif

/* Reads a switch that code without an env keeps in a field of its own. */
#define SABOTAGED(is_enabled) (SABOTAGE_IS_BUILT && (is_enabled))

#endif
