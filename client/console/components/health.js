// The rules by which all pages judge a queue or a consumer group.
//
// A verdict is {level, label, reason}, with `isOld` if the age of the backlog is part of the problem.
// The console's green, amber and red are reserved for states, and never show the kind of an object.
import * as fmt from '../core/format.js';
import { resource } from '../core/resource.js';
import { route } from '../core/route.js';
import { html } from '../core/view.js';
import { icon } from './widgets.js';

const GROWING_MS = 10e3; // Above the usual interval of commits, which makes a group's lag rise and fall.
const BEHIND_MS = 30e3;
const STUCK_MS = 15 * 60e3; // As in the alert queue_old_message.
const LARGE_BACKLOG = 100;

// The worst first. Each has its own icon, so that color is not the only sign.
const LEVELS = { stuck: 'bad', behind: 'warn', unknown: '', healthy: 'good', exempt: '' };

const STUCK_ALERTS = ['group_stalled', 'group_overtaken', 'queue_state_full', 'transaction_stuck', 'move_blocked', 'breaker_tripped'];
const BEHIND_ALERTS = ['queue_backlog', 'group_backlog', 'queue_old_message', 'group_near_retention', 'queue_near_retention'];

export const holdsDeadLetters = queue => queue.dead_letters_of?.length > 0;
export const isPaused = queue => (queue.settings.paused ?? 'false') !== 'false';

/**
 * `backlog` counts the messages that are not done, `waiting` those of them that no consumer holds, and `ageMs` is the age of the oldest.
 * `trend` lists the recent values of `waiting`. `isIdle` is true if nothing is known to have been completed meanwhile. `unattended` is the
 * label for waiting messages that nothing takes, or false. `obstacle` is a verdict that precedes the figures.
 */
function judge({ noun, backlog, waiting, ageMs, trend, isIdle, unattended, obstacle, alerts }) {
  const verdict = (level, label, reason) => ({ level, label, reason, isOld: level !== 'healthy' && waiting > 0 && ageMs >= GROWING_MS });
  const alertAmong = codes => alerts.find(({ code }) => codes.includes(code));
  const stuck = alertAmong(STUCK_ALERTS), behind = alertAmong(BEHIND_ALERTS);
  const moves = sign => trend.length > 2 && trend.every((value, i) => i === 0 || Math.sign(value - trend[i - 1]) === sign);
  const state = `The backlog is ${fmt.plural(backlog, noun)}${ageMs > 0 ? `, and the oldest is ${fmt.duration(ageMs)} old` : ''}.`;

  if (obstacle) return obstacle;
  if (stuck) return verdict('stuck', 'stuck', fmt.sentence(stuck.message));
  if (!Number.isFinite(backlog)) return verdict('unknown', 'unknown', 'The figures are not available, so the state is unknown.');
  if (waiting > 0 && unattended) return verdict('stuck', unattended, `${state} Nothing consumes it.`);
  if (waiting > 0 && ageMs >= STUCK_MS && isIdle) return verdict('stuck', 'stuck', `${state} The consumers acknowledge nothing.`);
  if (behind || (waiting > 0 && ageMs >= (moves(1) ? GROWING_MS : BEHIND_MS)))
    return verdict('behind', moves(-1) ? 'catching up' : 'falling behind', state);
  if (alerts.length) return verdict('behind', fmt.words(alerts[0].code), fmt.sentence(alerts[0].message));
  if (waiting > 0 && ageMs === undefined) return verdict('unknown', 'unknown', `${state} Its age is unknown.`);
  return verdict('healthy', waiting >= LARGE_BACKLOG && moves(-1) ? 'draining' : 'healthy', backlog ? state : 'There is no backlog.');
}

function obstacleOf(queue) {
  const blocked = queue.move_blocked ?? queue.transaction_stuck;
  if (queue.exclusive) return { level: 'exempt', label: 'exclusive', reason: 'Its figures are private.' };
  if (queue.stream) return { level: 'exempt', label: 'stream', reason: 'A stream keeps its messages after they are read.' };
  if (queue.settings.paused === 'breaker') return { level: 'stuck', label: 'paused', reason: 'Deliveries are paused, because too many messages failed.' };
  if (blocked) return { level: 'stuck', label: 'blocked', reason: `Blocked: ${blocked}.` };
  if (isPaused(queue)) return { level: 'behind', label: 'paused', reason: 'Deliveries are paused.' };
  if (queue.state_full) return { level: 'stuck', label: 'blocked', reason: 'Too many unsettled messages stop new deliveries.' };
  if (holdsDeadLetters(queue) && queue.ready > 0) return { level: 'behind', label: 'dead letters', reason: 'Dead letters wait for a redrive or a discard.' };
  return null;
}

/**
 * In a setup function: returns the functions that judge a queue and a group. Each takes the recent results of the API for that object,
 * the newest last. Without any, the verdict is "unknown". A user who may not list the alerts gets a verdict from the figures alone.
 */
export function healthJudge() {
  const active = resource(() => 'alerts', { everyMs: 5000 });
  // The pages show dead letters beside the verdict, which they would otherwise dominate.
  const alertsOf = matches => active.data?.items.filter(alert => alert.code !== 'dead_letters' && matches(alert)) ?? [];
  return {
    queue(name, history) {
      const queue = history.at(-1) ?? { settings: {} }, acknowledged = queue.acknowledged - history[0]?.acknowledged;
      return judge({
        noun: 'message', backlog: queue.ready + queue.in_flight, waiting: queue.ready, ageMs: queue.oldest_age_ms,
        trend: history.map(({ ready }) => ready), isIdle: history.length > 1 && acknowledged === 0, obstacle: obstacleOf(queue),
        // A client that polls, as with SQS, is not counted as a consumer, so messages in flight and recent acknowledgements count too.
        unattended: queue.consumers === 0 && queue.in_flight === 0 && !acknowledged && !queue.settings['webhook-url'] && 'no consumer',
        alerts: alertsOf(alert => alert.queue === name && (alert.vhost ?? '/') === (route.query.vhost || '/')),
      });
    },
    group(name, history) {
      const group = history.at(-1) ?? {}, trend = history.map(({ lag }) => lag);
      return judge({
        noun: 'record', backlog: group.lag, waiting: group.lag, ageMs: group.lag_ms, trend,
        // A consumer that assigns its own partitions commits without being a member.
        unattended: group.member_count === 0 && !trend.some((lag, i) => lag < trend[i - 1]) && 'no members',
        alerts: alertsOf(alert => alert.group === name),
      });
    },
  };
}

export const needsAttention = verdict => ['stuck', 'behind'].includes(verdict?.level);
export const severity = ({ level }) => -Object.keys(LEVELS).indexOf(level);
export const healthTone = ({ level }) => LEVELS[level];

export const healthBadge = verdict => html`
  <span class="badge verdict ${healthTone(verdict)}" title=${verdict.reason}>${icon(verdict.level)}${verdict.label}</span>`;

/** A cell of dataTable, which sorts the worst first. */
export const healthCell = verdict => html`<td data-value=${-severity(verdict)}>${healthBadge(verdict)}</td>`;

/** Explains a verdict that needs attention. */
export const healthNote = verdict => !['healthy', 'exempt'].includes(verdict.level) && html`<p class="note ${healthTone(verdict)}">${verdict.reason}</p>`;
