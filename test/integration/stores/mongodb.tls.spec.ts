import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll } from '@jest/globals';
import { mongodbRecords, mongodbStore } from '../../../lib/stores/mongodb/index.js';
import { MongodbServer } from '../../../tools/servers/mongodb-server.js';
import { PATIENT, tlsCases, trusting, useCertificate } from './tls-cases.js';

const certificate = await useCertificate();
const { cert, key } = trusting(certificate);
const both = join(certificate.folder, 'both.pem');
writeFileSync(both, cert + key);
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
