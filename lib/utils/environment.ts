/** Whether this is a developer's machine or a test. An unset `NODE_ENV` is neither: many deployments leave it so. */
export function isDevelopment(): boolean {
  // `set NODE_ENV=test && …` on Windows includes the space.
  return /^\s*(development|test)\s*$/i.test(process.env['NODE_ENV'] ?? '');
}
