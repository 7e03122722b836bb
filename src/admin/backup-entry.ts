/** The server's code that `fastpaca restore` needs to put conversations into a running cluster. */
export { personDigest } from '../catalog/index.ts';
export { BackupFolder } from './backup-folder.ts';
export { eraseOffline } from './offline-erasure.ts';
