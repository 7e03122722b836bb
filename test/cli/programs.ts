/**
 * Builds the binary and the package, and runs end-to-end tests against each.
 *
 *   npx node test/cli/programs.ts [binary] [package] [package@NODE_VERSION] [FILE.ts ...]
 */
import { spawnSync } from 'node:child_process';
import { delimiter, dirname, join } from 'node:path';
import { ROOT } from '../support/programs.ts';
import { installBinary, installNode, installPackage } from './built.ts';

const FILES = [
  'test/admin/{check,open-warning,start}.long.ts',
  'test/{config,http,install,service}/*.long.ts',
  'test/{ingest/large-texts-node,jobs/erasure-files,streams/refusals}.long.ts',
  'test/{archiver/cluster,admin/backup,transport/tls,telemetry/traces}.long.ts',
  'test/cli/{cli,import}.long.ts',
  'test/console/frame.long.ts',
];
const OPTIONS = ['--test', '--test-timeout=600000', '--test-reporter=./test/support/reporter.ts'];

const { files = FILES, forms = ['binary', 'package'] } = Object.groupBy(
  process.argv.slice(2),
  (arg) => (arg.endsWith('.ts') ? 'files' : 'forms'),
);
const unknown = forms.find((form) => !/^(binary|package(@[\d.]+)?)$/.test(form));
if (unknown !== undefined) {
  console.error(`${unknown} is unknown; allowed: binary, package, package@NODE_VERSION, FILE.ts`);
  process.exit(2);
}

for (const form of forms) {
  console.log(`\n${form}`);
  const [name, version] = form.split('@');
  const node = version === undefined ? process.execPath : installNode(version);
  const program =
    name === 'binary' ? installBinary() : join(installPackage(), 'node_modules/.bin/fastpaca');
  const env = {
    ...process.env,
    PATH: `${dirname(node)}${delimiter}${process.env['PATH']}`,
    TEST_PROGRAM: program,
    TEST_PROGRAM_NODE: version,
  };
  const args = [...OPTIONS, '--test-concurrency=2', ...files];
  const { status } = spawnSync(process.execPath, args, { cwd: ROOT, env, stdio: 'inherit' });
  if (status !== 0) process.exitCode = 1;
}
