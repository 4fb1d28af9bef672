// The continuous backup, and the restores and standbys that use its archive.
import { ask } from '../components/dialog.js';
import { dataTable, emptyState, explain, keyFigure, numberCell, pageHeader, whenLoaded } from '../components/widgets.js';
import { change } from '../core/api.js';
import * as fmt from '../core/format.js';
import { resource } from '../core/resource.js';
import { link, manualLink, route } from '../core/route.js';
import { component, html } from '../core/view.js';

const MODES = {
  paused: 'This cluster was restored. Retention, expiry and webhooks are paused until you finish the restore.',
  restoring: 'This cluster is being restored, and accepts no writes.',
  standby: 'This cluster is a standby, and accepts no writes until it is promoted.',
  waiting: 'This cluster accepts no writes until it can read its archive, because its standby may have been promoted.',
  outdated: 'The backup has later records than this cluster, which accepts no writes. Restore the backup, or accept the loss.',
  unassigned: 'This cluster is empty, and accepts no writes until it is restored or promoted.',
  demoted: 'This cluster is demoted for a switchover, and accepts no writes.',
  resuming: 'This cluster becomes the primary again with its next restore point, and accepts no writes until then.',
  superseded: 'A standby has been promoted, so this cluster accepts no writes. Move its clients to the new primary.',
};

const pageOf = mode => (mode === 'outdated' ? 'losses' : 'backup');

export const modeBanner = mode => html`
  <p class="note ${['outdated', 'superseded', 'waiting'].includes(mode) ? 'bad' : 'warn'}" role="status">
    ${MODES[mode]} ${route.section !== pageOf(mode) && html`<a href=${link(pageOf(mode))}>Show details</a>`}
  </p>`;

const STATES = {
  starting: { tone: 'warn', text: 'The backup is starting.' },
  current: { tone: 'good', text: 'The backup is current.' },
  damaged: { tone: 'bad', text: 'The newest restore point is damaged.', runbook: 'how-to/back-up.md#an-object-is-damaged' },
  behind: { tone: 'bad', text: 'The backup is behind.', runbook: 'how-to/back-up.md#the-backup-is-behind' },
  conflict: { tone: 'bad', text: 'The backup is in conflict.', runbook: 'how-to/back-up.md#two-clusters-use-one-archive' },
};

/** A note with a link to its section of the manual, and with the buttons that resolve it. */
const finding = (tone, content, runbook, actions) => html`
  <div class="note finding ${tone}" role="status">
    <p>${content} ${runbook && html`<a href=${manualLink(runbook)}>Runbook</a>`}</p>
    ${actions}
  </div>`;
const remedy = (label, onclick) => html`<button class="danger" onclick=${onclick}>${label}</button>`;

/** The time from the oldest restore point until now. Its gaps include the present one of a backup that is behind. */
function restoreWindow({ gaps: closed, state, time_ms, lag_ms, oldest_ms, newest_ms, damage }) {
  const gaps = [...closed, ...(state === 'behind' ? [{ from_ms: time_ms - lag_ms, to_ms: time_ms, isOpen: true }] : [])].reverse();
  const damagedUntilMs = Math.max(...damage.map(({ replaced_ms }) => replaced_ms ?? time_ms));
  const share = spanMs => `${100 * (spanMs / (time_ms - oldest_ms))}%`;
  return html`
    <section class="stack">
      <h2>Restore points</h2>
      <div class="card stack">
        <div class="window" role="img" aria-label="The window has ${fmt.plural(gaps.length, 'gap')}">
          ${damagedUntilMs > oldest_ms && html`<span class="warn" style=${{ width: share(damagedUntilMs - oldest_ms) }}/>`}
          ${gaps.map(({ from_ms, to_ms }) => html`<span style=${{ right: share(time_ms - to_ms), width: share(to_ms - from_ms) }}/>`)}
        </div>
        <p class="section-header muted"><span>Oldest ${fmt.time(oldest_ms)}</span><span>Newest ${fmt.time(newest_ms)}</span></p>
        ${damagedUntilMs >= oldest_ms && html`<p class="muted">Those before ${fmt.time(damagedUntilMs)} may be damaged. A verification finds the newest intact one.</p>`}
      </div>
      ${dataTable({
        columns: 'Gap from, Until, #Length', rows: gaps,
        cells: row => html`
          <td>${fmt.time(row.from_ms)}</td>
          <td>${row.isOpen ? 'Now' : fmt.time(row.to_ms)}</td>
          ${numberCell(row.to_ms - row.from_ms, fmt.duration)}`,
      })}
    </section>`;
}

