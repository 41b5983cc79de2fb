// Installs and builds what is missing. Progress goes to stderr, because stdout carries the result of `npm pack --json`.
import { prepare } from './support/prepare.mjs';

await prepare();
