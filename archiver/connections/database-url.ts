/**
 * Settings in the URL of the archive and in the variables of libpq. The driver reads the TLS
 * settings differently from libpq, so they are taken out of the URL here. No IO.
 */
import { parseDuration } from '../../src/base/time.ts';
import { ArchiveSetupError } from '../postgres.ts';

export interface DatabaseConfig {
  /** Contains a password. */
  readonly postgresUrl: string;
  /** Result of `postgresVariables`. */
  readonly postgresEnv?: Environment;
}

type Environment = Readonly<Record<string, string | undefined>>;

/** Parameters of libpq, each with the variable that counts if the URL lacks it. */
const VARIABLES = {
  sslmode: 'PGSSLMODE',
  sslrootcert: 'PGSSLROOTCERT',
  sslcrl: 'PGSSLCRL',
  sslcert: 'PGSSLCERT',
  sslkey: 'PGSSLKEY',
  sslnegotiation: 'PGSSLNEGOTIATION',
  ssl_min_protocol_version: 'PGSSLMINPROTOCOLVERSION',
  ssl_max_protocol_version: 'PGSSLMAXPROTOCOLVERSION',
  channel_binding: 'PGCHANNELBINDING',
  options: 'PGOPTIONS',
} as const;
type Parameter = keyof typeof VARIABLES;

const OWN_PARAMETERS = new Set([
  ...Object.keys(VARIABLES),
  'ssl',
  'sslpassword',
  'statement_timeout',
  'uselibpqcompat',
]);
const DRIVER_PARAMETERS = new Set([
  'host',
  'port',
  'user',
  'password',
  'application_name',
  'fallback_application_name',
  'client_encoding',
  'lock_timeout',
  'idle_in_transaction_session_timeout',
  'query_timeout',
]);

/** `no-verify` is the driver's: TLS that ignores a root certificate. */
const SSL_MODES = [
  'disable',
  'allow',
  'prefer',
  'require',
  'verify-ca',
  'verify-full',
  'no-verify',
] as const;
export type SslMode = (typeof SSL_MODES)[number];
/** Values of the driver's parameter `ssl`. */
const SSL_FLAGS = new Map<string, SslMode>([
  ['true', 'verify-full'],
  ['1', 'verify-full'],
  ['false', 'disable'],
  ['0', 'disable'],
  ['no-verify', 'no-verify'],
]);
const TLS_VERSIONS = ['TLSv1', 'TLSv1.1', 'TLSv1.2', 'TLSv1.3'] as const;

/** Limit of Postgres, and of timers. */
export const TIMEOUT_MS_MAX = 2 ** 31 - 1;

/** A value with the name of the parameter or variable that gave it. */
export interface Setting {
  readonly name: string;
  readonly value: string;
}

export type DatabaseSettings = Readonly<ReturnType<typeof parseDatabase>>;

/** The part of an environment that `parseDatabase` reads. */
export function postgresVariables(env: Environment): Environment {
  const names = [...Object.values(VARIABLES), 'PGHOST', 'HOME'].filter((name) => env[name]?.trim());
  return Object.fromEntries(names.map((name) => [name, env[name]?.trim()]));
}

/** Throws ArchiveSetupError, whose message holds no password. */
export function parseDatabase({ postgresUrl, postgresEnv: env = {} }: DatabaseConfig) {
  const { host, query, driverUrl } = splitUrl(postgresUrl);
  const setting = (name: Parameter): Setting | undefined => {
    const value = query.get(name) ?? env[VARIABLES[name]];
    return value ? { name: query.has(name) ? name : VARIABLES[name], value } : undefined;
  };
  const files = {
    sslrootcert: setting('sslrootcert'),
    sslcrl: setting('sslcrl'),
    sslcert: setting('sslcert'),
    sslkey: setting('sslkey'),
  };
  const negotiation = oneOf(setting('sslnegotiation'), ['postgres', 'direct']) ?? 'postgres';
  const givenMode = sslFlag(query) ?? oneOf(setting('sslmode'), SSL_MODES);
  const isWaived = givenMode === 'disable' || givenMode === 'no-verify';
  const hasFiles = Object.values(files).some((file) => file !== undefined);
  const options = setting('options')?.value;
  return {
    /** The URL with only the parameters that the driver reads. */
    driverUrl,
    isSocket: /^(\/|%2f)/i.test(query.get('host') || host || env['PGHOST'] || ''),
    sslMode: sslModeOf(givenMode, files.sslrootcert, negotiation),
    /** Some setting asks for TLS, so the operator may expect a verified server. */
    expectsTls: isWaived ? hasFiles && !query.has('sslmode') : hasFiles || givenMode !== undefined,
    files,
    home: env['HOME'],
    passphrase: query.get('sslpassword'),
    minVersion: oneOf(setting('ssl_min_protocol_version'), TLS_VERSIONS),
    maxVersion: oneOf(setting('ssl_max_protocol_version'), TLS_VERSIONS),
    negotiation,
    channelBinding: oneOf(setting('channel_binding'), ['disable', 'prefer', 'require']) ?? 'prefer',
    options,
    searchPath: optionValue(options, 'search_path'),
    /** 0: no limit. */
    statementMs: timeoutMs(
      query.get('statement_timeout') || optionValue(query.get('options'), 'statement_timeout'),
    ),
    /** Parameters without an effect. */
    ignored: [...query.keys()].filter(
      (name) => !OWN_PARAMETERS.has(name) && !DRIVER_PARAMETERS.has(name),
    ),
  };
}

