/** Names of the members of a usage object that can change its price. Prices and imports share them. */

/** Members that choose a price list. */
export const MODES = ['service_tier', 'traffic_type', 'speed', 'inference_geo'];
/** xAI's counts of tools, and Mistral's of audio. */
export const PAID_COUNTS = [
  'num_sources_used',
  'num_server_side_tools_used',
  'prompt_audio_seconds',
];
export const TOKEN_COUNT = /^_?(.+)_(?:tokens|token_count)$/;
export const TOOL_COUNT = /_requests$/;

export function snakeCase(name: string): string {
  return name.replace(/(?<=[a-z\d])(?=[A-Z])/g, '_').toLowerCase();
}
