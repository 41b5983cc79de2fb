import { byId, write } from './dom.js';

export function showProblem(text) {
  byId('problem').hidden = text === '';
  write(byId('problem'), text);
}

/** Sends a POST request and returns the response body. On failure, shows the error and returns `undefined`. */
export async function send(path, body = {}) {
  showProblem('');
  try {
    const headers = { 'Content-Type': 'application/json' };
    const response = await fetch(path, { method: 'POST', headers, body: JSON.stringify(body) });
    if (response.ok) return await response.text();
    // Only these statuses carry a message that is written for the user.
    const { message } = [409, 503].includes(response.status) ? await response.json() : {};
    showProblem(`Error: ${message ?? `status ${response.status}. See the terminal for details.`}`);
  } catch {
    showProblem('The demo is not responding. Restart it with npm start.');
  }
  return undefined;
}
