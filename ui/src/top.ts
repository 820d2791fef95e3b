// The report of /v1/operator/top, measured again and again while a page shows it.
import { type Live, useLive } from "./live";

export interface Load {
  Requests: number;
  CPUSeconds: number;
  BytesIn: number;
  BytesOut: number;
  Errors: number;
  ErrorStatus: number;
  Watches: number;
}

export interface LoadRow extends Load {
  Client: { Protocol: string; Address: string; Node: string; Datacenter: string } | null;
  /** `AccessorID` is empty if no token has the secret. */
  Token: { AccessorID: string; Description: string } | null;
  Route: string | null;
  /** `Name` is null if the reader may not know it. */
  Resource: { Kind: "key" | "service" | "node"; Name: string | null } | null;
}

export interface SizeRow {
  Name: string;
  Rows: number;
  Bytes: number;
}

export interface PrefixRow extends SizeRow {
  Growth: number;
}

export interface ServerLoad {
  Node: string;
  /** Why there are no figures. */
  Error: string;
  Leader: boolean;
  CPUSeconds: number;
  ResidentBytes: number;
  Buffers: Record<string, number>;
  Total: Load;
}

export interface TopReport {
  Seconds: number;
  Servers: ServerLoad[];
  By: Record<string, LoadRow[]>;
  Tables: SizeRow[];
  Prefixes: PrefixRow[];
}

const PAUSE_MS = 1000;
/** Servers that refuse a measurement answer at once. */
const REFUSED_PAUSE_MS = 5000;

export const measured = (report: TopReport): ServerLoad[] => report.Servers.filter((server) => !server.Error);

export function useTop(seconds: number, prefix: string, server: string): Live<TopReport> {
  return useLive<TopReport>("operator/top", {
    query: { duration: `${seconds}s`, prefix, server },
    permission: ["operator:read"],
    takesSeconds: seconds,
    every: PAUSE_MS,
    restMs: (report) => (measured(report).length > 0 ? 0 : REFUSED_PAUSE_MS),
  });
}
