// Moving through a folder that has more than a page of names. The position is `after` in the address.
import type { JSX } from "preact";
import { justBefore } from "../kv";
import { folderPath } from "../paths";
import { go, location_ } from "../router";
import { Button } from "../ui";

/** The API only goes forward, so this tab remembers which page led to which. */
const previous = new Map<string, string>();

interface PagerProps {
  dc: string;
  prefix: string;
  after: string;
  next: string;
  /** Below the list: only the buttons. */
  below?: boolean;
}

export function Pager({ dc, prefix, after, next, below }: PagerProps): JSX.Element {
  const pathOf = (position: string, query = new URLSearchParams(location_.value.query)) => {
    const [path, folder] = folderPath(dc, prefix).split("?");
    if (folder) query.set("folder", prefix);
    if (position) query.set("after", position);
    else query.delete("after");
    return query.size ? `${path}?${query}` : path;
  };
  if (next) previous.set(prefix + next, after);
  const back = previous.get(prefix + after);
  const jump = (event: Event & { currentTarget: HTMLFormElement }) => {
    event.preventDefault();
    const name = (event.currentTarget[0] as HTMLInputElement).value.replace(/\/.*/, "/");
    go(pathOf(name && justBefore(prefix + name), new URLSearchParams()));
  };
  return (
    <nav class="toolbar" aria-label={below ? "More of this folder" : "Pages of this folder"}>
      <Button disabled={!after} onClick={() => go(pathOf(""))}>First page</Button>
      <Button id={below ? undefined : "page-p"} disabled={back === undefined} onClick={() => go(pathOf(back ?? ""))}>Previous page</Button>
      <Button id={below ? undefined : "page-n"} disabled={!next} onClick={() => go(pathOf(next))}>Next page</Button>
      {!below && (
        <>
          <form class="jump" onSubmit={jump}>
            <input aria-label="Go to a name, or its beginning" placeholder="Go to a name, or its beginning" spellcheck={false} />
            <button class="button plain">Go</button>
          </form>
          <span class="hint">Filter, order and selection cover only this page.</span>
        </>
      )}
    </nav>
  );
}