const JOB_TONES = { passed: 'good', done: 'good', running: 'info', damaged: 'bad', failed: 'bad' };
const jobBadge = ({ state }) => html`<span class="badge ${JOB_TONES[state]}">${state}</span>`;

const verificationReport = job => html`
  <div class="card stack">
    <p>${jobBadge(job)} Node ${job.node} began ${fmt.ago(job.started_ms)}, and has read ${fmt.bytes(job.bytes)} from ${job.url}.</p>
    ${job.state === 'running' && html`<progress aria-label="Verification" value=${job.cuts} max=${job.total_cuts || 1}/>`}
    ${['passed', 'damaged'].includes(job.state) && html`
      <p>
        Intact: ${fmt.count(job.intact_restore_points)} of ${fmt.plural(job.restore_points, 'restore point')}.
        ${job.newest_intact_ms > 0 && `The newest intact one is ${fmt.time(job.newest_intact_ms)}.`}
      </p>`}
    ${job.failure && html`<p class="note bad">${fmt.sentence(job.failure)}</p>`}
  </div>
  ${dataTable({
    columns: 'Damaged object, Finding', rows: job.damage,
    cells: row => html`<td class="mono">${row.object}</td> <td class="long">${row.message}</td>`,
  })}
  ${job.damaged_objects > job.damage.length && html`<p class="muted">${fmt.count(job.damaged_objects)} objects are damaged in all.</p>`}`;

const askToTakeOver = () => ask({
  title: 'Take the archive over?', action: 'Take over', danger: true, retype: 'take over',
  text: 'Do this only on production. The other cluster loses its backup, and this one uploads everything again. Nothing is deleted until you release the claim. '
    + 'If that cluster is a copy of this one, all offsets jump to about 15 digits.',
  submit: () => change('POST', 'backup/take-over').then(() => 'Started the takeover.'),
});

const askToRelease = () => ask({
  title: 'Release the claim?', action: 'Release', danger: true, retype: 'release',
  text: 'The restore points and remote records that only the other cluster needs are then deleted. If it still runs, it renews its claim.',
  submit: () => change('POST', 'backup/release').then(() => 'Released the claim.'),
});

const askToAcceptLoss = () => ask({
  title: 'Give up the remote records?', action: 'Begin a new archive', danger: true, retype: 'lose',
  text: 'The archive that has disappeared holds the only copy of the old records of topics with remote storage. If it is merely not mounted, mount it instead.',
  submit: () => change('POST', 'backup/restart', { accept_data_loss: true }).then(() => 'Restarted the backup.'),
});

const Verification = component(() => {
  const job = resource(() => 'backup/verification', { everyMs: 2000 });
  const start = () => ask({
    title: 'Verify the backup?', action: 'Verify', text: 'One node downloads and checks the whole archive. Your provider may charge for that.',
    submit: () => change('POST', 'backup/verification', {}).then(() => 'Started the verification.'),
  });
  const cancel = ({ node }) => ask({
    title: 'Stop the verification?', action: 'Stop',
    submit: () => change('DELETE', `backup/verification?node=${node}`).then(() => 'Stopped the verification.'),
  });
  const restart = () => ask({
    title: 'Upload everything again?', action: 'Restart backup',
    text: 'The earlier restore points stay. The next one follows when the upload is complete, and needs no damaged object, except those under remote/.',
    submit: () => change('POST', 'backup/restart', {}).then(() => 'Restarted the backup.'),
  });
  return () => html`
    <section class="stack">
      <div class="section-header">
        <h2>Verification</h2>
        <div class="actions">
          ${job.data?.damage?.some(({ object }) => !object.startsWith('remote/')) && html`<button onclick=${restart}>Restart backup</button>`}
          ${job.data?.state === 'running' ? html`<button onclick=${() => cancel(job.data)}>Stop</button>` : html`<button onclick=${start}>Verify</button>`}
        </div>
      </div>
      ${job.error?.status === 404 ? html`<p class="card muted">The primary reads its archive back regularly, at a limited rate. A verification does that now, at full speed.</p>`
        : whenLoaded(job, verificationReport)}
    </section>`;
});

