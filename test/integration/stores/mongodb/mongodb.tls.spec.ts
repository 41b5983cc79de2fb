import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll } from '@jest/globals';
import { mongodbRecords, mongodbStore } from '../../../../lib/stores/mongodb/index.js';
import { MongodbServer } from '../../../../tools/servers/mongodb-server.js';
import { PATIENT, rotationCase, tlsCases, trusting, useCertificate } from '../tls-cases.js';

const certificate = await useCertificate();
const both = join(certificate.folder, 'both.pem');
const writeBoth = ({ cert, key } = trusting(certificate)) => writeFileSync(both, cert + key);
writeBoth();
const server = await MongodbServer.start({
  args: ['--tlsMode', 'requireTLS', '--tlsCertificateKeyFile', both, '--tlsCAFile', certificate.cert],
});
afterAll(() => server.stop());

const urlOf = (host: string) => server.url.replace('127.0.0.1', host);

tlsCases(certificate, {
  withSettings: {
    'a URL': (host, { ca }) => {
      const query = { tls: 'true', tlsCertificateKeyFile: both, ...(ca && { tlsCAFile: certificate.cert }) };
      // The store removes timeoutMS from the URL.
      return mongodbStore({ url: `${urlOf(host)}?timeoutMS=1&${new URLSearchParams(query).toString()}`, ...PATIENT });
    },
    options: (host, tls) => mongodbStore({ url: urlOf(host), options: { tls: true, ...tls }, ...PATIENT }),
    records: (host, tls) => mongodbRecords({ url: urlOf(host), options: { tls: true, ...tls }, ...PATIENT }),
  },
  withDefaults: {
    '?tls=true': (host) => mongodbStore({ url: `${urlOf(host)}?tls=true`, ...PATIENT }),
  },
});

function restart(): Promise<void> {
  writeBoth();
  return server.restart();
}

rotationCase(certificate, restart, { MongoDB: [server.url], 'MongoDB records': [server.url] });
