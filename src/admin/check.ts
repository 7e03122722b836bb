/** `--check`: finds the problems that would prevent a start, as many as possible at once. */
import { connectionWarnings } from '../../archiver/index.ts';
import { auditProblem, Authenticator, jwtWarnings } from '../access/index.ts';
import { storedPeers } from '../cluster/index.ts';
import { OfflineStore } from '../storage/index.ts';
import { IdentityError, TlsError, checkStoredName, nameProblem, readCertificate } from '../transport/index.ts';
import { Apps } from '../config/apps.ts';
import { ConfigError, loadConfig } from '../config/config.ts';
import { checkExposure, describeExposure } from '../config/exposure.ts';
import { embeddingName, endpointsOf, upstreamName } from '../config/upstream-settings.ts';
import { readPricesFile } from '../config/prices-file.ts';
import type { Config } from '../config/config.ts';
import { messageOf } from '../base/errors.ts';
import { placedMessage, type Environment } from '../config/environment.ts';

interface Findings {
  /** They prevent a start, or joining the cluster. */
  readonly problems: readonly string[];
  readonly notes: readonly string[];
}

/** Never throws. */
export async function checkStart(environment: Environment): Promise<Findings> {
  const { config, problems } = checkVariables(environment);
  const notes = [...environment.files.map((file) => `read ${file}`), ...environment.warnings];
  if (config === null) return { problems, notes };
  notes.push(...config.traces.warnings, ...jwtWarnings(config.jwt));
  await checkTls(config, problems, notes);
  await checkKeys(config, problems);
  await Apps.open(config).catch((error: unknown) => problems.push(messageOf(error)));
  await readPricesFile(config.pricesFile).catch((error: unknown) => problems.push(messageOf(error)));
  const peers = await checkDirectory(config, problems, notes);
  try {
    checkExposure(config, peers);
    notes.push(`access: ${describeExposure(config)}`);
  } catch (error) {
    problems.push(messageOf(error));
  }
  checkAudit(config, problems, notes);
  for (const { type, message } of config.archiver === null ? [] : connectionWarnings(config.archiver)) {
    (type === 'archive_unusable' ? problems : notes).push(message);
  }
  for (const endpoint of endpointsOf(config.upstream)) notes.push(`the upstream is ${upstreamName(endpoint)}; it was not called`);
  if (config.embedding !== null) notes.push(`the embedding model is ${embeddingName(config.embedding)}; it was not called`);
  if (config.clusterSeeds.length > 0 && config.clusterSecrets.length === 0) notes.push('FASTPACA_CLUSTER_SECRET is not set: the nodes at the seeds found the cluster, and none can join later');
  return { problems, notes };
}

/** Finds all invalid variables: removes each from the environment and validates the rest again. */
function checkVariables(environment: Environment): { config: Config | null; problems: string[] } {
  const problems = [...environment.problems];
  const rest: Record<string, string | undefined> = { ...environment.variables };
  const removed = new Set<string>();
  for (;;) {
    try {
      const config = loadConfig(rest);
      return { config: problems.length === 0 ? config : null, problems };
    } catch (error) {
      if (!(error instanceof ConfigError)) throw error;
      // A removed variable may now be missing. JWTs need either a key set or a secret.
      const isRemoved = removed.has(error.variable) || (error.variable === 'FASTPACA_JWT_JWKS' && removed.has('FASTPACA_JWT_SECRET'));
      if (!isRemoved) problems.push(placedMessage(environment, error));
      const culprit = error.requiredBy ?? error.variable;
      if (rest[culprit] === undefined) return { config: null, problems };
      removed.add(culprit);
      delete rest[culprit];
    }
  }
}

async function checkKeys(config: Config, problems: string[]): Promise<void> {
  const logger = { info: () => undefined, error: () => undefined };
  await Authenticator.open({ config, logger, clusterKeys: () => [] }).then((opened) => opened.close(), (error: unknown) => problems.push(messageOf(error)));
}

function checkAudit({ audit, auditReads, dataDir }: Config, problems: string[], notes: string[]): void {
  const problem = auditProblem(audit, dataDir);
  if (problem !== null) problems.push(problem);
  if (audit === 'off' && auditReads === 'all') notes.push('FASTPACA_AUDIT_READS has no effect: FASTPACA_AUDIT is off');
}

async function checkTls({ tls, advertise, clusterSeeds }: Config, problems: string[], notes: string[]): Promise<void> {
  if (tls === null) return;
  try {
    const certificate = await readCertificate(tls);
    notes.push(`the certificate of FASTPACA_TLS_CERT is for ${certificate.subjectAltName ?? 'no name'} and ends at ${certificate.validToDate.toISOString()}`);
    const problem = advertise === null || clusterSeeds.length === 0 ? null : nameProblem(certificate, advertise);
    if (problem !== null) problems.push(`FASTPACA_ADVERTISE: ${problem}`);
  } catch (error) {
    if (!(error instanceof TlsError)) throw error;
    problems.push(error.message);
  }
}

/** Resolves to the addresses of the other members, as far as they can be read. */
async function checkDirectory({ dataDir, nodeName }: Pick<Config, 'dataDir' | 'nodeName'>, problems: string[], notes: string[]): Promise<readonly string[]> {
  try {
    const found = await OfflineStore.open(dataDir);
    if (found === 'in_use') notes.push(`${dataDir} is in use by a running node and was not checked`);
    if (found === 'new') notes.push(`${dataDir} is new: the node will start empty`);
    if (typeof found === 'string') return [];
    await found.close();
    checkStoredName(found, nodeName);
    return storedPeers(found);
  } catch (error) {
    if (error instanceof IdentityError) problems.push(error.message);
    else problems.push(`FASTPACA_RAFT_DATA_DIR: ${messageOf(error)}`);
    return [];
  }
}
