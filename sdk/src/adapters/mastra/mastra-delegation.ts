/** Evidence that a thread is a sub-agent's. Mastra tells a store nothing when it creates one. */
import type { MastraDBMessage } from '@mastra/core/memory';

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

/** Ids of the threads that the results of sub-agents name. */
export function delegatedThreads({ content }: MastraDBMessage): string[] {
  return (content.parts ?? []).flatMap((part) => {
    if (part.type !== 'tool-invocation') return [];
    const { result } = part.toolInvocation as { result?: { subAgentThreadId?: unknown } | null };
    return typeof result?.subAgentThreadId === 'string' ? [result.subAgentThreadId] : [];
  });
}
