/**
 * Chooses the upstream that writes a summary. A conversation must not reach a provider that does
 * not have its model, so a node with two upstreams does not find out by trying.
 */
import { UpstreamError, type Upstream } from '../upstream.ts';

/** Anthropic's list lacks aliases such as claude-haiku-4-5. */
const CLAUDE = /^claude/i;

/**
 * Takes none, one, or OpenAI's and then Anthropic's. `model` '': the context has none. Throws if no
 * upstream is known to have the model.
 */
export async function upstreamFor(
  model: string,
  [openai, anthropic]: readonly Upstream[],
  summaryModel: string | null,
): Promise<Upstream | undefined> {
  if (openai === undefined || anthropic === undefined || model === '') return openai;
  const isClaude = CLAUDE.test(model);
  const failures: unknown[] = [];
  for (const upstream of isClaude ? [anthropic, openai] : [openai, anthropic]) {
    try {
      if ((await idsAt(upstream)).includes(model)) return upstream;
    } catch (error) {
      failures.push(error);
    }
  }
  if (failures.length > 0) throw failures[0];
  if (isClaude) return anthropic;
  // Lists lack some names that work, such as those of Azure's deployments.
  if (model === summaryModel) return openai;
  throw new Error(`no upstream lists the model ${model}: set FASTPACA_SUMMARY_MODEL`);
}

function idsAt(upstream: Upstream): Promise<readonly string[]> {
  return upstream.sizes.list.ids().catch((error) => {
    if (hasNoList(upstream, error)) return [];
    throw error;
  });
}

/** A server may have no list, or give it only to callers with a key of their own. */
function hasNoList({ hasKey }: Upstream, error: unknown): boolean {
  if (!(error instanceof UpstreamError)) return false;
  return [404, 405].includes(error.status) || (!hasKey && [401, 403].includes(error.status));
}
