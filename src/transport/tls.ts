/**
 * TLS of a node: certificate, key and authority, for its server and for its connections to peers. The files are checked
 * against each other, and reloaded while the node runs. Invalid files never replace valid ones.
 */
import { X509Certificate } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import type { RequestListener, Server, ServerOptions } from 'node:http';
import { createServer } from 'node:https';
import type { Server as TlsServer } from 'node:https';
import { isIP } from 'node:net';
import type { Duplex } from 'node:stream';
import { createSecureContext, TLSSocket } from 'node:tls';
import type { SecureContext } from 'node:tls';
import type { TlsConfig } from '../config/config.ts';
import { hostOf } from '../config/hosts.ts';
import { refuseUpgrade } from './channel.ts';
import { messageOf, StartError } from '../base/errors.ts';
import type { Logger } from '../telemetry/log.ts';

/** Callers of a route. */
export type Audience = 'peer' | 'probe' | 'client';

/** Interval at which the files are read. */
const WATCH_MS = 10_000;
const HANDSHAKE_MS = 10_000;
/** Length of a chain of certificates. */
const CHAIN_MAX = 8;
const CLIENT_AUTH_OID = '1.3.6.1.5.5.7.3.2';
const DAY_MS = 86_400_000;
const EXPIRES_SOON_MS = 14 * DAY_MS;

/** Invalid files. The message is one line for the operator. */
export class TlsError extends StartError {}

/** Contents of the files, PEM. */
interface Texts {
  readonly cert: Buffer;
  readonly key: Buffer;
  readonly ca: Buffer | null;
}

interface Loaded {
  readonly texts: Texts;
  readonly context: SecureContext;
  readonly certificate: X509Certificate;
}

interface TlsHooks {
  readonly logger: Logger;
  /** host:port at which other nodes reach this one; null if there are none. */
  readonly reachedAt: string | null;
}

export class NodeTls {
  private readonly config: TlsConfig;
  private readonly hooks: TlsHooks;
  private readonly servers = new Set<TlsServer>();
  private readonly timer: NodeJS.Timeout;
  private loaded: Loaded;
  /** Why the current files are invalid; logged when it changes. */
  private refused: string | null = null;
  private reading: Promise<void> | null = null;

  /** Throws TlsError. */
  static async open(config: TlsConfig, hooks: TlsHooks): Promise<NodeTls> {
    return new NodeTls(config, hooks, await load(config));
  }

  private constructor(config: TlsConfig, hooks: TlsHooks, loaded: Loaded) {
    this.config = config;
    this.hooks = hooks;
    this.loaded = loaded;
    this.logCertificate(loaded, 'tls');
    this.timer = setInterval(() => void this.reload(), WATCH_MS);
    this.timer.unref();
  }

  close(): void {
    clearInterval(this.timer);
    this.servers.clear();
  }

  get certificate(): X509Certificate {
    return this.loaded.certificate;
  }

  peer(): { readonly secureContext: SecureContext } {
    return { secureContext: this.loaded.context };
  }

  /** An HTTPS server that uses reloaded certificates for new connections. */
  createServer(options: ServerOptions, handler: RequestListener): Server {
    const server = createServer({ handshakeTimeout: HANDSHAKE_MS, ...options, ...this.serverContext(this.loaded), ...this.clientCertificates() }, handler);
    this.servers.add(server);
    server.once('close', () => this.servers.delete(server));
    return server;
  }

  /**
   * With FASTPACA_TLS_CA nodes need a certificate of it, and clients if FASTPACA_TLS_CLIENT_AUTH says so. Health probes,
   * which cannot have one, never do.
   */
  refusal(socket: Duplex, audience: Audience): string | null {
    const { ca, clientAuth } = this.config;
    if (ca === null || audience === 'probe' || (audience === 'client' && clientAuth === 'none')) return null;
    if (!(socket instanceof TLSSocket)) return 'This connection is not encrypted.';
    if (socket.authorized) return null;
    const shown = socket.getPeerX509Certificate() !== undefined;
    return shown ? `The certificate of this connection is not one of FASTPACA_TLS_CA (${String(socket.authorizationError)}).` : 'This connection shows no certificate of FASTPACA_TLS_CA.';
  }

  /** Refuses an upgrade of another node without a certificate of the authority. Returns whether it did. */
  refusesPeer(socket: Duplex): boolean {
    const refusal = this.refusal(socket, 'peer');
    if (refusal === null) return false;
    socket.on('error', () => socket.destroy());
    refuseUpgrade(socket, 403, 'unauthorized', refusal);
    return true;
  }

  /** Uses the files if they have changed and are valid. Never rejects. */
  reload(): Promise<void> {
    this.reading ??= this.read().finally(() => {
      this.reading = null;
    });
    return this.reading;
  }

  private async read(): Promise<void> {
    try {
      const texts = await readTexts(this.config);
      if (isSame(texts, this.loaded.texts)) {
        this.refused = null;
        return;
      }
      const loaded = check(this.config, texts);
      for (const server of this.servers) server.setSecureContext(this.serverContext(loaded));
      this.loaded = loaded;
      this.refused = null;
      this.logCertificate(loaded, 'tls_renewed');
    } catch (error) {
      if (!(error instanceof TlsError)) throw error;
      if (this.refused === error.message) return;
      this.refused = error.message;
      this.hooks.logger.error({ type: 'tls_refused', reason: error.message }, `invalid TLS files, the current certificate stays in use: ${error.message}`);
    }
  }

  private serverContext({ texts: { cert, key, ca } }: Loaded): { cert: Buffer; key: Buffer; ca?: Buffer } {
    return { cert, key, ...(ca === null ? {} : { ca }) };
  }

