// `context.networks` lists a suite's round trips, in the order in which its tables show them.

/** Returns the index of the network on which a process makes the most calls in a given time, and so warms up. */
export function nearestOf({ networks }) {
  const roundTrips = networks.map(({ roundTrip }) => roundTrip ?? 0);
  return roundTrips.indexOf(Math.min(...roundTrips));
}

/** Returns the context for a store. SQLite has no network. */
export const contextOf = (store, context) =>
  store === 'sqlite' ? { ...context, networks: [{ roundTrip: null }] } : context;

/** Groups the rows of a table by their `roundTrip`. Those without a network come last. */
export const byNetwork = (rows, { networks }) =>
  [...networks, { roundTrip: null }].flatMap(({ roundTrip }) => rows.filter((row) => row.roundTrip === roundTrip));
