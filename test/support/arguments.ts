/** Parses the value of a command-line option. */
export function positiveInteger(option: string, value: string): number {
  if (/^[1-9]\d{0,8}$/.test(value)) return Number(value);
  throw new Error(`--${option} is "${value}", but must be an integer from 1 to 999999999, such as --${option} 500.`);
}
