/** The environment of a newcomer's shell. Jest sets `NODE_ENV`, under which an unsafe server is only warned of. */
export const USER_ENVIRONMENT = { ...process.env, NODE_OPTIONS: undefined, NODE_PATH: undefined, NODE_ENV: undefined };
