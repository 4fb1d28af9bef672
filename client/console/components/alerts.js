// The list of active alerts. Each links to the page on which its cause is fixed, and to its runbook.
import * as fmt from '../core/format.js';
import { link, manualLink } from '../core/route.js';
import { component, html } from '../core/view.js';
import { explain } from './widgets.js';

const ALERTS_SHOWN = 5;

// tests/style/test_links.py checks that every rule of node/monitor/alert.c appears here once.
const REMEDIES = [
  { label: 'Open dead letters', page: ({ queue, vhost }) => link('queues', queue, { vhost, tab: 'dead' }), codes: `breaker_tripped dead_letters` },
  { label: 'Open consumers', page: ({ queue, vhost }) => link('queues', queue, { vhost, tab: 'consumers' }), codes: `queue_backlog queue_near_retention queue_old_message queue_state_full transaction_stuck` },
  { label: 'Open settings', page: ({ queue, vhost }) => link('queues', queue, { vhost, tab: 'settings' }), codes: `messages_dropped messages_lost move_blocked policy_conflict` },
  { label: 'Open group', page: ({ group }) => link('groups', group), codes: `group_backlog group_near_retention group_overtaken group_stalled` },
  { label: 'Open exchanges', page: () => link('exchanges'), codes: `messages_unroutable` },
  { label: 'Open topics', page: () => link('topics'), codes: `disk_filling disk_low disk_full` },
  { label: 'Open quotas', page: () => link('access', '', { tab: 'quotas' }), codes: `storage_quota_reached` },
  { label: 'Open ACLs', page: () => link('access', '', { tab: 'acls' }), codes: `messages_withheld` },
  { label: 'Open routes', page: () => link('access', '', { tab: 'routes' }), codes: `route_stopped` },
  { label: 'Open limits', page: () => link('limits'), codes: `limit_near share_reached monitoring_incomplete` },
  { label: 'Open losses', page: () => link('losses'), codes: `data_loss` },
  { label: 'Open definitions', page: () => link('definitions'), codes: `definitions_failed` },
  { label: 'Open backup', page: () => link('backup'), codes: `
    backup_behind backup_claimed backup_conflict backup_damaged backup_history_damaged demoted history_kept remote_object_damaged
    remote_storage_failing restore_stuck restore_unfinished superseded unassigned waiting_for_archive` },
  { label: 'Open nodes', page: () => link('nodes'), codes: `
    awaiting_bootstrap doubtful_write leaderless majority_lost no_controller no_majority other_cluster replica_missing replica_move_stuck under_replicated upgrade_incomplete` },
  { label: 'Open node', page: ({ node }) => link('nodes', node), codes: `
    audit_incomplete compaction_failing descriptors_low erasure_overdue issuer_unreachable memory_high peer_messages_corrupt tombstones_held transaction_overdue
    certificate_expired certificate_expiring certificate_expiry_imminent certificate_reload_failing certificate_revoked revocation_list_due
    address_conflict catching_up clock_skewed core_unresponsive cores_limited corruption disk_failed disk_slow disk_stalled disks_unencrypted
    joining link_relayed node_down out_of_sync replica_contradicted replica_stopped secrets_key_missing secrets_unencrypted secrets_unreadable
    starting version_too_old` },
];

/** Shows alerts with the same message in one row. If they have different pages, only their subjects link there. */
function row(same, limit) {
  const [{ code, message, severity, advice, runbook }] = same;
  const { label, page } = REMEDIES.find(({ codes }) => codes.split(/\s+/).includes(code));
  const [target, ...others] = new Set(same.map(page));
  return html`
    <div key=${message} class="alert">
      <span class="badge ${severity === 'error' ? 'bad' : 'warn'}">${severity}</span>
      <div>
        <b>${fmt.sentence(message)}</b>
        ${same.slice(0, limit).map(alert => html`
          <a class="badge info" href=${alert.node ? link('nodes', alert.node) : page(alert)}>${alert.queue || alert.subject}</a>`)}
        <p class="muted">${explain(advice)}</p>
      </div>
      <span class="muted">${fmt.ago(Math.min(...same.map(alert => alert.since_ms)))}</span>
      ${!others.length && target !== location.hash && html`<a class="button" href=${target}>${label}</a>`}
      <a class="button" href=${manualLink(runbook)}>Runbook</a>
    </div>`;
}

/** Shows nothing if `alerts` is empty or undefined. */
export const AlertList = component(props => {
  let limit = ALERTS_SHOWN;
  return () => {
    const kinds = [...Map.groupBy(props.alerts ?? [], alert => alert.message).values()];
    return kinds.length > 0 && html`
      <section class="card flush" aria-label="Active alerts">
        ${kinds.slice(0, limit).map(same => row(same, limit))}
        ${[kinds, ...kinds].some(list => list.length > limit) && html`
          <footer><button onclick=${() => { limit = Infinity; }}>Show all ${props.alerts.length} alerts</button></footer>`}
      </section>`;
  };
});
