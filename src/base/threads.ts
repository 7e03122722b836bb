/**
 * Requests to a worker thread, which answers them in order. The first request starts the thread. A crash rejects all pending
 * requests, and the next request starts a new thread.
 */
import { setPriority } from 'node:os';
import { parentPort, Worker, type Transferable } from 'node:worker_threads';
import { ApiError, messageOf } from './errors.ts';

/** `refusal` is the body of an ApiError, because errors lose their class between threads. */
type Answer = { readonly value: unknown } | { readonly refusal: unknown } | { readonly failure: string };

interface Pending {
  readonly resolve: (value: unknown) => void;
  readonly reject: (error: Error) => void;
}

const THREAD_NICENESS = 10;

export class ServiceThread<Request, Value> {
  private readonly program: URL;
  private readonly name: string;
  private pending: Pending[] = [];
  private worker: Worker | null = null;
  private closed: ApiError | null = null;

  constructor(program: URL, name: string) {
    this.program = program;
    this.name = name;
  }

  /** Rejects with the ApiError that the worker threw, the reason given to `close`, or an Error if the thread crashed. */
  ask(request: Request, transfer: readonly Transferable[] = []): Promise<Value> {
    if (this.closed !== null) return Promise.reject(this.closed);
    const worker = (this.worker ??= this.start());
    return new Promise((resolve, reject) => {
      worker.postMessage(request, transfer);
      this.pending.push({ resolve: (value) => resolve(value as Value), reject });
      // The worker keeps the process alive only while a request is pending.
      worker.ref();
    });
  }

  /** Stops the thread and rejects pending and later requests with `reason`. */
  async close(reason: ApiError): Promise<void> {
    this.closed = reason;
    const { worker } = this;
    this.fail(reason);
    await worker?.terminate();
  }

  private start(): Worker {
    const worker = new Worker(this.program, { name: this.name });
    // Pending requests are not retried, because one of them may be the cause.
    const crashed = (reason: string): void => {
      if (this.worker === worker) this.fail(new Error(`thread ${this.name} crashed: ${reason}`));
    };
    worker.on('message', (answer: Answer) => {
      if (this.worker === worker) this.answered(worker, answer);
    });
    worker.on('error', (error: unknown) => crashed(messageOf(error)));
    worker.on('exit', (code) => crashed(`exit code ${code}`));
    return worker;
  }

  private answered(worker: Worker, answer: Answer): void {
    const request = this.pending.shift();
    if (this.pending.length === 0) worker.unref();
    if ('value' in answer) request?.resolve(answer.value);
    else if ('failure' in answer) request?.reject(new Error(`thread ${this.name}: ${answer.failure}`));
    else request?.reject(ApiError.fromBody(answer.refusal) ?? new Error(`thread ${this.name} sent an unknown error`));
  }

  private fail(error: Error): void {
    const { pending } = this;
    this.worker = null;
    this.pending = [];
    for (const { reject } of pending) reject(error);
  }
}

/** Handles the requests of a ServiceThread in order. Call it in the worker. Unless `isUrgent`, the main thread goes first. */
export function serveRequests<Request, Value>(handle: (request: Request) => Promise<{ readonly value: Value; readonly transfer: readonly Transferable[] }>, { isUrgent = false } = {}): void {
  const port = parentPort;
  if (port === null) throw new Error('this program runs only as a worker thread');
  if (!isUrgent) lowerPriority();
  let queue: Promise<void> = Promise.resolve();
  port.on('message', (request: Request) => {
    // Exactly one answer per request, also if the value cannot be sent.
    queue = queue
      .then(() => handle(request))
      .then(({ value, transfer }) => port.postMessage({ value }, [...transfer]))
      .catch((error: unknown) => port.postMessage(failureOf(error)));
  });
}

function failureOf(error: unknown): Answer {
  if (error instanceof ApiError) return { refusal: error.toBody() };
  return { failure: error instanceof Error ? (error.stack ?? error.message) : String(error) };
}

/** The main thread goes first if CPUs are scarce. On other systems than Linux the priority is that of the whole process. */
function lowerPriority(): void {
  if (process.platform !== 'linux') return;
  try {
    setPriority(THREAD_NICENESS);
  } catch {
    // A sandbox may forbid it. The thread works as well without.
  }
}