const PHASES = {
  following: 'Following the archive',
  claiming: 'Taking over the archive',
  filling: 'Downloading',
  switching: 'Restarting the nodes',
  failed: 'Failed',
};

const askToAcceptWrites = () => ask({
  title: 'Accept writes?', action: 'Accept writes', danger: true, retype: 'primary',
  text: 'Make sure that no other cluster is the primary. Otherwise it will lack whatever this one confirms.',
  submit: () => change('POST', 'backup/accept-writes').then(() => 'The cluster accepts writes.'),
});

const waitReport = ({ obstacle = '' }) => finding('warn', explain(obstacle), 'how-to/standby.md#a-cluster-starts', remedy('Accept writes', askToAcceptWrites));

const askToFinish = () => ask({
  title: 'Finish the restore?', action: 'Finish restore', danger: true,
  text: 'Retention and expiry then delete what has become too old, and webhooks call their URLs. Do not finish a rehearsal.',
  submit: () => change('POST', 'restore/finish').then(() => 'Finished the restore.'),
});

const staleNames = ({ count, partitions }) => [
  ...partitions.map(({ name, time_ms }) => `${name} (${time_ms ? `as of ${fmt.time(time_ms)}` : 'possibly empty'})`),
  ...(count > partitions.length ? [`${fmt.count(count - partitions.length)} more`] : []),
].join(', ');

const stateChoice = ({ restore_point_ms, stale, damaged }) => ({
  name: 'choice', label: 'State',
  options: {
    allow_stale: `The later state of ${fmt.time(stale.time_ms)}`,
    ...(restore_point_ms && { discard_later: `The restore point of ${fmt.time(restore_point_ms)}, which loses ${fmt.duration(stale.time_ms - restore_point_ms)} more${damaged ? ', and may be damaged' : ''}` }),
  },
  hint: `In the later state, these partitions are older, which can split transactions: ${staleNames(stale)}.`,
});

const CONTESTED = 'Two clusters claim the archive. If this standby has followed a copy, all that production has acknowledged since the copy is lost.';

// If the primary was demoted, the promotion must not go ahead once that has been canceled.
// A `refusal` lists the damaged partitions whose records the promotion would erase, which the form then confirms too.
const askToPromote = ({ final, restore_point_ms, stale, damaged, contested }, refusal) => ask({
  title: 'Promote this standby?', action: refusal ? 'Erase and promote' : 'Promote', danger: true, retype: refusal ? 'lose' : 'promote',
  text: refusal ? `${fmt.sentence(refusal)} ${contested ? CONTESTED : ''}`
    : contested ? CONTESTED
    : final ? 'The primary is demoted, and the archive has everything that it acknowledged.'
    : `The primary is not demoted, so whatever it has acknowledged after ${stale ? 'the state that you choose' : fmt.time(restore_point_ms)} is lost. `
      + 'A primary that cannot reach the bucket keeps accepting writes. All offsets jump to about 15 digits.',
  fields: stale ? [stateChoice({ restore_point_ms, stale, damaged })] : [],
  submit: ({ choice }) => change('POST', 'standby/promote', {
    planned: final, ignore_claim: contested, skip_damaged: !!refusal, accept_data_loss: !!refusal, ...(choice && { [choice]: true }),
  }).then(() => 'Started the promotion.'),
});

