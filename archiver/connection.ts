/**
 * Connections to Postgres and their pools. Adds to the driver what libpq does on connecting: a
 * second try with the other transport, and channel binding that can be required. Both use private
 * members of pg, so package.json allows only the minor version that the tests have run with.
 */
import { EventEmitter } from 'node:events';
import pg from 'pg';
import {
  parseDatabase,
  TIMEOUT_MS_MAX,
  type DatabaseConfig,
  type DatabaseSettings,
} from './database-url.ts';
import { ArchiveSetupError, errorText } from './postgres.ts';
import { PostgresTls, type Transport } from './tls.ts';

/** For all tries of one connection. */
const CONNECT_MS = 5000;
/** The driver gives up a silent server this long after the server itself should have cancelled the statement. */
const SILENCE_MS = 5000;
const IDLE_MS = 30_000;

/** Messages of the driver and of PgBouncer; they have no code of their own. */
const NO_TLS = /^The server does not support SSL/;
const NO_TIMEOUT = /unsupported startup parameter: statement_timeout/;
const NO_OPTIONS = /unsupported (options )?startup parameter(: options| in options|: only)/;
const UNKNOWN_AUTHORITY =
  /self.signed certificate|unable to (verify the first|get (local )?issuer) certificate/;

interface Purpose {
  readonly role: 'writer' | 'reader' | 'search';
  /** The URL's statement_timeout overrides it. */
  readonly statementMs: number;
}

/** Opens the connections of one purpose. */
export class Connector {
  readonly settings: DatabaseSettings;
  private readonly tls: PostgresTls;
  private readonly purpose: Purpose;

  constructor(config: DatabaseConfig, purpose: Purpose) {
    this.settings = parseDatabase(config);
    this.tls = new PostgresTls(this.settings);
    this.purpose = purpose;
  }

  /** Throws ArchiveSetupError when an operator must act. `cancel` ends only the connecting. */
  async connect(cancel?: AbortSignal): Promise<pg.Client> {
    const deadline = AbortSignal.timeout(CONNECT_MS);
    const signal = cancel === undefined ? deadline : AbortSignal.any([deadline, cancel]);
    const errors: unknown[] = [];
    for (const transport of this.tls.transports) {
      try {
        return await this.connectOver(transport, signal);
      } catch (error) {
        if (deadline.aborted)
          throw new Error(`no connection within ${CONNECT_MS} ms`, { cause: error });
        errors.push(error);
        if (!dependsOnTransport(error)) break;
      }
    }
    throw explain(
      errors.length > 1 ? errors.filter((error) => !NO_TLS.test(errorText(error))) : errors,
    );
  }

  pool(max: number): pg.Pool {
    // The pool uses only the members that PooledClient has.
    const Client = PooledClient.bind(null, this) as unknown as typeof pg.Client;
    const pool = new pg.Pool({
      Client,
      max,
      connectionTimeoutMillis: CONNECT_MS,
      idleTimeoutMillis: IDLE_MS,
    });
    // The pool replaces idle connections that break.
    pool.on('error', () => undefined);
    return pool;
  }

  private async connectOver(transport: Transport, signal: AbortSignal): Promise<pg.Client> {
    const {
      driverUrl,
      options,
      negotiation,
      channelBinding,
      statementMs = this.purpose.statementMs,
    } = this.settings;
    const isTls = transport === 'tls';
    const config = {
      connectionString: driverUrl,
      application_name: `fastpaca-archive-${this.purpose.role}`,
      options,
      ssl: isTls && this.tls.options(),
      sslnegotiation: isTls ? negotiation : 'postgres',
      enableChannelBinding: isTls && channelBinding !== 'disable',
      query_timeout: statementMs === 0 ? 0 : Math.min(statementMs + SILENCE_MS, TIMEOUT_MS_MAX),
      keepAlive: true,
    };
    try {
      // In the URL, because the driver does not send the number 0.
      return await this.open(
        { ...config, connectionString: `${driverUrl}&statement_timeout=${statementMs}` },
        signal,
      );
    } catch (error) {
      if (!NO_TIMEOUT.test(errorText(error))) throw error;
      // No SET instead: in a pooler it would stay on a connection that others use.
      return await this.open(config, signal);
    }
  }

