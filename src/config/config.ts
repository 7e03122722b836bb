/**
 * Configuration: environment variables, parsed once, validated against each other and frozen. Unknown FASTPACA_ variables stop
 * the start, so that a misspelt one is noticed. Constants of the stored data are in constants.ts.
 */
import { BODY_BYTES_DEFAULT } from '../messages/message-limits.ts';
import { ArchiveSetupError, parseDatabase, postgresVariables, type ArchiveOptions } from '../../archiver/index.ts';
import { remoteProblem } from '../base/local-paths.ts';
import { KNOWN_MODELS, tokenizerOf } from '../ingest/index.ts';
import { AUDIT_ALLOWED, parseAuditTarget, parseTenantLimits, TENANT_LIMITS_ALLOWED } from './access-settings.ts';
import { exposureOf, hasKeys } from './exposure.ts';
import { isLoopback } from './hosts.ts';
import { readTraceSettings } from './trace-settings.ts';
import { headerListProblem } from './upstream-headers.ts';
import { EMBEDDING_SETTINGS, endpointsOf, isUpstreamUrl, UPSTREAM_KEY, UPSTREAM_SETTINGS, UPSTREAM_URLS, withoutCallPath, withV1, type EmbeddingSettings, type Endpoint } from './upstream-settings.ts';

/** An invalid variable. The message is one line: its name, the value, what is allowed. */
export class ConfigError extends Error {
  readonly variable: string;
  /** If `variable` is missing: the variable that requires it. */
  readonly requiredBy: string | null;

  constructor(variable: string, message: string, requiredBy: string | null = null) {
    super(message);
    this.name = 'ConfigError';
    this.variable = variable;
    this.requiredBy = requiredBy;
  }
}

/** Every option, parsed. */
export type Config = ReturnType<typeof loadConfig>;

/** Paths of PEM files. */
export interface TlsConfig {
  readonly cert: string;
  readonly key: string;
  /** null: public authorities verify other nodes, and nodes send no client certificate. */
  readonly ca: string | null;
  readonly clientAuth: 'none' | 'require';
}

const GRACE_MS = 60_000;

type ArchiverConfig = ArchiveOptions['config'];

const MiB = 1024 * 1024;

export interface Variable {
  /** '': unset. */
  readonly defaultText: string;
  readonly meaning: string;
  /** The value never appears in errors. */
  readonly isSecret?: true;
  /** Refused if empty, because an empty secret would disable authentication. */
  readonly refuseEmpty?: true;
}