/** `URL` alone refuses a user or a port without a host, as in the URLs of sockets. */
function splitUrl(url: string): { host: string; query: Map<string, string>; driverUrl: string } {
  const [, start = '', address = '', path = '/', search = ''] =
    /^(\w+:\/\/(?:[^/?#]*@)?)([^/?#]*)(\/[^?#]*)?(?:\?([^#]*))?/.exec(url) ?? [];
  const hasHost = /^[^:]/.test(address);
  const pairs = search.split('&').filter((pair) => pair !== '');
  // An @ in a name is the end of a password with a ? in it.
  const isCut = pairs.some((pair) => /^[^=]*@/.test(pair));
  if (
    isCut ||
    address.includes(',') ||
    !URL.canParse(`${start}${hasHost ? '' : 'host'}${address}`)
  ) {
    throw new ArchiveSetupError(
      'the URL is not of the form postgres://USER:PASSWORD@HOST:PORT/DATABASE; give one host, and percent-encode / ? # in the password',
    );
  }
  const kept = pairs.filter((pair) => DRIVER_PARAMETERS.has(pair.split('=', 1)[0] ?? ''));
  if (!hasHost && address !== '') kept.unshift(`port=${address.slice(1)}`);
  const host = hasHost ? address : '';
  return {
    host,
    query: new Map(new URLSearchParams(search)),
    driverUrl: `${start}${host}${path}?${kept.join('&')}`,
  };
}

function sslFlag(query: ReadonlyMap<string, string>): SslMode | undefined {
  const value = query.get('ssl');
  if (!value || query.get('sslmode')) return undefined;
  return SSL_FLAGS.get(oneOf({ name: 'ssl', value }, [...SSL_FLAGS.keys()]) ?? '');
}

function sslModeOf(
  given: SslMode | undefined,
  root: Setting | undefined,
  negotiation: string,
): SslMode {
  const mode =
    given ?? (root?.value === 'system' || negotiation === 'direct' ? 'verify-full' : 'prefer');
  // Anybody can get a certificate of a public authority: only its name proves something.
  if (root?.value === 'system' && mode !== 'verify-full') {
    throw new ArchiveSetupError(`${root.name}=system needs sslmode=verify-full, not ${mode}`);
  }
  if (negotiation === 'direct' && ['disable', 'allow', 'prefer'].includes(mode)) {
    throw new ArchiveSetupError(
      `sslnegotiation=direct needs sslmode=require or stricter, not ${mode}`,
    );
  }
  return mode;
}

function oneOf<const Value extends string>(
  setting: Setting | undefined,
  allowed: readonly Value[],
): Value | undefined {
  if (setting === undefined) return undefined;
  const found = allowed.find((value) => value.toLowerCase() === setting.value.toLowerCase());
  if (found === undefined) throw invalid(setting, allowed.join(', '));
  return found;
}

/** The last `-c name=value` or `--name=value` in server options, where a backslash escapes a space. */
function optionValue(options: string | undefined, name: string): string | undefined {
  const found = [...(options ?? '').matchAll(/(?:^|\s)(?:-c\s*|--)([\w-]+)=((?:\\.|\S)*)/g)];
  const last = found.findLast(([, key = '']) => key.toLowerCase().replaceAll('-', '_') === name);
  return last?.[2]?.replace(/\\(.)/g, '$1');
}

function timeoutMs(value: string | undefined): number | undefined {
  if (value === undefined) return undefined;
  const ms = Math.ceil(parseDuration(value) ?? parseDuration(`${value}ms`) ?? NaN);
  if (ms <= TIMEOUT_MS_MAX) return ms;
  throw invalid(
    { name: 'statement_timeout', value },
    'milliseconds, or a time such as 90s or 2min, up to 24d',
  );
}

function invalid({ name, value }: Setting, allowed: string): ArchiveSetupError {
  // After a mistyped separator the value includes the next parameters, possibly a password.
  return new ArchiveSetupError(
    `${name} is ${JSON.stringify(value.replace(/=.*/s, '=…'))}; allowed: ${allowed}`,
  );
}
