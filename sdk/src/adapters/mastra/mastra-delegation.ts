/** Evidence that a thread is a sub-agent's. Mastra tells a store nothing when it creates one. */
import type { MastraDBMessage } from '@mastra/core/memory';

/** Mastra gives a model each sub-agent as a tool. */
const TOOL_PREFIX = 'agent-';
const OFFERED_MAX = 1000;

interface Caller {
  /** Without the sub-agents that a function chooses for each request. */
  __getStaticAgents?(): Record<string, object> | undefined;
}

/** The names under which agents call their sub-agents, at any depth. */
export function subAgentNames(agents: Record<string, object> = {}): Set<string> {
  const names = new Set<string>();
  // A set visits what is added to it meanwhile, and each agent once.
  const callers = new Set<Caller>(Object.values(agents));
  for (const caller of callers) {
    for (const [name, agent] of Object.entries(caller.__getStaticAgents?.() ?? {})) {
      names.add(name);
      callers.add(agent);
    }
  }
  return names;
}

/**
 * The names that models were offered last, also of sub-agents that no instance of Mastra lists.
 * Those that a model calls are no evidence: it can invent them.
 */
export class OfferedSubAgents {
  readonly names = new Set<string>();

  note(toolName: string): void {
    if (!toolName.startsWith(TOOL_PREFIX)) return;
    const name = toolName.slice(TOOL_PREFIX.length);
    this.names.delete(name);
    this.names.add(name);
    const [oldest = ''] = this.names;
    if (this.names.size > OFFERED_MAX) this.names.delete(oldest);
  }
}

/** Ids of the threads that the results of sub-agents name. */
export function delegatedThreads({ content }: MastraDBMessage): string[] {
  return (content.parts ?? []).flatMap((part) => {
    if (part.type !== 'tool-invocation') return [];
    const { result } = part.toolInvocation as { result?: { subAgentThreadId?: unknown } | null };
    return typeof result?.subAgentThreadId === 'string' ? [result.subAgentThreadId] : [];
  });
}
