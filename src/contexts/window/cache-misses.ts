/**
 * Cause of a miss of the prompt cache, from two successive model calls and the cuts between them.
 * It reads no messages, which may have been archived or erased.
 */
import { CALIBRATION_ONE } from '../records/budget.ts';
import {
  isOfPrompt,
  MISS_CAUSES,
  type Miss,
  type MissCause,
  type ModelCall,
} from '../records/calls/model-calls.ts';
import { isEdit, type CutKind, type Cuts } from '../records/window-history.ts';

const NO_MISS: Miss = { cause: null, extraTokens: 0 };

/** Providers cache whole blocks, so a hit may end this far before the end of the last prompt. */
const BLOCK_TOKENS = 128;
/** Limit of cut records read per call. Any further ones count as one cut that added no tokens. */
const CUTS_MAX = 256;

export function missOf(cuts: Cuts, previous: ModelCall | undefined, call: ModelCall): Miss {
  const { inputTokens, cachedTokens } = call.usage;
  const missed = inputTokens - cachedTokens;
  if (!isOfPrompt(call.usage)) return NO_MISS;
  if (previous === undefined) return { cause: missed > 0 ? 'first' : null, extraTokens: 0 };
  if (cachedTokens >= previous.usage.inputTokens) return NO_MISS;
  const { causes, addedTokens } = changesBetween(cuts, previous, call);
  // If the prompt has only grown, the provider's own counts tell by how much.
  const newTokens =
    causes.size === 0
      ? inputTokens - previous.usage.inputTokens
      : Math.round((addedTokens * call.calibration) / CALIBRATION_ONE);
  const extraTokens = Math.max(0, missed - Math.max(0, newTokens));
  if (cachedTokens > 0 && extraTokens < BLOCK_TOKENS) return NO_MISS;
  if (call.stampMs - previous.stampMs > previous.ttlSeconds * 1000) causes.add('expired');
  // If several causes apply, the first in MISS_CAUSES is reported, because it alone would have lost
  // what the later ones lost. An expired cache, for example, misses with or without a cut.
  return { cause: MISS_CAUSES.find((cause) => causes.has(cause)) ?? 'expired', extraTokens };
}

/** Changes to the previous prompt, and the counted tokens of the messages that came after it. */
function changesBetween(
  cuts: Cuts,
  previous: ModelCall,
  call: ModelCall,
): { causes: Set<MissCause>; addedTokens: number } {
  const [from, to] = [previous.usage.version, call.usage.version];
  const causes = new Set<MissCause>(call.isTruncated && from < to ? ['cut'] : []);
  if (call.stableSinceVersion <= from) {
    return { causes, addedTokens: call.countedTokens - previous.countedTokens };
  }
  const first = cuts.first((cut) => cut.version > from);
  const end = cuts.first((cut) => cut.version > to);
  let addedTokens = 0;
  let tokens = previous.countedTokens;
  for (let number = first; number < end; number++) {
    const cut = number - first < CUTS_MAX ? cuts.at(number) : null;
    if (cut === null) return { causes: causes.add('cut'), addedTokens };
    const after = number + 1 < end ? cuts.at(number + 1)?.before : call;
    const isUnsent = isEdit(cut.kind) && cut.fromSeq > previous.lastSeq;
    const changesPrompt = after?.stableSinceVersion === cut.version && !isUnsent;
    if (changesPrompt) causes.add(causeOf(cut.kind));
    const sparesNewest = changesPrompt && cut.kind !== 'rewound';
    addedTokens += (sparesNewest ? cut.before.tokens : cut.tokensAfter) - tokens;
    addedTokens = Math.max(0, Math.min(addedTokens, cut.tokensAfter));
    // A summary of the whole log has replaced the new messages too.
    if (cut.kind === 'compact' && cut.toSeq === cut.lastSeq) addedTokens = 0;
    tokens = cut.tokensAfter;
  }
  return { causes, addedTokens: addedTokens + call.countedTokens - tokens };
}

function causeOf(kind: CutKind): MissCause {
  if (isEdit(kind)) return 'edit';
  if (kind === 'cache_expired') return 'expired';
  return kind === 'compact' ? 'compact' : 'cut';
}
