/**
 * The standard OTEL_* variables, read without loading the SDK. Platforms set them for all their
 * programs at once, so an unsupported value is a warning and counts as unset.
 */
import { unescape } from 'node:querystring';

export interface TraceSettings {
  /** May contain a password. */
  readonly url: string;
  readonly protocol: (typeof PROTOCOLS)[number];
  readonly headers: Pairs;
  readonly compression: 'none' | 'gzip';
  readonly timeoutMs: number;
  readonly intervalMs: number;
  /** Further spans are dropped. */
  readonly queueSpansMax: number;
  /** Of the resource. */
  readonly attributes: Pairs;
  readonly sampleRatio: number;
  /** A caller's sampling decision overrides `sampleRatio`. */
  readonly followsParent: boolean;
}

interface TraceConfig {
  /** null: no traces. */
  readonly settings: TraceSettings | null;
  /** One line for each ignored variable, without secrets. */
  readonly warnings: readonly string[];
}

type Env = Readonly<Record<string, string | undefined>>;
type Pairs = Readonly<Record<string, string>>;

interface Syntax<T> {
  /** undefined: not supported. */
  readonly parse: (text: string) => T | undefined;
  readonly allowed: string;
  readonly isSecret?: true;
}

const PROTOCOLS = ['http/json', 'http/protobuf'] as const;
const SAMPLERS = ['always_on', 'always_off', 'traceidratio'].flatMap((name) => [
  name,
  `parentbased_${name}`,
]);
const ATTRIBUTES = pairs();
const HEADERS = pairs(/^[\w!#$%&'*+.^`|~-]+=[\t\x20-\x7e]*$/);
const COUNT: Syntax<number> = {
  parse: (text) => (/^[1-9]\d{0,5}$/.test(text) ? Number(text) : undefined),
  allowed: 'an integer from 1 to 999999',
};
const RATIO: Syntax<number> = {
  parse: (text) => (Number(text) >= 0 && Number(text) <= 1 ? Number(text) : undefined),
  allowed: 'a number from 0 to 1, such as 0.25',
};
const HTTP_URL: Syntax<string> = {
  parse: (text) => (/^https?:\/\/\S+$/i.test(text) && URL.canParse(text) ? text : undefined),
  allowed: 'a URL that starts with http:// or https://',
  isSecret: true,
};

/** `baseUrl` is the validated OTEL_EXPORTER_OTLP_ENDPOINT. Never throws. */
export function readTraceSettings(env: Env, baseUrl: string | null): TraceConfig {
  const from = new OtelVariables(env);
  const url = readUrl(from, baseUrl);
  if (url === null) return { settings: null, warnings: from.warnings };
  // Read for its warning only. A node calls no service to which it could pass baggage.
  from.read('OTEL_PROPAGATORS', listOf(['tracecontext', 'baggage']));
  const attributes = from.read('OTEL_RESOURCE_ATTRIBUTES', ATTRIBUTES);
  const service = env['OTEL_SERVICE_NAME']?.trim() || attributes?.['service.name'] || 'fastpaca';
  const sampler = from.read('OTEL_TRACES_SAMPLER', oneOf(SAMPLERS)) ?? 'parentbased_always_on';
  const settings: TraceSettings = {
    url,
    protocol: from.exporter('PROTOCOL', oneOf(PROTOCOLS)) ?? 'http/json',
    headers: {
      ...from.read('OTEL_EXPORTER_OTLP_HEADERS', HEADERS),
      ...from.read('OTEL_EXPORTER_OTLP_TRACES_HEADERS', HEADERS),
    },
    compression: from.exporter('COMPRESSION', oneOf(['none', 'gzip'])) ?? 'none',
    timeoutMs: from.exporter('TIMEOUT', COUNT) ?? 5000,
    intervalMs: from.read('OTEL_BSP_SCHEDULE_DELAY', COUNT) ?? 1000,
    queueSpansMax: from.read('OTEL_BSP_MAX_QUEUE_SIZE', COUNT) ?? 4096,
    attributes: { ...attributes, 'service.name': service },
    sampleRatio: readRatio(from, sampler),
    followsParent: sampler.startsWith('parentbased_'),
  };
  return { settings, warnings: from.warnings };
}

function readUrl(from: OtelVariables, baseUrl: string | null): string | null {
  if (from.read('OTEL_SDK_DISABLED', oneOf(['true', 'false'])) === 'true') return null;
  const exporter = from.read('OTEL_TRACES_EXPORTER', oneOf(['otlp', 'none']));
  if (exporter === 'none') return null;
  const url = from.read('OTEL_EXPORTER_OTLP_TRACES_ENDPOINT', HTTP_URL);
  if (url !== undefined) return url;
  if (baseUrl !== null) return `${baseUrl.replace(/\/$/, '')}/v1/traces`;
  if (exporter === 'otlp')
    from.warnings.push('OTEL_TRACES_EXPORTER is ignored without OTEL_EXPORTER_OTLP_ENDPOINT');
  return null;
}

function readRatio(from: OtelVariables, sampler: string): number {
  if (sampler.endsWith('traceidratio')) return from.read('OTEL_TRACES_SAMPLER_ARG', RATIO) ?? 1;
  return sampler.endsWith('always_on') ? 1 : 0;
}

class OtelVariables {
  readonly warnings: string[] = [];
  readonly #env: Env;

  constructor(env: Env) {
    this.#env = env;
  }

  /** undefined: unset, empty or not supported. */
  read<T>(name: string, { parse, allowed, isSecret }: Syntax<T>): T | undefined {
    const text = this.#env[name]?.trim() ?? '';
    if (text === '') return undefined;
    const value = parse(text);
    if (value !== undefined) return value;
    const given = isSecret ? 'its value' : JSON.stringify(text.slice(0, 60));
    this.warnings.push(`${name} is ignored: ${given} is not supported; allowed: ${allowed}`);
    return undefined;
  }

  /** An option of the exporter: that for traces, else that for all signals. */
  exporter<T>(option: string, syntax: Syntax<T>): T | undefined {
    const own = this.read(`OTEL_EXPORTER_OTLP_TRACES_${option}`, syntax);
    return own ?? this.read(`OTEL_EXPORTER_OTLP_${option}`, syntax);
  }
}

function oneOf<const T extends string>(names: readonly T[]): Syntax<T> {
  return {
    parse: (text) => names.find((name) => name === text.toLowerCase()),
    allowed: names.join(', '),
  };
}

function listOf(names: readonly string[]): Syntax<string[]> {
  const parse = (text: string): string[] | undefined => {
    const list = text.split(',').map((name) => name.trim().toLowerCase());
    return list.every((name) => names.includes(name)) ? list : undefined;
  };
  return { parse, allowed: names.join(', ') };
}

/** `pattern` must match each decoded `name=value`. */
function pairs(pattern?: RegExp): Syntax<Pairs> {
  const parse = (text: string): Pairs | undefined => {
    const found = new Map<string, string>();
    for (const entry of text.split(',').filter((one) => one.trim() !== '')) {
      const at = entry.indexOf('=');
      const [name, value] = [
        unescape(entry.slice(0, at).trim()),
        unescape(entry.slice(at + 1).trim()),
      ];
      if (at < 0 || name === '' || pattern?.test(`${name}=${value}`) === false) return undefined;
      found.set(name, value);
    }
    return Object.fromEntries(found);
  };
  return {
    parse,
    allowed: 'name=value,name=value, with %2C for a comma in a value',
    isSecret: true,
  };
}