/** Every variable, in the order of fastpaca.example.env. */
export const VARIABLES = {
  FASTPACA_NODE_NAME: { defaultText: '', meaning: 'Name of this node, stored in its data directory and permanent. Unset: a random name.' },
  FASTPACA_HOST: { defaultText: '', meaning: 'Address to listen on. Unset: 0.0.0.0 with credentials or FASTPACA_OPEN, else 127.0.0.1 and ::1.' },
  PORT: { defaultText: '4000', meaning: 'Port for clients and peers.' },
  FASTPACA_ADVERTISE: { defaultText: '', meaning: 'host:port at which peers reach this node. Unset: the listening address. With 0.0.0.0, the local address in the network of the seeds.' },
  FASTPACA_ZONE: { defaultText: '', meaning: 'Failure domain: an availability zone, or the machine that several nodes share. Replicas are spread over zones. Unset: the node is its own zone.' },
  FASTPACA_RAFT_DATA_DIR: { defaultText: 'data', meaning: 'Data directory. Every node needs its own.' },
  FASTPACA_CLUSTER_SEED: { defaultText: '', meaning: 'Comma-separated host:port of nodes of the cluster. Unset: a single-node cluster.' },
  FASTPACA_CLUSTER_SIZE: { defaultText: '', meaning: 'Number of founding members. Unset: 1 without seeds, else the larger of 3 and the number of seeds.' },
  FASTPACA_CLUSTER_FOUNDER: { defaultText: '', meaning: 'With a cluster size of 1: the name of the node that founds the cluster. Other nodes with the same settings only join.' },
  FASTPACA_CLUSTER_SECRET: { defaultText: '', meaning: 'Comma-separated cluster secrets, 16 characters or more each. Nodes connect if they share one. Unset: the nodes at the seeds found the cluster and generate a key, and no node can join later.', isSecret: true, refuseEmpty: true },
  FASTPACA_API_KEY: { defaultText: '', meaning: 'Comma-separated API keys, 16 characters or more each; clients send Authorization: Bearer KEY. Each has all rights. Without credentials, a node serves only its own machine.', isSecret: true, refuseEmpty: true },
  FASTPACA_OPEN: { defaultText: 'false', meaning: 'Serve other machines and proxies without credentials. Anyone who reaches the node can then read and erase all conversations.' },
  FASTPACA_KEYS_FILE: { defaultText: '', meaning: 'JSON file of named keys with their rights. It is read again when it changes.', refuseEmpty: true },
  FASTPACA_JWT_SECRET: { defaultText: '', meaning: 'Comma-separated secrets, 16 characters or more each, that verify JWTs with HMAC.', isSecret: true, refuseEmpty: true },
  FASTPACA_JWT_JWKS: { defaultText: '', meaning: 'File or URL of the JSON Web Key Set that verifies JWTs with RSA, EC or Ed25519.', refuseEmpty: true },
  FASTPACA_JWT_ISSUER: { defaultText: '', meaning: 'Comma-separated accepted values of the claim iss of a JWT. Unset: any.' },
  FASTPACA_JWT_AUDIENCE: { defaultText: '', meaning: 'Comma-separated accepted values of the claim aud of a JWT. If it has no aud, client_id or azp is checked. * is any. Required for JWTs.' },
  FASTPACA_JWT_CONTEXTS: { defaultText: '', meaning: 'Comma-separated contexts of every JWT, with claims in braces: {sub}/* gives each user their own, * gives all. Unset: its claim contexts, which a JWT without a tenant must have.', refuseEmpty: true },
  FASTPACA_JWT_TENANT: { defaultText: '', meaning: 'Tenant of every JWT: a name, or a claim such as {org_id}. Unset: its claim tenant.', refuseEmpty: true },
  FASTPACA_JWT_USER: { defaultText: '', meaning: "Claim that gives a person's user_id, such as {email}. Unset: {sub}.", refuseEmpty: true },
  FASTPACA_JWT_RIGHTS: { defaultText: '', meaning: 'Rights of every JWT, such as read,write, or a claim such as {scp}. Unset: its claim scope.', refuseEmpty: true },
  FASTPACA_TENANT_LIMITS: { defaultText: '', meaning: 'Limits for every tenant, with overrides for named tenants: requests=6000,bytes=100000000,contexts=10000,streams=50,acme.streams=200.' },
  FASTPACA_AUDIT: { defaultText: 'off', meaning: 'Destination of the audit trail: off, stdout, a path, or file for audit.jsonl in the data directory.' },
  FASTPACA_AUDIT_READS: { defaultText: 'operators', meaning: 'Reads to audit: operators (reads by operators, and all streams), all, or off. Exports and refusals are always audited.' },
  FASTPACA_METRICS_TOKEN: { defaultText: '', meaning: 'Bearer token for GET /metrics, 16 characters or more. Unset: anyone can scrape, but a node with keys omits the series of tenants, applications and conversations.', isSecret: true, refuseEmpty: true },
  FASTPACA_LOG_LEVEL: { defaultText: 'info', meaning: 'trace, debug, info, warn, error or silent.' },
  FASTPACA_STREAM_MAX_CONNECTIONS: { defaultText: '', meaning: 'Maximum number of open streams. Unset: as many as open files and memory allow.' },
  FASTPACA_TOKEN_ESTIMATOR: { defaultText: 'tiktoken:gpt-4o', meaning: 'Tokenizer for contexts without a model, as tiktoken:MODEL.' },
  FASTPACA_APPS_FILE: { defaultText: '', meaning: 'JSON file with the settings of applications, such as retention, model server and daily limit. It is read again when it changes.' },
  FASTPACA_PRICES_FILE: { defaultText: '', meaning: 'JSON file with prices of models, which add to the bundled ones and override them. It is read at the start.' },
  FASTPACA_MAX_MESSAGE_BYTES: { defaultText: String(MiB), meaning: 'Maximum size of a message, in bytes of its JSON text without its files. In a larger message, the largest values are stored separately.' },
  FASTPACA_MAX_BODY_BYTES: { defaultText: String(BODY_BYTES_DEFAULT), meaning: 'Maximum size of a request body, in bytes. The default has space for 32 MiB of files in base64.' },
  FASTPACA_MAX_DRAFT_BYTES: { defaultText: String(4 * MiB), meaning: 'Maximum size of a draft, in bytes. Each call that adds to it counts 64 bytes more than its chunks.' },
  FASTPACA_MAX_DRAFTS: { defaultText: '16', meaning: 'Maximum number of open drafts of a context.' },
  FASTPACA_MAX_DEPTH: { defaultText: '64', meaning: 'Maximum nesting of objects and arrays in a body.' },
  FASTPACA_REQUEST_TIMEOUT_MS: { defaultText: '5000', meaning: 'Time that a request waits for a quorum before it answers 503.' },
  FASTPACA_KEEP_ALIVE_MS: { defaultText: '780000', meaning: 'Time that an idle connection stays open. Keep it above the idle timeout of a load balancer in front.' },
  FASTPACA_RATE_LIMIT: { defaultText: '0', meaning: 'Requests per minute under /v1 for each subject or key, else each IP address. The keys of a tenant count as one. 0: no limit.' },
  FASTPACA_CORS_ORIGINS: { defaultText: '', meaning: 'Comma-separated origins whose pages may call the API, or *. Unset: pages of any origin, with a token or JWT only.' },
  FASTPACA_ALLOWED_HOSTS: { defaultText: '', meaning: 'Comma-separated host names at which a node without an API key is served. .example.com includes subdomains, * is any name. Unset: IP addresses and names that nobody can register, such as localhost.' },
  OTEL_EXPORTER_OTLP_ENDPOINT: { defaultText: '', meaning: 'Base URL of an OpenTelemetry collector (OTLP over HTTP). Unset: no traces.', isSecret: true },
  FASTPACA_TAIL_KEEP: { defaultText: '1000', meaning: 'Archived messages that also stay on the nodes, per context.' },
  FASTPACA_COLD_AFTER_MS: { defaultText: '', meaning: 'Time without a write after which only the archive has a conversation. At least 1000; 0: never. Unset: after an hour, and only while that can relieve a disk with less than a quarter free.' },
  FASTPACA_NODE_DEAD_AFTER_MS: { defaultText: '600000', meaning: 'Time after which an unreachable node is replaced, if other nodes can take its groups.' },
  FASTPACA_LOG_KEEP_BYTES: { defaultText: String(4 * MiB), meaning: 'Raft log that a group keeps for replicas that are down, in bytes. It keeps more for a replica that is catching up, up to 1 GiB per node and a sixteenth of the volume.' },
  FASTPACA_DISK_SOFT_FREE_BYTES: { defaultText: String(512 * MiB), meaning: 'Free disk space below which appends are refused.' },
  FASTPACA_DISK_HARD_FREE_BYTES: { defaultText: String(128 * MiB), meaning: 'Free disk space below which the node stops writing.' },
  FASTPACA_BALLAST_BYTES: { defaultText: String(64 * MiB), meaning: 'Size of a file that is deleted at the hard limit, so that a full disk has space for a clean stop. 0: none.' },
  FASTPACA_ARCHIVER_ENABLED: { defaultText: 'false', meaning: 'Archive messages to Postgres, and read old messages from there.' },
  DATABASE_URL: { defaultText: '', meaning: 'Postgres URL of the archive. Required if the archive is enabled, else ignored.', isSecret: true },
  FASTPACA_POSTGRES_URL: { defaultText: '', meaning: 'Overrides DATABASE_URL.', isSecret: true },
  DB_POOL_SIZE: { defaultText: '10', meaning: 'Postgres connections per node, at least 2. Up to three of them write.' },
  FASTPACA_ARCHIVE_GRACE_MS: { defaultText: '', meaning: 'How long the nodes keep archived data, in case a Postgres failover loses it. Unset: 60000, or FASTPACA_COLD_AFTER_MS if that is less.' },
  FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS: { defaultText: '5000', meaning: 'Pause between archive flushes.' },
  FASTPACA_ARCHIVER_BATCH_SIZE: { defaultText: '5000', meaning: 'Maximum number of messages per archive flush.' },
  MIGRATE_ON_BOOT: { defaultText: 'true', meaning: 'Create and upgrade the tables of the archive at start.' },
  FASTPACA_TLS_CERT: { defaultText: '', meaning: 'PEM file with the certificate chain of this node. Enables TLS for clients and peers. Unset: plain TCP.' },
  FASTPACA_TLS_KEY: { defaultText: '', meaning: 'PEM file with the private key of the certificate, without a passphrase. Required with it.' },
  FASTPACA_TLS_CA: { defaultText: '', meaning: 'PEM file with the certificate authorities of the cluster, which issue the certificates of all nodes. Unset: the public authorities, for servers only.' },
  FASTPACA_TLS_CLIENT_AUTH: { defaultText: 'none', meaning: 'Whether clients need a certificate from FASTPACA_TLS_CA: none or require. /health never needs one.' },
  FASTPACA_COMPACTION_WEBHOOK: { defaultText: '', meaning: 'http or https URL that gets a POST when a window needs compaction. Unset: none.', isSecret: true },
  FASTPACA_COMPACTION_WEBHOOK_SECRET: { defaultText: '', meaning: 'Key that signs webhook calls, 16 characters or more. Required with the webhook.', isSecret: true, refuseEmpty: true },
  FASTPACA_UPSTREAM_URL: { defaultText: '', meaning: "Base URL of a model server with OpenAI's API, such as https://api.openai.com/v1, or echo for a built-in stand-in. It writes summaries and answers the gateway. Without it and FASTPACA_ANTHROPIC_URL, the node calls no model.", isSecret: true },
  FASTPACA_UPSTREAM_KEY: { defaultText: '', meaning: 'Key of FASTPACA_UPSTREAM_URL. With it, a node without authentication starts only on loopback.', isSecret: true, refuseEmpty: true },
  FASTPACA_ANTHROPIC_URL: { defaultText: '', meaning: "Base URL of a model server for Anthropic's Messages API, such as https://api.anthropic.com, or echo. Unset: FASTPACA_UPSTREAM_URL gets these calls, without the caller's key.", isSecret: true },
  FASTPACA_ANTHROPIC_KEY: { defaultText: '', meaning: 'Key of FASTPACA_ANTHROPIC_URL. With it, a node without authentication starts only on loopback.', isSecret: true, refuseEmpty: true },
  FASTPACA_UPSTREAM_HEADERS: { defaultText: '', meaning: 'Comma-separated names of further request headers that the gateway passes on to the upstream. Headers of credentials and of the connection are refused.' },
  FASTPACA_UPSTREAM_TIMEOUT_MS: { defaultText: '600000', meaning: 'Longest silence of the upstream. A call of the gateway may last six times as long.' },
  FASTPACA_GATEWAY_CALLS: { defaultText: '2048', meaning: 'Maximum concurrent gateway calls per node. One client or tenant gets half.' },
  FASTPACA_SUMMARY_MODEL: { defaultText: '', meaning: "Model that writes summaries. Unset: each context's model, or else the upstream's only one." },
  FASTPACA_SUMMARY_CONCURRENCY: { defaultText: '8', meaning: 'Maximum concurrent summary calls per node.' },
  FASTPACA_EMBEDDING_MODEL: { defaultText: '', meaning: 'Model with which recall finds by meaning. It gets the texts of all messages, and needs an archive with pgvector. Unset: recall matches words.' },
  FASTPACA_EMBEDDING_URL: { defaultText: '', meaning: "Base URL of that model's server, with OpenAI's API. Unset: FASTPACA_UPSTREAM_URL.", isSecret: true },
  FASTPACA_EMBEDDING_KEY: { defaultText: '', meaning: "Key of that server. Unset: FASTPACA_UPSTREAM_KEY, but only for the upstream's URL.", isSecret: true, refuseEmpty: true },
  FASTPACA_EMBEDDING_QUERY_PREFIX: { defaultText: '', meaning: 'Text before each question. Spaces at the end count.' },
  FASTPACA_EMBEDDING_PASSAGE_PREFIX: { defaultText: '', meaning: 'Text before each passage, likewise.' },
} as const satisfies Readonly<Record<string, Variable>>;

