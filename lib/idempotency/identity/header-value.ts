import { BadRequestException } from '@nestjs/common';

const MAX_LENGTH = 255;
const PRINTABLE = /^[\x20-\x7e]*$/;
/** A string of RFC 8941, as the IETF draft sends the key. Most clients omit the quotes. */
const QUOTED = /^"((?:[^"\\]|\\["\\])*)"$/;
/** What clients send for a variable without a value. All of their operations would share that key. */
const UNSET = /^(\s*|undefined|null|nil|none|NaN|\[object Object\]|0{8}(-0{4}){3}-0{12})$/i;

const unquoted = (value: string): string => QUOTED.exec(value)?.[1]?.replace(/\\(.)/g, '$1') ?? value;

/** Returns the key in a header, without quotes and repeats. */
export function keyIn(value: string, name: string): string {
  const refuse = (problem: string): never => {
    throw new BadRequestException(`The header ${name} ${problem}`);
  };
  // Node joins the values of a header that is sent twice with ', ', and some proxies with ','.
  const [only, ...others] = new Set(value.split(/, ?/).map(unquoted));
  if (others.length > 0 && value.includes(', ') && !QUOTED.test(value))
    refuse('has several different values. Send it once, and in double quotes if the key contains a comma');
  const key = others.length === 0 && only !== undefined ? only : unquoted(value);
  if (key.length > MAX_LENGTH || !PRINTABLE.test(key))
    refuse(`must be one string of 1 to ${MAX_LENGTH} printable characters`);
  if (UNSET.test(key)) refuse(`is ${JSON.stringify(key)}, but must be a new value for each operation, such as a UUID`);
  return key;
}

/** Whether 0.1.0, which kept quotes and repeats in the key, can have stored a record for a value. */
export const fitsVerbatim = (value: string): boolean => value.length <= MAX_LENGTH;
