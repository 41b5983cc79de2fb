import { byId, write } from './dom.js';

export function showProblem(text) {
  byId('problem').hidden = text === '';
  write(byId('problem'), text);
}

/** Posts, and shows what went wrong. @returns the text of the answer, or `undefined` */
export async function send(path, body = {}) {
  showProblem('');
  try {
    const headers = { 'Content-Type': 'application/json' };
    const response = await fetch(path, { method: 'POST', headers, body: JSON.stringify(body) });
    if (response.ok) return await response.text();
    // What a refusal says is meant for people.
    const { message } = [409, 503].includes(response.status) ? await response.json() : {};
    showProblem(`That did not work: ${message ?? `status ${response.status}. The terminal says more.`}`);
  } catch {
    showProblem('The demo does not answer. Start it again: npm start.');
  }
  return undefined;
}
