/** Checks whether the upstreams answer, and describes the result for an operator. */
import { counted, numberOf } from '../base/amounts.ts';
import { upstreamName } from '../config/upstream-settings.ts';
import type { AppUpstreams } from './app-upstreams.ts';
import { listModels, type ListedModel } from './model-list.ts';
import { UpstreamError, type Upstream } from './upstream.ts';

const WAIT_MS = 5000;
const MODELS_SHOWN = 3;
const ID_CHARS_SHOWN = 60;

export interface UpstreamReport {
  /** False if calls of a model would fail too. */
  readonly ok: boolean;
  /** One line without credentials. It begins with the upstream's name. */
  readonly summary: string;
  readonly models: readonly ListedModel[];
  /** The second upstream, if the node has both. */
  readonly anthropic?: UpstreamReport;
  /** The upstreams of applications, if there are any. */
  readonly apps?: readonly (UpstreamReport & { readonly names: readonly string[] })[];
}

const NONE: UpstreamReport = {
  ok: true,
  summary: 'none, except for applications that have their own',
  models: [],
};

/** `upstreams`: the node's own, OpenAI's before Anthropic's. */
export async function checkUpstreams(
  upstreams: readonly Upstream[],
  ofApps?: AppUpstreams,
): Promise<UpstreamReport> {
  const inUse = [...((await ofApps?.inUse()) ?? [])];
  const [[first = NONE, anthropic], apps] = await Promise.all([
    Promise.all(upstreams.map(checkUpstream)),
    Promise.all(
      inUse.map(async ([upstream, names]) => ({ names, ...(await checkUpstream(upstream)) })),
    ),
  ]);
  return { ...first, ...(anthropic && { anthropic }), ...(apps.length > 0 && { apps }) };
}

async function checkUpstream(upstream: Upstream): Promise<UpstreamReport> {
  const { url, key } = upstream.names;
  const report = (ok: boolean, finding: string, models: ListedModel[] = []): UpstreamReport => ({
    ok,
    summary: `${upstreamName(upstream)} ${finding}`,
    models,
  });
  const signal = AbortSignal.timeout(WAIT_MS);
  try {
    const models = await listModels(upstream, signal);
    return report(true, `answers, and lists ${describe(models)}`, models);
  } catch (error) {
    if (!(error instanceof UpstreamError)) throw error;
    if (signal.aborted) {
      return report(false, `fails: it did not list its models within ${WAIT_MS / 1000} s (${url})`);
    }
    // A node without keys passes on those of the programs.
    if ([401, 403].includes(error.status) && !upstream.hasKey) {
      return report(true, `answers, and asks for a key: a program's, or ${key}`);
    }
    // Some servers that answer calls have no such list.
    if ([404, 405].includes(error.status)) {
      return report(true, `answers, and has no list of models: check the path of ${url}`);
    }
    return report(false, `fails: ${error.message.replace(/^the upstream /, 'it ')}`);
  }
}

function describe(models: readonly ListedModel[]): string {
  if (models.length === 0) return 'no models';
  const names = models.slice(0, MODELS_SHOWN).map(nameOf);
  if (models.length > MODELS_SHOWN)
    names.push(`and ${numberOf(models.length - MODELS_SHOWN)} more`);
  return `${counted(models.length, 'model')}: ${names.join(', ')}`;
}

function nameOf({ id, size }: ListedModel): string {
  // The text reaches a terminal.
  const head = id.slice(0, ID_CHARS_SHOWN).replaceAll(/\p{C}/gu, '?');
  const name = id.length > ID_CHARS_SHOWN ? `${head}…` : head;
  return size === null ? name : `${name} (${numberOf(size)} tokens)`;
}
