/* A deterministic simulated environment. `struct sim` runs many hosts in one OS process, with one virtual
 * clock, one simulated network and a simulated disk per host. The same seed and the same calls always produce
 * the same events, and therefore the same sim_hash().
 *
 * A `struct sim_host` is a machine with a host name and a disk. It runs at most one simulated process, which
 * the code under test sees as a `struct env`. A restart creates a new env. A process may add further event
 * loops, which share its disk, ports, clock and fate.
 *
 * After a process is killed, none of its callbacks or timers run, and the memory allocated by the code under
 * test is not freed. Its env stays valid until sim_destroy; calls on it do nothing or return errors. A test
 * may therefore free its own structs at any time after the kill. The first kill or crash turns LeakSanitizer
 * off for the program. sim_destroy does not, so stop or kill a running node before calling it.
 *
 * Unless noted otherwise, call these functions from the test itself and not from a callback. */
#ifndef SIM_ENV_ENV_SIM_H
#define SIM_ENV_ENV_SIM_H

#include "node/env/env.h"

enum { SIM_MAX_HOSTS = 128 };

struct sim;
struct sim_host;

struct sim *sim_create(uint64_t seed);
/* Kills all processes and frees everything. */
void sim_destroy(struct sim *sim);

/* The host whose code is running, for a test that measures its heap. It is NULL in the test's own code, in
 * the callbacks of a connection that a client on that host has opened, and for the contents of disk and
 * network.
 */
extern const struct sim_host *volatile sim_heap_owner;

/* ---- the clock ---- */

/* Returns the virtual time since sim_create. Each process's env_now_ns has its own offset from it. May be
 * called from a callback. */
uint64_t sim_now_ns(const struct sim *sim);
/* Returns the time of a wall clock that was never stepped. */
int64_t sim_wall_ms(const struct sim *sim);
/* Runs the events of the next `duration_ns`. */
void sim_run_for(struct sim *sim, uint64_t duration_ns);
/* Runs events until `done` returns true, which is checked before every event. Returns false if `duration_ns`
 * elapses first. */
bool sim_run_until(struct sim *sim, uint64_t duration_ns, bool (*done)(void *data), void *data);
/* Returns a hash of all events so far, including the bytes written to disks and read from the network. May be
 * called from a callback. */
uint64_t sim_hash(const struct sim *sim);
/* Returns a random number in [0, limit) for the test's own decisions. May be called from a callback. */
uint64_t sim_random(struct sim *sim, uint64_t limit);

/* ---- hosts and processes ---- */

/* Creates a host with a running process and a disk that contains only "/". `name` is copied. */
struct sim_host *sim_host_create(struct sim *sim, const char *name);
const char *sim_host_name(const struct sim_host *host);
/* Returns the number of loop iterations and process starts on the host. If it is unchanged, the code under
 * test has not run. */
uint64_t sim_host_iterations(const struct sim_host *host);
/* Returns the total number of bytes that the host has read from all connections. */
uint64_t sim_host_received_bytes(const struct sim_host *host);
struct sim_calls {
    uint64_t file_writes, stream_writes;
    uint64_t creations;  /* Of files and directories. */
    uint64_t loop_syncs; /* Syncs outside a worker job. */
};
/* Returns the numbers of system calls that the host's processes have made. */
struct sim_calls sim_host_calls(const struct sim_host *host);
/* Makes each further job of env_work start `ns` late, as if slow jobs occupied all of its threads. */
void sim_host_delay_jobs(struct sim_host *host, uint64_t ns);
/* Returns the env of the running process, or NULL if there is none. env_destroy ends a process gracefully. */
struct env *sim_host_env(struct sim_host *host);
/* Adds an event loop to the running process, and returns its env. May be called from a callback. */
struct env *sim_host_add_loop(struct sim_host *host);
/* Ends an added loop once its streams are closed and its jobs are done. May be called from a callback. */
void sim_loop_end(struct env *env);
/* Freezes one loop, as a long computation does. sim_host_thaw thaws it. */
void sim_loop_freeze(struct env *env);
struct sim_host *sim_host_of(struct env *env);
/* Simulates kill -9. The kernel closes the connections, so peers notice immediately, and new connections are
 * refused. All written data survives, whether or not it was synced. */