// Without a preview, the form offers no choice, and the cluster rejects a promotion that needs one.
async function previewPromotion(job, refusal) {
  const result = (job.stale || refusal) && await change('POST', 'standby/promote', { dry_run: true }).catch(() => null);
  askToPromote(result?.preview ?? { ...job, stale: null }, refusal);
}

// The running promotion keeps its other choices.
const askToSkipDamage = () => ask({
  title: 'Leave out the damaged partitions?', action: 'Leave them out', danger: true, retype: 'lose',
  text: 'The promotion continues without the archived records of each partition that needs a damaged object.',
  submit: () => change('POST', 'standby/promote', { skip_damaged: true }).then(() => 'The promotion continues.'),
});

/** The restore or the standby that this cluster is, or results from. */
const ClusterRestore = component(() => {
  const restore = resource(() => 'restore', { everyMs: 1000 });
  return () => {
    const job = restore.data, phase = job && (PHASES[job.phase] ?? (job.paused ? 'Paused' : job.left_out && 'Incomplete'));
    if (['waiting', 'unassigned'].includes(job?.cluster_mode)) return waitReport(job);
    return phase && html`
      <section class="stack ${restore.error && 'stale'}">
        <div class="section-header">
          <h2>${job.standby ? 'Standby' : 'Restore'} <span class="badge ${job.phase === 'failed' ? 'bad' : 'info'}">${phase}</span></h2>
          ${job.paused && html`<button class="primary" onclick=${askToFinish}>Finish restore</button>`}
          ${job.phase === 'following' && html`<button class="danger" onclick=${() => previewPromotion(job)}>Promote</button>`}
        </div>
        ${job.obstacle && html`
          <p class="note ${job.stuck || job.phase === 'failed' ? 'bad' : 'warn'}">
            ${fmt.sentence(job.obstacle)}
            ${job.earlier_restore_point_ms > 0 && `The restore point ${fmt.time(job.earlier_restore_point_ms)} does not need that object.`}
            ${job.standby && job.phase !== 'following' && job.obstacle.includes('--skip-damaged')
              && html`<button class="danger" onclick=${askToSkipDamage}>Leave out</button>`}
          </p>`}
        ${job.raises_feature_level && html`<p class="note warn">This standby has a higher feature level than its primary. After a promotion, the old site needs this version to fail back.</p>`}
        ${job.contested && html`<p class="note warn">Two clusters claim the archive, so this standby may be following a copy of the primary.</p>`}
        ${job.promotion_failure && html`
          <p class="note bad">
            The last promotion did not happen: ${job.promotion_failure}.
            ${job.promotion_failure.includes('--accept-data-loss')
              && html`<button class="danger" onclick=${() => previewPromotion(job, job.promotion_failure)}>Erase them</button>`}
          </p>`}
        <div class="card stack">
          <dl class="pairs">
            ${job.registration && html`<dt>Registration at the primary</dt><dd>${job.registration}</dd>`}
            <dt>Archive</dt><dd>${job.url}</dd>
            <dt>Restore point</dt><dd>${fmt.time(job.restore_point_ms)} ${job.final && html`<span class="badge good">final</span>`}</dd>
            ${job.phase === 'following' && html`<dt>Behind the archive</dt><dd>${fmt.duration(job.lag_ms)}</dd>`}
            ${job.stale_partitions > 0 && html`<dt>Stale partitions</dt><dd>${job.stale ? staleNames(job.stale) : fmt.count(job.stale_partitions)}</dd>`}
            ${job.left_out && html`<dt>Left out as damaged</dt><dd>${job.left_out.join(', ')}</dd>`}
            ${job.total_bytes > 0 && html`<dt>Downloaded</dt><dd>${fmt.bytes(job.done_bytes)} of ${fmt.bytes(job.total_bytes)}</dd>`}
          </dl>
          ${job.done_bytes < job.total_bytes && html`<progress aria-label="Download" value=${job.done_bytes} max=${job.total_bytes}/>`}
        </div>
      </section>`;
  };
});

