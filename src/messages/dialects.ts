/**
 * Table of model families, and what their servers and chat templates demand beyond a format.
 * src/providers/dialect-turns.ts applies the traits.
 */

interface Traits {
  /**
   * A chat template reads the request: one system message, then user and assistant in turn, each
   * with one text. Reasoning is plain text, and returns whatever has changed before it.
   */
  readonly hasTemplate?: true;
  /** `required`: with every call. `own`: Chat Completions takes it only in the layout it came in. */
  readonly reasoning?: 'required' | 'own';
  /** Of calls. `nine`: letters and digits. `numbered`: `functions.NAME:0`. `kept`: as stored. */
  readonly ids?: 'nine' | 'numbered' | 'kept';
  /** The user must not speak directly after a result. */
  readonly answersResults?: true;
  readonly hasOneCall?: true;
  /** Two messages of the user in a row are refused. */
  readonly alternates?: true;
}

interface Family extends Traits {
  /** Finds the family in the name of a model. */
  readonly models?: RegExp;
  /** Finds the members that take no images. */
  readonly textOnly?: RegExp;
}

/** The first row that matches counts: derived models have the names of two families. */
const FAMILIES = {
  none: { models: /(^|[/:.])(gpt-(?!oss)|chatgpt|o\d\b|claude)/ },
  // ai.google.dev, "Thought signatures". LiteLLM keeps the signature in the id.
  gemini: { models: /gemini/, ids: 'kept' },
  // api-docs.deepseek.com, "Thinking Mode".
  deepseek: {
    models: /deepseek/,
    textOnly: /^/,
    hasTemplate: true,
    reasoning: 'required',
  },
  // "Tool Calling" in the repository MoonshotAI/Kimi-K2.
  kimi: {
    models: /kimi|moonshot/,
    textOnly: /k2(?![.p]\d)/,
    hasTemplate: true,
    reasoning: 'required',
    ids: 'numbered',
  },
  // The template of openai/gpt-oss-20b shows only the first call.
  'gpt-oss': { models: /gpt-?oss/, textOnly: /^/, hasTemplate: true, hasOneCall: true },
  // The template of Qwen/Qwen3.5-4B: "System message must be at the beginning".
  qwen: {
    models: /qwen|qwq/,
    textOnly: /qwq|qwen-?(2|3(?![.p]\d))/,
    hasTemplate: true,
  },
  // The validator of the package mistral-common.
  mistral: {
    models: /(mis|mix|minis|magis|devs|codes|pix|vox)tral/,
    textOnly: /mixtral|codestral|nemo|\b7b/,
    hasTemplate: true,
    reasoning: 'own',
    ids: 'nine',
    alternates: true,
    answersResults: true,
  },
  // The template of google/gemma-2-2b-it: "Conversation roles must alternate".
  gemma: {
    models: /gemma/,
    textOnly: /gemma-?2(?!\d)/,
    hasTemplate: true,
    alternates: true,
    answersResults: true,
  },
  // The template of meta-llama/Llama-3.1-8B-Instruct: "only supports single tool-calls at once".
  // Bedrock refuses a result and text in one turn.
  llama: {
    models: /(?<!o)llama(?![._-]?cpp)/,
    textOnly: /llama-?(2|3(?![.-]2\b)|3.2.[13]b)/,
    hasTemplate: true,
    answersResults: true,
    hasOneCall: true,
  },
  // Their templates drop or refuse a later system message.
  open: { models: /glm|minimax|granite|smollm|\bphi-?\d|nemotron|olmo|hermes/, hasTemplate: true },
  strict: { textOnly: /^/, hasTemplate: true, ids: 'nine', answersResults: true, hasOneCall: true },
} satisfies Record<string, Family>;

/** Models of any family that take more than text. */
const MULTIMODAL = /llava|vl(?!lm)|vision|ocr|audio|omni|pali/;

export type DialectName = keyof typeof FAMILIES;
export const DIALECTS = Object.keys(FAMILIES) as DialectName[];

export interface Dialect extends Traits {
  readonly name: DialectName;
  readonly isTextOnly: boolean;
  /** Of a read with `ui_steps`: steps of the AI SDK's UI messages are not translated. */
  readonly keepsUiSteps?: true;
  /** Of the gateway's reads: messages that were spelt for the format are not translated. */
  readonly keepsSpelling?: true;
}

export const NO_DIALECT: Dialect = { name: 'none', isTextOnly: false };

/** The dialect that is named, or else that of the model. */
export function dialectOf(model: string, named = ''): Dialect {
  const lower = model.toLowerCase();
  const familyOf = (name: DialectName): Family => FAMILIES[name];
  const name =
    DIALECTS.find((known) => known === named) ??
    DIALECTS.find((known) => familyOf(known).models?.test(lower)) ??
    'none';
  const { models, textOnly, ...traits } = familyOf(name);
  // Of a model outside the family nothing is known.
  const isKnown = models === undefined || (models.test(lower) && !MULTIMODAL.test(lower));
  const isTextOnly = isKnown && textOnly?.test(lower) === true;
  return { name, isTextOnly, ...traits };
}
