/** URLs in the place of a path. The file system would take `s3://bucket` for a folder named `s3:`. */

/** A URL; a repository as restic names it; a target of scp. */
const REMOTE =
  /^\s*(?:[a-z][a-z\d+.-]+:\/|(?:s3|b2|gs|azure|swift|sftp|rest|rclone):|[\w.-]+@[\w.-]+:)/i;

/** Null for a local path. Never repeats the URL, which may hold a password. */
export function remoteProblem(name: string, path: string): string | null {
  if (!REMOTE.test(path)) return null;
  return `${name} must be a local path, not a URL. docs/off-site.md explains backups in S3 and other storage. Put ./ before a local name that looks like a URL.`;
}
