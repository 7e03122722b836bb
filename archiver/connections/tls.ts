/**
 * TLS to Postgres by the rules of libpq: the transports to try, the certificate files, and how much
 * of the server is verified. docs/archive.md lists the differences.
 */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createSecureContext, getCACertificates } from 'node:tls';
import type { ConnectionOptions, SecureContext, SecureContextOptions } from 'node:tls';
import type { DatabaseSettings, Setting, SslMode } from './database-url.ts';
import { ArchiveSetupError, errorText } from '../postgres.ts';

export type Transport = 'tls' | 'clear';

const TRANSPORTS: Readonly<Record<SslMode, readonly Transport[]>> = {
  disable: ['clear'],
  allow: ['clear', 'tls'],
  prefer: ['tls', 'clear'],
  require: ['tls'],
  'no-verify': ['tls'],
  'verify-ca': ['tls'],
  'verify-full': ['tls'],
};

/** Each file's default name in ~/.postgresql, and the PEM label of its content. */
const FILES = {
  sslrootcert: { byDefault: 'root.crt', label: 'CERTIFICATE' },
  sslcrl: { byDefault: 'root.crl', label: 'X509 CRL' },
  sslcert: { byDefault: 'postgresql.crt', label: 'CERTIFICATE' },
  sslkey: { byDefault: 'postgresql.key', label: 'PRIVATE KEY' },
} as const;
type FileParameter = keyof typeof FILES;

export class PostgresTls {
  private readonly settings: DatabaseSettings;
  /** Parsing a bundle of authorities blocks the event loop, so it is done only when a file changes. */
  private cached: { readonly contents: string; readonly context: SecureContext } | null = null;

  constructor(settings: DatabaseSettings) {
    this.settings = settings;
  }

  /** In the order in which they are tried. */
  get transports(): readonly Transport[] {
    return this.settings.isSocket ? ['clear'] : TRANSPORTS[this.settings.sslMode];
  }

  /** Reads the files, so that a new connection uses renewed ones. Throws ArchiveSetupError. */
  options(): ConnectionOptions {
    const secureContext = this.context();
    switch (this.verification()) {
      case 'none':
        return { secureContext, rejectUnauthorized: false };
      case 'authority':
        return { secureContext, checkServerIdentity: () => undefined };
      case 'name':
        return { secureContext };
    }
  }

  /** A warning if the settings ask for TLS and still accept another server than the named one. */
  weakness(): string | null {
    const { sslMode, expectsTls, isSocket } = this.settings;
    const verification = this.verification();
    if (isSocket || !expectsTls || verification === 'name') return null;
    const unverified = verification === 'none' ? 'certificate' : 'host name';
    const fault = this.transports.includes('clear')
      ? 'allows connections to Postgres without TLS'
      : `does not verify the ${unverified} of Postgres`;
    return `sslmode=${sslMode} ${fault}; set sslmode=verify-full to verify the server`;
  }

  private verification(): 'none' | 'authority' | 'name' {
    const { sslMode } = this.settings;
    if (sslMode === 'no-verify') return 'none';
    if (sslMode === 'verify-full') return 'name';
    if (this.find('sslrootcert') !== undefined) return 'authority';
    // Without a root certificate the public authorities count, and they sign for anybody.
    return sslMode === 'verify-ca' ? 'name' : 'none';
  }

  private context(): SecureContext {
    const { files, passphrase, minVersion, maxVersion } = this.settings;
    // The authorities of Node.js too: small images have no others.
    const ca =
      files.sslrootcert?.value === 'system'
        ? [...new Set([...getCACertificates('system'), ...getCACertificates('default')])]
        : this.read('sslrootcert');
    // Node.js reads one list from each string.
    const crl =
      this.read('sslcrl')?.match(/-----BEGIN X509 CRL-----[^-]*-----END X509 CRL-----/g) ??
      undefined;
    const cert = this.read('sslcert');
    const key = cert === undefined ? undefined : this.read('sslkey');
    if (cert !== undefined && key === undefined) {
      throw new ArchiveSetupError('the client certificate has no key; set sslkey or PGSSLKEY');
    }
    const options = { ca, crl, cert, key, passphrase, minVersion, maxVersion };
    const contents = JSON.stringify(options);
    if (this.cached?.contents !== contents)
      this.cached = { contents, context: parseFiles(options) };
    return this.cached.context;
  }

  private find(name: FileParameter): Setting | undefined {
    const { files, home } = this.settings;
    if (files[name] !== undefined || home === undefined) return files[name];
    const value = join(home, '.postgresql', FILES[name].byDefault);
    return existsSync(value) ? { name, value } : undefined;
  }

  private read(name: FileParameter): string | undefined {
    const file = this.find(name);
    if (file === undefined) return undefined;
    // The error of the read would show a private key.
    if (file.value.includes('-----'))
      throw new ArchiveSetupError(`${file.name} holds PEM text; give the path of a file`);
    let text: string;
    try {
      text = readFileSync(file.value, 'utf8');
    } catch (error) {
      throw new ArchiveSetupError(`${file.name} cannot be read: ${errorText(error)}`);
    }
    const { label } = FILES[name];
    if (text.includes(`${label}-----`)) return text;
    throw new ArchiveSetupError(
      `${file.name}: ${file.value} holds no ${label}; give a PEM file in ASCII`,
    );
  }
}

function parseFiles(options: SecureContextOptions): SecureContext {
  try {
    return createSecureContext(options);
  } catch (error) {
    throw new ArchiveSetupError(
      `the TLS files cannot be used (${errorText(error)}); check sslcert, sslkey, sslpassword and sslcrl`,
    );
  }
}
