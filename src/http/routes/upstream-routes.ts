/** The operator's check of the upstream. The calls that reach a model are in gateway-routes.ts. */
import { ApiError } from '../../base/errors.ts';
import { closed } from '../../base/validation.ts';
import { operation, type Api, type ApiRouteDeps } from '../operation.ts';
import { count, listOf, text } from './schemas.ts';

const MODEL = closed({
  id: text,
  size: { ...count, type: ['integer', 'null'], description: 'In tokens. Null if not listed.' },
});
const FINDINGS = {
  ok: { type: 'boolean', description: 'False if calls of a model would fail too.' },
  summary: { ...text, description: 'One line for a person, without credentials.' },
  models: listOf(MODEL),
} as const;
const ANTHROPIC = {
  ...closed(FINDINGS),
  description: 'The same of FASTPACA_ANTHROPIC_URL, if the node has both upstreams.',
} as const;
const OF_APPS = {
  apps: {
    ...listOf(closed({ names: listOf(text), ...FINDINGS })),
    description: 'The upstreams in FASTPACA_APPS_FILE, each with its applications.',
  },
  apps_problem: {
    ...text,
    description: 'Why that file is refused. The former settings stay in force.',
  },
} as const;
const REPORT = closed({ ...FINDINGS, anthropic: ANTHROPIC, ...OF_APPS }, [
  'ok',
  'summary',
  'models',
]);

export function mountUpstreamRoutes(api: Api, { checkUpstream, sender, apps }: ApiRouteDeps): void {
  const getUpstream = operation({
    call: { name: 'getUpstream', on: 'cluster', rights: ['admin'] },
    tag: 'cluster',
    summary: "Whether this node's upstream answers, and which models it lists",
    success: { 200: REPORT },
    errors: ['not_found'],
  });
  api.get('/cluster/upstream', { schema: getUpstream }, async (_request, reply) => {
    const stale = apps.problem !== null && { apps_problem: apps.problem };
    if (checkUpstream)
      return sender.sendValue(reply, 200, { ...(await checkUpstream()), ...stale });
    throw new ApiError(
      'not_found',
      'This node has no upstream. Set FASTPACA_UPSTREAM_URL or FASTPACA_ANTHROPIC_URL.',
    );
  });
}
