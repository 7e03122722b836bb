/**
 * The console: pages in console/, the client in sdk/, and a few libraries, served to browsers as they are, only without types. Its
 * policy allows no request to another server and no code but these files.
 */
import { createHash } from 'node:crypto';
import { extname } from 'node:path';
import { gzipSync } from 'node:zlib';
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { ApiError } from '../../base/errors.ts';
import { consoleFiles } from './console-files.ts';

const TYPES: Readonly<Record<string, string>> = { '.html': 'text/html; charset=utf-8', '.css': 'text/css; charset=utf-8', '.svg': 'image/svg+xml', '.ts': 'text/javascript; charset=utf-8', '.js': 'text/javascript; charset=utf-8', '.mjs': 'text/javascript; charset=utf-8' };
const IMPORT_MAP = /<script type="importmap">(.*?)<\/script>/;

interface Asset {
  readonly type: string;
  readonly body: Buffer;
  readonly compressed: Buffer;
  readonly etag: string;
}

/** Serves /console/. Files are read at their first request. */
export function mountConsole(app: FastifyInstance): void {
  const files = consoleFiles();
  const assets = new Map<string, Asset>();
  const page = files.get('index.html')?.() ?? '';
  const importMap = IMPORT_MAP.exec(page)?.[1] ?? '';
  const policy = policyOf(importMap);
  const textOf = (path: string): string => {
    const read = files.get(path);
    if (read === undefined) throw new ApiError('not_found', `The console has no file ${JSON.stringify(path)}. It begins at /console/.`);
    return read();
  };
  const contentOf = (path: string): string => {
    if (path === 'index.html') return page.replace('<!-- modules -->', () => preloads(importMap, textOf));
    // One request for those of all pages.
    return path === 'style.css' ? ['lib/uplot.css', ...[...files.keys()].filter((name) => name.endsWith('style.css'))].map(textOf).join('\n') : textOf(path);
  };
  const assetOf = (path: string): Asset => {
    const asset = assets.get(path) ?? assetFrom(TYPES[extname(path)] ?? 'application/octet-stream', Buffer.from(contentOf(path)));
    assets.set(path, asset);
    return asset;
  };
  // Relative, so that it also works below the path of a proxy.
  app.get('/console', { schema: { hide: true } }, (_request, reply) => reply.redirect('console/', 302));
  app.get('/console/*', { schema: { hide: true } }, (request: FastifyRequest<{ Params: { '*': string } }>, reply) => {
    reply.headers({ 'content-security-policy': policy, 'x-content-type-options': 'nosniff', 'referrer-policy': 'no-referrer' });
    return send(assetOf(request.params['*'] || 'index.html'), request, reply);
  });
}

/** Only this server's files, and the import map by its hash. Attachments are shown from memory (blob:). */
function policyOf(importMap: string): string {
  const hash = createHash('sha256').update(importMap).digest('base64');
  return `default-src 'none'; script-src 'self' 'sha256-${hash}'; style-src 'self'; connect-src 'self'; img-src 'self' data: blob:; media-src blob:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'`;
}

function assetFrom(type: string, body: Buffer): Asset {
  return { type, body, compressed: gzipSync(body, { level: 9 }), etag: `"${createHash('sha256').update(body).digest('base64url')}"` };
}

/** Lets browsers ask for everything that main.ts imports at once, not for each module after the one that imports it. */
function preloads(importMap: string, textOf: (path: string) => string): string {
  const { imports } = JSON.parse(importMap) as { readonly imports: Readonly<Record<string, string>> };
  const modules = new Set(['main.ts']);
  for (const path of modules) {
    for (const [, name = ''] of textOf(path).matchAll(/\bfrom\s*["']([^"']+)["']/g)) {
      const target = name.startsWith('.') ? name : `/${imports[name] ?? name.replace(/^\w+\//, (folder) => imports[folder] ?? folder)}`;
      modules.add(new URL(target, `http://console/${path}`).pathname.slice(1));
    }
  }
  return [...modules].map((path) => `<link rel="modulepreload" href="${path}">`).join('\n');
}

function send({ type, body, compressed, etag }: Asset, { headers }: FastifyRequest, reply: FastifyReply): FastifyReply {
  reply.headers({ etag, 'cache-control': 'no-cache', vary: 'accept-encoding' });
  if (headers['if-none-match'] === etag) return reply.code(304).send();
  reply.type(type);
  return /\bgzip\b/.test(headers['accept-encoding'] ?? '') ? reply.header('content-encoding', 'gzip').send(compressed) : reply.send(body);
}