  /** Requested, but not required: `refusal` decides for each route. */
  private clientCertificates(): { requestCert: boolean; rejectUnauthorized: boolean } {
    return { requestCert: this.config.ca !== null, rejectUnauthorized: false };
  }

  private logCertificate({ certificate }: Loaded, type: 'tls' | 'tls_renewed'): void {
    const { logger } = this.hooks;
    const expiresAt = certificate.validToDate;
    const fields = { subject: certificate.subject.replaceAll('\n', ', '), names: certificate.subjectAltName ?? '', expires_at: expiresAt.toISOString() };
    logger.info({ type, ...fields }, type === 'tls' ? 'serving over TLS' : 'a new certificate is in use');
    const problem = this.hooks.reachedAt === null ? null : nameProblem(certificate, this.hooks.reachedAt);
    if (problem !== null) logger.warn({ type: 'tls_name', ...fields }, problem);
    if (expiresAt.getTime() < Date.now() + EXPIRES_SOON_MS) logger.warn({ type: 'tls_expires', ...fields }, `the certificate of FASTPACA_TLS_CERT ends at ${expiresAt.toISOString()}`);
  }
}

/** Why other nodes would not trust the certificate at `address` (host:port), or null. */
export function nameProblem(certificate: X509Certificate, address: string): string | null {
  const host = hostOf(address);
  const found = isIP(host) === 0 ? certificate.checkHost(host) : certificate.checkIP(host);
  if (found !== undefined) return null;
  return `the certificate of FASTPACA_TLS_CERT is not for '${host}', at which other nodes reach this one (it is for ${certificate.subjectAltName ?? 'nobody'})`;
}

/** Reads and checks the files. Throws TlsError. */
export async function readCertificate(config: TlsConfig): Promise<X509Certificate> {
  return (await load(config)).certificate;
}

async function load(config: TlsConfig): Promise<Loaded> {
  return check(config, await readTexts(config));
}

async function readTexts(config: TlsConfig): Promise<Texts> {
  const [cert, key, ca] = await Promise.all([
    readText('FASTPACA_TLS_CERT', config.cert),
    readText('FASTPACA_TLS_KEY', config.key),
    config.ca === null ? null : readText('FASTPACA_TLS_CA', config.ca),
  ]);
  return { cert, key, ca };
}

async function readText(variable: string, path: string): Promise<Buffer> {
  try {
    return await readFile(path);
  } catch (error) {
    throw new TlsError(`${variable}: cannot read ${path}: ${messageOf(error)}`);
  }
}

function check(config: TlsConfig, texts: Texts): Loaded {
  const [certificate, ...chain] = certificatesOf(texts.cert, 'FASTPACA_TLS_CERT', config.cert);
  if (certificate === undefined) throw new TlsError(`FASTPACA_TLS_CERT: ${config.cert} holds no certificate`);
  if (certificate.validToDate.getTime() <= Date.now()) throw new TlsError(`FASTPACA_TLS_CERT: the certificate in ${config.cert} ended at ${certificate.validToDate.toISOString()}`);
  if (texts.ca !== null) {
    const authorities = certificatesOf(texts.ca, 'FASTPACA_TLS_CA', config.ca ?? '');
    if (authorities.length === 0) throw new TlsError(`FASTPACA_TLS_CA: ${config.ca} holds no certificate`);
    if (!isIssued(certificate, chain, authorities)) throw new TlsError(`FASTPACA_TLS_CERT: no authority in FASTPACA_TLS_CA (${config.ca}) has issued the certificate in ${config.cert}`);
    const usages: readonly string[] | undefined = certificate.keyUsage;
    if (usages !== undefined && !usages.includes(CLIENT_AUTH_OID)) {
      throw new TlsError(`FASTPACA_TLS_CERT: the certificate in ${config.cert} is not for clients (extended key usage clientAuth), which a node is to its peers`);
    }
  }
  return { texts, certificate, context: contextOf(config, texts) };
}

function contextOf(config: TlsConfig, { cert, key, ca }: Texts): SecureContext {
  try {
    return createSecureContext({ cert, key, ...(ca === null ? {} : { ca }) });
  } catch (error) {
    throw new TlsError(`FASTPACA_TLS_KEY: ${config.key} is not the key of the certificate in ${config.cert} (${messageOf(error)})`);
  }
}

function certificatesOf(pem: Buffer, variable: string, path: string): X509Certificate[] {
  const blocks = pem.toString('latin1').match(/-----BEGIN CERTIFICATE-----[\s\S]*?-----END CERTIFICATE-----/g) ?? [];
  try {
    return blocks.map((block) => new X509Certificate(block));
  } catch (error) {
    throw new TlsError(`${variable}: ${path} holds a certificate that cannot be read (${messageOf(error)})`);
  }
}

/** Whether the chain leads from the certificate to an authority. TLS checks the rest. */
function isIssued(certificate: X509Certificate, chain: readonly X509Certificate[], authorities: readonly X509Certificate[]): boolean {
  let current = certificate;
  for (let step = 0; step < CHAIN_MAX; step++) {
    const of = (issuer: X509Certificate): boolean => current.checkIssued(issuer) && current.verify(issuer.publicKey);
    if (authorities.some((authority) => authority.fingerprint256 === current.fingerprint256 || of(authority))) return true;
    const next = chain.find((candidate) => candidate.fingerprint256 !== current.fingerprint256 && of(candidate));
    if (next === undefined) return false;
    current = next;
  }
  return false;
}

function isSame(a: Texts, b: Texts): boolean {
  return a.cert.equals(b.cert) && a.key.equals(b.key) && (a.ca === null ? b.ca === null : b.ca !== null && a.ca.equals(b.ca));
}
