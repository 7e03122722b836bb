/**
 * Joins the chunks of a model's stream that differ only in the text of their delta. A token has
 * some 4 bytes, and the JSON around it 200 or more.
 */

/** A longer chunk gains little. */
const CHUNK_CHARS_MAX = 4096;
const GROWING = 'content|reasoning_content|reasoning|arguments|text|thinking|partial_json';
/** A delta up to the end of its text, in any of the APIs. Within a string, quotes are escaped. */
const DELTA = new RegExp(String.raw`"delta": ?(?:\{[^}]*?"(?:${GROWING})": ?)?"((?:[^"\\]|\\.)+)`);
/** Members that differ in each chunk. A joined chunk has those of its first. */
const INCIDENTAL = /"(?:sequence_number": ?\d+|obfuscation": ?"\w*")/g;

/** The JSON of a chunk, in three parts. */
interface TextChunk {
  readonly before: string;
  readonly text: string;
  readonly after: string;
}

export function joinChunks(chunks: readonly string[]): string[] {
  const joined: string[] = [];
  let run: TextChunk | null = null;
  for (const json of chunks) {
    const next = split(json);
    if (run !== null && next !== null && continues(run, next)) {
      run = { before: run.before, text: run.text + next.text, after: run.after };
      joined[joined.length - 1] = run.before + run.text + run.after;
    } else {
      run = next;
      joined.push(json);
    }
  }
  return joined;
}

function split(json: string): TextChunk | null {
  // Each piece of audio has its own padding.
  if (json.length > CHUNK_CHARS_MAX || json.includes('audio.delta"')) return null;
  const match = DELTA.exec(json);
  if (match === null) return null;
  const [delta, text = ''] = match;
  const end = match.index + delta.length;
  return { before: json.slice(0, end - text.length), text, after: json.slice(end) };
}

function continues(run: TextChunk, next: TextChunk): boolean {
  // Some servers repeat the text in another member. Only two different texts rule that out.
  if (run.text === next.text) return false;
  return isAlike(run.before, next.before) && isAlike(run.after, next.after);
}

function isAlike(a: string, b: string): boolean {
  return a === b || a.replace(INCIDENTAL, '') === b.replace(INCIDENTAL, '');
}
