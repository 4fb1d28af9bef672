// Runs in a sandboxed frame, and reports which of the nodes that components/failover.js names is the first to respond.
// The console's own security policy forbids requests to other origins. This frame has no cookie, and cannot read the page or a response.
addEventListener('message', async ({ source, data: urls, ports: [port] }) => {
  if (source !== parent) return;
  const options = { mode: 'no-cors', credentials: 'omit', cache: 'no-store', signal: AbortSignal.timeout(2000) };
  port.postMessage(await Promise.any(urls.map(url => fetch(`${url}/livez`, options).then(() => url))).catch(() => null));
});
