// Compares two texts line by line, through their longest common subsequence (Wagner and Fischer, 1974).

const CELLS_MAX = 16e6; // With a larger table, all lines between the first and the last change count as replaced.

const marked = (sign, lines) => lines.map(text => ({ sign, text }));

function align(a, b) {
  const lines = [];
  let i = 0, k = 0;
  if (a.length * b.length <= CELLS_MAX) {
    const common = Array.from({ length: a.length + 1 }, () => new Uint16Array(b.length + 1));
    for (let x = a.length - 1; x >= 0; x--)
      for (let y = b.length - 1; y >= 0; y--)
        common[x][y] = a[x] === b[y] ? common[x + 1][y + 1] + 1 : Math.max(common[x + 1][y], common[x][y + 1]);
    while (i < a.length && k < b.length) {
      const sign = a[i] === b[k] ? ' ' : common[i + 1][k] >= common[i][k + 1] ? '-' : '+';
      lines.push({ sign, text: sign === '+' ? b[k] : a[i] });
      if (sign !== '+') i++;
      if (sign !== '-') k++;
    }
  }
  return [...lines, ...marked('-', a.slice(i)), ...marked('+', b.slice(k))];
}

/** Returns the lines of both texts as {sign, text}. The sign is "-" for a removed line, "+" for an added one, or a space. */
export function diffLines(before, after) {
  const a = before.split('\n'), b = after.split('\n'), shortest = Math.min(a.length, b.length);
  let head = 0, tail = 0;
  while (head < shortest && a[head] === b[head]) head++;
  while (head + tail < shortest && a.at(-1 - tail) === b.at(-1 - tail)) tail++;
  const middle = lines => lines.slice(head, lines.length - tail);
  return [...marked(' ', a.slice(0, head)), ...align(middle(a), middle(b)), ...marked(' ', a.slice(a.length - tail))];
}
