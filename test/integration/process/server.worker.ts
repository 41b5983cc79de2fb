import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { answerCalls } from '../../support/workers/answer-calls.js';

export type Commands = typeof commands;

const commands = {
  async startPaused() {
    const server = await RedisServer.start();
    await server.pause();
    return { pid: server.pid, port: server.port, folder: server.folder };
  },
};
answerCalls(commands);
