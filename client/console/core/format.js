// Formats numbers, times and bytes for people. An unknown value becomes a dash.

const known = format => value => (Number.isFinite(value) ? format(value) : '–');
const rounded = value => value.toLocaleString('en', { maximumFractionDigits: value < 10 ? 1 : 0 });

/** Returns a formatter that uses the largest of the units, given as {name: size}, that fits. */
const scaled = units => known(value => {
  const [name, size] = Object.entries(units).findLast(([, unit], i) => i === 0 || value >= unit);
  return `${rounded(value / size)} ${name}`;
});

export const count = known(rounded);
export const rate = known(value => `${rounded(value)}/s`);
export const percent = known(share => `${Math.round(100 * share)}%`);
export const bytes = scaled({ B: 1, KiB: 2 ** 10, MiB: 2 ** 20, GiB: 2 ** 30, TiB: 2 ** 40 });
export const byteRate = scaled({ 'B/s': 1, 'kB/s': 1e3, 'MB/s': 1e6, 'GB/s': 1e9 });
export const duration = scaled({ ms: 1, s: 1e3, min: 60e3, h: 3600e3, d: 86400e3 });
export const ago = known(timeMs => (Date.now() - timeMs < 1000 ? 'just now' : `${duration(Date.now() - timeMs)} ago`));
export const plural = (n, noun) => `${count(n)} ${noun}${n === 1 ? '' : 's'}`;
/** Names nodes, so that an id cannot be read as a count: "node 2", or "nodes 1, 2 and 3". */
export const nodes = ids => `node${ids.length === 1 ? '' : 's'} ${new Intl.ListFormat('en-GB').format(ids.map(String))}`;
export const words = code => code.replaceAll('_', ' ');
export const sentence = text => text.replace(/^[a-z]+ /, word => word[0].toUpperCase() + word.slice(1)).replace(/[^.?!]$/, '$&.');

/** Formats milliseconds since 1970 as local time: 2026-03-01 14:05:09.120. */
export const time = known(timeMs => {
  const local = new Date(timeMs - new Date(timeMs).getTimezoneOffset() * 60e3);
  return local.toJSON()?.replace('T', ' ').slice(0, -1) ?? String(timeMs);
});

const INBOX_FIRST_OFFSET = 1e15;

/** Names a message as the command line does (proto/queue/position.h). */
export const messageId = ({ partition, offset }) =>
  (partition === 0 && offset >= INBOX_FIRST_OFFSET ? `inbox:${offset - INBOX_FIRST_OFFSET}` : `${partition}:${offset}`);

export const SCHEMA_FORMATS = { AVRO: 'Avro', PROTOBUF: 'Protobuf', JSON: 'JSON Schema' };
export const schemaFormat = (type = 'AVRO') => SCHEMA_FORMATS[type];

export const hex = binary => Array.from(binary, c => c.charCodeAt(0).toString(16).padStart(2, '0')).join(' ');

/** Formats a string of bytes with 16 per line: position, hexadecimal and ASCII. */
export const hexDump = binary => (binary.match(/.{1,16}/gs) ?? []).map((line, i) =>
  `${(i * 16).toString(16).padStart(6, '0')}  ${hex(line).padEnd(47)}  ${line.replace(/[^ -~]/g, '.')}`).join('\n');

/** Returns the beginning of a member that the API sends as NAME, NAME_json or NAME_base64, or undefined if it is null. */
export function excerpt(object, name, limit = 200) {
  const base64 = object[`${name}_base64`];
  const text = object[`${name}_json`] ?? (base64 === undefined ? object[name] : hex(atob(base64).slice(0, limit)));
  return text?.length > limit ? `${text.slice(0, limit)}…` : text;
}

/** Summarizes a message's value, and distinguishes a tombstone from an empty value. */
export const valueLine = message => excerpt(message, 'value') || (message.value === '' ? 'Empty value' : 'No value');

const JSON_TOKEN = /("(?:[^"\\]|\\.)*")(\s*:)?|\{\s*\}|\[\s*\]|[{}[\],]|[^\s{}[\],]+/g;
const INDENT_MAX = 32;

/**
 * Indents a JSON object or array. Returns a list of {text, kind}, or null for any other text. It keeps the original
 * tokens, because JSON.stringify would round 64-bit integers and drop repeated names.
 */
export function jsonTokens(text) {
  try {
    if (typeof JSON.parse(text) !== 'object') return null;
  } catch {
    return null;
  }
  let depth = 0;
  const newline = step => `\n${'  '.repeat(Math.min(depth += step, INDENT_MAX))}`;
  return Array.from(text.matchAll(JSON_TOKEN), ([token, string, colon]) => {
    if (colon) return { text: `${string}: `, kind: 'name' };
    if (token === '{' || token === '[') return { text: token + newline(1) };
    if (token === '}' || token === ']') return { text: newline(-1) + token };
    if (token === ',') return { text: token + newline(0) };
    return { text: token, kind: string ? 'string' : 'literal' };
  });
}
