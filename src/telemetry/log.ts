/**
 * The node's log: JSON lines on standard output. Every line has `type` (a fixed word for the event) and `node`, and where they
 * apply `context_id`, `seq`, `group` and `peer`. Message content is never logged.
 *
 * Repeated lines are summarised every 10 s, with their number in `repeated` and the fields of the last. A line repeats the
 * previous one of its type and peer if level, message and error are equal. So messages must be constant: facts are fields.
 */
import { pino } from 'pino';
import type { DestinationStream, Logger as PinoLogger } from 'pino';
import type { Config } from '../config/config.ts';

export type LogFields = Readonly<{ type: string } & Record<string, unknown>>;

/** An operator needs the id of each context with one of these events. */
const LOSSES: ReadonlySet<string> = new Set(['context_lost', 'context_salvaged']);
const REPEAT_MS = 10_000;
/** Types and peers whose last line is remembered; lines of others are always written. */
const RECENT_MAX = 1000;

type Level = 'info' | 'warn' | 'error';

interface Line {
  readonly level: Level;
  readonly fields: LogFields;
  readonly message: string;
}

/** `err` in the fields is an Error, logged with its stack. */
export interface Logger {
  debug(fields: LogFields, message: string): void;
  info(fields: LogFields, message: string): void;
  warn(fields: LogFields, message: string): void;
  error(fields: LogFields, message: string): void;
}

export interface NodeLogger extends Logger {
  /** Sets `node` of the following lines. */
  setNode(name: string): void;
}

/** A URL for the log, without the value of any parameter that could be `access_token`. */
export function loggedUrl(url = ''): string {
  return url.replace(/([?&][^=&]*(?:token|%)[^=&]*=)[^&]*/gi, '$1…');
}

/** `destination` replaces standard output. */
export function createLogger(options: { level: Config['logLevel']; node: string | null }, destination?: DestinationStream): NodeLogger {
  let node: { node?: string } = options.node === null ? {} : { node: options.node };
  const settings = {
    level: options.level,
    base: {},
    // A fresh object for each line: pino merges the line's fields into it.
    mixin: () => ({ ...node }),
    timestamp: (): string => `,"time":"${new Date().toISOString()}"`,
    formatters: { level: (label: string) => ({ level: label }) },
    messageKey: 'message',
  };
  const logger: PinoLogger = destination === undefined ? pino(settings) : pino(settings, destination);
  /** The last line of each type and peer. */
  const recent = new Map<string, Line & { readonly repeated: number }>();
  let timer: NodeJS.Timeout | null = null;
  const writeRepeated = ({ level, fields, message, repeated }: Line & { readonly repeated: number }): void => {
    if (repeated > 0) logger[level]({ ...fields, repeated }, message);
  };
  const summarise = (): void => {
    for (const [subject, line] of recent) {
      writeRepeated(line);
      if (line.repeated > 0) recent.set(subject, { ...line, repeated: 0 });
      else recent.delete(subject);
    }
    if (recent.size > 0 || timer === null) return;
    clearInterval(timer);
    timer = null;
  };
  const write = (line: Line): void => {
    const { level, fields, message } = line;
    if (!logger.isLevelEnabled(level)) return;
    const subject = JSON.stringify([fields.type, fields['peer'], LOSSES.has(fields.type) && fields['context_id']]);
    const last = recent.get(subject);
    if (last !== undefined && isSame(last, line)) {
      recent.set(subject, { ...line, repeated: last.repeated + 1 });
      return;
    }
    // Before the new line, so that the last line shows the current state.
    if (last !== undefined) writeRepeated(last);
    logger[level](fields, message);
    if (last === undefined && recent.size >= RECENT_MAX) return;
    recent.set(subject, { ...line, repeated: 0 });
    timer ??= setInterval(summarise, REPEAT_MS).unref();
  };
  return {
    debug: (fields, message) => logger.debug(fields, message),
    info: (fields, message) => write({ level: 'info', fields, message }),
    warn: (fields, message) => write({ level: 'warn', fields, message }),
    error: (fields, message) => write({ level: 'error', fields, message }),
    setNode(name) {
      node = { node: name };
    },
  };
}

function isSame(a: Line, b: Line): boolean {
  return a.level === b.level && a.message === b.message && String(a.fields['err']) === String(b.fields['err']);
}