type VariableName = keyof typeof VARIABLES;

/** Throws ConfigError for the first variable that is unknown, invalid or contradicts another. */
export function loadConfig(env: Readonly<Record<string, string | undefined>>) {
  refuseUnknown(env);
  const from = new Reader(env);
  const givenHost = from.optional('FASTPACA_HOST', /^[A-Za-z0-9_.:-]+$/, 'an IP address or host name');
  const access = {
    apiKeys: Object.freeze(from.secrets('FASTPACA_API_KEY')),
    keysFile: from.place('FASTPACA_KEYS_FILE'),
    /** null: JWTs are refused. */
    jwt: jwtConfig(from),
    /** null: plain TCP. */
    tls: tlsConfig(from),
    open: from.boolean('FASTPACA_OPEN'),
  };
  const exposure = exposureOf(access);
  if (access.open && exposure === 'credentials') {
    throw new ConfigError('FASTPACA_OPEN', 'FASTPACA_OPEN is true, but keys, JWTs or client certificates are set up too. To require them, set FASTPACA_OPEN=false.');
  }
  const host = givenHost ?? (exposure === 'loopback' ? '127.0.0.1' : '0.0.0.0');
  const clusterSeeds = from.list('FASTPACA_CLUSTER_SEED', isAddress, 'a comma-separated list of host:port');
  const diskSoftFreeBytes = from.integer('FASTPACA_DISK_SOFT_FREE_BYTES', 0);
  const diskHardFreeBytes = from.integer('FASTPACA_DISK_HARD_FREE_BYTES', 0);
  if (diskHardFreeBytes > diskSoftFreeBytes) {
    throw from.bad('FASTPACA_DISK_HARD_FREE_BYTES', `at most FASTPACA_DISK_SOFT_FREE_BYTES (${diskSoftFreeBytes})`);
  }
  const messageBytesMax = from.integer('FASTPACA_MAX_MESSAGE_BYTES', 1024, 64 * MiB);
  const bodyBytesMax = from.integer('FASTPACA_MAX_BODY_BYTES', 1024, 256 * MiB);
  if (bodyBytesMax < messageBytesMax) {
    throw from.bad('FASTPACA_MAX_BODY_BYTES', `at least FASTPACA_MAX_MESSAGE_BYTES (${messageBytesMax})`);
  }
  const dataDir = from.path('FASTPACA_RAFT_DATA_DIR');
  const appsFile = from.path('FASTPACA_APPS_FILE') || null;
  const config = Object.freeze({
    /** null: random. */
    nodeName: from.optional('FASTPACA_NODE_NAME', NODE_NAME, 'a name of 1 to 64 letters, digits, ".", "_" or "-", starting with a letter or digit'),
    host,
    /** The node listens on ::1 too, where `localhost` leads first on many machines. */
    hasBothLoopbacks: givenHost === null && exposure === 'loopback',
    port: from.integer('PORT', 1, 65_535),
    /** host:port; null: derived from the listening address. */
    advertise: from.optional('FASTPACA_ADVERTISE', ADDRESS, 'host:port'),
    zone: from.optional('FASTPACA_ZONE', ZONE, 'a name of 1 to 128 letters, digits, ".", "_", ":" or "-"'),
    dataDir,
    clusterSeeds: Object.freeze(clusterSeeds),
    clusterSize: clusterSize(from, clusterSeeds),
    clusterFounder: from.optional('FASTPACA_CLUSTER_FOUNDER', NODE_NAME, 'the name of a node'),
    /** Empty: the cluster generates a key. */
    clusterSecrets: Object.freeze(from.secrets('FASTPACA_CLUSTER_SECRET')),
    ...access,
    appsFile,
    // The file names the variables that have the keys of its upstreams.
    ...(appsFile !== null && { variable: (name: string) => (Object.hasOwn(env, name) ? env[name] : undefined) }),
    pricesFile: from.place('FASTPACA_PRICES_FILE'),
    tenantLimits: from.parsed('FASTPACA_TENANT_LIMITS', parseTenantLimits, TENANT_LIMITS_ALLOWED),
    audit: from.parsed('FASTPACA_AUDIT', (text) => parseAuditTarget(text, dataDir), AUDIT_ALLOWED),
    auditReads: from.oneOf('FASTPACA_AUDIT_READS', ['operators', 'all', 'off']),
    metricsToken: from.secrets('FASTPACA_METRICS_TOKEN', 1)[0] ?? null,
    logLevel: from.oneOf('FASTPACA_LOG_LEVEL', ['trace', 'debug', 'info', 'warn', 'error', 'silent']),
    /** Its tokenizer counts for contexts without a model. */
    tokenModel: tokenModel(from),
    messageBytesMax,
    bodyBytesMax,
    draftBytesMax: from.integer('FASTPACA_MAX_DRAFT_BYTES', 1024, 64 * MiB),
    draftsMax: from.integer('FASTPACA_MAX_DRAFTS', 1, 256),
    depthMax: from.integer('FASTPACA_MAX_DEPTH', 8, 512),
    requestTimeoutMs: from.integer('FASTPACA_REQUEST_TIMEOUT_MS', 100, 600_000),
    /** A load balancer must close first, or it loses requests. Google's waits 10 minutes; one set up for the gateway may wait 12. */
    keepAliveMs: from.integer('FASTPACA_KEEP_ALIVE_MS', 1000, 86_400_000),
    /** Requests per minute and client; null: no limit. */
    rateLimit: from.integer('FASTPACA_RATE_LIMIT', 0, 100_000_000) || null,
    /** `*`: all. */
    corsOrigins: Object.freeze(from.origins('FASTPACA_CORS_ORIGINS')),
    /** `*`: all. */
    allowedHosts: Object.freeze(from.hosts('FASTPACA_ALLOWED_HOSTS')),
    traces: readTraceSettings(env, otlpEndpoint(from)),
    /** null: as many as open files and memory allow. */
    streamConnectionsMax: from.given('FASTPACA_STREAM_MAX_CONNECTIONS') === null ? null : from.integer('FASTPACA_STREAM_MAX_CONNECTIONS', 0, 1_000_000),
    tailKeep: from.integer('FASTPACA_TAIL_KEEP', 1, 10_000_000),
    /** null: only while a disk is short of room. 0: never. */
    coldAfterMs: coldAfterMs(from),
    nodeDeadAfterMs: from.integer('FASTPACA_NODE_DEAD_AFTER_MS', 1000),
    logKeepBytes: from.integer('FASTPACA_LOG_KEEP_BYTES', 64 * 1024),
    diskSoftFreeBytes,
    diskHardFreeBytes,
    ballastBytes: from.integer('FASTPACA_BALLAST_BYTES', 0),
    /** null: the archive is neither written nor read. */
    archiver: archiverConfig(from, env),
    webhook: webhookConfig(from),
    upstream: upstreamConfig(from),
    /** null: recall goes by words. */
    embedding: embeddingConfig(from),
  });
  if (config.embedding !== null && config.archiver === null) {
    throw new ConfigError('FASTPACA_EMBEDDING_MODEL', 'FASTPACA_EMBEDDING_MODEL needs the archive, which keeps the vectors. Set FASTPACA_ARCHIVER_ENABLED=true and DATABASE_URL.');
  }
  const keyed = endpointsOf(config.upstream).find(({ key }) => key !== null);
  if ((keyed !== undefined || config.embedding?.key) && !hasKeys(config) && !isLoopback(host)) {
    const { key } = keyed === undefined ? EMBEDDING_SETTINGS : UPSTREAM_SETTINGS[keyed.api];
    const message = `Anyone who reaches ${host} could spend ${key}. Set FASTPACA_API_KEY without FASTPACA_OPEN, or FASTPACA_HOST=127.0.0.1.`;
    throw new ConfigError('FASTPACA_API_KEY', message, key);
  }
  return config;
}