  private async open(config: pg.ClientConfig, signal: AbortSignal): Promise<pg.Client> {
    signal.throwIfAborted();
    const client = new pg.Client(config);
    // Without a listener a connection that breaks ends the process.
    client.on('error', () => undefined);
    if (this.settings.channelBinding === 'require') requireChannelBinding(client);
    const close = (): void => void client.connection.stream.destroy();
    signal.addEventListener('abort', close);
    try {
      await client.connect();
      return client;
    } catch (error) {
      close();
      throw error;
    } finally {
      signal.removeEventListener('abort', close);
    }
  }
}

/** Call it before `connect`: these listeners must run before those that send the password. */
function requireChannelBinding({ connection, ssl }: pg.Client): void {
  let isBound = false;
  const refuse = (): void => {
    connection.stream.destroy();
    connection.emit(
      'error',
      new ArchiveSetupError(
        'channel_binding=require, but the server does not offer it; it needs TLS and scram-sha-256, also in a pooler',
      ),
    );
  };
  connection.on('authenticationCleartextPassword', refuse);
  connection.on('authenticationMD5Password', refuse);
  connection.on('authenticationSASL', ({ mechanisms }: { mechanisms: readonly string[] }) => {
    if (!ssl || !mechanisms.includes('SCRAM-SHA-256-PLUS')) refuse();
  });
  // The driver fails the connection if the signature in this message is wrong.
  connection.on('authenticationSASLFinal', () => (isBound = true));
  connection.once('readyForQuery', () => {
    if (!isBound) refuse();
  });
}

/** Whether the handshake or the login failed. Postgres refuses a login with class 28, PgBouncer with 08P01. */
function dependsOnTransport(error: unknown): boolean {
  if (error instanceof pg.DatabaseError) return /^(28|08P01)/.test(error.code ?? '');
  // AggregateError: none of the host's addresses can be reached.
  if (error instanceof ArchiveSetupError || error instanceof AggregateError) return false;
  return !(
    error instanceof Error &&
    'syscall' in error &&
    ['connect', 'getaddrinfo'].includes(String(error.syscall))
  );
}

/** One error for all tries, with the remedy if it is known. */
function explain(errors: readonly unknown[]): unknown {
  const text = [...new Set(errors.map(errorText))].join('; then ');
  if (NO_OPTIONS.test(text)) {
    return new ArchiveSetupError(
      `${text}; remove options from the URL and set them with ALTER ROLE … SET`,
    );
  }
  const authority = UNKNOWN_AUTHORITY.exec(text);
  if (authority !== null) {
    return new ArchiveSetupError(
      `${authority[0]}; set sslrootcert or PGSSLROOTCERT to the CA file of this Postgres`,
    );
  }
  return errors.length === 1 ? errors[0] : new Error(text);
}

/** Client of a pool. A pg.Client can connect only once, so this one stands for the try that succeeds. */
class PooledClient extends EventEmitter {
  /** The pool discards a client without this. It also discards one after any error. */
  readonly _queryable = true;
  private readonly connector: Connector;
  private readonly ending = new AbortController();
  private client: pg.Client | null = null;

  constructor(connector: Connector) {
    super();
    this.connector = connector;
  }

  connect(done: (error?: unknown) => void): void {
    this.connector.connect(this.ending.signal).then((client) => {
      this.client = client;
      client.on('error', (error) => this.emit('error', error));
      return done();
    }, done);
  }

  isConnected(): boolean {
    return this.client !== null;
  }

  query(
    text: string,
    values: unknown[],
    done: (error: Error, result: pg.QueryResult) => void,
  ): void {
    if (this.client === null) throw new Error('the pool used a client that is not connected');
    this.client.query(text, values, done);
  }

  end(done: () => void = () => undefined): void {
    this.ending.abort();
    if (this.client === null) done();
    else this.client.end(done);
  }
}
