// How other tools spell the parts of an address. The clients ignore these, and would connect in plain text, as the
// default user, or to other data.

import { BEFORE_CHANGING_STORE } from '../../../utils/pages.js';

/** Warns that applying an ignored setting would move the locks. */
const moving = (fix: string): string =>
  `Remove it, which keeps the locks and records where they are. To apply it instead, ${fix}. ` +
  `An instance with that change does not exclude those without it. ${BEFORE_CHANGING_STORE}`;

const PASS_GROUP = moving('pass a client for Sentinel or Cluster');

/** The patterns match names in lower case and without separators. */
const SETTINGS: readonly (readonly [RegExp, string])[] = [
  [/^(sentinel(s|rootnodes|hosts?|urls?|username|password|tls|master\w*)?|master(name|set)?|servicename)$/, PASS_GROUP],
  [/^(cluster(s|mode)?|(root|startup)?nodes)$/, PASS_GROUP],
  [
    /^(use|enable|require)?(ssl|tls)|^((in)?secure|ca|cacert|cert|key|pfx|servername|rejectunauthorized|skipverify)$/,
    'Write rediss:// or options.tls for TLS, with any certificates inside options.tls',
  ],
  [
    /^(user(name)?|(auth|require)?pass(word)?|pwd|auth|(auth)?token|accesskey|credentials)$/,
    'Write redis://user:password@host, or options.username and options.password',
  ],
  [/^(db|database)(index|name|number)?$/, moving('write options.db, or a path such as /2 in the URL')],
  [/^(keyprefix|prefix|namespace)$/, moving('use the prefix option of the store')],
  [
    /^(host(name)?s?|port|addr(ess)?|servers?|endpoint|ur[il]|connection(string)?|redisoptions|(unix)?socket(path)?)$/,
    moving('write the server as url, or as options.host and options.port'),
  ],
];

/** Returns the fix for a setting that concerns security or the address. */
export function fixOfSetting(name: string): string | undefined {
  const plain = name.toLowerCase().replace(/[_.-]/g, '');
  return SETTINGS.find(([pattern]) => pattern.test(plain))?.[1];
}

export function problemOfSpelling(url: string): string | undefined {
  if (/^["'`]/.test(url)) return 'has a quotation mark at its start. Remove the quotation marks from the value';
  const [, scheme] = /^((?:redis|valkey)s?(?:[+-](?:tls|ssl|sentinel|cluster|unix|socket))*):\/\//i.exec(url) ?? [];
  if (scheme === undefined || /^rediss?$/i.test(scheme)) return undefined;
  if (/sentinel|cluster/i.test(scheme)) return `begins with '${scheme}://'. For Sentinel or Cluster, pass a client`;
  if (/unix|socket/i.test(scheme)) return `begins with '${scheme}://'. Write 'unix://'`;
  return `begins with '${scheme}://'. Write '${/^valkey$/i.test(scheme) ? 'redis' : 'rediss'}://'`;
}