/** What the remote records still need besides the cluster's own archive and its current key. */
const remoteCopyReport = ({ sources, old_keys, done_bytes, total_bytes, obstacle }) => html`
  <section class="stack">
    <h2>Remote records</h2>
    ${sources.length > 0 && html`
      <p class="note warn" role="status">
        This cluster still depends on ${sources.join(' and ')}. Keep what is listed here, and its keys.
        <a href=${manualLink('how-to/restore.md#restore-remote-records')}>Guide</a>
      </p>`}
    ${old_keys && html`<p class="note warn" role="status">Some remote records may still need an old key. Keep it in the key file.</p>`}
    ${(total_bytes > 0 || obstacle) && html`
      <div class="card stack">
        <dl class="pairs">
          ${total_bytes > 0 && html`<dt>Copied</dt><dd>${fmt.bytes(done_bytes)} of ${fmt.bytes(total_bytes)}</dd>`}
          ${obstacle && html`<dt>Copy delayed</dt><dd>${obstacle}</dd>`}
        </dl>
        ${done_bytes < total_bytes && html`<progress aria-label="Remote copy" value=${done_bytes} max=${total_bytes}/>`}
      </div>`}
  </section>`;

function copyReport(job) {
  const { topic, queue, vhost, state } = job;
  const href = state === 'done' && (queue ? link('queues', queue, { vhost }) : link('topics', topic));
  const omitted = Object.keys({ ...job.omitted_topic_settings, ...job.omitted_queue_settings }).join(', ');
  return html`
    <div class="card stack">
      <p>${jobBadge(job)} ${job.source} of ${fmt.time(job.restore_point_ms)}, as <a href=${href}>${queue ?? topic}</a>.</p>
      ${state === 'running' && html`<progress aria-label="Restore" value=${job.done_bytes} max=${job.total_bytes || 1}/>`}
      ${job.obstacle && html`<p class="note ${state === 'failed' ? 'bad' : 'warn'}">${fmt.sentence(job.obstacle)}</p>`}
      ${omitted && html`<p class="muted">It lacks these settings of the original: ${omitted}.</p>`}
      ${href && queue && html`<p class="muted">To put its messages back, choose “Move messages” on its page.</p>`}
    </div>`;
}

/** The restore of one topic or queue under a new name. */
const SingleRestore = component(() => {
  const job = resource(() => 'cluster/clone', { everyMs: 2000 });
  const start = () => ask({
    title: 'Restore a topic or queue', action: 'Restore', text: 'It gets a new name, and nothing else in the cluster changes.',
    fields: [
      { name: 'kind', label: 'Kind', options: ['topic', 'queue'] },
      { name: 'source', label: 'Name in the backup', required: true },
      { name: 'vhost', label: 'Virtual host', value: '/', when: ({ kind }) => kind === 'queue' },
      { name: 'name', label: 'New name', required: true },
      { name: 'at_ms', label: 'Time', type: 'datetime-local', hint: 'A time before the mistake. The default is the newest restore point.' },
    ],
    submit: ({ kind, source, ...rest }) => change('POST', 'cluster/clone', { [kind]: source, ...rest }).then(() => 'Started the restore.'),
  });
  const cancel = () => ask({
    title: 'Stop the restore?', action: 'Stop', text: 'The nodes delete what they have downloaded.',
    submit: () => change('DELETE', 'cluster/clone').then(() => 'Stopped the restore.'),
  });
  return () => html`
    <section class="stack">
      <div class="section-header">
        <h2>One topic or queue</h2>
        ${job.data?.state === 'running' ? html`<button onclick=${cancel}>Stop the restore</button>` : html`<button onclick=${start}>Restore one</button>`}
      </div>
      ${job.error?.status === 404 ? html`<p class="card muted">After a mistaken delete or purge, restore the topic or queue under another name.</p>`
        : whenLoaded(job, copyReport)}
    </section>`;
});

