/** `record-step.ts NAME REAL USER SYSTEM` records the seconds of a command of `.ci/run`. */
import { recordTimes } from './times.ts';

const [name = '', real, user, system] = process.argv.slice(2);
recordTimes(name, { seconds: Number(real), cpuSeconds: Number(user) + Number(system) });
