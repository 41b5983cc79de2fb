/** Never rejects. `problem` applies if `body` is not the inspector's, and `isRefused` means that nothing was done. */
export async function send(path, request) {
  try {
    const response = await fetch(new URL(path, import.meta.url), {
      method: 'POST',
      headers: { 'Content-Type': 'application/json' },
      body: JSON.stringify(request),
      // A sign-in page must not pass for a response.
      redirect: 'manual',
      // A paused instance never responds, and the next request may reach another one.
      signal: AbortSignal.timeout(10_000),
    });
    const body = await response.json().catch(() => undefined);
    return { body, ...problemOf(response, body?.outcome) };
  } catch {
    return { problem: 'The application is not responding.', isRefused: false };
  }
}

function problemOf({ status, type }, outcome) {
  if (outcome === 'unknown') return { problem: 'The store did not confirm the request.', isRefused: false };
  if (outcome === 'cross-origin')
    return { problem: 'The request seemed to be cross-site. A proxy must forward the Host header.', isRefused: true };
  if (type === 'opaqueredirect' || status === 401 || status === 403)
    return { problem: 'Access was denied. Sign in again and reload the page.', isRefused: true };
  if (status >= 400 && status < 500) return { problem: `The request was refused (status ${status}).`, isRefused: true };
  if (status >= 500) return { problem: `The application or its proxy failed (status ${status}).`, isRefused: false };
  return { problem: 'The response was not understood.', isRefused: false };
}