void sim_host_kill(struct sim_host *host);
/* Simulates a power loss. The process dies, but peers notice only when they next send. Each unsynced write or
 * directory entry randomly survives or is lost, and a write may also be torn at 512-byte boundaries. Worker
 * jobs in progress may be interrupted at any point. */
void sim_host_crash(struct sim_host *host);
/* Calls `run`, which does blocking I/O in the host's process, and cuts the power during one of its syncs or
 * after the last one. The process must have no worker job from earlier. */
void sim_host_crash_during(struct sim_host *host, void (*run)(void *data), void *data);
/* Cuts the power of all hosts simultaneously. */
void sim_crash_all(struct sim *sim);
/* Starts a new process on a host that has none. */
struct env *sim_host_restart(struct sim_host *host);
/* These simulate SIGSTOP and SIGCONT. While a process is frozen, it runs no code, its connections stay open
 * and its clock advances. */
void sim_host_freeze(struct sim_host *host);
void sim_host_thaw(struct sim_host *host);
/* These two freeze or thaw all running processes. */
void sim_freeze_all(struct sim *sim);
void sim_thaw_all(struct sim *sim);
/* Returns how many files the host's process has open; sockets do not count. */
unsigned sim_host_open_files(struct sim_host *host);
/* Steps the host's wall clock. `by_ms` may be negative. */
void sim_host_step_wall_clock(struct sim_host *host, int64_t by_ms);
/* Makes the monotonic clock of the host's current and future processes run fast by `ppm` parts per million,
 * or slow if `ppm` is negative. */
void sim_host_drift(struct sim_host *host, int32_t ppm);
int32_t sim_host_drift_ppm(const struct sim_host *host);
/* Delivers a signal to the handlers registered with env_on_signal. */
void sim_host_signal(struct sim_host *host, int signal);

/* ---- the network ---- */

/* Sets the range of the one-way latency, which is drawn for each segment. The bytes of a connection stay in
 * order. The default is 30 to 150 us. */
void sim_network_latency(struct sim *sim, uint64_t min_ns, uint64_t max_ns);
/* Adds a fixed latency to the data that the host sends. */
void sim_host_send_delay(struct sim_host *host, uint64_t delay_ns);
/* Blocks all traffic from `from` to `to`: connections stall, and connection attempts get no response. Data
 * sent in the meantime arrives after the link is healed, as it would with TCP retransmission. Traffic
 * within a host is never blocked. */
void sim_link_cut(struct sim_host *from, struct sim_host *to);
void sim_link_heal(struct sim_host *from, struct sim_host *to);
/* Refuses new connections from `from` to `to`, as a firewall can, until sim_heal_all. */
void sim_link_reject(struct sim_host *from, struct sim_host *to);
/* These cut or heal all links of a host in both directions. */
void sim_host_isolate(struct sim_host *host);
void sim_host_rejoin(struct sim_host *host);
void sim_heal_all(struct sim *sim);
/* Resets every connection between two hosts. Both ends get ERR_CONNECTION_LOST, and bytes in flight are
 * lost. */
void sim_link_reset(struct sim_host *a, struct sim_host *b);
/* Makes the existing connections between two hosts permanently half-open. No data gets through, and neither
 * end learns that the other has closed. */
void sim_link_mute(struct sim_host *a, struct sim_host *b);

/* Returns true if the peer has reset a stream without TLS, which a client that does not read cannot see. */
bool sim_stream_is_broken(const struct env_stream *stream);

/* ---- the disk ---- */

/* Sets the range of the sync latency, which is drawn for each call. The default is 200 to 600 us. */
void sim_disk_latency(struct sim_host *host, uint64_t min_ns, uint64_t max_ns);
/* Makes the disk complete one sync at a time, as a volume with a limit on its IOPS does. */
void sim_disk_serialize_syncs(struct sim_host *host);
/* Returns the number of file and directory syncs that have begun on the disk. */
uint64_t sim_disk_sync_count(const struct sim_host *host);
/* Sets the fixed latency of a file read, which is added to its transfer time. The default is 2 us. */
void sim_disk_read_latency(struct sim_host *host, uint64_t ns);
/* Makes `per_million` of every million file and directory syncs fail with ERR_IO. As on Linux, a failed sync
 * marks the data as clean, so a later sync succeeds without writing it. */
