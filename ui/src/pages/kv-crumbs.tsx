// The breadcrumb of a folder or key.
import type { JSX } from "preact";
import { folderPath } from "../paths";
import { CopyButton, Link } from "../ui";

export function Crumbs({ dc, path, last = false, to = (prefix) => folderPath(dc, prefix) }: { dc: string; path: string; last?: boolean; to?: (prefix: string) => string }): JSX.Element {
  const segments = path.split("/");
  const name = segments.pop() ?? "";
  let prefix = "";
  return (
    <nav class="crumbs" aria-label="Folders">
      <ol>
        <li><Link to={to("")}>KV</Link></li>
        {segments.map((segment) => {
          prefix += `${segment}/`;
          return <li key={prefix}><Link to={to(prefix)} title={segment}>{segment || "∅"}</Link></li>;
        })}
        {last && name !== "" && <li><span title={name}>{name}</span></li>}
      </ol>
      {path !== "" && <CopyButton text={path} what="the path" />}
    </nav>
  );
}
