import { rootCertificates } from 'node:tls';
import { afterAll } from '@jest/globals';
import { storeFromUrl } from '../../../../lib/cli/store-from-url.js';
import { etcdStore } from '../../../../lib/stores/coordination/etcd/index.js';
import { EtcdServer } from '../../../../tools/servers/etcd-server.js';
import { PATIENT, rotationCase, tlsCases, useCertificate, type TlsSettings } from '../tls-cases.js';

const certificate = await useCertificate();
const server = await EtcdServer.start({
  tls: certificate,
  args: ['--client-cert-auth', '--trusted-ca-file', certificate.cert],
});
afterAll(() => server.stop());

const credentialsOf = ({ ca = rootCertificates.join('\n'), cert, key }: TlsSettings) => ({
  rootCertificate: Buffer.from(ca),
  certChain: Buffer.from(cert),
  privateKey: Buffer.from(key),
});

tlsCases(certificate, {
  withSettings: {
    'https://': (host, tls) =>
      etcdStore({ hosts: `https://${host}:${server.port}`, credentials: credentialsOf(tls), ...PATIENT }),
    'a host without a scheme': (host, tls) =>
      etcdStore({ hosts: `${host}:${server.port}`, credentials: credentialsOf(tls), ...PATIENT }),
  },
  withDefaults: {
    'https://': (host) => etcdStore({ hosts: `https://${host}:${server.port}`, ...PATIENT }),
    'etcds:// on the command line': (host) => storeFromUrl(`etcds://${host}:${server.port}`, PATIENT),
  },
});

rotationCase(certificate, () => server.restart(), { etcd: [`https://localhost:${server.port}`] });
