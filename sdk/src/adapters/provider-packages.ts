/** Facts of a model call, as the AI SDK's provider packages tell them. Mastra uses them too. */

/** Types of the parts that show that a model has begun to answer. */
export const OUTPUT = /^(text|reasoning|tool-input|tool-call|custom)/;

/** A public host tells the provider best: OpenAI's package also calls other providers. */
export function providerOf(name: string, url = ''): string {
  return /^https:\/\/[\w.-]+(?=\/|$)/.exec(url)?.[0] ?? name;
}

export function tierOf(metadata: Record<string, Record<string, unknown>> = {}): string | undefined {
  const tiers = Object.values(metadata).map((each) => each?.['serviceTier']);
  return tiers.find((tier) => typeof tier === 'string');
}
