import mysql from 'mysql2/promise';
import { MysqlServer } from '../../../tools/servers/mysql-server.js';
import { useServer } from '../../support/clean-ups.js';
import { randomStatements } from './statements.js';

const server = useServer(() => MysqlServer.start());

randomStatements('mysql', async (name) => {
  await using admin = await mysql.createConnection(server().url);
  await admin.query(`CREATE DATABASE ${name}`);
  await admin.query(`CREATE TABLE ${name}.item (id INT PRIMARY KEY)`);
  await admin.query(`CREATE PROCEDURE ${name}.begin_transaction() START TRANSACTION`);
  return Object.assign(new URL(server().url), { pathname: name }).href;
});
