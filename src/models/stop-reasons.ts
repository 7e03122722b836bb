/**
 * The meanings of the reasons for which a model stops. Proxies pass on those of Gemini and Bedrock,
 * so one table serves all APIs. test/providers/packages holds it to the providers' packages.
 */

export type Ending =
  /** The model has said what it meant to say. Unknown reasons count as this. */
  | 'finished'
  /** The answer has reached its limit of tokens. */
  | 'cutOff'
  /** Prompt and answer have filled the model's context. */
  | 'overflow'
  /** The turn goes on if the program sends the answer back. */
  | 'paused'
  /** The server has ended the answer early. */
  | 'interrupted'
  /** Claude has declined the input. */
  | 'refused'
  /** A filter has stopped the input or the output. */
  | 'filtered'
  /** The output is invalid. The program must not use it, nor run its calls. */
  | 'discarded';

const REASONS: Readonly<Record<Exclude<Ending, 'finished'>, string>> = {
  cutOff: 'length max_tokens max_output_tokens',
  overflow: 'model_context_window_exceeded context_length_exceeded model_length',
  paused: 'pause_turn',
  interrupted: `server_timeout max_messages steered reasoning_deadline_exceeded continuation
    too_many_tool_calls error abort insufficient_system_resource`,
  refused: 'refusal',
  filtered: `content_filter content_filtered guardrail_intervened sensitive safety recitation
    language blocklist prohibited_content spii image_safety image_prohibited_content
    image_recitation model_armor escalation pup_limited_disabled`,
  discarded: `schema_enforcement_failed malformed_model_output malformed_tool_use
    malformed_function_call malformed_response unexpected_tool_call missing_thought_signature`,
};

const ENDINGS: ReadonlyMap<string, Ending> = new Map(
  Object.entries(REASONS).flatMap(([ending, reasons]) =>
    reasons.split(/\s+/).map((reason) => [reason, ending as Ending]),
  ),
);

/** Gemini writes its reasons in capitals. */
export function endingOf(reason: unknown): Ending {
  return (typeof reason === 'string' && ENDINGS.get(reason.toLowerCase())) || 'finished';
}
