// The pause and the failed ticks of a durable job. They are outside the cursor, which releases before 0.3.0 rewrite.
import { inspect } from 'node:util';
import { detailOf } from '../../core/errors/index.js';
import { canonicalKey, CLAIM_PREFIX } from '../../core/keys/index.js';
import { printable } from '../../utils/printable.js';
import { decodeLabel, encodeLabel, type Place } from './stored-format.js';

/** No job key starts with a placeholder, so these prefixes match no claim or cursor. */
export const CONTROL_PREFIX = `${CLAIM_PREFIX}<control>:`;
const FAILURE_PREFIX = `${CLAIM_PREFIX}<failure>:`;
/** The claim whose owner token is the secret with which the inspector hashes hidden keys. */
export const INSPECTOR_KEY = `${CLAIM_PREFIX}<inspector>:secret`;

export const MAX_FAILURES = 50;
const MAX_ERROR_LENGTH = 300;
const MAX_INSTANCE_LENGTH = 64;

const DAY_MS = 86_400_000;
const RETENTION_MS = 30 * DAY_MS;
const INDEFINITELY_MS = 100 * 365 * DAY_MS;

/** A summary of the job's pause and failures, so that an instance reads only one value. */
export interface Control {
  /** When the job was paused. */
  readonly paused?: number | undefined;
  /** The number of failure slots that may be in use. */
  readonly slots: number;
  /** Set while a listed failure has a `rerun`. */
  readonly rerun?: true | undefined;
}

export interface Failure {
  readonly tick: number;
  readonly attempt: number;
  readonly state: 'failed' | 'expired';
  /** `running` also remains after a crash, which only the job's lock reveals. */
  readonly rerun?: 'requested' | 'running' | undefined;
  readonly instance: string;
  readonly error: string;
}

export const needsAttention = (control: Control | undefined): control is Control =>
  control !== undefined && (control.paused !== undefined || control.slots > 0);

/** Replaced after each resume or rerun, so that an instance need not poll thousands of jobs. */
export const LAST_REQUEST: Place<object> = {
  key: `${CLAIM_PREFIX}<request>`,
  encode: (fields) => encodeLabel(fields, ''),
  decode: (label) => decodeLabel(label)?.fields,
  ttl: () => DAY_MS,
};

export const isControlKey = (key: string): boolean =>
  [CONTROL_PREFIX, FAILURE_PREFIX, LAST_REQUEST.key, INSPECTOR_KEY].some((prefix) => key.startsWith(prefix));

const CONTROL: Omit<Place<Control>, 'key'> = {
  encode: (control) => encodeLabel(control, ''),
  decode: (label) => decodeLabel(label)?.fields as Control | undefined,
  ttl: ({ paused, slots, rerun }) => (paused !== undefined || rerun ? INDEFINITELY_MS : slots ? RETENTION_MS : 1_000),
};

const FAILURE: Omit<Place<Failure>, 'key'> = {
  encode: ({ instance, error, ...fields }) =>
    encodeLabel(fields, `${bounded(instance, MAX_INSTANCE_LENGTH)}\t${error}`),
  decode(label) {
    const found = decodeLabel(label);
    const [instance = '', error = ''] = found?.text.split('\t') ?? [];
    return found && ({ ...found.fields, instance, error } as Failure);
  },
  ttl: ({ rerun }) => (rerun ? INDEFINITELY_MS : RETENTION_MS),
};

export function controlOf(jobKey: string): Place<Control> {
  return { key: CONTROL_PREFIX + canonicalKey(jobKey), ...CONTROL };
}

export function failureOf(jobKey: string, slot: number): Place<Failure> {
  return { key: `${FAILURE_PREFIX}${canonicalKey(jobKey)}:${slot}`, ...FAILURE };
}

/** The last failure before a retry. It is listed if that retry expires, which can be noticed much later. */
export function lastAttemptOf(jobKey: string): Place<Failure> {
  return { key: `${FAILURE_PREFIX}${canonicalKey(jobKey)}:retry`, ...FAILURE, ttl: () => 3 * RETENTION_MS };
}

export function errorText(error: unknown): string {
  return bounded(error instanceof Error || Error.isError(error) ? detailOf(error) : inspect(error), MAX_ERROR_LENGTH);
}

/** PostgreSQL refuses a NUL, and the cut may split a surrogate pair. */
function bounded(text: string, length: number): string {
  return printable(text.slice(0, length)).slice(0, length).toWellFormed();
}
