import cluster from 'node:cluster';

if (cluster.isWorker) throw new Error('the disk is full');
