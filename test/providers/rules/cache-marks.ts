/** Rules of the marks for prompt caches. The shapes of each format say which blocks take one. */
import { assertShape, check, fields, isFields, isList, isSet, matching, shape } from './json.ts';
import type { Fields, Request, Value } from './json.ts';

// CacheControlEphemeral.
const CONTROL = shape('type ttl?');

/** Messages and blocks in the order of the prompt, each behind those that it contains. */
function flattened(content: Value): Fields[] {
  if (!isList(content)) return [];
  return content.filter(isFields).flatMap((block) => [...flattened(block['content']), block]);
}

export function assertCacheControls({ system, messages }: Request): void {
  const blocks = [...flattened(system), ...flattened(messages)];
  const marked = blocks.filter((block) => isSet(block['cache_control']));
  // Reported: "A maximum of 4 blocks with cache_control may be provided".
  check(marked.length <= 4, 'at most 4 blocks are marked', marked.length);
  let previous = '1h';
  for (const block of marked) {
    const control = fields(block['cache_control'], 'cache_control');
    assertShape(control, CONTROL);
    matching(control['type'], /^ephemeral$/, 'the type of a mark');
    const ttl = matching(control['ttl'] ?? '5m', /^(5m|1h)$/, 'ttl');
    // Reported.
    check(ttl === '5m' || previous === '1h', 'longer lifetimes come first', block);
    previous = ttl;
    // Reported: such blocks are not rendered in Claude's context.
    const { caller } = blocks.find(({ id }) => isSet(id) && id === block['tool_use_id']) ?? block;
    check(!isFields(caller) || !isSet(caller['tool_id']), 'programmatic calls are unmarked', block);
  }
}

export function assertBreakpoints(messages: readonly Fields[]): void {
  const marks = flattened(messages)
    .map((part) => part['prompt_cache_breakpoint'])
    .filter(isSet);
  // Precaution. PromptCacheOptions.mode: only three are written beside the implicit one.
  check(marks.length <= 3, 'at most 3 breakpoints are explicit', marks.length);
  // PromptCacheBreakpoint.
  for (const mark of marks) matching(fields(mark, 'a breakpoint')['mode'], /^explicit$/, 'mode');
}
