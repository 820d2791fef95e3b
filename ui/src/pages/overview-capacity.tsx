// The servers' capacity warnings, with the largest table and key prefix.
import type { JSX } from "preact";
import { errorText } from "../api";
import { formatBytes } from "../format";
import { useLive } from "../live";
import type { ServerHealth } from "../members";
import { paths } from "../paths";
import type { SizeRow, TopReport } from "../top";
import { Link, Notice } from "../ui";

/** A measurement reads all keys. */
const MEASURE_MS = 60_000;

const largest = (rows: SizeRow[] = []): SizeRow | undefined => rows.filter(({ Rows }) => Rows > 0).sort((a, b) => b.Bytes - a.Bytes)[0];
const described = ({ Name, Bytes }: SizeRow) => <>"<bdi>{Name}</bdi>" ({formatBytes(Bytes)})</>;

/** `servers`: those that have warnings; at least one. */
export function CapacityWarnings({ dc, servers }: { dc: string; servers: ServerHealth[] }): JSX.Element {
  const top = useLive<TopReport>("operator/top", { query: { duration: "10ms", server: servers[0].Name }, every: MEASURE_MS, permission: ["operator:read"] });
  const [table, prefix] = [largest(top.data.value?.Tables), largest(top.data.value?.Prefixes)];
  const error = top.error.value ? errorText(top.error.value) : top.data.value?.Servers[0]?.Error;
  const warns = (kind: string) => servers.some(({ Warnings }) => Warnings?.some(({ Kind }) => Kind === kind));
  const grave = warns("data-dir") ? "Save a backup with -stale before any server is restarted" : warns("refusal") && "The cluster has no room for more data";
  return (
    <Notice level={grave ? "bad" : "warn"} title={grave || "The servers are running out of room"}>
      {servers.flatMap(({ Name, Warnings }) => Warnings?.map(({ Kind, Reason }) => <p key={`${Name} ${Kind}`}>{Name} warns that {Reason}.</p>))}
      <p>
        {table && <>The largest table is {described(table)}. </>}
        {prefix && <>Of the keys that you may read, the largest prefix is {described(prefix)}. </>}
        {error && `Which data is largest could not be read: ${error}. `}
        <Link to={`${paths.load(dc)}?tab=memory`}>See what takes the room</Link>
      </p>
    </Notice>
  );
}
