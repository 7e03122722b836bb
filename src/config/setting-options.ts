/** Settings as options of the command line: FASTPACA_LOG_LEVEL is --log-level. */
import { VARIABLES, type Variable } from './config.ts';
import { UPSTREAM_SETTINGS } from './upstream-settings.ts';

/** Values by the names of their variables. */
export type Settings = Readonly<Record<string, string>>;

const COMMON = ['PORT', 'FASTPACA_HOST', 'FASTPACA_RAFT_DATA_DIR', 'FASTPACA_API_KEY'];
const ALL = Object.entries<Variable>(VARIABLES);

export function optionOf(variable: string): string {
  const name = variable.replace(/^FASTPACA_(RAFT_)?/, '');
  return `--${name.toLowerCase().replaceAll('_', '-')}`;
}

/** Separates settings from other arguments. Throws if a setting lacks its value. */
export function takeSettings(args: readonly string[]): {
  settings: Settings;
  others: string[];
  warnings: string[];
} {
  const warnings: string[] = [];
  const settings: Record<string, string> = {};
  const others: string[] = [];
  const rest = [...args];
  for (let arg = rest.shift(); arg !== undefined; arg = rest.shift()) {
    const [option, attached] = arg.split(/=(.*)/s);
    const isShort = Object.values(UPSTREAM_SETTINGS).some((names) => names.option === option);
    const whole = isShort ? `${option}-url` : option;
    const [name, variable] = ALL.find(([known]) => optionOf(known) === whole) ?? [];
    if (name === undefined || variable === undefined) {
      others.push(arg);
      continue;
    }
    const given = attached ?? (/^-\D/.test(rest[0] ?? '') ? undefined : rest.shift());
    const value = given ?? (isSwitch(variable) ? 'true' : '');
    // An empty variable means its default, which would hide the mistake in --host "$UNSET".
    if (value.trim() === '') throw new Error(`${option} needs a value`);
    if ((settings[name] ?? value) !== value) warnings.push(`${option} ${repetitionOf(name)}`);
    settings[name] = value;
  }
  return { settings, others, warnings };
}

function repetitionOf(variable: string): string {
  const fact = 'is given more than once, and only the last one counts';
  if (!Object.values(UPSTREAM_SETTINGS).some(({ url }) => url === variable)) return fact;
  return `${fact}. For several model servers, give each application its own in FASTPACA_APPS_FILE (--apps-file)`;
}

/** Part of the help, with the common settings first. */
export function describeSettings(): string {
  const common = ALL.filter(([name]) => COMMON.includes(name));
  const entries = [...new Set([...common, ...ALL])].map(([name, variable]) => {
    const { meaning, defaultText } = variable;
    const usage = `${optionOf(name)} ${isSwitch(variable) ? '[true|false]' : 'VALUE'}`;
    const text = defaultText === '' ? meaning : `${meaning} Default: ${defaultText}.`;
    return `  ${usage.padEnd(38)}${name}\n${text.replace(/(.{1,74})(?: |$)/g, '      $1\n')}`;
  });
  return `Settings. An option wins over its variable, and a variable over .env. Prefer
variables for secrets: other users of the machine can see options.

${entries.join('')}`;
}

function isSwitch({ defaultText }: Variable): boolean {
  return defaultText === 'true' || defaultText === 'false';
}