function tokenModel(from: Reader): string {
  const allowed = `tiktoken:MODEL with one of these, or a model of their families, for MODEL: ${KNOWN_MODELS.join(', ')}`;
  const model = from.matching('FASTPACA_TOKEN_ESTIMATOR', /^tiktoken:./, allowed).slice('tiktoken:'.length);
  // A name without a family would change nothing, and no answer would say so.
  if (tokenizerOf(model).source === 'default') throw from.bad('FASTPACA_TOKEN_ESTIMATOR', allowed);
  return model;
}

/** At least 3 with seeds, so that separated nodes cannot found a cluster each. */
function clusterSize(from: Reader, seeds: readonly string[]): number {
  if (from.given('FASTPACA_CLUSTER_SIZE') === null) return seeds.length === 0 ? 1 : Math.max(3, seeds.length);
  const size = from.integer('FASTPACA_CLUSTER_SIZE', 1, 1000);
  if (size > 1 && seeds.length === 0) {
    throw from.bad('FASTPACA_CLUSTER_SIZE', '1 without FASTPACA_CLUSTER_SEED, because the members of a larger cluster find each other by seeds');
  }
  if (size === 1 && seeds.length > 1) {
    throw from.bad('FASTPACA_CLUSTER_SIZE', `2 or more with ${seeds.length} seeds listed, because each node would found a cluster of its own`);
  }
  return size;
}

