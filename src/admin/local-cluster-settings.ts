/** Settings that the nodes of `fastpaca cluster start` share, from options, variables and .env. */
import { loadEnvironment, placedMessage } from '../config/environment.ts';
import { optionOf, type Settings } from '../config/setting-options.ts';
import { ConfigError, loadConfig, type Config } from '../config/config.ts';
import { checkExposure } from '../config/exposure.ts';

/** Set for each node by src/admin/local-cluster.ts. */
const PER_NODE = [
  'FASTPACA_NODE_NAME',
  'FASTPACA_ADVERTISE',
  'FASTPACA_CLUSTER_SEED',
  'FASTPACA_CLUSTER_SIZE',
];

export const USAGE = `Usage: fastpaca cluster start [options]
       fastpaca start --cluster [options]

Run a cluster on this machine until Ctrl-C. Each node is a process with its own
port, data directory and log file.

  --nodes N        number of nodes; default 3
  --zones N        spread them over this many zones
  --port PORT      port of the first node; default 4000
  --host HOST      address to listen on; default 127.0.0.1
  --data-dir DIR   keep data and logs in DIR/cluster; default data
  --fresh          delete the data of the nodes first
  --restart        start a node again if it dies

Other settings apply to all nodes; 'fastpaca start --help' lists them.
`;

/** Completes process.env, which the nodes inherit. Throws if no node could start with it. */
export function loadSharedSettings(settings: Settings, dotenv: boolean): Config {
  const own = PER_NODE.find((name) => name in settings);
  if (own !== undefined) {
    throw new Error(`${optionOf(own)} is for a single node; a local cluster sets it by itself.`);
  }
  const environment = loadEnvironment(process.env, { execArgv: [], dotenv, settings });
  if (environment.problems.length > 0) throw new Error(environment.problems.join('\n'));
  for (const warning of environment.warnings) process.stderr.write(`fastpaca: ${warning}\n`);
  for (const name of PER_NODE) process.env[name] = '';
  if (!process.env['FASTPACA_HOST']?.trim()) process.env['FASTPACA_HOST'] = '127.0.0.1';
  try {
    const config = loadConfig(process.env);
    checkExposure(config);
    if (config.tls === null) return config;
  } catch (error) {
    throw error instanceof ConfigError ? new Error(placedMessage(environment, error)) : error;
  }
  throw new Error("A local cluster has no TLS; run 'fastpaca start' for each node instead.");
}
