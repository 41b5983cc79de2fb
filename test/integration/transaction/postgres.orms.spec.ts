import { postgresOrms } from '../../support/orms/clients.mjs';
import { everyClientOnPostgres } from './every-client.on-servers.js';

everyClientOnPostgres(postgresOrms);