function missing(variable: VariableName, requiredBy: VariableName): ConfigError {
  return new ConfigError(variable, `${variable} must be set where ${requiredBy} is.`, requiredBy);
}

function tlsConfig(from: Reader): TlsConfig | null {
  const cert = from.given('FASTPACA_TLS_CERT');
  const key = from.given('FASTPACA_TLS_KEY');
  const ca = from.given('FASTPACA_TLS_CA');
  const clientAuth = from.oneOf('FASTPACA_TLS_CLIENT_AUTH', ['none', 'require']);
  if (clientAuth === 'require' && ca === null) throw missing('FASTPACA_TLS_CA', 'FASTPACA_TLS_CLIENT_AUTH');
  if (cert === null && (key ?? ca) === null) return null;
  if (cert === null) throw missing('FASTPACA_TLS_CERT', key === null ? 'FASTPACA_TLS_CA' : 'FASTPACA_TLS_KEY');
  if (key === null) throw missing('FASTPACA_TLS_KEY', 'FASTPACA_TLS_CERT');
  return Object.freeze({ cert, key, ca, clientAuth });
}

function jwtConfig(from: Reader) {
  const secrets = from.secrets('FASTPACA_JWT_SECRET');
  const jwks = from.place('FASTPACA_JWT_JWKS');
  const issuers = from.claimValues('FASTPACA_JWT_ISSUER');
  const audiences = from.claimValues('FASTPACA_JWT_AUDIENCE');
  // Templates; src/access/jwt-rights.ts reads them.
  const mapping = { contexts: from.place('FASTPACA_JWT_CONTEXTS'), tenant: from.place('FASTPACA_JWT_TENANT'), user: from.place('FASTPACA_JWT_USER'), rights: from.place('FASTPACA_JWT_RIGHTS') };
  if (jwks?.includes('://') === true && !(/^https?:\/\/[^@/]+(\/|$)/i.test(jwks) && URL.canParse(jwks))) {
    throw from.bad('FASTPACA_JWT_JWKS', 'a path, or a URL that starts with https:// or http://, without a user name');
  }
  if (secrets.length > 0 || jwks !== null) {
    from.refuseEmpty('FASTPACA_JWT_AUDIENCE');
    if (audiences === null) {
      const verifier = jwks === null ? 'FASTPACA_JWT_SECRET' : 'FASTPACA_JWT_JWKS';
      const message = `FASTPACA_JWT_AUDIENCE must be set where ${verifier} is, or tokens for other purposes would pass. Set it to the claim aud of your tokens, or accept all with FASTPACA_JWT_AUDIENCE='*'.`;
      throw new ConfigError('FASTPACA_JWT_AUDIENCE', message, verifier);
    }
    return Object.freeze({ secrets, jwks, issuers, audiences, ...mapping });
  }
  const needless = (['ISSUER', 'AUDIENCE', 'CONTEXTS', 'TENANT', 'USER', 'RIGHTS'] as const).find((name) => from.given(`FASTPACA_JWT_${name}`) !== null);
  if (needless !== undefined) throw missing('FASTPACA_JWT_JWKS', `FASTPACA_JWT_${needless}`);
  return null;
}

