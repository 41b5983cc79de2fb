import { sqliteStore } from 'nestjs-distributed-lock/sqlite';
import { oursOn } from '../support/locks-app.mjs';

export const oursSqlite = ({ sqliteFile }) => oursOn(sqliteStore({ filename: sqliteFile }));
