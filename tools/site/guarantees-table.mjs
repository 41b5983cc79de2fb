const LANGUAGES = {
  en: {
    heads: ['Store', 'Scope', 'Fencing tokens', 'Survives failover', 'Fair', 'Release after a crash'],
    yes: 'yes',
    no: 'no',
    reach: { thread: 'one thread', process: 'one process', host: 'one host', network: 'all processes' },
    fencing: { none: 'no', global: 'global', 'per-key': 'per key' },
    fencingNotes: { redis: ' (per key on a Cluster)' },
    expiry: { lease: '`ttl` expiry', session: 'session timeout' },
  },
  zh: {
    heads: ['存储', '互斥范围', 'fencing token', '故障转移后仍有效', '公平（先到先得）', '进程崩溃后何时释放'],
    yes: '是',
    no: '否',
    reach: { thread: '单个线程', process: '单个进程', host: '单台机器', network: '所有进程' },
    fencing: { none: '无', global: '全局递增', 'per-key': '按 key 递增' },
    fencingNotes: { redis: '（集群上按 key 递增）' },
    expiry: { lease: '`ttl` 到期', session: '会话超时' },
  },
};

/**
 * The guarantees of some stores as a Markdown table, a row each.
 *
 * @param language `en` or `zh`
 */
export function guaranteesTable(stores, language = 'en') {
  const words = LANGUAGES[language];
  const say = (value) => (value ? words.yes : words.no);
  const cells = [
    words.heads,
    words.heads.map(() => '---'),
    ...stores.map(({ name, guarantees: { reach, fencing, survivesFailover, fifo, expiry } }) => [
      name,
      words.reach[reach],
      words.fencing[fencing] + (words.fencingNotes[name] ?? ''),
      say(survivesFailover),
      say(fifo),
      words.expiry[expiry],
    ]),
  ];
  return cells.map((row) => `| ${row.join(' | ')} |`).join('\n');
}

const START = '<!-- guarantees:start -->';
const END = '<!-- guarantees:end -->';

/** `text` with the table between its marks. */
export function withGuarantees(text, table) {
  const [head, rest] = text.split(START);
  if (rest === undefined || !rest.includes(END)) throw new Error(`There are no marks ${START} … ${END}.`);
  return `${head}${START}\n\n${table}\n\n${END}${rest.split(END)[1]}`;
}