function otlpEndpoint(from: Reader): string | null {
  const allowed = 'a URL that starts with http:// or https://, without a query';
  const url = from.optional('OTEL_EXPORTER_OTLP_ENDPOINT', /^https?:\/\/[^\s?#]+$/, allowed);
  if (url !== null && !URL.canParse(url)) throw from.bad('OTEL_EXPORTER_OTLP_ENDPOINT', allowed);
  return url;
}

/** `url` and `key` are those of OpenAI's API. A file of applications may name an upstream at any time. */
function upstreamConfig(from: Reader) {
  const openai = endpoint(from, UPSTREAM_SETTINGS.openai);
  const anthropic = endpoint(from, UPSTREAM_SETTINGS.anthropic);
  const summaryModel = modelName(from, 'FASTPACA_SUMMARY_MODEL');
  const summaryConcurrency = from.integer('FASTPACA_SUMMARY_CONCURRENCY', 1, 1024);
  const timeoutMs = from.integer('FASTPACA_UPSTREAM_TIMEOUT_MS', 100, 86_400_000);
  const callsMax = from.integer('FASTPACA_GATEWAY_CALLS', 1, 100_000);
  const headers = upstreamHeaders(from);
  if (openai === null && anthropic === null && from.given('FASTPACA_APPS_FILE') === null) {
    if (headers.length > 0) throw missing('FASTPACA_UPSTREAM_URL', 'FASTPACA_UPSTREAM_HEADERS');
    if (summaryModel !== null) throw missing('FASTPACA_UPSTREAM_URL', 'FASTPACA_SUMMARY_MODEL');
    return null;
  }
  const second = anthropic && { anthropic: Object.freeze({ ...anthropic, url: withV1(anthropic.url) }) };
  return Object.freeze({ url: openai?.url ?? null, key: openai?.key ?? null, ...second, headers, summaryModel, summaryConcurrency, timeoutMs, callsMax });
}

function modelName(from: Reader, name: VariableName): string | null {
  return from.optional(name, /^(?!["'])[!-~]{1,256}$/, 'the name of a model, without spaces');
}

/** The upstream's key goes to no other URL. */
function embeddingConfig(from: Reader): EmbeddingSettings | null {
  const model = modelName(from, 'FASTPACA_EMBEDDING_MODEL');
  if (model === null) return null;
  const hasOwnUrl = from.given(EMBEDDING_SETTINGS.url) !== null;
  const upstream = endpoint(from, UPSTREAM_SETTINGS.openai);
  if (!hasOwnUrl && upstream === null) throw missing(EMBEDDING_SETTINGS.url, 'FASTPACA_EMBEDDING_MODEL');
  const names = { ...EMBEDDING_SETTINGS, ...(!hasOwnUrl && { url: UPSTREAM_SETTINGS.openai.url }) };
  const { url, key } = endpoint(from, names) as Endpoint;
  const prefixes = Object.freeze({ query: from.verbatim('FASTPACA_EMBEDDING_QUERY_PREFIX'), passage: from.verbatim('FASTPACA_EMBEDDING_PASSAGE_PREFIX') });
  if (key !== null || url !== upstream?.url) return Object.freeze({ model, prefixes, url, key, names });
  return Object.freeze({ model, prefixes, ...upstream, names: UPSTREAM_SETTINGS.openai });
}

function endpoint(from: Reader, names: Record<'url' | 'key', VariableName>): Endpoint | null {
  const url = from.given(names.url);
  if (url !== null && !isUpstreamUrl(url)) throw from.bad(names.url, UPSTREAM_URLS);
  const key = from.optional(names.key, UPSTREAM_KEY, 'visible ASCII characters without spaces');
  if (url === null && key !== null) throw missing(names.url, names.key);
  return url === null ? null : { url: withoutCallPath(url), key };
}

/** Names in lower case. */
function upstreamHeaders(from: Reader): readonly string[] {
  const entries = from.given('FASTPACA_UPSTREAM_HEADERS')?.split(',') ?? [];
  const names = entries.map((entry) => entry.trim().toLowerCase());
  const problem = headerListProblem(names);
  if (problem !== null) throw new ConfigError('FASTPACA_UPSTREAM_HEADERS', `FASTPACA_UPSTREAM_HEADERS cannot be used: ${problem}.`);
  return Object.freeze([...new Set(names)]);
}

function webhookConfig(from: Reader): { readonly url: string; readonly secret: string } | null {
  const allowed = 'a URL that starts with http:// or https://, without a user name';
  const url = from.optional('FASTPACA_COMPACTION_WEBHOOK', /^https?:\/\/[^\s#]+$/, allowed);
  const [secret] = from.secrets('FASTPACA_COMPACTION_WEBHOOK_SECRET', 1);
  if (url === null) return null;
  if (!URL.canParse(url) || new URL(url).username !== '' || new URL(url).password !== '') throw from.bad('FASTPACA_COMPACTION_WEBHOOK', allowed);
  if (secret === undefined) throw missing('FASTPACA_COMPACTION_WEBHOOK_SECRET', 'FASTPACA_COMPACTION_WEBHOOK');
  return Object.freeze({ url, secret });
}

function archiverConfig(from: Reader, env: Readonly<Record<string, string | undefined>>): ArchiverConfig | null {
  const allowed = 'a URL that starts with postgres:// or postgresql://';
  const pattern = /^postgres(ql)?:\/\/\S+$/;
  const enabled = from.boolean('FASTPACA_ARCHIVER_ENABLED');
  const own = from.optional('FASTPACA_POSTGRES_URL', pattern, allowed);
  const settings = {
    poolSize: from.integer('DB_POOL_SIZE', 1, 1000),
    flushIntervalMs: from.integer('FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS', 10, 3_600_000),
    graceMs: graceMs(from),
    batchSize: from.integer('FASTPACA_ARCHIVER_BATCH_SIZE', 1, 100_000),
    migrateOnBoot: from.boolean('MIGRATE_ON_BOOT'),
  };
  // Other programs use DATABASE_URL and DB_POOL_SIZE too, so they are ignored unless the archive is enabled.
  if (!enabled) return null;
  const postgresUrl = own ?? from.optional('DATABASE_URL', pattern, allowed);
  if (postgresUrl === null) {
    throw new ConfigError('DATABASE_URL', 'DATABASE_URL (or FASTPACA_POSTGRES_URL) must be set where FASTPACA_ARCHIVER_ENABLED is true.', 'FASTPACA_ARCHIVER_ENABLED');
  }
  const database = { postgresUrl, postgresEnv: postgresVariables(env) };
  try {
    parseDatabase(database);
  } catch (error) {
    if (!(error instanceof ArchiveSetupError)) throw error;
    const variable = own === null ? 'DATABASE_URL' : 'FASTPACA_POSTGRES_URL';
    throw new ConfigError(variable, `${variable} cannot be used: ${error.message}.`);
  }
  if (settings.poolSize < 2) {
    throw from.bad('DB_POOL_SIZE', 'an integer from 2 to 1000 where FASTPACA_ARCHIVER_ENABLED is true, because one connection writes and the others read');
  }
  return Object.freeze({ ...database, ...settings });
}

const NODE_NAME = /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/;
const HOST_NAME = /^\.?[a-z0-9_-]+(\.[a-z0-9_-]+)*$/i;
const SECRET_LENGTH_MIN = 16;
const SECRET = new RegExp(`^[\\x21-\\x7e]{${SECRET_LENGTH_MIN},512}$`);
/** `docker run --env-file` keeps quotes, and every loader keeps those of word processors. */
const QUOTED = /^(["']).*\1$|^[‘’‚“”„«»]/s;
/** Docker and systemd keep a comment after a value. */
const COMMENTED = /\s#\s/;
const ZONE = /^[A-Za-z0-9._:-]{1,128}$/;
const ADDRESS = /^(\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9_.-]+):([1-9][0-9]{0,4})$/;

/** Reads and validates single variables. An empty one counts as unset, except for secrets. */
class Reader {
  readonly #env: Readonly<Record<string, string | undefined>>;

  constructor(env: Readonly<Record<string, string | undefined>>) {
    this.#env = env;
    for (const [name, variable] of Object.entries<Variable>(VARIABLES)) {
      if (variable.refuseEmpty === true) this.refuseEmpty(name);
    }
  }

  refuseEmpty(name: string): void {
    if (this.#env[name]?.trim() === '') throw new ConfigError(name, `${name} is set but empty; give a value or leave it unset.`);
  }

  /** Trimmed; null if unset or empty. */
  given(name: VariableName): string | null {
    const value = this.#env[name]?.trim();
    return value === undefined || value === '' ? null : value;
  }

  /** With its spaces; '' if unset. */
  verbatim(name: VariableName): string {
    const value = this.#env[name] ?? '';
    if (QUOTED.test(value)) throw this.bad(name, 'a text without quotes around it, which docker run --env-file keeps');
    return value;
  }

  text(name: VariableName): string {
    return this.given(name) ?? VARIABLES[name].defaultText;
  }

  path(name: VariableName): string {
    const value = this.text(name);
    if (QUOTED.test(value) || COMMENTED.test(value)) throw this.bad(name, 'a plain path. If a node has run with this value, move its directory to that path');
    const remote = remoteProblem(name, value);
    if (remote !== null) throw new ConfigError(name, remote);
    return value;
  }

  /** `parse` returns null for a value that is not allowed. */
  parsed<T>(name: VariableName, parse: (text: string) => T | null, allowed: string): T {
    const text = this.text(name);
    const value = QUOTED.test(text) || COMMENTED.test(text) ? null : parse(text);
    if (value === null) throw this.bad(name, allowed);
    return value;
  }

  /** A path, URL or name; null if unset. */
  place(name: VariableName): string | null {
    return this.parsed(name, (text) => text, 'a plain value') || null;
  }

  /** The entries of a list, and last the whole text, since one value may contain commas; null if unset. */
  claimValues(name: VariableName): string[] | null {
    const text = this.place(name);
    if (text === null) return null;
    const entries = text.split(',').map((entry) => entry.trim()).filter((entry) => entry !== '');
    if (entries.length === 0 || entries.some((entry) => /^["'[]/.test(entry))) throw this.bad(name, 'values with commas between them, without quotes and brackets');
    return [...new Set([...entries, text])];
  }

  matching(name: VariableName, pattern: RegExp, allowed: string): string {
    const value = this.text(name);
    if (!pattern.test(value)) throw this.bad(name, allowed);
    return value;
  }

  optional(name: VariableName, pattern: RegExp, allowed: string): string | null {
    const value = this.given(name);
    if (value === null) return null;
    if (!pattern.test(value) || (pattern === ADDRESS && !isAddress(value))) throw this.bad(name, allowed);
    return value;
  }

  integer(name: VariableName, min: number, max: number = Number.MAX_SAFE_INTEGER): number {
    const value = this.text(name);
    const number = Number(value);
    if (!/^\d{1,16}$/.test(value) || number < min || number > max) {
      throw this.bad(name, max === Number.MAX_SAFE_INTEGER ? `an integer of at least ${min}` : `an integer from ${min} to ${max}`);
    }
    return number;
  }

  boolean(name: VariableName): boolean {
    const value = this.text(name).toLowerCase();
    if (['true', '1', 'yes', 'on'].includes(value)) return true;
    if (['false', '0', 'no', 'off'].includes(value)) return false;
    throw this.bad(name, 'true or false');
  }

  oneOf<T extends string>(name: VariableName, allowed: readonly T[]): T {
    const value = this.text(name).toLowerCase();
    const found = allowed.find((candidate) => candidate === value);
    if (found === undefined) throw this.bad(name, `one of ${allowed.join(', ')}`);
    return found;
  }

  /** Origins as browsers send them, or `*` alone. */
  origins(name: VariableName): string[] {
    const isOrigin = (origin: string): boolean => URL.canParse(origin) && new URL(origin).origin === origin && origin !== 'null';
    return this.given(name) === '*' ? ['*'] : this.list(name, isOrigin, '* alone, or a comma-separated list of origins such as https://app.example.com, in lower case and without a path');
  }

  /** Host names in lower case, or `*` alone. */
  hosts(name: VariableName): string[] {
    const isHost = (host: string): boolean => HOST_NAME.test(host);
    return this.given(name) === '*' ? ['*'] : this.list(name, isHost, '* alone, or a comma-separated list of host names such as store.example.com, without scheme and port').map((host) => host.toLowerCase());
  }

  list(name: VariableName, isValid: (entry: string) => boolean, allowed: string): string[] {
    const value = this.given(name);
    if (value === null) return [];
    const list = value.split(',').map((entry) => entry.trim());
    if (!list.every(isValid)) throw this.bad(name, allowed);
    return [...new Set(list)];
  }

  secrets(name: VariableName, max = 16): string[] {
    const value = this.#env[name];
    if (value === undefined) return [];
    const list = value.split(',').map((secret) => secret.trim());
    const isQuoted = QUOTED.test(value.trim());
    if (list.length > max || (isQuoted && max === 1) || !list.every((secret) => SECRET.test(secret))) {
      const what = max === 1 ? 'a secret' : `a comma-separated list of at most ${max} secrets, each`;
      throw this.bad(name, `${what} of ${SECRET_LENGTH_MIN} to 512 visible ASCII characters. \`openssl rand -hex 32\` generates one`);
    }
    if (!isQuoted) return list;
    // Clients and peers that got the secret in the same way send the quotes; others do not.
    const unquoted = list.map((secret) => secret.replace(/^["']|["']$/g, '')).filter((secret) => SECRET.test(secret));
    return [...new Set([...list, ...unquoted])].slice(0, max);
  }

  bad(name: VariableName, allowed: string): ConfigError {
    const variable: Variable = VARIABLES[name];
    const given = variable.isSecret === true ? 'a value that is not allowed' : quote(this.text(name));
    return new ConfigError(name, `${name} is ${given}; allowed: ${allowed}.${spellingHint(this.text(name))}`);
  }
}

function spellingHint(value: string): string {
  if (QUOTED.test(value)) return ' The quotes arrived as part of the value: remove them.';
  return COMMENTED.test(value) ? ' A comment arrived as part of the value: give it a line of its own.' : '';
}

function isAddress(text: string): boolean {
  const match = ADDRESS.exec(text);
  return match !== null && Number(match[2]) <= 65_535;
}

/**
 * Kubernetes sets variables for every Service of a namespace. For a Service named fastpaca these are FASTPACA_SERVICE_HOST,
 * FASTPACA_PORT=tcp://…, FASTPACA_PORT_4000_TCP_ADDR and so on.
 */
const SERVICE_LINK = /^FASTPACA(_[A-Z0-9_]+)?_(SERVICE_HOST|SERVICE_PORT(_[A-Z0-9_]+)?|PORT_\d+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?)$/;

function isServiceLink(name: string, value: string): boolean {
  return SERVICE_LINK.test(name) || (/_PORT$/.test(name) && /^(tcp|udp|sctp):\/\//.test(value));
}

function refuseUnknown(env: Readonly<Record<string, string | undefined>>): void {
  const known = Object.keys(VARIABLES);
  for (const [name, value] of Object.entries(env)) {
    // FASTPACA_URL is for clients, which may share the environment.
    if (value === undefined || known.includes(name) || name === 'FASTPACA_URL' || isServiceLink(name, value)) continue;
    // A line `NAME: secret=` arrives with the secret in its name.
    const [word = ''] = name.replace(/^export /, '').split(/[: ]/);
    const intended = name.startsWith('FASTPACA_') ? closest(word, known) : intendedVariable(word);
    if (intended === null) continue;
    // Other programs may have a `port`, and scripts a lower-case copy of a setting.
    const isForeign = /^[\w.-]+$/.test(name) && (!intended.startsWith('FASTPACA_') || env[intended] === value);
    if (isForeign && !name.startsWith('FASTPACA_')) continue;
    if (word === intended) throw new ConfigError(name, `${word} is not understood; write ${word}=value.`);
    const shown = word.replace('\ufeff', '<byte order mark>').replace(/[^ -~]/g, '?');
    throw new ConfigError(name, `${shown} is not a known variable; did you mean ${intended}?`);
  }
}

/** The variable that `name` spells, in any letter case and punctuation, or with a typo in FASTPACA; else null. */
export function intendedVariable(name: string): string | null {
  const letters = name.toUpperCase().replace(/[^A-Z0-9]/g, '');
  const isPrefix = (text: string): boolean => editDistance(text, 'FASTPACA') <= 1 || text.split('').sort().join('') === 'AAACFPST';
  return Object.keys(VARIABLES).find((known) => {
    const rest = known.replace(/^FASTPACA|_/g, '');
    return known.startsWith('FASTPACA_') ? letters.endsWith(rest) && isPrefix(letters.slice(0, -rest.length)) : letters === rest && !name.startsWith('_');
  }) ?? null;
}

function closest(name: string, known: readonly string[]): string {
  const distances = new Map(known.map((candidate) => [candidate, editDistance(name, candidate)]));
  return known.toSorted((a, b) => (distances.get(a) ?? 0) - (distances.get(b) ?? 0))[0] ?? '';
}

/** Levenshtein distance, one row at a time. */
function editDistance(a: string, b: string): number {
  let row = Array.from({ length: b.length + 1 }, (_, at) => at);
  for (let i = 1; i <= a.length; i++) {
    const next = [i];
    for (let j = 1; j <= b.length; j++) {
      const change = (row[j - 1] ?? 0) + (a[i - 1] === b[j - 1] ? 0 : 1);
      next.push(Math.min(change, (row[j] ?? 0) + 1, (next[j - 1] ?? 0) + 1));
    }
    row = next;
  }
  return row[b.length] ?? 0;
}

/** Without the user name and password of a URL. */
function quote(value: string): string {
  const text = value.replace(/[^,\s]*@/g, '…@');
  return JSON.stringify(text.length <= 60 ? text : `${text.slice(0, 60)}…`);
}

function coldAfterMs(from: Reader): number | null {
  if (from.given('FASTPACA_COLD_AFTER_MS') === null) return null;
  const ms = from.integer('FASTPACA_COLD_AFTER_MS', 0);
  if (ms > 0 && ms < 1000) throw from.bad('FASTPACA_COLD_AFTER_MS', '0 for never, or at least 1000');
  return ms;
}

function graceMs(from: Reader): number {
  // A forgotten id may be used again after two days, and no flush of its former life may wait so long.
  if (from.given('FASTPACA_ARCHIVE_GRACE_MS') !== null) return from.integer('FASTPACA_ARCHIVE_GRACE_MS', 0, 86_400_000);
  return Math.min(GRACE_MS, coldAfterMs(from) || GRACE_MS);
}
