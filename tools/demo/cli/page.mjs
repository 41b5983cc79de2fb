import { spawn } from 'node:child_process';
import { onEnd } from '../../shared/cleanup.mjs';
import { SERVERS } from '../../shared/stores.mjs';
import { binary } from '../../servers/binaries.mjs';
import { serverUrl } from './server-url.mjs';

const PORT = 3210;
const OPENERS = { darwin: ['open'], win32: ['cmd', '/c', 'start', ''] };

/** Serves the demo page and opens it in a browser. Runs until the script is interrupted. */
export async function showPage({ store, url, quick }) {
  const { servePage } = await import('../dist/tools/demo/src/page/serve-page.js');
  const started = {};
  const startOnce = (name) =>
    (started[name] ??= serverUrl(name, name === store ? url : undefined).catch((error) => {
      delete started[name];
      throw error;
    }));
  const servers = Object.keys(SERVERS).map((name) => [name, () => startOnce(name)]);
  const stores = { sqlite: async () => undefined, ...Object.fromEntries(servers) };
  const port = Number(process.env.PORT ?? PORT);
  const page = await servePage({ stores, store, quick, port, needRedis: () => binary('redis-server') });
  onEnd(() => page.close());
  if (port !== 0 && page.url !== `http://127.0.0.1:${port}`)
    console.log(`Port ${port} is in use, so the demo uses another one.`);
  console.log(`The demo is at ${page.url} (press Ctrl+C to stop).`);
  openBrowser(page.url);
  await new Promise(() => undefined);
}

/** Opens `url` in the default browser, unless `BROWSER=none` is set. */
function openBrowser(url) {
  if (process.env.BROWSER === 'none') return;
  const [command, ...args] = OPENERS[process.platform] ?? ['xdg-open'];
  const opener = spawn(command, [...args, url], { stdio: 'ignore', detached: true });
  // If there is no browser, the URL is still shown in the terminal.
  opener.on('error', () => undefined);
  opener.unref();
}
