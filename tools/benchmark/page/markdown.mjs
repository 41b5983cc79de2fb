/** The first column to the left, the others to the right. */
export function markdownTable(head, rows) {
  const line = (cells) => `| ${cells.join(' | ')} |`;
  return [line(head), line(head.map((_, column) => (column === 0 ? '---' : '--:'))), ...rows.map(line)].join('\n');
}

/** Ours in bold. */
export const nameOf = (name) => (isOurs(name) ? `**${name}**` : name);

export const isOurs = (name) => name.startsWith('ours');

/** How a contestant is drawn. */
export const kindOf = (name, base) => (name === base ? 'base' : isOurs(name) ? 'ours' : 'others');
