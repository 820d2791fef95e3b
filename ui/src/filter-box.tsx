// The field that searches within a list.
import type { JSX } from "preact";
import { Icon } from "./icons";
import { location_, setQuery } from "./router";

export function FilterBox({ label, shown, total }: { label: string; shown: number; total: number }): JSX.Element {
  const value = location_.value.query.get("filter") ?? "";
  return (
    <div class="filter">
      <Icon name="search" />
      <input
        type="search"
        class="filter-input"
        aria-label={label}
        placeholder={label}
        value={value}
        spellcheck={false}
        onInput={(event) => setQuery("filter", event.currentTarget.value)}
      />
      {total > 0 && (value || shown !== total) && <span class="filter-count" role="status">{shown} of {total}</span>}
    </div>
  );
}