void sim_disk_fail_syncs(struct sim_host *host, unsigned per_million);
/* Makes the next sync of one file fail in that way. It replaces an earlier request, and does nothing else if
 * `path` is NULL or does not exist. */
void sim_disk_fail_next_sync(struct sim_host *host, const char *path);
/* Delays the next sync of one file by `ns`. `path` is treated in the same way. */
void sim_disk_stall_next_sync(struct sim_host *host, const char *path, uint64_t ns);
/* These make writes or reads fail with ERR_IO at the given rate. A failed write leaves the file unchanged. */
void sim_disk_fail_writes(struct sim_host *host, unsigned per_million);
void sim_disk_fail_reads(struct sim_host *host, unsigned per_million);
/* Makes `per_million` of every million reads return one flipped bit. This simulates a corrupt page cache: it
 * stops for an open file once the entire file is evicted from the cache. */
void sim_disk_corrupt_reads(struct sim_host *host, unsigned per_million);
/* Sets the disk size. Writes beyond it fail with ERR_NO_SPACE. The default is 1 TiB. */
void sim_disk_capacity(struct sim_host *host, uint64_t bytes);
/* Makes the disk accept writes beyond its size and report ERR_NO_SPACE only when they are synced, as NFS and
 * thin-provisioned volumes do. */
void sim_disk_thin(struct sim_host *host, bool is_thin);
/* Returns the total number of bytes that processes have asked to evict from the page cache. */
uint64_t sim_disk_evicted_bytes(const struct sim_host *host);
/* Returns the total number of bytes that processes have read from files. */
uint64_t sim_disk_read_bytes(const struct sim_host *host);
enum sim_corruption {
    SIM_FLIPPED_BIT,
    SIM_LOST_WRITE,        /* Some sectors revert to zeros. */
    SIM_MISDIRECTED_WRITE, /* Some sectors get the content of other sectors. */
    SIM_TRUNCATED_FILE,
};
/* Corrupts a file at `position`, both on disk and in the page cache. Returns 0, ERR_NOT_FOUND, or
 * ERR_INVALID_ARGUMENT if `position` is beyond the end of the file. */
int sim_disk_corrupt(struct sim_host *host, const char *path, uint64_t position,
                     enum sim_corruption corruption);
static inline int sim_disk_flip(struct sim_host *host, const char *path, uint64_t position)
{
    return sim_disk_corrupt(host, path, position, SIM_FLIPPED_BIT);
}
/* Replaces a range of a file with the bytes at `from_position` of the file `from`, or with zeros where those
 * do not exist. `from` may be NULL. Returns like sim_disk_corrupt. */
int sim_disk_overwrite(struct sim_host *host, const char *path, uint64_t position, size_t size,
                       const char *from, uint64_t from_position);
/* Makes the 4 KiB page at `position` unreadable, also across power losses. A read that touches the page fails
 * with ERR_IO, and so does a write of a part of it, because Linux reads the page first. The fault ends when
 * one write covers all of the file's bytes in the page, or a truncation removes them. The old bytes never
 * return. Returns like sim_disk_corrupt. */
int sim_disk_make_unreadable(struct sim_host *host, const char *path, uint64_t position);
/* Returns true if the file has an unreadable page in the range. */
bool sim_disk_is_unreadable(const struct sim_host *host, const char *path, uint64_t position, uint64_t size);
/* Removes a file durably. Returns 0 or ERR_NOT_FOUND. */
int sim_disk_lose_file(struct sim_host *host, const char *path);
/* These replace a host's disk with an empty one, or swap the disks of two hosts. The hosts must have no
 * running process. */
void sim_disk_wipe(struct sim_host *host);
void sim_disk_swap(struct sim_host *a, struct sim_host *b);
/* Replaces the disk of `to` with a durable copy of the files visible on `from`. `to` must have no running
 * process. */
void sim_disk_copy(struct sim_host *to, const struct sim_host *from);

#endif
