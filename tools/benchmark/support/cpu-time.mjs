/** Returns the µs that all threads of this process have used, including those of the garbage collector. */
export function cpuTime() {
  const { user, system } = process.cpuUsage();
  return user + system;
}
