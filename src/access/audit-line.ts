/** The fields of an audit line that describe a call. docs/access/audit.md explains them. */
export interface AuditLine {
  readonly who: string | null;
  readonly via: string;
  readonly issuer?: string | undefined;
  readonly key_id?: string | undefined;
  readonly operator?: true | undefined;
  readonly tenant: string | null;
  readonly what: string;
  readonly context: string | null;
  readonly details?: object | undefined;
  readonly outcome: 'ok' | 'refused' | 'failed' | 'unknown';
  readonly status: number;
  readonly error?: string | undefined;
  readonly reason?: string | undefined;
  readonly address: string;
  readonly forwarded_for?: string | undefined;
  readonly request_id?: string | undefined;
}
