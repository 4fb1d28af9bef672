// Runs in a sandboxed frame, and reports which of the nodes that components/failover.js names is the first to respond.
// A node lets another origin read the response only if it has this founding id, so a fetch from another cluster fails.
// The console's own security policy forbids requests to other origins. This frame has no cookie, and cannot read the page.
addEventListener('message', async ({ source, data: { urls, foundingId }, ports: [port] }) => {
  if (source !== parent) return;
  const options = { credentials: 'omit', cache: 'no-store', signal: AbortSignal.timeout(2000) };
  port.postMessage(await Promise.any(urls.map(url => fetch(`${url}/livez?founding_id=${foundingId}`, options).then(() => url))).catch(() => null));
});
