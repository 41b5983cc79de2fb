import { basename } from 'node:path';
import { parseArgs } from 'node:util';

/**
 * Reads a script's options. Ends the script after the usage when asked for help, and after one line about what is
 * wrong.
 *
 * @param words the name under which words that belong to no option are returned; without it there must be none
 */
export function readOptions(usage, options, check = () => undefined, words = undefined) {
  let problem;
  try {
    const { values, positionals } = parseArgs({
      options: { ...options, help: { type: 'boolean', short: 'h' } },
      allowPositionals: words !== undefined,
    });
    if (words !== undefined) values[words] = positionals;
    if (values.help) {
      console.log(usage);
      process.exit(0);
    }
    problem = check(values);
    if (problem === undefined) return values;
  } catch (error) {
    // Node's own message goes on about how to pass a positional argument.
    problem = error.message.split('. To specify')[0];
  }
  const script = basename(process.argv[1], '.mjs');
  console.error(`${problem}\nFor usage, run: npm run ${script} -- --help`);
  process.exit(2);
}