const damageTable = damage => dataTable({
  columns: 'Damage, Found, Affected restore points', rows: damage,
  cells: ({ message, found_ms, replaced_ms }) => html`
    <td class="long">${explain(message)}</td>
    <td>${fmt.ago(found_ms)}</td>
    <td><span class="badge ${replaced_ms ? 'warn' : 'bad'}">${replaced_ms ? `before ${fmt.time(replaced_ms)}` : 'up to the newest'}</span></td>`,
});

const backupReport = (backup, { tone, text, runbook }) => html`
  ${finding(tone, html`<b>${text}</b> ${backup.failure && backup.state !== 'current' && explain(backup.failure)}`, runbook, html`
    ${backup.can_take_over && remedy('Take over', askToTakeOver)}
    ${backup.awaits_accepted_loss && remedy('Give up the records', askToAcceptLoss)}`)}
  ${backup.claimed && finding('warn', 'Another cluster, such as a copy of this one, may need the archive, so nothing in it is deleted.',
    STATES.conflict.runbook, remedy('Release the claim', askToRelease))}
  ${backup.damage.length > 0 && backup.state !== 'damaged' && finding('warn', 'Some restore points are damaged.', STATES.damaged.runbook)}
  ${backup.stale && finding('warn', `These partitions are stale: ${staleNames(backup.stale)}. All others have a lag of ${fmt.duration(backup.healthy_lag_ms)}.`,
    'how-to/restore.md#partitions-without-a-leader')}
  <dl class="figures">
    ${keyFigure('Lag', fmt.duration(backup.lag_ms))}
    ${keyFigure('Newest point', fmt.ago(backup.newest_ms))}
    ${keyFigure('Window', fmt.duration(backup.time_ms - backup.lag_ms - backup.oldest_ms))}
    ${keyFigure('Verified', fmt.ago(backup.verified_ms))}
    ${keyFigure('Size of a restore', fmt.bytes(backup.bytes))}
    ${backup.remote_bytes > 0 && keyFigure('Remote storage', fmt.bytes(backup.remote_bytes))}
    ${keyFigure('Stale partitions', fmt.count(backup.stale_partitions))}
  </dl>
  ${damageTable(backup.damage)}
  ${backup.oldest_ms > 0 && restoreWindow(backup)}`;

const describeHistory = ({ window_ms, offsets_retention_ms }) =>
  `restore points for ${fmt.duration(window_ms)}, and the offsets of unused groups for ${fmt.duration(offsets_retention_ms)}`;

const askToShorten = settings => ask({
  title: 'Shorten the history?', action: 'Shorten', danger: true, retype: 'shorten',
  text: `The cluster then keeps ${describeHistory(settings)}. It deletes the older ones.`,
  submit: () => change('POST', 'backup/shorten', settings).then(() => 'Shortened the history.'),
});

const keptHistory = backup => finding('warn', `The cluster keeps ${describeHistory(backup)}, although this node has a shorter setting.`,
  'how-to/back-up.md#shorten-the-history', remedy('Shorten the history', () => askToShorten(backup.shorter_settings)));

export const Backup = component(() => {
  const backup = resource(() => 'backup', { everyMs: 2000 });
  return () => html`
    ${pageHeader({ title: 'Backup', summary: backup.data?.url })}
    ${whenLoaded(backup, data => html`
      ${ClusterRestore()}
      ${data.shorter_settings && keptHistory(data)}
      ${data.remote_copy && remoteCopyReport(data.remote_copy)}
      ${data.state === 'off' && !data.cluster_mode && emptyState('This cluster has no backup',
        html`Give all nodes this setting, and any recent point can be restored. <a href=${manualLink('how-to/back-up.md')}>Read the guide</a>.`,
        'archive: s3://BUCKET/PREFIX')}
      ${STATES[data.state] && backupReport(data, STATES[data.state])}
      ${data.oldest_ms > 0 && SingleRestore()}
      ${data.url && Verification()}`)}`;
});
