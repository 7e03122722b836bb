/**
 * Guards beside the rights of callers.ts: the metrics token, client certificates, proxies, and web pages in browsers.
 *
 * Without an API key, a page that somebody inside the network opens could call the node through the browser. Browsers send
 * the name of the node (Host) and the origin of the page (Origin), and a page can forge neither.
 * - DNS rebinding: a domain that anybody can register may point to this node, and its pages then count as the node's own.
 *   So only names that the operator controls are served.
 * - A page of another origin cannot read answers, but it can send requests. It may neither change data, open streams nor use MCP.
 */
import { hash, timingSafeEqual } from 'node:crypto';
import { isIP } from 'node:net';
import type { FastifyInstance, FastifyReply, FastifyRequest, onRequestHookHandler } from 'fastify';
import type { NodeTls } from '../../transport/index.ts';
import type { Config } from '../../config/config.ts';
import { BOTH_WAYS } from '../../config/exposure.ts';
import { ApiError } from '../../base/errors.ts';
import { isMcpUrl } from './rights.ts';

/** Domains that nobody can register: RFC 6761, 6762, 8375 and 9476, ICANN's resolution on .internal, and Kubernetes. */
const PRIVATE_DOMAINS = ['localhost', 'local', 'internal', 'home.arpa', 'test', 'alt', 'svc', 'lan', 'corp', 'home'];
const HOST = /^(\[[^\]]*\]|[^:]*)(?::\d*)?$/;
const FORWARDING_HEADERS = ['forwarded', 'x-forwarded-for', 'x-real-ip'];
const READING: ReadonlySet<string> = new Set(['GET', 'HEAD', 'OPTIONS']);

type AccessConfig = Pick<Config, 'allowedHosts' | 'corsOrigins' | 'advertise' | 'clusterSeeds' | 'tls'>;

/** Checks the page that a request comes from, on a node that asks for no credential. */
export class PageGuard {
  private readonly origins: readonly string[];
  /** Names under which the node is served; one that begins with a dot includes its subdomains. null: any. */
  private readonly names: readonly string[] | null;
  /** The Host header that was accepted last; most requests send the same. */
  private acceptedHost = '';

  constructor({ allowedHosts, corsOrigins, advertise, clusterSeeds, tls }: AccessConfig) {
    this.origins = corsOrigins;
    const own = [...clusterSeeds, ...(advertise === null ? [] : [advertise])].map(nameIn);
    // With TLS, browsers refuse a name that is not in the certificate.
    const isAnyServed = tls !== null || allowedHosts.includes('*');
    this.names = isAnyServed ? null : [...PRIVATE_DOMAINS.map((domain) => `.${domain}`), ...allowedHosts, ...own];
  }

  /** Throws ApiError forbidden or invalid_request. */
  check(request: FastifyRequest): void {
    const { host, origin } = request.headers;
    if (host !== undefined && host !== this.acceptedHost) {
      if (!this.isServed(nameIn(host))) {
        throw new ApiError('invalid_request', `Without FASTPACA_API_KEY, this node does not serve the name ${JSON.stringify(host)}, which others may control. If it is yours, add it to FASTPACA_ALLOWED_HOSTS, or set a key.`, { path: 'Host' });
      }
      this.acceptedHost = host;
    }
    if (origin === undefined || this.mayCall(request, origin, host)) return;
    // MCP requires 403.
    if (isMcpUrl(request.routeOptions.url ?? '')) throw new ApiError('forbidden', `Without FASTPACA_API_KEY, pages of ${JSON.stringify(origin)} may not use MCP. If the origin is yours, add it to FASTPACA_CORS_ORIGINS.`);
    throw new ApiError('invalid_request', `Without FASTPACA_API_KEY, pages of ${JSON.stringify(origin)} may not change data or open streams. If the origin is yours, add it to FASTPACA_CORS_ORIGINS.`, { path: 'Origin' });
  }

  private mayCall({ method, routeOptions }: FastifyRequest, origin: string, host: string | undefined): boolean {
    const isMcp = isMcpUrl(routeOptions.url ?? '');
    const isReading = isMcp || READING.has(method);
    if (isReading && !isMcp && routeOptions.config.call?.lasting !== 'stream') return true;
    if (this.origins.includes(origin) || (isReading && this.origins.includes('*'))) return true;
    return URL.canParse(origin) && new URL(origin).host === host?.toLowerCase();
  }

  private isServed(name: string): boolean {
    if (this.names === null || !name.includes('.') || isIP(name) !== 0) return true;
    return this.names.some((served) => (served.startsWith('.') ? `.${name}`.endsWith(served) : name === served));
  }
}

export function hasToken(request: FastifyRequest, token: string): boolean {
  // Digests have one length, so the time does not reveal that of the token.
  return timingSafeEqual(hash('sha256', bearerOf(request), 'buffer'), hash('sha256', token, 'buffer'));
}

/** '' if there is none. */
export function bearerOf({ headers }: Pick<FastifyRequest, 'headers'>): string {
  const { authorization = '' } = headers;
  return /^Bearer /i.test(authorization) ? authorization.slice('Bearer '.length).trimStart() : '';
}

/** A hook that refuses the requests for which `check` throws. It has no promise, because it runs for each request. */
export function checking(check: (request: FastifyRequest, reply: FastifyReply) => void): onRequestHookHandler {
  return (request, reply, done) => {
    try {
      check(request, reply);
    } catch (error) {
      return done(error instanceof Error ? error : new Error(String(error)));
    }
    done();
  };
}

export function requireCertificates(app: FastifyInstance, tls: NodeTls): void {
  app.addHook('onRequest', checking((request) => {
    const audience = isProbe(request) ? 'probe' : 'client';
    const refusal = tls.refusal(request.raw.socket, audience);
    if (refusal !== null) throw new ApiError('unauthorized', refusal);
  }));
}

/** For a node that serves only its own machine, where a proxy or tunnel would let others in. */
export function refuseForwarded(app: FastifyInstance): void {
  app.addHook('onRequest', checking((request) => {
    if (!isForwarded(request) || isProbe(request)) return;
    throw new ApiError('unauthorized', `This node has no key, so it refuses calls through a proxy, and in HTTP/1.0 as nginx sends them. ${BOTH_WAYS} Then restart it.`);
  }));
}

function isForwarded({ headers, raw }: FastifyRequest): boolean {
  // A bare proxy_pass of nginx adds no header. It shows only by HTTP/1.0 with a Host.
  if (raw.httpVersion === '1.0' && headers.host !== undefined) return true;
  return FORWARDING_HEADERS.some((name) => name in headers);
}

/** Tells probes from clients by the registered path, which no spelling of a URL can change. */
function isProbe(request: FastifyRequest): boolean {
  return request.routeOptions.url?.startsWith('/health/') === true;
}

/** The name or address in host:port, in lower case, without the brackets of IPv6 and a final dot. */
function nameIn(address: string): string {
  const name = HOST.exec(address)?.[1] ?? address;
  return name.toLowerCase().replace(/^\[|\]$|\.$/g, '');
}
